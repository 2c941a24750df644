"""Groups keep their positions. Abandoned ones raise no alert, and give way only when memory is short."""

import itertools
import re

import pytest
from test_cluster_incidents import ottla
from test_groups_metrics import start
from test_groups_wire import code, commit, committed, is_ready
from test_memory_reserve import add_offsets
from world import clock

from conftest import wait_for_leader
from harness import queues
from harness.brokers import Ottla
from harness.cli import Shell
from harness.memory import MB, gauges, used_bytes, used_ratio
from harness.transactions import Client
from harness.waiting import eventually
from harness.wire import create_topic, error_name

pytestmark = [pytest.mark.ottla_only("Kafka's offsets expire"), pytest.mark.timeout(240)]

DAY = 86_400
SETTINGS = {
    **queues.SETTINGS,
    "offsets.topic.num.partitions": 4,
    "transaction.state.log.num.partitions": 1,
    "offsets.retention.check.interval.ms": 200,
    "log.retention.ms": -1,
}


@pytest.fixture
def wall(tmp_path):
    return clock.Clock(clock.build(tmp_path), tmp_path / "clock")


@pytest.fixture
def start_with_clock(wall):
    """Like `start_broker`, for one broker whose clock is `wall`."""
    started = []

    def start_one(settings):
        started.append(Ottla({**SETTINGS, **settings}))
        started[0].environment |= wall.environment()
        return started[0].start()

    yield start_one
    for broker in started:
        broker.destroy()


def health(broker):
    return ottla(broker, "cluster", "health", "--max-lag", "60")


def groups(wire):
    return {item["GroupId"] for item in wire.call("ListGroups", {}, 5)["Groups"]}


@pytest.mark.own_security("the certificate expires within that month")
def test_a_group_that_was_away_for_a_month_has_its_position_and_has_stopped_alerting(start_with_clock, wall):
    broker = start(start_with_clock)
    with broker.wire() as wire:
        assert code(commit(wire, "behind", "t", 4)) == "NONE"
        eventually(lambda: 'group "behind" is lagging' in health(broker)[1], 30)
        wall.set(30 * DAY)
        eventually(lambda: gauges(broker)["ottla_groups_abandoned"] == 1, 30)
        assert [series for series in gauges(broker) if "behind" in series] == []
        status, text = health(broker)
        assert status == 0 and "behind" not in text, text
        assert committed(wire, "behind", "t")["CommittedOffset"] == 4

        assert code(commit(wire, "behind", "t", 5)) == "NONE"
        eventually(lambda: 'group "behind" is lagging' in health(broker)[1], 30)


@pytest.mark.parametrize("is_set", [False, True])
def test_a_redrive_never_repeats_its_letters(start_with_clock, wall, tmp_path, is_set):
    broker = start(start_with_clock, **({"offsets.retention.minutes": 10_080} if is_set else {}))
    shell = Shell(tmp_path, broker.bootstrap)
    shell("ottla queue create pay && ottla produce pay charge")
    shell("ottla consume pay --queue pay --count 1 --exec 'exit 65'")
    eventually(lambda: b"charge" in shell("ottla consume dlq.pay --from-beginning --until-end"), 30)
    shell("ottla topic alter dlq.pay --config retention.ms=-1 && ottla queue redrive pay")
    assert shell("ottla consume pay --queue pay --count 1") == b"charge\n"
    with broker.wire() as wire:
        assert code(commit(wire, "behind", "t", 4)) == "NONE"
        wall.set(30 * DAY)
        eventually(lambda: gauges(broker)["ottla_groups_abandoned"] == (0 if is_set else 1), 30)
        eventually(lambda: ("behind" in groups(wire)) != is_set, 30)
    assert b"0 records redriven" in shell("ottla queue redrive pay")


def test_the_oldest_abandoned_groups_make_room_for_groups_topics_and_transactional_ids(start_with_clock, wall):
    broker = start_with_clock({"ottla.memory.bytes": 64 * MB})
    with broker.wire() as wire:
        create_topic(wire, "t", 50)
        wait_for_leader(wire, "t")
        for number in range(20):
            eventually(lambda number=number: is_ready(wire, f"offsets{number}"), 30)
        count = next(number for number in itertools.count() if add_offsets(wire, number) != "NONE")
        wall.set(6 * DAY)
        assert error_name(create_topic(wire, "wide", 400)["ErrorCode"]) == "POLICY_VIOLATION"
        assert add_offsets(wire, count) != "NONE"

        wall.set(8 * DAY)
        eventually(lambda: used_bytes(broker, "offsets") == 0, 30)
        assert len(groups(wire)) == count, "nothing gives way before its memory is needed"
        assert {add_offsets(wire, number) for number in range(count, count + 5)} == {"NONE"}
        assert error_name(create_topic(wire, "wide", 400)["ErrorCode"]) == "NONE"
        with Client(broker.bootstrap) as client:
            client.producer("new")

        def check():
            seen = gauges(broker)
            deleted = int(seen["ottla_group_evictions_total"])
            assert 10 <= deleted < count // 2
            assert groups(wire) == {f"offsets{number}" for number in range(deleted, count + 5)}
            return deleted

        eventually(check, 30)
    assert re.search(r"deleted the oldest abandoned groups.*offsets0", broker.output(1_000))
    assert max(used_ratio(broker, limit) for limit in ("offsets", "topics", "transactional_ids")) < 0.8


def test_the_health_check_names_the_records_that_a_group_has_missed(start_broker):
    broker = start(start_broker, **{"log.retention.check.interval.ms": 200, "log.initial.task.delay.ms": 0})
    with broker.wire() as wire:
        assert code(commit(wire, "behind", "t", 4)) == "NONE"
        assert code(commit(wire, "done", "t", 10)) == "NONE"
        assert ottla(broker, "topic", "alter", "t", "--config", "retention.ms=1ms")[0] == 0
        eventually(lambda: gauges(broker).get('ottla_group_missed_records{group="behind"}') == 6, 60)
        status, text = health(broker)
        assert status == 1 and 'group "behind" has missed records' in text, text
        assert "6 records" in text and "offsets 4 to 9 of t-0" in text and "done" not in text, text
        assert ottla(broker, "cluster", "health")[0] == 0
    assert ottla(broker, "group", "reset-offsets", "behind", "--topic", "t", "--to-current", "--execute")[0] == 0
    eventually(lambda: health(broker)[0] == 0, 30)
