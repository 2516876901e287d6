"""Dozens of concurrent clients through --proxy, with every response checked.

GOBLIN_SEED picks each client's requests, GOBLIN_ROUNDS how many rounds they make. In a round all
clients begin on the same few paths, so that they meet in the same fetches. Only the paths below
/flaky/ may fail. The store evicts, and an evicted page of a former version cannot be fetched again,
so a response from pages may be cut once its object has changed; test_http_traffic_downloads.py has
the rounds without that excuse. Whatever arrives, even in part, must be a response that the
origin could have given to that request.
"""
import collections
import gzip
import os
import random
import sys
import threading
import time
import uuid
import zlib
from concurrent.futures import ThreadPoolExecutor

from launch import Server, scratch, until
from traffic_client import PATIENCE_S, Connection, Cut, Gauges
from traffic_origin import KINDS, SigningOrigin, body_of, etag_of, kind_of, page_for, page_of

SEED = int(os.environ.get("GOBLIN_SEED", "1"))
ROUNDS = int(os.environ.get("GOBLIN_ROUNDS", "42"))
CLIENTS = 36
USERS = ("", "", "ann", "bob", "cy", "di")
PATHS_OF_A_KIND = 36
ENCODINGS = {"identity": False, "br, gzip;q=0": False, "gzip": True, "deflate, GZIP;q=0.5, br": True}  # accepts gzip


class Client:
    def __init__(self, site, number):
        self.site, self.random = site, random.Random(f"{SEED}/{number}")
        self.user = USERS[number % len(USERS)]
        self.connection = None

    def drop_connection(self):
        if self.connection is not None:
            self.connection.close()
        self.connection = None

    def exchange(self, method, path, fields, body=b""):
        """The response; None if the client hung up, or if the origin may have broken it off."""
        self.connection = self.connection or Connection(self.site.port, host=self.site.host)
        roll = self.random.random()
        try:
            self.connection.send(method, path, fields, body)
            if roll < 0.06:
                time.sleep(roll / 4)
                self.drop_connection()
                self.site.count("hung up")
                return None
            response = self.connection.receive(method, 0.01 if roll > 0.9 else 0)
        except (Cut, ConnectionError):
            signed = self.connection.begun.get("x-signed")
            if signed:
                check_cut_body(self.connection, page_of(signed))
            changed = self.site.paged and signed and page_of(signed).version < self.site.origin.versions[path]
            assert kind_of(path) == "flaky" or changed, (
                f"the response was cut while the origin was healthy: {sys.exc_info()[1]!r} after status "
                f"{self.connection.status}, {signed}, {self.connection.begun.get('cache-status')}")
            self.drop_connection()
            self.site.count("cut")
            return None
        if response.headers.get("connection", "").lower() == "close":
            self.drop_connection()
        self.site.count(response.status)
        self.site.count("hit" if "; hit" in response.headers.get("cache-status", "") else "other")
        if response.status in (502, 503) and kind_of(path) == "flaky":
            return None
        return response

    def write(self, path):
        body = self.random.randbytes(self.random.choice((0, 10, 5000)))
        fields = {"X-Id": uuid.uuid4().hex, "Content-Length": str(len(body))}
        response = self.exchange(self.random.choice(("POST", "PUT", "DELETE")), path, fields, body)
        if response is not None:
            assert response.status == 204, response
            with self.site.lock:
                written = self.site.written
                written[path] = max(written[path], int(response.headers["x-version"]))

    def draw_fields(self, path):
        fields = {"Accept-Language": self.random.choice(("en", "de")),
                  "Accept-Encoding": self.random.choice(list(ENCODINGS))}
        if self.user:
            fields["Cookie"] = f"user={self.user}"
        version = max(0, self.site.origin.versions[path] - self.random.randrange(2))
        etag = etag_of(page_for(path, version, self.user, fields["Accept-Language"]))
        if self.random.random() < 0.2:
            first = self.random.choice((0, 0, 500, 250_000, 1_400_000))
            fields["Range"] = f"bytes={first}-{first + self.random.choice((0, 999, 400_000))}"
            if self.random.random() < 0.3:
                fields["If-Range"] = etag
        elif self.random.random() < 0.2:
            fields["If-None-Match"] = etag
        if self.random.random() < 0.15:
            fields["Cache-Control"] = self.random.choice(("no-cache", "no-cache", "max-age=0"))
        return fields

    def read(self, path):
        method = "HEAD" if self.random.random() < 0.1 else "GET"
        fields, least_version = self.draw_fields(path), self.site.written[path]
        response = self.exchange(method, path, fields)
        if response is None:
            return
        is_refused = kind_of(path) == "member" and not self.user and method == "GET"
        if is_refused or "x-refused" in response.headers:
            excused = {"throttles": (429, 503), "no HEAD": (405,) * (method == "HEAD")}
            assert response.status in ((403,) if is_refused else excused.get(self.site.origin.quirk_of(path), ()))
            return
        if response.status == 416:
            size = len(body_of(page_for(path, 0, "", "")))
            assert int(fields["Range"][6:].split("-")[0]) >= size, response
            return
        assert response.status in (200, 206, 304), response.status
        if response.status == 304:
            assert response.headers["etag"] == fields["If-None-Match"], response
        page = page_of(response.headers.get("x-signed") or response.headers["etag"].strip('"'))
        allowed = page_for(path, page.version, self.user, fields["Accept-Language"])
        assert page == allowed, "the page is another user's, or another variant"
        assert page.version >= least_version, "the page is older than an answered write"
        if method == "GET" and response.status != 304:
            check_body(response, fields, page)

    def run(self, paths):
        flaky = f"/flaky/{self.random.randrange(PATHS_OF_A_KIND)}"
        for path in paths + self.random.sample(self.site.paths, 2) + [flaky] * (self.random.random() < 0.2):
            try:
                (self.write if self.random.random() < (0.3 if path is flaky else 0.03) else self.read)(path)
            except AssertionError as error:
                self.site.failures[f"/{kind_of(path)}/: {error}"[:200]] += 1
                self.drop_connection()
            if self.random.random() < 0.02:
                self.site.origin.change(path)


