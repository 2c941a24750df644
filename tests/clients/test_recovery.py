"""The procedures of docs/troubleshoot/recovery.md on a single broker."""

import json
import os
import shutil
import struct

import pytest

from harness import acls
from harness.brokers import Ottla
from harness.disks import fill, small_disk
from harness.recovery import METADATA, expect, files, new_producer, ottla, recover, refusal, write
from harness.waiting import eventually
from harness.wire import call_private, create_topic, describe_config

pytestmark = [pytest.mark.ottla_only("ottla recover"), pytest.mark.own_security("the CLI connects in plaintext")]


def create(broker, topic, *records, partitions=1):
    with broker.wire() as wire:
        assert create_topic(wire, topic, partitions)["ErrorCode"] == 0
    for record in records:
        write(broker, topic, record)


@pytest.mark.parametrize("flag", ["--adopt-stray", "--export-metadata"])
def test_a_missing_directory_is_not_taken_for_lost_metadata(tmp_path, flag):
    missing = tmp_path / "missing"
    error = ottla("recover", "--data-dir", missing, flag, tmp_path / "t-0", status=1)
    assert f"{missing} does not exist" in error


def test_a_plan_changes_nothing_and_a_token_is_executed_once(start_broker):
    broker = start_broker(node_id=7)
    create(broker, "t", "a")
    assert "is in use" in refusal(broker)
    broker.stop()
    before = files(broker)
    assert "Make broker 7 the only voter" in ottla("recover", "--data-dir", broker.data_dirs[0])
    assert "belongs to node.id 7" in refusal(broker, "--node-id", 8)
    assert "no cluster to rejoin" in refusal(broker, "--rejoin")
    assert "not a stray log" in refusal(broker, "--adopt-stray", "t-0")
    assert files(broker) == before
    assert recover(broker, "--execute", "--once", "first")["outcome"] == "executed"
    assert set(before.values()) <= set(files(broker).values())
    write(broker.restart(), "t", "b")
    broker.kill()
    assert recover(broker, "--execute", "--once", "second")["generation"] == 1
    before = files(broker)
    assert recover(broker, "--execute", "--once", "first")["outcome"] == "already-done"
    assert files(broker) == before
    expect(broker.restart(), "t", ["a", "b"])


def test_an_empty_directory_is_not_recovered(tmp_path):
    assert json.loads(ottla("recover", "--data-dir", tmp_path, "-o", "json"))["outcome"] == "nothing-to-recover"
    assert "neither metadata nor" in ottla("recover", "--data-dir", tmp_path, "--execute", status=1)


def test_an_old_backup_is_completed_from_the_logs(start_broker, tmp_path):
    broker, backup = start_broker(), tmp_path / "backup"
    create(broker, "t")
    create(broker, "again", "deleted")
    ottla("cluster", "backup", backup, "-b", broker.bootstrap)
    assert backup.stat().st_mode & 0o777 == 0o600
    with broker.wire() as wire:
        wire.call("DeleteTopics", {"TopicNames": ["again"], "TimeoutMs": 10_000}, 5)
    create(broker, "again", "recreated")
    create(broker, "later", "adopted")
    for _ in range(2):
        broker.stop()
        write(broker.restart(), "t", "before", producer=new_producer(broker))
    broker.stop()
    shutil.rmtree(broker.data_dirs[0] / METADATA)
    assert recover(broker, "--from-backup", backup, "--execute")["adopted"] == ["again-0", "later-0"]
    write(broker.restart(), "t", "after", producer=new_producer(broker))
    expect(broker, "t", ["before", "before", "after"])
    expect(broker, "again", ["recreated"])
    expect(broker, "later", ["adopted"])


def test_a_foreign_or_damaged_backup_is_refused(start_broker, tmp_path):
    broker, backup = start_broker(), tmp_path / "backup"
    ottla("cluster", "backup", backup, "-b", start_broker().bootstrap)
    broker.stop()
    before, whole = files(broker), backup.read_bytes()
    for content, reason in [(whole, "is of cluster"), (whole[:-1], "checksum"), (b"", "was not written by")]:
        backup.write_bytes(content)
        assert reason in refusal(broker, "--from-backup", backup)
    assert files(broker) == before


def test_a_backup_needs_all_three_permissions():
    needed = {acls.ALTER, acls.DESCRIBE_CONFIGS, acls.CLUSTER_ACTION}
    request = {"back_up_metadata": {}}
    with acls.guard(Ottla()) as broker, broker.wire() as admin, acls.connect(broker) as user:
        for missing in needed:
            acls.replace(admin, [acls.Acl(operation) for operation in needed - {missing}])
            assert call_private(user, 10005, request)["failed"]["code"] == acls.CLUSTER_DENIED
        acls.replace(admin, [acls.Acl(operation) for operation in needed])
        frame = struct.pack(">hhih", 10005, 0, 1, -1) + json.dumps(request).encode()
        user.send_raw(struct.pack(">i", len(frame)) + frame)
        assert user.read_frame()[4:].startswith(b"\0ottla metadata backup")
        broker.stop()
        del broker.settings["authorizer.class.name"]
        with acls.connect(broker.restart()) as client:
            assert "inter-broker listener" in call_private(client, 10005, request)["failed"]["message"]


