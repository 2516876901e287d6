"""gRPC for the overload test, with one call on each connection. A library would cost too much for thousands."""
import gzip
import socket
import struct

from clients import TIMEOUT_S, Protocol, content
from http2 import DATA, GOAWAY, HEADERS, RESET, SETTINGS, frame, frames, header_block

END_STREAM, END_HEADERS, WINDOW_UPDATE, FRAME_BYTES, WINDOW_BYTES = 1, 4, 8, 16384, 65535
KV, COORDINATION = "/goblin.proto.KVStore/", "/goblin.v1.Coordination/"


def varint(number):
    return bytes([number]) if number < 128 else bytes([number & 127 | 128]) + varint(number >> 7)


def field(number, value):
    if isinstance(value, int):
        return varint(number << 3) + varint(value)
    return varint(number << 3 | 2) + varint(len(value)) + value


def is_ok(message):
    return message is not None and message[2:5] == b"\x08" + varint(200)


def entry(key, size=0):
    return field(1, key.encode()) + (field(2, content(size)) if size else b"")


def opening(path):
    fields = {":method": "POST", ":scheme": "http", ":path": path, ":authority": "goblin",
              "content-type": "application/grpc", "grpc-encoding": "gzip", "goblin-any-node": "1"}
    return (b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + frame(SETTINGS, 0, 0, struct.pack(">HI", 4, 1 << 30)) +
            frame(WINDOW_UPDATE, 0, 0, struct.pack(">I", 1 << 30)) + frame(HEADERS, END_HEADERS, 1, header_block(fields)))


def data_frames(request, is_compressed=False):
    data = struct.pack(">BI", is_compressed, len(request)) + request
    return [frame(DATA, END_STREAM * (at + FRAME_BYTES >= len(data)), 1, data[at:at + FRAME_BYTES])
            for at in range(0, len(data), FRAME_BYTES)]


def watch_of(key, is_prefix):
    if is_prefix:
        return COORDINATION + "WatchPrefix", field(2, key.encode())
    return KV + "Watch", field(2, field(1, entry(key)))


def ends_call(kind, flags):
    return kind in (RESET, GOAWAY) or (kind == HEADERS and flags & END_STREAM)


class Grpc(Protocol):
    """Requests that fit the first window."""

    def call(self, path, request):
        return opening(path) + b"".join(data_frames(request))

    def get(self, key, _padding=0):
        return self.call(KV + "Get", field(2, entry(key)))

    def outcome(self, data, size):
        at, body = 0, bytearray()
        while len(data) >= (end := at + 9 + int.from_bytes(data[at:at + 3], "big")):
            body += data[at + 9:end] if data[at + 3] == DATA else b""
            if len(body) >= 5 + int.from_bytes(body[1:5], "big"):
                if b"overloaded" in body[:100]:
                    return "refused"
                assert is_ok(body[5:10]) and content(size or 0) in body, body[:100]
                return "served"
            if ends_call(*data[at + 3:at + 5]):
                return "refused"
            at = end
        return None


class Call:
    """A blocking call, which obeys flow control."""

    def __init__(self, port, path, request, is_compressed=False):
        self.socket = socket.create_connection(("127.0.0.1", port), TIMEOUT_S)
        self.frames, self.body = frames(self.socket), bytearray()
        parts = data_frames(gzip.compress(request, 0) if is_compressed else request, is_compressed)
        first = WINDOW_BYTES // FRAME_BYTES
        self.socket.sendall(opening(path) + b"".join(parts[:first]))
        self.unsent = b"".join(parts[first:])

    def receive(self):
        """Returns the next response, or None at the call's end."""
        while len(self.body) < (end := 5 + int.from_bytes(self.body[1:5], "big")):
            kind, flags, stream, payload = next(self.frames, (GOAWAY, 0, 0, b""))
            if ends_call(kind, flags):
                return None
            if kind == DATA:
                self.body += payload
            elif (kind, stream) == (WINDOW_UPDATE, 1):
                self.socket.sendall(self.unsent)
                self.unsent = b""
        message, self.body = self.body[5:end], self.body[end:]
        return message

    def close(self):
        self.frames.close()
        self.socket.close()


def unary(port, path, request, is_compressed=False):
    call = Call(port, path, request, is_compressed)
    try:
        return call.receive()
    finally:
        call.close()
