"""The procedures of docs/troubleshoot/recovery.md that involve several brokers."""

import contextlib
import select
import shutil
import signal
import socket

import pytest
from test_cluster_incidents import reported

from harness.cluster import Cluster
from harness.recovery import METADATA, expect, new_producer, notices, ottla, recover, restore, snapshot, stored, write
from harness.waiting import eventually
from harness.wire import alter_config, call_private, describe_config

pytestmark = [pytest.mark.ottla_only("ottla recover"), pytest.mark.own_security("the CLI connects in plaintext")]


@pytest.fixture
def cluster():
    with Cluster() as started:
        create(started, "t", [1, 2, 3])
        write(started.brokers[1], "t", "a")
        yield started


def create(cluster, topic, *replicas):
    assignments = [{"PartitionIndex": index, "BrokerIds": ids} for index, ids in enumerate(replicas)]
    cluster.create(topic, -1, -1, assignments=assignments)


def kill(*brokers):
    for broker in brokers:
        broker.signal(signal.SIGSTOP)
    for broker in brokers:
        broker.kill()


def launch_first(broker):
    """Returns once the broker describes its metadata log to others."""

    def log():
        with broker.wire() as wire:
            return call_private(wire, 10000, {"from": 9, "wants_grant": False})["process"]["log"]

    broker.launch()
    eventually(log)


def start(*brokers):
    for broker in brokers:
        broker.launch()
    for broker in brokers:
        broker.wait_ready(60)


def assert_healed(cluster, records):
    eventually(lambda: cluster.is_whole("t") and cluster.voters() == {1, 2, 3}, 60)
    write(cluster.brokers[1], "t", "last", producer=new_producer(cluster.brokers[1]))
    for broker in cluster.brokers.values():
        assert stored(broker.partition_dir("t")) == [*records, "last"]


def exit_message(broker):
    assert broker.launch().wait_exit(40) == 1
    return broker.output(1)


def test_a_single_survivor_serves_alone_and_the_others_join_empty_or_with_old_directories(cluster):
    one, two, survivor = cluster.brokers.values()
    create(cluster, "elsewhere", [2])
    write(two, "elsewhere", "b")
    kill(one, two, survivor)
    shutil.rmtree(one.data_dirs[0])
    assert recover(survivor, "--execute")["without_copy"] == ["elsewhere-0"]
    survivor.settings["ottla.unclean.recovery.timeout.ms"] = 100
    expect(survivor.restart(), "t", ["a"])
    start(one, two)
    assert_healed(cluster, ["a"])
    expect(one, "elsewhere", ["b"])
    assert len(list(two.data_dirs[0].glob(f"{METADATA}.*.old"))) == 1


@contextlib.contextmanager
def recovered_on_no_seed(emptied):
    """Five stopped brokers with the seeds 1 to 3, after a recovery on broker 4."""
    cluster = Cluster(5)
    seeds = ",".join(f"{number}@{cluster.brokers[number].bootstrap}" for number in (1, 2, 3))
    for broker in cluster.brokers.values():
        del broker.settings["controller.quorum.bootstrap.servers"]
        broker.settings |= {"controller.quorum.voters": seeds, "ottla.unclean.recovery.timeout.ms": 100}
    with cluster:
        survivor = cluster.brokers[4]
        create(cluster, "t", [4, 1, 2])
        write(survivor, "t", "a")
        kill(*cluster.brokers.values())
        for number in emptied:
            shutil.rmtree(cluster.brokers[number].data_dirs[0])
        recover(survivor, "--execute")
        yield cluster


def is_controller(broker):
    with broker.wire() as wire:
        return call_private(wire, 10000, {"from": 9, "wants_grant": False})["leader"] == broker.node_id


@pytest.mark.parametrize(("emptied", "is_served"), [((1, 2), True), ((1, 2, 3), True), ((1, 2, 3), False)])
def test_empty_seeds_join_a_survivor_that_is_no_seed(emptied, is_served):
    with recovered_on_no_seed(emptied) as cluster:
        survivor = cluster.brokers[4].launch()
        eventually(lambda: is_controller(survivor), 30)
        # Until the survivor serves the topic, it has not yet fenced the other brokers.
        if is_served:
            expect(survivor, "t", ["a"])
        start(*(cluster.brokers[number] for number in emptied))
        expect(cluster.brokers[1], "t", ["a"])
        start(*(broker for broker in cluster.brokers.values() if not broker.is_running))
        eventually(lambda: cluster.is_whole("t") and cluster.sees(5) == set(cluster.brokers), 60)


