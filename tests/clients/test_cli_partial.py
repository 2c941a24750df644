"""A command that has done or seen only a part fails, and names what is missing."""

import signal

import pytest

from harness.cli import Shell
from harness.cluster import Cluster
from harness.waiting import eventually

pytestmark = [pytest.mark.ottla_only("Ottla's own command"), pytest.mark.own_security("tests the command itself")]


@pytest.fixture
def shell(start_broker, tmp_path):
    return Shell(tmp_path, start_broker({"offsets.topic.num.partitions": 1}).bootstrap)


def test_consume_fails_if_it_stops_before_its_end_or_its_count(shell):
    shell("ottla produce t a b")
    assert b"after 2 of 3 records" in shell("ottla consume t --from-beginning -n 3 --timeout 2", status=1)
    assert shell("ottla consume t --from-beginning -n 3 -e && ottla consume t --from 1 --timeout 2") == b"a\nb\nb\n"
    with shell.start("exec ottla consume t --from-beginning -n 3") as process:
        assert process.stdout.readline() == b"a\n"
        process.send_signal(signal.SIGINT)
        assert b"interrupted after 2 of 3" in process.stderr.read() and process.wait() == 1
    shell("seq -f %0999g 10000 | ottla produce t && ottla quota set --default-client-id consumer_byte_rate=10000")
    for option in ["-e", ""]:
        assert b"to 10001 of t-0" in shell(f"ottla consume t --from-beginning {option} --timeout 1", status=1)


def test_offsets_change_only_if_all_that_is_named_is_understood(shell):
    shell("ottla produce t a && ottla produce u a && ottla group reset-offsets g -t t --to-earliest --execute")
    times = ["20270105120000", "20270105", "2027", "2612-01-05", "2099-01-05"]
    for target in [*(f"--to-datetime {time}" for time in times), "--by-duration 1M"]:
        shell(f"ottla group reset-offsets g -t t {target} --execute", status=2)
    assert b'no offset for topic "u"' in shell("ottla group delete-offsets g -t t -t u", status=1)
    from_file = "echo t,0,1 | ottla group reset-offsets g --from-file - -t t:0,1 --execute"
    assert b"no offset for t-1" in shell(from_file, status=1)
    assert shell("ottla group reset-offsets g --all-topics --to-current --export") == b"t,0,0\n"


def test_a_list_that_lacks_the_share_of_a_broker_fails(tmp_path):
    settings = {"offsets.topic.num.partitions": 3, "offsets.topic.replication.factor": 1}
    with Cluster(3, settings) as cluster:
        shell = Shell(tmp_path, cluster.brokers[1].bootstrap)
        shell("ottla topic create t -p 3 --replication-factor 1")
        shell("ottla group reset-offsets g -t t --to-earliest --execute")
        cluster.brokers[3].kill()
        eventually(lambda: b"fenced" in shell("ottla cluster info 2>&1 || true"), 60)
        assert b"lacks the groups in 1 partition" in shell("ottla group list", status=1)
        assert b"fenced broker 3" in shell("ottla cluster dirs", status=1)
        assert b"lack of a leader: t-" in shell("ottla transaction describe-producers -t t", status=1)


def test_the_counts_of_a_queue_fail_if_they_lack_a_partition(tmp_path):
    with Cluster(3, {"offsets.topic.num.partitions": 1, "share.coordinator.state.topic.num.partitions": 1}) as cluster:
        shell = Shell(tmp_path, cluster.brokers[1].bootstrap)
        shell("ottla topic create q -p 3 --replication-factor 1 && ottla queue create q && ottla queue describe q")
        cluster.brokers[3].stop()
        for command in ["describe q", "list"]:
            assert b"is not counted: " in shell(f"ottla queue {command}", status=1)
