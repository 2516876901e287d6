"""Servers that a test starts and stops itself."""
import http.client
import os
import shutil
import subprocess
import tempfile
import time
import unittest


def ask(port, target, fields=None, method="GET", body=None):
    connection = http.client.HTTPConnection("127.0.0.1", port, timeout=60)
    try:
        connection.request(method, target, body, fields or {})
        response = connection.getresponse()
        response.body = response.read()
        return response
    finally:
        connection.close()


def until(holds):
    end = time.time() + 60
    while not holds():
        assert time.time() < end, "it did not come true"
        time.sleep(0.01)


class Servers(unittest.TestCase):
    def setUp(self):
        self.work = tempfile.mkdtemp(prefix="goblin-http.", dir=os.environ.get("TMPDIR", "/var/tmp"))
        self.addCleanup(shutil.rmtree, self.work)

    def run_goblin(self, *words):
        subprocess.run([os.environ["GOBLIN"], *words], cwd=self.work, check=True,
                       stdout=subprocess.DEVNULL)

    def serve(self, store, *more):
        size = () if os.path.exists(f"{self.work}/{store}") else ("--store-size", "64M")
        return self.launch("--store", store, *size, "--memory", "64M", *more)

    def launch(self, *options):
        """Returns the process, with `addresses` and `ports` by the names in its port file."""
        path = self.work + "/ports"
        server = subprocess.Popen([os.environ["GOBLIN"], "serve", "--quiet", "--threads", "2",
                                   "--port-file", path, *options], cwd=self.work)
        self.addCleanup(self.stop, server)
        until(lambda: os.path.exists(path) or server.poll() is not None)
        with open(path, encoding="ascii") as lines:
            server.addresses = dict(map(str.split, lines))
        os.remove(path)
        server.ports = {name: int(at.rsplit(":", 1)[1]) for name, at in server.addresses.items()}
        return server

    def stop(self, server):
        server.terminate()
        self.assertEqual(server.wait(60), 0)
