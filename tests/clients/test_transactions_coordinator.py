"""The transaction coordinator on the raw protocol: each transition, each retry and each error by version."""

import time

import pytest

from conftest import wait_for_leader
from harness import batches
from harness.transactions import ABORT, COMMIT, COMPLETE, STATE_TOPIC, TV1, TV2, Producer, Protocol, code, partition_codes
from harness.wire import alter_config, create_topic, describe_config, produce

RESULTS = pytest.mark.parametrize("result", [COMMIT, ABORT], ids=["commit", "abort"])
FENCED, INVALID_STATE, INVALID_MAPPING = "PRODUCER_FENCED", "INVALID_TXN_STATE", "INVALID_PRODUCER_ID_MAPPING"


def partitions_of(producer):
    return {(topic["Topic"], index) for topic in producer.describe()["Topics"] for index in topic["Partitions"]}


def test_each_initialization_keeps_the_producer_id_and_bumps_the_epoch(client, name):
    producers = [client.producer(name) for _ in range(3)]
    assert [(item.id, item.epoch) for item in producers] == [(producers[0].id, epoch) for epoch in range(3)]
    assert client.producer(f"{name}-other").id != producers[0].id


@pytest.mark.parametrize(
    ("timeout_ms", "error"),
    [(-1, "INVALID_TRANSACTION_TIMEOUT"), (0, "INVALID_TRANSACTION_TIMEOUT"), (900_000, "NONE"), (900_001, "INVALID_TRANSACTION_TIMEOUT")],
)
def test_the_timeout_must_be_positive_and_at_most_the_maximum(client, name, timeout_ms, error):
    assert Producer(client, name, timeout_ms=timeout_ms).init() == error


def test_an_empty_transactional_id_is_invalid(client, topic):
    producer = Producer(client, "", TV1)
    assert producer.init() == producer.end(COMMIT) == producer.add_group("g") == "INVALID_REQUEST"
    assert producer.add((topic, 0)) == {(topic, 0): "INVALID_REQUEST"}
    assert code(producer.describe()) == "INVALID_REQUEST"


def test_a_producer_bumps_its_own_epoch_and_may_repeat_the_request(client, name):
    producer = client.producer(name)
    first, repeated = producer.copy(), producer.copy()
    assert (producer.init(), repeated.init()) == ("NONE", "NONE")
    assert producer.epoch == repeated.epoch == producer.describe()["ProducerEpoch"] == 1
    assert (producer.init(), producer.epoch) == ("NONE", 2)
    assert first.init() == producer.copy(epoch=3).init() == producer.copy(id=producer.id + 1).init() == FENCED


def test_a_fenced_producer_cannot_bump_its_epoch(client, name):
    zombie, successor = client.producer(name), client.producer(name)
    assert zombie.init() == FENCED
    assert successor.describe()["ProducerEpoch"] == successor.epoch


@pytest.mark.ottla_only("Kafka aborts the open transaction before it compares the epoch")
def test_a_fenced_producer_cannot_abort_its_successor_by_initializing(client, name, topic, protocol):
    zombie, successor = client.producer(name, protocol), client.producer(name, protocol)
    successor.write(topic, "a")
    assert zombie.init() == FENCED
    successor.finish(COMMIT)


def test_a_new_producer_aborts_the_open_transaction_and_fences_the_old_one(client, name, topic, protocol):
    zombie = client.producer(name, protocol)
    zombie.write(topic, "zombie")
    zombie.send_offset(name, topic, 5)
    successor = client.producer(name, protocol)
    assert (successor.id, successor.epoch) == (zombie.id, 2)
    assert client.markers(topic) == [(ABORT, 1)]
    assert zombie.produce(topic, "late") == zombie.commit_offset(name, topic, 6) == "INVALID_PRODUCER_EPOCH"
    assert zombie.end(COMMIT) == zombie.end(ABORT) == zombie.init() == FENCED
    successor.write(topic, "successor")
    successor.finish(COMMIT)
    assert (client.read(topic), client.committed(name, topic)) == (["successor"], -1)


