"""Buckets that are wrong, slow, absent or private."""

import contextlib
import itertools
import time

import pytest

from harness import batches, disks
from harness import partitions as at
from harness.brokers import Ottla, StartFailed
from harness.buckets import ACCESS_KEY, SECRET_KEY, Minio, write_credentials
from harness.certificates import Authority
from harness.mirror import metric, metrics_text
from harness.stores import ACCOUNT_KEY
from harness.tiers import EARLIEST_LOCAL, MARKS, numbered
from harness.transactions import code
from harness.tunnel import tunnel
from harness.waiting import eventually
from harness.wire import describe_config, fetch

pytestmark = MARKS
STATIC_KEYS = {
    "s3": {"AWS_ACCESS_KEY_ID": ACCESS_KEY, "AWS_SECRET_ACCESS_KEY": SECRET_KEY},
    "gs": {"GOOGLE_BEARER_TOKEN": SECRET_KEY},
    "az": {"AZURE_STORAGE_ACCOUNT_KEY": ACCOUNT_KEY},
}


def assert_refused(cluster, cause):
    cluster.topic("t")
    at.write(cluster, "t", numbered(0, 9))
    problems = cluster.wait_problem(cause)
    time.sleep(0.6)
    assert cluster.offset("t", EARLIEST_LOCAL) == 0
    with cluster.anyone() as wire:
        settings = describe_config(wire, 4, "1")
    shown = f"{problems} {cluster.brokers[1].output(1000)} {settings} {metrics_text(cluster.brokers[1])}"
    assert ACCESS_KEY not in shown
    assert SECRET_KEY not in shown


def test_a_bucket_that_does_not_exist(start_tiered, bucket):
    assert_refused(start_tiered(bucket.settings() | {"ottla.tier.url": "s3://absent"}), "the bucket does not exist")


def test_a_missing_right_to_delete(start_tiered, proxied, bucket_proxy):
    with bucket_proxy.intercepting(lambda request: 403 if request.command in ("POST", "DELETE") else None):
        cluster = start_tiered(proxied)
        assert_refused(cluster, "cannot delete an object")
    cluster.wait_remote("t")


def test_a_store_without_conditional_writes(start_tiered, proxied, bucket_proxy):
    def overwrite(request):
        return 200 if request.command == "PUT" and bucket_proxy.count("PUT", request.path) % 2 == 0 else None

    with bucket_proxy.intercepting(overwrite):
        assert_refused(start_tiered(proxied), "no conditional writes")


def test_a_bucket_is_reached_through_the_proxy_of_the_environment(start_tiered, tmp_path, monkeypatch):
    authority = Authority(tmp_path)
    certificate = authority.issue("/CN=minio", names=("DNS:store.invalid", "IP:127.0.0.1"))
    with Minio(tmp_path, authority=authority, certificate=certificate) as server:
        host, port = server.address.split(":")
        with tunnel((host, int(port))) as proxy:
            monkeypatch.setenv("HTTPS_PROXY", f"http://ann:secret@127.0.0.1:{proxy.server_port}")
            cluster = start_tiered(server.new_bucket().settings("https://store.invalid"))
            cluster.topic("t")
            cluster.write_remote("t", numbered(0, 9))
            assert cluster.values("t") == numbered(0, 9)
            assert proxy.seen == {("store.invalid:443", "Basic YW5uOnNlY3JldA==")}


def test_https_needs_the_private_ca_and_takes_a_new_key_without_a_restart(start_tiered, tmp_path):
    authority = Authority(tmp_path)
    with Minio(tmp_path, authority=authority, certificate=authority.issue("/CN=minio")) as server:
        settings = server.new_bucket().settings()
        assert_refused(start_tiered(settings | {"ottla.tier.ca.file": ""}), "UnknownIssuer")
        write_credentials(server.credentials, {"AWS_SECRET_ACCESS_KEY": "outdated-key"})
        cluster = start_tiered(settings)
        assert_refused(cluster, "SignatureDoesNotMatch")
        write_credentials(server.credentials, {"AWS_SECRET_ACCESS_KEY": f"\ufeff{SECRET_KEY}\r"})
        cluster.wait_remote("t")
        assert cluster.values("t") == numbered(0, 9)


@pytest.mark.parametrize(
    ("change", "reason"),
    [
        ({"ottla.tier.url": f"s3://key:{SECRET_KEY}@bucket"}, "may have only letters"),
        ({"ottla.tier.allow.http": "false"}, "needs HTTPS"),
        ({"ottla.tier.url": ""}, "needs an ottla.tier.url"),
        ({"ottla.tier.ca.file": __file__}, "PEM"),
        ({"remote.log.storage.system.enable": "false"}, "contradicts"),
    ],
)
def test_a_contradictory_setting_stops_the_start(start_broker, bucket, change, reason):
    with pytest.raises(StartFailed, match=reason) as failure:
        start_broker(bucket.settings() | change)
    assert SECRET_KEY not in str(failure.value)


