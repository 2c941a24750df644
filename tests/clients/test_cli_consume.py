"""`ottla consume` with a group, a period and a search, and the ways to name a cluster."""

import contextlib
import json
import signal
import stat
from pathlib import Path

import pytest
from confluent_kafka import Consumer
from test_cli_examples import ExampleBroker
from test_groups_wire import committed

from harness import brokers
from harness.batches import batch
from harness.cli import Shell
from harness.transactions import COMMIT, Client
from harness.waiting import eventually
from harness.wire import produce

pytestmark = [pytest.mark.ottla_only("Ottla's own command"), pytest.mark.own_security("tests the command itself")]

NEW_YEAR_2024_MS = 1_704_067_200_000
HOUR_MS = 3_600_000


@pytest.fixture(scope="module")
def broker():
    with brokers.Ottla({"offsets.topic.num.partitions": 1, "group.initial.rebalance.delay.ms": 0}) as item:
        yield item


@pytest.fixture
def shell(tmp_path, bootstrap):
    return Shell(tmp_path, bootstrap)


def position(wire, topic):
    """The group has the name of its topic."""
    return committed(wire, topic, topic)["CommittedOffset"]


def test_a_group_continues_after_the_last_printed_record(shell, wire, topic):
    consume = f"ottla consume {topic} -G {topic} --from-beginning"
    shell(f"seq 9 | ottla produce {topic}")
    assert shell(f"{consume} -n 2 > file && cat file") == b"1\n2\n"
    assert shell(f"{consume} | head -3") == b"3\n4\n5\n"
    assert b"No space left" in shell(f"{consume} > /dev/full", status=1)
    assert position(wire, topic) == 5
    shell(f"ottla topic trim {topic} --before 6")
    assert b"offsets 5 to 5" in shell(f"{consume} -n 1 2>&1 > /dev/null")
    assert shell(f"{consume} -e") == b"8\n9\n"
    assert shell(f"{consume} -e") == b""


def test_a_new_group_remembers_its_start_and_passes_markers(shell, wire, topic, bootstrap):
    shell(f"ottla produce {topic} old")
    assert shell(f"ottla consume {topic} --group {topic} -e") == b""
    with Client(bootstrap) as client:
        producer = client.producer(topic)
        producer.write(topic, "new")
        producer.finish(COMMIT)
    assert shell(f"ottla consume {topic} --group {topic} -e --committed --timeout 30") == b"new\n"
    eventually(lambda: shell(f"ottla consume {topic} --group {topic} -e") == b"" and position(wire, topic) == 3)


@pytest.mark.parametrize("protocol", ["classic", "consumer"])
def test_a_group_is_shared_with_librdkafka_and_follows_new_partitions(shell, make_topic, bootstrap, protocol):
    topic = make_topic(2)
    printed = shell.folder / "printed"
    settings = {"bootstrap.servers": bootstrap, "group.id": topic, "group.protocol": protocol}
    with shell.start(f"exec ottla consume {topic} -G {topic} --from-beginning > printed") as process:
        shell(f"ottla produce {topic} -p 0 a && ottla produce {topic} -p 1 b")
        eventually(lambda: printed.exists() and len(printed.read_text().split()) == 2, 60)
        with contextlib.closing(Consumer({**settings, "auto.offset.reset": "earliest"})) as other:
            other.subscribe([topic])
            received = []
            eventually(lambda: received.extend(other.consume(1, 0.1)) or len(other.assignment()) == 1, 60)
            shell(f"ottla produce {topic} -p {other.assignment()[0].partition} theirs")
            eventually(lambda: received.extend(other.consume(1, 0.1)) or received, 60)
            assert [record.value() for record in received] == [b"theirs"]
        shell(f"ottla topic alter {topic} --partitions 3")
        eventually(lambda: b"ok" in shell(f"ottla produce {topic} -p 2 c && echo ok || true"), 60)
        eventually(lambda: "c" in printed.read_text(), 60)
        process.send_signal(signal.SIGTERM)
        assert process.wait(60) == 0
    assert sorted(printed.read_text().split()) == ["a", "b", "c"]
    assert shell(f"ottla consume {topic} -G {topic} -e") == b""


def test_a_group_refuses_what_would_skip_records(shell, topic):
    for option in ["--search a", "--until now", "-p 0", "--from 7", "--queue q"]:
        shell(f"ottla consume {topic} -G {topic} {option}", status=2)
    shell(f"ottla queue create {topic}")
    assert b"another type" in shell(f"ottla consume {topic} -G {topic} -e", status=1)


