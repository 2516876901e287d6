"""Servers that a test starts and stops itself."""
import http.client
import os
import socket
import subprocess
import unittest

from launch import Process, scratch, until

__all__ = ["Servers", "ask", "until"]


def ask(port, target, fields=None, method="GET", body=None):
    connection = http.client.HTTPConnection("127.0.0.1", port, timeout=60)
    try:
        connection.request(method, target, body, fields or {})
        response = connection.getresponse()
        response.body = response.read()
        return response
    finally:
        connection.close()


class Servers(unittest.TestCase):
    def setUp(self):
        self.work = self.enterContext(scratch("http"))

    def reserve_port(self):
        """Returns a port that the kernel gives to no other socket until the test ends. A server
        that sets SO_REUSEADDR can listen on it."""
        holder = self.enterContext(socket.socket())
        holder.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        holder.bind(("127.0.0.1", 0))
        return holder.getsockname()[1]

    def run_goblin(self, *words):
        subprocess.run([os.environ["GOBLIN"], *words], cwd=self.work, check=True,
                       stdout=subprocess.DEVNULL)

    def serve(self, store, *more):
        size = () if os.path.exists(f"{self.work}/{store}") else ("--store-size", "64M")
        return self.launch("--store", store, *size, "--memory", "64M", *more)

    def launch(self, *options):
        path = self.work + "/ports"
        server = Process([os.environ["GOBLIN"], "serve", "--quiet", "--threads", "2",
                          "--port-file", path, *options], path, cwd=self.work)
        self.addCleanup(server.stop)
        return server