@pytest.mark.parametrize(
    ("url", "variable", "advice"),
    [
        ("s3://bucket", "AWS_PROXY_URL", "from HTTPS_PROXY"),
        ("s3://bucket", "AWS_ALLOW_INVALID_CERTIFICATES", "ottla.tier.ca.file"),
        ("gs://bucket", "GOOGLE_TIMEOUT", "the other options"),
        ("az://container@account", "AZURE_ALLOW_HTTP", "ottla.tier.allow.http"),
    ],
)
def test_a_variable_that_would_have_no_effect_stops_the_start(start_broker, bucket, tmp_path, url, variable, advice):
    credentials = write_credentials(tmp_path / "credentials", STATIC_KEYS[url[:2]] | {variable: "true"})
    with pytest.raises(StartFailed, match=f"{variable} is not supported: .*{advice}"):
        start_broker(bucket.settings() | {"ottla.tier.url": url, "ottla.tier.credentials.dir": credentials})


def test_a_broker_that_returns_with_another_bucket_or_none_deletes_nothing(start_tiered, bucket_dir, tmp_path):
    cluster = start_tiered(bucket_dir.settings())
    broker = cluster.brokers[1]
    cluster.topic("t")
    cluster.write_remote("t", "a")
    broker.stop()
    broker.settings["ottla.tier.url"] = f"file://{tmp_path}/other"
    broker.restart()
    at.write(cluster, "t", "b")
    cluster.wait_problem("lacks this cluster's objects")
    assert cluster.offset("t", EARLIEST_LOCAL) == 1
    broker.stop()
    broker.settings["ottla.tier.url"] = ""
    with pytest.raises(StartFailed, match="every broker needs"):
        broker.restart()
    broker.settings |= bucket_dir.settings()
    broker.restart()
    cluster.wait_remote("t")
    assert cluster.values("t") == ["a", "b"]


def test_a_bucket_that_hangs_delays_no_local_partition(start_tiered, proxied, bucket_proxy):
    cluster = start_tiered(proxied)
    cluster.topic("t", partitions=10)
    cluster.write_remote("t", "a")
    rows = [{"Partition": partition, "FetchOffset": 0, "PartitionMaxBytes": 1 << 20} for partition in range(10)]
    request = {"MaxWaitMs": 600_000, "MinBytes": 1, "MaxBytes": 1 << 20, "Topics": [{"Topic": "t", "Partitions": rows}]}
    with bucket_proxy.holding(), cluster.anyone() as wire:
        for partition in range(1, 10):
            at.write(cluster, "t", "b", partition)
        answers = wire.call("Fetch", request, 12)["Responses"][0]["Partitions"]
        assert [(code(row), bool(row["Records"])) for row in answers] == [("NONE", False)] + [("NONE", True)] * 9
        assert cluster.offset("t", int(time.time() * 1000) + 1) == -1
    assert cluster.values("t") == ["a"]


@pytest.mark.long
@pytest.mark.root
def test_an_outage_fills_the_disk_with_a_forecast_and_everything_resumes(start_tiered, proxied, bucket_proxy):
    with disks.small_disk(48) as folder:
        settings = proxied | {"ottla.tier.object.bytes": 2 << 20}
        cluster = start_tiered(settings, make=lambda own, node_id: Ottla(own, data_dirs=[folder], node_id=node_id))
        # The disk is much smaller than the local retention.
        cluster.topic("t", {"local.retention.ms": -2})
        batch = batches.batch([b"v" * 500_000])
        eventually(lambda: "bucket is ready" in cluster.brokers[1].output())
        with bucket_proxy.failing():
            at.send(cluster, "t", batch)
            assert "the disks last" in cluster.wait_problem("cannot use the bucket")
            assert metric(cluster, "ottla_tier_disk_full_seconds") > 0
            count = 1
            while (error := code(at.send(cluster, "t", batch, retry=False))) == "NONE":
                count += 1
            assert error == "KAFKA_STORAGE_ERROR"
            assert cluster.offset("t", EARLIEST_LOCAL) == 0
        for _ in range(100):
            eventually(lambda: code(at.send(cluster, "t", batch, retry=False)) == "NONE", 60)
        assert len(at.records(cluster, "t")) == count + 100
        cluster.wait_healthy()


@pytest.mark.root
def test_a_nearly_full_volume_gives_up_its_only_segment_without_a_further_write(start_tiered, bucket_dir):
    with disks.small_disk(256) as folder:
        # The whole log is smaller than the two objects that a volume with more room would spare.
        settings = bucket_dir.settings() | {"ottla.tier.object.bytes": 2 << 20}
        cluster = start_tiered(settings, make=lambda own, node_id: Ottla(own, data_dirs=[folder], node_id=node_id))
        cluster.topic("t", {"local.retention.ms": -2})
        sent = numbered(0, 3, 500_000)
        at.write(cluster, "t", sent)
        disks.leave_free(folder, 22)
        cluster.wait_remote("t")
        assert "is full" not in cluster.brokers[1].output()
        assert cluster.values("t") == sent


