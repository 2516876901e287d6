"""Memory that clients and origins hold for as long as they like, and the requests that lack it."""
import select
import socket
import threading
import unittest

import slow_clients
from pages import MIB
from slow_clients import PATIENT, Crowd

setUpModule = slow_clients.setUpModule


class UnfinishedHeaders(Crowd):
    more = *PATIENT, "--threads", "2", "--network-memory", "8M"

    def test_an_unfinished_line_is_counted(self):
        line, count = 80000 * b"x", 10
        for start in b"HTTP/1.1 200 ", b"HTTP/1.1 200 OK\r\nA: ", b"HTTP/1.1 103 X\r\n\r\nHTTP/1.1 200 OK\r\nA: ":
            self.path += "/next"
            begin, end = threading.Event(), threading.Event()
            self.addCleanup(begin.set)
            self.addCleanup(end.set)
            self.intercept = lambda o, _, start=start, begin=begin, end=end: [
                begin.wait(120), o.wfile.write(start + line), end.wait(120), setattr(o, "close_connection", True)]
            clients = self.downloads(count)
            self.until(lambda: self.arrived() == count)
            before = self.metric("server_network_bytes")
            begin.set()
            self.until(lambda before=before: self.metric("server_network_bytes") >= before + count * len(line),
                       "the lines to be counted", 60)
            end.set()
            for client in clients:
                client.close()
            self.settle()
            self.until(lambda: self.metric("server_connections") == 1)
            self.until(lambda before=before: self.metric("server_network_bytes") < before, "their memory to be returned")


class Commands(Crowd):
    more = *PATIENT, "--threads", "1", "--network-memory", "1M", "--memcache", "127.0.0.1:0", "--request-timeout", "5s"

    def test_a_wait_for_memory_ends_at_the_request_timeout(self):
        self.ports = [self.server.ports[name] for name in ("memcache", "admin")]
        with socket.create_connection(("127.0.0.1", self.ports[0]), 60) as writer:
            writer.sendall(b"set large 0 0 %d\r\n%s\r\n" % (MIB, bytes(MIB)))
            self.assertEqual(writer.recv(100), b"STORED\r\n")
        idle, *clients = self.crowd(300, lambda _: "")
        for client in idle, *clients:
            client.sendall(b"mn\r\n")
            self.assertEqual(client.recv(100), b"MN\r\n")
        poll = select.poll()
        for client in clients:
            client.sendall(b"get large\r\n" * 40)
            poll.register(client, select.POLLIN)
        self.until(lambda: len(poll.poll(0)) == len(clients), "a response to every command", 60)
        value, error = b"VALUE large 0 %d\r\n" % MIB, b"SERVER_ERROR out of memory reading request\r\n"
        files = [self.enterContext(client.makefile("rb")) for client in clients]
        lines = [file.readline() for file in files]
        self.assertEqual(set(lines), {value, error})
        for file in (file for file, line in zip(files, lines) if line == value):
            self.assertTrue(file.read(MIB + 7) == bytes(MIB) + b"\r\nEND\r\n", "an admitted command finishes")
        self.assertEqual(self.metric('server_closed_total{why="memory"}'), lines.count(error))
        for held in *files, *clients:
            held.close()
        self.until(lambda: self.metric("server_connections") == 2)
        idle.sendall(b"mn\r\n")
        self.assertEqual(idle.recv(100), b"MN\r\n")


if __name__ == "__main__":
    unittest.main()
