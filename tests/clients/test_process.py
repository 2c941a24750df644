"""The process: starting, refusing to start, stopping, several data directories, a full disk."""

import contextlib
import os
import signal
import socket
import subprocess
import urllib.request

import pytest

from conftest import wait_for_leader
from harness import batches, brokers
from harness.disks import fill, small_disk
from harness.tools import complete
from harness.waiting import eventually
from harness.wire import create_topic, error_name, fetch, list_offset, produce, topic_id

ours = pytest.mark.ottla_only("its messages and limits are its own")


def code(answer):
    return error_name(answer["ErrorCode"])


def refused(start_broker, settings=None, **options):
    """Starts a broker that must refuse; returns what it printed."""
    broker = start_broker(settings, launch_only=True, **options)
    assert broker.wait_exit(60) != 0
    return broker.output()


@ours
def test_a_busy_port_is_one_clear_line(start_broker):
    with socket.socket() as other:
        other.bind(("127.0.0.1", 0))
        other.listen()
        port = other.getsockname()[1]
        text = refused(start_broker, {"listeners": f"PLAINTEXT://127.0.0.1:{port}"})
    assert str(port) in text
    assert "in use" in text.lower()


@ours
@pytest.mark.parametrize(
    ("key", "value"),
    [("log.retenton.ms", "1"), ("log.segment.bytes", "many"), ("num.partitions", "0"), ("listeners", "nowhere")],
)
def test_a_bad_setting_is_one_clear_line(start_broker, key, value):
    text = refused(start_broker, {key: value})
    assert key in text
    assert len([line for line in text.splitlines() if line.strip()]) <= 8


@ours
def test_an_unreadable_config_file_is_reported(tmp_path):
    done = complete([brokers.Ottla.binary(), "broker", "--config", tmp_path / "none"], timeout=20, env=brokers.clean_environment())
    assert done.returncode != 0
    assert str(tmp_path / "none") in done.stderr + done.stdout


@ours
def test_settings_come_from_the_environment_too(start_broker):
    broker = start_broker(environment={"OTTLA_NUM_PARTITIONS": "7"})
    with broker.wire() as wire:
        assert create_topic(wire, "t", -1)["NumPartitions"] == 7


@ours
def test_the_startup_banner_lists_addresses_and_directories(start_broker):
    broker = start_broker()
    eventually(lambda: broker.bootstrap in broker.output())
    text = broker.output()
    assert str(broker.data_dirs[0]) in text
    with broker.wire() as wire:
        assert wire.call("Metadata", {"Topics": []}, 12)["ClusterId"] in text


def without_shutdown_timeout(start_broker):
    """A shutdown that waits for a request or a permit outlasts the timeout of `stop`."""
    patient = {"ottla.shutdown.timeout.ms": 3_600_000, "ottla.shutdown.permit.timeout.ms": 3_600_000}
    return start_broker(patient if brokers.flavour().flavour == "ottla" else {})


def test_sigterm_is_clean_and_nothing_is_recovered_after_it(start_broker):
    broker = without_shutdown_timeout(start_broker)
    with broker.wire() as wire:
        create_topic(wire, "t", 10)
        wait_for_leader(wire, "t")
        for index in range(10):
            produce(wire, "t", batches.batch([b"x" * 1000]), partition=index)
    _, exit_code = broker.stop()
    if broker.flavour == "ottla":
        assert exit_code == 0
    assert (broker.data_dirs[0] / ".kafka_cleanshutdown").exists()
    broker.restart()
    with broker.wire() as wire:
        wait_for_leader(wire, "t")
        assert list_offset(wire, "t", -1)["Offset"] == 1


def test_sigterm_with_open_fetches_and_connections(start_broker):
    broker = without_shutdown_timeout(start_broker)
    with broker.wire() as wire, contextlib.ExitStack() as stack:
        create_topic(wire, "t")
        wait_for_leader(wire, "t")
        row = {"Partition": 0, "FetchOffset": 0, "PartitionMaxBytes": 1 << 20}
        body = {"MaxWaitMs": 600_000, "MinBytes": 1, "MaxBytes": 1 << 20, "Topics": [{"Topic": "t", "Partitions": [row]}]}
        for number in range(20):
            consumer = stack.enter_context(broker.wire())
            consumer.send("Fetch", body, 12)
            if broker.flavour == "ottla":
                # Requests start in order, so the fetch is waiting once the next request has had its effect.
                consumer.send("Metadata", {"Topics": [{"Name": f"marker-{number}"}]}, 12)
                eventually(lambda: topic_id(wire, f"marker-{number}"), pause=0.005)
        assert broker.stop()[1] == (0 if broker.flavour == "ottla" else 128 + signal.SIGTERM)


@ours
def test_sigint_stops_too(start_broker):
    broker = start_broker()
    broker.signal(signal.SIGINT)
    assert broker.wait_exit(10) == 0


def test_several_data_directories_share_the_partitions(start_broker, tmp_path):
    folders = [tmp_path / "a", tmp_path / "b", tmp_path / "c"]
    broker = start_broker(data_dirs=folders)
    with broker.wire() as wire:
        create_topic(wire, "t", 9)
        wait_for_leader(wire, "t")
        for index in range(9):
            assert code(produce(wire, "t", batches.batch([b"x"]), partition=index)) == "NONE"
        answer = wire.call("DescribeLogDirs", {"Topics": None})
        assert {item["LogDir"] for item in answer["Results"]} == {str(item) for item in folders}
    assert [len(list(folder.glob("t-*"))) for folder in folders] == [3, 3, 3]
    broker.kill()
    broker.restart()
    with broker.wire() as wire:
        wait_for_leader(wire, "t")
        assert [list_offset(wire, "t", -1, index)["Offset"] for index in range(9)] == [1] * 9


