"""What the Python tests share: the server fixture, waiting, metrics and scratch directories."""
import contextlib
import math
import os
import pathlib
import re
import signal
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


def sanitizer_report(text):
    """The start of the first report in a log, or an empty string."""
    found = SANITIZER.search(text)
    return "\n".join(text[found.start():].splitlines()[:81]) if found else ""


class Server(subprocess.Popen):
    """A running server. As a context it is stopped at the end, or killed after a failure.

    With `port_file`, the start waits until the command has written that file. `lines` then holds
    the words of each of its lines. `addresses` and `ports` go by a line's first word; `all_ports`
    is in the file's order. With `may_end`, the command may end instead.

    The output is appended to the file `log`. The other arguments are those of Popen.
    """

    def __init__(self, command, port_file=None, patience_s=60, may_end=False, log=None, **how):
        self.args, self.how, self.patience_s, self.may_end = command, how, patience_s, may_end
        self.port_file = port_file and pathlib.Path(port_file).absolute()
        self.is_redirected = log is not None
        self.log_file = pathlib.Path(str(log or getattr(how.get("stderr"), "name", os.devnull))).absolute()
        self.start()

    @classmethod
    def serve(cls, directory, *options, prefix=(), **how):
        """Runs `goblin serve` with its port file in `directory`. `prefix` is a command that executes it."""
        port_file = f"{directory}/ports"
        return cls([*prefix, os.environ["GOBLIN"], "serve", "--quiet", "--port-file", port_file, *options],
                   port_file, **how)

    def start(self):
        """Runs the command; also again, once it has ended."""
        if self.port_file:
            self.port_file.unlink(missing_ok=True)
        with open(self.log_file, "ab") if self.is_redirected else contextlib.nullcontext() as log:
            super().__init__(self.args, **({"stdout": log, "stderr": log} if log else {}), **self.how)
        text = self.port_file.read_text() if self.port_file and self.await_start(self.port_file.exists) else ""
        self.lines = [line.split() for line in text.splitlines()]
        self.addresses = {words[0]: words[-1] for words in self.lines}
        found = [(words[0], int(words[-1].rsplit(":", 1)[-1])) for words in self.lines
                 if "/" not in words[-1] and words[0] != "UDP"]
        self.ports, self.all_ports = dict(found), [port for _, port in found]

    def await_start(self, is_ready):
        """Returns whether is_ready() came true, which it need not if the command may end."""
        try:
            until(lambda: is_ready() or self.poll() is not None, self.args, self.patience_s, 0.002)
        except BaseException:
            self.end()
            raise
        assert self.may_end or self.poll() is None, self.describe_end()
        return self.poll() is None or is_ready()

    def log(self):
        return self.log_file.read_text(errors="replace") if self.log_file.is_file() else ""

    def describe_end(self):
        return f"{self.args} ended with {self.returncode}: {self.log()[-4000:]}"

    def end(self, number=signal.SIGKILL, patience_s=60):
        """Sends a signal and returns the exit status. The log must have no report of a sanitizer."""
        self.send_signal(number)
        status = self.wait(patience_s)
        assert not (report := sanitizer_report(self.log())), report
        return status

    def stop(self, number=signal.SIGTERM, patience_s=60, codes=(0,)):
        """Like end, but checks the status: one of `codes` after SIGTERM, or else death by the signal."""
        status = self.end(number, patience_s)
        assert status in (codes if number == signal.SIGTERM else (-number,)), self.describe_end()

    def __exit__(self, failure, *_):
        try:
            if failure is None and self.returncode is None:
                self.stop()
        finally:
            self.end()
