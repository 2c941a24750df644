"""Single jobs from the command line: their lists, their changes, and the worker of `consume --exec`."""

import json
import signal
import time
from pathlib import Path

import pytest
from confluent_kafka import AcknowledgeType, Producer, ShareConsumer

from harness import acls, brokers, sasl
from harness.cli import Shell
from harness.cluster import Cluster
from harness.logins import Gate
from harness.queues import REJECT, SETTINGS, Queue
from harness.source_proxy import SourceProxy
from harness.waiting import eventually

pytestmark = [pytest.mark.ottla_only("Ottla's own command"), pytest.mark.own_security("the commands use plaintext")]

TAKE = "ottla consume $Q --queue $Q"


class Jobs(Queue):
    def __init__(self, folder, bootstrap, name):
        super().__init__(Shell(folder, bootstrap), bootstrap, name)
        self.shell.environment["Q"] = name

    def json(self, command):
        return json.loads(self.shell(f"ottla queue {command} -o json"))

    def listed(self, options, *fields):
        return [tuple(job[field] for field in fields) for job in self.json(f"jobs $Q {options}")["jobs"]]

    def take(self, count):
        return self.shell(f"{TAKE} -n {count}").decode().split()

    def reject(self, count, dead):
        self.shell(f"{TAKE} -n {count} --exec 'exit 65'")
        self.wait_for(dead=dead, archiving=0)


@pytest.fixture(scope="module")
def server():
    with brokers.Ottla(SETTINGS) as broker:
        yield broker


@pytest.fixture
def queue(server, tmp_path, name):
    return Jobs(tmp_path, server.bootstrap, name)


def test_jobs_of_every_state_are_listed_narrowed_and_paged(queue):
    queue.create("--backoff 1h").shell("ottla produce $Q dead failed running && seq 3 | ottla produce $Q -k k -H t=sms")
    queue.shell("ottla produce $Q later --delay 2h")
    queue.shell(f"{TAKE} -n 1 --exec 'echo bad input >&2; exit 65' && {TAKE} -n 1 --exec 'exit 7'")
    worker = queue.member()
    assert worker.fetch() == {2: 1}
    queue.wait_for(dead=1)
    assert queue.listed("", "state", "value", "attempts", "error") == [
        *(("due", value, 0, None) for value in "123"),
        ("running", "running", 1, None),
        ("delayed", "failed", 1, "exit status: 7"),
        ("delayed", "later", 0, None),
        ("dead", "dead", 1, "bad input"),
    ]
    hours = [(at / 1000 - time.time()) / 3600 for (at,) in queue.listed("-s delayed", "next_at")]
    assert [round(value) for value in hours] == [1, 2]
    assert queue.listed("-s running", "worker") == [(worker.ids["MemberId"],)]
    assert queue.listed("--key k -H 't=s*'", "offset") == [(3,), (4,), (5,)]
    assert queue.listed("-H t!=sms -s due", "offset") == []
    assert queue.json("jobs $Q -s due -n 2")["next"] == {"due": f"{queue.name}/0/5"}
    assert queue.listed("-s due --from $Q/0/5", "value") == [("3",)]
    assert b"is not a condition" in queue.shell("ottla queue jobs $Q -H \"t = 'sms'\"", status=1)


def test_chosen_dead_jobs_are_retried_or_discarded_and_no_other_reader_notices(queue):
    queue.create().shell(
        "ottla queue create $Q.other --topic $Q && for k in a b c d; do ottla produce $Q -k $k $k; done"
    )
    assert queue.shell("ottla consume $Q --queue $Q.other -n 4").split() == [b"a", b"b", b"c", b"d"]
    queue.reject(4, dead=4)
    assert b"--all" in queue.shell("ottla queue discard $Q", status=2)
    assert queue.json("discard $Q --all --dry-run")["jobs"] == 4
    queue.shell("ottla queue discard $Q --key a && ottla queue retry $Q $Q/0/2")
    assert b"1 of 1 job not found" in queue.shell("ottla queue retry $Q $Q/0/2", status=1)
    assert queue.counts("dead", "given_up", "due") == [2, 4, 1]
    assert (queue.take(1), queue.listed("", "value")) == (["c"], [("b",), ("d",)])
    assert queue.shell("ottla consume $Q --queue $Q.other --timeout 0.5") == b""
    assert len(queue.shell("ottla consume $Q --from earliest -e").split()) == 4


