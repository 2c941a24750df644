"""Replicas that have the last copy of what the bucket has lost."""

import shutil
import signal
import time
from urllib.parse import unquote

import pytest

from harness import partitions as at
from harness.tiers import EARLIEST_LOCAL, KEEPING, MARKS, UPLOADING, numbered
from harness.waiting import eventually
from harness.wire import fetch

pytestmark = MARKS
NO_PERMITS = {"ottla.shutdown.permit.timeout.ms": 500}


def first_local_offsets(cluster, topic="t"):
    return [int(broker.segments(topic)[0].stem) for broker in cluster.brokers.values()]


def count_keepers(cluster, offset):
    """A follower learns of a loss with its next fetch."""
    return cluster.problems().count(f"this follower keeps its records from offset {offset} on")


def run_local_retention(cluster):
    """Ends when every broker has emptied another topic, after it has applied the same limit to `t`."""
    at.configure(cluster, "t", {"local.retention.ms": 200})
    cluster.topic("witness")
    for end in (1, 2):
        at.write(cluster, "witness", "a")
        eventually(lambda end=end: first_local_offsets(cluster, "witness") == [end] * 3)


def start_partly_local(start_tiered, settings, size=3):
    """The bucket has nine records in three objects, and every broker keeps the last six on its disk."""
    cluster = start_tiered(settings | UPLOADING, size)
    # An upload between two slow writes would make a smaller object.
    cluster.topic("t", {"remote.storage.enable": "false"}, on=list(cluster.brokers))
    at.write(cluster, "t", numbered(0, 3))
    assert at.configure(cluster, "t", {"remote.storage.enable": "true"}) == "NONE"
    eventually(lambda: first_local_offsets(cluster) == [3] * size)
    assert at.configure(cluster, "t", KEEPING | {"remote.log.copy.disable": "true"}) == "NONE"
    at.write(cluster, "t", numbered(3, 9))
    assert at.configure(cluster, "t", {"remote.log.copy.disable": "false"}) == "NONE"
    cluster.wait_uploaded("t")
    return cluster


def lose_folder(folder):
    shutil.rmtree(folder)


def lose_manifests(folder):
    shutil.rmtree(folder / "manifests")


def damage_latest_manifest(folder):
    max((folder / "manifests").iterdir()).write_bytes(b"damaged")


@pytest.mark.parametrize("lose", [lose_folder, lose_manifests, damage_latest_manifest])
def test_no_replica_deletes_records_while_the_leader_has_no_manifest(start_tiered, bucket_dir, tmp_path, lose):
    cluster = start_partly_local(start_tiered, bucket_dir.settings())
    folder = bucket_dir.files("/manifests/")[0].parents[1]
    shutil.copytree(folder, tmp_path / "saved")
    lose(folder)
    at.elect(cluster, "t", 2)
    cluster.wait_problem("broker 2 has found damage")
    eventually(lambda: count_keepers(cluster, 3) == 2, 60, pause=0.3)
    run_local_retention(cluster)
    assert first_local_offsets(cluster) == [3, 3, 3]

    shutil.copytree(tmp_path / "saved", folder, dirs_exist_ok=True)
    eventually(lambda: first_local_offsets(cluster) == [9, 9, 9])
    assert cluster.values("t") == numbered(0, 9)
    cluster.wait_healthy()


def test_no_replica_deletes_records_before_a_new_leader_has_read_the_manifest(
    start_tiered, bucket, proxied, bucket_proxy
):
    cluster = start_tiered(proxied | UPLOADING, 3)
    cluster.topic("t", KEEPING, on=[1, 2, 3])
    at.write(cluster, "t", numbered(0, 9))
    cluster.wait_uploaded("t")
    latest = max(bucket.names("/manifests/"))
    folder = latest.split("/manifests/")[0]
    bucket.remove(latest)
    with bucket_proxy.holding(lambda request: folder in unquote(request.path)):
        at.elect(cluster, "t", 2)
        run_local_retention(cluster)
        assert first_local_offsets(cluster) == [0, 0, 0]
    eventually(lambda: first_local_offsets(cluster) == [9, 9, 9], 60)
    assert cluster.values("t") == numbered(0, 9)
    cluster.wait_healthy()


