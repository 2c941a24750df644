"""A cluster with a bucket comes back whole, as it was at one moment."""

import json
import signal
import threading
import time

import pytest
from confluent_kafka import Producer

from harness import partitions as at
from harness import queues
from harness.backups import BACKED_UP, CLEANING, COMPACTED, ON_REQUEST, PENDING, lose, put, restore, table, upload
from harness.buckets import SECRET_KEY, write_credentials
from harness.recovery import notices
from harness.tiers import EARLIEST, MARKS, numbered
from harness.transactions import ABORT, COMMIT, Client
from harness.waiting import eventually

pytestmark = MARKS


def test_a_new_cluster_backs_up_every_topic_unless_it_opts_out(start_tiered, bucket):
    old = start_tiered(bucket.settings() | BACKED_UP, 3)
    old.create("plain", 2)
    old.create("state", configs={"cleanup.policy": "compact"})
    old.create("private", configs={"ottla.backup.enable": "false"})
    at.write(old, "plain", numbered(0, 9))
    at.write(old, "private", ["secret"])
    put(old, "state", a="1", b="2")
    put(old, "state", a=None)
    at.commit(old, "readers", "plain", 4)
    with old.anyone() as wire:
        queues.configure(wire, "jobs")
    worker = queues.Member(old.bootstrap, "jobs", "plain")
    assert worker.fetch(1) == {0: 1}
    assert worker.ack((0, 0, queues.ACCEPT)) == 0
    written_ms = time.time() * 1000
    eventually(lambda: (json.loads(old.run("cluster verify-backup -o json"))["moment"] or 0) > written_ms, 60)
    lose(old)
    assert not any(b"secret" in bucket.read(name) for name in bucket.names())

    new = start_tiered(bucket.settings() | BACKED_UP | PENDING, 3)
    plan = restore(new)
    assert "These topics were not backed up, and return without records: private." in plan["warnings"]
    new.wait_healthy()
    assert (new.values("plain"), table(new, "state"), new.values("private")) == (numbered(0, 9), {"b": "2"}, [])
    assert at.committed(new, "readers", "plain") == 4
    assert min(queues.Member(new.bootstrap, "jobs", "plain").fetch()) == 1

    at.elect_next(new, "state")
    put(new, "state", c="3")
    at.write(new, "plain", numbered(9, 10))
    upload(new)
    third = start_tiered(bucket.settings() | BACKED_UP)
    restore(third, "")
    assert (third.values("plain"), table(third, "state")) == (numbered(0, 10), {"b": "2", "c": "3"})


def test_later_uploads_are_restored_only_on_request(start_tiered, bucket_dir):
    old = start_tiered(bucket_dir.settings() | ON_REQUEST | {"ottla.tier.object.bytes": 4096})
    old.create("t", 1, 1)
    at.write(old, "t", "ab")
    upload(old)
    before = len(bucket_dir.files("/objects/"))
    at.write(old, "t", numbered(0, 9))
    eventually(lambda: len(bucket_dir.files("/objects/")) > before + 1 and old.offset("t", -6) > 5)
    lose(old)
    latest, exact = (start_tiered(bucket_dir.settings() | BACKED_UP) for _ in range(2))
    restore(latest, "--latest")
    assert latest.values("t")[:5] == ["a", "b", *numbered(0, 3)]
    (topic,) = restore(exact)["topics"]
    assert (topic["offsets"], topic["lost_offsets"] >= 4) == (2, True)
    at.write(exact, "t", "c")
    upload(exact)
    assert exact.values("t") == ["a", "b", "c"]
    exact.run("cluster verify-backup")


@pytest.mark.parametrize("policy", ["delete", "compact"])
def test_a_transaction_that_is_open_at_the_moment_is_aborted_although_it_commits(start_tiered, bucket_dir, policy):
    old = start_tiered(bucket_dir.settings() | BACKED_UP | {"ottla.tier.backup.interval.ms": 2000})
    old.create("input", 1, 1)
    old.create("t", 1, 1, {"cleanup.policy": policy})
    at.write(old, "input", "xyz")
    producers = [Producer({"bootstrap.servers": old.bootstrap, "transactional.id": name}) for name in "ab"]
    for producer, value in zip(producers, ("late", "early"), strict=True):
        producer.init_transactions()
        producer.begin_transaction()
        producer.produce("t", value, key="k")
        producer.flush()
    producers[1].commit_transaction()
    with Client(old.bootstrap) as client:
        reader = client.producer("reader")
        at.commit(old, "g", "input", 1)
        reader.send_offset("g", "input", 3)
        uploading = threading.Thread(target=upload, args=(old,))
        uploading.start()
        time.sleep(1)
        producers[0].commit_transaction()
        reader.finish(COMMIT)
        uploading.join()
    lose(old)
    for _ in range(2):
        new = start_tiered(bucket_dir.settings() | BACKED_UP)
        restore(new)
        with Client(new.bootstrap) as client:
            eventually(lambda client=client: client.is_stable("t"))
            assert (client.read("t"), client.committed("g", "input")) == (["early"], 1)
        # The next restore reads the objects that this cluster has written.
        upload(new)
        lose(new)


