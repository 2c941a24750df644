"""The HTTP routes and metrics of a running program, and the Kafka API versions of a broker."""

import http.client
import re
from collections.abc import Iterator

from harness.brokers import Ottla

from . import Surface


def request(port: int, method: str, path: str, body: str | None = None) -> tuple[int, str, str]:
    """The status, the media type and the body of the response."""
    connection = http.client.HTTPConnection("127.0.0.1", port, timeout=30)
    try:
        connection.request(method, path, body)
        response = connection.getresponse()
        return response.status, response.headers.get_content_type(), response.read().decode()
    finally:
        connection.close()


def routes(port: int) -> Iterator[str]:
    """Tries each method on the paths that the response for `/` names."""
    for path in {"/", *re.findall(r"(?<!\S)/[\w/-]+", request(port, "GET", "/")[2])}:
        for method in ("GET", "HEAD", "PUT", "POST", "PATCH", "DELETE"):
            status, media_type, _ = request(port, method, path, "info" if method.startswith("P") else None)
            if status not in (404, 405):
                yield f"{method} {path}: {media_type}"


def api_versions(broker: Ottla) -> Surface:
    with broker.wire() as wire:
        ranges = wire.advertised().items()
    return Surface({f"key {key:02}: v{version:02}" for key, (low, high) in ranges for version in range(low, high + 1)})


class Metrics:
    """The union of several scrapes of one program."""

    def __init__(self, enumerated_labels: set[str]) -> None:
        # The values of these labels are recorded too, which requires that each always has a series.
        self.enumerated_labels = enumerated_labels
        self.entries: set[str] = set()
        self.families: set[str] = set()
        self.sampled: set[str] = set()

    def scrape(self, port: int) -> None:
        family = ""
        for line in request(port, "GET", "/metrics")[2].splitlines():
            if line.startswith("# TYPE "):
                family, kind = line.split()[2:]
                self.families.add(family)
                self.entries.add(f"{family}: {kind}")
            elif line and not line.startswith("#"):
                self.sampled.add(family)
                for label, value in re.findall(r'(\w+)="((?:\\.|[^"\\])*)"', line):
                    self.entries.add(f"{family}: label {label}")
                    if label in self.enumerated_labels:
                        self.entries.add(f"{family}: label {label}={value}")
