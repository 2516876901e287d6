"""Connections to the origin that fail. The thread sanitizer reports a descriptor that one event loop
uses after it was closed, once another loop has got its number."""
import os
import socket
import struct
import threading
import time
from concurrent.futures import ThreadPoolExecutor

from rig import Handler, Origin
from servers import Servers, ask, until


def sockets(server):
    count = 0
    for entry in os.scandir(f"/proc/{server.pid}/fd"):
        try:
            count += os.readlink(entry.path).startswith("socket:")
        except FileNotFoundError:
            pass
    return count


class Connect(Servers):
    def statuses(self, server, count):
        with ThreadPoolExecutor(8) as pool:
            return set(pool.map(lambda i: ask(server.ports["http"], f"/{i}").status, range(count)))

    def test_refused_connections_leave_no_descriptor(self):
        with socket.socket() as deaf:
            deaf.bind(("127.0.0.1", 0))
            server = self.serve("store", "--http", "127.0.0.1:0",
                                "--proxy", f"http://127.0.0.1:{deaf.getsockname()[1]}")
            before = sockets(server)
            self.assertEqual(self.statuses(server, 400), {502})
            until(lambda: sockets(server) <= before)

    def test_clients_leave_while_the_origin_does_not_accept(self):
        def leave(number):
            with socket.create_connection(("127.0.0.1", server.ports["http"])) as client:
                client.sendall(b"PROPFIND /%d HTTP/1.1\r\nHost: h\r\n\r\n" % number)
                time.sleep(0.005)
                client.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        with socket.create_server(("127.0.0.1", 0), backlog=0) as full:
            server = self.serve("store", "--http", "127.0.0.1:0",
                                "--proxy", f"http://127.0.0.1:{full.getsockname()[1]}")
            before = sockets(server)
            with ThreadPoolExecutor(8) as pool:
                list(pool.map(leave, range(400)))
            until(lambda: sockets(server) <= before)

    def test_the_next_address_is_used_after_a_refusal(self):
        """libcurl tries ::1 first for localhost."""
        origin = Origin(("127.0.0.1", 0), Handler)
        origin.seen = []
        origin.answer = lambda o: o.reply(b"x", "Connection: close")
        threading.Thread(target=origin.serve_forever, daemon=True).start()
        self.addCleanup(origin.server_close)
        self.addCleanup(origin.shutdown)
        server = self.serve("store", "--http", "127.0.0.1:0",
                            "--proxy", f"http://localhost:{origin.server_port}")
        before = sockets(server)
        self.assertEqual(self.statuses(server, 100), {200})
        until(lambda: sockets(server) <= before)
