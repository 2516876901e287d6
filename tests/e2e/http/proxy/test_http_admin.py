"""The admin listener, the drain delay, entity tags, and other protocols' clients at the store."""
import base64
import json
import os
import socket
import subprocess
import threading
import urllib.parse
import xml.etree.ElementTree as xml

from rig import Handler, Origin
from servers import Servers, ask, until
from testbed import skip_part

HTTP, ADMIN = ("--http", "127.0.0.1:0"), ("--admin", "0")
READ, WRITE = "a-token-that-may-read", "a:token-that-may-write"
SIGNED = {"Authorization": "AWS4-HMAC-SHA256 Credential=made-up"}


def basic(password):
    return {"Authorization": "Basic " + base64.b64encode(b"ci:" + password.encode()).decode()}


def put(port, target, body=b"v", fields=None):
    response = ask(port, target, fields, "PUT", body)
    assert response.status in (201, 204), response.status
    return response.getheader("ETag")


def listing(port, query="", fields=None):
    return json.loads(ask(port, "/?" + query, fields).body)


def keys(port, fields=None):
    return [entry["key"] for entry in listing(port, "", fields)["objects"]]


def purge(port, fields=None, method="POST", **what):
    response = ask(port, "/purge?" + urllib.parse.urlencode(what), fields, method)
    assert response.status == 200, (response.status, response.body)
    return json.loads(response.body)["removed"]


class Case(Servers):
    def tokens(self, *more):
        with open(self.work + "/tokens", "w", encoding="ascii") as file:
            file.write("\n".join((f"read {READ}", f"write {WRITE}", *more, "")))
        return "--http-tokens", "tokens"

    def origin(self, answer):
        origin = Origin(("127.0.0.1", 0), Handler)
        self.seen = origin.seen = []
        origin.answer = answer
        threading.Thread(target=origin.serve_forever, args=(0.01,), daemon=True).start()
        self.addCleanup(origin.server_close)
        self.addCleanup(origin.shutdown)
        return f"http://127.0.0.1:{origin.server_port}"

    def fill(self, port, target, fields=None):
        self.assertEqual(ask(port, target, fields).status, 200)
        until(lambda: self.is_cached(port, target, fields))

    def is_cached(self, port, target, fields=None):
        only = {**(fields or {}), "Cache-Control": "only-if-cached"}
        return ask(port, target, only, "HEAD").status == 200


def varying(request):
    """Its answers have variants, and heads that lie apart."""
    request.reply(b"body", "Vary: Accept", "X-Long: " + "x" * 5000)


