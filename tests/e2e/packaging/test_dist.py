"""Tests that the portable archive from scripts/build-dist runs on a system that has no libraries at
all.

The test unpacks the archive into an empty directory, and runs its programs there under chroot, as
the unprivileged user `nobody`. It checks the archive's contents, the three protocols, a proxy with
an HTTPS origin, and a cluster. For name lookups and TLS, the chroot later gets the resolver's
files, and a CA bundle at the path that RHEL uses.

The test needs root. Its private network has only loopback, on which the test runs a name server.
The variable ARCHIVE names the archive; by default, this build is packed.
"""
import contextlib
import http.server
import os
import pathlib
import socket
import ssl
import subprocess
import threading
import urllib.request

from launch import Server
from testbed import IS_ROOT, SOURCE, WORK, isolate, skip

if not (IS_ROOT and isolate("-mn")):
    skip("a chroot and a network namespace need root")

ROOT = pathlib.Path(WORK, "root")
TOP = "/any place:1"
GOBLIN = TOP + "/bin/goblin"
NOBODY = 65534
fetch = urllib.request.build_opener(urllib.request.ProxyHandler({})).open


def enter():
    os.chroot(ROOT)
    os.chdir("/data")
    os.setgroups([])
    os.setgid(NOBODY)
    os.setuid(NOBODY)


INSIDE = {"preexec_fn": enter, "env": {}, "stdin": subprocess.DEVNULL}


def run(*words):
    done = subprocess.run(words, capture_output=True, text=True, timeout=120, check=False, **INSIDE)
    assert done.returncode == 0, (words, done.stderr)
    return done.stdout


@contextlib.contextmanager
def running(*words):
    process = Server([*words, "--port-file=ports"], ROOT / "data/ports", **INSIDE)
    try:
        yield process
        process.stop()
    finally:
        process.end()


def write(path, text):
    (ROOT / path).parent.mkdir(parents=True, exist_ok=True)
    (ROOT / path).write_text(text)


def reply(port, request):
    with socket.create_connection(("127.0.0.1", port)) as client:
        client.sendall(request)
        client.shutdown(socket.SHUT_WR)
        return client.makefile("rb").read()


def resolve_names(server):
    """Gives every name the address 127.0.0.1, and no other record."""
    while True:
        query, peer = server.recvfrom(512)
        question = query[12:query.index(0, 12) + 5]
        is_address = question.endswith(b"\0\1\0\1")
        record = bytes.fromhex("c00c 0001 0001 0000003c 0004 7f000001") if is_address else b""
        server.sendto(query[:2] + bytes([0x81, 0x80, 0, 1, 0, is_address, 0, 0, 0, 0])
                      + question + record, peer)


