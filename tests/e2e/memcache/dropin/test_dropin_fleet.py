"""Three nodes behind each router of docs/guide/fleet.md, with the configuration that it shows."""
import contextlib
import http.client
import os
import re
import signal
import socket
import subprocess
import time

from harness import GOBLIN, Case, Client, Server, find_tool, read, wait_for, write

PAGE = os.path.join(os.path.dirname(os.path.abspath(__file__)), "../../../../docs/guide/fleet.md")
KEYS = [f"{i}-key" for i in range(600)]


def accepts(path):
    with socket.socket(socket.AF_UNIX) as probe:
        return probe.connect_ex(path) == 0


class Fleet(Case):
    def configure(self, language, nodes, front):
        """The page's configuration, for these nodes and with the router at `front`."""
        text = re.search(rf"```{language}\n(.*?)```", read(PAGE), re.S).group(1)
        text = re.sub(r"127\.0\.0\.1:\d+", front, text)
        text, count = re.subn(r"10\.0\.0\.(\d):\d+",
                              lambda found: f"127.0.0.1:{nodes[int(found[1]) - 1].port}", text)
        self.assertEqual(count, 3)
        return text

    def route(self, tool, *options):
        with open(f"{self.work}/router.log", "w") as log:
            router = subprocess.Popen([find_tool(tool), *options], stdout=log, stderr=log)
        self.addCleanup(router.wait)
        self.addCleanup(router.terminate)
        wait_for(lambda: accepts(f"{self.work}/front") or router.poll() is not None, tool)
        self.assertIsNone(router.poll(), read(f"{self.work}/router.log"))


class Twemproxy(Fleet):
    def node(self, number, *options):
        return self.start("-t", "1", "-p", str(self.ports[number]),
                          "-o", f"ext_path={self.work}/node{number}:64m", *options)

    def held(self, node):
        with contextlib.closing(Client(node.port)) as client:
            return {key: value for key in KEYS if (value := client.get(key)) is not None}

    def setUp(self):
        super().setUp()
        self.needs("nutcracker")
        self.ports = [self.reserve_port() for _ in range(3)]
        self.nodes = [self.node(number) for number in range(3)]
        text = self.configure("yaml", self.nodes, f"{self.work}/front")
        text = text.replace("timeout: 2000", "timeout: 60000")  # a delayed node is not ejected
        write(f"{self.work}/conf", text.replace("retry_timeout: 30000", "retry_timeout: 100"))
        stats_port = str(self.reserve_port())
        self.route("nutcracker", "-c", f"{self.work}/conf", "-a", "127.0.0.1", "-s", stats_port,
                   "-o", f"{self.work}/router.log", "-p", f"{self.work}/pid")
        self.client = self.connect(f"{self.work}/front")
        self.assertEqual({self.client.set(key, "old") for key in KEYS}, {"STORED"})
        shares = [self.held(node) for node in self.nodes]
        self.assertEqual(sorted(key for share in shares for key in share), sorted(KEYS))
        self.assertGreater(min(map(len, shares)), 50)
        self.share = list(shares[0])

    def bring_back(self, *options):
        """Restarts the first node, and waits until the router sends it its keys again."""
        node = self.nodes[0] = self.node(0, *options)
        direct = self.connect(node.port)
        marker = self.share.pop()
        self.assertEqual(direct.set(marker, "back"), "STORED")

        def routed():
            head = self.client.ask(f"get {marker}")
            return head.startswith("VALUE") and list(iter(self.client.line, "END")) == ["back"]
        wait_for(routed, "the router")
        return node

    def test_a_node_that_was_away_too_long_serves_nothing_stale(self):
        self.assertEqual(self.nodes[0].stop(), 0)
        node = self.bring_back("-o", "max_downtime=3600")
        self.assertEqual({self.client.get(key) for key in self.share}, {"old"})
        self.assertRegex(node.log(), rf"downtime_ms=\d+ objects_kept={len(self.share) + 1} ")

        node.stop(signal.SIGKILL)
        for key in KEYS:
            wait_for(lambda: self.client.set(key, "new") == "STORED", "the node's ejection")
        time.sleep(0.2)  # the downtime under test
        node = self.bring_back("-o", "max_downtime=100ms")
        self.assertEqual({self.client.get(key) for key in self.share}, {None})
        self.assertEqual({self.client.get(key) for key in KEYS}, {None, "new", "back"})
        self.assertRegex(node.log(), r"objects_kept=0 objects_dropped=[1-9]")

    def test_a_killed_node_keeps_what_was_invalidated_before(self):
        self.assertEqual(self.nodes[0].stop(), 0)
        node = self.bring_back("-o", "max_downtime=3600")
        deleted, replaced, untouched = (self.share[i:-1:3] for i in range(3))
        self.assertEqual({self.client.ask(f"delete {key}") for key in deleted}, {"DELETED"})
        self.assertEqual({self.client.set(key, "new") for key in replaced}, {"STORED"})
        node.stop(signal.SIGKILL)
        self.bring_back("-o", "max_downtime=3600")
        self.assertEqual({self.client.get(key) for key in deleted}, {None})
        self.assertLessEqual({self.client.get(key) for key in replaced}, {None, "new"})
        self.assertEqual({self.client.get(key) for key in untouched}, {"old"})


