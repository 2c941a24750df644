"""`ottla mirror` between Ottla clusters. In a command, `$S` connects to the source."""

import contextlib
import json
import re
import subprocess

import pytest
from confluent_kafka import Consumer

from harness import acls
from harness.cli import Shell
from harness.kafka_source import reader_acls
from harness.mirror import Mirror
from harness.transactions import ABORT, COMMIT, Client
from harness.waiting import eventually

pytestmark = pytest.mark.ottla_only("Ottla's own command")

PROMOTE = "ottla mirror promote old --topics orders --quiet-period 200ms"
COMPACTED = {"cleanup.policy": "compact"}


class Pair:
    """A source, an empty cluster, and a shell with `old.properties` that connects to the latter."""

    def __init__(self, folder, source, target):
        self.source, self.target, self.mirror = source, target, Mirror(target, source)
        self.shell = Shell(folder, target.bootstrap)
        self.shell.environment["S"] = f"-b {source.bootstrap}"
        (folder / "old.properties").write_text(f"bootstrap.servers={source.bootstrap}\n")

    def __call__(self, line, status=0):
        return self.shell(line, status=status).decode()

    def json(self, command, status=0):
        return json.loads(self(f"ottla mirror {command} -o json; [[ $? == {status} ]]"))

    def copy(self, configs=None, records="a:1 b:2 c:3"):
        self.source.create("orders", configs=configs)
        self(f"ottla produce orders $S --key-separator : --timestamp 2026-01-01 {records}")
        self("ottla mirror create old --mirror-config old.properties && ottla mirror start old")
        self.mirror.wait_copied("orders")

    def commit(self, group, offset, where=""):
        self(f"ottla group reset-offsets {group} {where} -t orders --to-offset {offset} --execute")


@pytest.fixture
def new_pair(start_source, tmp_path):
    def start(*arguments, settings=None, **options):
        source = start_source(*arguments, settings={"log.retention.ms": -1, **(settings or {})}, **options)
        return Pair(tmp_path, source, start_source())

    return start


@pytest.fixture
def pair(new_pair):
    return new_pair()


@contextlib.contextmanager
def member(cluster, group):
    settings = {"bootstrap.servers": cluster.bootstrap, "group.id": group, "enable.auto.commit": False}
    with contextlib.closing(Consumer({**settings, "fetch.wait.max.ms": 20})) as consumer:
        consumer.subscribe(["orders"])
        eventually(lambda: consumer.poll(0.05) or consumer.assignment(), 60)
        yield


def names(report, level, text):
    [finding] = [row for row in report["findings"] if row["level"] == level and text in row["message"]]
    return finding["names"]


def test_a_mirror_is_paused_updated_promoted_and_deleted(pair):
    pair.copy()
    for mistake in ("stop", "promote", "start --truncate", "pause --topics ''", "stop --topics '*'"):
        assert "--topics" in pair(f"ottla mirror {mistake} old", status=2)
    assert "no topic matches oders" in pair("ottla mirror stop old --topics orders,oders", status=1)
    assert "RESOURCE_NOT_FOUND" in pair("ottla mirror describe other", status=1)
    assert "1 PAUSED" in pair("ottla mirror pause old && ottla mirror list")
    assert "cannot drain" in pair(f"{PROMOTE} --fence-source", status=1)
    pair("ottla produce orders $S 4 && echo client.id=renamed >> old.properties")
    assert "DUPLICATE_RESOURCE" in pair("ottla mirror create old --mirror-config old.properties", status=1)
    pair("ottla mirror update old --mirror-config old.properties && ottla mirror resume old")
    assert pair.json("describe old")["config"]["client.id"] == "renamed"
    pair("ottla mirror delete old", status=1)
    assert pair(PROMOTE) == "old: promoted orders\n"
    assert pair("ottla produce orders 5 && ottla consume orders --from-beginning -e | xargs") == "1 2 3 4 5\n"
    pair("ottla produce orders $S late")
    assert "orders: the source has 1 offset" in pair("ottla mirror describe old --watch | sed '/late writes/q'")
    assert "orders-0: offsets 4 to 4 of the source follow the stop" in pair("ottla mirror verify old", status=1)
    assert "has changed since the stop" in pair("ottla mirror copy-back old", status=1)
    pair("ottla produce orders 6 && ottla mirror delete old")
    assert pair.json("list") == []


