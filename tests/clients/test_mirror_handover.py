"""The brokers store a handover, apply its rules, and move the positions of groups and queues."""

import contextlib
import json

import pytest
from confluent_kafka import Consumer

from harness import partitions as at
from harness.mirror import metric
from harness.queues import Member
from harness.standby import PROMOTE, SWITCH, commit
from harness.transactions import COMMIT, Client, code
from harness.waiting import eventually
from harness.wire import fetch

pytestmark = pytest.mark.ottla_only("mirrors")


@pytest.fixture
def pair(sides):
    east, west = sides()
    east("ottla topic create t u && ottla produce t a b c d && ottla produce u a b c d")
    west.mirror.start().wait_copied("t")
    west.mirror.wait_copied("u")
    return east, west


def steps(side):
    return sorted((it["intent"], it["step"], it["topics"]) for it in side.mirror.describe().get("handovers", []))


def subscribed(side, *topics):
    settings = {"bootstrap.servers": side.cluster.bootstrap, "group.id": "g", "auto.offset.reset": "earliest"}
    consumer = Consumer({**settings, "fetch.wait.max.ms": 20})
    consumer.subscribe(list(topics))
    return contextlib.closing(consumer)


def queue_start(side):
    asked = [{"GroupId": "q", "Topics": [{"TopicName": "t", "Partitions": [0]}]}]
    with side.cluster.anyone() as wire:
        [group] = wire.call("DescribeShareGroupOffsets", Groups=asked)["Groups"]
    assert code(group) == "NONE"
    return group["Topics"][0]["Partitions"][0]["StartOffset"]


def add_jobs(east):
    """Leaves the queue `q` at offset 5, with the jobs y and z."""
    Member(east.cluster.bootstrap, "q", "t").start().close()
    assert east.shell("ottla produce t -q x y z && ottla consume t --queue q -n 1") == b"x\n"


def test_a_consumer_at_the_source_is_reported_until_it_leaves(pair):
    east, west = pair
    left = "get no record that is produced here: g"
    with subscribed(east, "t") as consumer:
        assert consumer.poll(60).value() == b"a"
        assert left not in west("ottla mirror check old --topics u")
        assert left in west("ottla mirror check old")
        assert steps(west) == []
        assert left in west(PROMOTE)
        west.wait_notice(left)
        assert "has left consumers" in west("ottla status", status=1)
        assert metric(west.cluster, "ottla_mirror_warnings") == 1
    eventually(lambda: not west.mirror.describe()["warnings"])
    west("ottla status")
    east("ottla produce t late && ottla topic create __connect-offsets")
    report = west("ottla mirror delete old")
    assert "received records in t" in report and "only the source has the records of __connect-offsets" in report


def test_a_switch_whose_caller_dies_moves_its_queues_and_waits_visibly(pair):
    east, west = pair
    with Client(east.cluster.bootstrap) as client:
        producer = client.producer("open")
        producer.write("u", "v")
        add_jobs(east)
        east(commit("g", 3))
        at.wait_committed(west.cluster, "g", "t", 3)
        with west.shell.start(SWITCH):
            west.mirror.wait_state("t", "DRAINING")
        west.cluster.brokers[1].kill()
        west.cluster.brokers[1].restart()
        east(commit("g", 1))
        producer.finish(COMMIT)
    eventually(lambda: steps(west) == [("switch", "reverse", ["t", "u"])])
    assert (at.committed(west.cluster, "g", "t"), queue_start(west)) == (1, 5)
    [handover] = west.mirror.describe()["handovers"]
    assert (handover["groups"], handover["queues"]) == (["g"], ["q"])
    assert "waits for a caller to make the source a standby" in west(f"{PROMOTE} && ottla status")
    assert west.shell("ottla consume t --queue q -n 1") == b"y\n"
    west(SWITCH)
    assert steps(west) == [("switch", "done", ["t", "u"])]
    assert west.shell("ottla consume t --queue q -n 1") == b"z\n"