class Origin(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        self.wfile.write(b"HTTP/1.0 200 OK\r\nContent-Length: 6\r\n\r\norigin")


def check_contents(top):
    assert "ExecStart=/opt/goblin/bin/goblin " in (top / "lib/systemd/system/goblin.service").read_text()
    for file in ("lib/systemd/system/goblin-user.service", "share/goblin/goblin-node.service",
                 "share/man/man1/goblin.1", "share/doc/goblin/licenses/common-licenses/LGPL-2.1"):
        assert (top / file).stat().st_size > 0
    packages = (top / "share/doc/goblin/LIBRARIES").read_text().splitlines()[1:]
    assert any(line.startswith("libc6,") for line in packages)
    for line in packages:
        assert (top / "share/doc/goblin/licenses" / line.split(",")[0]).stat().st_size > 0
    assert "usage" in run(TOP + "/bin/goblin-bench", "--help").lower()
    (ROOT / "data/memcached").symlink_to(GOBLIN)
    assert "--conn-limit" in run("./memcached", "--help")


def check_preloaded_agent():
    """The agent needs parts of the host's C library, which work only with the rest of it."""
    def build(name, source, *needed):
        path = ROOT / "usr/lib" / name
        subprocess.run(["cc", "-shared", "-fPIC", "-nostdlib", f"-Wl,-soname,{name}", "-o", path, "-Wl,--no-as-needed",
                        *needed, "-x", "c", "-"], input=source, text=True, check=True)
        return path

    (ROOT / "usr/lib").mkdir(parents=True)
    parts = [build(name, "extern char private_to_libc; char *used = &private_to_libc;")
             for name in ("libpthread.so.0", "libdl.so.2", "librt.so.1", "libutil.so.1")]
    agent = build("libagent.so", "int agent;", *parts)
    write("etc/ld.so.preload", "/usr/lib/libagent.so\n")
    assert run(GOBLIN, "version").startswith("goblin ")
    for path in *parts, agent, ROOT / "etc/ld.so.preload":
        path.unlink()


def check_protocols():
    with running(GOBLIN, "serve", "--quiet", "--store=store", "--store-size=64M",
                 "--http=127.0.0.1:8080", "--memcache=127.0.0.1:11211", "--redis=127.0.0.1:6379") as server:
        assert pathlib.Path(f"/proc/{server.pid}/comm").read_text() == "goblin\n"
        assert reply(11211, b"set key 0 0 5\r\nvalue\r\n") == b"STORED\r\n"
        assert fetch("http://127.0.0.1:8080/key").read() == b"value"
        script = b"return cjson.encode({redis.call('get', 'key'), bit.bor(1, 2)})"
        assert reply(6379, b'EVAL "%s" 0\r\n' % script).endswith(b'["value",3]\r\n')


def check_origin(pem):
    origin = http.server.HTTPServer(("127.0.0.1", 8443), Origin)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(pem)
    origin.socket = context.wrap_socket(origin.socket, server_side=True)
    threading.Thread(target=origin.serve_forever, daemon=True).start()
    for host, wanted in ("origin.test", b"200"), ("other.test", b"502"):
        with running(GOBLIN, "serve", "--quiet", f"--store={host}", "--store-size=64M",
                     "--http=127.0.0.1:8080", f"--proxy=https://{host}:8443"):
            assert reply(8080, b"GET / HTTP/1.0\r\n\r\n").split()[1] == wanted


def check_cluster():
    with running(GOBLIN, "cluster", "dev", "--nodes=3", "--dir=dev", "--size=128M") as cluster:
        nodes = [words[3] for words in cluster.lines if words[2] == "http"]
        fetch(urllib.request.Request(f"http://{nodes[0]}/key", b"replicated", method="PUT"))
        assert run(GOBLIN, "get", "--server", nodes[2], "key") == "replicated"
    with running(GOBLIN, "cluster", "start", "node", "--hosts=127.0.0.1", "--id=1", "--name=test",
                 "--size=128M", "--memory=64M", "--tls", "--", "--quiet", "--certificate=tls.pem"):
        # Both libcurl and GnuTLS have to find the CA.
        run(GOBLIN, "cluster", "status", "--server=https://origin.test:8080")
        (ROOT / "proc").mkdir()  # where a lock finds the children of its command
        subprocess.run(["mount", "--rbind", "/proc", ROOT / "proc"], check=True)
        assert run(GOBLIN, "lock", "--grpc=origin.test:50055", "--grpc-tls=yes", "--balanced", "name",
                   "--", GOBLIN, "version").startswith("goblin ")


def test_the_archive_runs_in_an_empty_root():
    archive = os.environ.get("ARCHIVE") or subprocess.check_output(
        [SOURCE / "scripts/build-dist", os.environ["GOBLIN_BUILD"], WORK], text=True).strip()
    top = ROOT / TOP[1:]
    os.umask(0o022)
    top.mkdir(parents=True)
    subprocess.run(["tar", "-x", "--strip-components=1", "-C", top, "-f", archive], check=True)
    (ROOT / "data").mkdir()
    os.chown(ROOT / "data", NOBODY, NOBODY)
    check_contents(top)
    check_preloaded_agent()
    check_protocols()

    pem = ROOT / "data/tls.pem"
    subprocess.run(["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:prime256v1",
                    "-nodes", "-subj", "/CN=test", "-addext", "subjectAltName=DNS:origin.test,IP:127.0.0.1",
                    "-keyout", pem, "-out", ROOT / "ca.pem"], check=True, capture_output=True)
    certificate = (ROOT / "ca.pem").read_text()
    pem.write_text(certificate + pem.read_text())
    pem.chmod(0o644)
    write("etc/pki/tls/certs/ca-bundle.crt", certificate)
    write("etc/nsswitch.conf", "hosts: files myhostname resolve [!UNAVAIL=return] dns\n")
    write("etc/resolv.conf", "nameserver 127.0.0.1\n")
    names = socket.socket(type=socket.SOCK_DGRAM)
    names.bind(("127.0.0.1", 53))
    threading.Thread(target=resolve_names, args=[names], daemon=True).start()
    check_origin(pem)
    check_cluster()