def test_a_queue_keeps_its_dead_letter_topic_while_that_has_dead_jobs(queue):
    queue.create().shell("ottla produce $Q job")
    queue.reject(1, dead=1)
    move = "ottla queue alter $Q --dead-letter-topic dlq.$Q.next"
    assert b"retry or discard them first" in queue.shell(move, status=1)
    queue.shell(f"ottla queue discard $Q --all && {move}")
    queue.shell("ottla topic delete -y dlq.$Q.next && ottla queue alter $Q --dead-letter-topic dlq.$Q")
    queue.wait_for(dead=0, dead_letter_topic=f"dlq.{queue.name}")


def test_a_stock_client_gets_a_returned_job_that_the_topic_no_longer_has(queue):
    queue.create().shell("ottla produce $Q -k k -H trace=1 old")
    queue.reject(1, dead=1)
    queue.shell("ottla topic trim $Q --before end && ottla produce $Q new && ottla queue redrive $Q")
    seen = []
    settings = {"bootstrap.servers": queue.bootstrap, "group.id": queue.name, "share.acknowledgement.mode": "explicit"}
    with ShareConsumer(settings) as worker:
        worker.subscribe([queue.name])

        def has_both():
            for job in worker.poll(1.0):
                seen.append((job.offset(), job.key(), job.value(), job.headers() or []))
                worker.acknowledge(job, AcknowledgeType.ACCEPT)
            worker.commit_sync()
            return len(seen) >= 2

        eventually(has_both, 60)
    assert seen == [(0, b"k", b"old", [("trace", b"1")]), (1, None, b"new", [])]
    queue.wait_for(lag=0, dead=0)


def test_two_redrives_at_once_return_each_job_once(queue):
    queue.create("--prefetch 0").shell("seq 12000 | ottla produce $Q")
    worker = queue.member()
    rejected = 0
    while rejected < 12_000:
        offsets = worker.fetch(2000)
        assert worker.ack((min(offsets), max(offsets), REJECT)) == 0
        rejected += len(offsets)
    worker.close()
    queue.wait_for(dead=12_000, archiving=0)
    redrive = "ottla queue redrive $Q -o json"
    with queue.shell.start(redrive) as one, queue.shell.start(redrive) as other:
        results = [json.loads(process.communicate(timeout=120)[0]) for process in (one, other)]
    assert sum(result["redriven"] for result in results) == 12_000
    assert queue.counts("dead", "lag") == [0, 12_000]
    assert queue.shell(f"{TAKE} -n 12000 > taken && cat taken").split() == [b"%d" % n for n in range(1, 12_001)]


def test_a_change_whose_response_is_lost_keeps_to_its_count(tmp_path):
    with Cluster(1, SETTINGS, defaults={}) as cluster, SourceProxy(cluster) as proxy:
        queue = Jobs(tmp_path, cluster.bootstrap, "q").create()
        queue.shell("seq 6 | ottla produce q && seq 7 12 | ottla produce q --delay 1h")
        queue.reject(6, dead=6)

        def lose_one_response(exchange):
            if b'"is_dry_run":false' in exchange.request_frame:
                proxy.fault = None
                proxy.disconnect()

        for command in ["discard", "retry", "cancel", "run"]:
            proxy.fault = lose_one_response
            printed = queue.shell(f"ottla queue {command} q --all -n 2 -b {proxy.settings['bootstrap.servers']} 2>&1")
            assert b"at least 0 jobs" in printed and b"nothing needs to be repeated" in printed
        expected = {"due": [3, 4, 9, 10], "delayed": [11, 12], "dead": [5, 6]}
        assert queue.listed("", "state", "value") == [(state, str(n)) for state in expected for n in expected[state]]

        proxy.fault = lambda exchange: proxy.disconnect() if b'"purge"' in exchange.request_frame else None
        line = f"ottla queue purge q -b {proxy.settings['bootstrap.servers']} --request-timeout 2"
        assert b"may have changed further jobs" in queue.shell(line, status=1)


