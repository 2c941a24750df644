"""`ottla queue`, and what the other commands show of a declared queue."""

import json
import re
import signal

import pytest

from harness import brokers
from harness.cli import Shell
from harness.cluster import Cluster
from harness.queues import SETTINGS
from harness.waiting import eventually

pytestmark = [pytest.mark.ottla_only("Ottla's own command"), pytest.mark.own_security("the commands use plaintext")]

TAKE = "ottla consume $Q --queue $Q"
HOLD = f"exec {TAKE} --exec 'touch started; until [ -e finish ]; do sleep 0.05; done; cat; echo'"


class QueueShell(Shell):
    """A shell in which `$Q` is an unused name."""

    def __init__(self, folder, bootstrap, name):
        super().__init__(folder, bootstrap)
        self.environment["Q"] = name

    def json(self, command):
        return json.loads(self(f"ottla {command} -o json"))

    def settings(self, resource="group/$Q"):
        rows = self.json(f"config get {resource}")
        return {row["key"]: row["value"] for row in rows if row["source"] != "STATIC_BROKER_CONFIG"}

    def expect(self, **fields):
        def matches():
            described = self.json("queue describe $Q")
            assert {field: described[field] for field in fields} == fields
            return True

        eventually(matches, 60)

    def is_untouched(self):
        return self.environment["Q"].encode() not in self("ottla topic list --names") and not self.settings()


@pytest.fixture(scope="module")
def server():
    with brokers.Ottla(SETTINGS | {"errors.deadletterqueue.topic.name.prefix": "dead."}) as broker:
        yield broker


@pytest.fixture
def shell(server, tmp_path, name):
    return QueueShell(tmp_path, server.bootstrap, name)


def test_creating_a_queue_again_keeps_what_was_altered(shell, name):
    create = "ottla queue create $Q --partitions 2 --backoff 2s --lock 12h --order-by-key 2>&1"
    assert shell(create).decode().splitlines() == [
        f"topic {name}: created, 2 partitions",
        f"topic dead.{name}: created, 1 partition",
        f"queue {name}: created, with 0 jobs in {name}",
    ]
    expected = shell.settings() | {"ottla.share.retry.backoff.ms": "50", "ottla.share.key.order.enable": "false"}
    assert expected["share.record.lock.duration.ms"] == "43200000"
    shell("ottla queue alter $Q --backoff 50ms --order-by-key=false && ottla topic delete dead.$Q --yes")
    assert b"Problem      dead letters cannot be written" in shell("ottla queue describe $Q")
    assert re.search(rb'keeps "50".*\ntopic dead.*created.*\n.*already exists', shell(create))
    assert shell.settings() == expected
    shell("ottla topic delete $Q --yes")
    shell.expect(missing_topics=[name], dead_letter_problem=None)


@pytest.mark.parametrize(("start", "jobs"), [("earliest", 2), pytest.param("latest", 0, marks=pytest.mark.long)])
def test_an_existing_topic_keeps_its_settings(shell, start, jobs):
    shell("ottla topic create $Q -c max.message.bytes=5000000 -c ottla.retention.unfinished.bytes=0")
    shell("ottla produce $Q -H type=mail a b && ottla produce $Q c")
    before = shell.settings("topic/$Q")
    printed = shell(f"ottla queue create $Q --from {start} --filter type=mail 2>&1").decode()
    assert f"with {jobs} jobs" in printed and "retention can delete unfinished jobs" in printed
    assert shell.settings("topic/$Q") == before | {"ottla.delivery.max.delay.ms": "604800000"}
    assert shell.settings("topic/dead.$Q")["max.message.bytes"] == "5000000"
    shell(" && ".join(re.findall("`(.*)`", printed)))
    assert b"note" not in shell("ottla queue create $Q 2>&1")


@pytest.mark.parametrize(("options", "delivered"), [("", b"now\n"), ("-c ottla.delivery.max.delay.ms=0", b"later\n")])
def test_a_job_that_is_older_than_its_queue_keeps_its_delay_unless_delays_are_off(shell, options, delivered):
    shell(f"ottla topic create $Q {options}")
    shell("ottla produce $Q -H ottla-deliver-after=3600000 later && ottla produce $Q now")
    shell("ottla queue create $Q --from earliest")
    assert shell("ottla consume $Q --queue $Q --count 1") == delivered


def test_a_declared_topic_without_delays_refuses_a_delayed_job(shell):
    shell("ottla topic create $Q && ottla config set group/$Q ottla.share.topics=$Q")
    delayed = "ottla produce $Q -H ottla-deliver-after=3600000 later 2>&1 || true"
    eventually(lambda: b"exceeds ottla.delivery.max.delay.ms, which is 0" in shell(delayed))
    shell("ottla produce $Q now && ottla produce $Q -H ottla-deliver-after=0 due")
    shell("ottla config set topic/$Q ottla.delivery.max.delay.ms=0")
    eventually(lambda: b"exceeds" not in shell(delayed))


def test_a_refused_queue_leaves_nothing_behind(shell):
    shell("ottla topic create dead.plain")
    for options, reason in [
        ("--lock 13h", b"share.record.lock.duration.ms"),
        ("--backoff 2h", b"ottla.share.retry.backoff.ms"),
        ("--filter type", b"INVALID_CONFIG"),
        ("--dead-letter-topic $Q.dead", b"must start with dead."),
        ("--dead-letter-topic dead.plain", b"INVALID_CONFIG"),
        ("--topic dead.$Q", b"both the jobs and their dead letters"),
        ("--topic $Q --topic 'a b'", b"INVALID_TOPIC"),
    ]:
        assert reason in shell(f"ottla queue create $Q {options}", status=1), options
    for command in ["create $Q --backoff 5", "create $Q -t ''", "create ''", "alter $Q", "alter $Q -p 2 --lock 1m"]:
        shell(f"ottla queue {command}", status=2)
    for command in ["pause $Q", "alter $Q --lock 1m", "delete $Q"]:
        assert b"there is no queue" in shell(f"ottla queue {command}", status=1)
    shell("ottla group reset-offsets $Q -t dead.plain --to-latest --execute")
    for command in ["create", "describe", "pause", "delete"]:
        assert b"is a consumer group" in shell(f"ottla queue {command} $Q", status=1)
    assert shell.is_untouched()


