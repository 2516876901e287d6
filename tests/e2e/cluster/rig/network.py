"""Relays in front of the nodes' peer ports, which can hold or slow the traffic between chosen nodes."""
import collections
import contextlib
import functools
import math
import os
import queue
import socket
import threading
import time

Link = collections.namedtuple('Link', 'bytes_per_s delay_s', defaults=(math.inf, 0))


def owner(port, to_port, nodes):
    """The id of the node that has the connection between these ports on loopback, or None."""
    ends = f':{port:04X} 0100007F:{to_port:04X} '
    for _ in range(3):  # a read can skip a line while other connections open and close
        with open('/proc/net/tcp', encoding='ascii') as table:
            if names := {f'socket:[{line.split()[9]}]' for line in table if ends in line}:
                break
    for node in nodes:
        try:
            paths = [entry.path for entry in os.scandir(f'/proc/{node.pid}/fd')]
        except OSError:
            continue
        for path in paths:
            try:
                if os.readlink(path) in names:
                    return node.id
            except OSError:
                pass
    return None


def send_when_due(delayed, sink):
    for due_s, data in iter(delayed.get, None):
        time.sleep(max(0, due_s - time.monotonic()))
        with contextlib.suppress(OSError):
            sink.sendall(data)
        delayed.task_done()


class Network:
    def __init__(self, nodes):
        self.nodes = nodes
        self.held = frozenset()  # (from, to): nothing passes; replaced as a whole
        self.slow = {}  # (from, to): Link; replaced as a whole
        self.addresses = {}
        for node in nodes:
            listener = socket.create_server(('127.0.0.1', 0))
            self.addresses[node.id] = '127.0.0.1:%d' % listener.getsockname()[1]
            threading.Thread(target=self.accept, args=(listener, node), daemon=True).start()

    def partition(self, minority, one_way=False):
        """Holds what the minority sends to the others and, unless one_way, what they send to it."""
        pairs = {(a.id, b.id) for a in minority for b in self.nodes if b not in minority}
        self.held = frozenset(pairs if one_way else pairs | {(b, a) for a, b in pairs})

    def slow_down(self, members, link):
        """Gives each direction of each connection of these members the link's rate and delay."""
        self.slow = {(a.id, b.id): link for a in self.nodes for b in self.nodes if a in members or b in members}

    def heal(self):
        self.held, self.slow = frozenset(), {}

    def accept(self, listener, node):
        while True:
            near, (_, port) = listener.accept()
            threading.Thread(target=self.relay, args=(near, port, node), daemon=True).start()

    def relay(self, near, port, node):
        with near:
            try:
                far = socket.create_connection(('127.0.0.1', node.ports['peer-listen']))
            except OSError:
                return
            with far:
                # Reading the kernel's table is slow, so it waits until there is a partition.
                source = functools.cache(lambda: owner(port, near.getsockname()[1], self.nodes))
                back = threading.Thread(target=self.copy, daemon=True,
                                        args=(far, near, lambda: (node.id, source())))
                back.start()
                self.copy(near, far, lambda: (source(), node.id))
                back.join()

    def copy(self, source, sink, pair):
        delayed = queue.Queue()
        sender = threading.Thread(target=send_when_due, args=(delayed, sink), daemon=True)
        sender.start()
        with contextlib.suppress(OSError):
            sink.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            while data := source.recv(8192 if self.slow else 65536):
                while self.held and pair() in self.held:
                    time.sleep(0.01)
                if link := self.slow and self.slow.get(pair()):
                    time.sleep(len(data) / link.bytes_per_s)
                    delayed.put((time.monotonic() + link.delay_s, data))
                else:
                    delayed.join()
                    sink.sendall(data)
        delayed.put(None)
        sender.join()
        for end in (source, sink):
            try:
                end.shutdown(socket.SHUT_RDWR)
            except OSError:
                pass
