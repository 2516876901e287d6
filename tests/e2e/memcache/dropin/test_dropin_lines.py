"""Gives the command lines of lines.txt to both Goblin and Debian's memcached."""
import contextlib
import os
import re
import shlex
import signal
import ssl
import struct
import subprocess

from harness import GOBLIN, OURS, Case, Client, Server, find_tool, read, write

# What `stats settings` must agree on.
SETTINGS = ("maxconns", "num_threads", "item_size_max", "tcp_backlog", "evictions")


def rows():
    for line in read(os.path.join(os.path.dirname(__file__), "lines.txt")).splitlines():
        if line and not line.startswith("#"):
            words, _, warnings = line.partition("=>")
            kind, *options = shlex.split(words)
            yield kind, options, shlex.split(warnings)


class Lines(Case):
    def settings(self, server):
        with contextlib.closing(Client(server.port)) as client:
            settings = client.stats("settings")
        return {name: settings[name] for name in SETTINGS}

    def compare(self, kind, options, ours):
        theirs = self.launch(*options, program=["memcached"])
        self.assertEqual(theirs.port is not None, kind in ("both", "started"), theirs.log())
        if kind == "both":
            self.assertEqual(ours, self.settings(theirs))
        theirs.stop(signal.SIGKILL)

    def test_each_line_starts_and_serves(self):
        for kind, options, warnings in rows():
            with self.subTest(options=options):
                server = self.start(*options)
                self.check_serves(server.port)
                settings = self.settings(server)
                self.assertEqual(server.stop(), 0, server.log())
                said = "\n".join(re.findall(r"(?m)^goblin: memcached: (?!no ext_path).*",
                                            server.log()))
                self.assertEqual(bool(said), bool(warnings), said)
                for warning in warnings:
                    self.assertIn(warning, said)
                if find_tool("memcached"):
                    self.compare(kind, options, settings)

    def test_every_option_in_the_help_of_memcached_is_known(self):
        self.needs("memcached")
        text = subprocess.run(["memcached", "-h"], capture_output=True, text=True).stdout
        found = re.findall(r"(?m)^(-\w)\b", text)
        # The help misspells --napi-ids.
        found += [name.replace("_", "-") for name in re.findall(r"(?m)^-\w,? +(--[\w-]+)", text)]
        found += ["-o" + name for name in re.findall(r"(?m)^   - (\w+):", text)]
        self.assertGreater(len(found), 100)
        known = "\n".join(" ".join(options) for _, options, _ in rows())
        for option in found:
            if option.startswith("-o") and option != "-o":
                self.assertRegex(known, rf"\b{option[2:]}\b")
                continue
            result = subprocess.run([*OURS, option, "1", "-V"], capture_output=True, text=True)
            self.assertNotIn("no such option", result.stderr)

    def test_a_key_may_be_in_der(self):
        self.needs("openssl")
        chain, pem, der = (os.path.join(self.work, name) for name in ("chain", "pem", "der"))
        for command in (["req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256",
                         "-nodes", "-subj", "/CN=localhost", "-keyout", pem, "-out", chain],
                        ["pkey", "-in", pem, "-outform", "DER", "-out", der]):
            subprocess.run(["openssl", *command], capture_output=True, check=True)
        server = self.start("-Z", "-o", f"ssl_chain_cert={chain},ssl_key={der},ssl_keyformat=2")
        context = ssl.create_default_context(cafile=chain)
        plain = self.connect(server.port).socket.dup()
        with context.wrap_socket(plain, server_hostname="localhost") as secure:
            secure.sendall(b"mn\r\n")
            self.assertEqual(secure.recv(10), b"MN\r\n")

    def test_it_may_listen_nowhere(self):
        server = Server(self, [*OURS, "-u", "root", "-p", "0"])
        self.assertIn("no client can connect", server.log())
        self.assertEqual(server.stop(), 0)


class Protocols(Case):
    """-B, -S and their equivalents in `goblin serve`."""

    def send_packet(self, client, opcode, key=b"", value=b""):
        """Returns the status, or None if the answer is no packet."""
        client.socket.sendall(struct.pack(">BBH4xI12x", 0x80, opcode, len(key), len(key + value))
                              + key + value)
        head = client.file.read(24)
        if len(head) < 24 or head[0] != 0x81:
            return None
        status, length = struct.unpack(">HI", head[6:12])
        client.file.read(length)
        return status

    def spoken(self, server):
        """The protocols in which a get of an absent key is answered by a miss."""
        found = set()
        with contextlib.suppress(ConnectionError):
            if self.connect(server.port).ask("get " + "k" * 24) == "END":
                found.add("ascii")
        with contextlib.suppress(ConnectionError):
            # As text, the key ends a line that is no command, and then the connection.
            if self.send_packet(self.connect(server.port), 0, b"\r\nquit\r\n") == 1:
                found.add("binary")
        return found

    def serve(self, *options):
        return Server(self, [GOBLIN, "serve", "--store", "store", "--store-size", "64M",
                             "--memcache", "127.0.0.1:0", "--port-file", "ports", *options])

    def test_only_the_chosen_protocols_are_spoken(self):
        for name, wanted in (("auto", {"ascii", "binary"}), ("ascii", {"ascii"}),
                             ("binary", {"binary"})):
            with self.subTest(name=name):
                self.assertEqual(self.spoken(self.start("-B", name)), wanted)
                self.assertEqual(self.spoken(self.serve("--memcache-protocol", name)), wanted)

    def test_sasl_takes_passwords_from_either_source(self):
        users = f"{self.work}/users"
        write(users, "me:secret\r\n")
        for server in (self.start("-S", "-Y", users),
                       self.start("-S", environment={"MEMCACHED_SASL_PWDB": users}),
                       self.serve("--memcache-protocol", "binary", "--auth-file", users)):
            self.assertEqual(self.spoken(server), set())
            client = self.connect(server.port)
            self.assertEqual(self.send_packet(client, 0x21, b"PLAIN", b"\0me\0wrong"), 0x20)
            self.assertEqual(self.send_packet(client, 0x21, b"PLAIN", b"\0me\0secret"), 0)
            self.assertEqual(self.send_packet(client, 0, b"absent"), 1)