def test_no_transfer_is_restored_in_part_and_no_group_is_ahead_of_its_results(start_tiered, bucket_dir):
    old = start_tiered(bucket_dir.settings() | BACKED_UP, 3)
    for number, topic in enumerate(("input", "debits", "credits"), 1):
        old.create(topic, -1, -1, assignments=[{"PartitionIndex": 0, "BrokerIds": [number, number % 3 + 1]}])
    running = threading.Event()

    def transfer():
        with Client(old.bootstrap) as client:
            producer = client.producer("bank")
            for number in range(100_000):
                if not running.is_set():
                    return
                at.write(old, "input", [str(number)])
                for topic in ("debits", "credits"):
                    producer.write(topic, str(number))
                producer.send_offset("g", "input", number + 1)
                producer.finish(ABORT if number % 5 == 4 else COMMIT)

    running.set()
    bank = threading.Thread(target=transfer)
    bank.start()
    try:
        eventually(lambda: len(old.values("credits")) > 10, 60)
        upload(old)
        for _ in range(3):
            with Client((drill := start_tiered(bucket_dir.settings())).bootstrap) as client:
                restore(drill, "")
                done = client.committed("g", "input")
                assert 10 <= done <= len(drill.values("input"))
                expected = [str(number) for number in range(done) if number % 5 != 4]
                assert client.read("debits") == client.read("credits") == expected
    finally:
        running.clear()
        bank.join()


def test_a_deleted_key_leaves_the_bucket_and_never_returns(start_tiered, bucket_dir):
    old = start_tiered(bucket_dir.settings() | BACKED_UP | CLEANING | {"ottla.tier.collection.interval.ms": 500}, 3)
    old.create("t", configs=COMPACTED)
    put(old, "t", erased="personal data", kept="1")
    upload(old)
    at.elect_next(old, "t")
    put(old, "t", erased=None)

    def is_forgotten():
        put(old, "t", other="x")
        return not any(b"erased" in path.read_bytes() for path in bucket_dir.files("/objects/"))

    eventually(is_forgotten, 60, pause=0.2)
    upload(old)
    lose(old)
    new = start_tiered(bucket_dir.settings() | BACKED_UP)
    restore(new)
    assert table(new, "t") == {"kept": "1", "other": "x"}


def test_compaction_and_deletions_after_the_moment_leave_it_whole(start_tiered, bucket_dir):
    old = start_tiered(bucket_dir.settings() | ON_REQUEST | CLEANING | {"ottla.tier.object.bytes": 4096})
    old.create("state", 1, 1, COMPACTED)
    old.create("repartition", 1, 1)
    put(old, "state", a="1")
    at.write(old, "repartition", "abc")
    assert at.delete_records(old, "repartition", 1) == "NONE"
    upload(old)
    at.write(old, "repartition", "de")
    assert at.delete_records(old, "repartition", 5) == "NONE"
    for value in numbered(0, 9):
        put(old, "state", a=value)
        at.write(old, "repartition", [value])
        time.sleep(0.1)
    eventually(lambda: old.offset("repartition", -6) > 5)
    lose(old)
    new = start_tiered(bucket_dir.settings() | BACKED_UP)
    restore(new)
    assert (table(new, "state"), new.values("repartition")) == ({"a": "1"}, ["b", "c"])
    assert new.offset("repartition", EARLIEST) == 1


def test_small_objects_are_merged(start_tiered, bucket_dir):
    old = start_tiered(bucket_dir.settings() | BACKED_UP)
    old.create("t", 1, 1)
    for number in range(34):
        at.write(old, "t", [str(number)])
        upload(old)
        time.sleep(0.12 * (number > 30))
    eventually(lambda: len(bucket_dir.files("/objects/")) <= 3)
    new = start_tiered(bucket_dir.settings())
    restore(new, "")
    assert new.values("t") == [str(number) for number in range(34)]


@pytest.mark.parametrize("size", [1, 2, 3])
def test_a_cluster_that_stops_uploads_every_acknowledged_record_first(start_tiered, bucket, size):
    old = start_tiered(bucket.settings() | ON_REQUEST, size)
    old.create("t", 3, size)
    acknowledged = []
    producer = Producer({"bootstrap.servers": old.bootstrap, "message.timeout.ms": 3000, "log_level": 0})

    def send():
        producer.produce("t", "x", on_delivery=lambda error, record: error or acknowledged.append(record))
        producer.poll(0.002)

    while len(acknowledged) < 50:
        send()
    for broker in old.brokers.values():
        broker.signal(signal.SIGTERM)
    while old.running():
        send()
    producer.flush(10)
    assert [broker.wait_exit() for broker in old.brokers.values()] == [0] * size
    new = start_tiered(bucket.settings() | BACKED_UP)
    restore(new)
    restored = [at.records(new, "t", partition) for partition in range(3)]
    assert all(record.offset() in restored[record.partition()] for record in acknowledged)