def test_a_cluster_that_empty_seeds_have_founded_beside_the_survivor_is_not_healthy():
    with recovered_on_no_seed((1, 2, 3)) as cluster:
        survivor = cluster.brokers[4].start()
        survivor.signal(signal.SIGSTOP)
        start(*(cluster.brokers[number] for number in (1, 2, 3)))
        survivor.signal(signal.SIGCONT)
        reported(cluster.brokers[1], "controller of another cluster takes broker 1 for one of its own: it is broker 4")
        assert "belongs to another cluster" in survivor.output()


@pytest.mark.long
@pytest.mark.parametrize("are_empty", [False, True])
def test_a_survivor_does_not_start_beside_a_majority_that_started_first(cluster, tmp_path, are_empty):
    *others, survivor = cluster.brokers.values()
    kill(*others, survivor)
    recover(survivor, "--execute")
    for broker in others if are_empty else []:
        shutil.rmtree(broker.data_dirs[0])
    start(*others)
    assert ("Keep this data" if are_empty else "runs another quorum") in exit_message(survivor)
    kill(*others)
    for broker in others if are_empty else []:
        shutil.move(broker.data_dirs[0], tmp_path / str(broker.node_id))
    launch_first(survivor)
    start(*others)
    assert_healed(cluster, ["a"])


def restore_different_moments(cluster, tmp_path):
    """The snapshot of broker 3 has one more controller, and a record in one more leader epoch."""
    one, two, three = cluster.brokers.values()
    snapshot(one, tmp_path / "1")
    snapshot(two, tmp_path / "2")
    kill(one, two, three)
    start(one, two, three)
    eventually(lambda: cluster.is_whole("t"), 60)
    write(one, "t", "newer", producer=new_producer(one))
    kill(one, two, three)
    restore(one, tmp_path / "1")
    restore(two, tmp_path / "2")
    return one, two, three


def test_recovering_snapshots_of_different_moments_keeps_the_newest_records(cluster, tmp_path):
    one, two, three = restore_different_moments(cluster, tmp_path)
    assert recover(three)["metadata_epoch"] > recover(one)["metadata_epoch"]
    recover(three, "--execute")
    launch_first(one)
    launch_first(three)
    start(two)
    assert_healed(cluster, ["a", "newer"])


def test_a_late_broker_with_another_history_exits_alone_and_rejoins_without_mixing_records(cluster, tmp_path):
    one, two, three = restore_different_moments(cluster, tmp_path)
    start(one, two)
    write(one, "t", "other")
    assert "another history" in exit_message(three)
    assert recover(three, "--rejoin", "--execute")["forked"]
    start(three)
    assert_healed(cluster, ["a", "other"])
    assert [stored(path) for path in three.data_dirs[0].glob("t-0.*-stray")] == [["a", "newer"]]
    assert notices(one) == ["broker 3 has stray logs"]


def test_a_lost_or_rolled_back_metadata_log_is_refilled_and_a_clone_is_refused(cluster, tmp_path, start_broker):
    victim = cluster.brokers[cluster.controller() % 3 + 1]
    snapshot(victim, tmp_path / "old")
    create(cluster, "only", [victim.node_id])
    create(cluster, "later", [1, 2, 3])
    write(victim, "only", "b")
    victim.kill()
    shutil.rmtree(victim.data_dirs[0] / METADATA)
    assert "--rejoin" in exit_message(victim)
    recover(victim, "--rejoin", "--execute")
    expect(victim.restart(), "only", ["b"])
    victim.kill()
    restore(victim, tmp_path / "old")
    victim.restart()
    clone = start_broker(victim.settings, launch_only=True, data_dirs=[tmp_path / "old"], node_id=victim.node_id)
    assert clone.wait_exit(20) == 1
    assert "already running" in clone.output(1)
    assert_healed(cluster, ["a"])