def test_a_takeover_of_an_emptied_bucket_deletes_nothing_before_it_is_uploaded_again(
    start_tiered, bucket, proxied, bucket_proxy
):
    cluster = start_tiered(proxied | UPLOADING, 3)
    cluster.topic("t", KEEPING)
    at.write(cluster, "t", numbered(0, 9))
    cluster.wait_uploaded("t")
    [folder] = {name.split("/objects/")[0] for name in bucket.names("/objects/")}
    for name in bucket.names():
        bucket.remove(name)
    cluster.wait_problem("the bucket lacks this cluster's objects")
    eventually(lambda: count_keepers(cluster, 0) == 2, 60, pause=0.3)
    at.configure(cluster, "t", {"local.retention.ms": 200})
    with bucket_proxy.holding(lambda request: request.command == "PUT" and f"{folder}/manifests" in request.path):
        cluster.run("cluster take-over --execute --force")
        run_local_retention(cluster)
        assert first_local_offsets(cluster) == [0, 0, 0]
    eventually(lambda: first_local_offsets(cluster) == [9, 9, 9], 60)
    assert cluster.values("t") == numbered(0, 9)
    cluster.wait_healthy()


def remove(path):
    path.unlink()


def change_a_record(path):
    path.write_bytes(path.read_bytes().replace(b"...", b"!!!", 1))


@pytest.fixture
def kept(start_tiered, bucket_dir):
    return start_kept(start_tiered, bucket_dir.settings())


def start_kept(start_tiered, settings):
    """Brokers 1 and 2 have all nine records on their disks. Broker 3 has none, and leads."""
    cluster = start_tiered(settings | UPLOADING, 3)
    cluster.topic("t", KEEPING | {"min.insync.replicas": 1, "remote.storage.enable": "false"}, on=[1, 2])
    at.write(cluster, "t", numbered(0, 9))
    at.configure(cluster, "t", {"remote.storage.enable": "true"})
    cluster.wait_uploaded("t")
    cluster.move("t", [1, 2, 3])
    at.elect(cluster, "t", 3)
    assert first_local_offsets(cluster) == [0, 0, 9]
    return cluster


def find_damage(cluster, offset, keeper_count):
    def is_known():
        with cluster.brokers[3].wire() as wire:
            fetch(wire, "t", offset)
        return count_keepers(cluster, 0) == keeper_count

    eventually(is_known, 60, pause=0.3)


@pytest.fixture(params=[remove, change_a_record])
def damaged(request, kept, bucket_dir):
    """The bucket has lost the offsets 3 to 5."""
    request.param(bucket_dir.files("/objects/")[1])
    find_damage(kept, 3, keeper_count=2)
    return kept


def stop_rounds(cluster):
    """From now on, each replica does its periodic work only once for each leader."""
    for broker in cluster.brokers.values():
        broker.stop()
        broker.settings["remote.log.manager.task.interval.ms"] = 3_600_000
        broker.start()
        eventually(lambda: cluster.is_whole("t"), 60)


def elect_and_wait_for_round(cluster, leader, names):
    manifests = set(names("/manifests/"))
    at.elect(cluster, "t", leader)
    eventually(lambda: set(names("/manifests/")) - manifests)


def wait_repaired(broker):
    eventually(lambda: "were uploaded again" in broker.output(10_000))


@pytest.mark.parametrize("lose", [remove, change_a_record])
@pytest.mark.parametrize("leader", [3, 1], ids=["by-leader", "by-follower"])
def test_damage_that_a_read_finds_does_not_wait_for_a_round(start_tiered, bucket_dir, lose, leader):
    cluster = start_kept(start_tiered, bucket_dir.settings() | NO_PERMITS)
    stop_rounds(cluster)
    at.elect(cluster, "t", 2)
    elect_and_wait_for_round(cluster, leader, bucket_dir.files)
    lose(bucket_dir.files("/objects/")[1])
    if leader == 3:
        find_damage(cluster, 3, keeper_count=2)
    else:
        # A restarted broker reads nothing from the bucket until its first check has passed.
        cluster.wait_loss_recorded(3, "t", 3)
        wait_repaired(cluster.brokers[leader])