def test_a_delayed_job_is_cancelled_or_run_now_for_good(start_broker, tmp_path):
    broker = start_broker(SETTINGS)
    queue = Jobs(tmp_path, broker.bootstrap, "q").create()
    queue.shell("ottla produce $Q --delay 1h cancelled early kept")
    queue.shell("ottla queue cancel $Q q/0/0 && ottla queue run $Q q/0/1")
    broker.kill()
    broker.start()
    assert (queue.take(1), queue.listed("", "value")) == (["early"], [("kept",)])
    queue.wait_for(lag=1, delayed=1, dead=0)


def test_a_change_names_the_records_that_an_open_transaction_hides(queue):
    queue.create().shell("ottla produce $Q first")
    producer = Producer({"bootstrap.servers": queue.bootstrap, "transactional.id": queue.name})
    producer.init_transactions(60)
    producer.begin_transaction()
    producer.produce(queue.name, b"open")
    assert producer.flush(60) == 0
    queue.shell("ottla produce $Q -k user --delay 1h reminder")
    hidden = b"2 records cannot be seen until an open transaction ends"
    assert hidden in queue.shell("ottla queue jobs $Q 2>&1")
    assert hidden in queue.shell("ottla queue cancel $Q -k user -n 5", status=1)
    assert hidden in queue.shell("ottla queue purge $Q", status=1)
    producer.commit_transaction(60)
    assert queue.json("cancel $Q -k user")["jobs"] == 1
    assert queue.listed("", "value") == [("open",)]


def test_a_job_that_is_too_large_for_the_dead_letter_topic_keeps_its_copy(queue):
    queue.create().shell("ottla config set topic/dlq.$Q max.message.bytes=1000")
    queue.write([b"x" * 5000]).reject(1, dead=1)
    queue.shell("ottla topic trim $Q --before end && ottla queue redrive $Q")
    assert queue.take(1) == ["x" * 5000]


def test_the_letter_tells_apart_the_jobs_of_a_topic_and_of_its_predecessor(queue):
    queue.create().shell("ottla produce $Q old")
    queue.reject(1, dead=1)
    queue.shell("ottla topic delete -y $Q && ottla topic create $Q && ottla produce $Q new")
    queue.reject(1, dead=2)
    (letter,) = [letter for letter, value in queue.listed("-s dead", "letter", "value") if value == "new"]
    queue.shell(f"ottla queue retry $Q {letter}")
    assert (queue.take(1), queue.listed("", "value")) == (["new"], [("old",)])


def test_a_missing_dead_letter_topic_leaves_the_other_jobs_in_the_list(queue):
    queue.create().shell("ottla produce $Q job && ottla topic delete -y dlq.$Q")
    assert b"cannot list the dead jobs" in queue.shell("ottla queue jobs $Q > listed", status=1)
    assert f"{queue.name}/0/0" in (queue.shell.folder / "listed").read_text()


def test_a_purge_leaves_the_running_and_the_dead_jobs(queue):
    queue.create().shell("seq 5000 | ottla produce $Q && ottla produce $Q --delay 1h later")
    queue.reject(1, dead=1)
    worker = queue.member()
    assert worker.fetch() == {1: 1}
    assert [queue.json(f"purge $Q {option}")["jobs"] for option in ("--dry-run", "", "")] == [4999, 4999, 0]
    assert queue.listed("", "state", "value") == [("running", "2"), ("dead", "1")]
    assert worker.ack((1, 1, 1)) == 0
    queue.shell("ottla produce $Q next")
    assert worker.fetch() == {5001: 1}


