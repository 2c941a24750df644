"""Losses that only the replicas know, because the bucket has refused the manifest that would record them."""

import pytest
from test_cluster_tier_audit import assert_whole_in_bucket
from test_cluster_tier_last_copies import (
    NO_PERMITS,
    find_damage,
    first_local_offsets,
    read_segments,
    run_local_retention,
    start_kept,
    start_partly_local,
    wait_deleted,
    wait_set_aside,
)

from harness import partitions as at
from harness.tiers import MARKS, numbered
from harness.transactions import code
from harness.waiting import eventually
from harness.wire import fetch

pytestmark = MARKS


def refuse_manifests(request):
    return 403 if request.command == "PUT" and "/manifests/" in request.path else None


def refuse_writes(request):
    return 403 if request.command == "PUT" else None


def loss_files(broker):
    """The name of such a file has the tier id, the log start offset, and the end of the loss."""
    return list(broker.partition_dir("t").glob(".ottla_tier.*.*.*"))


def wait_loss_stored(cluster):
    eventually(lambda: all(loss_files(broker) for broker in cluster.brokers.values()))


@pytest.mark.parametrize("size", [1, 3])
def test_a_loss_outlasts_a_restart_of_all_replicas(start_tiered, bucket, proxied, bucket_proxy, size):
    cluster = start_partly_local(start_tiered, proxied, size)
    # A new leader would meet damage of the newest object when it compares the last batch.
    oldest, middle, _ = bucket.names("/objects/")
    content = bucket.read(oldest)
    bucket.damage(oldest)
    bucket.damage(middle)
    with bucket_proxy.intercepting(refuse_writes):
        with cluster.brokers[1].wire() as wire:
            eventually(lambda: code(fetch(wire, "t", 0)) == "KAFKA_STORAGE_ERROR")
        wait_loss_stored(cluster)
        at.configure(cluster, "t", {"local.retention.ms": 200})
        for broker in cluster.brokers.values():
            broker.kill()
        cluster.start()
        cluster.wait_problem("the leader has yet to check a loss")
    eventually(lambda: first_local_offsets(cluster) == [9] * size, 60)
    cluster.wait_problem("offsets 0 to 2 cannot be read")
    bucket.write(oldest, content)
    cluster.wait_healthy()
    assert cluster.values("t") == numbered(0, 9)
    eventually(lambda: not any(loss_files(broker) for broker in cluster.brokers.values()))


def test_a_follower_reports_its_loss_to_a_leader_that_has_not_heard_of_it(start_tiered, bucket, proxied, bucket_proxy):
    cluster = start_kept(start_tiered, proxied | NO_PERMITS)
    keeper, *others = cluster.brokers.values()
    bucket.damage(bucket.names("/objects/")[1])
    with bucket_proxy.intercepting(refuse_manifests):
        find_damage(cluster, 3, keeper_count=2)
        wait_loss_stored(cluster)
        for broker in cluster.brokers.values():
            broker.stop()
    for broker in others:
        # The broker is as if it had stopped before the report.
        [path] = loss_files(broker)
        path.rename(path.with_suffix(""))
        broker.launch()
    for broker in others:
        broker.wait_ready()
    at.configure(cluster, "t", {"local.retention.ms": 200})
    eventually(lambda: first_local_offsets(cluster) == [0, 9, 9], 60)
    keeper.start()
    cluster.wait_problem("offsets 3 to 5 cannot be read")
    eventually(lambda: cluster.is_whole("t"), 60)
    run_local_retention(cluster)
    assert first_local_offsets(cluster) == [0, 9, 9]
    at.elect(cluster, "t", 1)
    assert_whole_in_bucket(cluster)


def wait_doubt_stored(cluster):
    """The first loss counts up to the end of the bucket, so the name no longer shows which object is damaged."""
    eventually(lambda: all([path.suffix for path in loss_files(it)] == [".9"] for it in cluster.brokers.values()))


def test_a_later_leader_finds_the_reported_object_before_all_local_records(start_tiered, bucket, proxied, bucket_proxy):
    cluster = start_partly_local(start_tiered, proxied)
    oldest = bucket.names("/objects/")[0]
    content = bucket.read(oldest)
    bucket.damage(oldest)
    with bucket_proxy.intercepting(refuse_manifests):
        cluster.wait_loss_recorded(1, "t", 0)
        wait_doubt_stored(cluster)
        at.elect(cluster, "t", 2)
    cluster.wait_problem("broker 2 has found damage of t-0 in the bucket: offsets 0 to 2 cannot be read")
    bucket.write(oldest, content)
    assert_whole_in_bucket(cluster)


def test_a_move_sets_the_last_copies_aside_although_no_manifest_has_the_loss(
    start_tiered, bucket, proxied, bucket_proxy
):
    cluster = start_kept(start_tiered, proxied)
    keeper = cluster.brokers[1]
    folder = keeper.partition_dir("t")
    kept_bytes = read_segments(folder)
    other_folder = cluster.brokers[2].partition_dir("t")
    cluster.move("t", [3, 1])
    # This shows that the leader has written the first manifest of its new epoch.
    wait_deleted(other_folder)
    bucket.damage(bucket.names("/objects/")[0])
    with bucket_proxy.intercepting(refuse_manifests):
        find_damage(cluster, 0, keeper_count=1)
        eventually(lambda: [path.suffix for path in loss_files(keeper)] == [".9"])
        keeper.stop()
        cluster.move("t", [3])
    cluster.wait_problem("broker 3 has found damage of t-0 in the bucket: offsets 0 to 2 cannot be read")
    keeper.start()
    assert wait_set_aside(folder) == kept_bytes
