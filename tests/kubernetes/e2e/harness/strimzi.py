"""Strimzi's published definitions, and the objects that its operators leave in a namespace."""

import contextlib
import os
import subprocess
import urllib.request
from pathlib import Path

import pytest

from .kubectl import kubectl

RELEASES = "https://github.com/strimzi/strimzi-kafka-operator/releases/download"
OF_CLUSTER = {"strimzi.io/cluster": "old"}
OF_KAFKA = {**OF_CLUSTER, "strimzi.io/kind": "Kafka"}


@contextlib.contextmanager
def definitions(release):
    """Installs the CRDs of a release from OTTLA_TEST_STRIMZI_CRDS, into which they are downloaded if necessary."""
    folder = Path(os.environ.get("OTTLA_TEST_STRIMZI_CRDS") or Path(os.environ["OTTLA_CACHE"], "strimzi"))
    file = folder / f"strimzi-crds-{release}.yaml"
    if not file.exists():
        folder.mkdir(parents=True, exist_ok=True)
        try:
            with urllib.request.urlopen(f"{RELEASES}/{release}/{file.name}", timeout=30) as answer:
                file.write_bytes(answer.read())
        except OSError as error:
            pytest.xfail(f"{file} is missing, and cannot be downloaded: {error}")
    # This fails if Strimzi is installed, whose definitions must not be deleted below.
    kubectl("create", "-f", file)
    try:
        kubectl("wait", "--for=condition=Established", "-f", file)
        yield
    finally:
        with contextlib.suppress(LookupError):
            listed = kubectl("get", "kafkatopics", "-A", "-o", "yaml")
            kubectl("patch", "-f", "-", "--type=merge", '-p={"metadata": {"finalizers": null}}', stdin=listed)
        kubectl("delete", "-f", file, "--ignore-not-found", timeout=120)


def resource(version, kind, name, spec, **metadata):
    metadata = {"name": name, "labels": OF_CLUSTER, **metadata}
    return {"apiVersion": f"kafka.strimzi.io/{version}", "kind": kind, "metadata": metadata, "spec": spec}


def user_spec(method, topic):
    resources = [{"type": "topic", "name": topic}, {"type": "group", "name": "billing"}]
    acls = [{"resource": item, "operations": ["All"]} for item in resources]
    return {"authentication": {"type": method}, "authorization": {"type": "simple", "acls": acls}}


def owned(owner, version, kind, name, labels, **fields):
    reference = {key: {**owner, **owner["metadata"]}[key] for key in ("apiVersion", "kind", "name", "uid")}
    metadata = {"name": name, "labels": labels, "ownerReferences": [reference]}
    return {"apiVersion": version, "kind": kind, "metadata": metadata, **fields}


def user_secret(user, values):
    name = user["metadata"]["name"]
    labels = {
        **OF_CLUSTER,
        "strimzi.io/kind": "KafkaUser",
        "app.kubernetes.io/instance": name,
        "app.kubernetes.io/managed-by": "strimzi-user-operator",
    }
    return owned(user, "v1", "Secret", name, labels, stringData=values)


def idle_deployment(name, labels):
    """Stands in for an operator. Its pod exists, and is never scheduled."""
    restricted = {
        "runAsNonRoot": True,
        "allowPrivilegeEscalation": False,
        "capabilities": {"drop": ["ALL"]},
        "seccompProfile": {"type": "RuntimeDefault"},
    }
    container = {"name": "idle", "image": "none", "securityContext": restricted}
    pod = {"schedulingGates": [{"name": "example.com/never"}], "containers": [container]}
    spec = {"selector": {"matchLabels": labels}, "template": {"metadata": {"labels": labels}, "spec": pod}}
    return {"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": name}, "spec": spec}


def certificate_authority(folder, name):
    """The values of a TLS Secret, with the kind of key, the subject and the extensions that Strimzi chooses."""
    files = {key: folder / f"{name}.{key}" for key in ("tls.crt", "tls.key")}
    command = ["openssl", "req", "-x509", "-newkey", "rsa:4096", "-sha512", "-nodes", "-days", "365"]
    command += ["-subj", f"/O=io.strimzi/CN={name} v0", "-out", files["tls.crt"], "-keyout", files["tls.key"]]
    command += ["-addext", "basicConstraints=critical,CA:true,pathlen:0"]
    command += ["-addext", "keyUsage=critical,keyCertSign,cRLSign"]
    subprocess.run(command, check=True, capture_output=True)
    return {key: file.read_text() for key, file in files.items()}
