"""`spec.tieredStorage` with MinIO behind a private CA. MinIO runs on this machine, which must also run the nodes."""

import json

import pytest

from harness.cluster import Cluster, Topic
from harness.kubectl import is_ready
from harness.minio import BUCKET, KEYS, running_minio
from harness.security import SCRAM, Authority, put_secret
from harness.waiting import eventually

pytestmark = [pytest.mark.operator, pytest.mark.long, pytest.mark.nodes]

CONFIG = {
    "remote.log.manager.task.interval.ms": "500",
    "ottla.tier.backup.interval.ms": "500",
    "ottla.tier.upload.interval.ms": "500",
}
TIERED = {"remote.storage.enable": "true", "local.retention.ms": "2000"}
RECORDS = [f"record-{number:03}" for number in range(100)]
WRONG_KEY = "mistyped-secret-key"


@pytest.fixture
def tier(release, name, tmp_path):
    """A value for `spec.tieredStorage`, whose Secrets exist."""
    authority = Authority(tmp_path / "company")
    secrets = {"secretName": f"{name}-bucket", "caSecretName": f"{name}-company"}
    put_secret(release.namespace, secrets["secretName"], KEYS)
    put_secret(release.namespace, secrets["caSecretName"], {"ca.crt": authority.certificate.read_text()})
    with running_minio(tmp_path, release.operator_pods()[0]["status"]["hostIP"], authority) as endpoint:
        yield {"url": f"s3://{BUCKET}/ottla", "endpoint": endpoint, **secrets}


@pytest.fixture
def events(other_cluster):
    topic = Topic(other_cluster, f"{other_cluster.name}-events")
    yield topic
    topic.delete(wait=False)


@pytest.fixture
def copy(other_cluster):
    cluster = Cluster(other_cluster.namespace, f"{other_cluster.name}-copy")
    yield cluster
    destroy(cluster)


def destroy(cluster):
    cluster.namespace.delete("cluster", cluster.name)
    cluster.namespace.run("delete", "pvc", "-l", f"ottla.dev/cluster={cluster.name}", "--wait=false")
    eventually(lambda: not cluster.pods() and not cluster.claims(), 120, what="the volumes are gone")


def offset(cluster, topic, field):
    return json.loads(cluster.ottla("cluster", "tiers", "--topic", topic.name, "-o", "json"))[0][field]


def fill(cluster, topic):
    """Leaves records that are only in the bucket."""
    topic.create(partitions=1, config=TIERED).wait_ready()
    cluster.ottla("produce", topic.name, *RECORDS)
    eventually(lambda: offset(cluster, topic, "local_start_offset") == len(RECORDS), pause=1, what="the disk is empty")
    assert cluster.read(topic.name) == RECORDS


def assert_uploads(cluster, topic):
    cluster.ottla("produce", topic.name, "later")
    eventually(lambda: offset(cluster, topic, "tiered_end_offset") == len(RECORDS) + 1, pause=1, what="the upload")


def assert_no_credentials(cluster, release):
    pods = [*cluster.pods(), *(pod["metadata"]["name"] for pod in release.operator_pods())]
    texts = [cluster.namespace.run("logs", pod) for pod in pods]
    texts.append(cluster.namespace.run("get", "clusters,topics,events,configmaps,statefulsets,pods", "-o", "json"))
    assert [key for key in [*KEYS.values(), WRONG_KEY] if any(key in text for text in texts)] == []


