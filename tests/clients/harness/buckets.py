"""Real object stores on this machine, and a proxy that makes them slow or faulty.

Every store has a local endpoint and static keys, so that no client looks for a cloud's metadata service.
"""

import contextlib
import http.client
import http.server
import io
import os
import shutil
import signal
import subprocess
import threading
import time
import uuid
from pathlib import Path

import minio
import urllib3

from .brokers import die_with_parent, free_ports
from .waiting import eventually

ACCESS_KEY = "test-access-key"
SECRET_KEY = "test-secret-key"


def write_credentials(folder, variables):
    folder.mkdir(exist_ok=True)
    for name, value in variables.items():
        (folder / name).write_text(f"{value}\n")
    return folder


class Server:
    """The process of a store, with its files in `folder`."""

    def __init__(self, folder, host="127.0.0.1"):
        self.folder = Path(folder)
        self.host = host
        self.ports = free_ports(8)
        self.address = f"{host}:{self.ports[0]}"
        self.process = None

    def launch(self, command, environment=None):
        with open(self.folder / "server.log", "ab") as log:
            self.process = subprocess.Popen(
                list(map(str, command)),
                env={"PATH": os.environ["PATH"], "HOME": str(self.folder), **(environment or {})},
                cwd=self.folder,
                stdout=log,
                stderr=log,
                start_new_session=True,
                preexec_fn=die_with_parent,
            )

    def kill(self):
        with contextlib.suppress(ProcessLookupError):
            os.killpg(self.process.pid, signal.SIGKILL)
        self.process.wait()

    def __enter__(self):
        self.start()
        return self

    def __exit__(self, *_):
        self.kill()
        shutil.rmtree(self.folder / "data", ignore_errors=True)


class Minio(Server):
    """With an `authority` and its `certificate` for the server, it serves HTTPS."""

    def __init__(self, folder, host="127.0.0.1", authority=None, certificate=None):
        super().__init__(folder, host)
        self.ca_file = authority and str(authority.certificate)
        self.endpoint = f"{'https' if authority else 'http'}://{self.address}"
        self.credentials = write_credentials(
            self.folder / "credentials", {"AWS_ACCESS_KEY_ID": ACCESS_KEY, "AWS_SECRET_ACCESS_KEY": SECRET_KEY}
        )
        (self.folder / "certs").mkdir()
        if certificate:
            shutil.copy(certificate.certificate, self.folder / "certs/public.crt")
            shutil.copy(certificate.key, self.folder / "certs/private.key")
        self.client = minio.Minio(
            endpoint=self.address,
            access_key=ACCESS_KEY,
            secret_key=SECRET_KEY,
            secure=bool(authority),
            region="us-east-1",
            http_client=urllib3.PoolManager(
                ca_certs=self.ca_file, timeout=30, retries=urllib3.Retry(1, respect_retry_after_header=False)
            ),
        )

    def start(self):
        environment = {
            "MINIO_ROOT_USER": ACCESS_KEY,
            "MINIO_ROOT_PASSWORD": SECRET_KEY,
            "MINIO_UPDATE": "off",
            "MINIO_BROWSER": "off",
        }
        self.launch(
            [os.environ["OTTLA_TEST_MINIO"], "server", "--address", self.address, "-S", "certs", "data"], environment
        )
        eventually(self.responds, 60)

    def responds(self):
        with contextlib.suppress(urllib3.exceptions.HTTPError, minio.error.MinioException):
            self.client.list_buckets()
            return True
        return False

    def new_bucket(self):
        bucket = S3Bucket(self, f"b{uuid.uuid4().hex[:12]}")
        bucket.create()
        return bucket


