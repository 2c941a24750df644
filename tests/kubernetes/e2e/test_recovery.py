"""The procedures of docs/troubleshoot/recovery-kubernetes.md: lost volumes, copies of volumes, and metadata backups."""

import shutil
import subprocess

import pytest

from conftest import SPEC
from harness import volumes
from harness.cluster import Cluster
from harness.release import ROOT, Release
from harness.security import SCRAM, add_user, scram_client, send, trusted
from harness.waiting import eventually

# A test runs up to two clusters of its own, and several such tests at once starve a small machine.
pytestmark = [pytest.mark.operator, pytest.mark.timeout(900), pytest.mark.xdist_group("recovery")]

RECORDS = sorted(f"record-{number}" for number in range(30))


def filled(cluster, replicas=3, **spec):
    """Creates the cluster with a topic whose records are on every broker."""
    cluster.create(**SPEC, replicas=replicas, **spec).wait_settled(replicas)
    eventually(lambda: len(cluster.status()["voters"]) == replicas)
    cluster.ottla("topic", "create", "kept", "--partitions=3", f"--replication-factor={replicas}",
                  f"--config=min.insync.replicas={replicas}")
    for partition in range(3):
        cluster.ottla("produce", "kept", f"--partition={partition}", *RECORDS[partition::3])
    return cluster


def stalled(cluster, reason):
    """Waits for this reason of the condition Stalled and for its Event, and returns `status.recovery`."""
    eventually(lambda: cluster.condition("Stalled")[:2] == ("True", reason), 180, what=reason)
    recovery = cluster.status()["recovery"]
    value = recovery["plan"]["id"] if "plan" in recovery else recovery["incident"]
    assert value in cluster.condition("Stalled")[2]
    eventually(lambda: any(value in note for _, note in cluster.namespace.events("Cluster", cluster.name)))
    return recovery


def inspect(cluster, **request):
    cluster.change(recovery={"incident": stalled(cluster, "NoQuorum")["incident"], **request})
    return stalled(cluster, "RecoveryPlanned")


def accept(cluster, recovery, brokers=3):
    cluster.change(recovery={"incident": recovery["incident"], "acceptPlan": recovery["plan"]["id"]})
    cluster.wait_settled(brokers, 240)
    assert "recovery" not in cluster.status() and not has_recovery_pods(cluster)


def has_recovery_pods(cluster):
    return any("initContainers" in pod["spec"] for pod in cluster.pods().values())


def assert_serves(cluster, before, new):
    assert cluster.read("kept") == sorted(before)
    cluster.ottla("produce", "kept", new)
    assert cluster.read("kept") == sorted([*before, new])


@pytest.fixture
def copy(other_namespace, image):
    """A Cluster with another name in another namespace, which is not applied yet."""
    Release(other_namespace, image).install(crds={"install": False})
    return Cluster(other_namespace, "copy")


def test_two_lost_volumes_are_recovered_from_the_survivor(other_cluster):
    cluster = filled(other_cluster)
    volumes.lose(cluster, 0, 2)
    accept(cluster, inspect(cluster))
    assert_serves(cluster, RECORDS, "new")


@pytest.mark.long
def test_two_lost_volumes_are_recovered_and_the_request_does_not_act_again(other_cluster):
    cluster = filled(other_cluster)
    cluster_id = cluster.status()["clusterId"]
    cluster.ottla("topic", "create", "single", "--partitions=3", "--replication-factor=1")
    eventually(lambda: cluster.describe("single", broker=1))
    volumes.lose(cluster, 0, 2)
    first = inspect(cluster)
    assert [volume.get("source") for volume in first["volumes"]] == [None, "metadata-log", None]
    assert first["plan"]["broker"] == 1 and "no copy of 2 partitions" in first["plan"]["summary"]
    cluster.change(recovery={"acceptPlan": first["plan"]["id"]})
    eventually(lambda: cluster.read("kept") == RECORDS, 180)
    cluster.ottla("topic", "delete", "single", "--yes")
    cluster.wait_settled(3, 240)
    assert_serves(cluster, RECORDS, "first")
    assert cluster.status()["voters"] == [0, 1, 2]

    volumes.lose(cluster, 0, 1)
    assert stalled(cluster, "NoQuorum")["incident"] != first["incident"]
    assert not has_recovery_pods(cluster)
    second = inspect(cluster)
    assert cluster.get()["spec"]["recovery"]["acceptPlan"] == first["plan"]["id"] != second["plan"]["id"]
    accept(cluster, second)
    assert_serves(cluster, [*RECORDS, "first"], "second")
    assert cluster.status()["clusterId"] == cluster_id


@pytest.mark.long
def test_one_copied_volume_of_a_secure_cluster_is_recovered_although_it_starts_last(other_cluster, copy):
    secure = {"listeners": [{"name": "outside", "port": 9094, "type": "NodePort", "authentication": SCRAM}],
              "authorization": {}}
    original = filled(other_cluster, **secure)
    add_user(original, "alice")
    original.ottla("acl", "add", "--principal=User:alice", "--topic=kept", "--operation=write")
    eventually(lambda: "alice" in original.ottla("acl", "list", broker=2))
    survivor = volumes.snapshot(original, 2)
    volumes.claim(copy, 2)
    copy.create(**SPEC, **secure)
    eventually(lambda: "reachable=2" in copy.namespace.run("logs", "copy-0"), 120,
               what="the empty brokers reach each other and found no cluster")
    volumes.provide(copy, 2, survivor)
    accept(copy, inspect(copy))
    assert copy.status()["clusterId"] == original.status()["clusterId"] and trusted(copy) != trusted(original)
    send(scram_client(copy, "outside", "alice"), "kept")
    assert copy.read("kept") == [*RECORDS, "x", "x", "x"]
    assert original.read("kept") == RECORDS