def test_a_cluster_is_restored_after_the_loss_of_all_volumes(tier, other_cluster, events, release):
    cluster = other_cluster
    spec = {**cluster.spec, "config": CONFIG, "authorization": {}}
    spec["listeners"] = [{"name": "tls", "port": 9093, "authentication": SCRAM}]
    user = {
        "apiVersion": "ottla.dev/v1",
        "kind": "User",
        "metadata": {"name": f"{cluster.name}-reader"},
        "spec": {
            "clusterRef": {"name": cluster.name},
            "authentication": {"type": "scram-sha-512"},
            "acls": [{"resource": "Topic", "name": events.name, "operations": ["Read"]}],
        },
    }
    cluster.create(**spec, replicas=1, tieredStorage=tier).wait_settled(1)
    with cluster.namespace.having(user):
        fill(cluster, events)
        source = cluster.status()["clusterId"]
        destroy(cluster)

        cluster.create(**spec, replicas=3, tieredStorage={**tier, "restore": {}})
        eventually(lambda: cluster.condition("Stalled")[1] == "RestorePlanned", 120, what="the preview")
        preview = cluster.status()["restore"]
        planned = preview["plan"]["topics"][0]
        assert (preview["source"], planned["name"], planned["offsets"]) == (source, events.name, len(RECORDS))
        eventually(lambda: cluster.condition("Ready")[:2] == ("False", "AwaitingRestore"))
        eventually(lambda: events.condition()[1] == "Paused")
        assert cluster.describe(events.name) is None
        pods = cluster.uids()

        cluster.change(tieredStorage={"restore": {"mode": "TakeOver"}})
        cluster.wait_settled(3)
        assert cluster.condition("Restored")[0] == "True"
        events.wait_ready()
        eventually(lambda: is_ready(cluster.namespace.get("user", user["metadata"]["name"])), what="the User is ready")
        assert cluster.read(events.name) == RECORDS
        assert_uploads(cluster, events)
        assert "resumeCleanup" in cluster.condition("CleanupPaused")[2]
        cluster.change(tieredStorage={"restore": {"resumeCleanup": True}})
        eventually(lambda: cluster.status()["restore"]["cleanupResumed"])
        assert cluster.uids() == pods
        assert_no_credentials(cluster, release)


def test_one_manifest_backs_up_undeletes_and_restores_with_default_settings(tier, other_cluster, events, copy):
    cluster = other_cluster
    spec = {**cluster.spec, "replicas": 3, "tieredStorage": {**tier, "restore": {"mode": "Automatic"}}}
    cluster.create(**spec).wait_settled(3)
    assert cluster.status()["restore"]["phase"] == "NotNeeded"
    events.create(partitions=1).wait_ready()
    cluster.ottla("produce", events.name, *RECORDS)
    cluster.ottla("topic", "delete", events.name, "--yes")
    cluster.ottla("topic", "undelete", events.name)
    events.wait_ready()
    cluster.ottla("produce", events.name, "unsaved")
    destroy(cluster)

    copy.create(**cluster.spec, replicas=1, tieredStorage=tier).wait_settled(1)
    eventually(lambda: copy.condition("BackupFound")[0] == "True", what="the backup is named")
    destroy(copy)

    cluster.create(**spec).wait_settled(3)
    assert cluster.condition("Restored")[0] == "True"
    events.wait_ready()
    assert cluster.read(events.name) == [*RECORDS, "unsaved"]


def test_a_drill_beside_the_original_can_take_over_later(tier, other_cluster, events, copy):
    original = other_cluster
    spec = {**original.spec, "config": CONFIG, "replicas": 1}
    original.create(**spec, tieredStorage=tier).wait_settled(1)
    fill(original, events)
    controllers = {"name": "quorum", "firstId": 200, "replicas": 1, "roles": ["controller"]}
    copy.create(**spec, pools=[controllers], tieredStorage={**tier, "restore": {"mode": "Drill", "source": "mistyped"}})
    eventually(lambda: copy.condition("Stalled")[1] == "RestoreFailed", 120, what="the source is refused")
    copy.change(tieredStorage={"restore": {"source": original.status()["clusterId"]}})
    copy.wait_settled(2)
    assert copy.read(events.name) == RECORDS
    assert_uploads(original, events)

    copy.change(tieredStorage={"restore": {"mode": "TakeOver"}})
    copy.wait_stalled("RestoreFailed", "records that this cluster lacks")
    copy.ottla("cluster", "take-over", "--execute", "--force")
    for mode in ("Drill", "TakeOver"):
        copy.change(tieredStorage={"restore": {"mode": mode}})
        eventually(lambda mode=mode: copy.status()["restore"]["mode"] == mode, what="the mode is applied")
        eventually(lambda: copy.condition("Restored")[0] == "True", what="the mode is confirmed")
    copy.ottla("produce", events.name, "first", "second")
    eventually(lambda: offset(copy, events, "tiered_end_offset") == len(RECORDS) + 2, pause=1, what="the upload")
    assert copy.read(events.name) == sorted([*RECORDS, "first", "second"])


