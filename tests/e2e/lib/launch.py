"""What the Python tests share: starting a server, waiting, metrics and scratch directories."""
import contextlib
import math
import os
import pathlib
import re
import socket
import subprocess
import tempfile
import time

FOREVER = math.inf
SANITIZER = re.compile(r"^(==[0-9]+==)?(ERROR|WARNING): [A-Za-z]+Sanitizer|^.*: runtime error: ", re.MULTILINE)


def until(holds, what="the condition", patience_s=60, pause_s=0.01, ignore=()):
    """Returns the first true result of holds(). The exceptions in `ignore` count as false."""
    deadline = time.monotonic() + patience_s
    while True:
        with contextlib.suppress(*ignore):
            if result := holds():
                return result
        assert time.monotonic() < deadline, f"gave up waiting for {what}"
        time.sleep(pause_s)


def scratch(name, **how):
    """A context that yields the path of a new directory, and then removes it."""
    return tempfile.TemporaryDirectory(prefix=f"goblin-{name}.",
                                       dir=os.environ.get("TMPDIR", "/var/tmp"), **how)


@contextlib.contextmanager
def reserved_port():
    """Yields a loopback port that the kernel gives to no other socket until the context ends. A
    server that sets SO_REUSEADDR can listen on it; without one, connections are refused."""
    with socket.socket() as holder:
        holder.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        holder.bind(("127.0.0.1", 0))
        yield holder.getsockname()[1]


def metric_in(text, name):
    """The value of the first metric in `text` whose whole name matches the expression `name`."""
    return float(re.search(rf"^{name} (\S+)$", text, re.MULTILINE)[1])


def sanitizer_report(log):
    """The start of the first report in a file, or an empty string."""
    text = pathlib.Path(log).read_text(errors="replace")
    found = SANITIZER.search(text)
    return "\n".join(text[found.start():].splitlines()[:81]) if found else ""


class Process(subprocess.Popen):
    """Runs a command that writes `port_file` when it listens, and waits for that.

    `lines` holds the words of each line of the file. `addresses` and `ports` go by a line's first
    word; `all_ports` is in the file's order. With `may_end`, the command may end instead.
    """

    def __init__(self, command, port_file, patience_s=60, may_end=False, **how):
        path = pathlib.Path(port_file)
        path.unlink(missing_ok=True)
        super().__init__(command, **how)
        try:
            until(lambda: path.exists() or self.poll() is not None, command, patience_s, 0.002)
        except BaseException:
            self.end()
            raise
        if not may_end and self.poll() is not None:
            log = getattr(how.get("stderr"), "name", os.devnull)
            raise AssertionError(f"{command} ended with {self.returncode}: "
                                 + pathlib.Path(log).read_text(errors="replace"))
        self.lines = [line.split() for line in path.read_text().splitlines()] if path.exists() else []
        self.addresses = {words[0]: words[-1] for words in self.lines}
        found = [(words[0], int(words[-1].rsplit(":", 1)[-1])) for words in self.lines
                 if "/" not in words[-1] and words[0] != "UDP"]
        self.ports, self.all_ports = dict(found), [port for _, port in found]

    def stop(self, patience_s=60):
        """Checks that SIGTERM ends the process cleanly."""
        self.terminate()
        code = self.wait(patience_s)
        assert code == 0, f"{self.args} ended with {code}"

    def end(self):
        self.kill()
        self.wait()
