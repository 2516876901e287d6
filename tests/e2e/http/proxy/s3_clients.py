"""--s3 with stock clients in front of MinIO, set up by the commands of docs/guide/s3.md."""
import os
import pathlib
import random
import re
import shlex
import socket
import socketserver
import subprocess
import threading
import time
import urllib.request

from s3_origin import KEYS, REGION, Signer, client, isolate
from servers import Servers, ask, until

DOCS = pathlib.Path(__file__).resolve().parents[4] / "docs/guide/s3.md"
HERE = pathlib.Path(__file__).resolve().parent
DATA = random.Random(1).randbytes(20_000_000)


def is_ready(port):
    try:
        return ask(port, "/minio/health/cluster").status == 200
    except OSError:
        return False


class Relay(socketserver.BaseRequestHandler):
    """Stands between the cache and MinIO, and counts all that MinIO sends."""

    def handle(self):
        with socket.create_connection(("127.0.0.1", self.server.target)) as minio:
            upstream = threading.Thread(target=self.copy, args=(self.request, minio, []))
            upstream.start()
            self.copy(minio, self.request, self.server.sizes)
            upstream.join()

    @staticmethod
    def copy(source, sink, sizes):
        try:
            while data := source.recv(1 << 20):
                sizes.append(len(data))
                sink.sendall(data)
            sink.shutdown(socket.SHUT_WR)
        except OSError:
            pass


