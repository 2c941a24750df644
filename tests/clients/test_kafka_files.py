"""Kafka's configuration files are read as Java reads them, and its data directories are left alone."""

import json
import os
import random
import re
import shutil
import urllib.request

import pytest

from harness import batches, brokers
from harness.setups import check
from harness.tools import complete, java_program, kcat, run
from harness.waiting import eventually
from harness.wire import alter_config, create_topic, produce

pytestmark = [pytest.mark.ottla_only("compares Ottla with Kafka"), pytest.mark.own_security("has Kafka's listeners")]

BASE = {
    "process.roles": "broker,controller",
    "node.id": "1",
    "controller.listener.names": "CONTROLLER",
    "controller.quorum.voters": "1@localhost:9093,2@b:9093",
    "listeners": "PLAINTEXT://:9092,CONTROLLER://:9093",
    "log.dirs": "/absent/a,/absent/b",
}
# Values that Kafka accepts, and some that it refuses.
VALUES = {
    "advertised.listeners": [
        "PLAINTEXT://:1",
        "plaintext://a_b.c:1",
        "PLAINTEXT://[::1]:1",
        "PLAINTEXT://${H}:1",
        "X://a:1",
    ],
    "listener.security.protocol.map": ["controller:plaintext,PLAINTEXT:PLAINTEXT", "PLAINTEXT:PLAINTEXT"],
    "log.cleanup.policy": ["compact,delete", "delete", "Delete"],
    "num.partitions": ["+3", "03", "3", "3.0", "0", "2147483648"],
    "log.retention.bytes": ["-1", "9223372036854775807", "1g"],
    "log.cleaner.min.cleanable.ratio": ["0.5", ".5", "5e-1", "0.5d", "0,5"],
    "auto.create.topics.enable": ["TRUE", "False", "yes"],
    "compression.type": ["zstd", "producer", "none"],
    "inter.broker.protocol.version": ["3.9"],
    "broker.id": ["1", "2"],
}
TEXT = [
    *"ab =:#!\t\f\xe9\xfc",
    "\\",
    "\\\\",
    "\\\n ",
    "\\\r\n",
    "\\t",
    "\\ ",
    "\\u00e9",
    "\\ud83d\\ude00",
    "\\q",
    "\\u12",
]
# A line that begins with a separator. It follows escaped backslashes, which do not continue their line.
KEYLESS_LINE = re.compile(r"(?<!\\)(\\\\)+\r?\n([ \t\f]|\\\r?\n)*[=:]")
JAVA_BLANKS = "".join(map(chr, range(33)))


def random_file(rng):
    def blank():
        return rng.choice(["", "", " ", "\t", " \f"])

    def end():
        return rng.choice(["\n", "\r\n", "\r"])

    def line(key, value):
        value = re.sub(",", lambda _: blank() + "," + rng.choice(["", "\\" + end()]) + blank(), value)
        key = re.sub(r"\.", lambda _: rng.choice([".", ".", "\\.", "\\u002e", ".\\" + end() + blank()]), key)
        other = rng.choice(["", "", blank() + end(), "# Gr\xf6\xdfe \\" + end(), " !x=1" + end(), "\\" + end()])
        return other + blank() + key + blank() + rng.choice("=: ") + blank() + value + blank() + end()

    pairs = [*BASE.items(), *((key, rng.choice(VALUES[key])) for key in rng.choices(list(VALUES), k=2))]
    rng.shuffle(pairs)
    # This value comes last, so that a backslash at its end swallows no line.
    rack = "".join(rng.choices(TEXT, k=rng.randrange(8)))
    return "".join(line(*pair) for pair in pairs) + f"broker.rack={rack}" + rng.choice(["", end()])


@pytest.mark.parametrize("count", [150, pytest.param(2000, marks=pytest.mark.long)])
def test_a_file_means_what_it_means_to_kafka_however_it_is_saved(tmp_path, count):
    rng = random.Random(os.environ.get("OTTLA_TEST_SEED", "1"))
    texts = {tmp_path / str(number): random_file(rng) for number in range(count)}
    for path, text in texts.items():
        path.write_bytes(text.encode("latin-1"))
    answers = [json.loads(line) for line in java_program("ConfigOracle", *texts).splitlines()]
    for (path, text), kafka in zip(texts.items(), answers, strict=True):
        path.write_bytes(text.encode(rng.choice(["latin-1", "utf-8", "utf-8-sig", "utf-16"])))
        ottla, expected = check(path), kafka.get("properties", {})
        # Java makes an empty property of a last line that has only a backslash.
        expected = {key: value for key, value in expected.items() if key or value or KEYLESS_LINE.search(text)}
        # Unlike Kafka, Ottla refuses an unknown key, and half of a surrogate pair.
        is_stricter = expected.keys() - {*BASE, *VALUES, "broker.rack"} or re.search(
            "[\ud800-\udfff]", "".join(expected.values())
        )
        assert ottla["valid"] == ("error" not in kafka and not is_stricter), (text, kafka, ottla["errors"])
        if ottla["valid"]:
            expected.pop("inter.broker.protocol.version", None)
            found = {row["key"]: row["value"] for row in ottla["settings"]}
            assert found == {key: value.strip(JAVA_BLANKS) for key, value in expected.items()}, text
    assert count / 5 < sum("error" in answer for answer in answers) < count * 4 / 5