def test_a_promotion_names_an_open_transaction_and_a_stop_aborts_it(pair):
    pair.source.create("payments")
    pair.copy()
    with Client(pair.source.bootstrap) as client:
        producer = client.producer("open")
        producer.write("orders", "open")
    with pair.shell.start(f"{PROMOTE} --topics payments --fence-source") as promotion:
        assert any(re.match(b"waiting: orders-0: .*transaction", line) for line in promotion.stderr)
        assert "POLICY_VIOLATION" in pair("ottla produce orders $S fenced", status=1)
        pair("ottla mirror promote old --topics payments --cancel --fence-source && ottla produce orders $S 4")
        assert b"cancelled" in promotion.stderr.read() and promotion.wait() == 1
    pair.mirror.wait_copied("orders")
    pair("ottla mirror pause old --topics orders && ottla produce orders $S lost lost")
    pair.mirror.wait_for("orders", lambda row: row["source_end_offset"] == 7)
    pair.source.brokers[1].kill()
    report = pair("ottla mirror stop old --topics orders")
    assert "known loss: 2 offsets, plus anything that the source accepted in the last" in report
    assert f"aborted: orders-0: the transaction of producer {producer.id} from offset 3" in report


def test_check_finds_missing_permissions_and_what_is_not_copied(new_pair, tmp_path):
    pair = new_pair(size=2, secure=True, authorizer=True)
    for topic in ("orders", "a.b", "tmp"):
        pair.source.create(topic, replication_factor=2, configs={"min.insync.replicas": "2", "retention.ms": "777000"})
    pair("ottla topic create a_b && ottla produce orders $S 1 2 && ottla quota set $S --user x producer_byte_rate=9999")
    pair.commit("billing", 1, "$S")
    settings = {"bootstrap.servers": pair.source.address("SCRAM"), "topics.exclude": "tmp"}
    pair.source.profile("SCRAM").write_properties(tmp_path / "old.properties", settings)

    def check(granted, options, status):
        with pair.source.brokers[1].wire() as first, pair.source.brokers[2].wire() as second:
            acls.replace(first, granted)
            eventually(lambda: acls.describe(second) == set(granted))
        return pair.json(f"check --mirror-config old.properties {options}", status)

    describe = acls.Acl(acls.DESCRIBE, principal="User:mirror")
    of_topics = [acl for acl in reader_acls() if acl.resource_type == acls.TOPIC]
    assert "may hide groups" in str(check(of_topics, "--topics orders", 1))
    report = check([describe, describe._replace(resource_type=acls.TOPIC, name="*")], "", 1)
    assert names(report, "blocker", "Read fails") == ["a.b-0", "orders-0"]
    assert names(report, "blocker", "DescribeConfigs") == ["a.b", "orders"]
    assert names(report, "blocker", "GROUP_AUTHORIZATION_FAILED") == ["billing"]
    assert names(report, "blocker", "names are taken") == ["a.b"]
    assert names(report, "note", "not selected") == ["tmp"]

    report = check([*reader_acls(), describe._replace(operation=acls.DESCRIBE_CONFIGS)], "--topics orders", 0)
    [topic] = report["topics"]
    assert (topic["offsets"], topic["settings"]["retention.ms"], report["groups"]) == (2, "777000", ["billing"])
    assert topic["bytes"] == pair.source.brokers[1].segments("orders")[0].stat().st_size
    for text in ("replication factor is 1 here and 2", "min.insync.replicas is 1 here and 2"):
        assert names(report, "warning", text) == ["orders"]
    assert names(report, "warning", "no authorizer") == []
    assert names(report, "warning", "users") == ["mirror"] and names(report, "warning", "quotas")
    assert pair("ottla topic list --names") == "a_b\n"


