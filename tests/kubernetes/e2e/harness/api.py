"""Reads from the API server through one `kubectl proxy`, because starting kubectl for every poll keeps a CPU busy."""

import atexit
import functools
import http.client
import socket
import subprocess
import tempfile
import urllib.parse

# The API group and the plural of each kind that tests poll.
RESOURCES = {
    name: (group, plural)
    for group, plural, *names in [
        ("api/v1", "configmaps", "configmap"),
        ("api/v1", "persistentvolumeclaims", "pvc"),
        ("api/v1", "pods", "pod"),
        ("api/v1", "secrets", "secret"),
        ("api/v1", "services", "service"),
        ("apis/batch/v1", "jobs", "job"),
        ("apis/ottla.dev/v1", "clusters", "cluster"),
        ("apis/ottla.dev/v1", "topics", "topic"),
    ]
    for name in (plural, *names)
}


class Refused(LookupError):
    """A request or a kubectl command failed. The message is its error output."""


class NotFound(Refused):
    """The object, or the definition of its kind, does not exist."""


@functools.cache
def _proxy() -> str:
    """Starts the proxy on a socket that only this user can reach, and returns the path of the socket."""
    folder = tempfile.TemporaryDirectory(prefix="ottla-proxy-")
    path = f"{folder.name}/socket"
    process = subprocess.Popen(["kubectl", "proxy", f"--unix-socket={path}"], stdout=subprocess.PIPE,
                               stderr=subprocess.DEVNULL, text=True)
    atexit.register(folder.cleanup)
    atexit.register(process.kill)
    assert process.stdout and "Starting to serve" in process.stdout.readline(), "kubectl proxy did not start"
    return path


def stream(path: str, timeout: float | None = 60, **query: object) -> http.client.HTTPResponse:
    """Sends a GET request and returns the unread response. Parameters that are None are left out."""
    connection = http.client.HTTPConnection("localhost")
    connection.sock = socket.socket(socket.AF_UNIX)
    connection.sock.settimeout(timeout)
    connection.sock.connect(_proxy())
    parameters = urllib.parse.urlencode({key: value for key, value in query.items() if value is not None})
    connection.request("GET", f"{path}?{parameters}", headers={"Connection": "close"})
    response = connection.getresponse()
    if response.status != http.HTTPStatus.OK:
        error = NotFound if response.status == http.HTTPStatus.NOT_FOUND else Refused
        with response:
            raise error(f"GET {path}: {response.status} {response.read().decode()}")
    return response


def read(path: str, **query: object) -> str:
    """Returns the body of the response to a GET request."""
    with stream(path, **query) as response:
        return response.read().decode(errors="replace")


def path_of(namespace: str, kind: str, name: str | None = None) -> str:
    """The path of an object of one of the `RESOURCES`, or of their list."""
    group, plural = RESOURCES[kind]
    return f"/{group}/namespaces/{namespace}/{plural}" + (f"/{name}" if name else "")
