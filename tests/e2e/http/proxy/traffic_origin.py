"""The origin of traffic.py. Each body follows from its path, version, user and language."""
import collections
import functools
import gzip
import itertools
import random
import socket
import threading
import time
import zlib

from rig import Handler, Origin

POOL = random.Random(1).randbytes(4 << 20)
SIZES = (0, 1, 700, 20_000, 300_000, 1_500_000)
LONG_AGO = "Last-Modified: Mon, 01 Jan 2001 00:00:00 GMT"

# The first part of a path: its headers, and whether its body is the user's own.
KINDS = {
    "public": (["Cache-Control: max-age=600"], False),
    "brief": (["Cache-Control: max-age=1"], False),
    "stale": (["Cache-Control: max-age=1, stale-while-revalidate=60"], False),
    "vary": (["Cache-Control: max-age=600", "Vary: Accept-Language"], False),
    "chunked": (["Cache-Control: max-age=600"], False),
    "rangeless": (["Cache-Control: max-age=600"], False),
    "flaky": (["Cache-Control: max-age=1"], False),
    "etag": ([], True),
    "no-cache": (["Cache-Control: no-cache"], True),
    "expired": (["Cache-Control: max-age=0"], True),
    "private": (["Cache-Control: private, max-age=600"], True),
    "session": (["Cache-Control: max-age=600", "Set-Cookie: seen=1"], True),
    "heuristic": ([LONG_AGO], True),
    "vary-cookie": (["Cache-Control: max-age=600", "Vary: Cookie"], True),
    "member": (["Cache-Control: max-age=600", "Vary: Cookie"], True),  # one ETag for all; 403 without a cookie
    "gzip": (["Cache-Control: max-age=600", "Vary: Accept-Encoding"], False),  # each range by itself
    "odd": (["Cache-Control: max-age=2, stale-while-revalidate=1"], False),  # with one of QUIRKS
    "odder": (["Cache-Control: max-age=600"], False),
}

# The seed chooses one for each path below /odd/ and /odder/.
QUIRKS = ("replicas by request", "replicas by connection", "200 for some ranges", "throttles", "no HEAD",
          "refuses If-Match")

Page = collections.namedtuple("Page", "path version user language")


def kind_of(path):
    return path.split("/")[1]


def page_for(path, version, user, language):
    kind = kind_of(path)
    return Page(path, version, user if KINDS[kind][1] else "", language if kind == "vary" else "")


def signature_of(page):
    return "|".join(map(str, page))


def page_of(signature):
    path, version, user, language = signature.split("|")
    return Page(path, int(version), user, language)


def etag_of(page):
    return f'"{signature_of(page._replace(user="") if kind_of(page.path) == "member" else page)}"'


@functools.lru_cache(maxsize=256)
def body_of(page):
    signature = signature_of(page).encode()
    size = SIZES[int(page.path.split("/")[2]) % len(SIZES)]
    start = zlib.crc32(signature) % (len(POOL) - size)
    return signature[:size] + memoryview(POOL)[start:start + max(0, size - len(signature))]


