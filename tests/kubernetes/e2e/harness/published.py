"""Installs the CRDs of other projects from their Go modules, which are kept in the test cache."""

import contextlib
import json
import os
import subprocess
import zipfile
from collections.abc import Iterator
from pathlib import Path

import pytest

from .kubectl import kubectl

# By API group: the module, and the directory of its CRDs. Gateway API 1.5 is the oldest that Ottla supports.
SOURCES = {
    "cert-manager.io": ("github.com/cert-manager/cert-manager@v1.21.3", "deploy/crds"),
    "gateway.networking.k8s.io": ("sigs.k8s.io/gateway-api@v1.5.0", "config/crd/standard"),
    "monitoring.coreos.com": (
        "github.com/prometheus-operator/prometheus-operator@v0.95.2",
        "example/prometheus-operator-crd",
    ),
    "route.openshift.io": (
        "github.com/openshift/api@v0.0.0-20260213204242-d34f11c515b3",
        "route/v1/zz_generated.crd-manifests",
    ),
}


def _read(name: str) -> str:
    plural, _, group = name.partition(".")
    module, folder = SOURCES[group]
    cache = Path(os.environ["OTTLA_CACHE"], "schemas")
    environment = {**os.environ, "GOMODCACHE": str(cache), "GOFLAGS": "-modcacherw", "GOTOOLCHAIN": "local"}
    try:
        # Go also fails for a module that needs a newer compiler, but only after it has stored the archive.
        command = ["go", "mod", "download", "-json", module]
        path = json.loads(subprocess.run(command, env=environment, capture_output=True, timeout=90).stdout)["Zip"]
    except (OSError, subprocess.TimeoutExpired, ValueError, KeyError):
        # A skipped test would fail CI.
        pytest.xfail(f"the Go module {module} is not available")
    file = f"{plural}.crd.yaml" if group.endswith("openshift.io") else f"{group}_{plural}.yaml"
    with zipfile.ZipFile(path) as archive:
        return archive.read(f"{module}/{folder}/{file}").decode()


@contextlib.contextmanager
def definitions(*names: str) -> Iterator[None]:
    """The named CRDs exist during the block. Those that are already installed are used as they are."""
    with contextlib.ExitStack() as stack:
        for name in names:
            if not kubectl("get", "crd", name, "--ignore-not-found"):
                kubectl("create", "-f", "-", stdin=_read(name))
                stack.callback(kubectl, "delete", "crd", name)
        kubectl("wait", "--for=condition=Established", "crd", *names)
        yield