def test_a_broker_that_lost_its_identity_serves_its_only_replica_after_it_rejoins(cluster):
    victim = cluster.brokers[cluster.controller() % 3 + 1]
    create(cluster, "only", [victim.node_id])
    write(victim, "only", "b")
    victim.stop()
    (victim.data_dirs[0] / "meta.properties").unlink()
    recover(victim, "--rejoin", "--execute")
    expect(victim.restart(), "only", ["b"])
    assert_healed(cluster, ["a"])


def test_a_broker_with_a_zeroed_identity_takes_no_part_in_founding(cluster):
    kill(*cluster.brokers.values())
    (cluster.brokers[1].data_dirs[0] / "meta.properties").write_bytes(bytes(100))
    assert "meta.properties: version is missing" in exit_message(cluster.brokers[1])


def test_a_rolled_back_sole_voter_defers_to_the_newer_broker(tmp_path):
    with Cluster(2) as cluster:
        voter, other = cluster.brokers.values()
        snapshot(voter, tmp_path / "old")
        create(cluster, "t", [1, 2])
        write(voter, "t", "a")
        voter.kill()
        restore(voter, tmp_path / "old")
        assert "`ottla recover` on broker 2" in exit_message(voter)
        other.kill()
        recover(other, "--execute")
        start(other)
        start(voter)
        expect(voter, "t", ["a"])


@pytest.mark.parametrize("has_backup", [False, pytest.param(True, marks=pytest.mark.long)])
def test_logs_on_several_brokers_are_gathered_without_their_metadata(cluster, tmp_path, has_backup):
    one, two, three = cluster.brokers.values()
    ottla("cluster", "backup", tmp_path / "backup", "-b", two.bootstrap)
    create(cluster, "spread", [2], [3], [1], [3])
    for partition in range(4):
        write(one, "spread", "old", partition, producer=new_producer(one))
    one.stop()
    write(two, "t", "missed by broker 1")
    kill(two, three)
    for broker in (one, two, three):
        shutil.rmtree(broker.data_dirs[0] / METADATA)
    (three.data_dirs[0] / "meta.properties").unlink()
    plan = recover(one, "--execute", *(["--from-backup", tmp_path / "backup"] if has_backup else []))
    recover(three, "--rejoin", "--set", f"ottla.cluster.id={plan['cluster_id']}", "--execute")
    launch_first(one)
    start(two, three)
    for partition in range(4):
        write(one, "spread", "new", partition, producer=new_producer(one))
        expect(one, "spread", ["old", "new"], partition)
    assert_healed(cluster, ["a", "missed by broker 1"])


def test_a_log_that_moved_after_the_recovered_snapshot_is_elected_at_its_new_broker(cluster, tmp_path):
    one, two, three = cluster.brokers.values()
    create(cluster, "moved", [2])
    write(two, "moved", "before")
    snapshot(two, tmp_path / "old")
    with one.wire() as wire:
        topics = [{"Name": "moved", "Partitions": [{"PartitionIndex": 0, "Replicas": [1]}]}]
        wire.call("AlterPartitionReassignments", Topics=topics)
    eventually(lambda: cluster.leader("moved") == 1)
    write(one, "moved", "after")
    kill(one, two, three)
    restore(two, tmp_path / "old")
    recover(two, "--execute")
    launch_first(two)
    start(one, three)
    expect(one, "moved", ["before", "after"])


def test_an_adopted_log_is_set_aside_again_if_other_replicas_serve_the_partition(cluster):
    broker = cluster.brokers[3]
    broker.stop()
    stray = broker.partition_dir("t").rename(broker.data_dirs[0] / f"t-0.{'1' * 32}-stray")
    recover(broker, "--adopt-stray", stray, "--execute")
    start(broker)
    assert_healed(cluster, ["a"])
    assert [stored(path) for path in broker.data_dirs[0].glob("t-0.*-stray")] == [["a"]]


def test_a_copy_at_new_addresses_forms_a_quorum_and_never_dials_the_old_ones(cluster):
    kill(*cluster.brokers.values())
    copy = Cluster()
    for number, broker in copy.brokers.items():
        restore(broker, cluster.brokers[number].data_dirs[0])
    with contextlib.ExitStack() as stack:
        old = [stack.enter_context(socket.create_server(("127.0.0.1", it.ports[0]))) for it in cluster.brokers.values()]
        assert_healed(stack.enter_context(copy), ["a"])
        assert select.select(old, [], [], 0)[0] == []


