"""A mock of one S3 bucket, which checks signatures with botocore, and clients for it."""
import hashlib
import hmac
import io
import os
import re
import xml.etree.ElementTree
from urllib.parse import parse_qsl, unquote

import boto3
from botocore.auth import SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.config import Config
from botocore.credentials import Credentials

REGION = "eu-north-1"
KEYS = {"ann": Credentials("ann", "dummy-secret-1"), "bob": Credentials("bob", "dummy-secret-2", "dummy/token+2"),
        "cy": Credentials("cy", "dummy-secret-3")}


def isolate(home):
    """Leaves clients no credentials but the test's, and no other host to ask."""
    for name in list(os.environ):
        if name.startswith(("AWS_", "RCLONE_")) or name.lower().endswith("_proxy"):
            del os.environ[name]
    os.environ.update(HOME=home, AWS_EC2_METADATA_DISABLED="true", AWS_DEFAULT_REGION=REGION,
                      AWS_ACCESS_KEY_ID="ann", AWS_SECRET_ACCESS_KEY=KEYS["ann"].secret_key)


def client(port, key, version="s3v4"):
    return boto3.client("s3", endpoint_url=f"http://127.0.0.1:{port}", aws_access_key_id=key.access_key,
                        aws_secret_access_key=key.secret_key, aws_session_token=key.token,
                        config=Config(signature_version=version, retries={"total_max_attempts": 1}))


def digest(data):
    return hashlib.sha256(data).hexdigest()


class Signer(SigV4Auth):
    """Signs exactly the given headers, and then the chunks that follow."""

    def __init__(self, user, method, target, fields):
        super().__init__(KEYS[user], "s3", REGION)
        self.request = AWSRequest(method, f"http://{fields['host']}{target}", fields)
        self.request.context["timestamp"] = fields["x-amz-date"]
        self.last = self.signature(self.string_to_sign(self.request, self.canonical_request(self.request)), self.request)
        self.authorization = (f"AWS4-HMAC-SHA256 Credential={self.scope(self.request)}, "
                              f"SignedHeaders={';'.join(sorted(fields))}, Signature={self.last}")

    def _normalize_url_path(self, path):
        return path

    def follow(self, kind, *hashes):
        lines = [f"AWS4-HMAC-SHA256-{kind}", self.request.context["timestamp"],
                 self.credential_scope(self.request), self.last, *hashes]
        self.last = self.signature("\n".join(lines), self.request)
        return self.last.encode()

    def encode(self, pieces, trailer):
        body = b"".join(b"%x;chunk-signature=%s\r\n%s\r\n" % (
            len(piece), self.follow("PAYLOAD", digest(b""), digest(piece)), piece) for piece in [*pieces, b""])
        if trailer:
            signature = self.follow("TRAILER", digest(trailer + b"\n"))
            body = body[:-2] + b"%s\r\nx-amz-trailer-signature:%s\r\n\r\n" % (trailer, signature)
        return body


def decode_chunks(body):
    stream, pieces = io.BytesIO(body), []
    while size := int(stream.readline().split(b";")[0], 16):
        pieces.append(stream.read(size + 2)[:-2])
    return pieces, stream.readline().strip()


class Bucket:
    def __init__(self):
        self.objects, self.owners, self.parts = {}, {}, []
        self.lines = ["Last-Modified: Mon, 01 Jan 2024 00:00:00 GMT"]
        self.sent = 0
        self.before_completion = lambda: None

    @staticmethod
    def verify(o, body):
        """The user and the decoded body; no user if anything is wrong."""
        claim = re.search(r"Credential=(\w+)/.*SignedHeaders=([^,]+)", o.headers["Authorization"] or "")
        if not claim:
            return None, body
        names = {*claim[2].split(";"), *(n.lower() for n in o.headers if n.lower().startswith("x-amz-"))}
        fields = {**{name: o.headers[name] for name in names}, "host": f"127.0.0.1:{o.server.server_port}"}
        signer, payload = Signer(claim[1], o.command, o.target, fields), fields["x-amz-content-sha256"]
        good = payload in ("UNSIGNED-PAYLOAD", digest(body))
        if payload.startswith("STREAMING"):
            pieces, trailer = decode_chunks(body)
            good, body = "UNSIGNED" in payload or signer.encode(pieces, trailer) == body, b"".join(pieces)
        good = good and hmac.compare_digest(signer.authorization, o.headers["Authorization"])
        return claim[1] if good and o.headers["x-amz-security-token"] == KEYS[claim[1]].token else None, body

    def answer(self, o):
        path, _, query = o.target.partition("?")
        key = unquote(path)[len("/bucket/"):]
        user, body = self.verify(o, o.body())
        if key != "public" and (user is None or self.owners.get(key, user) != user):
            self.refuse(o, 403, "AccessDenied")
        elif o.command not in ("GET", "HEAD"):
            self.write(o, key, dict(parse_qsl(query, keep_blank_values=True)), body)
        elif key not in self.objects:
            self.refuse(o, 404, "NoSuchKey")
        elif key == "sealed" and not o.headers["x-amz-server-side-encryption-customer-key"]:
            self.refuse(o, 400, "InvalidRequest")
        else:
            etag = f'"{digest(self.objects[key])}"'
            same = o.headers["If-None-Match"] == etag
            self.sent += o.command == "GET" and not same
            o.reply(b"" if same else self.objects[key], f"ETag: {etag}", "Accept-Ranges: bytes", *self.lines,
                    status=304 if same else 200, control=None)

    @staticmethod
    def refuse(o, status, code):
        o.reply(f"<Error><Code>{code}</Code></Error>".encode(), status=status)

    def write(self, o, key, query, body):
        result = b"<Result><UploadId>1</UploadId></Result>"
        if "partNumber" in query:
            self.parts.append(body)
        elif "uploadId" in query:
            o.head(200, 2 + len(result))
            o.wfile.write(b"  ")
            self.before_completion()
            self.objects[key] = b"".join(self.parts)
            o.wfile.write(result)
            return
        elif "delete" in query:
            for element in xml.etree.ElementTree.fromstring(body).findall(".//{*}Key"):
                self.objects.pop(element.text, None)
        elif o.command == "DELETE":
            del self.objects[key]
        elif o.command == "PUT":
            source = o.headers["x-amz-copy-source"]
            self.objects[key] = self.objects[source.split("/", 1)[1]] if source else body
        o.reply(result if o.command == "POST" or o.headers["x-amz-copy-source"] else b"")
