"""Seeded downloads through --proxy, from origins for which a second request is not like the first.

GOBLIN_SEED picks the files and requests, GOBLIN_ROUNDS their number. In a round several clients read
one new file. The store does not evict and memory is ample, so these oracles allow no exception:

1. Every body, even a cut one, belongs to the version that its headers name.
2. A response is cut only if the origin broke its connection.
3. An error is the origin's 429 or 503, or its response to the client's unchanged request.
4. A request causes at most two origin requests, two more in the background, and the parallel
   streams. Refusing all that arrive after its first byte changes nothing.
5. With one stream, a request costs at most its range and two pages, besides discarded responses and
   whole background fetches. Afterwards, repeating a fresh, storable, unsigned read costs nothing.
6. A HEAD and then ranges, while the origin does not change, give one version.
7. Paused clients keep memory within the budget, and no other client waits for them. This has a
   server of its own, with little memory and few connections.
8. Afterwards no run, ticket or page buffer remains.
"""
import collections
import contextlib
import os
import pathlib
import random
import re
import threading
import time
from concurrent.futures import ThreadPoolExecutor

from launch import Server, scratch, until
from traffic_client import PATIENCE_S, Connection, Cut, Gauges
from traffic_files import KINDS, Download, File, FileOrigin, spans_of

SEED = int(os.environ.get("GOBLIN_SEED", "1"))
ROUNDS = int(os.environ.get("GOBLIN_ROUNDS", "42"))
ROUNDS_OF_A_SERVER = 21  # so few that its store does not evict
CLIENTS = 6
KIB, MIB = 1 << 10, 1 << 20
PAGE, WHOLE_MAX = 128 * KIB, MIB  # --origin-page and --origin-object
SIZES = (700, PAGE, 5 * PAGE + 1, WHOLE_MAX + 1, 16 * PAGE, 3_000_000, 3_000_000, 7_000_000)
SPLIT_MIN = 32 * MIB  # the shortest span that has parallel streams
PAUSED_CLIENTS, PAUSED_MEMORY, OVERHEAD_MAX = 40, 32 * MIB, 24 * MIB

failures, counts = collections.Counter(), collections.Counter()


def expect(holds, oracle, what, download):
    if not holds:
        summary = f"oracle {oracle}, {download.file.kind}: {what}"
        if not failures[summary]:
            print(f"{summary}: {download.method} {download.target} {download.fields}, {download.file.size} bytes, "
                  f"refuses_late={download.file.refuses_late}, {download.fetches[:6]}", flush=True)
        failures[summary] += 1


def parts_of(connection):
    """The first byte, the end and the received bytes of each part of a response."""
    body, headers = b"".join(connection.parts), connection.begun
    if connection.status == 200:
        return [(0, int(headers["content-length"]), body)]
    if "content-range" in headers:
        first, last = re.match(r"bytes (\d+)-(\d+)/", headers["content-range"]).groups()
        return [(int(first), int(last) + 1, body)]
    parts, at = [], 0
    head = re.compile(rb"content-range: bytes (\d+)-(\d+)/\d+\r\n(?:[^\r]+\r\n)*\r\n", re.I)
    while found := head.search(body, at):
        first, end = int(found[1]), int(found[2]) + 1
        at = found.end() + end - first
        parts.append((first, end, body[found.end():at]))
    return parts


def check_response(download, connection, is_whole):
    """Oracles 1 and 3."""
    file, headers, status = download.file, connection.begun, connection.status
    requested = spans_of(download.fields["Range"], file.size) if "Range" in download.fields else None
    if status >= 400:
        is_passed_on = headers.get("x-refused") == download.id or (status in (429, 503) and "x-refused" in headers)
        is_excused = (status == 416 and requested == []) or (status == 502 and file.broken)
        expect(is_passed_on or is_excused, 3, f"{status} is not the response to this request", download)
        expect(file.kind != "one-time" or status == 416, 3, "the cache has spent the link", download)
        return
    expect(status in (200, 206), 1, f"status {status}", download)
    version = int(headers["x-version"])
    expect(file.kind == "random-etag" or headers["etag"] == f'"{version}"', 1, "headers of two versions", download)
    if download.method == "HEAD":
        return
    parts, body = parts_of(connection), file.body(version)
    expect(all(received == bytes(body[first:first + len(received)]) for first, _, received in parts),
           1, "the body is not the one that its headers name", download)
    if status == 206:
        expect(download.fields.get("If-Range") in (None, headers["etag"]), 1, "another version's range", download)
    if is_whole:
        expect([part[:2] for part in parts] == (requested if status == 206 else [(0, file.size)]),
               1, "other bytes than those requested", download)


