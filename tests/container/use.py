"""Runs an image as its configuration says, and checks its user, volume and health check."""
import contextlib
import json
import os
import pathlib
import re
import signal
import subprocess
import sys
import urllib.request

sys.path.append(os.path.join(os.path.dirname(__file__), "../e2e/lib"))
from launch import scratch, until

IMAGE = sys.argv[1]
URL = "http://127.0.0.1:8080/key"
MANUAL = pathlib.Path(__file__).parent.joinpath("../../docs/guide/containers.md").read_text()
fetch = urllib.request.build_opener(urllib.request.ProxyHandler({})).open


def buildah(*words):
    return subprocess.check_output(["buildah", *words], text=True).strip()


config = json.loads(buildah("inspect", "--type", "image", IMAGE))["Docker"]["config"]


def is_healthy():
    return subprocess.run(["buildah", "run", probe, *config["Healthcheck"]["Test"][1:]],
                          capture_output=True, check=False).returncode == 0


@contextlib.contextmanager
def container(volume, arguments):
    """Runs a new container until the context ends, and checks that SIGTERM ends it cleanly."""
    name = buildah("from", "--pull-never", IMAGE)
    buildah("config", "--volume=/data-", name)  # Buildah would prefer its anonymous volume to ours
    process = subprocess.Popen(["buildah", "run", "--cap-drop=all", f"--volume={volume}:/data",
                                "--env=GOBLIN_PID_FILE=/data/pid", name,
                                *config["Entrypoint"], *arguments], stdin=subprocess.DEVNULL)
    pid_file = pathlib.Path(volume, "pid")
    until(lambda: pid_file.exists() or process.poll() is not None, "the start")
    pid = int(pid_file.read_text())  # a chroot has the host's process ids
    try:
        assert pid_file.stat().st_uid == 990
        until(is_healthy, "the health check")
        yield
    finally:
        os.kill(pid, signal.SIGTERM)
    assert process.wait(60) == 0
    assert not is_healthy()


probe = buildah("from", "--pull-never", IMAGE)
assert list(config["Volumes"]) == ["/data"]
with scratch("container") as work:
    # A new volume is a copy of the image's directory, with its owner.
    subprocess.run(["cp", "-a", buildah("mount", probe) + "/data", work], check=True)
    with container(work + "/data", config["Cmd"]):
        fetch(urllib.request.Request(URL, b"value", method="PUT"))
    examples = re.findall(r"(?:command|args): \[(.*)\]", MANUAL)
    assert len(examples) == 2
    for example in examples:
        with container(work + "/data", example.split(", ")):
            assert fetch(URL).read() == b"value"
print("all checks passed")