def test_mistakes_are_explained_and_restart_no_broker(tier, other_cluster, events, release):
    cluster = other_cluster
    cluster.create(**cluster.spec, config=CONFIG, replicas=1).wait_settled(1)
    pods = cluster.uids()
    cluster.change(tieredStorage={**tier, "secretName": "missing"})
    cluster.wait_stalled("BucketSecretUnusable", "Secret missing does not exist")
    assert cluster.uids() == pods

    put_secret(cluster.namespace, tier["secretName"], {**KEYS, "AWS_SECRET_ACCESS_KEY": WRONG_KEY})
    cluster.change(tieredStorage=tier)
    cluster.wait_settled(1)
    pods = cluster.uids()
    eventually(lambda: "SignatureDoesNotMatch" in cluster.condition("BucketProblem")[2], what="the key is refused")
    assert_no_credentials(cluster, release)
    put_secret(cluster.namespace, tier["secretName"], KEYS)
    # A change of its pod makes the kubelet refresh a Secret at once.
    cluster.change(podAnnotations={"refreshed": "true"})
    eventually(lambda: cluster.condition("BucketProblem")[1] is None, 150, what="the new key is used")
    fill(cluster, events)

    events.change(config=None)
    eventually(lambda: "remote.log.delete.on.disable=true" in events.condition()[2], what="the Topic is refused")
    assert events.condition()[:2] == ("False", "Refused")
    for change in ({"url": f"s3://{BUCKET}/elsewhere"}, None):
        cluster.change(tieredStorage=change)
        cluster.wait_stalled("BucketInUse", events.name)
    assert cluster.read(events.name) == RECORDS
    assert cluster.uids() == pods

    events.change(config={"remote.log.delete.on.disable": "true", "ottla.backup.enable": "false"})
    events.wait_ready()
    cluster.wait_settled(1)
    assert "tieredStorage" not in cluster.status()


def test_no_volume_is_replaced_while_the_bucket_is_unusable(tier, other_cluster, events):
    cluster = other_cluster
    storage = {"size": "1Gi", "updateStrategy": "Replace"}
    spec = {**cluster.spec, "storage": storage, "config": CONFIG, "tieredStorage": tier}
    cluster.create(**spec, replicas=3).wait_settled(3)
    fill(cluster, events)
    claims = cluster.claims().keys()

    put_secret(cluster.namespace, tier["secretName"], {**KEYS, "AWS_SECRET_ACCESS_KEY": WRONG_KEY})
    cluster.change(podAnnotations={"key": "wrong"})
    eventually(lambda: cluster.condition("BucketProblem")[1] == "BucketUnusable", 150, what="the key is refused")
    cluster.change(storage={"size": "2Gi"})
    eventually(lambda: cluster.status()["step"]["waitingFor"] == "Bucket", what="the replacement waits")
    assert cluster.claims().keys() == claims

    put_secret(cluster.namespace, tier["secretName"], KEYS)
    cluster.change(podAnnotations={"key": "right"})
    eventually(lambda: cluster.claims().keys().isdisjoint(claims), 400, what="all volumes are new")
    cluster.wait_settled(3)
    assert cluster.read(events.name) == RECORDS
