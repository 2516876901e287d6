"""HTTP/2 frames, for tests that play a client or a server."""
import struct

DATA, HEADERS, RESET, SETTINGS, PING, GOAWAY = 0, 1, 3, 4, 6, 7
ACK = 1


def frame(kind, flags, stream, payload=b''):
    return struct.pack('>IBBI', len(payload), kind, flags, stream)[1:] + payload


def frames(source):
    """Yields (kind, flags, stream, payload) until the connection ends."""
    with source.makefile('rb') as file:
        while len(head := file.read(9)) == 9:
            size, *rest = struct.unpack('>IBBI', b'\0' + head)
            yield (*rest, file.read(size))


def header_block(fields):
    return b''.join(bytes([0, len(name)]) + name.encode() + bytes([len(value)]) + value.encode()
                    for name, value in fields.items())
