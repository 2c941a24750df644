"""Share groups from the command line: `consume --queue`, `group` and the examples of docs/develop/queues.md."""

import json
import os
import re
import signal
import socket
from pathlib import Path

import pytest

from harness import brokers
from harness.cli import Shell
from harness.cluster import Cluster
from harness.queues import Member
from harness.waiting import eventually

pytestmark = [pytest.mark.ottla_only("Ottla's own command"), pytest.mark.own_security("the commands use plaintext")]

SETTINGS = {
    "group.share.min.record.lock.duration.ms": 1000,
    "offsets.topic.num.partitions": 3,
    "share.coordinator.state.topic.num.partitions": 3,
}
TAKE = "ottla consume $T --queue $G"
HOLD = f"exec {TAKE} --exec 'echo $$ > pid; mv pid started; until [ -e finish ]; do sleep 0.05; done; cat'"


class Queue(Shell):
    """A shell with a topic `$T`, and a group `$G` that starts at its first record."""

    def __init__(self, folder, bootstrap, name, partitions=1):
        super().__init__(folder, bootstrap)
        self.environment |= {"T": name, "G": name}
        self(f"ottla topic create $T -p {partitions} && ottla config set group/$G share.auto.offset.reset=earliest")

    def records(self, line):
        return [json.loads(row) for row in self(f"{line} -f json").splitlines()]

    def take(self, count):
        return [(row["value"], row["delivery_count"]) for row in self.records(f"{TAKE} -n {count}")]

    def group(self, command, *fields):
        result = json.loads(self(f"ottla group {command} $G -o json"))
        return [result[field] for field in fields]

    def enable_letters(self, copy):
        self("ottla topic create dlq.$T -c errors.deadletterqueue.group.enable=true")
        self("ottla config set group/$G errors.deadletterqueue.topic.name=dlq.$T")
        self(f"ottla config set group/$G errors.deadletterqueue.copy.record.enable={copy}")

    def reject(self, count):
        self(f"{TAKE} -n {count} --exec 'exit 65' && ottla consume dlq.$T --from earliest -n {count}")

    def write_letter(self, value, offset, group="$G", topic="$T", partition=0):
        fields = {"topic": topic, "partition": partition, "offset": offset, "group": group}
        self(f"ottla produce dlq.$T {value} " + " ".join(f"-H __dlq.errors.{k}={v}" for k, v in fields.items()))

    def wait_for_command(self):
        eventually((self.folder / "started").exists, 60)


@pytest.fixture(scope="module")
def server():
    with brokers.Ottla(SETTINGS) as broker:
        yield broker


@pytest.fixture
def queue(server, tmp_path, name):
    return Queue(tmp_path, server.bootstrap, name)


def test_the_examples_of_the_guide_print_what_it_describes(start_broker, tmp_path):
    shell = Shell(tmp_path, start_broker().bootstrap)
    guide = (Path(__file__).parents[2] / "docs/develop/queues.md").read_text()
    blocks = re.findall(r"```sh\n(.*?)```", guide, re.DOTALL)
    first, _, letters, *_, delayed = (shell(f"set -e\n{block}").decode() for block in blocks)
    assert "\none\ntwo\nGroup        jobs (share)\n" in first
    assert first.splitlines()[-1].split()[:11] == ["jobs", "0", "2", "1", "1", "0", "0", "0", "0", "1", "0"]
    assert b"5000" in shell("ottla config get group/jobs ottla.share.retry.backoff.ms")
    assert "three  no such user\njobs: 1 record redriven from dlq.jobs\n" in letters
    # On a slow machine both are due at the first fetch.
    assert sorted(delayed.splitlines()[-2:]) == ["later", "now"]
    assert shell("ottla consume jobs --queue jobs -n 1") == b"three\n"


def test_a_count_takes_exactly_that_part_of_a_batch(queue):
    queue("seq 1200 | ottla produce $T")
    # Only a file gets many records at a time.
    taken = queue(f"{TAKE} -n 2 -f json > taken && {TAKE} -n 1100 -f json >> taken && cat taken").splitlines()
    rows = [(row["value"], row["delivery_count"]) for row in map(json.loads, taken)]
    assert rows == [(str(number), 1) for number in range(1, 1103)]
    assert queue.group("describe", "type", "members", "lag", "available", "in_flight") == ["share", 0, 98, 98, 0]
    queue(f"{TAKE} -n 98 -f json | ottla produce $T.copy -f json")
    assert queue(f"{TAKE} --timeout 0.2") == b""