def test_lost_responses_leave_no_extra_object_and_an_idle_partition_writes_nothing(
    start_tiered, proxied, bucket, bucket_proxy
):
    puts = itertools.count()
    bucket_proxy.loses_response = lambda request: request.command == "PUT" and next(puts) % 7 == 0
    cluster = start_tiered(proxied)
    cluster.topic("t", partitions=2)
    cluster.write_remote("t", numbered(0, 12, 3000))
    assert cluster.values("t") == numbered(0, 12, 3000)
    assert len(bucket.names("/objects/")) == 12

    def is_quiet():
        bucket_proxy.requests.clear()
        time.sleep(1)
        requests = list(bucket_proxy.requests)
        return all(method == "GET" and ("/owners/" in path or "checkpoints" in path) for method, path in requests)

    eventually(is_quiet)


@pytest.mark.parametrize("readers", [120, pytest.param(1000, marks=pytest.mark.long)])
def test_readers_take_turns_in_a_cache_for_two_objects(start_tiered, bucket_dir, readers):
    cluster = start_tiered(bucket_dir.settings() | {"ottla.tier.cache.bytes": 8200})
    cluster.topic("t")
    cluster.write_remote("t", numbered(0, 120, 200))
    with contextlib.ExitStack() as stack:
        waiting = []
        for offset in itertools.islice(itertools.cycle(reversed(range(120))), readers):
            wire = stack.enter_context(cluster.anyone())
            topics = [{"Topic": "t", "Partitions": [{"Partition": 0, "FetchOffset": offset, "PartitionMaxBytes": 1}]}]
            waiting.append(
                (wire, offset, wire.send("Fetch", {"MaxWaitMs": 60_000, "MinBytes": 1, "Topics": topics}, 12))
            )
        for wire, offset, pending in waiting:
            [batch] = batches.parse(wire.receive(pending)["Responses"][0]["Partitions"][0]["Records"])
            assert batch.base_offset == offset
    assert metric(cluster, "ottla_tier_cache_bytes") <= 8200


def change_a_value(content):
    return content.replace(b"...", b"!!!", 1)


def change_an_offset(content):
    """No checksum of a batch covers this field."""
    return (1 << 40).to_bytes(8, "big") + content[8:]


def test_a_file_that_changes_in_the_cache_right_after_a_read_is_not_served(start_tiered, bucket_dir):
    cluster = start_tiered(bucket_dir.settings())
    cluster.topic("t")
    cluster.write_remote("t", numbered(0, 3))
    assert cluster.values("t") == numbered(0, 3)
    [cached] = (cluster.brokers[1].partition_dir("t").parent / ".ottla_tier_cache").iterdir()
    cached.write_bytes(change_a_value(cached.read_bytes()))
    assert cluster.values("t") == numbered(0, 3)


@pytest.mark.parametrize("change", [change_a_value, change_an_offset, lambda content: content[:-10]])
def test_a_file_that_changes_in_the_cache_is_downloaded_again(start_tiered, bucket_dir, change):
    cluster = start_tiered(bucket_dir.settings())
    cluster.topic("t")
    cluster.write_remote("t", numbered(0, 3))
    assert cluster.values("t") == numbered(0, 3)
    broker = cluster.brokers[1]
    [cached] = (broker.partition_dir("t").parent / ".ottla_tier_cache").iterdir()
    cached.write_bytes(change(cached.read_bytes()))
    # The broker trusts what it has verified within the last two seconds.
    time.sleep(2.1)
    with cluster.anyone() as wire:
        assert code(fetch(wire, "t", 0, max_wait_ms=30_000)) == "KAFKA_STORAGE_ERROR"
    assert "cannot read from the cache" in broker.output()
    assert cluster.values("t") == numbered(0, 3)
    assert metric(cluster, "ottla_tier_cache_downloads_total") == 2


def test_records_are_served_without_room_for_a_cache(start_tiered, bucket_dir):
    cluster = start_tiered(bucket_dir.settings() | {"ottla.tier.cache.bytes": 1})
    cluster.topic("t")
    cluster.write_remote("t", numbered(0, 9))
    assert cluster.values("t") == numbered(0, 9)
    with cluster.anyone() as wire:
        assert [
            batch.base_offset for batch in batches.parse(fetch(wire, "t", 4, partition_max_bytes=1)["Records"])
        ] == [4]
    assert metric(cluster, "ottla_tier_cache_bytes") == 0