class Clients(Servers):
    def start_minio(self):
        port = self.reserve_port()
        minio = subprocess.Popen(
            ["minio", "server", "--quiet", "--address", f"127.0.0.1:{port}", self.work + "/minio"],
            env={**os.environ, "MINIO_ROOT_USER": "ann", "MINIO_ROOT_PASSWORD": KEYS["ann"].secret_key,
                 "MINIO_SITE_REGION": REGION, "MINIO_BROWSER": "off", "MINIO_UPDATE": "off"})
        self.addCleanup(minio.wait)
        self.addCleanup(minio.kill)
        until(lambda: is_ready(port))
        return port

    def setUp(self):
        super().setUp()
        isolate(self.work)
        serve, self.recipe = re.findall(r"```sh\n(.*?)```", DOCS.read_text(), re.S)
        self.relay = socketserver.ThreadingTCPServer(("127.0.0.1", 0), Relay)
        self.relay.target, self.relay.sizes, self.relay.daemon_threads = self.start_minio(), [], True
        threading.Thread(target=self.relay.serve_forever, daemon=True).start()
        self.addCleanup(self.relay.shutdown)
        serve, count = re.subn(r"https://\S+", f"http://127.0.0.1:{self.relay.server_address[1]}", serve)
        self.assertEqual(count, 1)
        self.ports = self.launch(*shlex.split(serve.replace(":9000", ":0"))[2:], "--admin", "0").ports
        self.host = f"127.0.0.1:{self.ports['http']}"
        self.s3 = client(self.ports["http"], KEYS["ann"])
        self.tools = {
            "aws": f"aws --endpoint-url http://{self.host} s3",
            "s3cmd": f"s3cmd -c /dev/null --host {self.host} --host-bucket {self.host} --no-ssl --region {REGION}",
            "rclone": f"rclone -q --s3-provider Other --s3-endpoint http://{self.host} --s3-region {REGION} "
                      f"--s3-access-key-id ann --s3-secret-access-key {KEYS['ann'].secret_key} --s3-upload-cutoff 5M",
            "js": f"node --no-warnings {HERE}/s3_client.cjs http://localhost:{self.ports['http']}",
            "arrow": f"{os.environ['ARROW_PYTHON']} -B {HERE}/s3_parquet.py"}
        self.s3.create_bucket(Bucket="bucket")
        pathlib.Path(self.work, "data.parquet").write_bytes(DATA)

    def shell(self, commands):
        return subprocess.run(["bash", "-ec", commands], cwd=self.work, check=True, text=True,
                              stdout=subprocess.PIPE).stdout

    def fetched(self):
        return sum(self.relay.sizes)

    def exercise(self, tool, remote, put, get, copy, listing, remove):
        first, second = shlex.quote(f"{remote}/a=1/é +&.bin"), f"{remote}/second"
        self.shell(f"{tool} {put} data.parquet {first}; {tool} {copy} {first} {second}")
        for _ in range(2):
            before = self.fetched()
            self.shell(f"{tool} {get} {first} got; cmp data.parquet got; rm got")
        self.assertLess(self.fetched() - before, 10000, "the second read was not cached")
        self.shell(f"echo new >small; {tool} {put} small {first}; {tool} {get} {first} got; cmp small got")
        self.assertIn("second", self.shell(f"{tool} {listing} {remote}"))
        self.shell(f"{tool} {remove} {remote}")
        self.assertEqual(self.s3.list_objects_v2(Bucket="bucket")["KeyCount"], 0)

    def test_aws_cli(self):
        self.shell(self.recipe.replace("127.0.0.1:9000", self.host) + "cmp data.parquet copy.parquet")
        self.exercise(self.tools["aws"], "s3://bucket", "cp", "cp", "cp", "ls", "rm --recursive")

    def test_s3cmd(self):
        self.exercise(self.tools["s3cmd"], "s3://bucket", "put", "get", "cp", "ls", "del --recursive --force")

    def test_rclone(self):
        self.exercise(self.tools["rclone"], ":s3:bucket", "copyto", "copyto", "copyto", "ls", "delete")

    def test_the_javascript_sdk_writes_to_the_bucket_in_the_host_name(self):
        self.s3.create_bucket(Bucket="archive")
        self.s3.put_object(Bucket="archive", Key="report", Body=b"kept")
        self.shell(f"{self.tools['js']} put archive/report data.parquet")
        self.assertEqual(self.s3.get_object(Bucket="archive", Key="report")["Body"].read(), b"kept")
        self.assertTrue(self.s3.get_object(Bucket="bucket", Key="archive/report")["Body"].read() == DATA)

    def test_all_clients_together_fetch_each_object_once(self):
        self.shell(f"{self.tools['arrow']} write table")
        size = os.path.getsize(self.work + "/table")
        commands = ["{arrow} read http://{host} {key} table c1 c7", "{js} get {key} got; cmp table got",
                    "{aws} cp s3://bucket/{key} got; cmp table got", "{s3cmd} get s3://bucket/{key} got; cmp table got",
                    "{rclone} copyto :s3:bucket/{key} got; cmp table got", "{js} link {key} got; cmp table got"]
        for first in range(3):  # begins with a few ranges, with the whole, and with all ranges at once
            key = f"table-{first}"
            client(self.relay.target, KEYS["ann"]).upload_file(self.work + "/table", "bucket", key)
            counts = [self.fetched()]
            for command in commands[first:] + commands[:first]:
                self.shell("rm -f got; " + command.format(**self.tools, host=self.host, key=key))
                counts.append(self.fetched())
            self.s3.download_file("bucket", key, self.work + "/got")
            self.shell("cmp table got")
            print(f"{key}: {self.fetched() - counts[0]} bytes from the origin for {size}")
            if first == 0:  # the next run brings the pages between the holes again
                self.assertLess(counts[1] - counts[0], size / 2, "two columns cost most of the object")
                counts.pop(0)
            self.assertLess(self.fetched() - counts[0], size * 1.01, "the object was not fetched just once")

    def test_boto3_presigned_urls_and_signed_chunks(self):
        where = {"Bucket": "bucket", "Key": "k"}
        self.s3.upload_file(self.work + "/data.parquet", **where)
        self.assertTrue(self.s3.get_object(**where, Range="bytes=5-3000000")["Body"].read() == DATA[5:3000001])
        put = urllib.request.Request(self.s3.generate_presigned_url("put_object", where), b"new", method="PUT")
        with urllib.request.urlopen(put), urllib.request.urlopen(self.s3.generate_presigned_url("get_object", where)) as got:
            self.assertEqual(got.read(), b"new")
        fields = {"host": self.host, "x-amz-content-sha256": "STREAMING-AWS4-HMAC-SHA256-PAYLOAD",
                  "x-amz-date": time.strftime("%Y%m%dT%H%M%SZ", time.gmtime()), "x-amz-decoded-content-length": "70000"}
        signer = Signer("ann", "PUT", "/bucket/k", fields)
        ask(self.ports["http"], "/bucket/k", {**fields, "Authorization": signer.authorization}, "PUT",
            signer.encode([DATA[:65536], DATA[65536:70000]], b""))
        self.assertTrue(self.s3.get_object(**where)["Body"].read() == DATA[:70000])
