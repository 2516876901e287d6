"""The choice of protocol, SASL, long and split packets, statistics, and flush_all across restarts."""
import contextlib
import os
import pathlib
import random
import re
import shutil
import socket
import struct
import subprocess
import time

import launch
from launch import until

import wire
from testbed import GOBLIN, WORK

STORE = f'{WORK}/store'


def expect(got, wanted):
    assert got == wanted, f'{got!r:.300}, not {wanted!r:.300}'


def start(*options, size='128M'):
    return wire.Server([GOBLIN, 'memcached'], f'{WORK}/socket', '-t', '2', '--test-clock',
                       '-e', f'{WORK}/memory', '-o', f'ext_path={STORE}:{size}', *options)


def statuses(connection, data):
    return [response.status for response in connection.binary(data)]


def plain(name, password, opcode=wire.SASL_AUTH):
    return wire.packet(opcode, b'PLAIN', b'\0%s\0%s' % (name, password))


def test_a_listener_speaks_only_its_protocol():
    with start('-B', 'binary') as server:
        expect(statuses(server.connect(), wire.packet(wire.VERBOSITY, extras=bytes(4))), [0])
        text = server.connect()
        expect((text.text(b'version\r\n'), text.closed), ([], True))
    with start('-B', 'ascii') as server:
        expect(server.connect().text(wire.packet(wire.VERSION) + b'\r\n'), [b'ERROR'])
        expect(server.connect().stats(b'settings')['binding_protocol'], 'ascii')


def test_sasl_guards_every_command():
    with open(f'{WORK}/users', 'w', encoding='ascii') as file:
        file.write('anna:secret\nbert:pass:word\n')
    get = wire.packet(wire.GET, b'k')
    with start('-S', '-Y', f'{WORK}/users') as server:
        for opening in (b'', plain(b'anna', b'wrong'), plain(b'anna', b''), plain(b'', b''),
                        plain(b'bert:pass', b'word'), plain(b'anna', b'secret\0'),
                        plain(b'anna', b'secret', wire.SASL_STEP), plain(b'anna', b'x' * 5000),
                        wire.packet(wire.SASL_AUTH, b'CRAM-MD5', b'\0anna\0secret'),
                        wire.packet(wire.SASL_AUTH, b'PLAIN', b'anna secret')):
            client = server.connect()
            expect(set(statuses(client, opening + wire.store(wire.SETQ, b'k', b'v'))), {0x20})
            assert client.closed
        client = server.connect()
        answers = client.binary(wire.packet(wire.VERSION) + wire.packet(wire.SASL_MECHS) +
                                plain(b'anna', b'wrong') + plain(b'anna', b'secret') + get)
        expect([(r.status, r.value) for r in answers[1:]],
               [(0, b'PLAIN'), (0x20, b'Auth failure.'), (0, b'Authenticated'), (1, b'Not found')])
        expect(statuses(client, plain(b'anna', b'wrong') + get), [0x20, 0x20])
        expect(statuses(server.connect(), wire.packet(wire.SASL_AUTH, b'PLAIN') +
                        plain(b'bert', b'pass:word', wire.SASL_STEP) + get), [0x21, 0, 1])
        text = server.connect()
        expect((text.text(b'set k 0 0 11\r\nanna secret\r\n'), text.closed), ([], True))
    with start('-Y', f'{WORK}/users') as server:
        assert 1 not in statuses(server.connect(), get + b'\n' + b'quit\r\n' + bytes(24))


def test_packets_may_be_split_anywhere():
    data = (wire.store(wire.SETQ, b'k', b'get k\r\n', flags=3) + wire.packet(0x77, b'k', b'value') +
            wire.packet(wire.APPENDQ, b'k', b'') + wire.packet(wire.GETK, b'k', opaque=5))
    with start() as server:
        client = server.connect()
        for at in range(len(data)):
            client.send(data[at:at + 1])
            time.sleep(0.0005)
        expect([r._replace(cas=0) for r in client.binary(b'')],
               [(0x77, 0x81, 0, 0, b'', b'', b'Unknown command'),
                (wire.GETK, 0, 5, 0, struct.pack('>I', 3), b'k', b'get k\r\n')])


