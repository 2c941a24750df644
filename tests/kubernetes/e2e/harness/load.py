"""An in-cluster client that produces continuously with acks=all, and then verifies every record."""

import itertools
import json
import os
import subprocess
import time

from . import api
from .kubectl import Refused
from .waiting import eventually

_COUNTER = itertools.count(1)


class Load:
    """A pod that runs `ottla soak` on a dedicated topic."""

    def __init__(self, cluster, image, rate=200, partitions=6, replication_factor=3, node=None, secret=None, bootstrap=None):
        """`secret` names a Secret whose `client.properties` secures the connections to `bootstrap`."""
        self.cluster = cluster
        self.namespace = cluster.namespace
        self.name = f"load-{os.getpid()}-{next(_COUNTER)}"
        self.topic = self.name
        self.verdict = None
        args = ["soak", self.topic, f"--bootstrap={bootstrap or cluster.bootstrap}", f"--rate={rate}", "--output=json",
                f"--partitions={partitions}", f"--replication-factor={replication_factor}", "--startup-timeout=30"]
        self.manifest = {
            "apiVersion": "v1", "kind": "Pod",
            "metadata": {"name": self.name, "namespace": self.namespace.name, "labels": {"ottla-test": "load"}},
            "spec": {
                "restartPolicy": "Never", "terminationGracePeriodSeconds": 180, "automountServiceAccountToken": False,
                "enableServiceLinks": False,
                "securityContext": {"runAsNonRoot": True, "runAsUser": 65532, "seccompProfile": {"type": "RuntimeDefault"}},
                "nodeSelector": {"kubernetes.io/hostname": node} if node else None,
                "containers": [{
                    "name": "load", "image": image, "imagePullPolicy": "IfNotPresent", "command": ["/ottla"], "args": args,
                    "securityContext": {"allowPrivilegeEscalation": False, "readOnlyRootFilesystem": True,
                                        "capabilities": {"drop": ["ALL"]}}}]}}
        if secret:
            args.append("--command-config=/client/client.properties")
            self.manifest["spec"]["volumes"] = [{"name": "client", "secret": {"secretName": secret}}]
            self.manifest["spec"]["containers"][0]["volumeMounts"] = [{"name": "client", "mountPath": "/client"}]

    def __enter__(self):
        return self.start()

    def __exit__(self, kind, *_):
        try:
            if kind is None:
                self.finish()
        finally:
            self.namespace.delete("pod", self.name, wait=False)
            try:
                self.cluster.ottla("topic", "delete", self.topic, "--yes")
            except Refused:
                pass  # The test may have deleted the cluster.

    def start(self):
        """Creates the pod and waits for the first acknowledgements."""
        self.namespace.apply(self.manifest)
        eventually(lambda: self.figures()["acknowledged"] > 100, 60, what="load")
        return self

    def figures(self):
        """The most recent progress report."""
        text = api.read(f"{api.path_of(self.namespace.name, 'pod', self.name)}/log", tailLines=30)
        reports = [json.loads(line) for line in text.splitlines() if line.startswith('{"')]
        return [report for report in reports if "acknowledged" in report][-1]

    def more(self, records=200, timeout=60):
        """Waits for further acknowledgements, which proves that the cluster accepts writes."""
        before = self.figures()["acknowledged"]
        eventually(lambda: self.figures()["acknowledged"] >= before + records, timeout, what="more records")

    def end(self):
        """Stops the pod and returns all its reports, including the verification result."""
        follow = ["kubectl", "-n", self.namespace.name, "logs", "--follow", self.name]
        with subprocess.Popen(follow, stdout=subprocess.PIPE, text=True) as logs:
            first = logs.stdout.readline()  # From here on the log is followed up to its end.
            self.namespace.delete("pod", self.name, wait=False)
            rest, _ = logs.communicate(timeout=240)
        return [json.loads(line) for line in [first, *rest.splitlines()] if line.startswith('{"')]

    def finish(self):
        """Stops the pod. Asserts that no send failed and no record was lost, duplicated or reordered."""
        started = time.monotonic()
        lines = self.end()
        self.verdict = next((line for line in reversed(lines) if "verdict" in line), None)
        assert self.verdict, f"no verdict after {time.monotonic() - started:.0f} s: {lines[-3:]}"
        print(f"load: {json.dumps(self.verdict)}")
        failures = [line for line in lines if "failed_send" in line]
        assert self.verdict["verdict"] == "ok", (self.verdict, failures[:5])
        return self.verdict
