"""Runs every command of docs/migrate/live-migration.md and docs/operate/standby.md, with other addresses."""

import json
import re
import shutil
from pathlib import Path

import pytest
from confluent_kafka import Consumer

from harness import acls
from harness.cli import Shell
from harness.kafka_source import PASSWORD
from harness.mirror import Mirror, token
from harness.transactions import Client
from harness.waiting import eventually

pytestmark = pytest.mark.ottla_only("mirrors are Ottla's own")

DOCS = Path(__file__).parents[2] / "docs"


class Guide:
    def __init__(self, page, folder, addresses):
        self.shell, self.text = Shell(folder, ""), (DOCS / page).read_text()
        for name, address in addresses.items():
            self.text = self.text.replace(name, address)
        sections = (section.split("\n", 1) for section in re.split(r"\n#+ ", self.text))
        self.sections = {heading: "".join(blocks(body, "sh")) for heading, body in sections}
        self.not_run = {heading for heading, commands in self.sections.items() if commands}

    def run(self, heading):
        """Returns the output of a section's commands."""
        self.not_run.discard(heading)
        lines = self.sections[heading].replace("\\\n", "").strip().splitlines()
        return b"".join(self._run(line.strip()) for line in lines).decode()

    def _run(self, line):
        if exported := re.fullmatch(r"export (\w+)=(\S+)", line):
            self.shell.environment[exported[1]] = exported[2]
        if line.endswith("# prints TOKEN"):
            self.token = token(self.shell(line, status=1).decode())
            return b""
        if line.endswith("TOKEN"):
            line = line.replace("TOKEN", self.token)
        return self.shell(f"{line} | sed '/caught up/q'" if line.endswith("--watch") else line)


def blocks(text, language):
    return re.findall(rf"```{language}\n(.*?) *```", text, re.DOTALL)


def numbers(first, last):
    return [str(number) for number in range(first, last + 1)]


def bill(cluster, count):
    """Reads and commits the next records as a member of the group `billing`."""
    settings = {"group.id": "billing", "auto.offset.reset": "earliest", "enable.auto.commit": False}
    consumer = Consumer({"bootstrap.servers": cluster.bootstrap, "fetch.wait.max.ms": 20, **settings})
    try:
        consumer.subscribe(["orders"])
        messages = consumer.consume(count, 60)
        consumer.commit(messages[-1], asynchronous=False)
        return [message.value().decode() for message in messages]
    finally:
        consumer.close()


def wait_committed(cluster, offset):
    with Client(cluster.bootstrap) as client:
        eventually(lambda: client.committed("billing", "orders") == offset, 60)


def write_logins(guide, kafka, folder):
    """The administrator is no super user, so the fence applies to it."""
    shutil.copy(kafka.authority.certificate, folder / "kafka-ca.crt")
    [properties] = blocks(guide.text, "properties")
    (folder / "old.properties").write_text(properties)
    for user in ("admin", "shop"):
        kafka.set_password(user, PASSWORD)
        (folder / f"old-{user}.properties").write_text(properties.replace('"mirror"', f'"{user}"'))
    (folder / "shop-password.txt").write_text(PASSWORD)
    guide.shell.environment["MIRROR_PASSWORD"] = PASSWORD
    resources = [(acls.CLUSTER, "kafka-cluster"), (acls.TOPIC, "*"), (acls.GROUP, "*")]
    granted = [acls.Acl(acls.ALL, *resource, principal="User:admin") for resource in resources]
    with kafka.anyone() as wire:
        acls.replace(wire, [*granted, acls.Acl(acls.WRITE, acls.TOPIC, "orders", principal="User:shop")])


def wait_acls(cluster, count, **fields):
    with cluster.anyone() as wire:
        eventually(lambda: len(acls.describe(wire, acls.EVERY_ACL._replace(**fields))) == count, 60)