@pytest.mark.parametrize("failure", ["> /dev/full", "--exec ./missing"])
def test_a_record_that_cannot_be_handed_over_stays_in_the_queue(queue, failure):
    queue("ottla produce $T one")
    queue(f"{TAKE} {failure}", status=1)
    assert queue.take(1) == [("one", 1)]


def test_a_pipe_accepts_only_the_jobs_that_its_reader_has_taken(queue):
    queue("seq 200 | ottla produce $T")
    assert queue(f"{TAKE} | (read job; echo $job; sleep 1)") == b"1\n"
    assert queue(f"{TAKE} | (sleep 1; head -n 2)") == b"2\n3\n"
    queue(f"{TAKE} | (head -c 1 > /dev/null; sleep 0.2)")
    assert queue.group("describe", "lag", "dead") == [197, 0]
    assert queue.take(1) == [("4", 1)]


def test_a_socket_that_is_closed_with_an_unread_job_does_not_accept_it(queue):
    queue("ottla produce $T a b")
    ours, theirs = socket.socketpair()
    with theirs, queue.start(TAKE, stdout=theirs) as process:
        with ours:
            assert (ours.recv(100), ours.recv(100, socket.MSG_PEEK)) == (b"a\n", b"b\n")
        process.wait(60)
    assert queue.take(1) == [("b", 1)]


def test_a_count_that_the_queue_cannot_fill_fails(queue):
    queue("ottla produce $T a")
    assert b"after 1 of 2 records" in queue(f"{TAKE} -n 2 --timeout 3", status=1)


def test_options_that_contradict_a_queue_are_refused(queue):
    for option in ["-p 0", "--from 3", "--from-beginning", "-e", "--committed", "--exec cat --keys"]:
        assert b"cannot be used with" in queue(f"{TAKE} {option}", status=2)
    assert b"--queue" in queue("ottla consume $T --exec cat", status=2)
    queue("ottla consume $T --exec cat -e", status=2)
    assert b"no such topic" in queue("ottla consume absent --queue $G", status=1)
    queue("ottla group reset-offsets $G -t $T --to-latest --execute")
    assert b"share group" in queue(TAKE, status=1)


def test_the_exit_code_accepts_rejects_or_releases(queue):
    queue("ottla config set group/$G share.delivery.count.limit=2 && ottla produce $T 0 65 1")
    printed = queue(f"{TAKE} -n 4 --exec 'echo $RECORD_OFFSET:$RECORD_DELIVERY_COUNT; exit $(cat)'")
    assert printed.split() == [b"0:1", b"1:1", b"2:1", b"2:2"]
    assert queue.group("describe", "lag", "dead") == [0, 2]


def test_a_release_counts_although_the_consumer_closes_after_it(queue):
    queue(f"ottla produce $T one && {TAKE} -n 1 --exec false")
    assert queue.take(1) == [("one", 2)]


@pytest.mark.parametrize("stop", [signal.SIGTERM, signal.SIGINT], ids=["sigterm", "ctrl-c"])
def test_a_running_command_keeps_its_lock_and_finishes_after_a_signal(queue, stop):
    queue("ottla config set group/$G share.record.lock.duration.ms=3000 && ottla produce $T slow other")
    with queue.start(HOLD) as process:
        queue.wait_for_command()
        assert queue.group("describe", "members", "in_flight", "available") == [1, 1, 1]
        assert len(json.loads(queue("ottla group describe $G --members -o json"))[0]["assignment"]) == 1
        for change in ["delete $G", "delete-offsets $G -t $T", "reset-offsets $G -t $T --to-latest --execute"]:
            assert b"NON_EMPTY_GROUP" in queue(f"ottla group {change}", status=1)
        assert queue(f"{TAKE} --timeout 4") == b"other\n"
        os.killpg(process.pid, stop)
        assert b"finishing" in process.stderr.readline()
        queue("touch finish")
        assert (process.communicate(timeout=60)[0], process.returncode) == (b"slow", 0)
    assert queue.group("describe", "members", "lag") == [0, 0]


