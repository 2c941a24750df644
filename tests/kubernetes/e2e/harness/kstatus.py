"""Judges resources with the library kstatus, as Flux does."""

import json
import os
import subprocess

from . import api


def verdicts(*objects):
    """Current, InProgress, Failed or Terminating, for each object."""
    text = "\n".join(map(json.dumps, objects))
    return subprocess.check_output([os.environ["OTTLA_TEST_KSTATUS"]], input=text, text=True).split()


def versions_since(earlier):
    """Every version that a resource of Ottla has had after `earlier`, of which there must be one."""
    metadata = earlier["metadata"]
    path = f"/apis/ottla.dev/v1/namespaces/{metadata['namespace']}/{earlier['kind'].lower()}s"
    latest = json.loads(api.read(f"{path}/{metadata['name']}"))["metadata"]["resourceVersion"]
    query = {"resourceVersion": metadata["resourceVersion"], "fieldSelector": f"metadata.name={metadata['name']}"}
    versions = []
    with api.stream(path, watch="true", **query) as events:
        while not versions or versions[-1]["metadata"]["resourceVersion"] != latest:
            event = json.loads(events.readline())
            assert event["type"] == "MODIFIED", event
            versions.append(event["object"])
    return versions


def assert_current_only_when(earlier, is_applied):
    """Checks every moment of the change that followed `earlier`, and that it has ended."""
    generation = earlier["metadata"]["generation"]
    versions = [version for version in versions_since(earlier) if version["metadata"]["generation"] > generation]
    judged = verdicts(*versions)
    for version, verdict in zip(versions, judged, strict=True):
        assert verdict == "InProgress" or (verdict == "Current" and is_applied(version["status"])), version["status"]
    assert "Current" in judged
