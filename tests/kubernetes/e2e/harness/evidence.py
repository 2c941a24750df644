"""Saves what explains a failed test before its fixtures delete it."""

import contextlib
import json
import subprocess
from collections.abc import Iterable
from pathlib import Path

from . import api


def keep(namespaces: Iterable[str], folder: Path) -> None:
    """Saves the resources, the whole logs of all containers, and the volumes that are directories of this machine."""
    for namespace in namespaces:
        with contextlib.suppress(LookupError, OSError):
            _keep_namespace(namespace, folder / namespace)


def _keep_namespace(namespace: str, folder: Path) -> None:
    pods = json.loads(api.read(api.path_of(namespace, "pods")))["items"]
    if not pods:
        return
    folder.mkdir(parents=True, exist_ok=True)
    for pod in pods:
        name = pod["metadata"]["name"]
        for container in pod["spec"].get("initContainers", []) + pod["spec"]["containers"]:
            for previous, suffix in (("false", "log"), ("true", "previous.log")):
                with contextlib.suppress(api.Refused):
                    log = api.read(f"{api.path_of(namespace, 'pods', name)}/log", container=container["name"],
                                   previous=previous)
                    (folder / f"{name}.{container['name']}.{suffix}").write_text(log)
    for kind in ("pods", "clusters", "topics"):
        (folder / f"{kind}.json").write_text(api.read(api.path_of(namespace, kind), pretty="true"))
    for volume in json.loads(api.read("/api/v1/persistentvolumes"))["items"]:
        claim, path = volume["spec"].get("claimRef", {}), volume["spec"].get("hostPath", {}).get("path")
        if claim.get("namespace") == namespace and path and Path(path).is_dir():
            # A running broker deletes files while they are copied.
            subprocess.run(["cp", "-r", path, folder / claim["name"]], check=False, stderr=subprocess.DEVNULL)
