"""Notices containers that exit unasked, which the kubelet would otherwise restart without a trace in any test."""

import contextlib
import http.client
import json
import queue
import signal
import threading
import time
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any

from . import api
from .nodes import EVER_STOPPED

# A panic aborts. PID 1 ignores its own SIGABRT, so the C library then ends it with an invalid instruction.
CRASH_CODES = {128 + number for number in (signal.SIGABRT, signal.SIGSEGV, signal.SIGILL, signal.SIGTRAP)}
SERVERS = {"broker", "operator"}
# The kubelet reports these reasons for containers that it lost, as it does after the failure of its node.
LOST = {"Unknown", "ContainerStatusUnknown"}


@dataclass(frozen=True)
class Exit:
    """The end of one run of a container."""

    namespace: str
    pod: str
    container: str
    code: int
    reason: str
    was_deleted: bool
    node: str

    @property
    def is_crash(self) -> bool:
        return self.code in CRASH_CODES or self.reason == "OOMKilled"

    @property
    def is_unasked(self) -> bool:
        # A stopped node reports its killed containers only after its return, which may be in a later test.
        died_with_node = self.reason in LOST or (self.node in EVER_STOPPED and self.code == 128 + signal.SIGKILL)
        # The pod of a start check has the broker's container, but runs a short command in it.
        is_passed_check = self.pod.endswith("-start-check") and self.code == 0
        is_server = self.container in SERVERS and not is_passed_check
        return self.is_crash or (is_server and not self.was_deleted and not died_with_node)


def exits_of(pod: dict[str, Any]) -> Iterator[tuple[tuple[str, ...], Exit]]:
    """Yields the exits in the status of a pod, each with a key that identifies it in later statuses."""
    metadata, status = pod["metadata"], pod.get("status", {})
    for container in status.get("initContainerStatuses", []) + status.get("containerStatuses", []):
        for state in (container.get("lastState", {}), container.get("state", {})):
            if ended := state.get("terminated"):
                key = (metadata["uid"], container["name"], ended.get("containerID", ""))
                yield key, Exit(metadata["namespace"], metadata["name"], container["name"], ended["exitCode"],
                                ended.get("reason", ""), "deletionTimestamp" in metadata, pod["spec"].get("nodeName"))


class ExitWatch:
    """Watches the pods of `namespaces`, a set that may grow, for as long as the process runs."""

    def __init__(self, namespaces: set[str]) -> None:
        self._namespaces = namespaces
        self._seen: set[tuple[str, ...]] = set()
        self._unasked: queue.SimpleQueue[Exit] = queue.SimpleQueue()
        # Opening the first watch here reports a missing permission, and starts the proxy on this thread.
        self._watch = self._open()
        self._thread = threading.Thread(target=self._run, daemon=True)
        self._thread.start()

    def take(self) -> list[Exit]:
        """Returns the unasked exits since the last call."""
        assert self._thread.is_alive(), "the watch of pods has failed"
        return [self._unasked.get() for _ in range(self._unasked.qsize())]

    @staticmethod
    def _open() -> http.client.HTTPResponse:
        return api.stream("/api/v1/pods", timeout=None, watch="true")

    def _run(self) -> None:
        while True:
            with contextlib.suppress(OSError, http.client.HTTPException, api.Refused):
                # A new watch begins with the current state of every pod, which includes its last exit.
                if self._watch.closed:
                    self._watch = self._open()
                with self._watch as lines:
                    for line in lines:
                        self._note(json.loads(line)["object"])
            time.sleep(1)

    def _note(self, pod: dict[str, Any]) -> None:
        if pod["kind"] != "Pod" or pod["metadata"]["namespace"] not in self._namespaces:
            return
        for key, found in exits_of(pod):
            if key not in self._seen and found.is_unasked:
                self._unasked.put(found)
            self._seen.add(key)
