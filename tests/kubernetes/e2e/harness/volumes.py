"""Loses, copies and restores the volumes of a Kubernetes whose volumes are directories of this machine."""

import json
import shutil
import subprocess
from pathlib import Path

import pytest

from . import api
from .cluster import SELECTOR, Cluster
from .kubectl import kubectl
from .waiting import eventually


def directory(cluster: Cluster, broker: int) -> Path:
    """The directory of a broker's volume. Skips the test if there is none."""
    name = cluster.namespace.get("pvc", f"data-{cluster.name}-{broker}")["spec"]["volumeName"]
    path = json.loads(api.read(f"/api/v1/persistentvolumes/{name}"))["spec"].get("hostPath", {}).get("path")
    if not path or not Path(path).is_dir():
        pytest.skip("needs volumes that are directories of this machine")
    return Path(path)


def snapshot(cluster: Cluster, broker: int) -> Path:
    """Copies the volume of an idle broker to a directory beside it."""
    source = directory(cluster, broker)
    target = source.with_name(f"{source.name}-copy")

    def is_copied() -> bool:
        # A running broker may rename a file while it is copied.
        shutil.rmtree(target, ignore_errors=True)
        return subprocess.run(["cp", "-a", source, target], check=False).returncode == 0

    eventually(is_copied)
    return target


def claim(cluster: Cluster, broker: int, class_name: str = "") -> None:
    """Creates the claim of a restored volume. The broker's pod is pending until `provide` is called."""
    labels = dict(label.split("=") for label in (SELECTOR + cluster.name).split(","))
    cluster.namespace.apply({
        "apiVersion": "v1", "kind": "PersistentVolumeClaim",
        "metadata": {"name": f"data-{cluster.name}-{broker}", "labels": labels},
        "spec": {"accessModes": ["ReadWriteOnce"], "storageClassName": class_name,
                 "volumeName": f"{cluster.namespace.name}-{broker}", "resources": {"requests": {"storage": "1Gi"}}}})


def provide(cluster: Cluster, broker: int, path: Path, class_name: str = "") -> None:
    """Creates the PersistentVolume for a `claim`."""
    kubectl("apply", "-f", "-", stdin={
        "apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": f"{cluster.namespace.name}-{broker}"},
        "spec": {"accessModes": ["ReadWriteOnce"], "capacity": {"storage": "1Gi"}, "hostPath": {"path": str(path)},
                 "storageClassName": class_name}})


def lose(cluster: Cluster, *brokers: int) -> None:
    """Kills these brokers at once, and waits until they have new, empty volumes."""
    before = cluster.claims().keys()
    pods = [f"{cluster.name}-{broker}" for broker in brokers]
    cluster.namespace.delete("pvc", *(f"data-{pod}" for pod in pods), wait=False)
    cluster.namespace.run("delete", "pod", *pods, "--grace-period=1")
    eventually(lambda: len(cluster.claims().keys() - before) == len(brokers), 90, what="new claims")