def test_a_new_leader_checks_a_loss_that_its_predecessor_has_not_recorded(start_tiered, bucket, proxied, bucket_proxy):
    cluster = start_kept(start_tiered, proxied)
    bucket.damage(bucket.names("/objects/")[1])
    # A leader lists the objects before it records a loss.
    with bucket_proxy.holding(lambda request: "list-type" in request.path and "objects" in request.path) as held:
        find_damage(cluster, 3, keeper_count=2)
        eventually(lambda: held)
        cluster.brokers[3].kill()
    leader = eventually(lambda: {cluster.partitions("t", 1)[0]["LeaderId"]} & {1, 2}, 60).pop()
    wait_repaired(cluster.brokers[leader])
    cluster.brokers[3].start()
    at.elect(cluster, "t", 3)
    assert cluster.values("t") == numbered(0, 9)


def test_followers_keep_lost_records_until_one_of_them_leads(damaged):
    run_local_retention(damaged)
    assert first_local_offsets(damaged) == [0, 0, 9]
    at.elect(damaged, "t", 1)
    eventually(lambda: first_local_offsets(damaged) == [9, 9, 9])
    assert damaged.values("t") == numbered(0, 9)
    damaged.wait_healthy()


def test_a_restart_of_all_brokers_does_not_end_the_keeping(damaged):
    # With this setting, a follower that leads for a moment cannot repair the bucket.
    at.configure(damaged, "t", {"remote.log.copy.disable": "true"})
    for broker in damaged.brokers.values():
        broker.kill()
    damaged.start()
    at.elect(damaged, "t", 3)
    at.configure(damaged, "t", {"remote.log.copy.disable": "false"})
    run_local_retention(damaged)
    assert first_local_offsets(damaged) == [0, 0, 9]


def test_deleting_the_lost_records_ends_the_keeping(damaged):
    at.configure(damaged, "t", {"local.retention.ms": 200})
    assert at.delete_records(damaged, "t", 6) == "NONE"
    eventually(lambda: first_local_offsets(damaged) == [9, 9, 9])
    assert damaged.values("t") == numbered(6, 9)
    damaged.wait_healthy()


def read_segments(folder):
    return b"".join(path.read_bytes() for path in sorted(folder.glob("*.log")))


def wait_set_aside(folder):
    [stray] = eventually(lambda: list(folder.parent.glob("t-0.*-stray")))
    return read_segments(stray)


def wait_deleted(folder):
    eventually(lambda: not folder.exists() and not list(folder.parent.glob("t-0.*-moved")))
    assert list(folder.parent.glob("*-stray")) == []


@pytest.mark.parametrize("is_down", [False, True], ids=["running", "down"])
def test_a_move_sets_the_last_copies_aside(damaged, is_down):
    keeper = damaged.brokers[1]
    folder = keeper.partition_dir("t")
    kept_bytes = read_segments(folder)
    if is_down:
        keeper.kill()
    damaged.move("t", [3])
    if is_down:
        keeper.start()
    assert wait_set_aside(folder) == kept_bytes
    assert damaged.offset("t", EARLIEST_LOCAL) == 9


@pytest.mark.parametrize("is_paused", [False, True], ids=["down", "paused"])
def test_a_broker_that_has_missed_both_a_loss_and_a_move_sets_its_log_aside(kept, bucket_dir, is_paused):
    absent = kept.brokers[2]
    folder = absent.partition_dir("t")
    kept_bytes = read_segments(folder)
    if is_paused:
        absent.signal(signal.SIGSTOP)
    else:
        absent.kill()
    kept.wait_unlisted(2)
    remove(bucket_dir.files("/objects/")[1])
    find_damage(kept, 3, keeper_count=1)
    kept.begin_move("t", [1, 3])
    eventually(lambda: kept.partitions("t", 3)[0]["ReplicaNodes"] == [1, 3], 60)
    if is_paused:
        absent.signal(signal.SIGCONT)
    else:
        absent.start()
    assert wait_set_aside(folder) == kept_bytes


