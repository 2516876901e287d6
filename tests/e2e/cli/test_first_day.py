"""What an operator meets when setting up a server: pipes, files, drives and their messages."""
import contextlib
import http.client
import os
import pathlib
import pwd
import shutil
import socket
import ssl
import subprocess
import unittest

from launch import Server, reserved_port, scratch

GOBLIN = os.environ["GOBLIN"]
SERVE = "serve --store store --store-size 32M --memory 32M --port-file ports --http 127.0.0.1:0"
MEMCACHED = f"memcached -u {pwd.getpwuid(os.getuid()).pw_name} -l 127.0.0.1 -p -1"


def read(name):
    return pathlib.Path(name).read_text()


def write(name, text):
    pathlib.Path(name).write_text(text)


def request(port, method, path, body=None, headers=None):
    with contextlib.closing(http.client.HTTPConnection("127.0.0.1", port)) as client:
        client.request(method, path, body, headers or {})
        response = client.getresponse()
        response.body = response.read()
        return response


class Case(unittest.TestCase):
    def setUp(self):
        self.enterContext(contextlib.chdir(self.enterContext(scratch("first-day"))))
        os.mkdir("tmp")
        self.environment = dict(os.environ, MEMCACHED_PORT_FILENAME="ports",
                                TMPDIR=os.path.abspath("tmp"))

    def goblin(self, line, code=0, stdout=subprocess.DEVNULL):
        """Checks the exit code of a command, and returns its messages."""
        result = subprocess.run([GOBLIN, *line.split()], input="value", stdout=stdout, text=True,
                                stderr=subprocess.PIPE, env=self.environment, timeout=60, check=False)
        self.assertEqual(result.returncode, code, f"{line}: {result.stderr}")
        return result.stderr

    @contextlib.contextmanager
    def server(self, line, stdout=subprocess.DEVNULL):
        with open("log", "w") as log:
            process = Server([GOBLIN, *line.split()], "ports", stdout=stdout, stderr=log,
                             env=self.environment)
        self.addCleanup(process.end)
        yield process
        process.stop()


class Pipes(Case):
    def test_a_closed_pipe_is_no_error_but_a_full_device_is(self):
        reader, closed = os.pipe()
        os.close(reader)
        self.addCleanup(os.close, closed)
        full = self.enterContext(open("/dev/full", "w"))

        def print_from(place, *more):
            for line in (f"ls {place}", f"ls {place} --json", f"get {place} k",
                         f"stat {place} k", *more):
                self.assertNotIn("standard output", self.goblin(line, stdout=closed))
                self.assertNotIn("Input/output", self.goblin(line, 3, stdout=full))
            self.assertIn("Broken pipe", self.goblin(f"backup {place} -", 3, stdout=closed))

        with self.server(SERVE + " --access-log -", stdout=closed) as server:
            for key in ("k", *(str(n) * 1000 for n in range(20))):
                request(server.ports["http"], "PUT", "/" + key, b"x")
            print_from("--server " + server.addresses["http"], "help serve")
        print_from("store", "stats store --json", "check store --json")


class Certificates(Case):
    def test_one_file_holds_key_and_certificate_in_either_order(self):
        subprocess.run("openssl ecparam -genkey -name prime256v1 -out key && openssl req -x509 -key key "
                       "-subj /CN=a -addext subjectAltName=DNS:a -out chain",
                       shell=True, check=True, capture_output=True)
        write("a.pem", read("key") + read("chain"))
        write("b.pem", read("chain") + read("key"))
        write("ini", "certificate = b.pem, a.pem chain:key\n")
        context = ssl.create_default_context(cafile="chain")
        for line in (SERVE + " --https 127.0.0.1:0 --certificate a.pem",
                     SERVE + " --https 127.0.0.1:0 --config ini",
                     MEMCACHED + " -Z -o ssl_chain_cert=a.pem"):
            with self.server(line) as server:
                plain = socket.create_connection(("127.0.0.1", server.all_ports[-1]))
                context.wrap_socket(plain, server_hostname="a").close()
        self.assertRegex(self.goblin(SERVE + " --certificate chain", 3), "chain: .*no private key")