@pytest.mark.long
def test_copies_of_all_volumes_start_without_a_request_and_leave_the_original_alone(other_cluster, copy, make_load):
    original = filled(other_cluster)
    for broker in range(3):
        volumes.provide(copy, broker, volumes.snapshot(original, broker))
        volumes.claim(copy, broker)
    with make_load(original) as load:
        copy.create(**SPEC).wait_settled(3)
        assert copy.describe(load.topic) is None
        assert_serves(copy, RECORDS, "in-the-copy")
        load.more()
    assert_serves(original, RECORDS, "in-the-original")
    assert "copy-brokers" not in original.ottla("cluster", "info")


@pytest.mark.exits("a broker whose metadata has another history refuses to start")
@pytest.mark.long
def test_a_newer_copy_that_starts_last_rejoins(other_cluster, copy):
    original = filled(other_cluster)
    for broker in (0, 1):
        volumes.provide(copy, broker, volumes.snapshot(original, broker))
    original.change(podTemplate={"annotations": {"ottla-test/roll": "elects another controller"}})
    original.wait_settled(3)
    newer = volumes.snapshot(original, 2)
    for broker in range(3):
        volumes.claim(copy, broker)
    copy.create(**SPEC)
    eventually(lambda: copy.status().get("clusterId"), 120)
    volumes.provide(copy, 2, newer)
    recovery = stalled(copy, "RecoveryPlanned")
    assert (recovery["plan"]["action"], recovery["plan"]["broker"]) == ("Rejoin", 2)
    accept(copy, recovery)
    assert_serves(copy, RECORDS, "in-the-copy")
    assert original.read("kept") == RECORDS


@pytest.mark.exits("a broker without its metadata log refuses to start")
@pytest.mark.long
def test_a_metadata_backup_that_is_older_than_the_logs_is_restored(other_cluster, tmp_path):
    cluster, backup = filled(other_cluster, replicas=1), tmp_path / "metadata.backup"
    add_user(cluster, "alice")
    in_pod = ["kubectl", "-n", cluster.namespace.name, "exec", f"{cluster.name}-0", "--"]
    backup.write_bytes(subprocess.check_output([*in_pod, "/ottla", "cluster", "backup", "-"]))
    cluster.ottla("produce", "kept", "after-the-backup")
    cluster.change(hibernate=True)
    eventually(lambda: not cluster.pods())
    shutil.rmtree(volumes.directory(cluster, 0) / "__cluster_metadata-0")
    cluster.namespace.run("create", "secret", "generic", cluster.name, f"--from-file={backup}")
    cluster.change(hibernate=False, podTemplate={
        "volumes": [{"name": "backup", "secret": {"secretName": cluster.name}}],
        "volumeMounts": [{"name": "backup", "mountPath": "/backup"}]})
    assert inspect(cluster)["volumes"][0]["source"] == "partition-logs"
    cluster.change(recovery={"metadataBackup": "/backup/mistyped"})
    cluster.wait_stalled("RecoveryBlocked", "/backup/mistyped")
    cluster.change(recovery={"metadataBackup": "/backup/metadata.backup"})
    accept(cluster, stalled(cluster, "RecoveryPlanned"), brokers=1)
    assert "alice" in cluster.ottla("user", "list")
    assert_serves(cluster, [*RECORDS, "after-the-backup"], "after-the-restore")
    plan = cluster.get()["spec"]["recovery"]["acceptPlan"]
    assert f"resumeCleanup to {plan}" in cluster.condition("CleanupPaused")[2]
    cluster.change(recovery={"resumeCleanup": plan})
    eventually(lambda: all(condition["type"] != "CleanupPaused" for condition in cluster.status()["conditions"]))
    assert "ottla.cleanup.paused" not in cluster.ottla("config", "get", "brokers")


@pytest.mark.long
def test_a_job_keeps_the_intact_prefix_of_a_last_replica(other_cluster, image, tmp_path):
    cluster = filled(other_cluster, replicas=1)
    cluster.ottla("produce", "kept", "--partition=0", "intact")
    cluster.change(hibernate=True)
    eventually(lambda: not cluster.pods())
    (segment,) = (volumes.directory(cluster, 0) / "kept-0").glob("*.log")
    segment.write_bytes(segment.read_bytes().replace(b"intact", b"broken"))
    example = (ROOT / "examples" / "repair-log.yaml").read_text()
    job = example.replace("ottla:0.5.0", image).replace("demo", cluster.name).replace("orders-0", "kept-0")
    executing = job.replace("# Add --execute", "- --execute #")
    for manifest, outcome in ((job, "Nothing was changed"), (executing, "Done")):
        (tmp_path / "job.yaml").write_text(manifest)
        cluster.namespace.run("apply", "-f", str(tmp_path / "job.yaml"))
        cluster.namespace.run("wait", "job/repair-log", "--for=condition=Complete", "--timeout=100s")
        assert outcome in cluster.namespace.run("logs", "job/repair-log")
        cluster.namespace.run("delete", "job/repair-log", "--cascade=foreground")
    cluster.change(hibernate=False)
    cluster.wait_settled(1)
    assert_serves(cluster, RECORDS, "after-the-repair")