@pytest.mark.parametrize("version", range(6))
def test_old_versions_report_fencing_as_an_invalid_epoch(client, name, topic, version):
    versions = TV1._replace(end=version, add_partitions=min(version, 3), add_offsets=min(version, 4), init=max(version, 3))
    zombie = client.producer(name, versions)
    client.producer(name)
    expected = FENCED if version >= 2 else "INVALID_PRODUCER_EPOCH"
    assert zombie.add((topic, 0)) == {(topic, 0): expected}
    assert zombie.add_group(name) == zombie.end(COMMIT) == expected
    assert zombie.init() == (FENCED if version >= 4 else "INVALID_PRODUCER_EPOCH")


@pytest.mark.parametrize("step", range(11))
def test_every_version_completes_a_transaction(client, name, topic, step):
    produce_version = 3 + step
    newest = 5 if produce_version >= 12 else min(step, 4)
    producer = client.producer(name, Protocol(produce_version, newest, newest, min(step, 3), min(step, 4), min(step, 5)))
    producer.write(topic, "a")
    producer.send_offset(name, topic, 1)
    producer.finish(COMMIT)
    assert (client.read(topic), client.committed(name, topic)) == (["a"], 1)


@pytest.mark.parametrize("wrong", ["transactional_id", "id"])
def test_the_producer_id_must_belong_to_the_transactional_id(client, name, topic, protocol, wrong):
    producer = client.producer(name, protocol)
    stranger = producer.copy(**{wrong: {"transactional_id": f"{name}-unknown", "id": producer.id + 10_000}[wrong]})
    assert stranger.add((topic, 0)) == {(topic, 0): INVALID_MAPPING}
    assert stranger.add_group(name) == stranger.end(COMMIT) == stranger.end(ABORT) == INVALID_MAPPING
    assert stranger.produce(topic, "a") == stranger.commit_offset(name, topic, 1) == INVALID_MAPPING


def test_added_partitions_accumulate_and_keep_the_start_time(client, name, make_topic):
    topic, producer = make_topic(3), client.producer(name, TV1, timeout_ms=123_000)
    empty = producer.describe()
    assert (empty["TransactionState"], empty["TransactionStartTimeMs"], empty["Topics"]) == ("Empty", -1, [])
    before_ms = int(time.time() * 1000)
    producer.add((topic, 0), (topic, 1))
    ongoing = producer.describe()
    assert (ongoing["TransactionState"], ongoing["TransactionTimeoutMs"], ongoing["ProducerId"]) == ("Ongoing", 123_000, producer.id)
    assert before_ms - 1000 <= ongoing["TransactionStartTimeMs"] <= time.time() * 1000 + 1000
    for _ in range(2):
        assert set(producer.add((topic, 1), (topic, 2)).values()) == {"NONE"}
    assert partitions_of(producer) == {(topic, 0), (topic, 1), (topic, 2)}
    assert producer.describe()["TransactionStartTimeMs"] == ongoing["TransactionStartTimeMs"]
    producer.finish(COMMIT)
    assert partitions_of(producer) == set()
    assert [client.markers(topic, index) for index in range(3)] == [[(COMMIT, 0)]] * 3


def test_one_unknown_partition_prevents_adding_the_others(client, name, topic):
    producer, unknown = client.producer(name, TV1), [(topic, 1), (topic, -1), (f"{topic}-none", 0)]
    expected = {(topic, 0): "OPERATION_NOT_ATTEMPTED", **dict.fromkeys(unknown, "UNKNOWN_TOPIC_OR_PARTITION")}
    assert producer.add((topic, 0), *unknown) == expected
    assert producer.describe()["TransactionState"] == "Empty"


