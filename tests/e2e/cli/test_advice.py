"""Tests that goblin's messages never advise an option that does not exist.

An option in a message must belong to the command that the same clause names before it, as --repair
does in "run goblin check --repair". If no command is named, it must belong to the command that
printed the message. The options of a command are read from its help text.

One test applies this rule to the string literals in the source. The others provoke real errors, for
example with a store that is in use or lacks a drive, and check what the commands print. `site` is a
temporary directory in which a test can start a server.
"""
import functools
import os
import pathlib
import re
import shutil
import subprocess
import tempfile

from launch import Server
from resp import new_site
from testbed import skip

GOBLIN = os.path.abspath(os.environ["GOBLIN"])
SOURCE = pathlib.Path(__file__).resolve().parents[3] / "src"
OPTION = r"(?<![\w-])--[a-z][a-z0-9-]*[a-z0-9]"


def run(*words):
    """Returns the output. A server is ended as soon as it listens."""
    with tempfile.TemporaryFile("w+") as output, tempfile.TemporaryDirectory() as place:
        env = dict(os.environ, GOBLIN_PORT_FILE=place + "/ports", MEMCACHED_PORT_FILENAME=place + "/ports")
        Server([GOBLIN, *words], place + "/ports", may_end=True, stdin=subprocess.DEVNULL, stdout=output,
               stderr=output, env=env).end()
        output.seek(0)
        return output.read()


@functools.cache
def commands():
    def listed(text):
        return re.findall(r"^  ([a-z]+)  ", text, re.MULTILINE)
    return [f"cluster {name}" for name in listed(run("help", "cluster"))] + listed(run("help"))


@functools.cache
def options_of(command):
    text = run("memcached", "-h") if command == "memcached" else run("help", *command.split())
    return set(re.findall(rf"^ {{0,6}}(?:-\w,? +)?({OPTION})", text, re.MULTILINE)) | {"--help", "--version"}


def unknown_options(message, printers):
    """The options in `message` that the last command named in their clause lacks, or else all `printers`."""
    unknown = []
    for clause in re.split(r"[;\n]|\. |, or ", message):
        owners = printers
        for named, option in re.findall(rf"goblin ({'|'.join(commands())})\b|({OPTION})", clause):
            if named:
                owners = [named]
            elif not any(option in options_of(owner) for owner in owners):
                unknown.append(option)
    return unknown


def test_the_check_finds_wrong_advice(_):
    assert unknown_options("use --server", ["clear"]) == ["--server"]
    assert unknown_options("run goblin ls --repair, or use --yes", ["clear"]) == ["--repair"]
    assert unknown_options("run goblin check --repair; use --server", ["ls"]) == []


def test_every_message_in_the_source(_):
    if not options_of("cluster init") - {"--help", "--version"}:
        skip("this build has no cluster support")
    wrong = []
    for path in SOURCE.rglob("*.c"):
        if path.relative_to(SOURCE).parts[0] in ("bench", "launcher"):  # other programs' options
            continue
        text = re.sub(r"/\*.*?\*/|'(?:\\.|[^'\\])'", "", path.read_text(), flags=re.DOTALL)
        # A file that defines commands prints for those alone.
        defined = re.findall(r'^(?:static )?const struct gb_verb \w+ = {\s*\.name = "([a-z ]+)"', text, re.MULTILINE)
        printers = defined if defined and path.parent.name in ("commands", "coordination") else commands()
        for literal in re.findall(r'(?:"(?:\\.|[^"\\\n])*"\s*)+', text):
            message = re.sub(r'"\s*"', "", literal).replace("\\n", " ")
            wrong += [f"{path.name}: {option}" for option in unknown_options(message, printers)]
    assert not wrong, wrong


def users_of(dirs):
    """Each command that opens a store, with its operands."""
    serve = "--store", dirs, "--http", "127.0.0.1:0", "--check-config"
    ext_path = ",".join(f"ext_path={path}:32M" for path in dirs.split(","))
    return [("init", dirs, "--size", "64M"), ("put", dirs, "k", "-"), ("get", dirs, "k"), ("rm", dirs, "k"),
            ("touch", dirs, "k", "--forever"), ("ls", dirs), ("stat", dirs, "k"), ("stats", dirs),
            ("load", dirs, "files"), ("export", dirs, "exported"), ("backup", dirs, "copy"),
            ("restore", "backup", dirs), ("check", dirs), ("clear", dirs, "--yes"),
            ("resize", dirs, "--size", "128M"), ("serve", *serve), ("serve", *serve[:-1]),
            ("memcached", "-u", "root", "-l", "127.0.0.1", "-p", "-1", "-M", "-o", ext_path)]


def check_users(dirs):
    wrong = [f"{words[0]}: {text}" for words in users_of(dirs) if unknown_options(text := run(*words), words[:1])]
    assert not wrong, "".join(wrong)


def make_store(site):
    os.chdir(site.directory)
    os.mkdir("files")
    for words in ("init", "a,b", "--size", "64M", "--mode", "store"), ("put", "a,b", "k", "-"), ("backup", "a,b", "backup"):
        subprocess.run([GOBLIN, *words], check=True, stdin=subprocess.DEVNULL, capture_output=True)


def test_a_store_that_a_server_has_open(site):
    make_store(site)
    site.start(size="64M")
    check_users("store")
    assert "use --server" in run("ls", "store")


def test_a_store_without_one_of_its_drives(site):
    make_store(site)
    shutil.rmtree("b")
    check_users("a,b")
    assert "--degraded" in run("ls", "a,b")


def test_a_store_without_its_segments(site):
    make_store(site)
    for path in pathlib.Path().glob("[ab]/*"):
        if path.stat().st_size >= 1 << 20 and path.name != "BLOCKS":
            path.unlink()
    check_users("a,b")


def test_a_directory_that_is_no_store(site):
    make_store(site)
    os.mkdir("other")
    pathlib.Path("other/file").touch()
    check_users("other")


def test_a_backup_through_the_admin_listener(site):
    make_store(site)
    site.start("--admin", "127.0.0.1:0", size="64M")
    for words in ("backup", "copy"), ("restore", "backup"):
        text = run(words[0], "--server", site.process.addresses["admin"], words[1])
        assert "admin listener" in text and "earlier release" not in text and not unknown_options(text, words[:1]), text


fixture = new_site
