"""The life of Users, as a real client outside Kubernetes experiences it."""

import time

import pytest
from confluent_kafka import KafkaException

from conftest import SPEC
from harness.cluster import Cluster, Topic
from harness.kubectl import Refused, condition, is_ready, kubectl
from harness.security import SCRAM, put_secret, secret, send
from harness.waiting import eventually

pytestmark = [pytest.mark.operator, pytest.mark.timeout(900)]

LISTENERS = [{"name": "password", "port": 9094, "type": "NodePort", "authentication": SCRAM},
             {"name": "mutual", "port": 9095, "type": "NodePort", "authentication": {"type": "tls"}}]
WRITE = {"resource": "Topic", "name": "user-orders", "operations": ["Write"]}


@pytest.fixture
def secure(other_cluster):
    """A Cluster of one broker with authorization, which is not applied yet."""
    other_cluster.spec = {**SPEC, "replicas": 1, "listeners": LISTENERS, "authorization": {}}
    return other_cluster


def manifest(cluster: Cluster, name, method="scram-sha-512", **spec):
    return {"apiVersion": "ottla.dev/v1", "kind": "User", "metadata": {"name": name, "labels": {"test": cluster.name}},
            "spec": {"clusterRef": {"name": cluster.name}, "authentication": {"type": method}, "acls": [WRITE], **spec}}


def outcome(settings):
    """`sent`, or the error of sending a record."""
    try:
        return send(settings, "user-orders", 1) and "sent"
    except KafkaException as error:
        return str(error)


def test_a_user_is_created_before_its_cluster_changes_its_password_and_is_deleted(secure, release, tmp_path):
    namespace = secure.namespace

    def settings(name):
        """Mounts the Secret in a temporary directory, and reads its librdkafka settings."""
        values, folder = secret(namespace, name), tmp_path / name
        folder.mkdir(exist_ok=True)
        for key, value in values.items():
            (folder / key).write_text(value)
        lines = values["librdkafka.properties"].replace("/etc/ottla-user", str(folder)).splitlines()
        return dict(line.split("=", 1) for line in lines)

    namespace.apply([manifest(secure, "shop", quotas={"producerByteRate": 1_000_000}), manifest(secure, "app", "tls")])
    eventually(lambda: condition(namespace.get("ottlauser", "shop"), "Ready")[1] == "ClusterMissing")
    pods = [f"/api/v1/namespaces/{pod['metadata']['namespace']}/pods/{pod['metadata']['name']}" for pod in release.operator_pods()]
    eventually(lambda: any("ottla_operator_users_not_ready{" in kubectl("get", "--raw", f"{pod}:8080/proxy/metrics") for pod in pods))
    secure.create(**secure.spec)
    topic = Topic(secure, "user-orders").create()
    eventually(lambda: all(is_ready(namespace.get("ottlauser", name)) for name in ("shop", "app")), 240)
    topic.wait_ready()
    first, certified = settings("shop"), settings("app")
    eventually(lambda: outcome(first) == outcome(certified) == "sent")
    assert "1000000" in secure.ottla("quota", "list", "--user", "shop")

    namespace.delete("secret", "shop")
    eventually(lambda: outcome(settings("shop")) == "sent" and "AUTHENTICATION" in outcome(first))

    put_secret(namespace, "shop-password", {"password": "one"})
    namespace.patch("ottlauser", "shop", {"spec": {"authentication": {"passwordFrom": {"name": "shop-password"}}}})
    eventually(lambda: outcome({**first, "sasl.password": "one"}) == "sent")
    put_secret(namespace, "shop-password", {"password": "two"})
    last = {**first, "sasl.password": "two"}
    eventually(lambda: outcome(last) == "sent" and settings("shop") == last)

    secure.ottla("acl", "add", "--principal", "User:shop", "--topic", "by-hand", "--operation", "read")
    namespace.delete("ottlauser", "shop", "app")
    assert "AUTHENTICATION" in outcome(last) and "TOPIC_AUTHORIZATION_FAILED" in outcome(certified)
    acls = secure.ottla("acl", "list")
    assert "by-hand" in acls and "user-orders" not in acls
    assert "shop" not in secure.ottla("quota", "list")
    eventually(lambda: namespace.find("secret", "shop") is None)
    topic.delete()
    namespace.delete("secret", "shop-password")


@pytest.mark.long
def test_a_thousand_users_become_ready_and_do_not_outlive_their_cluster(secure):
    namespace, selector = secure.namespace, f"test={secure.name}"
    namespace.run("create", "-f", "-", stdin=[manifest(secure, f"many-{number}") for number in range(1000)], timeout=400)
    secure.create(**secure.spec)
    secure.wait_settled(1)
    started = time.monotonic()
    eventually(lambda: all(map(is_ready, namespace.get("ottlauser", selector=selector))), 400, pause=3)
    print(f"1,000 Users were ready {time.monotonic() - started:.0f} s after their cluster")
    namespace.delete("cluster", secure.name)
    eventually(lambda: not any(user["metadata"].get("finalizers") for user in namespace.get("ottlauser", selector=selector)), 240, pause=3)
    namespace.delete_all("users", selector)


@pytest.mark.long
def test_a_full_cluster_says_so_accepts_the_edit_of_a_user_and_recovers_with_more_memory(secure):
    namespace = secure.namespace
    secure.create(**{**secure.spec, "resources": {**SPEC["resources"], "limits": {"memory": "128Mi"}}})
    namespace.apply([manifest(secure, "app", "tls")])
    eventually(lambda: is_ready(namespace.get("ottlauser", "app")), 240)
    hosts = [f"--host=10.0.0.{number}" for number in range(250)]
    for length in (2_000, 1):
        groups = [f"--group={number}{'x' * length}" for number in range(20)]
        with pytest.raises(Refused, match="memory left for acls"):
            secure.ottla("acl", "add", "--principal=User:bulk", "--operation=read", *hosts, *groups)
    eventually(lambda: secure.condition("LimitNear")[:2] == ("True", "LimitReached"), 120)
    assert "limit for acls: raise the brokers' memory limit" in secure.condition("LimitNear")[2]
    eventually(lambda: "LimitReached" in namespace.run("events", "--for", f"clusters.ottla.dev/{secure.name}"))

    wider = {**WRITE, "name": "user-", "patternType": "Prefixed", "operations": ["Read", "Write", "Describe"]}
    edited = manifest(secure, "app", "tls", acls=[wider], quotas={"producerByteRate": 1_000_000})
    namespace.apply([edited, manifest(secure, "newcomer", acls=[{**WRITE, "name": "n" * 200}])])
    eventually(lambda: secure.ottla("acl", "list", "--principal=User:CN=app").lower().count("prefixed") == 3, 120)
    eventually(lambda: "memory left for acls" in condition(namespace.get("ottlauser", "newcomer"), "Ready")[2], 120)

    secure.change(resources=SPEC["resources"])
    eventually(lambda: is_ready(namespace.get("ottlauser", "newcomer")), 240)
    eventually(lambda: "LimitNear" not in [found["type"] for found in secure.status()["conditions"]], 120)
