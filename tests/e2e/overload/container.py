"""A memory cgroup for one server, and a thread that records the most that the server has used."""
import contextlib
import itertools
import os
import pathlib
import re
import threading
import unittest

from launch import until

MIB = 1 << 20
NUMBERS = itertools.count()


class Unavailable(unittest.SkipTest):
    """This process cannot create a memory cgroup."""


def create_group(name):
    for line in pathlib.Path("/proc/self/cgroup").read_text().splitlines():
        _, controllers, path = line.split(":", 2)
        root, limit = {"memory": ("/memory", "memory.limit_in_bytes"),
                       "": ("", "memory.max")}.get(controllers, (None, None))
        parent = pathlib.Path(f"/sys/fs/cgroup{root}{path}")
        if limit is None or not (parent / "cgroup.procs").exists():
            continue
        with contextlib.suppress(OSError):
            (parent / name).mkdir()
            if (parent / name / limit).exists():
                return parent / name, limit
            (parent / name).rmdir()
    raise Unavailable("no memory cgroup can be created")


class Container:
    def __init__(self, mib):
        self.mib = mib
        self.group, limit = create_group(f"goblin-overload-{os.getpid()}-{next(NUMBERS)}")
        (self.group / limit).write_text(str(mib * MIB))
        # Version 1 counts socket buffers separately, and only if they have a limit.
        self.tcp_usage = self.group / "memory.kmem.tcp.usage_in_bytes"
        if self.tcp_usage.exists():
            (self.group / "memory.kmem.tcp.limit_in_bytes").write_text(str(2000 * MIB))
        self.peaks = dict.fromkeys(("process", "sockets", "charged"), 0)
        self.ended = threading.Event()
        self.watcher = None

    def enter(self):
        """Moves the calling process into the group."""
        (self.group / "cgroup.procs").write_text("0")

    def sample(self, pid):
        """`process` is the RSS with shared memory; `charged` is what cgroup v2 cannot reclaim."""
        status = pathlib.Path(f"/proc/{pid}/status").read_text()
        stat = dict(map(str.split, (self.group / "memory.stat").read_text().splitlines()))
        kib = {name: int(value) for name, value in re.findall(r"^(\w+):\s+(\d+) kB", status, re.M)}
        sockets = int(self.tcp_usage.read_text() if self.tcp_usage.exists() else stat["sock"])
        own = kib["RssAnon"] * 1024 + int(stat["shmem"])
        return {"process": own + kib["RssFile"] * 1024, "sockets": sockets, "charged": own + sockets}

    def watch(self, pid):
        def run():
            with contextlib.suppress(OSError, KeyError):  # the process has ended
                while not self.ended.wait(0.02):
                    for name, value in self.sample(pid).items():
                        self.peaks[name] = max(self.peaks[name], value / MIB)
        self.watcher = threading.Thread(target=run)
        self.watcher.start()

    def close(self):
        self.ended.set()
        if self.watcher:
            self.watcher.join()
        until(lambda: self.group.rmdir() is None, "the cgroup to be empty", ignore=(OSError,))