def test_a_copy_that_is_behind_is_not_fenced_and_another_caller_can_cancel(pair):
    east, west = pair
    west("ottla config set brokers mirror.replication.throttled.rate=10000")
    east("seq -f %01000g 8000 | ottla produce t")
    with west.shell.start(f"{PROMOTE} --fence-source") as promotion:
        assert any(line.startswith(b"waiting: t-0") for line in promotion.stderr)
        east("ottla produce t unfenced")
        assert steps(west) == [("move", "catch_up", ["t", "u"])]
        west("ottla mirror promote old --topics u --cancel")
        assert b"was cancelled" in promotion.stderr.read() and promotion.wait() == 1
    assert steps(west) == [("move", "cancelled", ["t", "u"])]


@pytest.mark.parametrize("ending", ["pause old --topics t", "promote old --topics t --cancel"])
def test_a_cancelled_drain_remembers_its_fence(pair, ending):
    east, west = pair
    west(f"ottla mirror promote old --topics t,u --fence-source --quiet-period 1h --no-wait && ottla mirror {ending}")
    west.wait_notice("the source may still be fenced")
    west("ottla mirror promote old --topics t --cancel --fence-source")
    east("ottla produce t e && ottla produce u e")
    assert steps(west) == [("move", "cancelled", ["t", "u"])]


def test_a_failover_keeps_the_position_of_a_queue_that_a_drill_has_used(pair):
    east, west = pair
    add_jobs(east)
    west.mirror.wait_copied("t")
    eventually(lambda: queue_start(west) == 5)
    west("ottla mirror stop old --topics t --drill")
    assert west.shell("ottla consume t --queue q -n 2") == b"y\nz\n"
    east(commit("g", 1))
    west(f"ottla produce t test && {commit('g', 8)} && {commit('new', 2)}")
    for command in ("start old --topics t --truncate", "check old"):
        assert "further here than at the source: new;" in west(f"ottla mirror {command}")
    east.cluster.brokers[1].kill()
    west("ottla mirror stop old --topics '.*'")
    assert steps(west) == [("failover", "done", ["t", "u"])]
    assert at.committed(west.cluster, "g", "t") == 1
    assert west.shell("ottla consume t --queue q -n 2") == b"y\nz\n"


def test_a_worker_that_moves_at_once_continues_with_the_next_job(pair):
    east, west = pair
    add_jobs(east)
    west.mirror.wait_copied("t")
    assert west.shell("ottla consume t --queue q -n 1") == b"y\n"
    west(PROMOTE)
    assert west.shell("ottla consume t --queue q -n 1") == b"z\n"


def test_a_failover_names_each_topic_whose_records_it_lacks(pair):
    east, west = pair
    east("ottla topic create __excluded && ottla topic delete t -y && ottla topic create t && ottla produce t new")
    west.mirror.wait_failure("t", "topic_recreated")
    eventually(lambda: "unknown loss: __excluded" in west("ottla mirror check old --intent failover"))
    east.cluster.brokers[1].kill()
    for _ in range(2):
        report = west("ottla mirror stop old --topics '.*'")
        assert "unknown loss: t: the source has recreated" in report and "unknown loss: __excluded" in report
        assert "known loss: 0 offsets," not in report
        west.cluster.brokers[1].kill()
        west.cluster.brokers[1].restart()


def test_a_topic_that_the_source_has_deleted_holds_up_nothing(pair):
    east, west = pair
    east("ottla topic delete u -y")
    west.mirror.wait_failure("u", "topic_deleted")
    assert "its source has deleted" in west("ottla status")
    assert "deleted at the source, and so not promoted: u" in west(SWITCH)


