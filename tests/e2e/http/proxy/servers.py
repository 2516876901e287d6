"""Servers that a test starts and stops itself."""
import http.client
import os
import subprocess
import unittest

from launch import Server, reserved_port, scratch, until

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
        return self.enterContext(reserved_port())

    def run_goblin(self, *words):
        subprocess.run([os.environ["GOBLIN"], *words], cwd=self.work, check=True,
                       stdout=subprocess.DEVNULL)

    def serve(self, store, *more):
        size = () if os.path.exists(f"{self.work}/{store}") else ("--store-size", "64M")
        return self.launch("--store", store, *size, "--memory", "64M", *more)

    def launch(self, *options):
        server = Server.serve(self.work, "--threads", "2", *options, cwd=self.work)
        self.addCleanup(server.stop)
        return server