def test_long_values_stream_and_their_errors_keep_the_connection():
    value = random.Random(1).randbytes(20 << 20)  # more than the server's memory
    with start('-m', '16', '-I', '24m', size='256M') as server:
        client = server.connect()
        [stored] = client.binary(wire.store(wire.SET, b'k', value))
        [found] = client.binary(wire.packet(wire.GET, b'k'))
        assert (found.cas, found.value) == (stored.cas, value)
        expect(statuses(client, wire.store(wire.ADDQ, b'k', value[:1 << 20]) +
                        wire.packet(wire.APPENDQ, b'k', value[:3 << 20]) +
                        wire.store(wire.REPLACEQ, b'k', value + value[:4 << 20]) +
                        wire.packet(wire.PREPEND, b'k', value[:300000])), [2, 0x82, 3, 0])
        for cut in (wire.store(wire.SET, b'k', value[:1 << 20]),
                    wire.packet(wire.APPEND, b'k', value[:300000])):
            other = server.connect()
            other.send(cut[:-1])
            other.close()
        assert client.binary(wire.packet(wire.GET, b'k'))[0].value == value[:300000] + value


def test_a_value_that_is_cut_behind_an_unread_reply_ends_its_connection():
    """The input ends while the value is being buffered. Later the server decides to stream it."""
    with start('-I', '8m') as server:
        client = server.connect()
        expect(client.text(b'set long 0 0 %d\r\n%s\r\n' % (3 << 20, bytes(3 << 20))), [b'STORED'])
        others = [server.connect() for _ in range(4)]
        for other in others:
            other.send(b'get long\r\nset k 0 0 70000\r\n' + bytes(4000))
            other.socket.shutdown(socket.SHUT_WR)
        time.sleep(0.3)
        for other in others:
            other.read(3 << 20)
        until(lambda: client.stats()['curr_connections'] == '1', 'the connections to end')


LONG_SET = b'set k 0 0 %d\r\n%s\r\n' % (3 << 20, bytes(3 << 20))
MISSING_BYTES = (1, 2, 3, 100000)  # of LONG_SET: its terminator, or a part of its value too


@contextlib.contextmanager
def unfinished_sets(*options):
    """Yields a server, and for each of MISSING_BYTES a client whose set lacks as many."""
    with launch.scratch('sets') as d, launch.Server.serve(
            d, '--store', f'{d}/store', '--store-size', '128M', '--memcache', '127.0.0.1:0',
            *options) as server:
        address = ('127.0.0.1', server.ports['memcache'])
        clients = [socket.create_connection(address, 60) for _ in MISSING_BYTES]
        for client, missing in zip(clients, MISSING_BYTES):
            client.sendall(b'mn\r\n' + LONG_SET[:100])
            expect(client.recv(100), b'MN\r\n')  # so the server has seen the set begin
            with contextlib.suppress(ConnectionError):  # a timeout came early; reading shows it
                client.sendall(LONG_SET[100:-missing])
        yield server, clients
        for client in clients:
            client.close()


def test_a_stop_waits_for_the_end_of_a_streamed_set():
    with unfinished_sets('--drain-timeout', '5m', '--request-timeout', '5m') as (server, clients):
        time.sleep(0.5)  # for the values to be written
        server.terminate()
        time.sleep(0.5)
        for client, missing in zip(clients, MISSING_BYTES):
            client.sendall(LONG_SET[-missing:])
            expect(client.recv(100), b'STORED\r\n')


def test_the_request_timeout_covers_all_of_a_streamed_set():
    with unfinished_sets('--request-timeout', '3s') as (_, clients):
        for client in clients:
            with contextlib.suppress(ConnectionResetError):
                expect(client.recv(100), b'')


# Each has two parts. The server consumes all of the first, so that its input buffer is empty.
SPLIT_COMMANDS = {
    'refused value': (b'set k 0 0 3000000\r\n' + bytes(1000), bytes(2999000) + b'\r\n'),
    'refused packet': (wire.store(wire.SET, b'k', bytes(3000000))[:-1000], bytes(1000)),
    'long key line': (b'get ' + (b'k' * 199 + b' ') * 60000, b'\r\n'),
    'refused key line': (b'get ' + (b'k' * 199 + b' ') * 60000 + b'k' * 300 + b' ', b'\r\n'),
}


@contextlib.contextmanager
def serve_values_of_1m(*options):
    with launch.scratch('split') as d, launch.Server.serve(
            d, '--store', f'{d}/store', '--store-size', '128M', '--memcache', '127.0.0.1:0',
            '--max-value', '1M', *options) as server:
        yield server


@contextlib.contextmanager
def split_commands(*options):
    """Yields a server, and by name a client that has sent the first part of that command."""
    with serve_values_of_1m(*options) as server, contextlib.ExitStack() as stack:
        clients = {}
        for name, (first, _) in SPLIT_COMMANDS.items():
            clients[name] = wire.Connection(('127.0.0.1', server.ports['memcache']))
            stack.callback(clients[name].close)
            clients[name].send(first)
        yield server, clients