def test_all_problems_are_reported_at_once_with_their_lines(tmp_path):
    path = tmp_path / "server.properties"
    path.write_text(
        "num.partitons=3\nlog.retention.hours=week\nbroker.rack=\\u12\nlog.dirs=/a,/a\nsuper.users=admin\n"
        "advertised.listeners=SSL://${HOST}:1\nssl.keystore.location=/absent\nottla.log.level=a=b=c\nlisteners=SSL://:1\n"
    )
    assert [error["origin"] for error in check(path)["errors"]] == [f"{path}:{line}" for line in range(1, 9)]
    done = complete([brokers.Ottla.binary(), "broker", path], env={}, cwd=tmp_path)
    assert done.returncode == 1 and re.findall(r"properties:(\d)", done.stderr) == list("12345678")
    assert list(tmp_path.iterdir()) == [path]


def test_what_is_overridden_or_ignored_is_named_and_no_secret_is_shown(tmp_path):
    path = tmp_path / "server.properties"
    path.write_text(
        "num.partitions=x\nnum.partitions=2\nremote.log.storage.system.enable=true\nssl.key.password=s3cret"
    )
    report = check(
        path,
        KAFKA_NUM_PARTITIONS="3",
        KAFKA_CREATE_TOPICS="a:1:1",
        KAFKA_CLIENT_USERS="a",
        KAFKA_CLIENT_PASSWORDS="s3cret",
    )
    assert report["valid"] and "s3cret" not in json.dumps(report)
    for part in (
        ":1), but another",
        ":2), but another",
        "no tiered storage",
        "KAFKA_CREATE_TOPICS",
        "no listener uses SASL",
    ):
        assert sum(part in warning for warning in report["warnings"]) == 1, part


def test_a_topic_setting_that_is_not_applied_is_refused_or_logged(start_broker):
    broker, tiered = start_broker(), {"remote.storage.enable": "true"}
    with broker.wire() as wire:
        assert "has no ottla.tier.url" in create_topic(wire, "t", 1, tiered)["ErrorMessage"]
        assert create_topic(wire, "t", 1, {"remote.storage.enable": "false", "preallocate": "true"})["ErrorCode"] == 0
        assert "has no ottla.tier.url" in alter_config(wire, 2, "t", tiered)["ErrorMessage"]
    assert re.findall(r"(\S+) is set \(Topic", broker.output()) == ["preallocate"]


def test_the_cluster_id_variable_does_not_lock_out_existing_data(start_broker):
    broker = start_broker()
    broker.stop()
    broker.environment["CLUSTER_ID"] = brokers.CLUSTER_ID
    assert "CLUSTER_ID has no effect" in broker.restart().output()


def test_the_queue_stage_of_requests_is_measured(broker):
    metrics = urllib.request.urlopen(f"{broker.http}/metrics").read().decode()
    assert float(re.search(r'_seconds_sum\{api="Metadata",stage="queue"\} (\S+)', metrics)[1]) > 0


def contents(folder):
    return {
        path: (path.stat().st_mtime_ns, path.is_file() and path.read_bytes()) for path in [folder, *folder.rglob("*")]
    }


def assert_untouched(folder, *options):
    before = contents(folder)
    for command in (["broker"], ["broker", "--secure"], ["recover", "--execute"], ["config", "check"]):
        done = complete([brokers.Ottla.binary(), *command, *options], env={})
        assert done.returncode == 1 and "of Apache Kafka" in done.stderr and "MirrorMaker" in done.stderr, command
        assert contents(folder) == before


def test_a_directory_of_a_broker_with_zookeeper_is_left_untouched(tmp_path):
    (tmp_path / "old").mkdir()
    (tmp_path / "old/meta.properties").write_text("version=0\nbroker.id=1\n")
    assert_untouched(tmp_path, "--data-dir", f"{tmp_path}/new,{tmp_path}/old")


def test_the_directories_of_kafka_are_left_untouched_and_their_partitions_can_be_copied(tmp_path, start_broker):
    theirs, ours = tmp_path / "kafka", tmp_path / "ottla"
    with brokers.Kafka({"metadata.log.dir": theirs / "metadata"}, data_dirs=[theirs / "data"]) as kafka:
        with kafka.wire() as wire:
            create_topic(wire, "orders")
            eventually(lambda: produce(wire, "orders", batches.batch([b"one", b"two"]))["ErrorCode"] == 0)
        kafka.stop()
        assert_untouched(theirs, "--config", kafka.config_path)
        assert_untouched(theirs, "--data-dir", theirs / "metadata")
    shutil.copytree(theirs / "data/orders-0", ours / "orders-0")
    run([brokers.Ottla.binary(), "recover", "--data-dir", ours, "--execute"])
    assert kcat(start_broker(data_dirs=[ours]).bootstrap, "-C", "-t", "orders", "-e", "-f", "%o %s,") == "0 one,1 two,"