@pytest.mark.parametrize("version", [4, 5])
def test_one_request_adds_and_verifies_for_many_transactions(client, wire, name, make_topic, version):
    topic = make_topic(2)
    adding, verifying, fenced = (client.producer(f"{name}-{role}", TV1) for role in ("adding", "verifying", "fenced"))
    verifying.add((topic, 0))
    client.producer(fenced.transactional_id)
    unknown = adding.copy(transactional_id=f"{name}-unknown")
    expected = [
        (adding, False, ["NONE", "NONE"]),
        (verifying, True, ["NONE", "TRANSACTION_ABORTABLE"]),
        (fenced, True, [FENCED, FENCED]),
        (unknown, False, [INVALID_MAPPING, INVALID_MAPPING]),
    ]
    topics = [{"Name": topic, "Partitions": [0, 1]}]
    asked = [{**producer.identity, "VerifyOnly": verify_only, "Topics": topics} for producer, verify_only, _ in expected]
    answer = wire.call("AddPartitionsToTxn", {"Transactions": asked}, version)
    assert code(answer) == "NONE"
    results = {row["TransactionalId"]: partition_codes(row["TopicResults"]) for row in answer["ResultsByTransaction"]}
    assert results == {producer.transactional_id: {(topic, 0): errors[0], (topic, 1): errors[1]} for producer, _, errors in expected}
    assert (partitions_of(adding), partitions_of(verifying)) == ({(topic, 0), (topic, 1)}, {(topic, 0)})


@RESULTS
def test_tv1_keeps_the_epoch_and_accepts_only_the_same_result_again(client, name, topic, result):
    producer = client.producer(name, TV1)
    assert producer.end(result) == INVALID_STATE
    producer.write(topic, "a")
    assert producer.copy(epoch=1).end(result) == FENCED
    producer.finish(result)
    assert (producer.end(result), producer.end(not result)) == ("NONE", INVALID_STATE)
    assert (producer.describe()["ProducerEpoch"], client.markers(topic)) == (0, [(result, 0)])


@RESULTS
def test_tv2_bumps_the_epoch_with_each_transaction(client, name, topic, result):
    producer = client.producer(name, TV2)
    for epoch in (1, 2):
        producer.write(topic, "a")
        producer.finish(result)
        assert producer.epoch == producer.describe()["ProducerEpoch"] == epoch
    assert client.markers(topic) == [(result, 1), (result, 2)]


@pytest.mark.parametrize(
    ("state", "result", "epoch", "error", "new_epoch"),
    [
        ("Empty", ABORT, 0, FENCED, 1),
        ("Empty", ABORT, 1, "NONE", 2),
        ("Empty", COMMIT, 0, FENCED, 1),
        ("Empty", COMMIT, 1, INVALID_STATE, 1),
        ("CompleteAbort", ABORT, 0, "NONE", 1),
        ("CompleteAbort", ABORT, 1, "NONE", 2),
        pytest.param("CompleteAbort", COMMIT, 0, FENCED, 1, marks=pytest.mark.ottla_only("Kafka 4.3 has KAFKA-20785")),
        ("CompleteAbort", COMMIT, 1, INVALID_STATE, 1),
        ("CompleteCommit", ABORT, 0, INVALID_STATE, 1),
        ("CompleteCommit", ABORT, 1, "NONE", 2),
        ("CompleteCommit", COMMIT, 0, "NONE", 1),
        ("CompleteCommit", COMMIT, 1, INVALID_STATE, 1),
        ("CompleteCommit", COMMIT, 2, FENCED, 1),
    ],
)
def test_tv2_end_without_an_open_transaction(client, name, topic, state, result, epoch, error, new_epoch):
    """The coordinator is at epoch 1, so a request with epoch 0 is a retry."""
    producer = client.producer(name, TV2)
    if state == "Empty":
        producer = client.producer(name, TV2)
    else:
        producer.write(topic, "a")
        producer.finish(state == COMPLETE[COMMIT])
    markers, sender = client.markers(topic), producer.copy(epoch=epoch)
    assert sender.end(result) == error
    producer.wait_for(COMPLETE[ABORT] if new_epoch == 2 else state)
    assert (producer.describe()["ProducerEpoch"], client.markers(topic)) == (new_epoch, markers)
    if error == "NONE":
        assert (sender.id, sender.epoch) == (producer.id, new_epoch)


