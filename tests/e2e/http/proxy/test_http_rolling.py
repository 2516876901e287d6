"""A rolling restart behind an HAProxy that never retries loses no request."""
import collections
import csv
import http.client
import json
import socket
import subprocess
import threading

from servers import Servers, ask, until
from testbed import need_tools

need_tools("haproxy")

CONFIG = """
global
    maxconn 100
defaults
    mode http
    retries 0
    timeout connect 30s
    timeout client 30s
    timeout server 30s
    timeout check 30s
listen goblin
    bind fd@{fd}
    option forwardfor
    option httpchk GET /readyz
    http-response set-header Served-By %s
    stats uri /stats
    # `inter` also limits the time for a check to connect, so one failure may be a stall of HAProxy.
    default-server check inter 50ms fall 5 rise 1
    server a 127.0.0.1:{a}
    server b 127.0.0.1:{b}
"""


def is_removed(front, name):
    """Whether HAProxy has taken the server out of service and has no request pending there."""
    rows = csv.DictReader(ask(front, "/stats;csv").body.decode().splitlines())
    return any((row["svname"], row["status"], row["scur"]) == (name, "DOWN", "0") for row in rows)


class Rolling(Servers):
    def start(self, name, port, delay):
        return self.serve(name, "--http", f"127.0.0.1:{port}", "--drain-delay", delay,
                          "--access-log", f"{name}.log", "--log-format", "json")

    def balance(self, ports):
        with socket.create_server(("127.0.0.1", 0)) as front:
            with open(self.work + "/haproxy.cfg", "w", encoding="ascii") as config:
                config.write(CONFIG.format(fd=front.fileno(), **ports))
            haproxy = subprocess.Popen(["haproxy", "-db", "-f", config.name],
                                       pass_fds=[front.fileno()])
            self.addCleanup(haproxy.wait)
            self.addCleanup(haproxy.terminate)
            return front.getsockname()[1]

    def test_no_request_is_lost(self):
        ports = {name: self.reserve_port() for name in "ab"}
        servers = {name: self.start(name, port, "50s") for name, port in ports.items()}
        for port in ports.values():
            self.assertEqual(ask(port, "/k", method="PUT", body=b"v").status, 201)
        front = self.balance(ports)
        served, lost, over = collections.Counter(), [], threading.Event()

        def load(method, target, body, right):
            connection = http.client.HTTPConnection("127.0.0.1", front, timeout=60)
            while not over.wait(0.002):
                try:
                    connection.request(method, target, body)
                    response = connection.getresponse()
                    if (response.status, response.read()) not in right:
                        lost.append(response.status)
                    served[response.getheader("Served-By")] += 1
                except (OSError, http.client.HTTPException) as error:
                    lost.append(error)
                    connection.close()
            connection.close()

        clients = [threading.Thread(target=load, args=job) for job in 2 * (
            ("GET", "/k", None, [(200, b"v")]), ("PUT", "/w", b"w", [(201, b""), (204, b"")]))]
        for client in clients:
            client.start()
        try:
            for name in "ab":
                until(lambda name=name: served[name] > 10)
                servers[name].terminate()
                until(lambda name=name: is_removed(front, name), "HAProxy to remove the server", 40)
                servers[name].stop()  # a second signal ends the delay
                before = served[name]
                servers[name] = self.start(name, ports[name], "1s")
                until(lambda name=name, before=before: served[name] > before + 10)
        finally:
            over.set()
            for client in clients:
                client.join()
        self.assertEqual(lost, [])
        for server in servers.values():
            server.terminate()
        self.assertEqual([server.wait(60) for server in servers.values()], [0, 0])
        with open(self.work + "/a.log", encoding="ascii") as log:
            lines = list(map(json.loads, log))
        self.assertIn(("127.0.0.1", "/k"), {(o.get("forwarded_for"), o["target"]) for o in lines})