def test_a_group_moves_and_returns_as_a_whole(pair):
    east, west = pair
    with subscribed(east, "t", "u") as old:
        assert len(old.consume(8, 60)) == 8
        old.commit(asynchronous=False)
        at.wait_committed(west.cluster, "g", "t", 4)
        west.mirror.fail_over("t")
        with subscribed(west, "t", "u"):
            west.wait_notice('group "g" waits')
    east("ottla produce u e")
    west.mirror.wait_copied("u")
    at.commit(west.cluster, "g", "u", 5)
    west("ottla mirror copy-back old --topics t")
    assert at.committed(east.cluster, "g", "u") == 5
    assert "has taken over topic t" in west(f"{PROMOTE} --fence-source --accept-stopped", status=1)


@pytest.mark.parametrize("default_in_west", [604_800_000, 3_600_000], ids=["same", "shorter"])
def test_a_topic_follows_its_defaults_after_a_switch_and_back(sides, default_in_west):
    east, west = sides()
    west(f"ottla config set brokers log.retention.ms={default_in_west}")
    east("ottla topic create t && ottla topic create own -c retention.ms=604800000")
    west.mirror.start()
    assert ("retention.ms=604800000 differs" in west(SWITCH)) == (default_in_west == 3_600_000)
    assert at.settings_of(west.cluster, "t")["retention.ms"] == "604800000"
    for topic in ("t", "own"):
        east.mirror.wait_state(topic, "MIRRORING")
    east(f"{SWITCH} && ottla config set brokers log.retention.ms=7776000000")
    assert [at.settings_of(east.cluster, it)["retention.ms"] for it in ("t", "own")] == ["7776000000", "604800000"]


def test_an_offset_beyond_a_copy_is_retried_instead_of_reset(pair):
    _, west = pair
    with Client(west.cluster.bootstrap) as client:
        assert code(fetch(client.leader("t"), "t", 9)) == "OFFSET_NOT_AVAILABLE"
        west.mirror.promote("t")
        assert code(fetch(client.leader("t"), "t", 9)) == "OFFSET_OUT_OF_RANGE"


def test_a_standby_refuses_a_redrive_and_has_only_the_waiting_dead_jobs_after_its_promotion(pair):
    east, west = pair
    east("ottla queue create q --topic t && ottla consume t --queue q -n 4 --exec 'exit 65'")
    east("ottla consume dlq.q --from earliest -n 4 && ottla queue discard q t/0/0 t/0/1")
    west.mirror.start().wait_copied("dlq.q")
    west("ottla config set group/q errors.deadletterqueue.topic.name=dlq.q")
    assert "POLICY_VIOLATION" in west("ottla group redrive q", status=1)
    eventually(lambda: "t/0/0" not in west("ottla queue jobs q --state dead"), 60)
    west.mirror.promote("t", "dlq.q")
    assert "2 records redriven" in west("ottla group redrive q")
    assert west("ottla consume t --queue q -n 2 -q").split() == ["c", "d"]


def test_check_compares_the_brokers_and_warns_of_topics_at_risk(start_source, pair, tmp_path):
    _, west = pair
    source = start_source(settings={"transaction.max.timeout.ms": 3_600_000, "num.partitions": 7})
    source.create("__offsets")
    source.create("keys", configs={"cleanup.policy": "compact", "delete.retention.ms": 100})
    (tmp_path / "source").write_text(f"bootstrap.servers={source.bootstrap}")
    findings = json.loads(west.shell(f"ottla mirror check --mirror-config {tmp_path}/source -o json"))["findings"]
    assert {name for it in findings if it["level"] == "warning" for name in it["names"]} == {
        "__offsets",
        "keys",
        "num.partitions (1 here, 7 at the source)",
        "transaction.max.timeout.ms (900000 here, 3600000 at the source)",
    }


def test_a_topic_is_not_fenced_while_workers_here_keep_its_queue_from_moving(pair):
    east, west = pair
    worker = Member(west.cluster.bootstrap, "q", "u").start()
    add_jobs(east)
    west.wait_notice("stop its workers here")
    with west.shell.start(SWITCH) as switch:
        assert any(line.startswith(b'waiting: the start offsets of share group "q"') for line in switch.stderr)
        east("ottla produce u unfenced")
        worker.close()
        assert switch.wait() == 0
    assert west.shell("ottla consume t --queue q -n 2") == b"y\nz\n"


