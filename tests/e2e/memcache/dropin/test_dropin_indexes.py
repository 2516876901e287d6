"""Every kind of server takes the choice of index, and its store keeps it until told otherwise."""
import re
import subprocess
import urllib.request

from harness import GOBLIN, Case, Server, wait_for

OPENER = urllib.request.build_opener(urllib.request.ProxyHandler({}))
USAGE = 2


class Indexes(Case):
    def goblin(self, *arguments):
        return subprocess.check_output([GOBLIN, *arguments], cwd=self.work, text=True)

    def check_gauge(self, stats, value):
        self.assertEqual(re.findall(r"(?m)^(?:goblin_\w*)?packed_index +(\d+)", stats), [str(value)])

    def check_switches(self, start, store, packed, hashed, http=None):
        """Each run adds an object. The run without an option keeps the index of the one before."""
        for run, (options, gauge) in enumerate(((packed, 1), ([], 1), (hashed, 0))):
            server = start(*options)
            self.assertIsNotNone(server.port, server.log())
            client = self.connect(server.port)
            wait_for(lambda: client.set(f"key{run}", f"value{run}") == "STORED", "a write")
            for earlier in range(run + 1):
                self.assertEqual(client.get(f"key{earlier}"), f"value{earlier}")
            if http:
                with OPENER.open(f"http://{http}/metrics") as response:
                    self.check_gauge(response.read().decode(), gauge)
            client.close()
            self.assertEqual(server.stop(), 0)
            self.check_gauge(self.goblin("stats", store), gauge)

    def check_serve(self, store, *fixed):
        http = f"127.0.0.1:{self.reserve_port()}"
        command = [GOBLIN, "serve", "--memcache", "127.0.0.1:0", "--http", http, "--port-file", "ports"]

        def start(*options):
            server = Server(self, [*command, *fixed, *options])
            server.port = server.process.ports.get("memcache")
            return server
        self.check_switches(start, store, ["--index", "packed"], ["--index", "hashed"], http)

    def test_serve(self):
        self.check_serve("store", "--store", f"{self.work}/store", "--store-size", "64M")

    def test_memcached(self):
        self.check_switches(lambda *options: self.start("-o", f"ext_path={self.work}/store:64m,max_downtime=1h", *options),
                            "store", ["-o", "index=packed"], ["-o", "index=hashed"])

    def test_a_node_applies_it_to_its_data_store(self):
        if subprocess.run([GOBLIN, "cluster"], capture_output=True, check=False).returncode != USAGE:
            self.skipTest("this build has no cluster")
        peer = f"127.0.0.1:{self.reserve_port()}"
        self.goblin("cluster", "init", "node", "--id", "1", "--size", "128M", "--memory", "64M",
                    "--member", f"1={peer}")
        self.check_serve("node/data", "--cluster", f"{self.work}/node", "--memory", "64M", "--peer-listen", peer,
                         "--election-timeout", "10s")  # a single member elects itself at once