class S3Bucket:
    def __init__(self, server, name):
        self.server = server
        self.name = name
        self.url = f"s3://{name}/some/prefix"

    def settings(self, endpoint=None):
        """The settings of a broker that uses this bucket."""
        ca_file = self.server.ca_file
        return {
            "ottla.tier.url": self.url,
            "ottla.tier.endpoint": endpoint or self.server.endpoint,
            "ottla.tier.credentials.dir": self.server.credentials,
            **({"ottla.tier.ca.file": ca_file} if ca_file else {"ottla.tier.allow.http": "true"}),
        }

    def create(self):
        self.server.client.make_bucket(bucket_name=self.name)

    def delete(self):
        for name in self.names():
            self.remove(name)
        self.server.client.remove_bucket(bucket_name=self.name)

    def names(self, part=""):
        """The sorted names that contain `part`."""
        listed = self.server.client.list_objects(bucket_name=self.name, recursive=True)
        return sorted(item.object_name for item in listed if part in item.object_name)

    def read(self, name):
        return self.server.client.get_object(bucket_name=self.name, object_name=name).data

    def write(self, name, data):
        self.server.client.put_object(bucket_name=self.name, object_name=name, data=io.BytesIO(data), length=len(data))

    def damage(self, name):
        """The object keeps its size, so only a download shows the damage."""
        self.write(name, bytes(len(self.read(name))))

    def remove(self, name):
        self.server.client.remove_object(bucket_name=self.name, object_name=name)


class Proxy(http.server.ThreadingHTTPServer):
    """Forwards plain HTTP to a store, and records the method and the path of each request.

    `intercept(request)` may block, change the request's `headers` or `body`, or return the status of an error,
    alone or with its code.
    `loses_response(request)` says whether to close the connection after the store has handled the request.
    """

    request_queue_size = 128

    def __init__(self, target, delay=0.0):
        super().__init__(("127.0.0.1", 0), _Request)
        self.target = target
        self.delay = delay
        self.endpoint = f"http://127.0.0.1:{self.server_port}"
        self.requests = []
        self.intercept = lambda request: None
        self.loses_response = lambda request: False
        threading.Thread(target=self.serve_forever, args=(0.05,), daemon=True).start()

    def __exit__(self, *_):
        self.shutdown()
        self.server_close()

    def handle_error(self, *_):
        """Brokers and stores are killed in the middle of requests."""

    def count(self, methods, part=""):
        return sum(method in methods.split() and part in path for method, path in list(self.requests))

    @contextlib.contextmanager
    def intercepting(self, intercept):
        self.intercept = intercept
        try:
            yield
        finally:
            self.intercept = lambda request: None

    def failing(self, status=503):
        return self.intercepting(lambda request: status)

    @contextlib.contextmanager
    def holding(self, is_held=lambda request: True):
        """Yields the paths of the requests that wait. They reach the store after the block."""
        released = threading.Event()
        held = []

        def hold(request):
            if is_held(request):
                held.append(request.path)
                released.wait()

        try:
            with self.intercepting(hold):
                yield held
        finally:
            released.set()


class _Request(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def forward(self):
        proxy = self.server
        self.body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        proxy.requests.append((self.command, self.path))
        time.sleep(proxy.delay)
        if status := proxy.intercept(self):
            status, code = status if isinstance(status, tuple) else (status, "Injected")
            # S3 also repeats parts of the request in its errors.
            error = f"<Error><Code>{code}</Code><Request>{self.headers['Authorization']}</Request></Error>"
            self.respond(status, [("ETag", '"0"')], error.encode())
            return
        with contextlib.closing(http.client.HTTPConnection(proxy.target, timeout=60)) as store:
            store.request(self.command, self.path, self.body, dict(self.headers))
            response = store.getresponse()
            body = response.read()
        if proxy.loses_response(self):
            self.close_connection = True
        else:
            self.respond(response.status, response.getheaders(), body)

    do_GET = do_PUT = do_POST = do_DELETE = forward

    def respond(self, status, headers, body):
        self.send_response_only(status)
        for name, value in headers:
            if name.lower() not in ("content-length", "transfer-encoding", "connection"):
                self.send_header(name, value)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)