@RESULTS
def test_tv2_refuses_a_late_end_during_the_next_transaction(client, name, topic, result):
    producer = client.producer(name, TV2)
    producer.write(topic, "first")
    late = producer.copy()
    producer.finish(result)
    producer.write(topic, "second")
    assert late.end(result) == FENCED
    producer.finish(not result)
    assert client.read(topic) == (["first"] if result == COMMIT else ["second"])


def test_an_empty_abort_directly_after_a_commit_does_not_fence(client, name, topic):
    """The abort arrives while the commit is still being completed (KAFKA-18464)."""
    producer = client.producer(name, TV2)
    for number in range(30):
        producer.write(topic, str(number))
        assert (producer.end(COMMIT), producer.end(ABORT)) == ("NONE", "NONE")
    assert (producer.epoch, client.read(topic)) == (60, [str(number) for number in range(30)])


def test_a_producer_changes_its_protocol_between_transactions(client, name, topic):
    producer = client.producer(name)
    for number, producer.protocol in enumerate([TV1, TV2, TV1, TV1, TV2, TV2]):
        producer.write(topic, str(number))
        producer.finish(COMMIT)
    assert client.read(topic) == list("012345")


def test_a_transaction_is_aborted_after_its_timeout(client, name, topic, protocol):
    producer = client.producer(name, protocol, timeout_ms=1)
    # The coordinator may abort before the record arrives, so only adding the partition must succeed.
    assert producer.add((topic, 0)) == {(topic, 0): "NONE"}
    producer.produce(topic, "a")
    producer.wait_for("CompleteAbort")
    assert (producer.describe()["ProducerEpoch"], client.markers(topic)) == (1, [(ABORT, 1)])
    assert producer.produce(topic, "late") == "INVALID_PRODUCER_EPOCH"
    assert producer.copy(protocol=TV1._replace(end=1)).end(COMMIT) == "INVALID_PRODUCER_EPOCH"
    assert client.read(topic) == [] and client.is_stable(topic)


def test_a_producer_resumes_after_a_timeout_by_bumping_its_epoch(client, name, topic, protocol):
    """Clients recover in this way from INVALID_PRODUCER_EPOCH (KIP-588)."""
    producer = client.producer(name, protocol, timeout_ms=1)
    producer.add((topic, 0))
    producer.wait_for("CompleteAbort")
    producer.timeout_ms = 600_000
    assert producer.init() == "NONE"
    producer.write(topic, "a")
    producer.finish(COMMIT)
    assert client.read(topic) == ["a"]


@RESULTS
def test_a_deleted_topic_does_not_block_the_transaction(client, wire, name, make_topic, protocol, result):
    deleted, kept, producer = make_topic(), make_topic(), client.producer(name, protocol)
    producer.write(deleted, "a")
    producer.write(kept, "a")
    assert code(wire.call("DeleteTopics", {"TopicNames": [deleted], "TimeoutMs": 30_000}, 5)["Responses"][0]) == "NONE"
    producer.finish(result)
    assert client.read(kept) == (["a"] if result == COMMIT else []) and client.is_stable(kept)


@pytest.mark.parametrize("writes_again", [False, True], ids=["untouched", "written"])
def test_a_topic_recreated_during_a_transaction_is_left_stable(client, wire, name, topic, protocol, writes_again):
    producer = client.producer(name, protocol)
    producer.write(topic, "old")
    assert code(wire.call("DeleteTopics", {"TopicNames": [topic], "TimeoutMs": 30_000}, 5)["Responses"][0]) == "NONE"
    assert code(create_topic(wire, topic)) == "NONE"
    wait_for_leader(wire, topic, 60)
    if writes_again:
        producer.sequences.clear()
        assert producer.produce(topic, "new") == "NONE"
    producer.finish(COMMIT)
    assert client.read(topic) == ["new"] * writes_again and client.is_stable(topic)


