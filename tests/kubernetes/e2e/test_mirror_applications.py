"""Real applications move from three Kafka brokers to a Cluster in three zones, as in docs/kubernetes/mirrors.md.

Kafka and the applications run on the host of the tests, and are those of the client tests.
"""

import pytest
from clients.harness.applications import karapace
from clients.harness.applications.move import Move
from clients.harness.applications.servers import Servers
from clients.harness.kafka_source import Source
from test_mirrors import KIND, resource

from harness.cluster import Cluster
from harness.kafka import host_address
from harness.kubectl import Namespace, condition, kubectl
from harness.release import Release
from harness.waiting import eventually

# Without other pods, the scheduler follows the default preference for one broker in each zone.
pytestmark = [pytest.mark.operator, pytest.mark.long, pytest.mark.exclusive, pytest.mark.timeout(1800)]

MIRROR = "old"
DEADLINE_SECONDS = 180
LISTENERS = [
    {"name": "plaintext", "port": 9092, "tls": False},
    {"name": "outside", "port": 9094, "tls": False, "type": "NodePort", "authentication": {"type": "none"},
     "networkPolicyPeers": []},
]


@pytest.fixture
def target(image, name):
    """A release with the chart's defaults, except for racks and a listener that the host can reach."""
    namespace = Namespace(name)
    namespace.create()
    values = {
        "cluster": {"enabled": True, "name": "demo", "spec": {"rack": {}, "listeners": LISTENERS}},
        "operator.readNodes": True,
    }
    try:
        Release(namespace, image, name=name).install(**values)
        yield Cluster(namespace, "demo")
    finally:
        namespace.wipe()
        kubectl("delete", "clusterroles,clusterrolebindings", "-l", f"app.kubernetes.io/instance={name}")


@pytest.fixture
def kafka(target):
    target.wait_settled()
    with Source("4", size=3, authorizer=True, host=host_address(target.pods()["demo-0"])) as source:
        yield source


def test_applications_move_by_a_mirror_resource_and_change_only_their_address(kafka, target, tmp_path):
    namespace = target.namespace
    [address] = [listener["bootstrap"] for listener in target.status()["listeners"] if listener["name"] == "outside"]
    promotions = []

    def wait_for(kind):
        arguments = [f"--for=condition={kind}", f"{KIND}/{MIRROR}", f"--timeout={DEADLINE_SECONDS}s"]
        namespace.run("wait", *arguments, timeout=2 * DEADLINE_SECONDS)

    def promote(patterns):
        promotions.append({"topics": patterns, "fenceSource": True})
        wait_for("CaughtUp")
        namespace.patch(KIND, MIRROR, {"spec": {"promote": promotions}})
        wait_for("Promoted")

    with Servers(tmp_path) as servers:
        move = Move(servers, kafka, address)
        move.deploy_at_source()
        namespace.apply(resource("Mirror", MIRROR, target, source={"bootstrapServers": kafka.bootstrap.split(",")}))
        wait_for("CaughtUp")
        move.move_consumers()
        move.move_producers(promote)
        eventually(lambda: condition(namespace.get(KIND, MIRROR), "Ready")[:2] == ("True", "Stopped"))
        status = namespace.get(KIND, MIRROR)["status"]
        print(status)
        assert not status.get("lateRecords")
        namespace.delete(KIND, MIRROR)
        move.restart_without_source()
    assert target.condition("ZoneTolerant")[0] == "True"
    karapace.skip_if_missing()