def test_a_reader_moves_from_kafka_and_takes_each_way_back(start_source, tmp_path):
    kafka, ottla = start_source("4", secure=True, authorizer=True), start_source(authorizer=True)
    addresses = {"kafka:9093": kafka.address("SCRAM"), "ottla:9092": ottla.bootstrap}
    guide = Guide("migrate/live-migration.md", tmp_path, addresses)
    shell, shop = guide.shell, f"ottla produce orders -b {kafka.address('SCRAM')} --command-config old-shop.properties"
    write_logins(guide, kafka, tmp_path)
    kafka.create("orders")
    kafka.create("payments.eu", 2, configs={"cleanup.policy": "compact"})
    shell(f"seq 100 | {shop} && ottla produce payments.eu -b {kafka.bootstrap} -k card a b")
    assert bill(kafka, 10) == numbers(1, 10)

    guide.run("1. Connect")
    wait_acls(kafka, 6, principal="User:mirror")
    report = guide.run("2. Check")
    assert re.search(r"orders +1 +100 ", report) and re.search(r"users that are not copied.*shop", report)
    assert "orders-0: equal batches at offsets 0 to 99 (100 records)" in guide.run("3. Copy")
    assert bill(ottla, 10) == numbers(11, 20)
    assert re.search(r"orders +0 +20 ", guide.run("4. Move the consumers"))
    guide.run("Before a promotion")
    assert bill(kafka, 10) == numbers(21, 30)

    shell(guide.sections["5. Move the producers"].strip() + " --quiet-period 1h --no-wait")
    wait_acls(kafka, 2, permission=acls.DENY)
    guide.run("During a promotion")
    wait_acls(kafka, 0, permission=acls.DENY)
    shell(f"{shop} 101")

    guide.run("5. Move the producers")
    assert b"TOPIC_AUTHORIZATION_FAILED" in shell(f"{shop} --no-idempotence forgotten", status=1)
    shell("seq 102 110 | ottla produce orders")
    assert bill(ottla, 75) == numbers(31, 105)
    assert "orders-0: copied 9 records" in guide.run("After a promotion")
    shell(f"{shop} 111")
    assert bill(kafka, 6) == numbers(106, 111)

    guide.run("Another attempt")
    shell("ottla mirror describe old --watch | sed '/caught up/q'")
    assert "late writes" not in guide.run("6. Finish")
    shell("ottla produce orders 112")
    assert bill(ottla, 1) == ["112"]
    assert shell("ottla consume orders --from-beginning -e").decode().split() == numbers(1, 112)
    wait_acls(ottla, 1, principal="User:shop")
    assert not guide.not_run


def test_a_standby_survives_a_drill_a_failover_a_failback_and_a_switch(start_source, tmp_path):
    east, west = start_source(), start_source()
    guide = Guide("operate/standby.md", tmp_path, {"east:9092": east.bootstrap, "west:9092": west.bootstrap})
    in_east, in_west = Mirror(east, west, name="standby"), Mirror(west, east, name="standby")

    def produce(cluster, values, status=0):
        return guide.shell(f"ottla produce orders -b {cluster.bootstrap} {values}", status=status)

    east.create("orders")
    produce(east, "$(seq 1000)")
    assert bill(east, 10) == numbers(1, 10)
    guide.run("Set up")
    # The drill must also discard the commits of the application that is tried.
    assert bill(west, 5) == numbers(11, 15)
    assert "equal batches at offsets 0 to 999" in guide.run("Drill")
    wait_committed(west, 10)

    # The standby is down while the last records are written, so it cannot know of them.
    west.brokers[1].stop()
    produce(east, "lost")
    east.brokers[1].kill()
    west.brokers[1].restart()
    assert "unknown loss" in guide.run("Failover")
    produce(west, "1001")
    assert bill(west, 10) == numbers(11, 20)

    east.brokers[1].restart()
    guide.shell(f"ottla mirror start standby -b {east.bootstrap} --topics '.*'", status=1)
    guide.run("Failback")
    assert json.loads((tmp_path / "lost.json").read_text())["value"] == "lost"
    produce(east, "1002")
    assert b"POLICY_VIOLATION" in produce(west, "refused", status=1)
    assert bill(east, 10) == numbers(21, 30)
    in_west.assert_equal("orders")

    guide.run("Planned switch")
    produce(west, "1003")
    assert b"POLICY_VIOLATION" in produce(east, "refused", status=1)
    assert bill(west, 973) == numbers(31, 1003)
    in_east.assert_equal("orders")
    assert not guide.not_run