def is_probe(download, fetch):
    """Several ranges do not show the size, so a background fetch may find that the file is too large."""
    return ("," in download.fields.get("Range", "") and not fetch.range and fetch is not download.fetches[0]
            and download.file.size > WHOLE_MAX)


def has_left_a_shared_run(download, others):
    """A client discards its own response for an earlier run with the same bytes. If stored pages then take it
    ahead of that run for 250 ms, it requests the rest."""
    def span_of(fetch):
        return (spans_of(fetch.range, download.file.size) if fetch.range else [(0, download.file.size)])[0]
    if len(download.fetches) != 2 or not all(fetch.cost for fetch in download.fetches):
        return False
    (first, end), (rest, rest_end) = map(span_of, download.fetches)
    shared = (span_of(fetch) for other in others if other is not download for fetch in other.fetches if fetch.cost)
    return first < rest and end == rest_end and any(start < rest and end <= stop for start, stop in shared)


def check_cost(download, streams, others):
    """Oracles 4 and 5, once the origin has seen all that a request causes."""
    file, fetches, requested = download.file, download.fetches, download.fields.get("Range")
    if file.broken:  # repairs are extra
        return
    wanted = sum(end - first for first, end in spans_of(requested, file.size)) if requested else file.size
    if any(fetch.unchanged and fetch.status == 200 for fetch in fetches) or "If-Range" in download.fields:
        wanted = file.size

    def is_whole_fetch(fetch):
        return (requested and not fetch.range and file.size <= WHOLE_MAX) or is_probe(download, fetch)

    def is_edge(fetch):
        return fetch.range and sum(end - first for first, end in spans_of(fetch.range, file.size)) <= 2 * PAGE

    background = [fetch for fetch in fetches[1:] if not fetch.unchanged and (is_whole_fetch(fetch) or is_edge(fetch))]
    parallel = streams - 1 if wanted + 2 * PAGE >= SPLIT_MIN else 0
    expect(len(fetches) - min(2, len(background)) <= 2 + parallel, 4, "too many origin requests", download)
    if file.kind == "signed" and requested:
        expect(all(fetch.range == requested for fetch in fetches), 4, "a signed range was changed", download)
    is_first_discarded = any(fetch.unchanged for fetch in fetches[1:]) or has_left_a_shared_run(download, others)
    cost = sum(fetch.cost for fetch in fetches[is_first_discarded:] if not is_whole_fetch(fetch))
    expect(parallel or cost <= wanted + 2 * PAGE, 5, "more than its range and two pages", download)


class Site:
    """A server in front of the origin."""

    def __init__(self, origin, server):
        self.origin, self.port, self.pid = origin, server.ports["http"], server.pid
        self.gauges = Gauges(server.ports["admin"])

    def await_rest(self):
        until(lambda: self.gauges.is_at_rest() and self.origin.busy == 0, "the fetches to end", PATIENCE_S)

    def begin(self, download):
        """Returns the connection, which has the response's headers unless it was cut."""
        self.origin.downloads[download.id] = download
        connection = Connection(self.port)
        with contextlib.suppress(Cut, ConnectionError):
            connection.send(download.method, download.target, {**download.fields, "X-Id": download.id})
            connection.receive_head()
        self.origin.note_first_byte(download)
        return connection

    @staticmethod
    def finish(download, connection, pause_s=0.0):
        """Reads and checks the response. Returns its version if it is whole and no error."""
        is_whole = False
        with contextlib.closing(connection), contextlib.suppress(Cut, ConnectionError):
            if connection.status:
                connection.receive_body(download.method, pause_s)
                is_whole = True
        expect(is_whole or download.file.broken, 2, "cut while the origin was healthy", download)
        if connection.status:
            check_response(download, connection, is_whole)
        counts[connection.status if is_whole else "cut"] += 1
        return connection.begun["x-version"] if is_whole and connection.status < 300 else None

    def read(self, download):
        return self.finish(download, self.begin(download))


