"""DATA frames for closed streams end no connection.

They are what remains of refused puts and of gets that timed out. nghttp2 limits them from 1.67
on, so scripts/newest runs this test against the current release.
"""
import socket
import struct
import subprocess
import time

from http2 import ACK, DATA, GOAWAY, HEADERS, PING, RESET, SETTINGS, frame, frames, header_block
from nodes import ATTEMPTS_MAX, PATIENCE_S, Program, connect, expect
from setups import lone_node
from testbed import GOBLIN, WORK

LATE_DATA = frame(DATA, 0, 1, b'x') * 4 * 16384  # four frames of each call that may be refused
CLIENT_ATTEMPT_S = 2  # after that, the client leaves a server that has been silent
program, work = Program(GOBLIN), WORK


def refuse_puts(node):
    fields = {':method': 'POST', ':scheme': 'http', ':path': '/goblin.proto.KVStore/Put',
              ':authority': 'node', 'content-type': 'application/grpc', 'goblin-slot': 'bad'}
    with connect(node.ports['grpc'], PATIENCE_S) as client:
        client.sendall(b'PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n' + frame(SETTINGS, 0, 0) +
                       frame(HEADERS, 4, 1, header_block(fields)))
        kinds = (kind for kind, *_ in frames(client))
        assert RESET in kinds
        client.sendall(LATE_DATA + frame(PING, 0, 0, bytes(8)))
        expect(next(kind for kind in kinds if kind in (PING, GOAWAY)), PING)


def send_late_responses():
    """Plays the server: cancels the client's first call, and then sends data for it and a ping.
    Returns PING if that is acknowledged, and otherwise what ended the connection."""
    with socket.create_server(('127.0.0.1', 0)) as listener:
        listener.settimeout(PATIENCE_S)
        address = '%s:%d' % listener.getsockname()
        waiter = subprocess.Popen([program.path, 'lock', '--grpc', address, '--wait', '5m', 'k',
                                   'true'])
        try:
            with listener.accept()[0] as server:
                server.settimeout(PATIENCE_S)
                server.recv(24, socket.MSG_WAITALL)
                kinds = (kind for kind, flags, *_ in frames(server) if kind != PING or flags == ACK)
                if HEADERS not in kinds:
                    return 'no call'
                server.sendall(frame(SETTINGS, 0, 0) + frame(RESET, 0, 1, struct.pack('>I', 8)) +
                               LATE_DATA + frame(PING, 0, 0, bytes(8)))
                return next((kind for kind in kinds if kind in (PING, GOAWAY)), 'closed')
        except ConnectionError as error:
            return error
        finally:
            waiter.kill()
            waiter.wait()


def test_the_client_outlives_late_responses():
    for _ in range(ATTEMPTS_MAX):
        begun = time.monotonic()
        result = send_late_responses()
        if result == PING or time.monotonic() - begun < CLIENT_ATTEMPT_S:
            break
    expect(result, PING)


def test_the_server_outlives_refused_puts():
    with lone_node(program, work) as node:
        refuse_puts(node)