class Admin(Case):
    def test_beside_memcached_alone(self):
        server = self.serve("s", "--memcache", "127.0.0.1:0", *ADMIN, "--http-origins", "*")
        self.assertEqual(list(server.ports), ["memcache", "admin"])
        self.assertTrue(server.addresses["admin"].startswith("127.0.0.1:"))
        admin = server.ports["admin"]
        names = [f"p/{i}" + "x" * (i % 200) for i in range(700)] + ["p", "q"]
        with socket.create_connection(("127.0.0.1", server.ports["memcache"])) as client:
            client.sendall("".join(f"set {name} 0 0 1 noreply\r\nv\r\n" for name in names).encode()
                           + b"mn\r\n")
            self.assertEqual(client.recv(4), b"MN\r\n")
        for target in "/healthz", "/readyz", "/metrics", "/status":
            self.assertEqual(ask(admin, target).status, 200)
        self.assertIn(b"\ngoblin_server_has_origin 0\n", ask(admin, "/metrics").body)
        page = {"Origin": "http://other.example"}
        self.assertIsNone(ask(admin, "/", page).getheader("Access-Control-Allow-Origin"))
        for method, target, fields, status in (
                ("GET", "/q", {}, 404), ("PUT", "/q", {}, 404), ("DELETE", "/q", {}, 404),
                ("GET", "/?backup", {}, 400), ("PUT", "/?restore", {}, 405),
                ("GET", "/purge?url=/q", {}, 405), ("POST", "/purge?url=/q", page, 403),
                ("POST", "/purge", {}, 400), ("POST", "/purge?prefix=", {}, 400),
                ("POST", "/purge?url=q", {}, 400), ("POST", "/purge?url=/%zz", {}, 400),
                ("POST", "/purge?url=/q&prefix=/", {}, 400), ("POST", "/purge?prefix=/q?", {}, 400)):
            self.assertEqual(ask(admin, target, fields, method).status, status, (method, target))
        self.assertEqual(purge(admin, url="/"), 0)
        self.assertEqual(purge(admin, prefix="/" + "x" * 5000), 0)
        self.assertEqual(purge(admin, prefix="/p/"), 700)
        self.assertEqual(keys(admin), ["p", "q"])
        self.assertEqual(purge(admin, method="DELETE", url="http://any.example/%70"), 1)
        self.assertEqual(purge(admin, method="PURGE", url="/p"), 0)
        self.assertEqual(keys(admin), ["q"])

    def test_follows_the_rules(self):
        ports = self.serve("s", *HTTP, *ADMIN, *self.tokens(), "--http-map", "a.example/=a/").ports
        put(ports["http"], "/k", fields={"Host": "a.example", **basic(WRITE)})
        self.assertEqual(ask(ports["admin"], "/", basic(WRITE)).status, 403)
        self.assertEqual(ask(ports["admin"], "/purge?url=/k", basic(WRITE), "POST").status, 404)
        self.assertEqual(purge(ports["admin"], basic(WRITE), url="http://a.example/k"), 1)

    def test_of_a_proxy(self):
        release = threading.Event()

        def answer(request):
            if request.target == "/slow":
                release.wait(60)
            varying(request)

        there = self.origin(answer)
        refused = subprocess.run([os.environ["GOBLIN"], "serve", "--store", "s", "--proxy", there,
                                  *HTTP, *self.tokens(), "--check-config"],
                                 cwd=self.work, capture_output=True, check=False)
        self.assertIn(b"without --admin", refused.stderr)
        server = self.serve("s", "--proxy", there, *HTTP, *ADMIN, *self.tokens(),
                            "--access-log", "log", "--log-format", "json")
        port, admin, may = server.ports["http"], server.ports["admin"], basic(WRITE)
        for target in "/d/a%20b?x=1&y=+", "/d/2", "/d/3", "/metrics":
            for accept in "ab":
                self.fill(port, target, {"Accept": accept, "X-Forwarded-For": '192.0.2.7, "x'})
        self.assertEqual(ask(port, "/s3", SIGNED, "DELETE").body, b"body")
        self.assertEqual(ask(admin, "/metrics").status, 401)
        self.assertIn(b"\ngoblin_server_has_origin 1\n", ask(admin, "/metrics", may).body)
        self.assertEqual(ask(admin, "/purge?prefix=/", None, "POST").status, 401)
        self.assertEqual(ask(admin, "/purge?prefix=/", basic(READ), "POST").status, 403)
        self.assertEqual(purge(admin, may, url="https://cache.example/d/a%20b?x=1&y=+"), 1)
        self.assertEqual([key for key in keys(admin, may) if key.startswith("/d/a")], [])
        self.assertEqual(purge(admin, may, prefix="/d/"), 2)
        self.assertEqual({key.split("\n")[0] for key in keys(admin, may)}, {"/metrics"})

        client = threading.Thread(target=ask, args=(port, "/slow"))
        client.start()
        until(lambda: self.seen[-1][1] == "/slow")
        self.assertEqual(purge(admin, may, prefix="/sl"), 0)
        release.set()
        client.join()
        self.fill(port, "/later")
        self.assertFalse(self.is_cached(port, "/slow"))

        ask(port, "/" + '"' * 4000, {"X-Forwarded-For": '"' * 2000 + ", 192.0.2.8"})
        server.stop()
        with open(self.work + "/log", encoding="ascii") as log:
            asked = {(line.get("forwarded_for", "")[-13:], line["target"][:20])
                     for line in map(json.loads, log)}
        self.assertIn(('192.0.2.7, "x', "/d/a%20b?x=1&y=+"), asked)
        self.assertIn(('"", 192.0.2.8', "/" + '"' * 19), asked)


class Cluster(Case):
    def test_admin_and_tags_of_twin_clusters(self):
        peer = f"127.0.0.1:{self.reserve_port()}"
        tags = set()
        for name in "one", "two":
            founded = subprocess.run(
                [os.environ["GOBLIN"], "cluster", "init", name, "--id", "1", "--member", "1=" + peer,
                 "--size", "128M", "--memory", "128M"], cwd=self.work, capture_output=True, check=False)
            if b"no cluster support" in founded.stderr:
                skip_part("clusters: this build has none")
                return
            self.assertEqual(founded.returncode, 0, founded.stderr)
            node = self.launch("--cluster", name, "--memory", "128M", "--peer-listen", peer,
                               *HTTP, *ADMIN)
            port, admin = node.ports["http"], node.ports["admin"]
            until(lambda admin=admin: ask(admin, "/readyz").status == 200)
            tags.add(put(port, "/p/1"))
            for target in "/p/2", "/q", "/r":
                put(port, target)
            self.assertEqual((purge(admin, prefix="/p/"), purge(admin, url="/q")), (2, 1))
            self.assertEqual(keys(admin), ["r"])
            self.assertEqual(ask(admin, "/_cluster").status, 200)
            self.assertEqual(ask(admin, "/_cluster/backup", None, "PUT").status, 404)
            node.stop()
        self.assertEqual(len(tags), 2)


