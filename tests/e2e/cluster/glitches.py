"""DATA frames for closed streams end no connection: glitches.py GOBLIN SCRATCH

They are what remains of refused puts and of gets that timed out. nghttp2 limits them from 1.67
on, so scripts/newest runs this test against the current release.
"""
import socket
import struct
import subprocess
import sys

from nodes import PATIENCE_S, Program, connect, expect
from setups import lone_node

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


LATE_DATA = frame(DATA, 0, 1, b'x') * 4 * 16384  # four frames of each call that may be refused


def the_server_outlives_refused_puts():
    fields = {':method': 'POST', ':scheme': 'http', ':path': '/goblin.proto.KVStore/Put',
              ':authority': 'node', 'content-type': 'application/grpc', 'goblin-slot': 'bad'}
    block = b''.join(bytes([0, len(name)]) + name.encode() + bytes([len(value)]) + value.encode()
                     for name, value in fields.items())
    with connect(node.ports['grpc'], PATIENCE_S) as client:
        client.sendall(b'PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n' + frame(SETTINGS, 0, 0) +
                       frame(HEADERS, 4, 1, block))
        kinds = (kind for kind, *_ in frames(client))
        assert RESET in kinds
        client.sendall(LATE_DATA + frame(PING, 0, 0, bytes(8)))
        expect(next(kind for kind in kinds if kind in (PING, GOAWAY)), PING)


def the_client_outlives_late_responses():
    """Plays the server: cancels the client's first call, and then sends data for it."""
    with socket.create_server(('127.0.0.1', 0)) as listener:
        listener.settimeout(PATIENCE_S)
        address = '%s:%d' % listener.getsockname()
        waiter = subprocess.Popen([program.path, 'lock', '--grpc', address, '--wait', '5m', 'k',
                                   'true'])
        with listener.accept()[0] as server:
            server.settimeout(PATIENCE_S)
            server.recv(24, socket.MSG_WAITALL)
            kinds = (kind for kind, flags, *_ in frames(server) if kind != PING or flags == ACK)
            assert HEADERS in kinds
            server.sendall(frame(SETTINGS, 0, 0) + frame(RESET, 0, 1, struct.pack('>I', 8)) +
                           LATE_DATA + frame(PING, 0, 0, bytes(8)))
            expect(next(kind for kind in kinds if kind in (PING, GOAWAY)), PING)
        waiter.kill()
        waiter.wait()


program, work = Program(sys.argv[1]), sys.argv[2]
the_client_outlives_late_responses()
with lone_node(program, work) as node:
    the_server_outlives_refused_puts()
