"""Real applications move from three Kafka brokers to six of Ottla, as in docs/migrate/live-migration.md."""

import pytest
from test_cluster_mirror_guides import Guide, write_logins

from harness import acls
from harness.applications import karapace
from harness.applications.move import RACKS, Move
from harness.applications.servers import Servers
from harness.brokers import Ottla
from harness.cluster import Cluster
from harness.kafka_source import USER, reader_acls
from harness.waiting import eventually

pytestmark = [pytest.mark.long, pytest.mark.ottla_only("mirrors are Ottla's own"), pytest.mark.timeout(1800)]

BROKERS = 6
SETTINGS = {
    "default.replication.factor": 3,
    "min.insync.replicas": 2,
    "auto.create.topics.enable": "false",
    "super.users": "User:ANONYMOUS",
    **acls.AUTHORIZER,
}
EXAMPLE_TOPICS = "orders,payments.*"
NEEDED_ACLS = {*reader_acls(), acls.Acl(acls.DESCRIBE_CONFIGS, principal=f"User:{USER}")}


@pytest.fixture
def ottla():
    def in_rack(settings, node_id):
        return Ottla(settings | {"broker.rack": f"rack-{node_id % RACKS}"}, node_id=node_id)

    with Cluster(BROKERS, make=in_rack, defaults=SETTINGS) as cluster:
        yield cluster


def knows_the_mirrors_acls(broker):
    with broker.wire() as wire:
        return acls.describe(wire) >= NEEDED_ACLS


def test_applications_move_by_the_guide_and_change_only_their_address(start_source, ottla, tmp_path):
    kafka = start_source("4", size=3, secure=True, authorizer=True)
    addresses = {"kafka:9093": kafka.address("SCRAM"), "ottla:9092": ottla.bootstrap}
    guide = Guide("migrate/live-migration.md", tmp_path, addresses)
    write_logins(guide, kafka, tmp_path)

    def promote(patterns):
        command = guide.sections["5. Move the producers"].strip().replace(EXAMPLE_TOPICS, ",".join(patterns))
        print(guide.shell(f"{command} 2>&1").decode())

    with Servers(tmp_path) as servers:
        move = Move(servers, kafka, ottla.bootstrap)
        move.deploy_at_source()
        guide.run("1. Connect")
        eventually(lambda: all(map(knows_the_mirrors_acls, kafka.brokers.values())))
        print(guide.run("2. Check"))
        print(guide.run("3. Copy"))
        move.move_consumers()
        print(guide.run("4. Move the consumers"))
        move.move_producers(promote)
        report = guide.run("6. Finish")
        print(report)
        assert "late writes" not in report
        move.restart_without_source()
    karapace.skip_if_missing()
