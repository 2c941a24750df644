"""Two teams share a cluster from their own namespaces, with only the role `edit` there."""

import base64
import subprocess

import pytest
from confluent_kafka import KafkaException

from conftest import SPEC
from harness.cluster import Cluster
from harness.kubectl import Namespace, Refused, condition, kubectl
from harness.release import Release, helm
from harness.security import SCRAM, send
from harness.waiting import eventually

pytestmark = [pytest.mark.operator, pytest.mark.timeout(900)]

LISTENERS = [
    {"name": "password", "port": 9094, "type": "NodePort", "authentication": SCRAM},
    {"name": "mutual", "port": 9095, "type": "NodePort", "authentication": {"type": "tls"}},
]


class Team(Namespace):
    def __init__(self, home, prefix):
        super().__init__(f"{home.name}-{prefix}")
        self.reference = {"name": "shared", "namespace": home.name}
        self.entry = {"namespace": self.name, "topicPrefixes": [prefix], "userPrefixes": [prefix], "maxPartitions": 3}
        self.create()
        self.run("create", "rolebinding", "team", "--clusterrole=edit", f"--user={self.name}")

    def put(self, kind, name, **spec):
        resource = {"apiVersion": "ottla.dev/v1", "kind": kind, "metadata": {"name": name}}
        self.apply({**resource, "spec": {"clusterRef": self.reference, **spec}}, f"--as={self.name}")

    def writer(self, name, topic, method="scram-sha-512", **spec):
        acls = [{"resource": "Topic", "name": topic, "operations": ["Write"]}]
        self.put("User", name, authentication={"type": method}, acls=acls, **spec)

    def expect(self, kind, reasons):
        def current():
            return {item["metadata"]["name"]: condition(item, "Ready")[1] for item in self.get(kind)}

        eventually(lambda: current() == reasons, 120, what=f"the {kind} of {self.name} are {reasons}")

    def mount(self, name, folder):
        """Returns the librdkafka settings of a Secret."""
        folder.mkdir()
        for key, value in self.get("secret", name)["data"].items():
            (folder / key).write_bytes(base64.b64decode(value))
        lines = (folder / "librdkafka.properties").read_text().replace("/etc/ottla-user", str(folder)).splitlines()
        return dict(line.split("=", 1) for line in lines)


def outcome(settings, topic="shop.orders"):
    try:
        return send(settings, topic, 1) and "sent"
    except KafkaException as error:
        return str(error)


@pytest.fixture
def teams(other_namespace, image):
    both = [Team(other_namespace, prefix) for prefix in ("shop", "bank")]
    watched = [namespace.name for namespace in (other_namespace, *both)]
    values = {"crds.install": False, "rbac.aggregate": True, "operator.watchNamespaces": watched}
    Release(other_namespace, image).install(**values)
    yield both
    other_namespace.delete("cluster", "shared")
    helm("uninstall", "ottla", "-n", other_namespace.name, "--no-hooks")
    kubectl("delete", "namespace", *watched[1:], "--wait=false")


def test_teams_are_kept_apart_and_lose_only_their_access_with_their_admission(teams, other_namespace, tmp_path):
    shop, bank = teams
    cluster = Cluster(other_namespace, "shared")
    cluster.create(**SPEC, replicas=1, listeners=LISTENERS, authorization={}, teams=[bank.entry])
    bank.put("Topic", "shop.orders", deletionPolicy="Delete")
    bank.put("Topic", "bank.large", partitions=4)
    bank.put("Topic", "bank.payments")
    bank.writer("shop-app", "bank.payments")
    bank.writer("bank-spy", "shop.orders")
    bank.writer("bank-odd", "bank.payments", quotas={"producerByteRate": 1.1 * 100 * 1e6})
    shop.put("Topic", "shop.orders", deletionPolicy="Delete")
    shop.writer("shop-app", "shop.orders", deletionPolicy="Retain", secretTemplate={"labels": {"app": "checkout"}})
    shop.writer("shop-java", "shop.orders", "tls", pkcs12=True)
    cluster.wait_settled(1)
    shop.expect("topics", {"shop.orders": "NotAllowed"})

    cluster.change(teams=[shop.entry, bank.entry])
    shop.expect("topics", {"shop.orders": "Ready"})
    shop.expect("users", {"shop-app": "Ready", "shop-java": "Ready"})
    bank.expect("topics", {"shop.orders": "NotAllowed", "bank.large": "LimitExceeded", "bank.payments": "Ready"})
    bank.expect("users", {"shop-app": "NotAllowed", "bank-spy": "NotAllowed", "bank-odd": "Invalid"})
    assert shop.get("secret", "shop-app")["metadata"]["labels"]["app"] == "checkout"
    password, certified = shop.mount("shop-app", tmp_path / "app"), shop.mount("shop-java", tmp_path / "java")
    eventually(lambda: outcome(password) == outcome(certified) == "sent")
    assert "AUTHORIZATION" in outcome(password, "bank.payments")
    for store, content in (("ca", b"BEGIN CERTIFICATE"), ("user", b"BEGIN PRIVATE KEY")):
        command = ["openssl", "pkcs12", "-nodes", "-in", f"{store}.p12", "-passin", f"file:{store}.password"]
        assert content in subprocess.check_output(command, cwd=tmp_path / "java")

    for change in ({"authorization": None}, {"listeners": [{"name": "password", "port": 9094, "type": "NodePort"}]}):
        with pytest.raises(Refused, match="removing"):
            other_namespace.patch("cluster", "shared", {"spec": change})

    shop.delete("ottlauser", "shop-app", "shop-java")
    eventually(lambda: "AUTHORIZATION" in outcome(certified))
    assert outcome(password) == "sent"
    cluster.change(teams=[bank.entry])
    eventually(lambda: "AUTHENTICATION" in outcome(password))
    for team in teams:
        team.delete("topic", "shop.orders")
    assert cluster.ottla("consume", "shop.orders", "--from-beginning", "--until-end").count("x") >= 3