def test_two_brokers_swap_their_addresses_while_the_third_runs(cluster):
    one, two, _ = cluster.brokers.values()
    kill(one, two)
    one.bootstrap, two.bootstrap = two.bootstrap, one.bootstrap
    start(one, two)
    assert_healed(cluster, ["a"])


def test_a_broker_that_slept_through_a_swap_of_addresses_finds_the_controller(cluster):
    eventually(lambda: cluster.voters() == {1, 2, 3})
    sleeper = next(broker for broker in reversed(cluster.brokers.values()) if not is_controller(broker))
    first, second = (broker for broker in cluster.brokers.values() if broker is not sleeper)
    sleeper.signal(signal.SIGSTOP)
    kill(first, second)
    first.bootstrap, second.bootstrap = second.bootstrap, first.bootstrap
    start(first, second)
    # Both addresses that the sleeper knows accept its connections at once.
    sleeper.signal(signal.SIGCONT)
    assert_healed(cluster, ["a"])


def test_two_brokers_that_swap_their_addresses_in_turn_form_a_quorum_without_the_third(cluster):
    one, two, three = cluster.brokers.values()
    kill(one, two)
    one.bootstrap, two.bootstrap = two.bootstrap, one.bootstrap
    # Broker 1 hears from broker 3 that broker 2 is at the address that is now its own.
    start(one)
    start(two)
    assert_healed(cluster, ["a"])
    kill(three)
    cluster.wait_unlisted(3)


def test_a_snapshot_larger_than_a_request_reaches_a_new_broker():
    key, value = "leader.replication.throttled.replicas", ",".join(f"{index}:1" for index in range(1000))
    with Cluster(1, {"socket.request.max.bytes": 16384}) as cluster:
        for number in range(12):
            create(cluster, f"t{number}", [1])
            with cluster.anyone() as wire:
                alter_config(wire, 2, f"t{number}", {key: value})
        with cluster.add(2).wire() as wire:
            assert describe_config(wire, 2, "t11")[1][key]["Value"] == value


@pytest.mark.long
def test_a_broker_that_ran_through_a_recovery_exits_once_and_then_joins(cluster):
    one, two, three = cluster.brokers.values()
    kill(one, two)
    recover(one, "--execute")
    start(one)
    assert three.wait_exit(40) == 1
    assert "start this broker again" in three.output(1)
    start(two, three)
    assert_healed(cluster, ["a"])


@pytest.mark.long
def test_a_longer_log_that_arrives_after_the_election_keeps_its_records_aside(cluster):
    one, two, three = cluster.brokers.values()
    one.stop()
    write(two, "t", "b")
    kill(two, three)
    assert recover(one, "--execute")["out_of_sync"] == ["t-0"]
    expect(one.restart(), "t", ["a"])
    start(two, three)
    assert_healed(cluster, ["a"])
    assert [stored(path) for path in two.data_dirs[0].glob("t-0.*-stray")] == [["b"]]


def test_voters_that_were_only_suspended_stop_when_they_find_the_recovered_cluster(cluster):
    survivor, *others = cluster.brokers.values()
    for broker in others:
        broker.signal(signal.SIGSTOP)
    survivor.kill()
    recover(survivor, "--execute")
    start(survivor)
    for broker in others:
        broker.signal(signal.SIGCONT)
    for broker in others:
        assert broker.wait_exit() == 1
        assert "recovered on another broker" in broker.output(1)
    start(*others)
    assert_healed(cluster, ["a"])


def test_the_logs_of_two_independent_recoveries_are_not_joined(cluster):
    one, two, three = cluster.brokers.values()
    kill(one, two, three)
    for broker, records in ((one, "b"), (two, "cd")):
        broker.settings["ottla.unclean.recovery.timeout.ms"] = 100
        recover(broker, "--execute")
        start(broker)
        with broker.wire() as wire:
            alter_config(wire, 2, "t", {"min.insync.replicas": 1})
        for record in records:
            write(broker, "t", record)
        broker.kill()
    recover(two, "--execute")
    start(two)
    expect(two, "t", ["a", "c", "d"])
    start(one, three)
    assert_healed(cluster, ["a", "c", "d"])
    assert [stored(stray) for stray in one.data_dirs[0].glob("t-0.*-stray")] == [["b"]]