def test_stores_are_sent_as_pem_and_the_source_must_be_the_same_cluster(new_pair, tmp_path):
    pair = new_pair(secure=True)
    own, password = pair.source.authority.issue("mirror"), "store-password"
    pkcs12, jks = own.pkcs12(password), tmp_path / "own.jks"
    stores = ["-srckeystore", pkcs12, "-srcstorepass", password, "-destkeystore", jks, "-deststorepass", password]
    subprocess.run(["keytool", "-importkeystore", "-deststoretype", "JKS", *stores], check=True, capture_output=True)
    pair.copy()
    for store in (own.keystore, pkcs12, jks):
        text = (
            f"bootstrap.servers={pair.source.address('MTLS')}\r\nsecurity.protocol=SSL\r\n"
            f"ssl.truststore.location={pair.source.authority.certificate}\r\n"
            f"ssl.keystore.location={store}\r\nssl.keystore.password={password}\r\n"
        )
        (tmp_path / "tls.properties").write_text(text, encoding="utf-16")
        pair("ottla mirror update old --mirror-config tls.properties")
        config = pair.json("describe old")["config"]
        assert config["ssl.truststore.certificates"] == pair.source.authority.certificate.read_text()
        assert config["ssl.keystore.key"] is None and "ssl.keystore.password" not in config
    assert "pass --mirror-config" in pair("ottla mirror verify old", status=1)
    pair(f"ottla mirror verify old --mirror-config tls.properties && {PROMOTE}")
    pair("echo bootstrap.servers=$OTTLA_BOOTSTRAP > other.properties")
    for command in ("verify", "offsets --to-source", "copy-back", "promote --fence-source", "promote --reverse"):
        refusal = pair(f"ottla mirror {command} old --topics orders --mirror-config other.properties", status=1)
        assert "but the source of mirror old is cluster" in refusal


@pytest.mark.parametrize(
    ("configs", "records", "difference"),
    [
        (None, "a:1 b:X c:3", "the batches at offset 0 differ"),
        (COMPACTED, "a:1 b:X c:3", "the records at offset 1 differ"),
        (COMPACTED, "a:1 b:2", "the source ends at offset 2, and the copy at 3"),
    ],
)
def test_verify_finds_other_records_and_describe_prints_the_remedy(pair, configs, records, difference):
    pair.copy(configs)
    assert pair.json("verify old")["partitions"][0]["records"] == 3
    pair("ottla mirror pause old && ottla topic delete orders $S --yes")
    assert "UNKNOWN_TOPIC" in pair.json("verify old", status=1)["partitions"][0]["error"]
    pair.source.create("orders", 2, configs=configs)
    pair(f"ottla produce orders $S -p 0 --key-separator : --timestamp 2026-01-01 {records}")
    report = pair.json("verify old", status=1)
    assert (report["partitions"][0]["difference"], report["not_mirrored"]) == (difference, ["orders-1"])
    pair("ottla mirror resume old")
    assert "`ottla mirror stop old --topics orders`" in pair("ottla mirror describe old --watch | sed '/^failed/q'")
    assert pair.json("recover old")["topics"] == ["orders"]


def test_verify_fails_until_the_copy_has_all_that_it_was_asked_to_copy(pair):
    pair("echo topics.exclude=tmp >> old.properties && ottla produce tmp $S 1")
    pair.copy()
    pair("ottla mirror pause old && ottla mirror verify old && ottla produce refunds $S 1")
    assert "only the source has refunds\n" in pair("ottla mirror verify old", status=1)
    pair("ottla produce orders $S 4 5")
    assert "orders-0: offsets 3 to 4 are not copied yet" in pair("ottla mirror verify old --topics orders", status=1)
    pair("ottla mirror resume old")
    pair.mirror.wait_copied("refunds")
    with pair.shell.start("while sleep 0.01; do echo more; done | ottla produce orders $S"):
        pair("ottla mirror verify old")


def test_a_copy_of_a_log_whose_start_was_compacted_away_is_complete(pair):
    pair("ottla topic create orders $S -c cleanup.policy=compact -c segment.ms=1 -c min.cleanable.dirty.ratio=0")

    def first_offset():
        return pair("ottla produce orders $S -k a 1 && ottla consume orders $S --from-beginning -n 1 -f %o")

    eventually(lambda: int(first_offset()) > 1, 60)
    pair("ottla mirror create old --mirror-config old.properties && ottla mirror start old && ottla mirror verify old")