@contextlib.contextmanager
def serve(origin, *options):
    with scratch("downloads") as work, Server.serve(
            work, "--store", f"{work}/store", "--store-size", "1G", "--threads", "2", "--origin-page", str(PAGE),
            "--origin-object", str(WHOLE_MAX), "--origin-timeout", "10m", "--http", "127.0.0.1:0",
            "--admin", "127.0.0.1:0", "--proxy", f"http://127.0.0.1:{origin.server_port}", *options,
            patience_s=PATIENCE_S) as server:
        site = Site(origin, server)
        yield site
        site.await_rest()
        site.gauges.check_nothing_remains()
        server.stop(patience_s=PATIENCE_S)
    origin.downloads.clear()


def draw_range(chance, size):
    first = chance.choice((0, chance.randrange(size), chance.randrange(size) // PAGE * PAGE))
    length = chance.choice((1, 1000, PAGE, 3 * PAGE + 7, 12 * PAGE, size))
    return chance.choice([f"{first}-{first + length - 1}"] * 6 + [f"{first}-"] * 3 + [f"-{length}"] * 2
                         + [f"0-9,{size // 2}-{size // 2 + 99}", f"{size}-"])


def draw_download(chance, file, method=None, is_range=None):
    method = method or ("HEAD" if chance.random() < 0.08 else "GET")
    fields = {}
    if method == "GET" and (is_range or chance.random() < 0.7):
        fields["Range"] = "bytes=" + draw_range(chance, file.size)
        if not is_range and chance.random() < 0.1:
            fields["If-Range"] = f'"{chance.randrange(2)}"'
    query = {"one-time": f"?order={chance.getrandbits(64)}", "expiring": "?expires=soon",
             "signed": "?X-Amz-SignedHeaders=host%3Brange&X-Amz-Signature=made-up"}.get(file.kind, "")
    return Download(file, method, file.path + query, fields)


def run_client(site, file, seed):
    """Makes two requests. Returns each with the version that it got."""
    chance, results = random.Random(seed), []
    for _ in range(2):
        time.sleep(chance.choice((0, 0, 0.01, 0.04)))
        download = draw_download(chance, file)
        connection, roll = site.begin(download), chance.random()
        if roll < 0.1:
            connection.close()
            results.append((download, None))
        else:
            pause_s = 0.003 if roll > 0.8 else 0.0
            results.append((download, site.finish(download, connection, pause_s)))
    return results


def check_repeats(site, downloads):
    """The second half of oracle 5. Several ranges of a file in pages are served only if others stored them."""
    for first in downloads:
        if first.method == "GET" and ("," not in first.fields.get("Range", "") or first.file.size <= WHOLE_MAX):
            again = Download(first.file, "GET", first.target, first.fields)
            site.read(again)
            expect(not again.fetches, 5, "a repeated read reached the origin", again)
            counts["repeated"] += 1


def check_one_version(site, file, chance):
    """Oracle 6, after a change that the cache has not seen. Returns its requests."""
    file.version += 1
    downloads = [draw_download(chance, file, "HEAD"), *(draw_download(chance, file, "GET", True) for _ in range(5))]
    versions = [site.read(download) for download in downloads]
    expect(versions[0] is None or set(versions) <= {versions[0], None}, 6, "two versions", downloads[0])
    return downloads


def draw_file(chance, number):
    kinds = ("plain", "plain", *KINDS)
    file = File(f"/{number}", kinds[number % len(kinds)], chance.choice(SIZES), chance.random() < 0.4)
    if number % ROUNDS_OF_A_SERVER == ROUNDS_OF_A_SERVER - 1 and file.kind != "changing":
        file.size, file.pause_s = SPLIT_MIN + 3_000_000, 0.002
    if file.kind == "no-cache":
        file.control = "no-cache"
    elif file.kind == "one-time" and chance.random() < 0.5:
        file.control = "private, no-store"
    return file


def run_round(site, number, streams):
    chance = random.Random(f"{SEED}/{number}")
    file = draw_file(chance, number)
    clients = chance.choice((1, 2, CLIENTS)) if file.size < SPLIT_MIN else 2
    with ThreadPoolExecutor(clients) as pool:
        results = sum(pool.map(lambda i: run_client(site, file, f"{SEED}/{number}/{i}"), range(clients)), [])
    site.await_rest()
    downloads = [download for download, _ in results]
    if file.kind == "plain" and not file.refuses_late:
        check_repeats(site, [download for download, version in results if version is not None])
    if file.kind not in ("changing", "one-time"):
        downloads += check_one_version(site, file, chance)
        site.await_rest()
    for download in downloads:
        check_cost(download, streams, downloads)


def check_probe_is_discarded(site):
    """Oracle 5 excuses a probe only as a discarded response, which the origin cannot observe."""
    file = File("/probed", "plain", 7_000_000)
    download = Download(file, "GET", file.path, {"Range": "bytes=0-9,3000000-3000099"})
    before = site.gauges.read()["server_origin_bytes_total"]
    site.read(download)
    site.await_rest()
    received = site.gauges.read()["server_origin_bytes_total"] - before
    expect(received <= 2 * PAGE, 5, "a file above --origin-object was fetched in the background", download)


def check_memory(site, download):
    now = site.gauges.read()
    expect(now["server_network_bytes"] <= now["server_network_budget_bytes"], 7, "network memory above its budget", download)
    status = pathlib.Path(f"/proc/{site.pid}/status").read_text()
    kib = {name: int(value) for name, value in re.findall(r"^(\w+):\s+(\d+) kB$", status, re.M)}
    is_sanitized = kib["VmSize"] > 1 << 30  # a sanitizer maps terabytes, and has memory of its own
    expect(is_sanitized or (kib["RssAnon"] + kib["RssShmem"]) * KIB <= PAUSED_MEMORY + OVERHEAD_MAX,
           7, "the process is above --memory and its overhead", download)


def run_paused_clients(site):
    """Oracle 7. A client that waited for a paused one would wait until the test gives up."""
    chance, paused = random.Random(f"{SEED}/paused"), []
    for number in range(PAUSED_CLIENTS):
        file = File(f"/paused/{number}", "plain", 12 * MIB)
        download = Download(file, "GET", file.path, chance.choice(({}, {"Range": "bytes=0-"}, {"Range": "bytes=999-"})))
        paused.append((download, site.begin(download)))
        check_memory(site, download)
    others = [download.file for download, _ in chance.sample(paused, 4)]
    for file in others + [File(f"/beside/{number}", "plain", size) for number, size in enumerate(SIZES)]:
        download = Download(file, "GET", file.path, {})
        expect(site.read(download) is not None, 7, "no response beside paused clients", download)
        check_memory(site, download)
    for download, connection in chance.sample(paused, 8):
        site.finish(download, connection)
        check_memory(site, download)
    for _, connection in paused:
        connection.close()


def test_downloads():
    origin = FileOrigin(SEED)
    threading.Thread(target=origin.serve_forever, daemon=True).start()
    try:
        for first in range(0, ROUNDS, ROUNDS_OF_A_SERVER):
            streams = 8 if first // ROUNDS_OF_A_SERVER % 2 else 1
            with serve(origin, "--memory", "256M", "--origin-ahead", str(streams)) as site:
                for number in range(first, min(ROUNDS, first + ROUNDS_OF_A_SERVER)):
                    run_round(site, number, streams)
                check_probe_is_discarded(site)
                assert site.gauges.read()["left_disk_total"] == 0, "the store has evicted"
        with serve(origin, "--memory", str(PAUSED_MEMORY), "--origin-connections", "8") as site:
            run_paused_clients(site)
    finally:
        print(f"seed {SEED}: {dict(counts)}")
        for failure, count in sorted(failures.items()):
            print(f"FAILED: {count} times: {failure}")
    assert not failures and origin.unknown == 0
    assert all(counts[what] for what in (200, 206, 403, "repeated"))