def check_body(response, fields, page):
    body = body_of(page)
    if response.status == 206:
        first, last = map(int, fields["Range"][6:].split("-"))
        last = min(last, len(body) - 1)
        assert response.headers["content-range"] == f"bytes {first}-{last}/{len(body)}", "the range"
        assert fields.get("If-Range") in (None, response.headers.get("etag")), "another version's range"
        body = body[first:last + 1]
    received = response.body
    if "content-encoding" in response.headers:
        assert ENCODINGS[fields["Accept-Encoding"]], "an encoding that the client does not accept"
        try:
            received = gzip.decompress(received)
        except (OSError, EOFError, zlib.error) as error:
            raise AssertionError("the body cannot be decoded") from error
    assert received == body, "the body is not the one that its headers name"


def check_cut_body(connection, page):
    headers, received = connection.begun, b"".join(connection.parts)
    first = int(headers.get("content-range", "bytes 0-")[6:].split("-")[0])
    if "content-encoding" in headers:
        try:
            received = zlib.decompressobj(wbits=31).decompress(received)
        except zlib.error as error:
            raise AssertionError("a cut body cannot be decoded") from error
    assert body_of(page).startswith(received, first), "a cut body is not the one that its headers name"


class Site:
    def __init__(self, origin, port, paged, host):
        self.host = host
        self.origin, self.port, self.paged = origin, port, paged
        self.paths = [f"/{kind}/{i}" for kind in KINDS for i in range(PATHS_OF_A_KIND)]
        self.lock = threading.Lock()
        self.written = collections.Counter()  # by path: the version of the last answered write
        self.counts = collections.Counter()
        self.failures = collections.Counter()

    def count(self, what):
        with self.lock:
            self.counts[what] += 1


def run_rounds(site):
    chance = random.Random(SEED)
    clients = [Client(site, number) for number in range(CLIENTS)]
    kinds = list(KINDS)
    with ThreadPoolExecutor(CLIENTS) as pool:
        for number in range(ROUNDS):
            shared = f"/{kinds[number % len(kinds)]}/{chance.randrange(PATHS_OF_A_KIND)}"
            longest = f"/{chance.choice(kinds[:6])}/{6 * chance.randrange(6) + 5}"
            hardest = f"/{chance.choice(kinds[-4:])}/{6 * chance.randrange(6) + 5}"
            list(pool.map(lambda client, paths=(shared, shared, longest, hardest): client.run(list(paths)),
                          clients))
    for client in clients:
        client.drop_connection()


def check_end(site, gauges):
    site.failures.update("an unsafe request arrived more than once"
                         for arrivals in site.origin.arrivals.values() if arrivals > 1)
    print(dict(site.counts))
    for failure, count in site.failures.most_common():
        print(f"FAILED: {count} times: {failure}")
    assert not site.failures, f"seed {SEED}; {({name: value for name, value in gauges.read().items() if value})}"
    assert all(site.counts[what] for what in (200, 204, 206, 304, 502, "hit", "hung up"))
    assert gauges.read()["left_disk_total"] > 0, "the store has not evicted"
    until(lambda: site.origin.busy == 0, "the origin's requests to end", PATIENCE_S)
    gauges.check_nothing_remains()


def check_traffic(page, host="127.0.0.1"):
    """`page` is the page size, or "0" for no pages. Clients and the proxy connect to `host`."""
    origin = SigningOrigin(SEED)
    threading.Thread(target=origin.serve_forever, daemon=True).start()
    with scratch("traffic") as work, Server.serve(
            work, "--store", f"{work}/store", "--store-size", "64M", "--memory", "128M", "--threads", "2",
            "--origin-page", page, *["--origin-object", "1M"] * (page != "0"), "--http", "127.0.0.1:0",
            "--admin", "127.0.0.1:0", "--proxy", f"http://{host}:{origin.server_port}",
            patience_s=PATIENCE_S) as server:
        site = Site(origin, server.ports["http"], page != "0", host)
        gauges = Gauges(server.ports["admin"])
        run_rounds(site)
        check_end(site, gauges)
        server.stop(patience_s=None)