def test_a_period_goes_by_the_times_of_the_records(shell, wire, make_topic):
    topic = make_topic(1, {"retention.ms": -1})
    hours = [7, 9, 6, 12, 8, 10]
    records = batch([b"%d" % hour for hour in hours], timestamps=[NEW_YEAR_2024_MS + it * HOUR_MS for it in hours])
    assert produce(wire, topic, records)["ErrorCode"] == 0
    consume = f"ottla consume {topic}"
    assert shell(f"{consume} --from '@2024-01-01 8:00' --until '2024-01-01 11:00 AM +0100'") == b"9\n8\n"
    assert shell(f"{consume} --until '2024-01-01 8:00' -n 2 --timeout 1m") == b"7\n6\n"
    assert shell(f"{consume} --from @3d --until now") == b""
    assert b"until 2024-01-01T08:00:00.000Z" in shell(f"{consume} --until '2024-01-01 8:00' 2>&1")
    for option in ["--until 30", "--until '8:00 CET'", "--from @1h --until 2h", "--timeout 16:30:00"]:
        shell(f"{consume} {option}", status=2)


def test_a_running_command_reads_new_partitions(shell, topic):
    shell(f"ottla produce {topic} old")
    with shell.start(f"exec ottla consume {topic} --from-beginning -n 2 --timeout 1m") as process:
        assert process.stdout.readline() == b"old\n"
        shell(f"ottla topic alter {topic} --partitions 2")
        eventually(lambda: shell(f"ottla produce {topic} --partition 1 new && echo sent || true") == b"sent\n")
        assert process.stdout.readline() == b"new\n" and process.wait() == 0


def test_a_command_says_why_records_are_beyond_its_reach(shell, topic, bootstrap):
    shell(f"ottla produce {topic} a")
    consume = f"ottla consume {topic} -e 2>&1"
    assert b"a time needs @" in shell(f"{consume} --from {NEW_YEAR_2024_MS}")
    assert b"warning" not in shell(f"{consume} --from 1 --committed")
    with Client(bootstrap) as client:
        client.producer(topic).write(topic, "open")
        assert f"transaction hides {topic}-0 from offset 1".encode() in shell(f"{consume} --from 0 --committed")


def test_a_search_prints_its_matches_and_fails_for_what_it_cannot_decode(shell, wire, topic):
    values = [b'{"total": 1}', b'{"total": 250, "first name": "Zo\\u00eb"}', b"\0\0\0\0\x07\x08Oslo", b'{"total": 300}']
    assert produce(wire, topic, batch(values))["ErrorCode"] == 0
    search = f"ottla consume {topic} --from-beginning -e --search"
    assert shell(f"{search} 'value.\"first name\"=Zoë' -n 1") == values[1] + b"\n"
    error = shell(f"{search} -value.total=1 -f json > found", status=1)
    assert b"1 record may match" in error and b"offset 2" in error
    assert [json.loads(line)["offset"] for line in (shell.folder / "found").read_text().splitlines()] == [1, 3]
    assert shell(f"{search} 'value.total>250' --value-as text") == values[3] + b"\n"
    assert b"CET" in shell(f"{search} 'value.at>2027-01-03 8:00 CET'", status=2)


@pytest.mark.parametrize("file", ["client.properties", "librdkafka.properties"])
def test_each_file_of_a_secure_broker_is_enough_for_a_command_and_a_profile(tmp_path, file):
    with ExampleBroker("ottla broker --secure", tmp_path) as broker:
        shell = Shell(tmp_path, broker.bootstrap)
        del shell.environment["OTTLA_BOOTSTRAP"]
        text = (tmp_path / "ottla-data/security" / file).read_text()
        assert f"bootstrap.servers={broker.bootstrap}\n" in text
        shell(f"ottla produce t one --command-config ottla-data/security/{file}")
        edited = text.replace(f"{tmp_path.resolve()}/", "").replace("\n", "\r\n")
        (tmp_path / "edited").write_bytes(edited.encode("utf-16"))
        shell("ottla profile create local --command-config edited && rm edited")
        assert shell("cd bin && OTTLA_PROFILE=local ottla consume t --from-beginning -e") == b"one\n"


def test_a_profile_is_private_and_is_not_mixed_with_another_cluster(shell, topic, bootstrap):
    shell("ottla profile create a")
    assert b"exists" in shell("ottla profile create a", status=1)
    assert b"letters and digits" in shell("ottla profile create ../b", status=1)
    (listed,) = json.loads(shell("ottla profile list -o json"))
    path = Path(listed["file"])
    assert listed["bootstrap"] == bootstrap and path.is_relative_to(shell.folder)
    assert [stat.S_IMODE(it.stat().st_mode) for it in (path, path.parent)] == [0o600, 0o700]
    assert topic.encode() in shell("OTTLA_BOOTSTRAP=: OTTLA_COMMAND_CONFIG=missing ottla topic list --profile a")
    assert b"unset one" in shell("OTTLA_PROFILE=a ottla topic list", status=2)
    shell("ottla topic list --profile a --command-config /dev/null", status=2)
    path.chmod(0o644)
    assert b"chmod 600" in shell("ottla topic list --profile a", status=2)
    assert b"no profile" in shell("ottla profile delete a && ottla topic list --profile a", status=2)
