"""A real schema registry, and a server that answers as a test tells it."""

import contextlib
import http.server
import json
import os
import subprocess
import threading
import urllib.request

from harness.brokers import free_ports
from harness.waiting import eventually

START_SECONDS = 200


def _answers(url):
    with contextlib.suppress(OSError), urllib.request.urlopen(f"{url}/subjects", timeout=10):
        return True
    return False


@contextlib.contextmanager
def apicurio(folder):
    """Yields the URL of its API for Confluent's clients."""
    (port,) = free_ports(1)
    options = ["-Xmx256m", "-XX:TieredStopAtLevel=1", "-Dquarkus.http.host=127.0.0.1", f"-Dquarkus.http.port={port}"]
    command = ["java", *options, "-jar", os.environ["OTTLA_TEST_REGISTRY"]]
    url = f"http://127.0.0.1:{port}/apis/ccompat/v6"
    with (folder / "registry.log").open("w") as log, subprocess.Popen(command, stdout=log, stderr=log) as process:
        try:
            eventually(lambda: _answers(url), START_SECONDS)
            yield url
        finally:
            process.kill()


class _Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        self.server.requests.append(self.path)
        answer = self.server.answers.get(self.path, self.server.answers.get(self.path.partition("?subject=")[0]))
        status = 200 if answer else 404
        if isinstance(answer, int):
            status = answer
        if self.headers["Authorization"] != self.server.authorization:
            status = 401
        body = json.dumps(answer if status == 200 else {"error_code": status * 100 + 3}).encode()
        self.send_response(status)
        self.send_header("Content-Length", len(body))
        self.end_headers()
        with contextlib.suppress(OSError):
            self.wfile.write(body)

    def log_message(self, *_):
        pass


class Scripted(http.server.ThreadingHTTPServer):
    """Serves what a real registry would refuse to store. `answers` has the JSON or the status for each path.

    An id that has no answer for the subject in the request gets its answer without one.
    """

    def __init__(self, tls=None):
        super().__init__(("127.0.0.1", 0), _Handler)
        if tls:
            self.socket = tls.wrap_socket(self.socket, server_side=True)
        self.url = f"{'https' if tls else 'http'}://127.0.0.1:{self.server_port}"
        self.answers, self.requests, self.authorization = {}, [], None
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def __exit__(self, *_):
        self.shutdown()
        self.server_close()

    def add(self, schema, kind="AVRO", **fields):
        """Returns the prefix of the schema's records."""
        number = len(self.answers) + 1
        text = schema if isinstance(schema, str) else json.dumps(schema)
        self.answers[f"/schemas/ids/{number}"] = {"schema": text, "schemaType": kind, **fields}
        return prefix(number)


def prefix(number):
    return b"\0" + number.to_bytes(4, "big")
