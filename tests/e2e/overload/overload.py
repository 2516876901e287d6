"""Overloads a server that has its default memory in a small container, and checks the promises of
docs/guide/sizing.md:

1. The process stays within --memory and a constant, and with its sockets within the container.
2. A request that was admitted can finish, and a refusal names its resource.
3. Hits and health checks are served during the overload.

A round is a deployment, a container, the state of the store and a mix of behaviours, all drawn from
GOBLIN_SEED. GOBLIN_ROUNDS sets their number, and GOBLIN_ROUND selects some. To add a protocol, give it
a class in clients.py; to add a deployment, subclass Deployment, as test_overload_cluster.py does.
"""
import collections
import concurrent.futures
import contextlib
import functools
import os
import random
import subprocess
import sys
import time
import urllib.request

from clients import ACCESS_KEY, CONTENT_BYTES, TIMEOUT_S, S3, SECRET_KEY, Client, Http, Memcached, Redis, content
from container import MIB, Container
from launch import Server, metric_in, scratch, until
from links import Links
from testbed import need_open_files

CONSTANT_MIB = 24
CLIENTS_MAX = 2000
ARRIVING = 32  # clients that connect at once
STEPS, STEP_S = 12, 0.2
FINISHED = 12  # clients of each behaviour that complete their request
ANY_PORT = "127.0.0.1:0"
FAST, SLOW, STILL = 1 << 16, 2000, 0
links = functools.cache(Links)

need_open_files(2 * CLIENTS_MAX)


# ---- behaviours: each opens one client ----------------------------------------------------------

def idle(site, protocol, _number):
    return Client(protocol, [protocol.get(site.small)], 1000)


def slow_download(site, protocol, _number):
    return Client(protocol, [protocol.get(site.large)], CONTENT_BYTES, (FAST, SLOW))


def unread_pipeline(site, protocol, _number):
    """Sends requests for as long as the kernel takes them, and reads nothing."""
    return Client(protocol, [protocol.get(site.large) * 2000], CONTENT_BYTES, (FAST, STILL))


def unread_small_pipeline(site, protocol, _number):
    return Client(protocol, [protocol.get(site.small) * 2000], 1000, (FAST, STILL))


def slow_upload(_site, protocol, number):
    return Client(protocol, protocol.put(f"up{number}", 200_000 + number % 2 * MIB), None, (SLOW, FAST))


def large_upload(_site, protocol, number):
    """Sends a burst, and then stalls before its end."""
    client = Client(protocol, protocol.put(f"up{number}", MIB), None, (16384, FAST), narrow=False)
    if not client.ended:
        client.send(300_000)
    return client


def slow_head(site, protocol, _number):
    return Client(protocol, [protocol.get(site.small, 30000)], 1000, (SLOW, FAST))


def repeated_field(site, protocol, _number):
    """A download whose head has a list in a thousand lines."""
    head = protocol.get(site.large)[:-2] + b"If-None-Match: \"0123456789\"\r\n" * 1000 + b"\r\n"
    return Client(protocol, [head], CONTENT_BYTES, (FAST, SLOW))


def forwarded_upload(_site, protocol, number):
    return Client(protocol, protocol.put(f"bucket/silent/0/{number}", CONTENT_BYTES), narrow=False)


def command(line):
    return lambda _site, protocol, _number: Client(protocol, [line], None, (FAST, STILL))


def miss(behaviour, size, pace, padding=0):
    def open_client(_site, protocol, number):
        client = Client(protocol, [protocol.get(f"bucket/{behaviour}/{size}/{number}", padding)], size,
                        (FAST, pace))
        client.may_time_out = True  # it may also wait too long for its turn
        return client
    open_client.__name__ = f"{behaviour}_miss"
    return open_client


READS = [idle, slow_download, unread_pipeline, unread_small_pipeline]
HEADS = [slow_head, repeated_field]
WRITES = [slow_upload, large_upload]
MISSES = [miss("silent", 1000, FAST, 1000), miss("slow", 40_000, FAST), miss("large", CONTENT_BYTES, SLOW),
          miss("private", CONTENT_BYTES, STILL)]


# ---- deployments --------------------------------------------------------------------------------