@pytest.mark.parametrize("twice", [False, True])
def test_an_interrupted_command_does_not_use_up_a_delivery(queue, twice):
    queue("ottla produce $T one")
    with queue.start(HOLD) as process:
        queue.wait_for_command()
        if twice:
            process.terminate()
            assert b"finishing" in process.stderr.readline()
            process.terminate()
        else:
            # A service manager signals all processes.
            process.terminate()
            os.killpg(int((queue.folder / "started").read_text()), signal.SIGTERM)
        process.communicate(timeout=60)
        assert process.returncode == int(twice)
    assert queue.group("describe", "members") == [0]
    assert queue.take(1) == [("one", 1)]


def test_the_hint_about_skipped_records_names_a_command_that_delivers_them(queue):
    queue("ottla config delete group/$G share.auto.offset.reset && ottla produce $T old")
    (advice,) = re.findall(rb"hint: .*`(.*)`", queue(f"{TAKE} --timeout 0.5 2>&1"))
    assert advice in queue("ottla group describe $G 2>&1")
    queue(advice.decode())
    assert b"hint" not in queue("ottla group describe $G 2>&1")
    assert queue(f"{TAKE} -n 1 2>&1") == b"old\n1 record\n"
    assert b"hint" not in queue("ottla group describe $G 2>&1")


def test_the_health_check_names_dead_letters_that_cannot_be_written(start_broker, tmp_path, name):
    queue = Queue(tmp_path, start_broker(SETTINGS).bootstrap, name)
    queue.enable_letters(copy="true")
    (tmp_path / "other").mkdir()
    other = Queue(tmp_path / "other", queue.environment["OTTLA_BOOTSTRAP"], f"{name}-other")
    other.enable_letters(copy="true")
    for each in queue, other:
        each(f"ottla topic delete dlq.$T --yes && ottla produce $T job && {TAKE} -n 1 --exec 'exit 65'")

    def failing_topics():
        return sorted(re.findall(rb"(dlq\.\S+): the topic does not exist", queue("ottla cluster health || true")))

    eventually(lambda: failing_topics() == [f"dlq.{name}".encode(), f"dlq.{name}-other".encode()], 30)
    queue("ottla topic create dlq.$T -c errors.deadletterqueue.group.enable=true")
    eventually(lambda: failing_topics() == [f"dlq.{name}-other".encode()], 30)
    other("ottla topic create dlq.$T -c errors.deadletterqueue.group.enable=true")
    eventually(lambda: queue("ottla cluster health") == b"healthy\n", 30)


def test_the_lag_is_known_before_the_first_fetch(queue, server):
    queue("ottla produce $T a b c")
    name = queue.environment["T"]
    member = Member(server.bootstrap, name, name)
    with member.client:
        eventually(lambda: queue.group("describe", "lag", "due") == [3, 3])
        (listed,) = json.loads(queue("ottla group list $G -o json"))
        assert listed["lag"] == 3 and listed["lag_seconds"] is not None


def test_offsets_are_listed_exported_restored_and_deleted(queue):
    queue("ottla produce $T a b c && ottla group reset-offsets $G --queue -t $T --to-offset 1 --execute")
    (listed,) = json.loads(queue("ottla group list $G -o json"))
    assert (listed["type"], listed["members"], listed["lag"]) == ("share", 0, 2)
    queue("ottla status && ottla group reset-offsets $G --all-topics --to-current --export > saved")
    assert queue.take(1) == [("b", 1)]
    queue("ottla group reset-offsets $G --from-file saved --execute")
    assert queue.take(1) == [("b", 1)]
    assert b"whole topics" in queue("ottla group delete-offsets $G -t $T:0", status=1)
    queue("ottla group delete-offsets $G -t $T")
    assert queue.take(1) == [("a", 1)]
    queue("ottla group delete $G")
    assert b"GROUP_ID_NOT_FOUND" in queue("ottla group describe $G", status=1)


@pytest.mark.parametrize("copy", ["true", "false"])
def test_a_redrive_delivers_each_job_once_and_writes_nothing(queue, copy):
    assert b"no dead-letter topic" in queue("ottla group redrive $G", status=1)
    queue.enable_letters(copy)
    queue("ottla topic alter $T --partitions 2 && ottla produce $T -p 1 -k k -H h=1 -H ottla-deliver-after=1 a b c")
    queue.reject(3)
    for option, count in [("--dry-run", 3), ("-n 1", 1), ("--only-this-group", 2), ("", 0)]:
        assert queue.group(f"redrive {option}", "redriven") == [count]
    rows = queue.records(f"{TAKE} -n 3")
    expected = [(1, offset, "k", value, [{"name": "h", "value": "1"}]) for offset, value in enumerate("abc")]
    assert [(row["partition"], row["offset"], row["key"], row["value"], row["headers"]) for row in rows] == expected
    assert queue("ottla consume $T --from earliest -e").split() == [b"a", b"b", b"c"]
    assert [row["group"] for row in json.loads(queue("ottla group list $G -o json"))] == [queue.environment["G"]]


