"""Replicas that their broker cannot serve, logs that were moved by hand, and the only copy of a record."""

import contextlib
import json
import os
import shutil
import subprocess

import pytest
from test_cluster_durability import create, kill, kill_all

from harness import batches, recovery
from harness.brokers import Ottla
from harness.cluster import Cluster
from harness.disks import fill, small_disk, without_descriptors
from harness.waiting import eventually
from harness.wire import create_topic, error_name, produce

pytestmark = [pytest.mark.ottla_only("the files of a data directory"), pytest.mark.timeout(240)]

SERVICE_USER = 54321
AS_SERVICE_USER = pytest.mark.own_security("that user cannot read the certificates of the suite")
# No replica leaves an ISR merely because it lags.
PATIENT = {"replica.lag.time.max.ms": 600_000, "leader.imbalance.check.interval.seconds": 1}


def state(cluster, topic="t", index=0):
    row = cluster.partitions(topic)[index]
    return row["LeaderId"], sorted(row["IsrNodes"])


def problems(broker):
    arguments = [Ottla.binary(), "cluster", "health", "-b", broker.bootstrap, "-o", "json"]
    report = json.loads(subprocess.run(arguments, capture_output=True, check=False, timeout=60).stdout)
    return [f"{problem['summary']}: {problem['detail']}" for problem in report["problems"]]


def strays(broker):
    return [path for folder in broker.data_dirs for path in folder.glob("*-stray")]


def reassign(cluster, replicas):
    topics = [{"Name": "t", "Partitions": [{"PartitionIndex": 0, "Replicas": replicas}]}]
    with cluster.anyone() as wire:
        wire.call("AlterPartitionReassignments", Topics=topics, TimeoutMs=30_000)
    eventually(lambda: cluster.partitions("t")[0]["ReplicaNodes"] == replicas, 60)


def create_without_waiting(broker, assignments):
    with broker.wire() as wire:
        assert create_topic(wire, "t", -1, None, -1, assignments=assignments)["ErrorCode"] == 0


def with_second_disk(cluster, numbers):
    for number in numbers:
        cluster.brokers[number].data_dirs.append(cluster.brokers[number].folder / "second")
    return cluster


def make_read_only(folder):
    if subprocess.run(["mount", "--bind", "-o", "ro", folder, folder], check=False).returncode != 0:
        pytest.skip("mounting is not allowed here")
    return lambda: subprocess.run(["umount", "-l", folder], check=False)


def test_a_replica_on_a_failed_disk_stays_out_of_the_isr_and_so_does_that_of_a_recreated_topic():
    settings = PATIENT | {"replica.high.watermark.checkpoint.interval.ms": 200}
    assignments = [{"PartitionIndex": index, "BrokerIds": [1, 2, 3]} for index in range(2)]
    with with_second_disk(Cluster(3, settings), [1]) as cluster, contextlib.ExitStack() as stack:
        failing, other = cluster.brokers[1], cluster.brokers[2]
        cluster.create("t", -1, -1, assignments=assignments)
        index = int(eventually(lambda: next(failing.data_dirs[1].glob("t-*"), None)).name[-1])
        stack.callback(make_read_only(failing.data_dirs[1]))
        recovery.write(other, "t", "first", index)
        eventually(lambda: state(cluster, index=index) == (2, [2, 3]), 30)
        recovery.write(other, "t", "second", index)
        assert state(cluster, index=index) == (2, [2, 3])

        recovery.ottla("topic", "delete", "t", "--yes", "-b", other.bootstrap)
        create_without_waiting(other, assignments)
        recovery.write(other, "t", "recreated", index)
        assert state(cluster, index=index) == (2, [2, 3])


@pytest.mark.parametrize("number", [1, 2], ids=["leader", "follower"])
def test_a_replica_that_cannot_be_created_leaves_the_isr_until_it_can(number):
    with Cluster(3, PATIENT) as cluster:
        obstacle = cluster.brokers[number].data_dirs[0] / "t-0"
        obstacle.write_text("not a log")
        assignments = [{"PartitionIndex": 0, "BrokerIds": [1, 2, 3]}]
        create_without_waiting(cluster.brokers[3], assignments)
        recovery.write(cluster.brokers[3], "t", "first")
        assert number not in state(cluster)[1]
        obstacle.unlink()
        eventually(lambda: state(cluster) == (1, [1, 2, 3]), 60)
        recovery.expect(cluster.brokers[3], "t", ["first"])


def state_at(broker):
    with broker.wire() as wire:
        row = wire.call("Metadata", version=9, Topics=[{"Name": "t"}])["Topics"][0]["Partitions"][0]
    return row["LeaderId"], sorted(row["IsrNodes"])


