"""The `ottla` command stores what it is given, however the input was saved, and reports what it cannot store."""

import json
import signal

import pytest
from test_security_users import Laptop

from harness import brokers
from harness.batches import batch
from harness.cli import Shell
from harness.waiting import eventually
from harness.wire import fetch, produce

pytestmark = [pytest.mark.ottla_only("Ottla's own command"), pytest.mark.own_security("tests the command itself")]

ENCODINGS = ["utf-8", "utf-16-le", "utf-16-be"]


@pytest.fixture(scope="module")
def broker():
    with brokers.Ottla({"offsets.topic.num.partitions": 1, "log.retention.ms": -1}) as item:
        yield item


@pytest.fixture
def shell(tmp_path, bootstrap):
    return Shell(tmp_path, bootstrap)


def saved_on_windows(text, encoding):
    return ("\ufeff" + text.replace("\n", "\r\n")).encode(encoding)


def stored(shell, topic, options=""):
    return shell(f"ottla consume {topic} --from-beginning -e {options}")


def test_a_copy_through_json_has_the_same_bytes(shell, wire, make_topic):
    source, target = make_topic(2), make_topic(2)
    parts = [None, b"", b"null", bytes(range(256)), bytes(range(128)), b'{"b": 1.10}', "\ufeff\u202e😀\r\n".encode()]
    headers = [(name, part) for name in (b"", "é\n".encode()) for part in parts]
    records = [(key, value, headers) for key in parts for value in parts]
    original = batch(records, timestamps=list(range(len(records) - 2, -2, -1)))
    assert produce(wire, source, original, partition=1)["ErrorCode"] == 0
    stored(shell, source, f"-f json | ottla produce {target} -f json --linger 600000")
    copy = fetch(wire, target, 0, 1)["Records"]
    timestamps, content = slice(27, 43), slice(57, None)
    assert (copy[timestamps], copy[content]) == (original[timestamps], original[content])


def test_an_invalid_line_ends_the_input_and_is_named(shell, topic):
    lines = b'{"value":{"b":19.90,"a":1}}\n\n{"key":"7"}\n{"value":"later"}\n'
    error = shell(f"ottla produce {topic} -f json", lines, status=1)
    assert b'stopped with 1 record delivered: line 3: the field "value" is missing' in error
    assert b"--repartition" in shell(f"ottla produce {topic} -f json", b'{"value":1,"partition":5}', status=1)
    assert stored(shell, topic) == b'{"b":19.90,"a":1}\n'


@pytest.mark.parametrize("encoding", ENCODINGS)
def test_records_and_offsets_saved_on_windows_are_read(shell, topic, encoding):
    for options, text in [
        ("", "é\n\n"),
        ("--key-separator :", "k:ü\n\n \n"),
        ("-f json", '\n{"value":"😀"}\n \n\ufeff{"value":"joined"}'),
    ]:
        shell(f"ottla produce {topic} {options}", saved_on_windows(text, encoding))
    assert stored(shell, topic, "-f '%k=%v;'").decode() == "null=é;null=;k=ü;null=😀;null=joined;"
    plan = saved_on_windows(f"{topic},0,2\n\nother,0,1\n", encoding)
    assert shell(f"ottla group reset-offsets g -t {topic} --from-file - --export", plan).decode() == f"{topic},0,2\n"


def test_a_file_is_stored_with_its_mark_and_line_ends(shell, topic):
    content = saved_on_windows("a\nb\n", "utf-16-le")
    shell(f"cat > file && ottla produce {topic} --file file", content)
    assert stored(shell, topic, "-f %v") == content
    assert b"larger than" in shell(f"ottla produce {topic} --file /dev/zero", status=1)


def test_credentials_saved_on_windows_and_placeholders_log_in(tmp_path):
    with Laptop() as broker:
        shell = Shell(tmp_path, f"SASL_SSL://{broker.bootstrap},{broker.bootstrap}")
        shell.environment["OTTLA_COMMAND_CONFIG"] = str(broker.files / "client.properties")
        provider = "org.apache.kafka.common.config.provider.EnvVarConfigProvider"
        for encoding in ENCODINGS:
            shell(f"ottla user create {encoding} --password-file -", saved_on_windows("secret\n\n", encoding))
            with open(broker.config_of(encoding, "${env:SECRET}")) as file:
                text = f"config.providers=env\nconfig.providers.env.class={provider}\n{file.read()}"
            (tmp_path / "own").write_bytes(saved_on_windows(text, encoding))
            shell("SECRET=secret ottla topic list --command-config own")
        assert b"not set" in shell("ottla topic list --command-config own", status=1)
        assert b"authentication" in shell("SECRET=wrong ottla topic list --command-config own", status=1)


@pytest.mark.parametrize("options", ["", "--acks 1", "-z lz4"])
def test_a_batch_that_is_too_large_is_split(shell, make_topic, options):
    topic = make_topic(1, {"max.message.bytes": "1000"})
    small = shell("seq 1000")
    large = json.dumps(list(range(2000))).encode()
    error = shell(f"ottla produce {topic} {options}", small + large + b"\n" + small, status=1)
    assert b"2000 records delivered and 1 refused: line 1001" in error
    eventually(lambda: stored(shell, topic) == small + small)


def test_failures_are_reported_while_the_input_is_open(shell, make_topic):
    topic = make_topic(1, {"max.message.bytes": "200", "cleanup.policy": "compact"})
    with shell.start(f"ottla produce {topic} -f json") as process:
        process.stdin.write(b'{"key":"k","value":"%0500d"}\n' % 0)
        assert any(b"line 1 is skipped" in line for line in process.stderr)
        process.stdin.write(b'{"key":"k","value":"small"}\n')
        eventually(lambda: stored(shell, topic) == b"small\n")
        process.stdin.write(b'{"value":"a compacted topic needs a key"}\n')
        assert process.wait(60) == 1
        assert b"stopped with 1 record delivered and 2 refused: line 3" in process.stderr.read()


def test_without_acks_the_command_waits_until_the_broker_has_read_the_records(shell, broker, topic):
    with shell.start(f"ottla produce {topic} --acks 0") as process:
        process.stdin.write(b"1\n")
        eventually(lambda: stored(shell, topic))
        broker.signal(signal.SIGSTOP)
        try:
            process.stdin.write((b"x" * 900_000 + b"\n") * 12)
            process.stdin.close()
        finally:
            broker.signal(signal.SIGCONT)
        assert process.wait(60) == 0
    eventually(lambda: len(stored(shell, topic, "-f '%o '").split()) == 13)
