"""Tests that a server with the default durability loses no acknowledged write when it is killed.

A scenario is one store, with a name such as "disk-cache-packed". The name gives what is full
(nothing, the memory or the disk), the mode (a full cache evicts, and a full store refuses writes),
and the kind of index. Clients of three protocols write to the store at once, until SIGKILL arrives
at a random moment. After the restart, each key must have the state of its last acknowledged write,
or of a later write that got no reply (model.py). Some kills are followed by an offline backup,
export or resize, which must show the same states, or by another kill during the recovery.

One client, the filler, keeps adding new keys. A cache that is full may evict those, but no other
key, and none that was written since the last start. That is a fair demand, because the clients
write only a small part of the capacity between two starts.

GOBLIN_KILLS sets the number of kills, and GOBLIN_SEED the random choices. GOBLIN_SCENARIOS is a
regular expression that selects among SCENARIOS. GOBLIN_MORE_OPTIONS are passed to goblin serve.
"""
import contextlib
import functools
import itertools
import os
import pathlib
import random
import re
import shutil
import signal
import subprocess
import threading
import time

from clients import EXPIRY_STEP_S, Filler, Http, Memcached, Reader, Redis, Request, holds_set
from launch import Server
from model import ABSENT, Model, State, delete
from resp import Error, encode, expect, in_parallel, new_site

SCENARIOS = ["-".join(words) for words in
             itertools.product(("nothing", "memory", "disk"), ("cache", "store"), ("hashed", "packed"))]
SCENARIO_KILLS_MAX = 42
OLD_KEYS_CHECKED = 50  # after each kill; all of them at the end
BATCH = 100


def read_states(redis, keys):
    found = {}
    for at in range(0, len(keys), BATCH):
        batch = keys[at:at + BATCH]
        values = redis.pipeline(*(["SMEMBERS" if holds_set(key) else "GET", key] for key in batch))
        for key, value, expiry in zip(batch, values, redis.pipeline(*(["EXPIRETIME", key] for key in batch))):
            assert not isinstance(value, Error), f"{key:.24}: {value}"
            value = (frozenset(value) or None) if holds_set(key) else value
            is_absent = value is None or expiry == -2  # it can be evicted between the two commands
            expiry = round(expiry / EXPIRY_STEP_S) * EXPIRY_STEP_S or None
            found[key] = ABSENT if is_absent else State(value, expiry)
    return found


def goblin(*arguments):
    result = subprocess.run([os.environ["GOBLIN"], *arguments], capture_output=True, text=True)
    assert result.returncode == 0, result