def test_a_leader_without_file_descriptors_hands_over_and_is_named():
    with Cluster(3, PATIENT) as cluster:
        starved, other = cluster.brokers[1], cluster.brokers[2]
        create(cluster, [1, 2, 3])
        recovery.write(other, "t", "first")
        # Every record is too old for the active segment, so the leader keeps trying to open another.
        recovery.ottla("config", "set", "topic/t", "segment.ms=1", "-b", other.bootstrap)
        with starved.wire() as wire:

            def has_handed_over():
                produce(wire, "t", batches.batch([b"x"]), acks=1)
                return state_at(other)[0] != 1

            assert not has_handed_over()
            with without_descriptors(starved):
                eventually(has_handed_over, 60, 0.3)
                recovery.write(other, "t", "second")
                assert state_at(other) == (2, [2, 3])
        assert any("broker 1 is out of file descriptors" in problem for problem in problems(other))
        eventually(lambda: state(cluster) == (1, [1, 2, 3]) and not problems(other), 60)


def test_a_broker_whose_metadata_log_was_moved_by_hand_rejoins_as_it_advises():
    with with_second_disk(Cluster(3), [3]) as cluster:
        moved = cluster.brokers[3]
        create(cluster, [3, 1, 2])
        recovery.write(moved, "t", "kept")
        moved.stop()
        shutil.move(moved.data_dirs[0] / "__cluster_metadata-0", moved.data_dirs[1])
        assert moved.launch().wait_exit() == 1 and "ottla recover --rejoin" in moved.output(1)
        assert f"{moved.data_dirs[1]}/__cluster_metadata-0 belongs to another log directory" in moved.output(1)
        recovery.recover(moved, "--rejoin", "--execute")
        moved.start()
        eventually(lambda: cluster.is_whole("t") and cluster.voters() == {1, 2, 3}, 60)
        recovery.expect(moved, "t", ["kept"])


def test_the_health_check_names_the_file_of_a_last_replica_that_is_damaged():
    with Cluster(3, PATIENT) as cluster:
        create(cluster, [1])
        recovery.write(cluster.brokers[2], "t", "only")
        cluster.brokers[1].stop()
        (segment,) = cluster.brokers[1].segments("t")
        segment.write_bytes(b"")
        cluster.brokers[1].start()
        summary = "the log of t-0 on broker 1 is offline: "
        eventually(lambda: any(summary in problem for problem in problems(cluster.brokers[2])), 30)


def test_a_follower_on_a_full_disk_delays_no_write_and_counts_for_no_permit():
    with small_disk(96) as disk:
        cluster = Cluster(3, PATIENT)
        cluster.brokers[2].data_dirs = [disk / "data"]
        with cluster:
            first = cluster.brokers[1]
            for topic in ("t", "quiet"):
                create(cluster, [1, 2, 3], {"min.insync.replicas": "2"}, topic)
            ballast = fill(disk)
            recovery.write(first, "t", "x" * 100_000)
            assert state(cluster) == (1, [1, 3])

            # Only the quiet topic remains, whose ISR is whole.
            recovery.ottla("topic", "delete", "t", "--yes", "-b", first.bootstrap)
            assert state(cluster, "quiet") == (1, [1, 2, 3])
            eventually(lambda: recovery.ottla("cluster", "can-restart", 3, "-b", first.bootstrap, status=1), 30)
            recovery.ottla("cluster", "can-restart", 2, "-b", first.bootstrap)
            ballast.unlink()
            eventually(lambda: recovery.ottla("cluster", "can-restart", 3, "-b", first.bootstrap), 30)


@pytest.mark.parametrize("size", [1, 3])
def test_logs_that_were_moved_off_a_retired_disk_are_served(size):
    with with_second_disk(Cluster(size), range(1, size + 1)) as cluster:
        first = cluster.brokers[1]
        cluster.create("t", 2, size)
        for index in range(2):
            recovery.write(first, "t", f"record {index}", index)
        kill_all(cluster)
        for broker in cluster.brokers.values():
            (log,) = broker.data_dirs.pop().glob("t-*")
            shutil.move(log, broker.data_dirs[0])
        cluster.start()
        for index in range(2):
            recovery.expect(first, "t", [f"record {index}"], index)
        eventually(lambda: cluster.is_whole("t"), 60)


