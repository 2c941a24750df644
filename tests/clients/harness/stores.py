"""The further object stores of the long tests."""

import base64
import contextlib
import functools
import hmac
import json
import os
import subprocess
import uuid
from email.utils import formatdate
from xml.etree import ElementTree

import urllib3

from .buckets import ACCESS_KEY, SECRET_KEY, Minio, Proxy, S3Bucket, Server, write_credentials
from .certificates import openssl
from .waiting import eventually

ACCOUNT = "testaccount"
ACCOUNT_KEY = base64.b64encode(SECRET_KEY.encode()).decode()
SERVICE_ACCOUNT = "broker@example.com"


class SeaweedFs(Minio):
    def start(self):
        (self.folder / "data").mkdir(exist_ok=True)
        names = [f"{part}.port{kind}" for part in ("s3", "master", "volume", "filer") for kind in ("", ".grpc")]
        options = {
            **dict(zip(names, self.ports, strict=True)),
            "dir": "data",
            "ip": self.host,
            "ip.bind": self.host,
            "s3": "true",
            "s3.port.iceberg": 0,
            "master.telemetry": "false",
            "master.volumeSizeLimitMB": 64,
            "volume.max": 30,
        }
        flags = [f"-{name}={value}" for name, value in options.items()]
        self.launch(
            [os.environ["OTTLA_TEST_SEAWEEDFS"], "server", *flags],
            {"AWS_ACCESS_KEY_ID": ACCESS_KEY, "AWS_SECRET_ACCESS_KEY": SECRET_KEY},
        )
        eventually(self.responds, 120)


class GoogleStandIn(Minio):
    """MinIO behind a proxy that translates the login and the precondition of Google's XML API, which resembles S3.

    This runs the broker's client for Google Cloud Storage, but shows nothing about that service.
    """

    def __enter__(self):
        self.key_file = self.folder / "account.key"
        openssl("genpkey", "-algorithm", "RSA", "-out", self.key_file)
        account = {"private_key": self.key_file.read_text(), "private_key_id": "1", "client_email": SERVICE_ACCOUNT}
        variables = {"GOOGLE_SERVICE_ACCOUNT_KEY": json.dumps(account, indent=2)}
        self.credentials = write_credentials(self.folder / "google", variables)
        self.proxy = Proxy(self.address)
        self.proxy.intercept = self.translate
        return super().__enter__()

    def __exit__(self, *_):
        self.proxy.__exit__()
        super().__exit__()

    def translate(self, request):
        if not is_signed(request.headers["Authorization"].removeprefix("Bearer "), self.key_file):
            return 401
        del request.headers["Authorization"]
        if request.headers["x-goog-if-generation-match"] == "0":
            request.headers["If-None-Match"] = "*"
        return None

    def new_bucket(self):
        name = super().new_bucket().name
        resources = [f"arn:aws:s3:::{name}", f"arn:aws:s3:::{name}/*"]
        public = {"Effect": "Allow", "Principal": {"AWS": ["*"]}, "Action": ["s3:*"], "Resource": resources}
        self.client.set_bucket_policy(name, json.dumps({"Version": "2012-10-17", "Statement": [public]}))
        return GoogleBucket(self, name)


@functools.cache
def is_signed(token, key_file):
    """True if `token` is a JWT of the service account. Its kind of signature is deterministic."""
    content, _, signature = token.rpartition(".")
    command = ["openssl", "dgst", "-sha256", "-sign", key_file]
    expected = subprocess.run(command, input=content.encode(), capture_output=True, check=True).stdout
    return signature == base64.urlsafe_b64encode(expected).decode().rstrip("=")


class GoogleBucket(S3Bucket):
    def settings(self):
        return super().settings(self.server.proxy.endpoint) | {"ottla.tier.url": f"gs://{self.name}/some/prefix"}


class Azurite(Server):
    def __init__(self, folder):
        super().__init__(folder)
        self.endpoint = f"http://{self.address}/{ACCOUNT}"
        self.credentials = write_credentials(self.folder / "credentials", {"AZURE_STORAGE_ACCOUNT_KEY": ACCOUNT_KEY})

    def start(self):
        flags = ["--blobHost", self.host, "--blobPort", self.ports[0], "--inMemoryPersistence", "--disableTelemetry"]
        self.launch([os.environ["OTTLA_TEST_AZURITE"], *flags], {"AZURITE_ACCOUNTS": f"{ACCOUNT}:{ACCOUNT_KEY}"})
        eventually(self.responds, 120)

    def responds(self):
        with contextlib.suppress(urllib3.exceptions.HTTPError):
            return self.request("GET", "", comp="list")
        return False

    def request(self, method, container, **query):
        """Signs a request without a body with the shared key."""
        headers = {"x-ms-date": formatdate(usegmt=True), "x-ms-version": "2023-11-03"}
        standard_headers = [""] * 11
        signed = [
            method,
            *standard_headers,
            *map(":".join, headers.items()),
            f"/{ACCOUNT}/{ACCOUNT}/{container}",
            *map(":".join, sorted(query.items())),
        ]
        signature = hmac.digest(SECRET_KEY.encode(), "\n".join(signed).encode(), "sha256")
        headers["Authorization"] = f"SharedKey {ACCOUNT}:{base64.b64encode(signature).decode()}"
        url = f"{self.endpoint}/{container}?{'&'.join(map('='.join, query.items()))}"
        response = urllib3.request(method, url, headers=headers, timeout=30)
        assert response.status < 300, response.data
        return response.data

    def new_bucket(self):
        name = f"b{uuid.uuid4().hex[:12]}"
        self.request("PUT", name, restype="container")
        return Container(self, name)


class Container:
    def __init__(self, server, name):
        self.server = server
        self.name = name

    def settings(self):
        return {
            "ottla.tier.url": f"az://{self.name}@{ACCOUNT}/some/prefix",
            "ottla.tier.endpoint": self.server.endpoint,
            "ottla.tier.credentials.dir": self.server.credentials,
            "ottla.tier.allow.http": "true",
        }

    def names(self, part=""):
        listed = ElementTree.fromstring(self.server.request("GET", self.name, restype="container", comp="list"))
        return sorted(name.text for name in listed.iter("Name") if part in name.text)