class Scenario:
    def __init__(self, site, name, seed, options):
        self.site, self.store, self.random = site, site.directory + "/store", random.Random(seed)
        self.full, mode, index = name.split("-")
        self.lanes = lanes = self.random.choice([1, 2, 4, 16])
        self.size_mib = max(48, 8 * lanes) if self.full == "disk" else 256
        self.memory_mib = max(16, 2 * lanes) if self.full == "memory" else self.random.choice([32, 256])
        self.options = ["--store-mode", mode, "--index", index, "--lanes", str(lanes),
                        "--threads", str(self.random.choice([1, 2])), *options]
        self.evicts = self.full != "nothing" and mode == "cache"
        self.model = Model(may_refuse=self.full != "nothing" and mode == "store")
        self.is_killed = False

        shape = {"nothing": (0, (0, 2000), 80), "memory": (60 * self.memory_mib, (0, 200), 600),
                 "disk": (0, (1000, 40_000), 80)}[self.full]
        self.filler = Filler(self.model, self.random.random(), *shape)
        self.clients = [kind(f"{kind.__name__.lower()}{i}", self.model, self.random.random())
                        for i, kind in enumerate([Reader, Redis, Redis, Memcached, Http])]
        self.work_keys = [key for client in self.clients for key in client.keys]
        print(f"{name}: {lanes} lanes, {self.memory_mib}M of memory, {self.size_mib}M of disk", flush=True)

    def start(self):
        self.site.start("--memory", f"{self.memory_mib}M", *self.options, size=f"{self.size_mib}M")
        self.is_killed = False

    def kill(self):
        self.is_killed = True
        self.site.process.kill()

    # ---- writing ----

    def fill(self):
        """Adds keys until the store refuses most of them, or the cache has evicted a good part."""
        redis, reader, filler = self.site.redis, self.clients[0], self.filler
        reader.run(self.site.process.ports, lambda: None)
        while self.full != "nothing":
            self.model.recent.clear()
            refused = filler.exchange(redis, [filler.add() for _ in range(BATCH)])
            reader.exchange(redis, [reader.draw()])
            evicted = int(re.search(rb"evicted_keys:(\d+)", redis("INFO", "stats"))[1])
            if refused > BATCH / 2 or evicted > len(filler.keys) / 5:
                break

    def run_client(self, client, on_reply):
        try:
            client.run(self.site.process.ports, on_reply)
        except ConnectionError:
            if not self.is_killed:
                raise

    def load(self, on_reply=lambda: None):
        in_parallel(*(functools.partial(self.run_client, client, on_reply)
                      for client in [*self.clients, self.filler]))

    def load_and_kill(self):
        """Kills at a random reply, or a few milliseconds after it."""
        last = self.random.randrange(sum(client.requests for client in [*self.clients, self.filler]))
        timer, replies = threading.Timer(self.random.uniform(0, 0.005), self.kill), itertools.count()
        trigger = self.random.choice([self.kill, timer.start])
        self.load(lambda: next(replies) == last and trigger())

    def flush_and_kill(self):
        """The other clients pause for FLUSHALL, so that its order among their writes is known."""
        self.load()
        flush = Request(encode(["FLUSHALL"]), [(key, delete) for key in self.model.acknowledged])
        if self.random.random() < 0.5:
            self.filler.exchange(self.site.redis, [flush])
            self.load_and_kill()
        else:
            threading.Timer(self.random.uniform(0, 0.003), self.kill).start()
            with contextlib.suppress(ConnectionError):
                self.filler.exchange(self.site.redis, [flush])

    # ---- checking ----

    def check_server(self, redis, source, old_count):
        model, old = self.model, self.filler.keys
        keys = [*self.work_keys, *model.recent, *self.random.sample(old, min(old_count, len(old)))]
        found = read_states(redis, list(dict.fromkeys(keys)))

        def may_miss(key):
            return self.evicts and key.startswith("fill/") and key not in model.recent
        model.check(found, source, may_miss)
        return found

    def restart_and_check(self, source, old_count):
        self.start()
        found = self.check_server(self.site.redis, source, old_count)
        self.model.settle(found)
        if not self.evicts:
            expect(self.site.redis("DBSIZE"), self.model.count())
            for left, right in (client.pair for client in self.clients if isinstance(client, Redis)):
                assert found[left].value == found[right].value, f"{source} has half of a MULTI: {left}"

    def backup(self):
        with new_site() as copy:
            goblin("backup", self.store, copy.directory + "/backup")
            goblin("restore", copy.directory + "/backup", copy.directory + "/store", "--size", "256M")
            self.check_server(copy.start(size="256M"), "the backup", OLD_KEYS_CHECKED)
            copy.process.end()

    def export(self):
        out = pathlib.Path(self.site.directory, "work")
        goblin("export", self.store, out, "--prefix", "work/")
        files = {key: out.parent / key for key in self.work_keys if not holds_set(key)}
        found = {key: State(file.read_bytes(), None) if file.exists() else ABSENT for key, file in files.items()}
        self.model.check(found, "the export", view=lambda state: State(state.value, None))
        shutil.rmtree(out, ignore_errors=True)

    def resize(self):
        """A larger store needs more memory for its tables."""
        self.size_mib, self.memory_mib = 2 * self.size_mib, 2 * self.memory_mib
        goblin("resize", self.store, "--size", f"{self.size_mib}M", "--lanes", str(self.lanes))

    def kill_recovery(self):
        process = Server(self.site.process.args)
        time.sleep(self.random.uniform(0.005, 0.08))
        process.stop(signal.SIGKILL)

    def run(self, kills):
        """A flush or a resize would end a store's being full, so a full one gets them at the last kill."""
        self.start()
        self.fill()
        steps = [self.backup, self.export, self.kill_recovery] * (1 + kills // 20)
        steps = self.random.sample(steps + [None] * kills, kills - 1) + [self.random.choice([self.resize, None])]
        for number, step in enumerate(steps, 1):
            is_last = number == kills
            flush_chance = 0.3 if is_last else 0.1 if self.full == "nothing" else 0
            self.flush_and_kill() if self.random.random() < flush_chance else self.load_and_kill()
            expect(self.site.process.wait(), -signal.SIGKILL)
            if step:
                step()
            self.restart_and_check(f"the server after kill {number}" + (f" and {step.__name__}" if step else ""),
                                   len(self.filler.keys) if is_last else OLD_KEYS_CHECKED)


def test_kills():
    kills, seed = int(os.environ.get("GOBLIN_KILLS", 36)), int(os.environ.get("GOBLIN_SEED", 1))
    options = os.environ.get("GOBLIN_MORE_OPTIONS", "").split()
    print(f"seed {seed}")
    names = [name for name in SCENARIOS if re.search(os.environ.get("GOBLIN_SCENARIOS", ""), name)]
    each = min(SCENARIO_KILLS_MAX, max(1, kills // len(names)))
    for i, done in enumerate(range(0, kills, each)):
        name = names[i % len(names)]
        with new_site() as site:
            scenario = Scenario(site, name, f"{seed} {name} {i // len(names)}", options)
            try:
                scenario.run(min(each, kills - done))
            except Exception:
                subprocess.run(["tail", site.directory + "/log"])
                raise
    print(f"{kills} kills lost no acknowledged write")
