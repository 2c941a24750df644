"""Pages and scrapes are bounded and say what they leave out, and a broker says how much memory its state needs."""

import re
import types
from concurrent.futures import ThreadPoolExecutor

import pytest
from test_groups_wire import is_ready
from test_memory_reserve import add_offsets

from conftest import wait_for_leader
from harness.memory import MB, gauges, used_bytes
from harness.waiting import eventually
from harness.wire import create_topic
from support.visitor import Visitor

pytestmark = [pytest.mark.ottla_only("limits that follow the memory limit"), pytest.mark.timeout(240)]


def start(start_broker, megabytes, partitions):
    broker = start_broker({"ottla.memory.bytes": megabytes * MB, "offsets.topic.num.partitions": 10})
    with broker.wire() as wire:
        create_topic(wire, "t", partitions)
        wait_for_leader(wire, "t")
        for number in range(100):
            eventually(lambda number=number: is_ready(wire, f"g{number}"), 30)
    return broker


@pytest.mark.own_security("the visitor has no login")
def test_pages_say_which_groups_they_leave_out_and_the_filter_finds_them(start_broker):
    broker = start(start_broker, 64, 10)
    offsets = [{"Name": "t", "Partitions": [{"PartitionIndex": index} for index in range(10)]}]
    with broker.wire() as wire:
        for number in range(2_000):
            wire.call("OffsetCommit", {"GroupId": f"report-{number:04}", "Topics": offsets}, 8)
    broker.settings["ottla.console.listener"] = f"127.0.0.1:{broker.ports[2]}"
    broker.stop()
    broker.start()
    eventually(lambda: gauges(broker)["ottla_groups_offsets"] == 20_000, 60)
    visitor = Visitor(types.SimpleNamespace(console_port=broker.ports[2]))

    def look(path):
        reply = visitor.get(path)
        assert reply.status == 200 and re.search(r"leaves out [\d,]+ groups, and the lag of", reply.text), reply.text
        return reply.text

    with ThreadPoolExecutor(8) as pool:
        paths = ["/", "/groups", "/topics", "/topics/t/traffic"] * 2
        pages = list(pool.map(lambda path: eventually(lambda: look(path), 60), paths))
    assert "Groups 2,000" in pages[0]
    found = visitor.get("/groups", q="REPORT-1999").text
    assert "report-1999" in found and "groups, and" not in found
    assert 0 < used_bytes(broker, "reports") < 16 * MB


def test_a_scrape_counts_the_partitions_that_it_leaves_out(start_broker):
    broker = start(start_broker, 64, 1)
    with broker.wire() as wire:
        create_topic(wire, "x" * 240, 700)

    def check():
        seen = gauges(broker)
        listed = sum(series.startswith("ottla_partition_log_end_offset") for series in seen)
        assert (seen["ottla_leader_partitions"], seen["ottla_series_left_out"]) == (711, 10 * (711 - listed))
        return 400 < listed < 711

    eventually(check, 60)


def test_a_broker_whose_state_does_not_fit_says_how_much_memory_it_needs(start_broker):
    broker = start(start_broker, 256, 50)
    with broker.wire() as wire:
        assert {add_offsets(wire, number) for number in range(250)} == {"NONE"}
    assert "does not fit" not in broker.output(1_000)

    def restart_with(megabytes):
        broker.kill()
        broker.settings["ottla.memory.bytes"] = megabytes * MB
        broker.start()
        eventually(lambda: gauges(broker)["ottla_groups_offsets"] == 250 * 50, 60)
        needs = re.findall(r"needs a memory limit of at least (\d+) MiB", broker.output(1_000))
        return [int(needed) for needed in needs]

    needs = restart_with(64)
    assert needs and 150 < needs[0] < 300, needs
    restart_with(needs[-1])
    assert eventually(lambda: 0.6 < gauges(broker)['ottla_limit_used_ratio{limit="offsets"}'] < 0.9, 30)
