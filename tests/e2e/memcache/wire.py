"""Servers on unix sockets, and connections to them in the text and binary protocols."""
import collections
import os
import socket
import struct

import launch

(GET, SET, ADD, REPLACE, DELETE, INCR, DECR, QUIT, FLUSH, GETQ, NOOP, VERSION, GETK, GETKQ, APPEND,
 PREPEND, STAT, SETQ, ADDQ, REPLACEQ, DELETEQ, INCRQ, DECRQ, QUITQ, FLUSHQ, APPENDQ, PREPENDQ,
 VERBOSITY, TOUCH, GAT, GATQ) = range(0x1f)
SASL_MECHS, SASL_AUTH, SASL_STEP, GATK, GATKQ = range(0x20, 0x25)

HEADER = struct.Struct('>BBHBBHIIQ')
LAST = 0xfeedf00d  # the opaque of the noop that ends an exchange
Response = collections.namedtuple('Response', 'opcode status opaque cas extras key value')


def packet(opcode, key=b'', value=b'', extras=b'', cas=0, opaque=0):
    body = extras + key + value
    return HEADER.pack(0x80, opcode, len(key), len(extras), 0, 0, len(body), opaque, cas) + body


def store(opcode, key, value, flags=0, exptime=0, **rest):
    return packet(opcode, key, value, struct.pack('>II', flags, exptime), **rest)


class Connection:
    def __init__(self, address):
        self.socket = socket.socket(socket.AF_UNIX if isinstance(address, str) else socket.AF_INET)
        self.socket.settimeout(60)
        self.socket.connect(address)
        self.input = self.socket.makefile('rb')
        self.closed = False

    def close(self):
        self.input.close()
        self.socket.close()

    def send(self, data):
        try:
            self.socket.sendall(data)
        except ConnectionError:
            pass  # reading shows it

    def read(self, size=None):
        """So many bytes, or a line. What is cut short sets `closed`."""
        try:
            data = self.input.readline() if size is None else self.input.read(size)
        except ConnectionError:
            data = b''
        self.closed = not data.endswith(b'\n') if size is None else len(data) < size
        return data

    def text(self, data):
        """The lines that answer `data`; a value is one element, after its line."""
        self.send(data + b'mn\r\n')
        lines = []
        while (line := self.read()) != b'MN\r\n' and not self.closed:
            lines.append(line.removesuffix(b'\r\n'))
            if line.startswith((b'VALUE ', b'VA ')):
                lines.append(self.read(int(line.split(b' ')[1 if line[2] == 32 else 3]) + 2))
        return lines

    def response(self):
        header = self.read(HEADER.size)
        if self.closed:
            return None
        magic, opcode, keys, extras, kind, status, size, opaque, cas = HEADER.unpack(header)
        assert (magic, kind) == (0x81, 0), header
        body = self.read(size)
        return Response(opcode, status, opaque, cas, body[:extras], body[extras:extras + keys],
                        body[extras + keys:])

    def binary(self, data):
        """The responses to the packets in `data`."""
        self.send(data + packet(NOOP, opaque=LAST))
        responses = []
        while (response := self.response()) is not None and response.opaque != LAST:
            responses.append(response)
        return responses

    def stats(self, what=b''):
        lines = self.text(b'stats %s\r\n' % what)
        return dict(line.decode().split(' ', 2)[1:] for line in lines[:-1])


class Server(launch.Server):
    """memcached, or Goblin with memcached's command line, on a unix socket."""

    def __init__(self, program, path, *options):
        self.path = path
        user = ['-u', 'root'] if os.getuid() == 0 else []
        super().__init__([*program, *user, '-s', path, *options])
        self.await_start(self.accepts)

    def accepts(self):
        with socket.socket(socket.AF_UNIX) as probe:
            return probe.connect_ex(self.path) == 0

    def connect(self):
        return Connection(self.path)
