"""Tests that a cache with default options stays correct and steady under a long mixed load with
kills.

One server in a container serves three loads at once: small values over Redis and memcached, tags
(Redis sets that list cached items, so that these can be deleted together), and downloads over a
distant link. The run consists of a warm-up and several periods, and the server is killed after each
period.

The ledger (ledger.py) records the writes and checks every read. A key may be lost only by expiry,
or by eviction once it is old. The server's figures must also not drift, that is, get worse over
time. find_drift compares the memory, descriptors and hit ratio of the periods, and with
GOBLIN_TIME_BOUNDS=1 also latency and throughput.

GOBLIN_ENDURANCE_S selects the long run, and gives the total seconds of its four periods. Their load
is paced at a fixed rate. The warm-up turns the cache over: it writes more than the cache can hold.
GOBLIN_ENDURANCE_MIB (256) is the container's size.

Without GOBLIN_ENDURANCE_S, the run is brief: the container is small, the periods are counted in
writes, and drift is not checked. That run ends by tampering with the store, to show that each check
can fail. GOBLIN_MORE_OPTIONS are passed to goblin serve.
"""
import collections
import concurrent.futures
import contextlib
import gc
import itertools
import math
import os
import pathlib
import random
import signal
import statistics
import threading
import time

import resp
from clients import Client, Http
from container import MIB, Container
from launch import Server, metric_in, scratch, until
from ledger import FILE, TAG, Ledger, has_expiry, value_of
from links import far
from model import ABSENT, add_member, assign, delete
from overload import ANY_PORT, Deployment, check_memory, links

PERIODS, BRIEF_PERIODS = 4, 2
FULL_S = 3600  # a run of this length must make every check
KEY_BYTES, BRIEF_KEY_BYTES = 100, 250  # long keys fill the memory sooner
STEP_BYTES = 256 * 1024  # of keys in one step of eviction, by ADR 51
TICK_S, UNPACED_BATCHES = 0.04, 25
DOWNLOAD_EVERY_S, UNPACED_DOWNLOAD_EVERY_S = 3, 0.5
SAMPLES = 50  # in a paced period
BATCH = 500
DAY_S = 86400

# `effects` are pairs of a key and a function of model.py. `check` gets the last of the replies.
Write = collections.namedtuple("Write", "data effects check replies", defaults=[1])


def is_count(reply):
    return isinstance(reply, int)


# ---- clients: each has keys of its own ----------------------------------------------------------

class Values:
    """Reads small values with a skew, and stores those that miss. It changes or deletes some of the others."""
    protocol, reads = "redis", 20

    def __init__(self, run, seed):
        self.run, self.ledger, self.random = run, run.ledger, random.Random(f"{seed} {type(self).__name__}")
        self.link = None

    def get(self, keys):
        return self.link.pipeline(*(["GET", key] for key in keys))

    def set(self, key, value, expiry):
        return resp.encode(["SET", key, value, *(["EXAT", expiry] if expiry else [])]), lambda reply: reply == "OK"

    def delete(self, *keys):
        return Write(resp.encode(["DEL", *keys]), [(key, delete) for key in keys], is_count)

    def reply(self):
        return self.link.read()

    def store(self, key, serial):
        """A TTL ends before the key is old, or after the run, so that no expiry hides an eviction."""
        ttl_s = self.random.choices([self.random.randrange(1, 10), 30 * DAY_S, None], [1, 7, 2])[0]
        expiry = ttl_s and int(time.time()) + ttl_s
        data, check = self.set(key, value_of(key, serial), expiry)
        return Write(data, [(key, assign(serial, expiry))], check)

    def read(self, keys):
        sent_at, start = time.time(), time.monotonic()
        values = self.get(keys)
        self.run.latencies.append(time.monotonic() - start)
        for key, value in zip(keys, values):
            self.ledger.observe(key, value, sent_at)
        return values

    def write(self, writes):
        waiting = collections.deque(writes)
        try:
            self.link.socket.sendall(b"".join(write.data for write in writes))
            while waiting:
                reply = [self.reply() for _ in range(waiting[0].replies)][-1]
                assert waiting[0].check(reply), f"{reply!r:.200} for {waiting[0].data!r:.60}"
                self.ledger.acknowledge(waiting.popleft().effects)
        finally:
            for write in waiting:
                self.ledger.leave_open(write.effects)

    def draw_keys(self, family, batches, space, skew):
        numbers = (int(space * self.random.random() ** skew) for _ in range(self.reads * batches))
        return [f"{family}/{number}/".ljust(self.run.key_bytes, "k") for number in dict.fromkeys(numbers)]

    def tick(self, batches):
        keys, writes = self.draw_keys(self.protocol, batches, 3 * self.run.capacity, 3), []
        for key, value in zip(keys, self.read(keys)):
            chance = self.random.random()
            if value is None or chance < 0.05:
                writes.append(self.store(key, self.ledger.next_serial()))
            elif chance < 0.08:
                writes.append(self.delete(key))
            self.run.hits.append(value is not None)
        self.write(writes)

    def work(self):
        with contextlib.closing(resp.Client(self.run.site.process.ports[self.protocol])) as self.link:
            while True:
                self.run.ticks.wait()
                self.tick(1 if self.run.is_paced else UNPACED_BATCHES)