def test_the_counts_follow_keys_delays_the_limit_and_a_pause(shell):
    shell("ottla queue create $Q --order-by-key && ottla produce $Q --key-separator : a:1 a:2 b:3 c:4")
    shell("ottla produce $Q -H ottla-deliver-after=3600000 later")
    shell.expect(lag=5, due=3, behind_key=1, delayed=1, paused=False, estimate=False)
    assert shell.json("queue list $Q")[0]["oldest_due_ms"] > 0
    shell("ottla queue alter $Q --max-in-flight 2")
    shell.expect(due=2, max_in_flight=2)
    shell("ottla queue pause $Q")
    shell.expect(lag=5, due=0, paused=True, oldest_due_ms=0)
    assert b"Limit        2 in flight\nPaused       yes\n" in shell("ottla group describe $Q")
    assert shell("ottla queue list $Q").splitlines()[1].split()[1:9] == b"yes 0 5 0 0 1 0 none".split()
    assert shell(f"{TAKE} --timeout 0.2") == b""
    shell("ottla queue resume $Q")
    assert sorted(shell(f"{TAKE} -n 4").split()) == [b"1", b"2", b"3", b"4"]


def test_deleting_a_queue_needs_its_workers_stopped_and_keeps_its_topics(shell):
    shell("ottla queue create $Q && ottla produce $Q job")
    for command in ["delete $Q", "delete-offsets $Q -t $Q"]:
        assert b"`ottla queue delete" in shell(f"ottla group {command}", status=1)
    before = shell.settings()
    with shell.start(f"{HOLD} -n 1") as worker:
        eventually((shell.folder / "started").exists, 60)
        assert b"has 1 worker" in shell("ottla queue delete $Q", status=1)
        shell("touch finish")
        worker.communicate(timeout=60)
    assert shell.settings() == before
    shell("ottla queue delete $Q")
    assert (shell.settings(), shell.json("queue list $Q")) == ({}, [])
    assert shell("ottla consume $Q dead.$Q --from earliest -e") == b"job\n"


def test_an_unusable_dead_letter_topic_is_reported_when_it_is_set(shell):
    change = "ottla config set group/$Q errors.deadletterqueue.topic.name=dead.$Q 2>&1"
    assert b"warning: dead letters cannot be written" in shell(change)
    shell("ottla topic create dead.$Q -c errors.deadletterqueue.group.enable=true")
    assert shell(change) == b"1 setting changed\n"


@pytest.mark.long
def test_a_redrive_reports_removed_jobs_without_producing_them(shell):
    shell("ottla queue create $Q && seq 50 | ottla produce $Q && ottla topic trim $Q --before end")
    shell("ottla consume dead.$Q --from earliest -n 1")
    assert b"50 records cannot return" in shell("ottla queue redrive $Q -o json > report", status=1)
    report = json.loads(shell("cat report"))
    assert (report["removed"], report["redriven"], report["missing"]) == (50, 0, [])
    assert shell.json("queue redrive $Q")["removed"] == 0


@pytest.mark.long
def test_only_due_jobs_make_a_queue_lag(start_broker, tmp_path, name):
    shell = QueueShell(tmp_path, start_broker(SETTINGS).bootstrap, name)
    shell("ottla queue create $Q && ottla produce $Q -H ottla-deliver-after=3600000 later && ottla produce $Q now")
    check = "ottla cluster health --max-lag 1 || true"
    eventually(lambda: b"is lagging" in shell(check), 60, 0.5)
    shell("ottla queue pause $Q")
    eventually(lambda: shell(check) == b"healthy\n", 60, 0.5)


@pytest.mark.long
def test_a_worker_holds_one_job_and_passes_over_a_silent_broker(tmp_path):
    with Cluster(settings=SETTINGS) as cluster:
        shell = QueueShell(tmp_path, cluster.bootstrap, "jobs")
        shell("ottla queue create $Q --partitions 3")
        eventually(lambda: cluster.is_whole("jobs"), 60)
        silent = cluster.brokers[shell.json("queue describe $Q")["coordinator"]]
        others = ",".join(broker.bootstrap for broker in cluster.brokers.values() if broker is not silent)
        fill = "for p in 0 1 2; do ottla produce $Q -p $p {}$p || exit; done"
        shell(fill.format("old"))
        # No request times out during the test, so the worker has to notice the silence by itself.
        with shell.start(f"{HOLD} -b {silent.bootstrap} --request-timeout 3600") as worker:
            eventually((tmp_path / "started").exists, 60)
            shell.expect(in_flight=1, due=2)
            silent.signal(signal.SIGSTOP)
            try:
                shell.environment["OTTLA_BOOTSTRAP"] = others
                shell("touch finish")
                survivors = [number for number, broker in cluster.brokers.items() if broker is not silent]
                eventually(lambda: all(len(cluster.sees(number)) == 2 for number in survivors), 60)
                shell(fill.format("new"))
                shell.expect(lag=0, dead=0, members=1)
            finally:
                silent.signal(signal.SIGCONT)
            worker.terminate()
            printed = worker.communicate(timeout=60)[0].decode()
        assert set(printed.split()) == {f"{age}{index}" for age in ("old", "new") for index in range(3)}
