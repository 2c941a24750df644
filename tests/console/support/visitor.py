"""Uses a console over HTTP, without a browser."""

import contextlib
import html
import http.client
import json
import re
import time
from typing import NamedTuple
from urllib.parse import urlencode

from .nodes import PASSWORD, PATIENCE

CHANGE_HEADERS = {"Content-Type": "application/json", "X-Ottla-Console": "1"}


def text_of(markup):
    return " ".join(html.unescape(re.sub("<[^>]*>", " ", markup)).split())


def wait_for_line(lines, field):
    """Returns the field of the next line that has it. A live tail sends other lines without end."""
    end = time.monotonic() + PATIENCE
    for line in lines:
        if field in line:
            return line[field]
        assert "error" not in line and time.monotonic() < end, line
    raise AssertionError(f"the search ended without {field}")


class Reply(NamedTuple):
    status: int
    headers: http.client.HTTPMessage
    body: str

    @property
    def text(self):
        return text_of(self.body)


class Visitor:
    """`source` is the visitor's address, and `tls` an SSLContext."""

    def __init__(self, node, cookie="", source="127.0.0.1", tls=None):
        self.node, self.cookie, self.source, self.tls = node, cookie, source, tls

    def at(self, node):
        return Visitor(node, self.cookie, self.source, self.tls)

    @contextlib.contextmanager
    def send(self, method, path, body=None, headers=None):
        kind = http.client.HTTPSConnection if self.tls else http.client.HTTPConnection
        options = {"timeout": PATIENCE, "source_address": (self.source, 0)}
        options |= {"context": self.tls} if self.tls else {}
        with contextlib.closing(kind("127.0.0.1", self.node.console_port, **options)) as connection:
            connection.request(method, path, body, {"Cookie": self.cookie, **(headers or {})})
            yield connection.getresponse()

    def request(self, method, path, body=None, headers=None):
        with self.send(method, path, body, headers) as response:
            return Reply(response.status, response.headers, response.read().decode(errors="replace"))

    def get(self, path, /, **query):
        return self.request("GET", f"{path}?{urlencode(query)}" if query else path)

    def post(self, path, /, **fields):
        body = json.dumps({name: str(value) for name, value in fields.items()})
        return self.request("POST", path, body, CHANGE_HEADERS)

    def log_in(self, user="admin", password=PASSWORD):
        reply = self.post("/login", user=user, password=password)
        assert reply.status == 200, reply.body
        self.cookie = reply.headers["set-cookie"].split(";")[0]
        return self

    def is_admitted(self):
        reply = self.get("/new-topic")
        assert reply.status in (200, 303), reply.text
        return reply.status == 200

    @contextlib.contextmanager
    def stream(self, topic, query):
        """Yields the lines of a search."""
        with self.send("GET", f"/topics/{topic}/search?{urlencode(query)}") as response:
            yield map(json.loads, response)

    @contextlib.contextmanager
    def tail(self, topic):
        with self.stream(topic, {"from": "live"}) as lines:
            wait_for_line(lines, "status")
            yield lines

    def search(self, topic, **query):
        """The last line of a search."""
        with self.stream(topic, query) as lines:
            return list(lines)[-1]