def test_a_broker_that_has_missed_the_start_of_the_tiering_sets_its_log_aside(start_tiered, bucket_dir):
    cluster = start_tiered(bucket_dir.settings() | UPLOADING, 3)
    cluster.topic("t", {"remote.storage.enable": "false"}, on=[3, 2, 1])
    at.write(cluster, "t", numbered(0, 9))
    absent = cluster.brokers[1]
    folder = absent.partition_dir("t")
    kept_bytes = read_segments(folder)
    absent.stop()
    at.configure(cluster, "t", {"remote.storage.enable": "true"})
    eventually(lambda: first_local_offsets(cluster) == [0, 9, 9])
    remove(bucket_dir.files("/objects/")[1])
    manifests = bucket_dir.files("/manifests/")
    with cluster.brokers[3].wire() as wire:
        fetch(wire, "t", 3)
    eventually(lambda: bucket_dir.files("/manifests/") != manifests)
    cluster.move("t", [3, 2])
    absent.start()
    assert wait_set_aside(folder) == kept_bytes


def test_an_unclean_leader_that_is_behind_the_bucket_sets_the_last_copies_aside(kept, bucket_dir):
    keeper = kept.brokers[1]
    folder = keeper.partition_dir("t")
    kept_bytes = read_segments(folder)
    kept.move("t", [3, 1])
    keeper.stop()
    at.write(kept, "t", numbered(9, 12))
    kept.wait_uploaded("t")
    manifests = bucket_dir.files("/manifests/")
    change_a_record(bucket_dir.files("/objects/")[0])
    kept.wait_loss_recorded(3, "t", 0)
    eventually(lambda: bucket_dir.files("/manifests/") != manifests)
    kept.brokers[3].kill()
    keeper.start()
    at.elect(kept, "t", 1, at.UNCLEAN)
    assert wait_set_aside(folder) == kept_bytes


def test_a_broker_that_has_missed_a_repair_and_a_move_leaves_no_stray_log(damaged):
    keeper = damaged.brokers[1]
    folder = keeper.partition_dir("t")
    keeper.stop()
    at.elect(damaged, "t", 2)
    damaged.move("t", [2, 3])
    eventually(lambda: "damage" not in damaged.problems(), 60, pause=0.3)
    keeper.start()
    wait_deleted(folder)


@pytest.mark.parametrize("ending", ["confirmation", "deletion"])
def test_a_moved_log_outlasts_an_outage_of_the_bucket_and_a_restart(start_tiered, proxied, bucket_proxy, ending):
    cluster = start_tiered(proxied | UPLOADING, 3)
    cluster.topic("t", KEEPING | {"min.insync.replicas": 1}, on=[1])
    at.write(cluster, "t", numbered(0, 9))
    cluster.wait_uploaded("t")
    cluster.move("t", [1, 2])
    keeper = cluster.brokers[1]
    folder = keeper.partition_dir("t")
    kept_bytes = read_segments(folder)
    with bucket_proxy.holding(lambda request: "/topics/" in unquote(request.path)):
        cluster.move("t", [2])
        eventually(lambda: not folder.exists())
        keeper.kill()
        keeper.start()
        eventually(lambda: "no leader of t-0 has confirmed" in keeper.output(10_000), 60)
        [moved] = folder.parent.glob("t-0.*-moved")
        assert read_segments(moved) == kept_bytes
        if ending == "deletion":
            cluster.run("topic delete t --yes")
            wait_deleted(folder)
    wait_deleted(folder)


def leave_behind(cluster, number):
    """Stops a follower, and writes the records 9 to 17, which leave the disk of the leader."""
    cluster.brokers[number].stop()
    at.configure(cluster, "t", {"local.retention.ms": 200})
    cluster.write_remote("t", numbered(9, 18))


def test_a_follower_that_falls_behind_the_disk_of_its_leader_keeps_lost_records(damaged):
    leave_behind(damaged, 1)
    damaged.brokers[1].start()
    eventually(lambda: damaged.is_whole("t"), 60)
    assert first_local_offsets(damaged) == [0, 0, 18]
    assert read_segments(damaged.brokers[1].partition_dir("t")) == read_segments(damaged.brokers[2].partition_dir("t"))
    at.elect(damaged, "t", 1)
    eventually(lambda: first_local_offsets(damaged) == [18, 18, 18])
    assert damaged.values("t") == numbered(0, 18)
    damaged.wait_healthy()