def test_the_request_timeout_covers_input_that_is_discarded_or_consumed_in_parts():
    with split_commands('--request-timeout', '3s') as (server, clients):
        idle = wire.Connection(('127.0.0.1', server.ports['memcache']))
        expect([r.status for r in idle.binary(wire.store(wire.SET, b'k', bytes(3000000)))], [3])
        idle.send(wire.packet(0x7f))  # an unknown command without a body is complete
        expect(idle.response().status, 0x81)
        for client in clients.values():
            client.read(1 << 20)
            assert client.closed
        time.sleep(4)
        expect(idle.binary(wire.packet(wire.VERSION))[0].status, 0)
        idle.close()


def test_a_stop_waits_for_the_end_of_a_long_key_line():
    with split_commands('--drain-timeout', '5m', '--request-timeout', '5m') as (server, clients):
        time.sleep(1)  # for the first parts to be consumed
        server.terminate()
        time.sleep(0.5)
        for name, (_, rest) in SPLIT_COMMANDS.items():
            clients[name].send(rest)
        expect(clients['long key line'].read(), b'END\r\n')


def test_a_set_may_wait_for_its_value_behind_a_long_refused_line():
    keys = (b'k' * 99 + b' ') * 4000
    with start() as server:
        for line in b'get a ' + b'x' * 300 + b' ' + keys, b'get ' + keys[:3000] + b'b\0 ' + keys:
            client = server.connect()
            for part in line, b'\r\nset k 0 0 5\r\n':
                client.send(part)
                time.sleep(0.3)  # so that the server reads each part on its own
            expect(client.text(b'hello\r\n')[-1:], [b'STORED'])


def test_a_key_line_behind_a_refused_value_is_read_before_it_is_answered():
    """The client writes all before it reads, so an early reply would block both sides."""
    key, count = b'k' * 200, 20000
    with start('-m', '1024') as server:
        client = server.connect()
        expect(client.text(b'set %s 0 0 500\r\n%s\r\n' % (key, bytes(500))), [b'STORED'])
        for refused in b'ms a 1 Tx\r\nx\r\n', b'set a 0 0 2000000\r\n%s\r\n' % bytes(2000000):
            lines = client.text(refused + b'get' + (b' ' + key) * count + b'\r\n')
            expect((lines[0][6:12], len(lines), lines[-1]), (b'_ERROR', 2 * count + 2, b'END'))


def test_each_refused_value_has_its_own_request_timeout():
    with serve_values_of_1m('--request-timeout', '5s') as server:
        client = wire.Connection(('127.0.0.1', server.ports['memcache']))
        client.send(b'ms c 1 Tx\r\n')
        for _ in range(14):
            time.sleep(0.5)
            client.send(b'x\r\nms c 1 Tx\r\n')
        expect(len(client.text(b'x\r\n')), 15)
        client.close()


def test_a_command_behind_a_refused_value_has_its_own_time():
    log = pathlib.Path(WORK, 'access')
    with serve_values_of_1m('--access-log', str(log)) as server:
        client = wire.Connection(('127.0.0.1', server.ports['memcache']))
        client.send(b'set big 0 0 2000000\r\n' + bytes(1999990))
        expect(client.read(), b'SERVER_ERROR object too large for cache\r\n')
        time.sleep(1)
        begun = time.monotonic()
        expect(client.text(bytes(10) + b'\r\nget missing\r\n'), [b'END'])
        until(lambda: 'missing' in log.read_text(), 'the get to be logged')
        took_us = (time.monotonic() - begun) * 1e6
        client.close()
    logged_us = int(re.search(r'missing.* us=(\d+)', log.read_text())[1])
    assert logged_us <= took_us, f'{logged_us} us are logged for a get of {took_us:.0f}'


def test_a_cut_upload_leaves_earlier_replies_whole():
    value = random.Random(1).randbytes(20 << 20)
    with launch.scratch('cut') as d, launch.Server.serve(
            d, '--store', f'{d}/store', '--store-size', '256M', '--memcache', '127.0.0.1:0',
            '--max-value', '32M') as server:
        address = ('127.0.0.1', server.ports['memcache'])
        client = wire.Connection(address)
        expect(client.text(b'set long 0 0 %d\r\n%s\r\n' % (len(value), value)), [b'STORED'])
        for size in 70000, 3 << 20:
            other = wire.Connection(address)
            other.send(b'get long\r\nset k 0 0 %d\r\n' % size + bytes(40000))
            other.socket.shutdown(socket.SHUT_WR)
            time.sleep(0.5)  # for the server to see the end of the input
            expect(other.input.read(), b'VALUE long 0 %d\r\n%s\r\nEND\r\n' % (len(value), value))
            other.close()
        expect(client.text(b'get k\r\n'), [b'END'])
        until(lambda: client.stats()['curr_connections'] == '1', 'the connections to end')
        client.close()