class Deployment:
    """A single server without an origin. `small` and `large` are the keys of two stored objects."""
    small, large = "small", "large"
    http = Http
    has_memcached = True

    def __init__(self, stack, directory, container):
        self.stack, self.directory, self.container = stack, directory, container
        self.memory_mib = max(16, container.mib // 2)
        subprocess.run(["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256",
                        "-nodes", "-subj", "/CN=localhost", "-keyout", directory + "/key", "-out",
                        directory + "/pem"], check=True, capture_output=True)
        self.process = None
        self.waiting = []  # hits that must finish once the crowd has left

    def start(self, *options):
        self.launch("--store", self.directory + "/store", "--store-size", "1G", *options)

    def launch(self, *options):
        d = self.directory
        environment = {**os.environ, "AWS_ACCESS_KEY_ID": ACCESS_KEY, "AWS_SECRET_ACCESS_KEY": SECRET_KEY,
                       "AWS_SHARED_CREDENTIALS_FILE": os.devnull}
        self.process = Server.serve(
            d, "--http", ANY_PORT, "--https", ANY_PORT, "--admin", ANY_PORT, "--certificate", f"{d}/pem:{d}/key",
            "--drain-timeout", "1s", "--request-timeout", "10m", "--stall-timeout", "10m", "--log-file", d + "/log",
            "--access-log", d + "/access", *options, preexec_fn=self.container.enter, env=environment)
        self.stack.callback(self.process.end)

    def options(self):
        return ["--memcache", ANY_PORT]

    def protocols(self):
        plain, tls = (int(words[1].rsplit(":")[1]) for words in self.process.lines if words[0] == "http")
        found = [self.http(plain), self.http(tls, tls=True)]
        return found + ([Memcached(self.process.ports["memcache"])] if self.has_memcached else [])

    def behaviours(self, protocol):
        return READS + WRITES + (HEADS if isinstance(protocol, Http) else [])

    def store_objects(self):
        protocol = self.protocols()[0]
        for key, size in (self.small, 1000), (self.large, CONTENT_BYTES):
            assert request(protocol, protocol.put(key, size)) == "served"

    def fill(self, value_bytes, times=1):
        """Fills the memory with keys or with values, through the memcached protocol."""
        count = times * self.memory_mib * MIB // (60 + value_bytes)
        value = bytes(content(value_bytes))
        sets = b"".join(b"set fill%016d 0 0 %d noreply\r\n%s\r\n" % (i, value_bytes, value)
                        for i in range(count))
        client = Client(Memcached(self.process.ports["memcache"]), [], narrow=False)
        client.socket.settimeout(TIMEOUT_S)
        client.socket.sendall(sets + b"mn\r\n")
        while not client.socket.recv(1 << 16).endswith(b"MN\r\n"):
            pass
        client.close()

    def prepare(self, value_bytes):
        self.start(*self.options())
        if value_bytes:
            self.fill(value_bytes)
        self.store_objects()

    def page(self, path):
        url = f"http://{self.process.addresses['admin']}/{path}"
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        with opener.open(url, timeout=TIMEOUT_S) as response:
            return response.read().decode()

    def metric(self, name):
        return metric_in(self.page("metrics"), "goblin_server_" + name)


class Proxy(Deployment):
    small, large = "bucket/stored/1000/small", f"bucket/stored/{CONTENT_BYTES}/large"
    origin_host = "127.0.0.1"

    def origin(self):
        port_file = self.directory + "/origin"
        origin = Server([sys.executable, "-B", os.path.join(os.path.dirname(__file__), "origin.py"),
                         port_file], port_file)
        self.stack.callback(origin.end)
        self.origin_port = origin.ports["http"]
        return f"http://{self.origin_host}:{self.origin_port}"

    def options(self):
        return ["--proxy", self.origin(), "--origin-timeout", "10s", "--memcache", ANY_PORT]

    def protocols(self):
        return super().protocols()[:2]

    def behaviours(self, _protocol):
        return MISSES * 3 + READS + HEADS

    def store_objects(self):
        protocol = self.protocols()[0]
        for key, size in (self.small, 1000), (self.large, CONTENT_BYTES):
            assert request(protocol, [protocol.get(key)], size) == "served"


class S3Cache(Proxy):
    http = S3
    has_memcached = False

    def options(self):
        return ["--s3", self.origin(), "--s3-ttl", "1h", "--origin-timeout", "10s"]

    def prepare(self, value_bytes):
        if value_bytes:  # --s3 refuses a memcached listener
            self.start("--memcache", ANY_PORT)
            self.fill(value_bytes)
            self.process.stop()
        super().prepare(0)


DEPLOYMENTS = [Deployment, Proxy, S3Cache]
STORES = {"empty": 0, "full of keys": 10, "full of values": 2000}


# ---- a round ------------------------------------------------------------------------------------

def request(protocol, parts, size=None):
    with contextlib.closing(Client(protocol, parts, size, narrow=False)) as client:
        return client.finish()


def waits_for_memory(site, client):
    """memcached and Redis have no 503 for a command, so one that finds the pool full waits in turn."""
    def is_full():
        return site.metric("network_bytes") > site.metric("network_budget_bytes") * 27 / 32
    if not isinstance(client.protocol, (Memcached, Redis)):
        return False
    until(lambda: client.step() or client.received or client.ended or is_full(), "a response", TIMEOUT_S)
    return not client.received and not client.ended


def check_service(site, has_only_misses):
    """Any crowd leaves the admin port alone, and misses also leave memory for hits."""
    admin = Http(site.process.ports["admin"])
    with contextlib.closing(Client(admin, [admin.get("healthz")], pace=(10, STILL), narrow=False)) as probe:
        probe.step()
        assert site.metric("connections") >= 1  # a scraper that overlaps with the health check
        assert probe.finish() == "served", "no health check"
    for protocol in site.protocols():
        client = Client(protocol, [protocol.get(site.small)], 1000, narrow=False)
        site.stack.callback(client.close)
        if not has_only_misses and waits_for_memory(site, client):
            site.waiting.append(client)
            continue
        outcome = client.finish()
        client.close()
        assert outcome == "served" or not has_only_misses, f"a hit was {outcome} during slow misses"


def check_memory(site):
    peaks = site.container.peaks
    assert site.process.poll() is None, f"the server ended with {site.process.returncode}"
    assert peaks["process"] <= site.memory_mib + CONSTANT_MIB, peaks
    assert peaks["sockets"] <= max(site.container.mib - site.memory_mib - 8, 8), peaks
    assert peaks["charged"] <= site.container.mib, peaks


def draw_mix(rng, site):
    """Returns triples of a behaviour, a protocol and a number of clients."""
    mix = []
    kinds = rng.choice((1, 2, 4))
    only_misses = isinstance(site, Proxy) and rng.random() < 0.5
    for _ in range(kinds):
        protocol = rng.choice(site.protocols())
        behaviour = rng.choice(MISSES if only_misses else site.behaviours(protocol))
        mix.append((behaviour, protocol, rng.choice((200, CLIENTS_MAX // kinds // (1 + protocol.tls)))))
    return mix


def finish(clients, outcomes):
    """Near clients finish one after another. Distant ones would take minutes."""
    def finish_one(client):
        with contextlib.closing(client):
            return client.finish()
    distant = sum(client.protocol.host != "127.0.0.1" for client in clients)
    with concurrent.futures.ThreadPoolExecutor(1 + distant) as pool:
        outcomes.update(pool.map(finish_one, clients))


def overload(rng, site, mix):
    """Returns the outcomes of the clients that were finished."""
    arrivals = [kind for kind, (_, _, count) in enumerate(mix) for _ in range(count)]
    rng.shuffle(arrivals)
    crowds = [[] for _ in mix]

    def arrive(number):
        behaviour, protocol, _ = mix[arrivals[number]]
        client = behaviour(site, protocol, number)
        client.step()
        return client
    # In parallel, because a TLS handshake blocks until the server has admitted or refused it.
    with concurrent.futures.ThreadPoolExecutor(ARRIVING) as pool:
        for kind, client in zip(arrivals, pool.map(arrive, range(len(arrivals)))):
            site.stack.callback(client.close)
            crowds[kind].append(client)
    has_only_misses = all(behaviour in MISSES for behaviour, _, _ in mix)
    for _ in range(STEPS):
        time.sleep(STEP_S)
        for client in (client for crowd in crowds for client in crowd):
            client.step()
        check_memory(site)
        check_service(site, has_only_misses)
    # Those that have a part of their response finish first, while the crowd is still there.
    outcomes = collections.Counter()
    chosen = [client for crowd in crowds for client in rng.sample(crowd, FINISHED)]
    finish([client for client in chosen if client.received], outcomes)
    waiting = [client for client in chosen if not client.received]
    for client in (client for crowd in crowds for client in crowd if client not in waiting):
        client.close()
    finish(waiting + site.waiting, outcomes)
    return outcomes


def describe(mix):
    return ", ".join(f"{count} {type(protocol).__name__}{'+TLS' * protocol.tls} {behaviour.__name__}"
                     for behaviour, protocol, count in mix)


def print_peaks(site):
    print("   ", ", ".join(f"{name} {peak:.1f} MiB" for name, peak in site.container.peaks.items()),
          f"with --memory {site.memory_mib}M", flush=True)


def run_round(seed, number, kind=None, host="127.0.0.1"):
    """The crowds reach the server at `host`, and so does the server its origin."""
    rng = random.Random(f"{seed}/{number}")
    kind = kind or DEPLOYMENTS[number % len(DEPLOYMENTS)]
    mib, store = rng.choice((32, 32, 48, 64, 128)), rng.choice(list(STORES))
    with contextlib.ExitStack() as stack:
        directory = stack.enter_context(scratch("overload"))
        container = stack.enter_context(contextlib.closing(Container(mib)))
        site = kind(stack, directory, container)
        site.origin_host = host
        site.prepare(STORES[store])
        container.watch(site.process.pid)
        mix = draw_mix(rng, site)
        for _, protocol, _ in mix:
            protocol.host = host
        print(f"round {number}: {kind.__name__}, {mib} MiB, {store}:", describe(mix), flush=True)
        try:
            outcomes = overload(rng, site, mix)
            # A client is closed without a response only if it was refused, or evicted before its request.
            excused = site.metric("rejected_total") + site.metric('closed_total{why="evicted"}')
            assert outcomes["closed"] <= excused, outcomes
            until(lambda: site.metric("connections") == 1, "all connections to close", TIMEOUT_S, 0.1)
            check_service(site, True)
        finally:
            print_peaks(site)
            check_memory(site)
        site.process.stop()
        print("   ", dict(outcomes), flush=True)


def run_rounds(run=run_round, count=6):
    seed = os.environ.get("GOBLIN_SEED", "1")
    print("seed", seed, flush=True)
    chosen = os.environ.get("GOBLIN_ROUND")
    for number in map(int, chosen.split()) if chosen else range(int(os.environ.get("GOBLIN_ROUNDS", count))):
        run(seed, number)
