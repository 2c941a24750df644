"""Runs the operator against an API server in memory, for its routes, metrics and exit codes.

The server has no pods, so the operator connects to no broker.
"""

import contextlib
import json
import re
import subprocess
import threading
from collections.abc import Iterator
from dataclasses import dataclass
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any

from harness.brokers import die_with_parent, free_ports
from harness.waiting import eventually

from . import Surface, endpoints, programs

# The series of these metrics need running brokers, so only their names are guarded.
UNSAMPLED = {"ottla_operator_roll_waiting"}

Json = dict[str, Any]


def resource(kind: str, name: str, spec: Json) -> tuple[str, Json]:
    metadata = {"name": name, "namespace": "test", "uid": f"{kind}-{name}", "generation": 1, "resourceVersion": "1"}
    body = {"apiVersion": "ottla.dev/v1", "kind": kind, "metadata": metadata, "spec": spec}
    return f"/apis/ottla.dev/v1/namespaces/test/{kind.lower()}s/{name}", body


class ApiServer(ThreadingHTTPServer):
    """Stores objects by path. Its watches report nothing, and it ignores selectors."""

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), _Handler)
        self.stopped = threading.Event()
        reference = {"clusterRef": {"name": "starting"}}
        self.objects = dict(
            [
                resource("Cluster", "starting", {"replicas": 1}),
                resource("Cluster", "hibernating", {"replicas": 1, "hibernate": True}),
                resource("Topic", "orders", reference),
                resource("User", "shop", {**reference, "authentication": {"type": "scram-sha-512"}}),
            ]
        )

    def handle_error(self, *_: object) -> None:
        """An operator that exits leaves requests unfinished."""


class _Handler(BaseHTTPRequestHandler):
    server: ApiServer

    def do_GET(self) -> None:
        path, _, query = self.path.partition("?")
        if "watch=true" in query:
            self.server.stopped.wait()
        elif path in self.server.objects:
            self.respond(200, self.server.objects[path])
        elif re.search(r"/namespaces/test/\w+$", path):
            found = [body for key, body in self.server.objects.copy().items() if key.startswith(f"{path}/")]
            self.respond(200, {"metadata": {"resourceVersion": "1"}, "items": found})
        else:
            self.respond(404, {"kind": "Status", "status": "Failure", "reason": "NotFound", "message": "", "code": 404})

    def write(self) -> None:
        body = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        path = self.path.partition("?")[0].removesuffix("/status")
        if self.command == "POST":
            path += f"/{body['metadata'].get('name')}"
        stored = self.server.objects.get(path, {})
        metadata = {"uid": path, "resourceVersion": "1", **stored.get("metadata", {}), **body.get("metadata", {})}
        self.server.objects[path] = {**stored, **body, "metadata": metadata}
        self.respond(200, self.server.objects[path])

    do_POST = do_PUT = do_PATCH = write

    def respond(self, status: int, body: Json) -> None:
        self.send_response(status)
        self.end_headers()
        self.wfile.write(json.dumps(body).encode())

    def log_message(self, *_: object, **__: object) -> None:
        """Requests are not logged."""


@dataclass
class Operator:
    process: subprocess.Popen[bytes]
    port: int
    log: Path
    kubeconfig: Path


@contextlib.contextmanager
def running(folder: Path, *flags: str) -> Iterator[Operator]:
    """Starts the operator, and fails unless it runs until SIGTERM and then exits with 0."""
    with ApiServer() as server, open(folder / "operator.log", "wb") as log:
        threading.Thread(target=server.serve_forever, args=[0.02], daemon=True).start()
        kubeconfig, (port,) = folder / "kubeconfig", free_ports(1)
        cluster = {"name": "test", "cluster": {"server": f"http://127.0.0.1:{server.server_port}"}}
        context = {"name": "test", "context": {"cluster": "test"}}
        kubeconfig.write_text(json.dumps({"clusters": [cluster], "contexts": [context], "current-context": "test"}))
        options = ["--broker-image=ottla", "--watch-namespaces=test", "--leader-elect=false", "--resync-seconds=1"]
        command = [str(programs.path("ottla-operator")), f"--http=127.0.0.1:{port}", *options, *flags]
        process = subprocess.Popen(command, env={"KUBECONFIG": str(kubeconfig)}, stderr=log, preexec_fn=die_with_parent)
        try:
            eventually(lambda: endpoints.request(port, "GET", "/readyz"), 30)
            yield Operator(process, port, Path(log.name), kubeconfig)
            assert process.poll() is None, Path(log.name).read_text()
            process.terminate()
            assert process.wait(30) == 0, Path(log.name).read_text()
        finally:
            process.kill()
            process.wait()
            server.stopped.set()
            server.shutdown()


def metrics(root: Path, operator: Operator) -> Surface:
    """Scrapes until each metric that the sources name has a series, because only those are exported."""
    source = "".join(file.read_text() for file in (root / "operator/controller/src/metrics").glob("*.rs"))
    declared = set(re.findall(r'"(ottla_operator_\w+)"', source))
    found = endpoints.Metrics({"problem", "reason", "state"})

    def is_complete() -> bool:
        found.scrape(operator.port)
        assert not (missing := declared - UNSAMPLED - found.sampled), f"no series of {missing}"
        # These names are composed at runtime, and each kind is reconciled on its own.
        return sum(family.endswith("s_not_ready") for family in found.sampled) >= len(["Topic", "User"])

    eventually(is_complete, 30)
    return Surface(found.entries | (declared & UNSAMPLED), found.families)


def exit_codes(operator: Operator) -> set[str]:
    cases = {
        "--help": ["--help"],
        "unknown flag": ["--no-such-flag"],
        "no broker image": ["--http=none"],
        "invalid log level": ["--http=none", "--log-level=a=loud"],
        "apply without its flags": ["apply"],
        "remove without its ConfigMap": ["remove", "--namespace=test", "--configmap=absent"],
    }
    runs = {
        case: programs.run("ottla-operator", *arguments, KUBECONFIG=str(operator.kubeconfig))
        for case, arguments in cases.items()
    }
    return {f"{case}: {run.returncode}" for case, run in runs.items()}