def test_a_follower_that_cannot_catch_up_across_a_loss_sets_its_log_aside(kept, bucket_dir):
    folder = kept.brokers[1].partition_dir("t")
    kept_bytes = read_segments(folder)
    leave_behind(kept, 1)
    manifests = set(bucket_dir.files("/manifests/"))
    objects = bucket_dir.files("/objects/")
    remove(objects[1])
    remove(objects[3])

    def is_recorded():
        with kept.brokers[3].wire() as wire:
            fetch(wire, "t", 9)
        return set(bucket_dir.files("/manifests/")) - manifests

    eventually(is_recorded, 60, pause=0.3)
    kept.brokers[1].start()
    eventually(lambda: kept.is_whole("t"), 60)
    [stray] = folder.parent.glob("t-0.*-stray")
    assert read_segments(stray) == kept_bytes


def test_a_follower_checks_its_objects_again_after_an_outage(start_tiered, bucket, proxied, bucket_proxy):
    cluster = start_kept(start_tiered, proxied)
    folder = cluster.brokers[1].partition_dir("t")
    kept_bytes = read_segments(folder)
    leave_behind(cluster, 1)
    objects = bucket.names("/objects/")
    bucket.remove(objects[3])
    cluster.wait_loss_recorded(3, "t", 9)
    refused = []

    def refuse_oldest(request):
        if objects[0] in unquote(request.path):
            refused.append(request.path)
            return 503

    with bucket_proxy.intercepting(refuse_oldest):
        cluster.brokers[1].start()
        # The follower has found the two later objects with its records intact.
        eventually(lambda: refused, 60)
        bucket.remove(objects[2])
        assert wait_set_aside(folder) == kept_bytes


def assert_returns_without_stray_log(cluster, number, first_offset):
    follower = cluster.brokers[number]
    follower.start()
    eventually(lambda: cluster.is_whole("t"), 60)
    assert list(follower.partition_dir("t").parent.glob("*-stray")) == []
    at.elect(cluster, "t", number)
    assert cluster.values("t") == numbered(first_offset, 18)
    eventually(lambda: "damage" not in cluster.problems(), 60, pause=0.3)


@pytest.mark.parametrize("remedy", ["put-back", "repair", "deletion"])
def test_a_follower_that_has_missed_the_end_of_a_loss_leaves_no_stray_log(kept, bucket_dir, remedy):
    lost = bucket_dir.files("/objects/")[1]
    content = lost.read_bytes()
    remove(lost)
    find_damage(kept, 3, keeper_count=2)
    leave_behind(kept, 1)
    if remedy == "put-back":
        lost.write_bytes(content)
    elif remedy == "repair":
        at.elect(kept, "t", 2)
    else:
        assert at.delete_records(kept, "t", 6) == "NONE"
    eventually(lambda: first_local_offsets(kept) == [0, 18, 18], 60)
    assert_returns_without_stray_log(kept, 1, 6 if remedy == "deletion" else 0)


def test_a_follower_keeps_no_deleted_records_that_the_manifest_still_lists(start_tiered, bucket, proxied, bucket_proxy):
    cluster = start_kept(start_tiered, proxied)
    bucket.remove(bucket.names("/objects/")[1])
    find_damage(cluster, 3, keeper_count=2)
    leave_behind(cluster, 1)
    follower = cluster.brokers[1]
    with bucket_proxy.holding(lambda request: request.command == "PUT" and is_for_manifest(request)):
        assert at.delete_records(cluster, "t", 6) == "NONE"
        follower.start()
        eventually(lambda: cluster.is_whole("t"), 60)
    assert list(follower.partition_dir("t").parent.glob("*-stray")) == []
    assert cluster.values("t") == numbered(6, 18)


