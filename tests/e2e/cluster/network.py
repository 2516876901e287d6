"""Relays in front of the nodes' peer ports, which can hold the traffic between chosen nodes."""
import os
import socket
import threading
import time


def owner(port, to_port, nodes):
    """The id of the node that has the connection between these ports on loopback, or None."""
    with open('/proc/net/tcp', encoding='ascii') as table:
        names = {f'socket:[{row[9]}]' for row in map(str.split, table)
                 if row[1].endswith(f':{port:04X}') and row[2].endswith(f':{to_port:04X}')}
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


class Network:
    def __init__(self, nodes):
        self.nodes = nodes
        self.held = frozenset()  # (from, to): nothing passes; replaced as a whole
        self.addresses = {}
        for node in nodes:
            listener = socket.create_server(('127.0.0.1', 0))
            self.addresses[node.id] = '127.0.0.1:%d' % listener.getsockname()[1]
            threading.Thread(target=self.accept, args=(listener, node), daemon=True).start()

    def partition(self, minority, one_way=False):
        """Holds what the minority sends to the others and, unless one_way, what they send to it."""
        pairs = {(a.id, b.id) for a in minority for b in self.nodes if b not in minority}
        self.held = frozenset(pairs if one_way else pairs | {(b, a) for a, b in pairs})

    def heal(self):
        self.held = frozenset()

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
                source = owner(port, near.getsockname()[1], self.nodes)
                if source is None:
                    return
                back = threading.Thread(target=self.copy, args=(far, near, (node.id, source)),
                                        daemon=True)
                back.start()
                self.copy(near, far, (source, node.id))
                back.join()

    def copy(self, source, sink, pair):
        try:
            sink.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            while data := source.recv(65536):
                while pair in self.held:
                    time.sleep(0.01)
                sink.sendall(data)
        except OSError:
            pass
        for end in (source, sink):
            try:
                end.shutdown(socket.SHUT_RDWR)
            except OSError:
                pass