def test_statistics_are_true_and_start_again():
    with start() as server:
        text, binary = server.connect(), server.connect()
        text.text(b'set a 0 0 1\r\n1\r\nincr a 1\r\nset b 0 0 1\r\n1\r\nflush_all 5000\r\n')
        before = text.stats()
        expect([before[name] for name in ('curr_items', 'total_items', 'extstore_objects_used')],
               ['2'] * 3)
        expect(before['extstore_limit_maxbytes'], before['limit_maxbytes'])
        assert 0 < int(before['extstore_bytes_used']) < int(before['extstore_limit_maxbytes'])
        listed = binary.binary(wire.packet(wire.STAT))
        expect([r.key.decode() for r in listed], [*before, ''])
        expect(len(text.text(b'lru_crawler metadump all\r\n')), 3)
        binary.close()  # its loop may count the bytes of a response after it has sent them
        until(lambda: text.stats()['curr_connections'] == '1', 'the other connections to close')
        text.send(b'stats reset\r\n')
        expect(text.read(), b'RESET\r\n')
        after = text.stats()
        expect([after[name] for name in ('total_connections', 'total_items', 'cmd_set', 'curr_items',
                                         'bytes_read', 'bytes_written')],
               ['0', '0', '0', '2', str(len('stats \r\nmn\r\n')), str(len('RESET\r\n'))])


def has(server, key):
    client = server.connect()
    found = client.text(b'mg %s\r\n' % key) == [b'HD']
    client.close()
    return found


def ask(server, command, *answers):
    client = server.connect()
    expect(client.text(command), list(answers))
    client.close()


def fill(server):
    ask(server, b'set old 0 0 1\r\nx\r\n', b'STORED')


def test_flush_all_outlives_the_process():
    with start() as server:
        fill(server)
    with start() as server:
        assert has(server, b'old')
        ask(server, b'flush_all\r\n', b'OK')
        server.end()
    with start() as server:
        assert not has(server, b'old')
        fill(server)
    for kill in (True, False):  # the time comes in the next run
        with start() as server:
            ask(server, b'flush_all 1000\r\n', b'OK')
            if kill:
                server.end()
        with start() as server:
            assert has(server, b'old')
            ask(server, b'debugtime 1002\r\n', b'OK')
            until(lambda: not has(server, b'old'))
            fill(server)
    with start() as server:  # it has come while no server ran: this clock is behind
        assert has(server, b'old')
        ask(server, b'debugtime -2000\r\nflush_all 1000\r\n', b'OK', b'OK')
        server.end()
    subprocess.run([GOBLIN, 'backup', STORE, f'{WORK}/backup'], check=True)
    with start() as server:
        assert not has(server, b'old')
    subprocess.run([GOBLIN, 'restore', f'{WORK}/backup', STORE], check=True)
    with start() as server:
        assert has(server, b'old')  # the backup has no flush


def test_a_later_flush_all_replaces_a_delayed_one():
    with start() as server:
        ask(server, b'flush_all 1000\r\n', b'OK')
        ask(server, b'flush_all\r\n', b'OK')
        fill(server)
        ask(server, b'debugtime -2000\r\nflush_all 1000\r\n', b'OK', b'OK')
        ask(server, b'flush_all 5000\r\n', b'OK')
    with start() as server:
        assert has(server, b'old')


def notes_on_disk():
    """The places of the records in which the store keeps the time of a delayed flush_all."""
    return {(path, found.start()) for path in pathlib.Path(STORE).glob('*.seg')
            for found in re.finditer(b'gb/clear-at', path.read_bytes())}


def test_a_delayed_flush_all_is_not_evicted():
    value = bytes(200000)
    with start('-m', '16', size='64M') as server:
        client = server.connect()
        expect(client.text(b'debugtime -2000\r\nflush_all 1000\r\n'), [b'OK', b'OK'])
        for round_ in range(6):
            notes = notes_on_disk()
            for i in range(80):
                expect(client.text(b'set %d-%d 0 0 200000\r\n%s\r\n' % (round_, i, value)),
                       [b'STORED'])
            # The server writes the note again after an eighth of the disk; a round is a quarter.
            until(lambda: notes_on_disk() - notes, 'a new copy of the note', pause_s=0.05)
        assert int(client.stats()['evictions']) > 0 and not has(server, b'0-0')
        fill(server)
    with start('-m', '16', size='64M') as server:
        expect(server.connect().stats()['curr_items'], '0')


@contextlib.contextmanager
def fixture():
    if os.path.exists(STORE):
        shutil.rmtree(STORE)
    yield ()
