"""Tests builds that lack optional libraries: Lua, its modules cjson and bit, and libsystemd.

check_cmake hides such libraries from pkg-config. CMake must then name each feature that it leaves
out, or fail if GOBLIN_REQUIRE_FEATURES is on. check_program runs two variants of goblin that the
build has made without these libraries. They must refuse the missing features with a clear message,
and still serve other commands.
"""
import os
import pathlib
import socket
import subprocess

from launch import Server
from testbed import BUILD, WORK


def configure(work, hidden, *options):
    """Returns CMake's status and output on a system without the pkg-config files in `hidden`."""
    packages = work / "pkgconfig"
    packages.mkdir(exist_ok=True)
    for link in packages.iterdir():
        link.unlink()
    search = subprocess.check_output(["pkg-config", "--variable=pc_path", "pkg-config"], text=True)
    for directory in reversed(search.strip().split(":")):
        for file in pathlib.Path(directory).glob("*.pc"):
            if not any(file.match(pattern) for pattern in hidden):
                (packages / file.name).unlink(missing_ok=True)
                (packages / file.name).symlink_to(file)
    done = subprocess.run(
        ["cmake", "-S", os.environ["GOBLIN_SOURCE"], "-B", work / "build", "-DGOBLIN_TESTS=OFF",
         "-U*LUA*", "-U*SYSTEMD*", "-UGOBLIN_REQUIRE_FEATURES", *options], text=True, check=False,
        env={**os.environ, "PKG_CONFIG_LIBDIR": str(packages)}, capture_output=True)
    return done.returncode, " ".join(done.stderr.split())


def check_cmake(work):
    insist = "-DGOBLIN_REQUIRE_FEATURES=ON"
    status, text = configure(work, ["*cjson*", "*bitop*"], insist)
    assert status == 0, text
    status, text = configure(work, ["lua*", "libsystemd.pc"])
    assert status == 0 and "without Redis scripts" in text and "without notifications" in text, text
    status, text = configure(work, [], "-DGOBLIN_LUA_CJSON=")
    assert status == 0 and "without the module cjson" in text and "module bit" not in text, text
    status, text = configure(work, ["libsystemd.pc"], insist)
    assert status != 0 and "libsystemd was not found" in text, text


def check_program(work, name, exchanges):
    """Checks that each command's reply has the given text. Returns the log."""
    with open(work / "log", "w") as log:
        server = Server([f"{BUILD}/tests/{name}", "serve", "--store",
                         work / name, "--store-size=64M", "--redis=127.0.0.1:0", "--port-file",
                         work / "ports"], work / "ports", stderr=log, stdout=log,
                        env={**os.environ, "NOTIFY_SOCKET": str(work / "notify")})
    try:
        with socket.create_connection(("127.0.0.1", server.ports["redis"])) as client:
            replies = client.makefile()
            for command, wanted in exchanges:
                client.sendall(command.encode() + b"\r\n")
                reply = replies.readline()
                assert wanted in reply, (command, reply)
        server.stop()
    finally:
        server.end()
    return (work / "log").read_text()


def test_features():
    root = pathlib.Path(WORK)
    check_cmake(root)
    assert "no libsystemd" in check_program(root, "goblin-without-libraries", [
        ("EVAL 'return 1' 0", "-ERR this build has no scripts: install Lua 5.1"),
        ("SCRIPT LOAD 'return 1'", "-ERR this build has no scripts"),
        ("INCR a", ":1")])
    assert "libsystemd" not in check_program(root, "goblin-without-modules", [
        ("EVAL 'return cjson.encode({})' 0", "this build has no module cjson: install it"),
        ("EVAL 'return bit.band(3, 1)' 0", "this build has no module bit: install it"),
        ("EVAL 'return redis.call(\"incr\", \"a\")' 0", ":1")])