class SigningOrigin(Origin):
    def __init__(self, seed):
        super().__init__(("127.0.0.1", 0), Handler)
        self.random = random.Random(seed)
        self.lock = threading.Lock()
        self.seen = collections.deque(maxlen=1)
        self.versions = collections.Counter()
        self.arrivals = collections.Counter()  # of unsafe requests, by their id
        self.busy = 0
        self.seed, self.turns, self.throttled = seed, itertools.count(), set()

    def quirk_of(self, path):
        return kind_of(path).startswith("odd") and random.Random(f"{self.seed}{path}").choice(QUIRKS)

    def replica_of(self, request):
        quirk = self.quirk_of(request.target)
        if quirk == "replicas by connection":
            return request.__dict__.setdefault("replica", next(self.turns) % 2)
        return next(self.turns) % 2 if quirk == "replicas by request" else 0

    def refusal_of(self, request, page):
        """The status of a refusal, or None."""
        quirk, attempt = self.quirk_of(page.path), (page, request.headers["Range"])
        if request.command == "HEAD":
            return 405 if quirk == "no HEAD" else None
        if quirk == "throttles" and request.headers["Range"] and attempt not in self.throttled:
            self.throttled.add(attempt)
            return self.random.choice((429, 503))
        if quirk == "refuses If-Match" and request.headers["If-Match"]:
            return 412
        return 403 if kind_of(page.path) == "member" and not page.user else None

    def change(self, path):
        with self.lock:
            self.versions[path] += 1
            return self.versions[path]

    def answer(self, request):
        with self.lock:
            self.busy += 1
        try:
            (self.read if request.command in ("GET", "HEAD") else self.write)(request)
        finally:
            with self.lock:
                self.busy -= 1

    def fails(self, request):
        return kind_of(request.target) == "flaky" and self.random.random() < 0.3

    @staticmethod
    def hang_up(request):
        request.close_connection = True
        request.connection.shutdown(socket.SHUT_RDWR)

    def write(self, request):
        request.body()
        with self.lock:
            self.arrivals[request.headers["X-Id"]] += 1
        version = self.change(request.target)
        if self.fails(request):
            self.hang_up(request)
        else:
            request.head(204, None, f"X-Version: {version}")

    def read(self, request):
        headers, path = request.headers, request.target
        user = (headers["Cookie"] or "").removeprefix("user=")
        page = page_for(path, self.versions[path], user, headers["Accept-Language"] or "")
        etag = etag_of(page)[:-1] + "~" * self.replica_of(request) + '"'
        lines = [*KINDS[kind_of(path)][0], f"X-Signed: {signature_of(page)}"]
        if request.command == "HEAD" and kind_of(path) in ("member", "gzip"):
            lines = [line for line in lines if not line.startswith("Vary")]
        lines += [f"ETag: {etag}"] * (kind_of(path) != "heuristic")
        lines += ["Accept-Ranges: bytes"] * (kind_of(path) != "rangeless")
        time.sleep(self.random.choice((0, 0, 0.005, 0.03)))  # so that requests meet
        if self.fails(request):
            self.hang_up(request) if self.random.random() < 0.5 else request.head(503, 0)
        elif status := self.refusal_of(request, page):
            request.head(status, 0, "Cache-Control: no-store", "X-Refused: by the origin")
        elif headers["If-Match"] not in (None, etag) and self.random.random() < 0.5:  # or ignores it
            request.head(412, 0)
        elif kind_of(path) != "heuristic" and etag in (headers["If-None-Match"] or ""):
            request.head(304, None, *lines)
        else:
            self.send(request, memoryview(body_of(page)), lines, headers["If-Range"] in (None, *[etag] * (kind_of(path) != "heuristic")))

    def send(self, request, body, lines, may_cut):
        status, kind = 200, kind_of(request.target)
        first, _, last = (request.headers["Range"] or "")[6:].partition("-")
        if self.quirk_of(request.target) == "200 for some ranges" and self.random.random() < 0.3:
            may_cut = False
        if first and may_cut and kind != "rangeless" and int(first) < len(body):
            first, last = int(first), min(int(last or len(body)), len(body) - 1)
            lines.append(f"Content-Range: bytes {first}-{last}/{len(body)}")
            status, body = 206, body[first:last + 1]
        chunked = kind == "chunked"
        if kind == "gzip" and request.command == "GET" and "gzip" in (request.headers["Accept-Encoding"] or ""):
            lines.append("Content-Encoding: gzip")
            body, chunked = gzip.compress(body, 0, mtime=0), self.random.random() < 0.5
        if chunked and request.command == "GET":
            lines.append("Transfer-Encoding: chunked")
        request.head(status, None if chunked else len(body), *lines)
        if request.command == "HEAD":
            return
        for at in range(0, len(body), 200_000):
            piece = body[at:at + 200_000]
            if at > 0 and self.fails(request):
                self.hang_up(request)
                return
            request.wfile.write(b"%x\r\n%s\r\n" % (len(piece), piece) if chunked else piece)
            time.sleep(self.random.choice((0, 0.002)))
        if chunked:
            request.wfile.write(b"0\r\n\r\n")