class Drives(Case):
    UNEQUAL = MEMCACHED + " -o ext_path=small:33M,ext_path=large:95M"

    def test_the_smaller_drive_gets_no_more_than_its_size(self):
        with self.server(self.UNEQUAL) as server:
            with socket.create_connection(("127.0.0.1", server.ports["TCP"])) as client:
                for n in range(400):
                    client.sendall(b"set %d 0 0 200000\r\n%s\r\n" % (n, bytes(200000)))
                    self.assertEqual(client.recv(8, socket.MSG_WAITALL), b"STORED\r\n")
        self.assertLessEqual(sum(file.stat().st_size for file in os.scandir("small")), 33 << 20)
        self.assertRegex(read("log"), "ext_path=large:95M: 62M .*unused.*small:33M")

    def test_a_store_with_the_sum_of_the_sizes_still_starts(self):
        for mode, more, message in (("cache", "", "resized"), ("store", " -M", "resize --size 66M")):
            os.mkdir(mode)
            with contextlib.chdir(mode):
                self.goblin(f"init small,large --size 128M --mode {mode}")
                self.goblin("put small,large k -")
                with self.server(self.UNEQUAL + more):
                    pass
                self.assertIn(message, read("log"))
                self.goblin("get small,large k")

    def test_such_a_cache_starts_without_one_of_its_drives(self):
        self.goblin("init small,large --size 128M")
        shutil.rmtree("large")
        with self.server(self.UNEQUAL):
            pass


class MemcachedAdmin(Case):
    def test_it_allows_no_more_than_the_memcached_listener(self):
        write("users", "a:b\n")
        for option, status in (("--admin ", 200), ("-o admin=127.0.0.1:", 200), ("-X --admin ", 403),
                               ("-F --admin ", 403), ("--a users --admin ", 403)):
            with reserved_port() as port, self.server(f"{MEMCACHED} {option}{port}") as server:
                self.assertEqual(len(server.all_ports), 1)
                self.assertIn(b"goblin_", request(port, "GET", "/metrics").body)
                self.assertEqual(request(port, "GET", "/readyz").status, 200)
                self.assertEqual(request(port, "GET", "/").status, status)
                self.assertEqual(request(port, "POST", "/purge?prefix=/").status, status)

    def test_it_answers_when_clients_have_taken_every_connection(self):
        line = MEMCACHED + " -c 100 -o maxconns_fast --admin "
        with reserved_port() as port, self.server(f"{line}{port}") as server:
            reply = b"VERSION"
            while reply.startswith(b"VERSION"):
                client = self.enterContext(socket.create_connection(("127.0.0.1", server.all_ports[0])))
                client.sendall(b"version\r\n")
                reply = client.recv(100)
            self.assertEqual(request(port, "GET", "/metrics").status, 200)

    def test_a_port_does_not_expose_the_keys_of_a_unix_socket(self):
        line = MEMCACHED.split(" -l ")[0] + " -s socket --admin "
        with reserved_port() as port, self.server(f"{line}{port}"):
            self.assertEqual(request(port, "GET", "/?hot").status, 403)

    def test_a_bad_address_is_refused(self):
        self.assertIn("-o admin: expected", self.goblin(MEMCACHED + " -o admin", 1))
        self.assertIn("expected HOST:PORT", self.goblin(MEMCACHED + " --admin x", 64))


class Uploads(Case):
    HEADERS = {"X-Artifact-Tag": "dGFn", "X-Other": "1"}

    def test_status_and_headers_change_only_on_request(self):
        for more, statuses, tag in ((" --http-put-status 200 --http-store-header x-artifact-tag",
                                     [200, 200], "dGFn"), ("", [201, 204], None)):
            with self.server(SERVE + more) as server:
                port, path = server.ports["http"], f"/{tag}"
                self.assertEqual([request(port, "PUT", path, b"x", self.HEADERS).status
                                  for _ in range(2)], statuses)
                for method, target in (("GET", path), ("GET", path), ("HEAD", path), ("GET", "/dGFn")):
                    response = request(port, method, target)
                    self.assertEqual((response.status, response.getheader("x-artifact-tag"),
                                      response.getheader("x-other")), (200, tag, None))
                self.assertEqual(request(port, "PUT", path, b"", {"If-None-Match": "*"}).status, 412)
                self.goblin(f"put --server 127.0.0.1:{port} k -")

    def test_credentials_and_the_servers_own_headers_are_not_stored(self):
        for name in ("Authorization", "cookie", "Content-Length", "Goblin-TTL", "a:b", "x-*", "x" * 256):
            self.assertIn("--http-store-header", self.goblin(f"{SERVE} --http-store-header {name}", 2))