def test_each_action_needs_its_permissions_and_is_audited_without_the_content_of_jobs(tmp_path):
    with acls.guard(Gate(SETTINGS)) as broker, broker.wire() as wire:
        queue = Jobs(tmp_path, broker.bootstrap, "q").create()
        queue.shell("ottla produce q -k secret a b && ottla produce q --delay 1h c d")
        queue.reject(2, dead=2)
        login = sasl.jaas("PLAIN", username="alice", password=acls.PASSWORD)
        settings = f"security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.jaas.config={login}\n"
        (tmp_path / "alice").write_text(settings)
        visible = {acls.Acl(acls.DESCRIBE, acls.TOPIC, "*"), acls.Acl(acls.DESCRIBE, acls.GROUP, "q")}
        for command, operation, topic, action in [
            ("jobs q -s dead", None, "dlq.q", None),
            ("jobs q -s delayed", None, "q", None),
            ("retry q --key secret -n 1", acls.READ, "dlq.q", "retry dead jobs"),
            ("discard q q/0/1", acls.DELETE, "dlq.q", "discard dead jobs"),
            ("run q q/0/2", acls.READ, "q", "run delayed jobs"),
            ("cancel q q/0/3", acls.DELETE, "q", "cancel jobs"),
            ("purge q", acls.DELETE, "q", "purge queue"),
        ]:
            line = f"ottla queue {command} -b {broker.addresses['USERS']} --command-config alice"
            needed = {acls.Acl(acls.READ, acls.TOPIC, topic)}
            needed |= {acls.Acl(operation, acls.GROUP, "q")} if operation else set()
            before = queue.listed("", "id", "state")
            for missing in needed:
                acls.replace(wire, visible | needed - {missing})
                assert b"User:alice lacks the" in queue.shell(line, status=1), command
            assert queue.listed("", "id", "state") == before
            acls.replace(wire, visible | needed)
            queue.shell(line)
            if action:
                eventually(lambda action=action: action in [row["action"] for row in broker.audit("change applied")])
        changes = [row["detail"] for row in broker.audit("change applied") if row["principal"] == "User:alice"]
        assert changes == [
            "1 of q in dlq.q-0: by key",
            "1 of q in dlq.q-0: q/0/1",
            "1 of q in q-0: q/0/2",
            "1 of q in q-0: q/0/3",
            "2 of q in q-0: all",
        ]


def test_a_delay_that_a_topic_would_ignore_is_refused(queue):
    queue.shell("ottla topic create $Q")
    assert b"allows no delays" in queue.shell("ottla produce $Q --delay 1h job", status=1)


def test_a_declaration_delivers_what_an_early_worker_has_skipped_and_repeats_nothing(queue):
    queue.shell("ottla produce $Q a b")
    assert queue.shell(f"{TAKE} --timeout 1") == b""
    queue.shell("ottla produce $Q c d")
    assert queue.take(1) == ["c"]
    queue.create().wait_for(lag=3)
    assert queue.take(3) == ["a", "b", "d"]


def test_the_header_of_a_group_hides_a_job_only_among_the_queues_of_its_topic(queue):
    queue.shell("ottla topic create $Q -c ottla.delivery.group.enable=true")
    queue.create().shell("ottla queue create $Q.rival --topic $Q && ottla queue create $Q.earlier")
    queue.shell(
        "ottla produce $Q -H ottla-group=$Q.rival routed && ottla produce $Q -H ottla-group=$Q.earlier passed-on"
    )
    assert queue.take(1) == ["passed-on"]


def test_describe_shows_what_decides_delivery_and_a_refusal_the_allowed_range(queue):
    queue.create("--filter type=sms --order-by-key").shell("ottla produce $Q -H type=SMS a b")
    queue.wait_for(filtered=2)
    text = " ".join(queue.shell("ottla queue describe $Q").decode().split())
    for part in ["type=sms; 2 records skipped", "Order per key", "Lock 5 min", "Attempts 36, over 24 h", "Paused no"]:
        assert part in text
    for value, limit in [("1", 1), ("unlimited", None), ("25", 25)]:
        queue.shell(f"ottla queue alter $Q --max-deliveries {value}")
        assert queue.counts("delivery")[0]["max_deliveries"] == limit
    assert b"between 1000 and 43200000" in queue.shell("ottla queue alter $Q --lock 13h", status=1)
    assert b"from 0 to 3600000" in queue.shell("ottla queue alter $Q --backoff 2h", status=1)
    assert b"from 1 to 32766" in queue.shell("ottla queue alter $Q --max-deliveries 0", status=2)


