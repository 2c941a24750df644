"""Installs and manages Helm releases of the chart."""

import json
import os
import subprocess
from pathlib import Path

from .kubectl import Refused
from .waiting import eventually

ROOT = Path(__file__).resolve().parents[4]
CHART = ROOT / "charts" / "ottla"


def helm(*args, timeout=180):
    """Runs helm and returns what it prints."""
    done = subprocess.run([os.environ.get("HELM", "helm"), *args], capture_output=True, text=True, timeout=timeout)
    assert done.returncode == 0, f"helm {' '.join(args)}: {done.stderr}"
    return done.stdout


class Release:
    """A release of the chart in a namespace of its own."""

    def __init__(self, namespace, image, name="ottla", chart=CHART):
        self.namespace = namespace
        self.name = name
        self.chart = chart
        repository, _, tag = image.rpartition(":")
        self.image = {"repository": repository, "tag": tag, "pullPolicy": "IfNotPresent"}

    def _run(self, verb, values, *args):
        values = {"image": self.image, **values}
        flags = [f"--set-json={key}={json.dumps(value)}" for key, value in values.items()]
        return helm(verb, self.name, str(self.chart), "-n", self.namespace.name, *flags, *args)

    def install(self, *args, **values):
        """Installs the chart, with the keyword arguments as values."""
        return self._run("install", values, "--take-ownership", *args)

    def upgrade(self, *args, **values):
        """Upgrades the release. Omitted values revert to the chart's defaults."""
        return self._run("upgrade", values, *args)

    def wait_guarded(self):
        """Waits until the API server reaches the rollback guard, which lags behind the start of the operator."""
        labels = {"owner": "helm", "name": self.name, "status": "pending-rollback"}
        empty = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "probe", "labels": labels}}
        def is_reviewed():
            try:
                self.namespace.apply(empty, "--dry-run=server")
            except Refused as refusal:
                return "the Secret has no release" in str(refusal)
            return False
        eventually(is_reviewed, what="the guard answers")

    def _rollback(self, revision, *flags):
        command = [os.environ.get("HELM", "helm"), "rollback", self.name, str(revision), "-n", self.namespace.name]
        command += flags
        return subprocess.run(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=180)

    def rollback(self, revision, *flags):
        """Rolls back, and returns Helm's output with its warnings."""
        done = self._rollback(revision, *flags)
        assert done.returncode == 0, done.stdout
        return done.stdout

    def refused_rollback(self, revision):
        """Asserts that a rollback fails without changing the release or its resources, and returns the reasons."""
        def state():
            objects = self.namespace.get("deployments,clusters.ottla.dev,topics.ottla.dev,users.ottla.dev,groups.ottla.dev")
            return helm("history", self.name, "-n", self.namespace.name), [item["spec"] for item in objects]
        self.wait_guarded()
        before, done = state(), self._rollback(revision)
        print(done.stdout)
        assert done.returncode != 0 and state() == before
        return done.stdout

    def template(self, **values):
        """The rendered manifests, hooks included."""
        return self._run("template", values, "--kube-version=1.30.0", "--skip-tests")

    def test(self):
        return helm("test", "--logs", self.name, "-n", self.namespace.name)

    def uninstall(self):
        return helm("uninstall", self.name, "-n", self.namespace.name, "--wait")

    def operator_pods(self):
        return self.namespace.get("pods", selector=f"app.kubernetes.io/component=operator,app.kubernetes.io/instance={self.name}")

    def scale_operator(self, replicas):
        self.namespace.run("scale", f"deployment/{self.deployment}", f"--replicas={replicas}")

    @property
    def deployment(self):
        """Name of the operator's Deployment."""
        prefix = self.name if "ottla" in self.name else f"{self.name}-ottla"
        return f"{prefix}-operator"
