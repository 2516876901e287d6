"""What memcached's clients and scripts rely on in `goblin memcached`."""
import os
import socket
import struct
import subprocess
import threading

from harness import OURS, PATIENCE_S, Case, Server, wait_for, write

DENIED = 0x20
VALUE = "v" * 100


def keys(count):
    return [f"k{number:049}" for number in range(count)]


class LongLines(Case):
    """Over a unix socket, whose small buffers cannot hide a deadlock."""

    def serve(self, stored, *options):
        path = os.path.join(self.work, f"socket{len(os.listdir(self.work))}")
        Server(self, [*OURS, "-u", "root", "-s", path, *options])
        client = self.connect(path)
        client.send("".join(f"set {key} 0 0 {len(VALUE)} noreply\r\n{VALUE}\r\n" for key in stored)
                    + "mn")
        self.assertEqual(client.line(), "MN")
        return client

    def answered(self, client):
        found = []
        for head in iter(client.line, "END"):
            found.append(head.split()[1])
            self.assertEqual(client.line(), VALUE)
        return found

    def test_every_retrieval_command_is_read_before_it_is_answered(self):
        client = self.serve(keys(10000))
        for command in ("get", "gets", "gat 0", "gats 100"):
            client.send(f"{command} {' '.join(keys(10000))}\r\nmn")
            self.assertTrue(self.answered(client) == keys(10000), command)
            self.assertEqual(client.line(), "MN")

    def test_200000_keys_of_50_bytes_fit_in_64_megabytes(self):
        stored = keys(200000)
        client = self.serve(stored, "-m", "64")
        for _ in range(2):
            client.send("get " + " ".join(stored))
            self.assertTrue(self.answered(client) == stored)

    def test_a_line_beyond_the_limit_or_the_budget_is_answered_while_it_is_read(self):
        for memory, repeats in (("256", 250), ("16", 150)):
            client = self.serve(keys(1000), "-m", memory)
            line = "get " + " ".join(keys(1000) * repeats)
            writer = threading.Thread(target=client.send, args=(line,))
            writer.start()
            self.assertTrue(self.answered(client) == keys(1000) * repeats)
            writer.join()


class Logins(Case):
    def setUp(self):
        super().setUp()
        self.file = os.path.join(self.work, "passwords")

    def sasl(self, server, name, password):
        client, message = self.connect(server.port), f"PLAIN\0{name}\0{password}".encode()
        header = struct.pack(">BBHBBHIIQ", 0x80, 0x21, 5, 0, 0, 0, len(message), 0, 0)
        client.socket.sendall(header + message)
        return struct.unpack(">H", client.file.read(24)[6:8])[0]

    def test_sasl_completes_a_name_with_this_host(self):
        host = socket.gethostname()
        write(self.file, f"app@{host}:secret\nweb@not.{host}:secret\na@b@{host}:secret\nbare:x\n")
        server = self.start("-S", environment={"MEMCACHED_SASL_PWDB": self.file})
        for name, password, status in (("app", "secret", 0), (f"app@{host}", "secret", 0),
                                       ("bare", "x", 0), ("app", "wrong", DENIED),
                                       ("web", "secret", DENIED), ("a@b", "secret", DENIED),
                                       ("", "secret", DENIED), ("a" * 1000, "secret", DENIED)):
            self.assertEqual(self.sasl(server, name, password), status, name)

    def test_a_changed_file_counts_at_the_next_login(self):
        write(self.file, "app:one\n")
        server = self.start("-Y", self.file)
        before = self.connect(server.port)
        self.assertEqual(before.set("k", "app one"), "STORED")
        write(self.file, "app:two\n")
        self.assertEqual([self.sasl(server, "app", word) for word in ("one", "two")], [DENIED, 0])
        write(self.file + ".new", "app:six\n")
        os.replace(self.file + ".new", self.file)
        self.assertNotEqual(self.connect(server.port).set("k", "app two"), "STORED")
        self.assertEqual(self.connect(server.port).set("k", "app six"), "STORED")
        self.assertEqual(before.set("k", "still logged in"), "STORED")

    def test_an_invalid_file_is_logged_once_and_changes_nothing(self):
        write(self.file, "app:one\n")
        server = self.start("-t", "1", "-Y", self.file)
        write(self.file, "no colon\n")
        self.assertEqual([self.sasl(server, "app", "one") for _ in range(3)], [0, 0, 0])
        self.assertEqual(server.stop(), 0)
        self.assertEqual(server.log().count("passwords kept"), 1)


class Process(Case):
    def test_help_begins_with_the_version(self):
        def first_line(option):
            return subprocess.check_output([*OURS, option], text=True).splitlines()[0]
        self.assertRegex(first_line("-h"), r"^memcached 1\.6\.\d+")
        self.assertEqual(first_line("-h"), first_line("-V"))

    def test_stuck_clients_do_not_keep_the_server_for_the_drain_timeout_of_serve(self):
        server = self.start()
        reader, writer, watcher = (self.connect(server.port) for _ in range(3))
        self.assertEqual(reader.set("big", "v" * 500000), "STORED")
        reader.send("get" + " big" * 200)
        writer.send("set half 0 0 100\r\nabc")
        wait_for(lambda: int(watcher.stats()["get_hits"]) > 0, "the answer to begin")
        server.process.terminate()
        self.assertEqual(server.process.wait(PATIENCE_S / 3), 0)