class Http(Fleet):
    def setUp(self):
        super().setUp()
        self.nodes = [Server(self, [GOBLIN, "serve", "--store", "store", "--store-size", "64M",
                                    "--threads", "1", "--http", f"127.0.0.1:{self.reserve_port()}",
                                    "--max-downtime", "30s", "--port-file", "ports"])
                      for _ in range(3)]

    def request(self, address, method, key, body=None):
        with contextlib.closing(Client(address)) as client:
            connection = http.client.HTTPConnection("localhost")
            connection.sock = client.socket
            connection.request(method, f"/{key}", body)
            response = connection.getresponse()
            return response.status, response.read()

    def check_spreads(self):
        front = f"{self.work}/front"
        values = {key: key.encode() for key in KEYS[:90]}
        values["large"] = bytes(range(256)) * 8192
        homes = {}
        for key, value in values.items():
            self.assertEqual(self.request(front, "PUT", key, value)[0], 201)
            self.assertEqual(self.request(front, "GET", key), (200, value))
            [homes[key]] = [node for node in self.nodes
                            if self.request(node.port, "HEAD", key)[0] == 200]
        self.assertEqual(set(homes.values()), set(self.nodes))
        self.nodes[0].stop(signal.SIGKILL)
        for key, value in values.items():
            if homes[key] is not self.nodes[0]:
                self.assertEqual(self.request(front, "GET", key), (200, value))
        lost = next(key for key in values if homes[key] is self.nodes[0])
        wait_for(lambda: self.request(front, "GET", lost)[0] == 404, "another node to take over")

    def test_haproxy_spreads_keys(self):
        self.needs("haproxy")
        text = self.configure("haproxy", self.nodes, f"{self.work}/front")
        # Without `timeout check`, a node that is delayed for one interval fails its check.
        text = text.replace("timeout connect 1s", "timeout connect 1m\n  timeout check 1m")
        write(f"{self.work}/conf", "global\n  maxconn 100\n" + text.replace("inter 1s", "inter 50ms"))
        self.route("haproxy", "-db", "-f", f"{self.work}/conf")
        self.check_spreads()

    def test_nginx_spreads_keys(self):
        self.needs("nginx")
        text = self.configure("nginx", self.nodes, f"unix:{self.work}/front")
        paths = "".join(f"{name}_temp_path {name};\n"
                        for name in ("client_body", "proxy", "fastcgi", "uwsgi", "scgi"))
        write(f"{self.work}/conf", "daemon off; master_process off; pid pid; events {}\n"
              f"http {{\naccess_log off;\n{paths}{text}}}\n")
        self.route("nginx", "-p", self.work, "-e", "stderr", "-c", f"{self.work}/conf")
        self.check_spreads()
