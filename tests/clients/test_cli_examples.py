"""Runs every example in every `--help`.

An example runs as it is printed, except that brokers get free ports and a temporary directory, and that a command
which runs for a minute or for ever is interrupted once it has printed something.
"""

import os
import re
import signal

import pytest
from test_transactions_command import hang

from harness import brokers
from harness.cli import Shell, help_pages, section
from harness.cluster import Cluster
from harness.transactions import Client
from harness.waiting import eventually

pytestmark = [pytest.mark.ottla_only("Ottla's own command"), pytest.mark.own_security("the examples use plaintext")]

HEADINGS = "Examples?|Quick start"
# The examples of these commands need brokers of their own. Those of all others run on one cluster.
STANDALONE = ["ottla", "ottla broker", "ottla log dump", "ottla recover"]
KAFKA_TOPIC = "{apiVersion: kafka.strimzi.io/v1, kind: KafkaTopic, metadata: {name: t}, spec: {partitions: 1}}"
FILL = "seq 1200 | ottla produce orders -p 0"
# A line that must succeed after the examples of a command.
EFFECTS = {
    "ottla produce": "[[ $(ottla consume b --from-beginning -e | sort | xargs) == 'one two' ]]",
    "ottla topic trim": "[[ -z $(ottla consume orders --from-beginning -e) ]]",
    "ottla transaction": "[[ $(ottla transaction find-hanging -o json) == '[]' ]]",
}


def examples(command):
    """Two blanks separate an example from its comment."""
    return [line.strip().split("  ")[0] for line in section(help_pages()[command], HEADINGS).splitlines()]


def run(shell, example):
    is_endless = example.startswith("ottla consume") and not re.search(r" (-n|-e|--until-end)\b", example)
    if not is_endless and not example.startswith("ottla soak"):
        return shell(example)
    # Only `ottla` is interrupted, so that the rest of a pipeline ends by itself.
    with shell.on_terminal(f"trap '' INT; {example}") as (process, screen):

        def has_printed():
            if is_endless:
                shell(f"ottla produce {example.split()[2]} -p 0 new")
            return process.poll() is not None or re.search(b"new|acknowledged", screen())

        eventually(has_printed, 60)
        assert process.poll() is None, (example, screen())
        os.killpg(process.pid, signal.SIGINT)
        eventually(lambda: screen() and process.poll() is not None, 60)
        assert process.returncode == 0, (example, screen())
        return screen()


class ExampleBroker(brokers.Ottla):
    """The broker that an example starts."""

    def __init__(self, example, folder):
        super().__init__(folder=folder, data_dirs=[folder / "ottla-data"])
        self.example = example

    def command(self):
        line = self.example.replace("0.0.0.0:9092", self.bootstrap).replace("/var/lib", str(self.folder))
        listen = "" if "--listen" in line else f"--listen {self.bootstrap}"
        return ["bash", "-c", f'exec "$0" {line.removeprefix("ottla")} {listen} --http none', self.binary()]

    def wait_ready(self, timeout=60):
        if "--secure" in self.example:
            return eventually(lambda: "OTTLA_COMMAND_CONFIG" in self.output(), timeout)
        return super().wait_ready(timeout)


def test_no_example_is_outside_the_sections_that_are_run():
    pages = help_pages()
    assert all(examples(command) for command in [*STANDALONE, *EFFECTS])
    for command, text in pages.items():
        prose = re.sub(r"Usage: .*\n( .*\n)*", "", text.replace(section(text, HEADINGS), ""))
        assert not re.search(r"\b(ottla|kcat) ", re.sub(r"`[^`]*`|\[default: .*", "", prose)), command
        # Prose may refer to a command and its options, which must exist.
        for reference in re.findall(r"`(ottla\s[^`]*)`", prose):
            name, *options = " ".join(reference.split()).split(" --")
            assert all(f"--{option.split()[0]}" in pages[name] for option in [*options, "help"]), reference


def test_the_quick_start_delivers_its_record(tmp_path):
    first, *others = examples("ottla")
    with ExampleBroker(first, tmp_path) as broker:
        shell = Shell(tmp_path, broker.bootstrap)
        printed = [run(shell, example.replace("127.0.0.1:9092", broker.bootstrap)) for example in others]
    assert b"hello\n" in b"".join(printed)


