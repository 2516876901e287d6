"""Tests the warnings about exposed listeners, through which clients without credentials get too
much access.

For example, `--redis [::]:0` without a password file is exposed, and the same listener on loopback
is not. A listener on loopback is exposed too if it bypasses the credentials that another listener
requires. CASES lists combinations of options, with the expected warnings and the option that each
must recommend.

The same listeners must be reported in three places: the log at the start, the output of
--check-config, and the metrics, which the page /status shows. The tests listen on all addresses, so
they run in a network namespace that has only loopback. `site` is a temporary directory with a
test's server.
"""
import os
import pathlib
import re
import signal
import subprocess
import urllib.request

from launch import Server, until
from resp import expect, new_site
from testbed import isolate, need_tools, skip

need_tools("ip")
if not isolate("-rn"):
    skip("no namespaces")

GOBLIN = os.path.abspath(os.environ["GOBLIN"])
TOKEN = "0123456789abcdef"
PASSWORD, TOKENS = "--auth-file passwords", "--http-tokens tokens"
TLS = "--certificate server.pem"
# The options, and the remedy that the warning of each reported listener names.
CASES = [
    ("", {}),
    ("--http 127.0.0.1:0 --memcache [::1]:0 --redis localhost:0", {}),
    ("--http :0", {"http": "--http-tokens"}),
    ("--memcache 0.0.0.0:0", {"memcache": "--auth-file"}),
    ("--redis [::]:0", {"redis": "--auth-file"}),
    (f"--https :0 --memcache-tls :0 --redis-tls :0 {TLS}",
     {"https": "--http-tokens", "memcache-tls": "--auth-file", "redis-tls": "--auth-file"}),
    (f"--memcache-tls :0 --memcache-client-ca server.pem {TLS}", {}),
    (f"--memcache :0 --memcache-tls :0 --memcache-client-ca server.pem {TLS}", {"memcache": "--auth-file"}),
    (f"--redis :0 --memcache :0 --http :0 {PASSWORD} {TOKENS}", {}),
    (f"--redis :0 --http :0 {PASSWORD}", {"http": "--http-tokens"}),
    (f"--redis :0 --http :0 {TOKENS}", {"redis": "--auth-file"}),
    (f"--redis :0 --http 127.0.0.1:0 {PASSWORD}", {}),
    (f"--redis 127.0.0.1:0 --http 127.0.0.1:0 {PASSWORD}", {"http": "--http-tokens"}),
    (f"--redis 127.0.0.1:0 --http unix:./http.sock {PASSWORD}", {}),
    ("--http :0 --http-read-only", {}),
    (f"--http :0 --http-read-only --redis :0 {PASSWORD}", {"http": "--http-tokens"}),
    (f"--http :0 --http-tokens public --redis :0 {PASSWORD}", {}),
    ("--http 127.0.0.1:0 --http-tokens public --memcache 127.0.0.1:0", {"memcache": "--auth-file"}),
    ("--http :0 --http-tokens writable", {"http": "--http-tokens"}),
    ("--http :0 --origin http://127.0.0.1:9", {"http": "--http-tokens"}),
    ("--http :0 --proxy http://127.0.0.1:9", {}),
    ("--http 127.0.0.1:0 --admin :0", {"admin": "--http-tokens"}),
    (f"--http 127.0.0.1:0 --admin :0 {TOKENS}", {}),
]


def prepare(site):
    os.chdir(site.directory)
    for name, text in {"passwords": "default:secret", "tokens": f"write {TOKEN}", "writable": "write anonymous",
                       "public": f"write {TOKEN}\nread anonymous"}.items():
        pathlib.Path(name).write_text(text + "\n")
    subprocess.run("openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=localhost "
                   "-keyout - -out - >server.pem 2>/dev/null", shell=True, check=True)


def start(site, *command, **how):
    with open("errors", "w") as errors:
        site.process = Server([GOBLIN, *command], "ports", stderr=errors, **how)
    return pathlib.Path("errors").read_text


def get(path):
    """Requests a path from the admin socket."""
    return subprocess.check_output(["curl", "-sSf", "--noproxy", "*", "--unix-socket", "admin.sock", "-u",
                                    ":" + TOKEN, "http://admin" + path], text=True)


def check_reports(text, pattern, wanted, where):
    found = dict(re.findall(pattern, text))
    assert found.keys() == wanted.keys(), f"{where}: expected {wanted}, got {text}"
    for listener, remedy in wanted.items():
        assert remedy in found[listener], f"{where}: {found[listener]}"


def check_serve(site, words, wanted):
    command = ["serve", "--quiet", "--port-file", "ports", "--admin", "unix:./admin.sock", *words]
    checked = subprocess.run([GOBLIN, *command, "--check-config"], capture_output=True, text=True, check=True)
    check_reports(checked.stderr, r"warning: --(\S+) \S+: (anyone .*)", wanted, f"{words} --check-config")
    errors = start(site, *command)
    metrics = get("/metrics") if "writable" not in words else None
    site.process.stop()
    check_reports(errors(), r"warning exposed address=\S+ text=\"(?=.*listener=(\S+))(.*)", wanted, words)
    if metrics is not None:
        check_reports(metrics, r'goblin_server_exposed{listener="([^"]+)",address="[^"]+",warning="(.*)"} 1', wanted,
                      f"{words} /metrics")