@pytest.mark.parametrize("has_offset_file", [False, True])
def test_a_metadata_log_restored_by_hand_is_safe_and_its_strays_can_be_adopted(start_broker, tmp_path, has_offset_file):
    broker = start_broker()
    data = broker.data_dirs[0]
    create(broker, "t")
    broker.stop()
    shutil.copytree(data, tmp_path / "old")
    create(broker.restart(), "later", "stray")
    for _ in range(2):
        write(broker, "t", "before", producer=new_producer(broker))
        broker.stop()
        broker.restart()
    broker.stop()
    shutil.rmtree(data / METADATA)
    shutil.copytree(tmp_path / "old" / METADATA, data / METADATA)
    (data / ".ottla_metadata_offset").unlink()
    if has_offset_file:
        shutil.copy(tmp_path / "old" / ".ottla_metadata_offset", data)
    write(broker.restart(), "t", "after", producer=new_producer(broker))
    expect(broker, "t", ["before", "before", "after"])
    broker.stop()
    (stray,) = recover(broker)["stray_logs"]
    assert recover(broker, "--adopt-stray", stray, "--execute")["mode"] == "repair"
    write(broker.restart(), "later", "new")
    expect(broker, "later", ["stray", "new"])


def test_partition_logs_alone_bring_back_records_and_committed_offsets(start_broker):
    broker = start_broker({"offsets.topic.num.partitions": 3})
    create(broker, "t", "a", "b", partitions=3)
    write(broker, "t", "c", 2)

    def committed():
        with broker.wire() as wire:
            answer = wire.call("OffsetFetch", {"GroupId": "g", "Topics": [{"Name": "t", "PartitionIndexes": [0]}]}, 5)
        return answer["Topics"][0]["Partitions"][0]["CommittedOffset"]

    with broker.wire() as wire:
        eventually(lambda: wire.call("FindCoordinator", {"Key": "g"}, 1)["ErrorCode"] == 0)
        offsets = [{"PartitionIndex": 0, "CommittedOffset": 1}]
        commit = {"GroupId": "g", "Topics": [{"Name": "t", "Partitions": offsets}]}
        eventually(lambda: wire.call("OffsetCommit", commit, 5) and committed() == 1)
    broker.stop()
    for path in broker.data_dirs[0].iterdir():
        if path.is_file():
            path.unlink()
        elif path.name in (METADATA, "t-1"):
            shutil.rmtree(path)
    assert recover(broker, "--execute")["source"] == "partition-logs"
    expect(broker.restart(), "t", ["a", "b"])
    expect(broker, "t", ["c"], 2)
    eventually(lambda: committed() == 1)
    with broker.wire() as wire:
        assert describe_config(wire, 2, "t")[1]["retention.ms"]["Value"] == "-1"
    ottla("cluster", "health", "-b", broker.bootstrap, status=1)
    ottla("cluster", "elect-leaders", "--unclean", "--topic", "t", "-b", broker.bootstrap)
    write(broker, "t", "d", 1)


@pytest.mark.parametrize(("pattern", "source"), [("*.checkpoint", "partition-logs"), ("*.log", "metadata-log")])
def test_damaged_metadata_is_named_and_used_as_far_as_it_is_intact(start_broker, pattern, source):
    broker = start_broker()
    create(broker, "t", "a")
    broker.stop()
    path = max((broker.data_dirs[0] / METADATA).glob(pattern))
    content = bytearray(path.read_bytes())
    content[-2] ^= 1
    path.write_bytes(content)
    assert broker.launch().wait_exit(20) == 1
    assert str(path if pattern == "*.checkpoint" else path.parent) in broker.output(1)
    plan = recover(broker, "--execute")
    assert plan["source"] == source
    assert str(path) in plan["warnings"][0]
    expect(broker.restart(), "t", ["a"])


@pytest.mark.parametrize("was_elected_empty", [False, True])
def test_the_intact_prefix_of_the_last_replica_is_kept(start_broker, was_elected_empty):
    broker = start_broker()
    create(broker, "t", "a", "b", "c")
    broker.stop()
    (segment,) = broker.segments("t")
    os.truncate(segment, segment.stat().st_size - 3)
    ottla("cluster", "health", "-b", broker.restart().bootstrap, status=1)
    if was_elected_empty:
        ottla("cluster", "elect-leaders", "--unclean", "--topic", "t", "-b", broker.bootstrap)
        expect(broker, "t", [])
    broker.stop()
    strays = [f"--adopt-stray={path}" for path in recover(broker)["stray_logs"]]
    recover(broker, *strays, "--keep-intact-prefix", "t-0", "--execute")
    write(broker.restart(), "t", "d")
    expect(broker, "t", ["a", "b", "d"])


@pytest.mark.root
def test_a_full_volume_is_recovered_from_its_reserve(start_broker):
    with small_disk(40) as disk:
        broker = start_broker(data_dirs=[disk / "data"])
        create(broker, "t", "a")
        broker.kill()
        fill(disk)
        assert recover(broker, "--execute")["outcome"] == "executed"
        expect(broker.restart(), "t", ["a"])


def test_a_mistaken_rejoin_is_refused_or_can_be_undone(start_broker):
    broker = start_broker()
    create(broker, "t", "a")
    broker.stop()
    voters = f"controller.quorum.voters=1@{broker.bootstrap}"
    assert "no cluster to rejoin" in refusal(broker, "--rejoin", "--set", voters)
    recover(broker, "--rejoin", "--execute", "--set", f"{voters},2@127.0.0.1:{broker.ports[2]}")
    (former,) = broker.data_dirs[0].glob(f"{METADATA}.*.old")
    assert any(str(former) in warning for warning in recover(broker)["warnings"])
    shutil.rmtree(broker.data_dirs[0] / METADATA)
    former.rename(broker.data_dirs[0] / METADATA)
    expect(broker.restart(), "t", ["a"])
