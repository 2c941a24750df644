"""Statements of docs/concepts/guarantees.md about what is not protected. A change in one must reach that page."""

from test_groups_wire import code, commit, committed, group, stable  # noqa: F401, a fixture
from test_produce import init_producer

from harness import batches
from harness.transactions import ABORT, COMMIT, READ_COMMITTED, TV1
from harness.wire import produce


def test_a_delayed_tv1_commit_ends_the_next_transaction_early(client, name, topic):
    producer = client.producer(name, TV1)
    producer.write(topic, "first")
    delayed = producer.copy()
    producer.finish(COMMIT)
    producer.write(topic, "half of the second")
    delayed.finish(COMMIT)
    assert producer.end(ABORT) == "INVALID_TXN_STATE"
    assert client.read(topic) == ["first", "half of the second"]


def test_a_delayed_tv1_batch_and_offset_become_part_of_the_next_transaction(client, name, topic):
    producer = client.producer(name, TV1)
    producer.write(topic, "aborted")
    delayed = producer.copy()
    producer.finish(ABORT)
    assert (producer.add((topic, 0)), producer.add_group(name)) == ({(topic, 0): "NONE"}, "NONE")
    assert delayed.produce(topic, "delayed") == delayed.commit_offset(name, topic, 7) == "NONE"
    producer.finish(COMMIT)
    assert (client.read(topic), client.committed(name, topic)) == (["delayed"], 7)


def test_delete_records_removes_a_part_of_a_transaction(wire, client, name, topic):
    producer = client.producer(name)
    for value in ("deleted", "kept"):
        producer.write(topic, value)
    producer.finish(COMMIT)
    wire.call(
        "DeleteRecords", Topics=[{"Name": topic, "Partitions": [{"PartitionIndex": 0, "Offset": 1}]}], TimeoutMs=15_000
    )
    answer = client.fetch(topic, 1, isolation_level=READ_COMMITTED)
    first, _marker = batches.parse(answer["Records"])
    assert (answer["LogStartOffset"], first.records()[0][3]) == (1, b"kept")


def test_a_lower_commit_of_the_same_generation_overwrites_a_higher_one(wire, group, topic):  # noqa: F811
    joined = stable(wire, group)
    for offset in (9, 4):
        assert code(commit(wire, group, topic, offset, joined["MemberId"], joined["GenerationId"])) == "NONE"
    assert committed(wire, group, topic)["CommittedOffset"] == 4


def test_an_unknown_producer_begins_at_any_sequence_and_a_new_epoch_repeats_a_batch(wire, client, topic):
    produce(wire, topic, batches.batch([b"other"]))
    producer_id, epoch = init_producer(wire)
    for producer in [(producer_id, epoch, 5), (producer_id, epoch + 1, 0)]:
        assert code(produce(wire, topic, batches.batch([b"x"], producer=producer))) == "NONE"
    assert client.read(topic) == ["other", "x", "x"]