def test_brokers_with_a_permit_for_all_keep_leading_until_a_slow_bucket_has_everything(
    start_tiered, bucket, proxied, bucket_proxy
):
    old = start_tiered(proxied | ON_REQUEST | {"broker.heartbeat.interval.ms": 100}, 3)
    old.create("t", 1, 3)
    upload(old)
    at.write(old, "t", "a")
    old.run("cluster permit all")
    bucket_proxy.delay = 0.2
    for broker in old.brokers.values():
        broker.signal(signal.SIGTERM)
    assert [broker.wait_exit() for broker in old.brokers.values()] == [0] * 3
    new = start_tiered(bucket.settings() | BACKED_UP)
    restore(new)
    assert new.values("t") == ["a"]


def test_a_rolling_restart_does_not_wait_for_the_bucket(start_tiered, proxied, bucket_proxy):
    cluster = start_tiered(proxied | BACKED_UP, 3)
    cluster.create("t")
    upload(cluster)
    with bucket_proxy.holding():
        at.write(cluster, "t", "a")
        cluster.brokers[2].stop(15)
    assert "last records" not in cluster.brokers[2].output(10_000)


def test_an_only_replica_that_lost_its_log_is_filled_from_the_backup(start_tiered, bucket_dir):
    cluster = start_tiered(bucket_dir.settings() | BACKED_UP, 3)
    cluster.create("t", -1, -1, assignments=[{"PartitionIndex": 0, "BrokerIds": [3]}])
    at.write(cluster, "t", numbered(0, 7))
    upload(cluster)
    broker = cluster.brokers[3]
    broker.kill()
    for path in broker.partition_dir("t").iterdir():
        path.unlink()
    broker.partition_dir("t").rmdir()
    broker.start()
    at.elect(cluster, "t", 3, at.UNCLEAN)
    assert cluster.values("t") == numbered(0, 7)


def test_the_verification_finds_a_changed_byte_and_a_missing_state_of_the_groups(start_tiered, bucket_dir):
    cluster = start_tiered(bucket_dir.settings() | ON_REQUEST)
    cluster.create("t", 1, 1)
    for value in "ab":
        at.write(cluster, "t", value)
        at.commit(cluster, "g", "t", 1)
        upload(cluster)
    assert "is intact" in cluster.run("cluster verify-backup")
    last = bucket_dir.files("/objects/")[-1]
    content = last.read_bytes()
    last.write_bytes(bytes([content[0] ^ 1]) + content[1:])
    assert "1 partition" in cluster.run("cluster verify-backup", status=1)
    last.write_bytes(content)
    for path in bucket_dir.files("/marked/"):
        path.unlink()
    assert "is missing" in cluster.run("cluster verify-backup", status=1)
    upload(cluster)
    cluster.run("cluster verify-backup")


def test_health_names_the_transaction_that_holds_the_backup_back(start_tiered, bucket_dir):
    cluster = start_tiered(bucket_dir.settings() | BACKED_UP)
    cluster.create("t", 1, 1)
    with Client(cluster.bootstrap) as client:
        producer = client.producer("p")
        producer.write("t", "open")
        assert "the backup is" in cluster.wait_problem("t-0: its records from offset 0 on wait for a transaction")
        producer.finish(COMMIT)
    cluster.wait_healthy()


def test_history_that_the_bucket_refuses_is_reported(start_tiered, proxied, bucket_proxy):
    cluster = start_tiered(proxied | BACKED_UP | {"ottla.tier.collection.interval.ms": 500})
    cluster.create("t", 1, 1)
    at.write(cluster, "t", "a")
    upload(cluster)
    with bucket_proxy.intercepting(lambda request: request.command == "GET" and "/objects/0" in request.path and 403):
        assert "Injected" in cluster.wait_problem("cannot read old records")
        assert "1 partition" in cluster.run("cluster verify-backup", status=1)
    cluster.wait_healthy()


def test_a_broker_with_a_wrong_key_hands_over_its_partitions_and_the_backup(start_tiered, bucket, tmp_path):
    cluster = start_tiered(bucket.settings() | BACKED_UP, 3)
    cluster.create("t", 3)
    upload(cluster)
    key = {"AWS_ACCESS_KEY_ID": "test-access-key", "AWS_SECRET_ACCESS_KEY": SECRET_KEY}
    folder = write_credentials(tmp_path / "keys", key)
    cluster.brokers[1].settings["ottla.tier.credentials.dir"] = folder
    cluster.brokers[1].stop()
    cluster.brokers[1].restart()
    at.elect(cluster, "t", 1)
    write_credentials(folder, key | {"AWS_SECRET_ACCESS_KEY": "another-secret-key"})
    eventually(lambda: cluster.leader("t") != 1, 60)
    at.write(cluster, "t", "a")
    upload(cluster)
    write_credentials(folder, key)
    cluster.wait_healthy()
    at.elect(cluster, "t", 1)


def test_a_new_cluster_names_the_backup_beside_it_from_its_first_answer_on(start_tiered, bucket_dir):
    old = start_tiered(bucket_dir.settings() | BACKED_UP)
    old.create("t", 1, 1)
    upload(old)
    assert notices(old.brokers[1]) == []
    (notice,) = notices(start_tiered(bucket_dir.settings()).brokers[1])
    assert "backup of another cluster" in notice
