"""The further object stores of the long tests."""

import base64
import contextlib
import hmac
import os
import uuid
from email.utils import formatdate
from xml.etree import ElementTree

import urllib3

from .buckets import ACCESS_KEY, SECRET_KEY, Minio, Server, write_credentials
from .waiting import eventually

ACCOUNT = "testaccount"
ACCOUNT_KEY = base64.b64encode(SECRET_KEY.encode()).decode()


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