def test_one_rule_for_all_listeners(site):
    prepare(site)
    for number, (options, wanted) in enumerate(CASES):
        check_serve(site, ["--store", f"store{number}", "--store-size", "16M", *options.split()], wanted)


def test_the_rule_holds_on_a_node(site):
    prepare(site)
    made = subprocess.run([GOBLIN, "cluster", "init", "node", "--id", "1", "--member", "1=127.0.0.1:5254",
                           "--name", "test", "--size", "256M"], capture_output=True, text=True)
    if made.returncode != 0 and "libraft" in made.stderr:
        skip("this build has no cluster support")
    expect(made.returncode, 0)
    for options, wanted in (("--grpc :0", {"grpc": "--grpc-tokens"}), ("--grpc :0 --grpc-tokens tokens", {}),
                            (f"--grpc-tls :0 --grpc-client-ca server.pem {TLS}", {}),
                            ("--grpc :0 --grpc-tokens tokens --http :0", {"http": "--http-tokens"})):
        check_serve(site, ["--cluster", "node", *options.split()], wanted)


def test_the_rule_holds_for_memcached(site):
    prepare(site)
    env = dict(os.environ, MEMCACHED_PORT_FILENAME="ports")
    for options, warning in (("-l 127.0.0.1", None), ("-Y passwords", None), ("", "use -Y"),
                             ("-l 127.0.0.1 --admin :0", "-X"), ("-l 127.0.0.1 --admin :0 -X", None)):
        errors = start(site, "memcached", "-u", "root", "-p", "-1", "-o", "ext_path=store:64M", *options.split(), env=env)
        site.process.stop()
        assert (warning in errors()) if warning else "anyone" not in errors(), f"{options}: {errors()}"


def test_the_status_page_shows_the_warning(site):
    prepare(site)
    start(site, "serve", "--quiet", "--store", "store", "--store-size", "16M", "--port-file", "ports", "--http", "0.0.0.0:0")
    url = f"http://127.0.0.1:{site.process.ports['http']}/status"
    assert b"goblin_server_exposed" in urllib.request.build_opener(urllib.request.ProxyHandler({})).open(url).read()


def test_a_password_file_needs_a_user(site):
    prepare(site)
    command = ["serve", "--quiet", "--store", "store", "--store-size", "16M", "--port-file", "ports", "--redis",
               "127.0.0.1:0", "--auth-file", "passwords"]
    for text in "", "\ufeff\r\n", "# default:secret\n", ":secret\n":
        pathlib.Path("passwords").write_text(text)
        checked = subprocess.run([GOBLIN, *command, "--check-config"], capture_output=True, text=True)
        assert checked.returncode != 0 and "passwords has no user" in checked.stderr, checked
        errors = start(site, *command)
        site.process.stop()
        assert re.search("warning.*passwords has no user", errors()), errors()
    for text, warning in ("default:\n", "default is empty"), ("a:b\ndefault:secret \n", "default ends with a blank"):
        pathlib.Path("passwords").write_text(text)
        checked = subprocess.run([GOBLIN, *command, "--check-config"], capture_output=True, text=True, check=True)
        errors = start(site, *command)
        site.process.stop()
        assert warning in checked.stderr and warning in errors() and "secret" not in errors(), errors()


def test_a_reload_applies_the_rules_again(site):
    prepare(site)
    errors = start(site, "serve", "--quiet", "--store", "store", "--store-size", "16M", "--port-file", "ports", "--admin",
                   "unix:./admin.sock", "--http", "0.0.0.0:0", "--redis", "0.0.0.0:0", *f"{PASSWORD} {TOKENS}".split())
    for line, is_exposed in ("write anonymous", True), ("", False):
        pathlib.Path("tokens").write_text(f"admin {TOKEN}\n{line}\n")
        site.process.send_signal(signal.SIGHUP)
        until(lambda: ("goblin_server_exposed{" in get("/metrics")) == is_exposed, ignore=[subprocess.CalledProcessError])
    pathlib.Path("passwords").write_text("default:\n")
    site.process.send_signal(signal.SIGHUP)
    until(lambda: "default is empty" in errors() and errors().count("warning exposed") == 1)


def test_credentials_without_effect_are_reported(site):
    prepare(site)
    pathlib.Path("empty").write_text("# none\n")
    for options, warning in ((f"--http 127.0.0.1:0 {PASSWORD}", "--auth-file protects no listener"),
                             (f"--redis 127.0.0.1:0 {TOKENS}", "--http-tokens protects no listener"),
                             ("--http 127.0.0.1:0 --http-tokens empty", "empty has no token")):
        checked = subprocess.run([GOBLIN, "serve", "--store", "store", "--check-config", *options.split()],
                                 capture_output=True, text=True, check=True)
        assert warning in checked.stderr, checked


def test_the_default_listener_of_an_image(site):
    prepare(site)
    image = dict(os.environ, GOBLIN_DEFAULT_HTTP=":8080", GOBLIN_STORE="store", GOBLIN_STORE_SIZE="16M")
    errors = start(site, "serve", "--quiet", "--port-file", "ports", "--proxy", "http://127.0.0.1:9", "--redis", ":0",
                   *PASSWORD.split(), env=image)
    site.process.stop()
    assert "--http-tokens" not in errors(), errors()
    start(site, "serve", "--quiet", "--port-file", "ports", env=dict(image, GOBLIN_HTTP=""))
    expect(list(site.process.ports), ["memcache"])


fixture = new_site