def test_a_follower_whose_own_records_are_intact_in_the_bucket_leaves_no_stray_log(kept, bucket_dir):
    leave_behind(kept, 1)
    remove(bucket_dir.files("/objects/")[3])
    kept.wait_loss_recorded(3, "t", 9)
    kept.brokers[1].start()
    eventually(lambda: kept.is_whole("t"), 60)
    assert first_local_offsets(kept)[0] == 18
    assert list(kept.brokers[1].partition_dir("t").parent.glob("*-stray")) == []


def is_for_manifest(request):
    return "/manifests" in unquote(request.path)


def test_a_leader_that_has_just_started_tells_no_follower_to_give_up_its_log(
    start_tiered, bucket, proxied, bucket_proxy
):
    cluster = start_kept(start_tiered, proxied | NO_PERMITS)
    bucket.remove(bucket.names("/objects/")[1])
    find_damage(cluster, 3, keeper_count=2)
    cluster.move("t", [3, 1])
    leave_behind(cluster, 1)
    cluster.brokers[3].stop()
    keeper = cluster.brokers[1]
    keeper.start()
    # The leader cannot write its first manifest, while the follower can read the last one.
    with bucket_proxy.holding(lambda request: request.command == "PUT" and is_for_manifest(request)):
        cluster.brokers[3].start()
        eventually(lambda: cluster.is_whole("t"), 60)
    assert int(keeper.segments("t")[0].stem) == 0
    assert list(keeper.partition_dir("t").parent.glob("*-stray")) == []


@pytest.mark.parametrize("killed", [3, 1], ids=["leader", "follower"])
def test_a_follower_that_is_interrupted_sets_its_log_aside_once(start_tiered, bucket, proxied, bucket_proxy, killed):
    cluster = start_kept(start_tiered, proxied)
    folder = cluster.brokers[1].partition_dir("t")
    kept_bytes = read_segments(folder)
    cluster.move("t", [3, 1])
    leave_behind(cluster, 1)
    objects = bucket.names("/objects/")
    bucket.remove(objects[1])
    bucket.remove(objects[3])
    cluster.wait_loss_recorded(3, "t", 9)
    leader = cluster.brokers[3]
    with bucket_proxy.holding(lambda request: request.command == "GET" and "/manifests/" in request.path) as held:
        cluster.brokers[1].start()
        eventually(lambda: held)
        leader.signal(signal.SIGSTOP)
    # The follower has copied its log, and waits for the leader's next answer.
    eventually(lambda: list(folder.parent.glob("t-0.*/*.log")))
    cluster.brokers[killed].kill()
    if killed == 1:
        leader.signal(signal.SIGCONT)
    cluster.brokers[killed].start()
    eventually(lambda: cluster.is_whole("t"), 60)
    assert wait_set_aside(folder) == kept_bytes


def local_retention_on(broker):
    with broker.wire() as wire:
        resource = {"ResourceType": at.TOPIC, "ResourceName": "t", "ConfigurationKeys": ["local.retention.ms"]}
        return wire.call("DescribeConfigs", Resources=[resource])["Results"][0]["Configs"][0]["Value"]


def test_a_paused_follower_asks_its_leader_before_it_deletes_records(kept, bucket_dir):
    retention_seconds = 20
    paused = kept.brokers[1]
    due = time.monotonic() + retention_seconds
    at.configure(kept, "t", {"local.retention.ms": retention_seconds * 1000})
    eventually(lambda: local_retention_on(paused) == str(retention_seconds * 1000))
    paused.signal(signal.SIGSTOP)
    kept.wait_unlisted(1)
    remove(bucket_dir.files("/objects/")[1])
    find_damage(kept, 3, keeper_count=1)
    time.sleep(max(0, due - time.monotonic()))
    # The answer of the leader comes twenty rounds of local retention later.
    kept.brokers[3].signal(signal.SIGSTOP)
    paused.signal(signal.SIGCONT)
    time.sleep(2)
    kept.brokers[3].signal(signal.SIGCONT)
    assert first_local_offsets(kept) == [0, 0, 9]
    at.elect(kept, "t", 3)
    find_damage(kept, 3, keeper_count=2)
    at.elect(kept, "t", 1)
    eventually(lambda: first_local_offsets(kept) == [9, 9, 9])
    assert kept.values("t") == numbered(0, 9)
