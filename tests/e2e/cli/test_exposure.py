"""Tests the rule that keeps keys from clients without a credential.

A listener that needs no credential is refused if other hosts can reach it, as `--redis [::]:0`, or if
another listener asks for one. CASES lists combinations of options. Each names the listener that
the start and --check-config refuse, and the option that must be offered beside --open.

The tests listen on all addresses, so they run in a network namespace of their own. Its address
OUTWARD stands for the one at which other hosts arrive. `site` is a temporary directory with a
test's server.
"""
import http.client
import os
import pathlib
import re
import signal
import socket
import subprocess

from launch import Server, until
from resp import Client, expect, new_site
from testbed import isolate, need_tools, skip

need_tools("ip")
if not isolate("-rn"):
    skip("no namespaces")

GOBLIN = os.path.abspath(os.environ["GOBLIN"])
OUTWARD = "192.0.2.1"
subprocess.run(["ip", "address", "replace", OUTWARD + "/32", "dev", "lo"], check=True)
TOKEN = "0123456789abcdef"
PASSWORD, TOKENS = "--auth-file passwords", "--http-tokens tokens"
TLS = "--certificate server.pem"
SERVE = "serve --quiet --port-file ports --store store --store-size 16M"
IMAGE = dict(os.environ, GOBLIN_DEFAULT_HTTP=":8080", GOBLIN_DEFAULT_ADMIN="127.0.0.1:9090")
CASES = [
    ("", None),
    ("--http 127.0.0.1:0 --memcache [::1]:0 --redis localhost:0", None),
    ("--http :0", ("http", "--http-tokens")),
    (f"--http {OUTWARD}:0", ("http", "--http-tokens")),
    ("--memcache 0.0.0.0:0", ("memcache", "--auth-file")),
    ("--redis [::]:0", ("redis", "--auth-file")),
    (f"--https :0 {TLS}", ("https", "--http-tokens")),
    (f"--memcache-tls :0 {TLS}", ("memcache-tls", "--auth-file")),
    (f"--redis-tls :0 {TLS}", ("redis-tls", "--auth-file")),
    (f"--redis :0 --redis-tls :0 --open redis-tls {TLS}", ("redis", "--auth-file")),
    ("--redis :0 --http :0 --memcache :0 --open redis,memcache", ("http", "--http-tokens")),
    (f"--memcache-tls :0 --memcache-client-ca server.pem {TLS}", None),
    (f"--memcache 127.0.0.1:0 --memcache-tls :0 --memcache-client-ca server.pem {TLS}", ("memcache", "--auth-file")),
    (f"--redis :0 --memcache :0 --http :0 {PASSWORD} {TOKENS}", None),
    (f"--redis :0 --http :0 {PASSWORD}", ("http", "--http-tokens")),
    (f"--redis :0 --http :0 {TOKENS}", ("redis", "--auth-file")),
    (f"--redis :0 --http 127.0.0.1:0 {PASSWORD}", ("http", "--http-tokens")),
    (f"--redis 127.0.0.1:0 --http 127.0.0.1:0 {PASSWORD}", ("http", "--http-tokens")),
    (f"--redis unix:./redis.sock --http 127.0.0.1:0 {PASSWORD}", ("http", "--http-tokens")),
    (f"--redis 127.0.0.1:0 --http unix:./http.sock {PASSWORD}", None),
    ("--http :0 --http-read-only", ("http", "--http-tokens")),
    (f"--http :0 --http-tokens public --redis :0 {PASSWORD}", None),
    ("--http 127.0.0.1:0 --http-tokens public --memcache 127.0.0.1:0", ("memcache", "--auth-file")),
    ("--http :0 --http-tokens writable", ("http", "anonymous may only read")),
    ("--http :0 --origin http://127.0.0.1:9", ("http", "--http-tokens")),
    ("--http :0 --proxy http://127.0.0.1:9", None),
    (f"--http :0 --proxy http://127.0.0.1:9 --redis :0 {PASSWORD}", None),
    ("--http 127.0.0.1:0 --admin :0", ("admin", "--http-tokens")),
    (f"--http 127.0.0.1:0 --admin :0 {TOKENS}", None),
    (f"--redis :0 --admin :0 {PASSWORD}", None),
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


def request(port, path, method="GET", address="127.0.0.1", **headers):
    """Returns the status and the body."""
    connection = http.client.HTTPConnection(address, port, timeout=60)
    try:
        connection.request(method, path, "value" if method == "PUT" else None, headers)
        response = connection.getresponse()
        return response.status, response.read().decode()
    finally:
        connection.close()


def attempt(*command, **how):
    return subprocess.run([GOBLIN, *command], capture_output=True, text=True, timeout=60, check=False, **how)


def check_refusal(done, listener, remedy):
    assert done.returncode != 0 and f"--{listener} " in done.stderr, done
    assert remedy in done.stderr and re.search(f"--open {listener}\\s", done.stderr), done


def check_serve(site, words, refused):
    command = ["serve", "--quiet", "--port-file", "ports", *words]
    if refused:
        check_refusal(attempt(*command, "--check-config"), *refused)
        check_refusal(attempt(*command), *refused)
        command += ["--open", refused[0]]
    checked = attempt(*command, "--check-config")
    expect((checked.returncode, checked.stderr), (0, ""))
    start(site, *command)
    site.process.stop()


def check_no_keys(port, listener, **how):
    """Checks that a listener serves only health and metrics, and that its refusals name the remedies."""
    requests = [("GET", "/"), ("GET", "/?hot")]
    if listener == "admin":
        requests += [("POST", "/purge?prefix=/")]
    else:
        requests += [(method, "/session") for method in ("GET", "PUT", "DELETE", "PROPFIND")]
        requests += [("GET", "/?backup"), ("PUT", "/?restore&overwrite")]
        expect(request(port, "/session", "HEAD", **how)[0], 403)
    for method, path in requests:
        status, text = request(port, path, method, **how)
        assert status == 403 and "--http-tokens" in text and f"--open {listener}" in text, (method, path, status, text)
    for path in "/healthz", "/metrics", "/status":
        expect(request(port, path, **how)[0], 200)


def log_in(port):
    redis = Client(port)
    expect(redis("AUTH", "secret"), "OK")
    return redis


def init_node():
    made = attempt(*"cluster init node --id 1 --member 1=127.0.0.1:5254 --name test --size 256M".split())
    if made.returncode != 0 and "libraft" in made.stderr:
        skip("this build has no cluster support")
    expect(made.returncode, 0)


def test_one_rule_for_all_listeners(site):
    prepare(site)
    for number, (options, refused) in enumerate(CASES):
        check_serve(site, ["--store", f"store{number}", "--store-size", "16M", *options.split()], refused)


def test_the_rule_holds_on_a_node(site):
    prepare(site)
    init_node()
    for options, refused in (("--grpc :0", ("grpc", "--grpc-tokens")), ("--grpc :0 --grpc-tokens tokens", None),
                             (f"--grpc-tls :0 --grpc-client-ca server.pem {TLS}", None),
                             (f"--grpc 127.0.0.1:0 --redis :0 {PASSWORD}", ("grpc", "--grpc-tokens")),
                             ("--grpc :0 --grpc-tokens tokens --http :0", ("http", "--http-tokens"))):
        check_serve(site, ["--cluster", "node", *options.split()], refused)


def test_a_refused_start_creates_nothing(site):
    prepare(site)
    check_refusal(attempt(*SERVE.split(), "--redis", ":0"), "redis", "--auth-file")
    wrong = attempt(*SERVE.split(), "--redis", ":0", "--open", "redis,all")
    assert wrong.returncode == 2 and "--open redis,all: expected the name" in wrong.stderr, wrong
    assert not os.path.exists("store")


def test_open_lifts_no_credential(site):
    prepare(site)
    pathlib.Path("serve.ini").write_text("open = http, redis\n")
    start(site, *f"{SERVE} --config serve.ini --http 0.0.0.0:0 --redis 0.0.0.0:0 {PASSWORD} {TOKENS}".split())
    expect(request(site.process.ports["http"], "/key")[0], 401)
    assert Client(site.process.ports["redis"])("GET", "key").startswith("NOAUTH")


def test_the_metrics_show_what_open_exposes(site):
    prepare(site)
    start(site, *f"{SERVE} --redis 0.0.0.0:6379 --http 127.0.0.1:8080 --open redis,http".split())
    expect(re.findall(r"^goblin_server_exposed.*", request(8080, "/metrics")[1], re.MULTILINE),
           ['goblin_server_exposed{listener="redis",address="0.0.0.0:6379"} 1'])


def test_the_admin_listener_shows_no_key_beside_a_password(site):
    prepare(site)
    errors = start(site, *f"{SERVE} --redis 127.0.0.1:0 {PASSWORD} --admin 0 --http unix:./http.sock".split())
    redis, admin = log_in(site.process.ports["redis"]), site.process.ports["admin"]
    expect(redis("SET", "session", "private"), "OK")
    check_no_keys(admin, "admin")
    check_no_keys(admin, "admin", Authorization="Bearer secret")
    expect(redis("GET", "session"), b"private")
    assert re.search(r"restricted listener=admin .*--open admin", errors()), errors()
    expect(attempt("top", f"127.0.0.1:{admin}", "--once").returncode, 0)
    expect(attempt("backup", "--server", "unix:./http.sock", "saved").returncode, 0)
    assert b"private" in pathlib.Path("saved").read_bytes()


def test_a_web_page_reaches_no_key_on_loopback(site):
    prepare(site)
    start(site, *f"{SERVE} --http 127.0.0.1:0 --admin 0".split())
    ports = site.process.ports
    expect(request(ports["http"], "/session", "PUT")[0], 201)
    for host in "localhost", f"LocalHost:{ports['http']}", "127.0.0.2:80", "[::1]:8080", "[::1]", OUTWARD:
        expect(request(ports["http"], "/session", Host=host), (200, "value"))
        expect(request(ports["admin"], "/", Host=host)[0], 200)
    for host in "site.example", "site:80", "localhost.site.example", "127.0.0.1.site.example:80", "1.2.3.x":
        check_no_keys(ports["http"], "http", Host=host)
        check_no_keys(ports["admin"], "admin", Host=host)
    expect(request(ports["http"], "http://site.example/session", Host="localhost")[0], 403)
    with socket.create_connection(("127.0.0.1", ports["http"])) as client:
        client.sendall(b"GET /session HTTP/1.0\r\n\r\n")
        assert client.makefile("rb").read().endswith(b"value")


def test_a_front_proxy_may_send_its_own_names(site):
    prepare(site)
    for options, statuses in (("--http-map pics.example/= --http-map /=", [404, 403]), ("--open http", [404, 404]),
                              ("--open admin", [403, 403]), ("--http-tokens public", [404, 404])):
        start(site, *f"{SERVE} --http 127.0.0.1:0 {options}".split())
        expect([request(site.process.ports["http"], "/key", Host=host)[0] for host in ("Pics.example:80", "a.example")],
               statuses)
        site.process.stop()
    start(site, *f"{SERVE} --http 127.0.0.1:0 --http-tokens writable".split())
    expect(request(site.process.ports["http"], "/key", "PUT", Host="a.example")[0], 403)
    expect(request(site.process.ports["http"], "/key", "PUT")[0], 201)


def test_a_reload_opens_no_listener(site):
    prepare(site)
    start(site, *f"{SERVE} --http 0.0.0.0:0 {TOKENS}".split())
    port = site.process.ports["http"]
    pathlib.Path("tokens").write_text(f"admin {TOKEN}\nwrite anonymous\n")
    site.process.send_signal(signal.SIGHUP)
    until(lambda: request(port, "/key", "PUT", OUTWARD)[0] == 403, "the reload")
    expect(request(port, "/", "GET", OUTWARD)[0], 403)
    expect(request(port, "/key", "PUT", OUTWARD, Authorization="Bearer " + TOKEN)[0], 201)


def test_the_default_listeners_bypass_no_credential(site):
    prepare(site)
    errors = start(site, *f"{SERVE} {PASSWORD}".split())
    check_no_keys(8080, "http")
    assert re.search(r"restricted listener=http .*--open http", errors()), errors()
    for command in ("get", "--server", "127.0.0.1:8080", "key"), ("backup", "--server", "127.0.0.1:8080", "saved"):
        done = attempt(*command)
        assert done.returncode == 3 and "--http-tokens or --open http" in done.stderr, done
    site.process.stop()
    errors = start(site, *f"{SERVE} {TOKENS}".split())
    expect(list(site.process.ports), ["http"])
    assert "--open memcache" in errors(), errors()


def test_the_default_listener_of_an_image(site):
    prepare(site)
    for options, address in (("", "127.0.0.1"), ("--redis 0.0.0.0:0 --open redis", "127.0.0.1"), ("--open http", "0.0.0.0"),
                             (TOKENS, "0.0.0.0"), ("--proxy http://127.0.0.1:9", "0.0.0.0"),
                             ("--origin http://127.0.0.1:9", "127.0.0.1")):
        errors = start(site, *f"{SERVE} {options}".split(), env=IMAGE)
        site.process.stop()
        expect(next(words[1] for words in site.process.lines if words[0] == "http"), address + ":8080")
        expect(bool(re.search(r"restricted listener=http .*--http-tokens.*--open http", errors())), address == "127.0.0.1")
    start(site, *f"{SERVE} --redis 0.0.0.0:0 {PASSWORD}".split(), env=IMAGE)
    expect(log_in(site.process.ports["redis"])("SET", "session", "private"), "OK")
    check_no_keys(8080, "http", address=OUTWARD)
    check_no_keys(9090, "admin")
    site.process.stop()
    start(site, *SERVE.split(), env=dict(IMAGE, GOBLIN_HTTP=""))
    expect(list(site.process.ports), ["memcache", "admin"])


def test_a_default_port_in_use_stops_only_a_server_without_another(site):
    prepare(site)
    with socket.create_server(("127.0.0.1", 8080)):
        command = [*SERVE.split(), "--redis", "127.0.0.1:0"]
        expect(attempt(*command, "--check-config", env=IMAGE).returncode, 0)
        errors = start(site, *command, env=IMAGE)
        site.process.stop()
        expect(list(site.process.ports), ["redis", "admin"])
        assert re.search(r"warning not_listening listener=http .*in use", errors()), errors()
        alone = attempt(*SERVE.split(), env=IMAGE)
        assert alone.returncode != 0 and "in use" in alone.stderr, alone


def test_the_default_listeners_of_cluster_start(site):
    prepare(site)
    init_node()  # skips the test without cluster support
    command = f"cluster start started --hosts {OUTWARD} --id 1 --size 128M --memory 64M --redis :6379".split()
    serve = "-- --peer-plain --quiet --port-file ports".split()
    check_refusal(attempt(*command, *serve), "redis", "--auth-file")
    check_refusal(attempt(*command, "--http", ":8080", *serve, *PASSWORD.split()), "http", "--http-tokens")
    assert not os.path.exists("started")

    def is_healthy(address):
        return attempt("cluster", "status", "--server", address + ":8080").stdout.startswith("healthy")

    errors = start(site, *command, *serve, "--open", "redis")
    expect([site.process.addresses[name] for name in ("redis", "http", "grpc")],
           [OUTWARD + ":6379", "127.0.0.1:8080", "127.0.0.1:50055"])
    assert re.search(r"restricted listener=grpc .*--grpc-tokens.*--open grpc", errors()), errors()
    until(lambda: is_healthy("127.0.0.1"), "a healthy cluster")
    expect(attempt("lock", "--grpc", "127.0.0.1:50055", "--balanced", "name", "--", "true").returncode, 0)
    site.process.stop()

    start(site, *command, *serve, *PASSWORD.split())
    until(lambda: is_healthy(OUTWARD), "a healthy cluster")
    check_no_keys(8080, "http", address=OUTWARD)
    for path in "/_cluster/backup", "/_cluster/remove?id=1":
        expect(request(8080, path, "PUT", OUTWARD)[0], 403)
    locked = attempt("lock", "--grpc", OUTWARD + ":50055", "name", "--", "true")
    assert locked.returncode != 0 and "token" in locked.stderr, locked


def test_memcached_keeps_its_defaults(site):
    prepare(site)
    env = dict(os.environ, MEMCACHED_PORT_FILENAME="ports")
    command = "memcached -u root -p -1 -o ext_path=store:64M".split()
    for options, warns in (("-l 127.0.0.1", False), ("-Y passwords", False), ("", True),
                           ("-l 127.0.0.1 --admin :0 -X", False), ("-l 127.0.0.1 --admin :0 --open admin", False)):
        errors = start(site, *command, *options.split(), env=env)
        site.process.stop()
        expect("anyone can read, write and flush; use -Y" in errors(), warns)
    check_refusal(attempt(*command, "-l", "127.0.0.1", "--admin", ":0"), "admin", "-X")
    start(site, *command, "--admin", "9090", env=env)
    expect([request(9090, "/", Host=host)[0] for host in ("localhost", "site.example")], [200, 403])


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
    pathlib.Path("passwords").write_text("a:b\ndefault:secret \n")
    checked = subprocess.run([GOBLIN, *command, "--check-config"], capture_output=True, text=True, check=True)
    errors = start(site, *command)
    site.process.stop()
    assert all("default ends with a blank" in text and "secret" not in text for text in (checked.stderr, errors()))


def test_an_empty_password_is_refused(site):
    prepare(site)
    command = f"{SERVE} --redis 0.0.0.0:0 {PASSWORD}".split()
    errors = start(site, *command)
    pathlib.Path("passwords").write_text("a:b\ndefault:\r\n")
    site.process.send_signal(signal.SIGHUP)
    until(lambda: "passwords:2: the password is empty" in errors(), "the reload")
    assert Client(site.process.ports["redis"])("AUTH", "").startswith("WRONGPASS")
    site.process.stop()
    for done in attempt(*command, "--check-config"), attempt(*command):
        assert done.returncode != 0 and "passwords:2: the password is empty" in done.stderr, done


def test_a_reload_warns_of_a_doubtful_password(site):
    prepare(site)
    errors = start(site, *f"{SERVE} --redis 0.0.0.0:0 {PASSWORD}".split())
    pathlib.Path("passwords").write_text("default:secret \n")
    site.process.send_signal(signal.SIGHUP)
    until(lambda: "default ends with a blank" in errors())


def test_credentials_without_effect_are_reported(site):
    prepare(site)
    pathlib.Path("empty").write_text("# none\n")
    for options, warning in ((f"--http 127.0.0.1:0 {PASSWORD}", "--auth-file protects no listener"),
                             (f"--redis 127.0.0.1:0 {TOKENS}", "--http-tokens protects no listener"),
                             ("--http 127.0.0.1:0 --http-tokens empty", "empty has no token")):
        checked = subprocess.run([GOBLIN, "serve", "--store", "store", "--check-config", *options.split()],
                                 capture_output=True, text=True, check=True)
        assert warning in checked.stderr, checked


fixture = new_site