class MemcachedValues(Values):
    protocol = "memcache"

    def get(self, keys):
        self.link.socket.sendall(f"get {' '.join(keys)}\r\n".encode())
        found = {}
        for line in iter(self.reply, b"END"):
            assert line.startswith(b"VALUE "), line
            found[line.split()[1].decode()] = self.reply()
        return [found.get(key) for key in keys]

    def set(self, key, value, expiry):
        return f"set {key} 0 {expiry or 0} {len(value)}\r\n".encode() + value + b"\r\n", lambda line: line == b"STORED"

    def delete(self, key):
        return Write(f"delete {key}\r\n".encode(), [(key, delete)], lambda line: line in (b"DELETED", b"NOT_FOUND"))

    def reply(self):
        line = self.link.input.readline()
        if not line.endswith(b"\r\n"):
            raise ConnectionError(f"closed after {line}")
        return line[:-2]


class Tags(Values):
    """Saves items in one transaction with their membership of two sets each. As in Laravel, an invalidation
    scans a set, deletes its items, and then the set. Each tag is invalidated while it is too young to be evicted."""
    reads = 5
    SMALL, LARGE = 13, 2

    def __init__(self, run, seed):
        super().__init__(run, seed)
        self.lifetimes = {f"{TAG}small{i}": self.ledger.young // 4 for i in range(self.SMALL)}
        self.lifetimes |= {f"{TAG}large{i}": self.ledger.young // 2 for i in range(self.LARGE)}
        self.due = {tag: self.random.randrange(writes) for tag, writes in self.lifetimes.items()}

    def tags_of(self, serial):
        return f"{TAG}small{serial % self.SMALL}", f"{TAG}large{serial % self.LARGE}"

    def save(self, keys):
        items, members = [], collections.defaultdict(set)
        for key in keys:
            serial = self.ledger.next_serial()
            items.append(self.store(key, serial))
            for tag in self.tags_of(serial):
                members[tag].add(key.encode())
        parts = items + [Write(resp.encode(["SADD", tag, *added]), [(tag, add_member(one)) for one in added], is_count)
                         for tag, added in members.items()]
        return Write(b"".join([resp.encode(["MULTI"]), *(part.data for part in parts), resp.encode(["EXEC"])]),
                     [effect for part in parts for effect in part.effects],
                     lambda replies: all(part.check(reply) for part, reply in zip(parts, replies)), len(parts) + 2)

    def invalidate(self, tag):
        members, cursor = set(), None
        while cursor != b"0":
            cursor, page = self.link("SSCAN", tag, cursor or 0, "COUNT", 1000)
            members.update(page)
        self.ledger.observe(tag, members or None, time.time())
        keys = sorted(member.decode() for member in members)
        self.write([*(self.delete(*keys[at:at + BATCH]) for at in range(0, len(keys), BATCH)), self.delete(tag)])
        self.due[tag] = self.ledger.writes + self.lifetimes[tag]
        self.run.invalidated += len(keys)

    def tick(self, batches):
        keys, missed = self.draw_keys("item", batches, self.run.capacity // 100, 1), []
        for key, value in zip(keys, self.read(keys)):
            if value is None:
                missed.append(key)
                continue
            for tag in self.tags_of(self.ledger.state(key).value):
                assert key.encode() in (self.ledger.state(tag).value or ()), f"{key:.24} has outlived {tag}"
        self.write([self.save(missed)] if missed else [])
        for tag in [tag for tag, due in self.due.items() if due <= self.ledger.writes]:
            self.invalidate(tag)


class HttpGet(Http):
    """Expects `value`, or a miss."""

    def __init__(self, port, host, value):
        super().__init__(port, host=host)
        self.value = value

    def outcome(self, data, _size):
        if data.startswith(b"HTTP/1.1 404"):
            return "missing"
        outcome = super().outcome(data, None)
        assert outcome != "served" or data.partition(b"\r\n\r\n")[2] == self.value, "wrong bytes"
        return outcome


class Downloads:
    """Downloads files of 1 to 4 MiB over a link of 50 ms. It uploads those that miss, and replaces some."""

    def __init__(self, run, seed, number):
        self.run, self.ledger, self.random = run, run.ledger, random.Random(f"{seed} {number}")
        self.keys, self.host = [f"{FILE}{number}/{i}" for i in range(6)], far(50, number=1 + number)
        self.is_downloading = False

    def finish(self, client):
        with contextlib.closing(client):
            try:
                outcome = client.finish()
            except AssertionError as error:
                if not str(error).startswith("cut after"):
                    raise
                raise ConnectionError(error) from error
        if outcome == "closed":
            raise ConnectionError("closed without a response")
        return outcome

    def upload(self, port, key):
        serial, protocol = self.ledger.next_serial(), Http(port)
        effects = [(key, assign(serial))]
        try:
            value = value_of(key, serial)
            parts = [protocol.head("PUT", key, {"content-length": len(value)}), value]
            resp.expect(self.finish(Client(protocol, parts, narrow=False)), "served")
        except ConnectionError:
            self.ledger.leave_open(effects)
            raise
        self.ledger.acknowledge(effects)

    def download(self, port, key):
        protocol = HttpGet(port, self.host, value_of(key, self.ledger.state(key).value))
        client = Client(protocol, [protocol.get(key)], narrow=False)
        self.is_downloading = True
        outcome = self.finish(client)
        self.is_downloading = False
        if outcome == "missing":
            self.ledger.observe(key, None, time.time())
        else:
            resp.expect(outcome, "served")
            self.run.downloads.append(len(protocol.value))

    def work(self):
        port, self.is_downloading = self.run.site.process.ports["http"], False
        while not self.run.killed.is_set():
            key, start = self.random.choice(self.keys), time.monotonic()
            if self.ledger.state(key) == ABSENT:
                self.upload(port, key)
            self.download(port, key)
            if self.random.random() < 0.1:
                self.upload(port, key)
            every_s = DOWNLOAD_EVERY_S if self.run.is_paced else UNPACED_DOWNLOAD_EVERY_S
            self.run.killed.wait(start + every_s - time.monotonic())


# ---- periods ------------------------------------------------------------------------------------

class DefaultServer(Deployment):
    def start(self, *options):
        d = self.directory
        listeners = (word for kind in ("http", "memcache", "redis", "admin") for word in (f"--{kind}", ANY_PORT))
        self.process = Server.serve(d, "--store", d + "/store", "--store-mode", "cache", *listeners,
                                    "--log-file", d + "/log", *options,
                                    preexec_fn=self.container.enter)
        self.stack.callback(self.process.end)


def percentile(values, share):
    return sorted(values)[int(len(values) * share)] if values else math.inf


class Run:
    def __init__(self, site, seed, key_bytes, options):
        self.site, self.key_bytes, self.options = site, key_bytes, options
        self.capacity = site.memory_mib * MIB // (110 + 2 * key_bytes)  # in keys, by docs/guide/sizing.md
        self.ledger = Ledger(young=self.capacity // 4)
        self.clients = [Values(self, seed), MemcachedValues(self, seed), Tags(self, seed)]
        self.downloaders = [Downloads(self, seed, number) for number in range(2)]
        self.start()

    def start(self, *options):
        self.site.start(*self.options, *options)
        self.site.container.watch(self.site.process.pid)

    def connect(self):
        return contextlib.closing(resp.Client(self.site.process.ports["redis"]))

    def evictions(self):
        page = self.site.page("metrics")
        return int(sum(metric_in(page, f"goblin_left_{cause}_total") for cause in ("ram", "disk")))

    def sample(self):
        """Descriptors are counted without the store's segments, which it opens as it grows."""
        pid, targets = self.site.process.pid, []
        for link in pathlib.Path(f"/proc/{pid}/fd").iterdir():
            with contextlib.suppress(FileNotFoundError):
                targets.append(os.readlink(link))
        sockets = sum(target.startswith("socket:") for target in targets)
        assert len(targets) <= sockets + 600, f"{len(targets)} descriptors for {sockets} sockets"
        latencies, self.latencies = self.latencies, []
        return {"MiB": self.site.container.sample(pid)["process"] / MIB, "p99 ms": 1000 * percentile(latencies, 0.99),
                "descriptors": len(targets) - sum(target.endswith(".seg") for target in set(targets))}

    def pace(self):
        """Starts a tick of the clients, which keeps their mix the same at any speed."""
        if self.is_paced:
            self.tick_at = max(self.tick_at + TICK_S, time.monotonic())
            time.sleep(max(self.tick_at - time.monotonic(), 0))

    def work(self, client):
        try:
            client.work()
        except (ConnectionError, threading.BrokenBarrierError):
            if not self.killed.is_set():
                raise

    def load_and_kill(self, is_finished, sample_every_s):
        """Returns the samples, and the evictions and the writes shortly before the kill."""
        clients, samples = self.clients + self.downloaders, []

        def wait_for(holds, what):
            until(lambda: holds() or any(job.done() for job in jobs), what, pause_s=0.0002)
        with concurrent.futures.ThreadPoolExecutor(len(clients)) as pool:
            jobs = [pool.submit(self.work, client) for client in clients]
            try:
                while not samples or not is_finished():
                    if concurrent.futures.wait(jobs, sample_every_s, "FIRST_COMPLETED").done:
                        break
                    samples.append(self.sample())
                check_memory(self.site)
                # The kill should interrupt a download and a write, which most moments of a paced load lack.
                wait_for(lambda: any(client.is_downloading for client in self.downloaders), "a download")
                writes, evictions = self.ledger.writes, self.evictions()
                wait_for(lambda: self.ledger.writes > writes, "a write")
            finally:
                self.killed.set()
                self.site.process.kill()
                self.ticks.abort()
            for job in jobs:
                job.result()
        resp.expect(self.site.process.wait(), -signal.SIGKILL)
        return samples, evictions, writes

    def check_keys(self, keys, reads_all=False):
        """Reads the expiry of each key, but only the newest values and some others: a read delays eviction."""
        ledger, newest = self.ledger, 0 if reads_all else self.ledger.writes - self.capacity // 20

        def command_for(key):
            if key.startswith(TAG):
                return "SMEMBERS"
            serial = ledger.state(key).value or 1
            is_read = key in ledger.unacknowledged or key.startswith(FILE) or serial > newest or serial % 100 == 0
            return "GET" if is_read else "EXPIRETIME"
        with self.connect() as redis:
            for at in range(0, len(keys), BATCH):
                commands, sent_at = [(command_for(key), key) for key in keys[at:at + BATCH]], time.time()
                for (verb, key), reply in zip(commands, redis.pipeline(*commands)):
                    assert not isinstance(reply, resp.Error), f"{key:.24}: {reply}"
                    if verb == "EXPIRETIME":
                        ledger.observe(key, None if reply == -2 else reply, sent_at, has_expiry)
                    else:
                        ledger.observe(key, (set(reply) or None) if verb == "SMEMBERS" else reply, sent_at)

    def check_store(self):
        """Reads every value, also under the keys that the ledger has forgotten as absent."""
        keys, cursor = set(self.ledger.acknowledged), None
        with self.connect() as redis:
            while cursor != b"0":
                cursor, page = redis("SCAN", cursor or 0, "COUNT", 1000)
                keys.update(key.decode() for key in page)
        self.ledger.loss_ages.clear()
        self.check_keys(sorted(keys), reads_all=True)
        self.check_losses(self.evictions(), 0)  # a cache reports a damaged value as a miss
        self.ledger.forget_absent()

    def check_losses(self, evictions, uncounted):
        lost = len(self.ledger.loss_ages)
        assert lost <= evictions + uncounted, f"{lost} keys were lost, but only {evictions} evicted"

    def period(self, seconds=None, writes=None):
        """Is paced for `seconds`, or makes `writes` at full speed. Returns a row of the report."""
        ledger, first_write = self.ledger, self.ledger.writes
        self.is_paced, self.tick_at, self.killed = seconds is not None, time.monotonic(), threading.Event()
        self.ticks = threading.Barrier(len(self.clients), self.pace)
        self.hits, self.latencies, self.downloads, self.invalidated = bytearray(), [], [], 0
        ledger.loss_ages.clear()
        if self.is_paced:
            end = time.monotonic() + seconds
            samples, evictions, counted_at = self.load_and_kill(lambda: time.monotonic() >= end, seconds / SAMPLES)
        else:
            samples, evictions, counted_at = self.load_and_kill(
                lambda: ledger.writes >= first_write + writes and self.downloads, 0.1)
        in_flight = len(ledger.unacknowledged)
        self.start()
        self.check_keys(list({**ledger.acknowledged, **ledger.unacknowledged}))
        ledger.forget_absent()
        evictions += self.evictions()
        # The kill takes the count of the last evictions with it: a step that had begun, and those for the last
        # writes. Writers at full speed may also be a sixteenth of the keys ahead of the eviction.
        self.check_losses(evictions, 2 * STEP_BYTES // self.key_bytes + ledger.writes - counted_at
                          + (0 if self.is_paced else self.capacity // 16))

        def median(name, start, end):
            return statistics.median(s[name] for s in samples[int(start * len(samples)):math.ceil(end * len(samples))])
        return {"writes": ledger.writes - first_write, "in flight": in_flight, "kept": len(ledger.acknowledged),
                "evicted": evictions, "lost": len(ledger.loss_ages), "youngest": min(ledger.loss_ages, default=0),
                "invalidated": self.invalidated, "downloads": len(self.downloads),
                "hit %": 100 * sum(self.hits) / len(self.hits), "p99 ms": median("p99 ms", 0, 1),
                "first p99": median("p99 ms", 0, 0.2), "last p99": median("p99 ms", 0.8, 1),
                "mid MiB": median("MiB", 0.4, 0.6), "MiB": median("MiB", 0.8, 1),
                "first fds": median("descriptors", 0, 0.2), "fds": median("descriptors", 0.8, 1)}


def report(name, row, has_head=False):
    for first, cells in [("period", row)] * has_head + [(name, (f"{round(value, 1):.10g}" for value in row.values()))]:
        print(f"{first:8}", *(cell.rjust(max(len(title), 7)) for title, cell in zip(row, cells)), flush=True)
    return row


def has_turnover(row):
    """A kill loses recent reads, which lowers the hit ratio until the cache has turned over."""
    return row["writes"] >= row["kept"]


def find_drift(rows, has_time_bounds):
    """Compares each period with the first. A kill ends any leak, so also a period's end with an earlier part."""
    first, found = rows[0], []
    for number, row in enumerate(rows, 1):
        drifts = {"memory": row["MiB"] > min(first["MiB"], row["mid MiB"]) + 8,
                  "descriptors": row["fds"] > min(first["fds"], row["first fds"]) + 4,
                  "hit ratio": has_turnover(first) and abs(row["hit %"] - first["hit %"]) > 2}
        found += [f"{name} in period {number}" for name, has_drifted in drifts.items() if has_drifted]
    # A drift lasts, unlike other work on the machine.
    pairs = list(itertools.product(rows[:len(rows) // 2], rows[len(rows) // 2:]))
    drifts = {"p99": all(late["p99 ms"] > 2 * early["p99 ms"] + 1 for early, late in pairs),
              "p99 within the periods": all(row["last p99"] > 2 * row["first p99"] + 1 for row in rows),
              **{name: all(2 * late[name] < early[name] for early, late in pairs) for name in ("writes", "downloads")}}
    return found + [name for name, has_drifted in drifts.items() if has_drifted and has_time_bounds]


# ---- the checks can fail ------------------------------------------------------------------------

def expect_failure(words, check, *arguments):
    try:
        check(*arguments)
    except AssertionError as error:
        assert words in str(error), error
    else:
        raise AssertionError(f"no check reported: {words}")


def tamper(run):
    """Changes the store without the ledger's knowledge."""
    ledger = run.ledger
    serial = ledger.next_serial()
    # The load may have ended just after it invalidated every tag. A member of an absent tag is wrong too.
    tag = next((key for key in ledger.acknowledged if key.startswith(TAG)), f"{TAG}absent")
    oldest = min((key for key, state in ledger.acknowledged.items() if key.startswith("redis/") and not state.expiry),
                 key=lambda key: ledger.state(key).value)
    ledger.acknowledge([*((key, assign(serial)) for key in ("lost", "stale", "kept")), ("expired", assign(serial, 1))])
    with run.connect() as redis:
        redis.pipeline(["SET", "stale", value_of("stale", 1)], ["SADD", tag, "stranger"],
                       *(["SET", key, value_of(key, serial)] for key in ("deleted", "expired", "kept")))
    for key, words in {"lost": "lost after only", "stale": "wrong value", "deleted": "wrong value",
                       tag: "wrong value", "expired": "after its expiry"}.items():
        expect_failure(words, run.check_keys, [key])
    run.check_keys(["kept"])
    ledger.acknowledge([("a damaged value", assign(1))])
    for key in "a damaged value", "a forgotten key":  # these sort first
        with run.connect() as redis:
            redis("SET", key, "x")
            expect_failure(f"{key} has a wrong value", run.check_store)
            redis("DEL", key)
    assert value_of(FILE, 1)[:4096] != value_of(FILE, 2)[:4096], "two versions of a file share their blocks"
    run.site.process.end()
    run.start("--max-downtime", "0")
    expect_failure("lost after only", run.check_keys, ["kept"])
    ledger.loss_ages.clear()
    run.check_keys([oldest])
    expect_failure("but only 0 evicted", run.check_losses, run.evictions(), 0)

    steady = {"writes": 9, "kept": 1, "downloads": 9, "MiB": 100, "mid MiB": 100, "fds": 30, "first fds": 30,
              "hit %": 50, "p99 ms": 1, "first p99": 1, "last p99": 1}
    resp.expect(find_drift([steady] * 2, True), [])
    for name, value in {"MiB": 110, "mid MiB": 90, "fds": 35, "first fds": 25, "hit %": 47, "p99 ms": 4, "writes": 4,
                        "downloads": 4}.items():
        assert find_drift([steady, {**steady, name: value}], True), name
    assert find_drift([{**steady, "last p99": 4}] * 2, True), "last p99"


def endure(seconds, mib, options):
    seed = os.environ.get("GOBLIN_SEED", "1")
    print("seed", seed, flush=True)
    links()
    gc.disable()  # a collection of the ledger would count as the server's latency
    with contextlib.ExitStack() as stack:
        site = DefaultServer(stack, stack.enter_context(scratch("endurance")),
                             stack.enter_context(contextlib.closing(Container(mib if seconds else 32))))
        try:
            run = Run(site, seed, KEY_BYTES if seconds else BRIEF_KEY_BYTES, options)
            report("warm-up", run.period(writes=int(run.capacity * (2 if seconds else 1.1))), has_head=True)
            length = {"seconds": seconds / PERIODS} if seconds else {"writes": run.capacity // 4}
            rows = [report(str(1 + i), run.period(**length)) for i in range(PERIODS if seconds else BRIEF_PERIODS)]
            assert any(row["evicted"] for row in rows), "the periods were too short for an eviction"
            run.check_store()
            check_memory(site)
        except AssertionError:
            print(pathlib.Path(site.directory, "log").read_text()[-3000:])
            raise
        if seconds:
            drift = find_drift(rows, os.environ.get("GOBLIN_TIME_BOUNDS") == "1")
            assert not drift, "drift of " + ", ".join(drift)
            if not has_turnover(rows[0]):
                assert seconds < FULL_S, "the first period did not turn the cache over, so the hit ratio says nothing"
                print("the hit ratio is not checked, because a period is too short to turn the cache over")
        else:
            tamper(run)
        site.process.stop()
    print("nothing was lost but by eviction" + ", and no drift was found" * bool(seconds))


def test_endurance():
    seconds = os.environ.get("GOBLIN_ENDURANCE_S")
    endure(seconds and int(seconds), int(os.environ.get("GOBLIN_ENDURANCE_MIB", 256)),
           os.environ.get("GOBLIN_MORE_OPTIONS", "").split())