def test_a_redrive_skips_foreign_duplicate_malformed_and_dangling_letters(queue):
    queue.enable_letters("false")
    queue("ottla produce $T deleted kept accepted")
    queue.reject(2)
    assert queue.take(1) == [("accepted", 1)]
    queue("ottla topic trim $T --before 1")
    queue.write_letter("duplicate", 2)
    queue.write_letter("foreign", 1, group="other")
    queue.write_letter("malformed", "x")
    queue.write_letter("duplicate", 2)
    # A recreated topic has another record at the same offset.
    queue.write_letter("recreated", 2)
    errors = queue("ottla group redrive $G", status=1).decode()
    assert re.search(r"1 duplicate.*\n.*are gone: .*/0/0\n.*malformed: dlq.*/0/4\n", errors)
    assert "1 job must stay dead" in errors
    assert queue.take(2) == [("kept", 1), ("duplicate", 1)]
    assert queue.group("redrive", "redriven", "missing") == [1, []]
    assert queue.take(1) == [("recreated", 1)]


@pytest.mark.parametrize("copy", ["true", pytest.param("false", marks=pytest.mark.long)])
def test_a_returned_job_keeps_the_codec_without_which_its_next_letter_is_too_large(queue, copy):
    queue.enable_letters(copy)
    queue("for topic in $T dlq.$T; do ottla config set topic/$topic max.message.bytes=5000; done")
    large = b"job " * 10_000
    for codec in ["gzip", "snappy", "lz4", "zstd"]:
        queue(f"ottla produce $T -z {codec}", stdin=large)
    queue("ottla produce $T small")
    for _ in range(2):
        queue.reject(5)
        eventually(lambda: queue.group("describe", "dead") == [5], 30)
        assert [queue.group("redrive", "redriven") for _ in range(2)] == [[5], [0]]
    if copy == "true":
        queue("ottla topic trim $T --before end")
    assert queue(f"{TAKE} -n 5").splitlines() == [large] * 4 + [b"small"]


def test_the_jobs_of_a_deleted_partition_stay_dead_until_it_has_their_offsets_again(queue):
    queue.enable_letters("true")
    queue("ottla topic alter $T --partitions 2 && ottla produce $T -p 1 a")
    queue.reject(1)
    for change in ("ottla topic delete $T --yes", "ottla topic create $T --partitions 2"):
        queue(change)
        for option in ("--dry-run", ""):
            assert b"1 job must stay dead" in queue(f"ottla group redrive $G {option}", status=1)
    queue("ottla produce $T -p 1 b")
    assert queue.take(1) == [("b", 1)]
    assert (queue.group("redrive", "redriven"), queue.take(1)) == ([1], [("a", 1)])


def test_a_consumer_outlives_a_killed_leader_and_coordinator(tmp_path):
    with Cluster(settings=SETTINGS) as cluster:
        queue = Queue(tmp_path, cluster.bootstrap, "jobs", partitions=3)
        eventually(lambda: cluster.is_whole("jobs"), 60)
        fill = "for p in 0 1 2; do seq -f {}$p-%g 10 | ottla produce $T -p $p || exit; done"
        queue(fill.format("accepted"))
        assert len(queue.take(13) + queue.take(17)) == 30
        (victim,) = queue.group("describe", "coordinator")
        led = next(index for index in range(3) if cluster.leader("jobs", index) == victim)
        queue(f"ottla produce $T -p {led} held")
        with queue.start(f"{HOLD}'; echo'") as process:
            queue.wait_for_command()
            cluster.brokers[victim].kill()
            queue("touch finish")
            queue(fill.format("new"))
            eventually(lambda: [row["lag"] for row in queue.group("describe", "partitions")[0]] == [0] * 3, 60)
            process.terminate()
            printed, errors = process.communicate(timeout=60)
        assert process.returncode == 0 and b"may be delivered again" in errors
        values = printed.decode().split()
        assert values.count("held") >= 2
        assert set(values) == {"held"} | {f"new{index}-{number}" for index in range(3) for number in range(1, 11)}
        assert queue.group("describe", "members") == [0]