def test_a_drain_ends_although_the_source_deletes_one_of_its_topics(pair):
    east, west = pair
    with Client(east.cluster.bootstrap) as client:
        client.producer("open").write("u", "v")
    with west.shell.start(f"{PROMOTE} --fence-source") as promotion:
        west.mirror.wait_state("u", "DRAINING")
        east("ottla topic delete u -y")
        assert promotion.wait(60) == 0
    assert steps(west) == [("move", "done", ["t"])]


def test_a_queue_returns_with_its_waiting_jobs(pair):
    east, west = pair
    add_jobs(east)
    west.mirror.wait_copied("t")
    west("ottla consume t --queue q -n 1 && ottla mirror offsets old --to-source")
    assert queue_start(east) == 6
    west(PROMOTE)
    Member(west.cluster.bootstrap, "new", "t").start().close()
    with Client(west.cluster.bootstrap) as client:
        producer = client.producer("takes-two-offsets")
        producer.write("t", "1")
        producer.finish(COMMIT)
    west("ottla produce t 2 3 && ottla consume t --queue q -n 3 && ottla mirror copy-back old")
    assert east.shell("ottla consume t --queue q -n 1") == b"3\n"
    assert east.shell("ottla consume t --queue new -n 3") == b"1\n2\n3\n"


def test_a_queue_returns_only_after_the_jobs_that_the_source_has_deleted(pair):
    east, west = pair
    add_jobs(east)
    west(f"{PROMOTE} && ottla produce t new")
    assert at.delete_records(east.cluster, "t", 7) == "NONE"
    assert "group q: the source has deleted offsets 5 to 6 of t-0" in west("ottla mirror copy-back old", status=1)
    west("ottla consume t --queue q -n 2 && ottla mirror copy-back old")
    assert east.shell("ottla consume t --queue q -n 1") == b"new\n"


def test_a_promoted_queue_follows_the_work_at_the_source_but_not_its_retention(pair):
    east, west = pair
    add_jobs(east)
    west(PROMOTE)
    east("ottla consume t --queue q -n 1")
    eventually(lambda: queue_start(west) == 6)
    assert at.delete_records(east.cluster, "t", 7) == "NONE"
    assert queue_start(east) == 7
    # Each copied commit shows that another round has begun.
    for offset in (1, 2, 3):
        at.commit(east.cluster, "g", "u", offset)
        at.wait_committed(west.cluster, "g", "u", offset)
    assert queue_start(west) == 6


def test_a_queue_returns_as_a_whole(pair):
    east, west = pair
    for topic in ("t", "u"):
        Member(east.cluster.bootstrap, "q", topic).start().close()
    east("ottla produce u done waiting")
    west.mirror.wait_copied("u")
    west("ottla mirror promote old --topics t --fence-source")
    assert west.shell("ottla consume u --queue q -n 1") == b"done\n"
    west("ottla mirror copy-back old --topics t")
    assert east.shell("ottla consume u --queue q -n 1") == b"waiting\n"


@pytest.mark.parametrize("is_deleted", [False, True])
def test_a_topic_that_has_returned_holds_up_no_other(pair, is_deleted):
    east, west = pair
    west(f"{PROMOTE} --fence-source")
    for topic in ("t", "u"):
        at.commit(west.cluster, "g", topic, 2)
    west("ottla mirror copy-back old --topics u")
    assert at.delete_records(east.cluster, "u", 4) == "NONE"
    if is_deleted:
        east("ottla topic delete u -y")
    at.commit(west.cluster, "g", "t", 3)
    west("ottla mirror copy-back old --topics t")
    assert at.committed(east.cluster, "g", "t") == 3


def test_a_rewind_at_the_source_is_not_taken_for_progress_here(pair):
    east, west = pair
    east(commit("g", 3))
    at.wait_committed(west.cluster, "g", "t", 3)
    east(commit("g", 1))
    assert "further here" not in west("ottla mirror check old")