class Messages(Case):
    def test_they_quote_the_users_numbers(self):
        self.goblin("init a,b --size 64M --mode store")
        for line, code, text in (
                (SERVE + " --memory 500T", 2, "--memory 500T: "),
                (SERVE + " --link-rate 5", 2, "--link-rate"),
                (MEMCACHED + " -m 16 -o ext_path=huge:100T", 71, "-m 16 is too small"),
                (MEMCACHED + " -M -o ext_path=a:48M,ext_path=b:48M", 71, "2 drives of 48M")):
            self.assertIn(text, self.goblin(line, code))

    def test_the_memory_that_they_name_suffices(self):
        line = SERVE + " --store-size 24G --segment 1M --memory "
        message = self.goblin(line + "16M", 2)
        self.assertIn("--memory 16M is too small", message)
        with self.server(line + message.split("limit to ")[1].split(",")[0]):
            pass


class CheckConfig(Case):
    def check(self, line, code=0):
        def snapshot():
            return {path: path.lstat().st_mtime_ns for path in pathlib.Path().rglob("*")
                    if path.name != "tmp"}
        before = snapshot()
        message = self.goblin(line + " --check-config", code)
        self.assertEqual(snapshot(), before)
        return message

    def test_it_fails_as_the_start_does(self):
        write("file", "")
        os.mkdir("empty")
        os.symlink("absent/file", "dangling")
        self.goblin("init wide --size 24G --segment 1M")
        taken = self.enterContext(socket.create_server(("127.0.0.1", 0))).getsockname()[1]
        self.enterContext(socket.create_server("taken", family=socket.AF_UNIX))
        free = self.enterContext(reserved_port())
        for more, code, text in (
                (f"--admin {taken}", 3, "in use"),
                (f"--admin {free} --memcache localhost:{free}", 3, "in use"),
                ("--admin unix:taken", 3, "in use"),
                ("--admin unix:file", 3, "in use"),
                ("--admin unix:twice --memcache unix:./twice", 3, "in use"),
                ("--log-file dangling", 3, "--log-file"),
                ("--log-file taken", 3, "--log-file"),
                ("--log-file=", 3, "No such file"),
                ("--pid-file " + "p" * 254, 3, "too long"),
                ("--store dangling", 3, "dangling"),
                ("--store empty --log-file empty/log", 3, "empty"),
                ("--store c --pid-file c", 3, "Is a directory"),
                ("--store a,./a", 3, "a: "),
                ("--store b --store-size 100T --memory 16M", 2, "--memory 16M"),
                ("--store wide --store-size 24G --memory 16M", 2, "--memory 16M")):
            with self.subTest(more):
                self.assertIn(text, self.check(f"{SERVE} {more}", code))
                self.assertIn(text, self.goblin(f"{SERVE} {more}", code))

    def test_it_reads_a_closed_store(self):
        self.goblin("init store --size 32M --mode store")
        self.goblin("put store k -")
        self.check(SERVE)
        os.remove("store/STATE")
        os.mkdir("store/STATE")
        self.assertIn("STATE", self.check(SERVE, 3))
        self.goblin(SERVE, 3)

    def test_the_segment_files_must_be_writable(self):
        self.goblin("init store --size 32M")
        self.goblin("put store k -")
        next(pathlib.Path("store").glob("*.seg")).chmod(0o400)
        plain = ["setpriv", "--bounding-set=-dac_override"] if os.getuid() == 0 else []
        result = subprocess.run([*plain, GOBLIN, *SERVE.split(), "--check-config"],
                                capture_output=True, text=True, timeout=60, check=False)
        self.assertEqual(result.returncode, 3, result.stderr)
        self.assertIn(".seg", result.stderr)

    def test_a_cache_must_fit_to_become_a_store(self):
        write("value", "x" * 10_000_000)
        self.goblin("init store --size 32M")
        self.goblin("put store k value")
        self.check(SERVE + " --store-mode store")
        self.assertIn("do not fit", self.check(SERVE + " --store-mode store --store-size 8M", 3))

    def test_a_pid_file_may_be_in_a_directory_that_the_start_creates(self):
        self.check(SERVE + " --store new/store --pid-file new/pid")

    def test_it_passes_while_the_server_runs(self):
        taken = self.enterContext(socket.create_server(("127.0.0.1", 0))).getsockname()[1]
        line = (f"{SERVE} --admin {self.enterContext(reserved_port())} --memcache unix:./socket "
                "--store-size 7G --segment 1M --lanes 16 --pid-file store/pid")
        self.check(line + " --store-size 1G")
        with self.server(line) as server:
            for more, code in (("", 0), ("--store-size 1G", 0), ("--store other --store-size 1G", 0),
                               (f"--store-size 1G --admin {taken}", 3), ("--memory 16M --network-memory 8M", 2)):
                self.goblin(f"{line} {more} --check-config", code)
            self.assertEqual(request(server.ports["admin"], "GET", "/readyz").status, 200)
            self.assertTrue(os.path.exists("socket"))
