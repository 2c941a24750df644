"""A handover takes nothing for absent or equal that it could not observe."""

import time
from concurrent.futures import ThreadPoolExecutor

import pytest

from harness import partitions as at
from harness import queues
from harness.brokers import Ottla
from harness.cluster import Cluster
from harness.mirror import Refused
from harness.source_proxy import SourceProxy
from harness.standby import PROMOTE, Side
from harness.waiting import eventually

pytestmark = pytest.mark.ottla_only("mirrors")

NOT_LEADER_OR_FOLLOWER = 6
GROUP_AUTHORIZATION_FAILED = 30
UNKNOWN_START = "a queue may need older records than the copy of t-0 has"


@pytest.fixture
def proxy(start_source):
    source = start_source(settings=queues.SETTINGS)
    source.create("t")
    at.write(source, "t", "abc")
    with SourceProxy(source) as item:
        yield item


@pytest.fixture
def west(proxy, start_source, tmp_path):
    return Side(tmp_path, start_source(settings=queues.SETTINGS), proxy.source, proxy.settings)


@pytest.mark.parametrize("is_running", [True, False])
def test_a_default_stays_an_override_if_one_broker_has_another(proxy, tmp_path, is_running):
    def make(settings, node_id):
        return Ottla({**settings, "log.retention.hours": 1 if node_id == 4 else 168}, node_id=node_id)

    with Cluster(4, make=make) as target:
        if not is_running:
            target.brokers[4].stop()
        west = Side(tmp_path, target, proxy.source, None)
        west.mirror.start()
        assert "retention.ms=604800000 differs" in west(PROMOTE)
        west("ottla config set brokers log.retention.ms=5000000")
        assert at.settings_of(target, "t")["retention.ms"] == "604800000"


def test_a_move_waits_for_a_queue_that_it_may_not_read(proxy, west):
    def refuse(exchange):
        if not exchange.is_a("DescribeShareGroupOffsets"):
            return None
        return exchange.encode({"Groups": [{"GroupId": "q", "ErrorCode": GROUP_AUTHORIZATION_FAILED}]})

    queues.Member(proxy.source.bootstrap, "q", "t").start().close()
    at.write(proxy.source, "t", "x")
    proxy.fault = refuse
    west.mirror.start()
    west(f"{PROMOTE} --no-wait")
    west.wait_notice("let the mirror describe it")
    proxy.fault = None
    west(PROMOTE)
    assert west.shell("ottla consume t --queue q -n 1") == b"x\n"


def test_a_source_that_is_slow_to_list_its_topics_is_not_given_up(proxy, west):
    def delay(exchange):
        if exchange.is_a("Metadata") and exchange.request()["Topics"] is None:
            time.sleep(4)

    west.mirror.start().wait_copied("t")
    proxy.fault = delay
    assert "so this is a drill" in west("ottla mirror stop old --topics t")


def test_an_invalid_request_is_not_taken_for_an_old_broker(proxy, west):
    west.mirror.start().wait_copied("t")
    refusal = west("ottla mirror promote old --topics t --fence-source --quiet-period 2h", status=1)
    assert "at most one hour" in refusal and "0.4.0" not in refusal
    at.write(proxy.source, "t", "d")


def test_all_of_many_topics_without_a_copy_count(proxy, west):
    def add_topics(exchange):
        if not exchange.is_a("Metadata") or exchange.request()["Topics"] is not None:
            return None
        response = exchange.response()
        response["Topics"] += [{**response["Topics"][0], "Name": f"x{index:04}"} for index in range(2100)]
        return exchange.encode(response)

    west.mirror.start("t").wait_copied("t")
    proxy.fault = add_topics
    eventually(lambda: "also in 100 further topics" in west("ottla mirror check old --intent failover"))
    assert "unknown loss: x2099" in west("ottla mirror stop old --topics 't|x2099' --failover")


@pytest.mark.parametrize(("refusals", "verdict"), [(2, "so this is a drill"), (10_000, "answers only in part")])
def test_a_partition_without_a_leader_does_not_give_up_the_source(proxy, west, refusals, verdict):
    def refuse(exchange):
        if not exchange.is_a("ListOffsets") or len(proxy.seen("ListOffsets")) > refusals:
            return None
        response = exchange.response()
        response["Topics"][0]["Partitions"][0]["ErrorCode"] = NOT_LEADER_OR_FOLLOWER
        return exchange.encode(response)

    west.mirror.start().wait_copied("t")
    proxy.exchanges.clear()
    proxy.fault = refuse
    assert verdict in west("ottla mirror stop old --topics t")
    assert west.mirror.describe()["topics"][0]["stop_reason"] != "failover"


