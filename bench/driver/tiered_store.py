"""A bucket of MinIO behind a relay that delays, limits and counts the requests."""

import contextlib
import subprocess
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any
from urllib.parse import urlsplit

from . import systems, traffic
from .traffic import Numbers

REQUEST_DELAY = "60ms"
MEMORY = {"ottla.memory.bytes": 512 << 20}


@dataclass(frozen=True)
class Store:
    bucket: Any
    relay: subprocess.Popen[str]
    relay_address: str

    def settings(self, is_delayed: bool = True) -> dict[str, object]:
        """For a broker without a backup. The short interval spares each set-up a wait for local retention."""
        endpoint = f"http://{self.relay_address}" if is_delayed else None
        own = {"remote.log.manager.task.interval.ms": 1000, "ottla.backup.enable": "false"}
        return {**self.bucket.settings(endpoint), **MEMORY, **own}

    def _ask_relay(self, *words: int) -> Numbers:
        print(*words, file=self.relay.stdin, flush=True)
        return dict(systems.next_report(self.relay))

    def limit(self, up_bytes_per_second: int, down_bytes_per_second: int) -> None:
        """A rate of 0 is unlimited."""
        self._ask_relay(up_bytes_per_second, down_bytes_per_second)

    @contextlib.contextmanager
    def counting(self) -> Iterator[Numbers]:
        """Yields the relay's counts of requests and bytes, which are filled in when the context ends."""
        counts: Numbers = {}
        before = self._ask_relay()
        yield counts
        counts |= {key: total - before[key] for key, total in self._ask_relay().items()}

    def objects(self) -> list[str]:
        return list(self.bucket.names("/objects/"))

    def download(self, connections: int) -> Numbers:
        """Gets the objects of all partitions through the relay, and returns the `bytes` and the `seconds`."""
        server = self.bucket.server
        flags = {"bootstrap": self.relay_address, "host_header": server.address, "consumers": connections}
        with traffic.started(None, mode="download", **flags) as client:
            assert client.stdin
            for name in self.objects():
                url = urlsplit(server.client.presigned_get_object(bucket_name=self.bucket.name, object_name=name))
                print(f"{url.path}?{url.query}", file=client.stdin)
            client.stdin.close()
            return dict(systems.next_report(client))


@contextlib.contextmanager
def running() -> Iterator[Store]:
    # The driver also runs in the console's Python environment, which has no client of MinIO.
    from harness.buckets import Minio

    with (
        Minio(systems.new_folder("minio")) as server,
        traffic.started(None, mode="relay", bootstrap=server.address, request_delay=REQUEST_DELAY) as relay,
    ):
        yield Store(server.new_bucket(), relay, systems.next_report(relay)["address"])