def test_a_name_selects_only_itself_and_a_time_needs_its_unit(pair):
    pair("ottla topic create orders.eu orders-eu $S")
    pair.copy()
    pair.mirror.wait_copied("orders.eu")
    assert pair.json("stop old --topics orders.eu --drill --no-wait")["topics"] == ["orders.eu"]
    for group in ("app.a", "app-a", "app+", "appp"):
        pair.commit(f"'{group}'", 1)
    returned = pair.json("offsets old --to-source --topics orders --groups 'app.a,app+'")["groups"]
    assert sorted(row["group"] for row in returned) == ["app+", "app.a"]
    assert "matches typo" in pair("ottla mirror offsets old --to-source --groups app.a,typo", status=1)
    pair("echo ottla.mirror.start=1795378500 >> old.properties")
    assert "looks like seconds" in pair("ottla mirror update old --mirror-config old.properties", status=1)


def test_verify_allows_compaction_but_not_a_missed_tombstone(pair):
    pair("echo 'topic.properties.exclude=cleanup.policy' >> old.properties")
    pair.copy(records="a:1 b:2 a:3 c:4")
    pair("ottla mirror pause old && ottla produce orders $S -k b 5")
    eager = "segment.ms=1 min.cleanable.dirty.ratio=0 delete.retention.ms=1"
    pair(f"ottla config set $S topic/orders cleanup.policy=compact {eager}")

    def remaining():
        return pair(r"ottla produce orders $S -k z 0 && ottla consume orders $S --from-beginning -e -f '%k%v\n'")

    eventually(lambda: remaining().startswith("a3\nc4\nb5"), 60)
    [row] = pair.json("verify old", status=1)["partitions"]
    assert row["difference"] is None and row["missing"] == row["not_compared"][:1]
    assert row["records"] == 2 and "replaced 1 of the keys" in row["not_compared"][-1]
    pair("ottla produce orders $S -k c --tombstone")
    eventually(lambda: "c" not in remaining(), 60)
    [row] = pair.json("verify old", status=1)["partitions"]
    assert row["difference"] == "the last value of a key is absent in the source, and at offset 3 in the copy"


def test_a_reversal_refuses_before_it_fences_and_continues_after_an_interruption(pair):
    pair.copy()
    with member(pair.source, "billing"):
        assert "members at the source: billing" in pair(f"{PROMOTE} --reverse", status=1)
    assert "opposite mirror" in pair(f"{PROMOTE} --reverse --reverse-config old.properties", status=1)
    with Client(pair.source.bootstrap) as client:
        producer = client.producer("open")
        producer.write("orders", "4")
        with pair.shell.start(f"{PROMOTE} --reverse"):
            pair.mirror.wait_state("orders", "DRAINING")
        producer.finish(COMMIT)
    pair.mirror.wait_state("orders", "STOPPED")
    pair(f"ottla produce orders 5 && {PROMOTE} --reverse && {PROMOTE} --reverse")
    Mirror(pair.source, pair.target).assert_equal("orders")
    assert "(5 records)" in pair("ottla mirror verify old $S")
    pair("ottla mirror stop old $S --topics orders")
    assert "has taken over" in pair(f"{PROMOTE} --reverse", status=1)
    pair("ottla produce orders $S 6")


def test_offsets_return_only_forwards_and_only_for_idle_groups(pair):
    pair.copy()
    for group, there, here in (("ahead", 1, 2), ("behind", 3, 1), ("busy", 1, 3)):
        pair.commit(group, there, "$S")
        pair.commit(group, here)
    with member(pair.target, "busy"):
        assert "group busy has members here" in pair("ottla mirror offsets old --to-source", status=1)
    with Client(pair.source.bootstrap) as client:
        assert [client.committed(group, "orders") for group in ("ahead", "behind", "busy")] == [2, 3, 1]
        pair(f"{PROMOTE} && ottla produce orders 4")
        pair.commit("busy", 4)
        pair("ottla mirror offsets old --to-source --groups busy")
        assert client.committed("busy", "orders") == 3