def test_jobs_from_before_the_copy_are_not_skipped(sides):
    east, west = sides({"ottla.mirror.start": "latest"})
    east.cluster.create("t")
    queues.Member(east.cluster.bootstrap, "q", "t").start().close()
    east("ottla produce t a b")
    west.mirror.start()
    east("ottla produce t c")
    eventually(lambda: "keeps its position in t-0" in west("ottla mirror offsets old --to-source"))
    assert east.shell("ottla consume t --queue q -n 1") == b"a\n"
    eventually(lambda: "has unfinished records" in west("ottla mirror check old", status=1))
    east.cluster.brokers[1].kill()
    assert "a queue may need them" in west(f"{PROMOTE} --no-wait", status=1)


def test_a_topic_with_a_queue_is_not_promoted_while_the_start_of_its_copy_is_unknown(proxy, tmp_path):
    with Cluster(3, queues.SETTINGS) as target:
        west = Side(tmp_path, target, proxy.source, {"replication.factor": 1})
        west.mirror.start().wait_copied("t")
        eventually(lambda: target.is_whole("t"))
        leader = target.partitions("t")[0]["LeaderId"]
        target.brokers[leader].kill()
        target.wait_unlisted(leader)
        assert UNKNOWN_START not in west("ottla mirror check old")
        queues.Member(proxy.source.bootstrap, "q", "t").start().close()
        with ThreadPoolExecutor() as pool:
            waiting = pool.submit(west, PROMOTE, status=1)
            west.wait_notice("the move of t waits to catch up")
            west("ottla mirror promote old --topics t --cancel")
            assert UNKNOWN_START in waiting.result() and "was cancelled" in waiting.result()
            waiting = pool.submit(west, PROMOTE)
            west.wait_notice("the move of t waits to catch up")
            target.brokers[leader].restart()
            assert "promoted" in waiting.result()


def test_a_new_leader_does_not_hide_the_late_start_of_a_copy(sides):
    east, west = sides({"ottla.mirror.start": "latest"})
    east.cluster.create("t")
    queues.Member(east.cluster.bootstrap, "q", "t").start().close()
    east("ottla produce t a b")
    west.mirror.start().wait_for("t", lambda row: row["missing_offsets"] == 2)
    east.cluster.brokers[1].stop()
    west.cluster.brokers[1].stop()
    west.cluster.brokers[1].restart()
    assert "has compared the first offsets of t" in west("ottla mirror check old --intent failover")
    with pytest.raises(Refused, match=UNKNOWN_START):
        west.mirror.promote("t")
    assert "waits to catch up" not in west("ottla mirror describe old")
    assert UNKNOWN_START in west(f"{PROMOTE} --no-wait", status=1)
    east.cluster.brokers[1].restart()
    eventually(lambda: "has unfinished records" in west(PROMOTE, status=1))


def test_the_jobs_in_a_partition_that_no_worker_has_seen_are_not_skipped(sides):
    east, west = sides({"ottla.mirror.start": "latest"})
    east.cluster.create("t")
    queues.Member(east.cluster.bootstrap, "q", "t").start().close()
    east("ottla topic alter t --partitions 2 && ottla produce t -p 1 a b")
    west.mirror.start()
    assert "has unfinished records in t-1" in west(PROMOTE, status=1)


def hide_start(exchange):
    """Kafka stores no start offset in a partition that has delivered nothing."""
    if not exchange.is_a("DescribeShareGroupOffsets"):
        return None
    response = exchange.response()
    for group in response["Groups"]:
        group["Topics"][0]["Partitions"][0]["StartOffset"] = -1
    return exchange.encode(response)


@pytest.mark.parametrize("reset", ["earliest", "latest"])
def test_a_queue_without_a_start_offset_follows_its_setting_at_the_source(proxy, west, reset):
    queues.Member(proxy.source.bootstrap, "q", "t").start().close()
    west(f"ottla config set group/q share.auto.offset.reset={reset} -b {proxy.source.bootstrap}")
    proxy.fault = hide_start
    west.mirror.start()
    assert ("have no start offset" in west(PROMOTE)) == (reset == "latest")
    if reset == "earliest":
        assert west.shell("ottla consume t --queue q -n 1") == b"a\n"


def test_a_queue_that_will_start_at_the_first_record_keeps_its_older_jobs(proxy, west):
    west(f"ottla config set group/q share.auto.offset.reset=earliest -b {proxy.source.bootstrap}")
    west(f"ottla consume t --queue q -n 1 -b {proxy.source.bootstrap}")
    proxy.fault = hide_start
    west.mirror.start()
    west(f"{PROMOTE} && ottla consume t --queue q -n 3")
    assert at.delete_records(west.cluster, "t", 3) == "NONE"
    assert "keeps its position in t-0" in west("ottla mirror offsets old --to-source")
    assert not proxy.seen("AlterShareGroupOffsets")


def test_one_request_reads_the_settings_of_all_queues_without_a_start_offset(proxy, west):
    def described():
        requests = (exchange.request()["Resources"] for exchange in proxy.seen("DescribeConfigs"))
        return [[resource["ResourceName"] for resource in resources] for resources in requests]

    for queue in ("q", "r"):
        queues.Member(proxy.source.bootstrap, queue, "t").start().close()
    proxy.fault = hide_start
    west.mirror.start()
    eventually(lambda: ["q", "r"] in described())