def test_transactions_are_listed_by_state_producer_duration_and_pattern(client, wire, name, topic):
    empty, ongoing, committed = (client.producer(f"{name}-{role}") for role in ("empty", "ongoing", "committed"))
    ongoing.write(topic, "a")
    committed.write(topic, "b")
    committed.finish(COMMIT)

    def listed(version=2, **filters):
        answer = wire.call("ListTransactions", filters, version)
        assert code(answer) == "NONE"
        rows = [row for row in answer["TransactionStates"] if row["TransactionalId"].startswith(f"{name}-")]
        return {row["ProducerId"]: row["TransactionState"] for row in rows}

    everything = {empty.id: "Empty", ongoing.id: "Ongoing", committed.id: "CompleteCommit"}
    assert listed(0) == listed(1) == listed(2) == listed(TransactionalIdPattern="") == everything
    assert set(listed(StateFilters=["Ongoing", "Empty"])) == {empty.id, ongoing.id}
    assert set(listed(ProducerIdFilters=[committed.id, empty.id])) == {committed.id, empty.id}
    assert listed(StateFilters=["Ongoing"], ProducerIdFilters=[empty.id]) == listed(StateFilters=["Nonsense"]) == {}
    assert wire.call("ListTransactions", StateFilters=["Nonsense", "Dead"])["UnknownStateFilters"] == ["Nonsense"]
    assert set(listed(DurationFilter=0, StateFilters=["Ongoing"])) == {ongoing.id}
    assert listed(DurationFilter=3_600_000, StateFilters=["Ongoing"]) == {}
    assert set(listed(TransactionalIdPattern=".*-(empty|ongoing)")) == {empty.id, ongoing.id}
    assert listed(TransactionalIdPattern="ongoing") == {}
    assert code(wire.call("ListTransactions", TransactionalIdPattern="(")) == "INVALID_REGULAR_EXPRESSION"


@pytest.mark.ottla_only("Kafka does not limit the work of a pattern")
def test_a_pattern_that_is_too_expensive_for_the_listed_ids_is_refused(client, wire, name):
    producer = client.producer(name + "a" * 8_000)
    expensive = {"TransactionalIdPattern": "(?:[ -~]?){1000}" + "a{1000}" * 20, "ProducerIdFilters": [producer.id]}
    assert code(wire.call("ListTransactions", expensive)) == "INVALID_REGULAR_EXPRESSION"
    assert code(wire.call("ListTransactions", {**expensive, "StateFilters": ["Ongoing"]})) == "NONE"
    listed = wire.call("ListTransactions", TransactionalIdPattern=f"{name}a+")["TransactionStates"]
    assert [row["ProducerId"] for row in listed] == [producer.id]


def test_each_transactional_id_is_described_separately(client, wire, name):
    client.producer(name)
    rows = wire.call("DescribeTransactions", TransactionalIds=[f"{name}-none", name])["TransactionStates"]
    assert {row["TransactionalId"]: code(row) for row in rows} == {f"{name}-none": "TRANSACTIONAL_ID_NOT_FOUND", name: "NONE"}


def test_the_state_topic_is_internal_compacted_and_closed_to_producers(client, wire, name):
    client.producer(name)
    assert wire.call("Metadata", Topics=[{"Name": STATE_TOPIC}])["Topics"][0]["IsInternal"]
    settings = {key: entry["Value"] for key, entry in describe_config(wire, 2, STATE_TOPIC)[1].items()}
    expected = {"cleanup.policy": "compact", "unclean.leader.election.enable": "false", "segment.bytes": str(100 << 20)}
    assert {key: settings[key] for key in expected} == expected
    assert code(produce(wire, STATE_TOPIC, batches.batch([b"x"]))) == "INVALID_TOPIC_EXCEPTION"


@pytest.mark.ottla_only("Kafka accepts these and loses the transactions")
def test_the_state_topic_cannot_be_grown_deleted_or_given_a_retention(client, wire, name):
    client.producer(name)
    answers = [
        wire.call("CreatePartitions", {"Topics": [{"Name": STATE_TOPIC, "Count": 60, "Assignments": None}]})["Results"][0],
        wire.call("DeleteTopics", {"TopicNames": [STATE_TOPIC]}, 5)["Responses"][0],
        alter_config(wire, 2, STATE_TOPIC, {"cleanup.policy": "compact,delete"}),
    ]
    assert all(answer["ErrorCode"] and "internal topic" in answer["ErrorMessage"] for answer in answers), answers