class WithOrigin(Case):
    def test_listing_hides_fetched_queries(self):
        ports = self.serve("s", "--origin", self.origin(varying), *HTTP, *ADMIN,
                           *self.tokens("read anonymous")).ports
        port = ports["http"]
        self.fill(port, "/b?X-Amz-Signature=secret")
        self.fill(port, "/z?secret")
        for target in "/a", "/c?mine":
            put(port, target, fields=basic(WRITE))
        self.assertEqual(keys(port), ["a", "c?mine"])
        self.assertEqual(listing(port, "limit=1")["next"], "a")
        self.assertNotIn("next", listing(port, "limit=1&after=a"))
        self.assertEqual(listing(port, "prefix=z"), {"objects": []})
        self.assertIn("z?secret", keys(port, basic(READ)))
        self.assertEqual(ask(port, "/?X-Amz-Signature=1").status, 501)
        self.assertEqual(ask(port, "/a", SIGNED, "DELETE").status, 501)
        self.assertEqual(purge(ports["admin"], basic(WRITE), url="/%7a?secret"), 1)
        self.assertFalse(self.is_cached(port, "/z?secret"))


class Store(Case):
    def test_tags_are_a_stores_own_and_last(self):
        def tag_after(store):
            server = self.serve(store, *HTTP)
            port = server.ports["http"]
            old = ask(port, "/k").getheader("ETag")
            target = "/new" if old else "/k"
            new = put(port, target)
            self.assertEqual(ask(port, target).getheader("ETag"), new)
            self.assertEqual(listing(port)["objects"][-1]["etag"], new)
            server.stop()
            return old, new

        first = tag_after("one")[1]
        self.assertNotEqual(tag_after("two")[1], first)
        self.run_goblin("backup", "one", "backup")
        self.run_goblin("resize", "one", "--size", "128M")
        for copy in "three", "four":
            self.run_goblin("restore", "backup", copy)
        old, new = zip(*map(tag_after, ("one", "three", "four")))
        self.assertEqual(set(old), {first})
        versions = {int(tag[1:].split("-")[0], 16) for tag in new}
        self.assertEqual(len(versions), 3)
        self.assertGreater(min(versions), int(first[1:].split("-")[0], 16))

    def test_serves_during_the_drain_delay(self):
        server = self.serve("s", *HTTP, *ADMIN, "--drain-delay", "1h")
        port = server.ports["http"]
        put(port, "/k")
        until(lambda: ask(port, "/readyz").status == 200)
        server.terminate()
        until(lambda: ask(port, "/readyz").status == 503)
        self.assertEqual(ask(server.ports["admin"], "/readyz").status, 503)
        self.assertEqual(ask(port, "/healthz").status, 200)
        response = ask(port, "/k")
        self.assertEqual((response.body, response.getheader("Connection")), (b"v", "close"))

    def test_refuses_s3(self):
        port = self.serve("s", *HTTP).ports["http"]
        put(port, "/b/k")
        for fields, query in ((SIGNED, ""), ({"Authorization": "AWS id:signature"}, ""),
                              ({}, "?a&X-Amz-Signature=0"), ({}, "?AWSAccessKeyId=id&Signature=0")):
            for method in "GET", "PUT", "POST", "DELETE":
                response = ask(port, "/b/k" + query, fields, method)
                self.assertEqual(response.status, 501)
                self.assertEqual(xml.fromstring(response.body).findtext("Code"), "NotImplemented")
        self.assertEqual(ask(port, "/b/k?Signature=0").body, b"v")

    def test_basic_webdav_and_policy(self):
        port = self.serve("s", *HTTP, *self.tokens()).ports["http"]
        self.assertEqual(ask(port, "/k").headers.get_all("WWW-Authenticate"),
                         ['Bearer realm="goblin"', 'Basic realm="goblin"'])
        self.assertNotIn("Basic", ask(port, "/k", {"X-Requested-With": "fetch"}).getheader(
            "WWW-Authenticate"))
        for fields, status in ((basic(READ), 403), (basic(WRITE + "x"), 401), (basic(""), 401),
                               (basic("x" * 5000), 401), (basic(WRITE), 201)):
            self.assertEqual(ask(port, "/d/", fields, "MKCOL").status, status)
        put(port, "/d/<&>", b"12345", {**basic(WRITE), "Content-Security-Policy": "sandbox"})
        self.assertEqual(ask(port, "/d/<&>", basic(READ)).getheader("Content-Security-Policy"),
                         "sandbox")
        self.assertEqual(keys(port, basic(READ)), ["d/<&>"])

        def find(target, depth="0"):
            return ask(port, target, {**basic(READ), "Depth": depth}, "PROPFIND",
                       b'<propfind xmlns="DAV:"><allprop/></propfind>')

        self.assertEqual(find("/d/").status, 207)
        self.assertIsNotNone(xml.fromstring(find("/").body).find(".//{DAV:}collection"))
        found = xml.fromstring(find("/d/<&>").body)
        self.assertEqual(found.findtext(".//{DAV:}href"), "/d/%3C%26%3E")
        self.assertEqual(found.findtext(".//{DAV:}getcontentlength"), "5")
        self.assertEqual((find("/d/none").status, find("/d/", "1").status), (404, 403))
        self.assertEqual(ask(port, "/d/", None, "PROPFIND").status, 401)
        self.assertEqual(
            ask(port, "/d/", {**basic(READ), "Content-Length": "70000"}, "PROPFIND").status, 413)
