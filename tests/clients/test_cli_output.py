"""The `ottla` command escapes the text of other clients, survives closed pipes, and exits with documented codes."""

import json
import os
import re
import shlex
import socket

import pytest
from test_groups_wire import is_ready, stable

from harness import brokers
from harness.batches import batch
from harness.cli import Shell, help_pages
from harness.waiting import eventually
from harness.wire import produce

pytestmark = [pytest.mark.ottla_only("Ottla's own command"), pytest.mark.own_security("tests the command itself")]

ODD = "a\x1b[2J\x9b\u202e\r\nz"
ESCAPED = rb"a\u001b[2J\u009b\u202e\r\nz"
# Valid arguments for the commands that need more than a 1 in each required place.
ARGUMENTS = {
    "ottla queue alter": "q --prefetch 2",
    **{f"ottla queue {change}": "q --all" for change in ("retry", "discard", "run", "cancel")},
    "ottla mirror check": "--mirror-config <(echo bootstrap.servers=$OTTLA_BOOTSTRAP)",
    "ottla mirror create": "m --mirror-config <(echo bootstrap.servers=$OTTLA_BOOTSTRAP)",
    "ottla mirror update": "m --mirror-config <(echo bootstrap.servers=$OTTLA_BOOTSTRAP)",
    "ottla topic alter": "t --partitions 2",
    "ottla group reset-offsets": "g --all-topics --to-latest",
    "ottla config get": "topic/t",
    "ottla config set": "topic/t retention.ms=1ms",
    "ottla config delete": "topic/t retention.ms",
    "ottla acl add": "--principal User:a --producer --topic t",
    "ottla acl remove": "--principal User:a --all",
    "ottla acl check": "--principal User:a --topic t",
    "ottla quota set": "--user a producer_byte_rate=1",
    "ottla quota remove": "--user a producer_byte_rate",
}


@pytest.fixture(scope="module")
def broker():
    with brokers.Ottla({"offsets.topic.num.partitions": 1, "group.initial.rebalance.delay.ms": 0}) as item:
        yield item


@pytest.fixture
def shell(tmp_path, bootstrap):
    return Shell(tmp_path, bootstrap)


@pytest.fixture
def closed():
    """A pipe without a reader."""
    reading, writing = os.pipe()
    os.close(reading)
    yield writing
    os.close(writing)


@pytest.fixture
def unserved():
    """A bound socket that refuses connections, and its address."""
    with socket.socket() as item:
        item.bind(("127.0.0.1", 0))
        yield item, f"127.0.0.1:{item.getsockname()[1]}"


def shown(shell, line):
    with shell.on_terminal(line) as (process, screen):
        process.wait(60)
        assert screen().decode().replace("\n", "").replace("\t", "").isprintable(), screen()
        return screen()


def test_records_are_escaped_on_a_terminal_and_exact_in_a_pipe(shell, broker, wire, topic):
    odd = ODD.encode()
    assert produce(wire, topic, batch([(odd, odd + b"\x9b", [(odd, odd)])]))["ErrorCode"] == 0
    consume = f"ottla consume {topic} --from-beginning -e -q"
    for options in ["--keys --headers", r"-f '%h\t%k\t%v\n'"]:
        assert shown(shell, f"{consume} {options}") == b"%s=%s\t%s\t%s\\x9b\n" % ((ESCAPED,) * 4)
        assert shell(f"{consume} {options}") == b"%s=%s\t%s\t%s\x9b\n" % ((odd,) * 4)
    assert json.loads(shown(shell, f"{consume} -f json"))["key"] == ODD
    for output in ["text", "json"]:
        assert ESCAPED in shown(shell, f"ottla log dump {broker.partition_dir(topic)} --records -o {output}")


def test_names_are_escaped_in_tables_json_and_errors(shell, broker):
    name = shlex.quote(ODD)
    shell(f"ottla quota set --client-id {name} producer_byte_rate=1000000")
    with broker.wire(client_id=ODD) as wire:
        eventually(lambda: is_ready(wire, ODD))
        stable(wire, ODD, session_ms=120_000)
        for command in ["group list", f"group describe {name}", f"group describe {name} --members", "quota list"]:
            for output in ["text", "json"]:
                assert ESCAPED in shown(shell, f"ottla {command} -o {output}"), command
    assert ODD in [row["group"] for row in json.loads(shell("ottla group list -o json"))]
    for command in ["group delete", "topic create", "user delete", "log dump"]:
        error = shown(shell, f"ottla {command} {name}")
        assert error.startswith(b"error: ") and b"\nz" not in error


def test_no_progress_line_is_mixed_with_records(shell, topic):
    consume = f"ottla consume {topic} --from-beginning"
    with (
        shell.on_terminal(consume) as (_, direct),
        shell.on_terminal(f"{consume} | cat") as (_, piped),
        shell.on_terminal(f"{consume} > file") as (_, redirected),
    ):

        def has_shown_progress():
            shell(f"ottla produce {topic} one")
            return redirected().count(b" records") >= 2 and direct() and piped()

        eventually(has_shown_progress, 60)
        assert set(direct().split()) == set(piped().split()) == {b"one"}


def test_a_closed_pipe_ends_a_stream(shell, broker, topic, closed):
    shell(f"ottla produce {topic} one")
    assert shell(f"ottla consume {topic} --from-beginning | head -1") == b"one\n"
    dump = f"log dump {broker.partition_dir(topic)}"
    for command in ["status --watch", f"soak {topic}", dump, "completions bash", "config keys", "--help"]:
        shell(f"ottla {command}", stdout=closed, stderr=closed)


def test_a_closed_pipe_neither_interrupts_a_change_nor_hides_a_failure(shell, make_topic, closed, unserved):
    topic = make_topic(2)
    for command, status in [
        (f"produce {topic} -p 1 one", 0),
        (f"topic trim {topic} --before end", 0),
        (f"topic create {topic}-new {topic}", 1),
        ("user create unseen", 1),
        (f"status -b {unserved[1]}", 3),
    ]:
        shell(f"ottla {command}", status=status, stdout=closed, stderr=closed)
    assert shell(f"ottla consume {topic} --from-beginning -e") == b""
    assert b"No space left" in shell("ottla topic list > /dev/full", status=1)


def test_every_command_exits_with_2_for_wrong_usage_and_with_3_without_a_broker(tmp_path, unserved):
    shell = Shell(tmp_path, unserved[1])
    for command, text in help_pages().items():
        shell(f"{command} --no-such-option", status=2)
        if "--bootstrap <" in text:
            usage = re.search(f"Usage: {command}(.*)", text)[1]
            required = re.sub(r"<\S+", "1", re.sub(r" \[\S+", "", usage))
            shell(f"{command} {ARGUMENTS.get(command, required)}", status=3)
    for command in [
        "produce t --file f -f json",
        "produce t -f json --null x",
        "produce t --key-separator ''",
        "consume t --timeout nan",
        f"topic list --request-timeout {2**64 - 1}",
    ]:
        shell(f"ottla {command}", status=2)


def test_a_broker_that_never_responds_is_unreachable(tmp_path, unserved):
    listener, address = unserved
    listener.listen()
    Shell(tmp_path, address)("ottla status --request-timeout 1", status=3)