def test_health_names_a_paused_queue_with_jobs(start_broker, tmp_path):
    queue = Jobs(tmp_path, start_broker(SETTINGS).bootstrap, "q")
    queue.create().shell("ottla produce $Q job && ottla queue pause $Q")
    eventually(lambda: f'"{queue.name}" is paused'.encode() in queue.shell("ottla cluster health 2>&1"), 30)


def test_a_command_gets_the_key_the_headers_and_the_decoded_value(queue):
    schema = {"type": "record", "name": "Mail", "fields": [{"name": "to", "type": "string"}]}
    (queue.shell.folder / "mail.avsc").write_text(json.dumps(schema))
    queue.create().shell("""ottla produce $Q --schema-file mail.avsc -k '$(k)' -H trace-id=7 '{"to": "a"}'""")
    show = """'echo "$RECORD_KEY $RECORD_HEADER_TRACE_ID $RECORD_DELIVERY_COUNT $RECORD_HEADERS"; cat'"""
    printed = queue.shell(f"{TAKE} -n 1 --schema-file mail.avsc --exec {show}").decode()
    assert printed == '$(k) 7 1 [{"name":"trace-id","value":"7"}]\n{"to":"a"}'
    queue.write([b"x"]).shell("""echo '{"key_base64": "AP8=", "value": "y"}' | ottla produce $Q -f json""")
    assert json.loads(queue.shell(f"{TAKE} -n 1 -f json --exec cat"))["value"] == "x"
    assert queue.shell(f"{TAKE} -n 1 --exec 'echo ${{RECORD_KEY-none}} $RECORD_KEY_BASE64'") == b"none AP8=\n"


def test_several_commands_run_at_once_and_take_no_more_than_the_count(queue):
    queue.create().shell("seq 5 | ottla produce $Q && mkdir started")
    meet = "'touch started/$RECORD_OFFSET; until [ $(ls started | wc -l) -ge 3 ]; do sleep 0.05; done'"
    queue.shell(f"{TAKE} -j 3 -n 4 --exec {meet}")
    assert queue.take(1) == ["5"]


def test_a_command_that_hangs_is_stopped_with_all_that_it_has_started(queue):
    queue.create("--backoff 1h").shell("ottla produce $Q job")
    queue.shell(f"{TAKE} -n 1 --time-limit 1s --exec 'sleep 600 & echo $! > pid; echo connecting >&2; wait'")
    assert queue.listed("", "state", "error") == [("delayed", "connecting\nthe time limit of 1 s has passed")]
    program = Path("/proc", (queue.shell.folder / "pid").read_text().strip(), "exe")
    eventually(lambda: not program.exists(), 30)


def test_a_command_does_not_outlive_its_worker(queue):
    queue.create("--max-deliveries 1").shell("ottla produce $Q job")
    # Only the second attempt is isolated, and so counts.
    for end in (signal.SIGHUP, signal.SIGKILL):
        with queue.shell.start(f"exec {TAKE} --exec 'sleep 600 & echo $!; wait'") as worker:
            program = Path("/proc", worker.stdout.readline().decode().strip(), "exe")
            queue.wait_for(in_flight=1)
            assert program.exists()
            worker.send_signal(end)
            eventually(lambda program=program: not program.exists(), 30)
    queue.wait_for(dead=1)
    assert queue.listed("", "error") == [("A crash, a close or an expired lock has ended its last attempt.",)]


def test_a_command_chooses_the_time_of_its_retry(queue):
    queue.create().shell("ottla produce $Q job")
    queue.shell(f"{TAKE} -n 1 --exec 'echo HTTP 429 >&2; echo ottla-retry-after: 7200 >&2; exit 1'")
    ((error, at),) = queue.listed("", "error", "next_at")
    assert (error, round((at / 1000 - time.time()) / 3600)) == ("HTTP 429", 2)
