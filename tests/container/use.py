"""Runs an image as its configuration says, and checks its user, volume, health check and shapes."""
import contextlib
import http.server
import json
import os
import pathlib
import re
import signal
import socket
import subprocess
import sys
import threading
import urllib.request

sys.path.append(os.path.join(os.path.dirname(__file__), "../e2e/lib"))
from launch import scratch, until

IMAGE = sys.argv[1]
URL = "http://127.0.0.1:8080/key"
TOKEN = "0123456789abcdef"
MANUAL = pathlib.Path(__file__).parent.joinpath("../../docs/guide/containers.md").read_text()
fetch = urllib.request.build_opener(urllib.request.ProxyHandler({})).open


def buildah(*words):
    return subprocess.check_output(["buildah", *words], text=True).strip()


config = json.loads(buildah("inspect", "--type", "image", IMAGE))["Docker"]["config"]


def is_healthy():
    return subprocess.run(["buildah", "run", probe, *config["Healthcheck"]["Test"][1:]],
                          capture_output=True, check=False).returncode == 0


@contextlib.contextmanager
def container(volume, arguments, variables=()):
    """Runs a new container until the context ends, and checks that SIGTERM ends it cleanly."""
    name = buildah("from", "--pull-never", IMAGE)
    with open(buildah("mount", name) + "/etc/hosts", "a") as hosts:
        hosts.write("127.0.0.1 origin node-1\n")
    buildah("config", "--volume=/data-", name)  # Buildah would prefer its anonymous volume to ours
    process = subprocess.Popen(["buildah", "run", "--cap-drop=all", "--no-hosts",
                                f"--volume={volume}:/data",
                                "--env=GOBLIN_PID_FILE=/data/pid", "--env=HOSTNAME=node-1",
                                *(f"--env={variable}" for variable in variables), name,
                                *config["Entrypoint"], *arguments], stdin=subprocess.DEVNULL)
    pid_file = pathlib.Path(volume, "pid")
    until(lambda: pid_file.exists() and pid_file.read_text() or process.poll() is not None, "the start")
    pid = int(pid_file.read_text())  # a chroot has the host's process ids
    try:
        assert pid_file.stat().st_uid == 990
        until(is_healthy, "the health check")
        yield
    finally:
        os.kill(pid, signal.SIGTERM)
    assert process.wait(60) == 0
    assert not is_healthy()


def shape(volume, name):
    """The container of a row in the manual's table of shapes."""
    row = re.search(rf"^\| \[?{name}(\]\S+)? \| `(?:-e (\S+) )?goblin (.*)` \|$", MANUAL, re.MULTILINE)
    words = row[3].split() + (["-P", "/data/pid"] if row[3].startswith("memcached") else [])
    return container(volume, words, [row[2]] if row[2] else [])


def reply(port, request):
    with socket.create_connection(("127.0.0.1", port)) as client:
        client.sendall(request)
        client.shutdown(socket.SHUT_WR)
        return client.makefile("rb").read()


def serves_http():
    with socket.socket() as client:
        return client.connect_ex(("127.0.0.1", 8080)) == 0


class Origin(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        self.wfile.write(b"HTTP/1.0 200 OK\r\nContent-Length: 6\r\n\r\norigin")


def check_shapes(volume):
    with shape(volume, "memcached"):
        assert b"\r\nvalue\r\n" in reply(11211, b"get key\r\n") and not serves_http()
    pathlib.Path(volume, "passwords").write_text("default:secret\n")
    with shape(volume, "Redis"):
        assert reply(6379, b"GET key\r\n").startswith(b"-NOAUTH") and not serves_http()
        assert reply(6379, b"AUTH secret\r\nEVAL \"return cjson.encode(redis.call('get', 'key'))\" 0\r\n"
                     ).endswith(b'"value"\r\n')
    with shape(volume, "memcached's command line"):
        assert b"\r\nvalue\r\n" in reply(11211, b"get key\r\n")
    origin = http.server.HTTPServer(("127.0.0.1", 8000), Origin)
    threading.Thread(target=origin.serve_forever, daemon=True).start()
    with shape(volume, "proxy"):
        assert fetch(URL + "/other").read() == b"origin"
    pathlib.Path(volume, "node.ini").write_text("# On loopback, a node needs no certificates.\n")
    with shape(volume, "cluster node"):
        assert fetch(urllib.request.Request(URL, b"node", method="PUT")).status == 201
    with shape(volume, "cluster node"):
        assert fetch(URL).read() == b"node"


probe = buildah("from", "--pull-never", IMAGE)
assert list(config["Volumes"]) == ["/data"]
with scratch("container") as work:
    # A new volume is a copy of the image's directory, with its owner.
    subprocess.run(["cp", "-a", buildah("mount", probe) + "/data", work], check=True)
    with container(work + "/data", config["Cmd"]):
        fetch(urllib.request.Request(URL, b"value", method="PUT"))
    examples = re.findall(r"(?:command|args): \[(.*)\]", MANUAL)
    assert len(examples) == 2
    pathlib.Path(work, "data/tokens").write_text(f"read {TOKEN}\n")
    for example in examples:
        with container(work + "/data", re.sub(r"/\w+/secrets", "/data", example).split(", ")):
            assert fetch(urllib.request.Request(URL, headers={"Authorization": "Bearer " + TOKEN})).read() == b"value"
    with container(work + "/data", config["Cmd"], ["GOBLIN_STORE=", "GOBLIN_MEMORY="]):
        assert fetch(URL).read() == b"value"
    check_shapes(work + "/data")
print("all checks passed")