@ours
def test_a_data_directory_of_another_cluster_is_refused(start_broker, tmp_path):
    folders = [tmp_path / "a", tmp_path / "b"]
    first, second = start_broker(data_dirs=folders[:1]), start_broker(data_dirs=folders[1:])
    first.stop()
    second.stop()
    text = refused(start_broker, data_dirs=folders)
    assert "cluster" in text.lower()


@ours
def test_metrics_and_health(start_broker):
    broker = start_broker()
    with broker.wire() as wire:
        create_topic(wire, "seen")
        wait_for_leader(wire, "seen")
        produce(wire, "seen", batches.batch([b"x"]))

    def get(path):
        with urllib.request.urlopen(broker.http + path, timeout=5) as answer:
            return answer.status, answer.read().decode()

    assert get("/livez")[0] == 200
    eventually(lambda: get("/readyz")[0] == 200)
    text = get("/metrics")[1]
    assert 'topic="seen"' in text
    assert "ottla_" in text


@ours
@pytest.mark.root
def test_a_full_disk_refuses_produce_serves_reads_and_recovers_by_itself(start_broker):
    with small_disk(192) as folder:
        broker = start_broker({"log.retention.check.interval.ms": 500}, data_dirs=[folder / "data"])
        wire = broker.wire()
        for topic in ("filler", "other"):
            create_topic(wire, topic, 1, {"segment.bytes": 4 << 20, "file.delete.delay.ms": 0})
            wait_for_leader(wire, topic)
        assert code(produce(wire, "other", batches.batch([b"x"]))) == "NONE"
        sent = 0
        while (answer := code(produce(wire, "filler", batches.batch([os.urandom(500_000)])))) == "NONE":
            sent += 1
            assert sent < 1000
        assert answer in ("KAFKA_STORAGE_ERROR", "NOT_ENOUGH_REPLICAS"), answer
        assert len(batches.parse(fetch(wire, "filler", 0)["Records"])) > 0
        assert list_offset(wire, "filler", -1)["Offset"] == sent
        rows = [{"PartitionIndex": 0, "Offset": sent}]
        deleted = wire.call("DeleteRecords", {"Topics": [{"Name": "filler", "Partitions": rows}], "TimeoutMs": 5000})
        assert code(deleted["Topics"][0]["Partitions"][0]) == "NONE"
        wire.call("DeleteTopics", {"Topics": [{"Name": "filler"}], "TimeoutMs": 5000}, 6)
        eventually(lambda: code(produce(wire, "other", batches.batch([b"y" * 100_000]))) == "NONE", 40)
        wire.close()


@ours
@pytest.mark.root
def test_a_start_on_a_full_disk_works_and_reads_are_served(start_broker):
    with small_disk(96) as folder:
        broker = start_broker(data_dirs=[folder / "data"])
        with broker.wire() as wire:
            create_topic(wire, "t")
            wait_for_leader(wire, "t")
            assert code(produce(wire, "t", batches.batch([b"kept" * 1000]))) == "NONE"
        broker.stop()
        fill(folder)
        broker.restart()
        with broker.wire() as wire:
            eventually(lambda: len(batches.parse(fetch(wire, "t", 0)["Records"])) == 1)
            assert code(produce(wire, "t", batches.batch([b"x" * 100_000]))) != "NONE"
        (folder / "ballast").unlink()
        with broker.wire() as wire:
            eventually(lambda: code(produce(wire, "t", batches.batch([b"x" * 1000]))) == "NONE", 40)


@ours
@pytest.mark.root
def test_only_the_directory_that_became_read_only_is_taken_offline(start_broker, tmp_path):
    with small_disk(128) as bad:
        broker = start_broker(data_dirs=[tmp_path / "data", bad / "data"])
        with broker.wire() as wire:
            create_topic(wire, "t", 4)
            wait_for_leader(wire, "t")
            for index in range(4):
                assert code(produce(wire, "t", batches.batch([b"x"]), partition=index)) == "NONE"
        on_bad = {int(item.name.rsplit("-", 1)[1]) for item in (bad / "data").glob("t-*")}
        assert len(on_bad) == 2
        broker.stop()
        subprocess.run(["mount", "-o", "remount,ro", str(bad)], check=True)
        broker.restart()
        with broker.wire() as wire:
            for index in set(range(4)) - on_bad:
                eventually(lambda: code(produce(wire, "t", batches.batch([b"x"]), partition=index)) == "NONE")
            for index in on_bad:
                assert code(produce(wire, "t", batches.batch([b"x"]), partition=index)) != "NONE"
            states = {item["LogDir"]: code(item) for item in wire.call("DescribeLogDirs", {"Topics": None})["Results"]}
            assert states == {str(tmp_path / "data"): "NONE", str(bad / "data"): "KAFKA_STORAGE_ERROR"}


@ours
@pytest.mark.root
def test_a_read_only_directory_is_reported_at_startup(start_broker):
    with small_disk(16) as folder:
        subprocess.run(["mount", "-o", "remount,ro", str(folder)], check=True)
        text = refused(start_broker, data_dirs=[folder / "data"])
        assert str(folder) in text