def test_a_reassigned_log_is_kept_only_if_it_may_be_the_only_copy():
    with Cluster(5, {"log.segment.delete.delay.ms": 100}) as cluster:
        first, second, third = (cluster.brokers[number] for number in (1, 2, 3))
        create(cluster, [1, 2], {"min.insync.replicas": "1", "unclean.leader.election.enable": "true"})
        recovery.write(third, "t", "early")
        kill(cluster, 2)
        recovery.write(third, "t", "late")
        kill(cluster, 1)
        second.restart()
        eventually(lambda: state(cluster) == (2, [2]), 60)
        reassign(cluster, [2, 3])
        first.restart()
        (stray,) = eventually(lambda: strays(first), 30)
        assert recovery.stored(stray) == ["early", "late"]

        # Broker 3 has no record from after the election either, but it has been in sync since.
        reassign(cluster, [2, 4])
        eventually(lambda: not list(third.data_dirs[0].glob("t-*")), 30)


class ServiceBroker(Ottla):
    """Runs as a user of its own, from a copy of the binary that this user can reach."""

    def command(self):
        binary = self.folder / "ottla"
        if not binary.exists():
            shutil.copy(self.binary(), binary)
            os.chown(self.folder, SERVICE_USER, SERVICE_USER)
        identity = [f"--reuid={SERVICE_USER}", f"--regid={SERVICE_USER}", "--clear-groups", "--pdeathsig=KILL"]
        return ["setpriv", *identity, str(binary), *super().command()[1:]]


@pytest.fixture
def with_stray_log():
    """A stopped broker of another user, with a stray log of a deleted topic."""
    if os.geteuid() != 0:
        pytest.skip("only root can run a broker as another user")
    with ServiceBroker({"log.segment.delete.delay.ms": 100}) as broker:
        recovery.ottla("topic", "create", "t", "-p", 1, "-b", broker.bootstrap)
        recovery.write(broker, "t", "only copy")
        stray = broker.data_dirs[0] / f"t-0.{'0' * 32}-stray"
        subprocess.run(["cp", "-a", broker.partition_dir("t"), stray], check=True)
        recovery.ottla("topic", "delete", "t", "--yes", "-b", broker.bootstrap)
        broker.stop()
        yield broker, stray


@AS_SERVICE_USER
def test_root_recovers_as_the_owner_of_the_files(with_stray_log, tmp_path):
    broker, stray = with_stray_log
    recovery.recover(broker, "--adopt-stray", stray, "--execute")
    recovery.recover(broker, "--export-metadata", tmp_path / "export", "--execute")
    recovery.recover(broker, "--execute")
    assert {path.stat().st_uid for path in broker.data_dirs[0].rglob("*")} == {SERVICE_USER}
    assert (tmp_path / "export").stat().st_uid == 0
    recovery.expect(broker.restart(), "t", ["only copy"])


@AS_SERVICE_USER
def test_a_directory_that_only_root_may_read_is_left_alone(with_stray_log):
    broker, _ = with_stray_log
    foreign = broker.data_dirs[0] / "backup-2026"
    foreign.mkdir(mode=0o700)
    assert "ignoring a directory" in broker.restart().output(200)
    assert (problems(broker), foreign.exists()) == ([], True)


@pytest.mark.parametrize("fault", ["Permission denied", "is damaged"])
@AS_SERVICE_USER
def test_a_note_of_a_recovery_that_cannot_be_read_stops_the_start(with_stray_log, fault):
    broker, stray = with_stray_log
    recovery.recover(broker, "--adopt-stray", stray, "--execute")
    note = broker.data_dirs[0] / recovery.METADATA / ".ottla_recovery"
    if fault == "is damaged":
        note.write_text("{")
    else:
        os.chown(note, 0, 0)
    assert broker.launch().wait_exit() == 1
    assert any(note.name in line and fault in line for line in broker.output(5).splitlines())

    os.chown(note, SERVICE_USER, SERVICE_USER)
    recovery.recover(broker, "--adopt-stray", stray, "--execute")
    recovery.expect(broker.restart(), "t", ["only copy"])


def test_a_volume_without_inodes_stays_full_until_some_are_free():
    with small_disk(200) as disk, Ottla(data_dirs=[disk / "data"]) as broker, broker.wire() as wire:
        recovery.ottla("topic", "create", "t", "-p", 1, "-c", "segment.ms=1", "-b", broker.bootstrap)
        subprocess.run(["mount", "-o", "remount,nr_inodes=300", disk], check=True)
        with contextlib.suppress(OSError):
            for number in range(300):
                (disk / f"filler-{number}").touch()

        def write():
            return error_name(produce(wire, "t", batches.batch([b"v"]))["ErrorCode"])

        eventually(lambda: write() == "KAFKA_STORAGE_ERROR", 30)
        assert any("no free inodes" in problem for problem in problems(broker))
        for filler in disk.glob("filler-*"):
            filler.unlink()
        eventually(lambda: write() == "NONE", 30)
        assert broker.output(1000).count("free space again") == 1