def test_each_broker_example_serves_a_record(tmp_path):
    for number, example in enumerate(examples("ottla broker")):
        with ExampleBroker(example, tmp_path / str(number)) as broker:
            shell = Shell(broker.folder, broker.bootstrap)
            if "--secure" in example:
                shell.environment["OTTLA_COMMAND_CONFIG"] = "ottla-data/security/client.properties"
            assert shell("ottla produce t one && ottla consume t --from-beginning -e") == b"one\n", example


def test_the_examples_for_a_stopped_broker_succeed(tmp_path):
    with ExampleBroker("ottla broker", tmp_path) as broker:
        shell = Shell(tmp_path, broker.bootstrap)
        shell(f"{FILL} && ottla produce orders last && ottla cluster backup metadata.bak")
        broker.stop()
        for example in examples("ottla log dump") + examples("ottla recover"):
            if "--keep-intact-prefix" in example:
                segment = broker.segments("orders")[0]
                os.truncate(segment, segment.stat().st_size - 3)
            assert run(shell, example), example


def prepare(command, cluster, shell):
    """Creates what the examples of a command take for granted."""
    delete_topics(cluster, shell)
    cluster.create("orders", 2, 2)
    shell(FILL)
    if command == "ottla produce":
        shell("ottla topic create a --partitions 2 && ottla produce a -p 0 one && ottla produce a -p 1 two")
        shell(r"seq 3 > lines.txt; printf '\x89PNG\r\n' > picture.png")
    elif command == "ottla consume":
        shell("ottla queue create jobs && echo cat > job && chmod +x job")
    elif command == "ottla group reset-offsets":
        shell("ottla group reset-offsets app --topic orders --to-latest --execute")
    elif command == "ottla transaction":
        with Client(cluster.brokers[1].bootstrap) as client:
            client.producer("payments-0").write("orders", "open", partition=1)
            hang(client.leader("orders"), "orders", 4_000_000)
    elif command.startswith("ottla config"):
        shell(f"cp {cluster.brokers[1].config_path} server.properties")
    elif command == "ottla user":
        shell("echo first > alice.txt")
        shell.environment["PASSWORD"] = "second"


def delete_topics(cluster, shell):
    shell("ottla topic delete orders orders-old users --yes --if-exists")
    listings = "; ".join(f"ottla topic list --names -b {broker.bootstrap}" for broker in cluster.brokers.values())
    eventually(lambda: b"orders" not in shell(listings))


def test_all_other_examples_succeed_on_a_cluster(tmp_path):
    settings = {
        "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "super.users": "User:ANONYMOUS",
        "offsets.topic.num.partitions": 1,
        "transaction.state.log.num.partitions": 1,
        "transaction.partition.verification.enable": "false",
        "ottla.tier.url": (tmp_path / "bucket").as_uri(),
    }
    (tmp_path / "bucket").mkdir()
    commands = [command for command in help_pages() if examples(command) and command not in STANDALONE]
    with Cluster(settings=settings) as cluster:
        shell = Shell(tmp_path, cluster.bootstrap)
        (tmp_path / "manifests").mkdir()
        (tmp_path / "manifests/topic.yaml").write_text(KAFKA_TOPIC)
        # The quotas would slow down all later examples.
        for command in sorted(commands, key=lambda name: name == "ottla quota"):
            prepare(command, cluster, shell)
            for example in examples(command):
                # Several examples create the same thing in different ways.
                if example.startswith("ottla topic create orders"):
                    delete_topics(cluster, shell)
                if example.startswith("ottla topic undelete orders"):
                    delete_topics(cluster, shell)
                if example.startswith("ottla user create") and b"alice" in shell("ottla user list"):
                    shell("ottla user delete alice")
                if example.startswith("ottla queue retry"):
                    shell("ottla queue resume emails && seq 18 | ottla produce emails")
                    shell("ottla consume emails --queue emails -n 18 --exec 'exit 65'")
                    shell("ottla consume dlq.emails --from earliest -n 18")
                run(shell, example)
            shell(EFFECTS.get(command, "true"))
