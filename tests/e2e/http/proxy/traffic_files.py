"""The origin of test_http_traffic_downloads.py: files behind links and limits. It logs each request under the id of
the client's request, so that a test can count what one download has cost."""
import collections
import dataclasses
import random
import socket
import threading
import time
import uuid
import zlib

from rig import Handler, Origin

POOL = random.Random(2).randbytes(44 << 20)
BOUNDARY = "part"
REQUESTS_MAX = 4  # for a file of the kind "limited"

KINDS = (
    "plain",
    "expiring",  # the link expires when any download has its first byte
    "one-time",  # each link works once; some are private
    "limited",  # 429 after REQUESTS_MAX requests
    "no-ranges",  # announces ranges, and refuses them
    "random-etag",
    "changing",  # a new version whenever a download has its first byte
    "no-cache",
    "signed",  # the signature covers Range
    "breaking",  # breaks some of its connections
)


@dataclasses.dataclass
class File:
    path: str
    kind: str
    size: int
    refuses_late: bool = False  # refuses what a client's request causes after its first byte
    control: str = "max-age=3600"
    pause_s: float = 0.0  # after each piece of a body
    version: int = 0
    requests: int = 0
    expired: bool = False
    broken: bool = False  # the origin has broken a connection
    used_links: set = dataclasses.field(default_factory=set)

    def body(self, version):
        start = (zlib.crc32(self.path.encode()) + 4099 * version) % (len(POOL) - self.size)
        return memoryview(POOL)[start:start + self.size]


@dataclasses.dataclass
class Download:
    """A client's request."""
    file: File
    method: str
    target: str
    fields: dict
    id: str = dataclasses.field(default_factory=lambda: uuid.uuid4().hex)
    begun: bool = False  # the client has the first byte of its response
    fetches: list = dataclasses.field(default_factory=list)


# A request at the origin. `unchanged` allows for the cache's validators; `cost` is the length of the
# file's bytes in the response.
Fetch = collections.namedtuple("Fetch", "range unchanged status cost")


def spans_of(header, size):
    """The satisfiable ranges of a Range header, each as its first byte and its end."""
    spans = []
    for first, last in (part.strip().split("-") for part in header[6:].split(",")):
        spans.append((int(first), min(int(last or size) + 1, size)) if first else (max(0, size - int(last)), size))
    return [(first, end) for first, end in spans if first < end]


def is_unchanged(request, download):
    kept = ("Range", "If-Range", "If-Match", "If-Unmodified-Since")
    return (request.command == download.method and request.target == download.target
            and all(request.headers[name] == download.fields.get(name) for name in kept))


class FileOrigin(Origin):
    def __init__(self, seed):
        super().__init__(("127.0.0.1", 0), Handler)
        self.random = random.Random(seed)
        self.lock = threading.Lock()
        self.seen = collections.deque(maxlen=1)
        self.downloads = {}  # by id
        self.unknown = 0  # requests without the id of a client's request
        self.busy = 0

    def note_first_byte(self, download):
        with self.lock:
            download.begun = True
            download.file.expired = download.file.kind == "expiring"
            download.file.version += download.file.kind == "changing"

    def answer(self, request):
        with self.lock:
            self.busy += 1
        try:
            if download := self.downloads.get(request.headers["X-Id"]):
                self.read(request, download)
            else:
                self.unknown += 1
                request.head(400, 0)
        finally:
            with self.lock:
                self.busy -= 1

    @staticmethod
    def refusal_of(request, download):
        """The status of a refusal, or None. Counts the request, and spends its link."""
        file, requested = download.file, request.headers["Range"]
        file.requests += 1
        is_used = request.target in file.used_links
        file.used_links.add(request.target)
        if file.kind == "one-time" and is_used:
            return 410
        if file.kind == "limited" and file.requests > REQUESTS_MAX:
            return 429
        is_refused = (file.expired or (file.refuses_late and download.begun)
                      or (file.kind == "no-ranges" and requested)
                      or (file.kind == "signed" and requested != download.fields.get("Range")))
        return 403 if is_refused else None

    def read(self, request, download):
        file, headers = download.file, request.headers
        with self.lock:
            status, version = self.refusal_of(request, download), file.version
        etag = f'"{uuid.uuid4().hex if file.kind == "random-etag" else version}"'
        is_ranged = headers["Range"] and request.command == "GET" and headers["If-Range"] in (None, etag)
        spans = spans_of(headers["Range"], file.size) if is_ranged else [(0, file.size)]
        status = status or (412 if headers["If-Match"] not in (None, etag) else
                            304 if headers["If-None-Match"] == etag else
                            416 if not spans else 206 if is_ranged else 200)
        has_body = status in (200, 206) and request.command == "GET"
        unchanged = is_unchanged(request, download)
        download.fetches.append(Fetch(headers["Range"], unchanged, status,
                                      sum(end - first for first, end in spans) * has_body))
        time.sleep(self.random.choice((0, 0, 0.005, 0.02)))  # so that requests meet
        lines = [f"ETag: {etag}", f"X-Version: {version}", f"Cache-Control: {file.control}", "Accept-Ranges: bytes"]
        if status >= 400:
            request.head(status, 0, "Cache-Control: no-store", f"X-Refused: {download.id if unchanged else 'other'}",
                         *[f"Content-Range: bytes */{file.size}"] * (status == 416))
        elif status == 304:
            request.head(304, None, *lines)
        else:
            pieces = frame(file.body(version), spans, status, lines)
            request.head(status, sum(map(len, pieces)), *lines)
            self.send(request, file, pieces * has_body)

    def send(self, request, file, pieces):
        for piece in pieces:
            for at in range(0, len(piece), 200_000):
                if file.kind == "breaking" and not file.broken and self.random.random() < 0.3:
                    file.broken = request.close_connection = True
                    request.connection.shutdown(socket.SHUT_RDWR)
                    return
                request.wfile.write(piece[at:at + 200_000])
                time.sleep(file.pause_s)


def frame(body, spans, status, lines):
    """The pieces of a response's body. Adds the header that describes them to `lines`."""
    ranges = [f"Content-Range: bytes {first}-{end - 1}/{len(body)}" for first, end in spans]
    if len(spans) == 1:
        lines += ranges * (status == 206)
        return [body[spans[0][0]:spans[0][1]]]
    lines.append(f"Content-Type: multipart/byteranges; boundary={BOUNDARY}")
    pieces = []
    for line, (first, end) in zip(ranges, spans):
        pieces += [f"\r\n--{BOUNDARY}\r\n{line}\r\n\r\n".encode(), body[first:end]]
    return [*pieces, f"\r\n--{BOUNDARY}--\r\n".encode()]