def test_copy_back_continues_after_a_failure_and_translates_every_offset(pair):
    pair.copy()
    assert "is promoted" in pair("ottla mirror copy-back old", status=1)
    pair(f"{PROMOTE} --fence-source")
    assert "already promoted" in pair("ottla mirror promote old --topics orders --cancel --fence-source", status=1)
    with Client(pair.target.bootstrap) as client:
        producer = client.producer("shop")
        for value, result in (("aborted", ABORT), ("committed", COMMIT)):
            producer.write("orders", value)
            assert "open transaction here" in pair("ottla mirror copy-back old", status=1)
            producer.finish(result)
    pair("ottla produce orders -k k -H trace=1 --null - --timestamp 1234567890123 - $(printf %03000d 0) last")
    pair("ottla topic alter orders -p 2 && seq -f %0100g 30000 | ottla produce orders -p 1")
    assert "add the missing ones" in pair("ottla mirror copy-back old", status=1)
    # Offset 3 is aborted, and 4 and 6 end the transactions.
    translations = {2: 2, 3: 3, 4: 3, 5: 3, 6: 4, 7: 4, 8: 5, 10: 7}
    for offset in translations:
        pair.commit(f"at-{offset}", offset)
    pair("ottla topic alter orders $S -p 2 -c max.message.bytes=2000")
    assert "POLICY_VIOLATION" in pair("ottla produce orders $S fenced", status=1)

    assert "MESSAGE_TOO_LARGE" in pair("ottla mirror copy-back old", status=1)
    assert "POLICY_VIOLATION" in pair("ottla produce orders refused", status=1)
    pair("ottla config delete $S topic/orders max.message.bytes")
    for expected in ([(2, 2), (0, 30000)], [(4, 0), (30000, 0)]):
        assert [(row["copied_earlier"], row["copied"]) for row in pair.json("copy-back old")["partitions"]] == expected
    for partition in (0, 1):
        read = rf"ottla consume orders -p {partition} --from-beginning -e --committed -f '%T %k %V %v %h\n'"
        pair(f"cmp <({read}) <({read} $S)")
    with Client(pair.source.bootstrap) as client:
        assert {offset: client.committed(f"at-{offset}", "orders") for offset in translations} == translations


def test_copy_back_fails_for_records_that_were_deleted_before_they_returned(pair):
    pair.copy()
    pair(f"{PROMOTE} && ottla produce orders 4 5 && ottla topic trim orders --before 4")
    assert "records that were deleted here in orders-0" in pair("ottla mirror copy-back old", status=1)
    assert pair("ottla consume orders $S --from 3 -e") == "5\n"


def test_a_fence_that_would_lock_out_kafkas_readers_is_refused(new_pair):
    pair = new_pair("4", authorizer=True, settings={"allow.everyone.if.no.acl.found": "true"})
    pair.copy()
    assert "would end allow.everyone.if.no.acl.found" in pair(f"{PROMOTE} --fence-source", status=1)
    assert "needs an Ottla source" in pair(f"{PROMOTE} --reverse", status=1)
    assert pair.mirror.partitions("orders")[0]["state"] == "MIRRORING"
    with pair.source.anyone() as wire:
        assert not acls.describe(wire)
        acls.replace(wire, [acls.Acl(acls.READ, acls.TOPIC, "ord", acls.PREFIXED)])
        pair(f"{PROMOTE} --fence-source && {PROMOTE} --fence-source")
        eventually(lambda: len(acls.describe(wire)) == 2)


@pytest.mark.long
def test_check_reports_the_old_formats_of_kafka_2_8_which_cannot_be_fenced_without_an_authorizer(new_pair):
    pair = new_pair("2.8")
    pair.source.create("ancient", configs={"message.format.version": "0.10.0"})
    pair("ottla produce ancient $S --no-idempotence 1")
    report = pair.json("check --mirror-config old.properties", status=1)
    assert names(report, "blocker", "old message format v1") == ["ancient-0"]
    assert "2.7 to 3.0" in report["source_version"]
    pair.copy()
    assert "no authorizer" in pair(f"{PROMOTE} --fence-source", status=1)
    pair(f"ottla mirror verify old --topics orders && {PROMOTE} && ottla produce orders 4")
    pair.commit("billing", 4)
    assert pair.json("copy-back old")["groups"][0]["committed"][0]["offset"] == 4
