"""A client of the web console, through `kubectl port-forward` or the console's Service."""

import base64
import contextlib
import http.client
import json
import re
import socket
import ssl
import subprocess
from collections.abc import Iterator

from .cluster import Cluster
from .kubectl import is_ready
from .waiting import eventually

PORT = 9480


class Console:
    """One browser. With `host`, it uses HTTPS and verifies that name with the CA that the operator publishes."""

    def __init__(self, cluster: Cluster, address: tuple[str, int], host: str | None) -> None:
        self.namespace, self.address, self.host = cluster.namespace, address, host or "localhost"
        self.headers = {"Content-Type": "application/json", "X-Ottla-Console": "1"}
        self.tls = None
        if host:
            bundles = self.namespace.get("configmap", f"{cluster.name}-ca")["data"]
            self.tls = ssl.create_default_context(cadata=bundles["console.ca.crt"])

    def request(self, path: str, **form: str) -> tuple[int, str]:
        """Gets a page or posts a form, and returns the status and the body."""
        with contextlib.closing(http.client.HTTPConnection(self.host, self.address[1])) as connection:
            connection.sock = socket.create_connection(self.address, timeout=30)
            if self.tls:
                connection.sock = self.tls.wrap_socket(connection.sock, server_hostname=self.host)
            connection.request("POST" if form else "GET", path, json.dumps(form) if form else None, self.headers)
            response = connection.getresponse()
            if cookie := response.getheader("Set-Cookie"):
                self.headers["Cookie"] = cookie.partition(";")[0]
            return response.status, response.read().decode()

    def page(self, path: str) -> str:
        status, body = self.request(path)
        assert status == 200, (status, body)
        return body

    def log_in(self, user: str) -> None:
        """Logs in with the Secret of a User, once the broker has its password."""
        eventually(lambda: is_ready(self.namespace.get("users.ottla.dev", user)), what=f"User {user} is ready")
        password = base64.b64decode(self.namespace.get("secret", user)["data"]["password"]).decode()
        eventually(lambda: self.request("/login", user=user, password=password)[0] == 200, what="the login")

    def is_marked(self, path: str, resource: str) -> bool:
        return f'Managed by {self.namespace.name}/{resource}"' in self.page(path)


def through_service(cluster: Cluster, host: str) -> Console:
    service = cluster.namespace.get("service", f"{cluster.name}-console")
    return Console(cluster, (service["spec"]["clusterIP"], PORT), host)


@contextlib.contextmanager
def forwarded(cluster: Cluster, broker: int = 0, host: str | None = None) -> Iterator[Console]:
    command = ["kubectl", "-n", cluster.namespace.name, "port-forward", f"{cluster.name}-{broker}", f":{PORT}"]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as process:
        try:
            assert process.stdout
            found = re.search(r"127\.0\.0\.1:(\d+)", process.stdout.readline())
            assert found, "kubectl forwards no port"
            yield Console(cluster, ("127.0.0.1", int(found[1])), host)
        finally:
            process.kill()
