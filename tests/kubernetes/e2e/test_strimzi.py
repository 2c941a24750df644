"""A Cluster serves KafkaTopics and KafkaUsers, with the definitions of an older Strimzi."""

import base64
import functools
import json

import pytest
from confluent_kafka import KafkaException

from conftest import SPEC
from harness import strimzi
from harness.cluster import Cluster
from harness.kubectl import Namespace, condition, is_ready
from harness.release import Release
from harness.security import SCRAM, scram_client, send
from harness.waiting import eventually

pytestmark = [pytest.mark.operator, pytest.mark.long, pytest.mark.exclusive]

resource = functools.partial(strimzi.resource, "v1beta2")


@pytest.fixture(scope="module")
def team():
    namespace = Namespace("ottla-e2e-strimzi-team")
    namespace.wipe()
    namespace.create()
    yield namespace
    namespace.wipe()


@pytest.fixture(scope="module")
def served(team, image):
    """The operator starts before the definitions exist."""
    home = Namespace("ottla-e2e-strimzi")
    home.wipe()
    home.create()
    release = Release(home, image)
    release.install(**{"operator.strimzi": True, "operator.watchNamespaces": [home.name, team.name]})
    cluster = Cluster(home, "demo").create(
        **SPEC,
        replicas=1,
        authorization={},
        listeners=[
            {"name": "password", "port": 9094, "type": "NodePort", "authentication": SCRAM},
            {"name": "mutual", "port": 9095, "authentication": {"type": "tls"}},
        ],
        teams=[{"namespace": team.name, "topicPrefixes": ["shop"], "maxPartitions": 3}],
        strimzi={"cluster": "old", "secretPrefix": "kafka-"},
    )
    cluster.wait_settled(1)
    with strimzi.definitions("0.45.1"):
        yield cluster
    for namespace in (team, home):
        namespace.run("delete", "topics.ottla.dev,users.ottla.dev", "--all")
    home.delete("cluster", cluster.name)
    release.uninstall()
    home.wipe()


def wait_ready(namespace, kind, name):
    def ready():
        item = namespace.get(kind, name)
        return is_ready(item) and item["status"]["observedGeneration"] == item["metadata"]["generation"] and item

    return eventually(ready, 90, what=f"{kind} {name} is ready")


def client_of(cluster, user):
    password = base64.b64decode(cluster.namespace.get("secret", f"kafka-{user}")["data"]["password"]).decode()
    return scram_client(cluster, "password", user, password)


def test_a_topic_follows_its_manifest_and_reports_what_is_left_out(served):
    home = served.namespace
    spec = {
        "topicName": "My_Topic",
        "partitions": 2,
        "config": {"retention.ms": 7200000, "message.format.version": "2.8"},
    }
    home.apply(
        [resource("KafkaTopic", "mine", spec), resource("KafkaTopic", "other", {}, labels={"strimzi.io/cluster": "b"})]
    )
    item = wait_ready(home, "kafkatopic", "mine")
    assert item["status"]["topicName"] == "My_Topic" and item["status"]["topicId"]
    assert "message.format.version" in condition(item, "Warning")[2]
    assert "7200000" in served.ottla("topic", "describe", "My_Topic")
    home.apply(resource("KafkaTopic", "mine", {**spec, "partitions": 3, "config": {}}))
    assert condition(wait_ready(home, "kafkatopic", "mine"), "Warning")[0] == "Unknown"
    assert "7200000" not in served.ottla("topic", "describe", "My_Topic")
    home.apply(resource("KafkaTopic", "mine", {**spec, "partitions": 1}))
    eventually(lambda: "partitions" in condition(home.get("kafkatopic", "mine"), "NotReady")[2])
    assert len(served.describe("My_Topic")["partitions"]) == 3
    assert "status" not in home.get("kafkatopic", "other")


def test_the_limits_of_a_team_apply(served, team):
    team.apply(
        [
            resource("KafkaTopic", name, {"partitions": count})
            for name, count in [("shop", 1), ("shop.b", 4), ("bank", 1)]
        ]
    )
    team.apply(resource("KafkaUser", "admin", strimzi.user_spec("scram-sha-512", "*")))
    wait_ready(team, "kafkatopic", "shop")
    expected = {"shop": None, "shop.b": "LimitExceeded", "bank": "NotAllowed", "admin": "NotAllowed"}
    eventually(lambda: {it["metadata"]["name"]: condition(it, "Ready")[1] for it in team.get("kt,ku")} == expected)
    assert expected.keys() & served.ottla("topic", "list").split() == {"shop"}


def test_a_certificate_comes_with_its_key_store(served):
    served.namespace.apply(resource("KafkaUser", "audit", strimzi.user_spec("tls", "orders")))
    status = wait_ready(served.namespace, "kafkauser", "audit")["status"]
    assert (status["username"], status["secret"]) == ("CN=audit", "kafka-audit")
    keys = served.namespace.get("secret", "kafka-audit")["data"].keys()
    assert keys >= {"ca.crt", "user.crt", "user.key", "user.p12", "user.password"}
    assert served.namespace.get("secret", "old-cluster-ca-cert")["data"].keys() == {"ca.crt", "ca.p12", "ca.password"}


def test_an_acl_that_is_added_to_the_user_is_removed(served):
    home = served.namespace
    specs = {"some": strimzi.user_spec("scram-sha-512", "a"), "none": {"authentication": {"type": "scram-sha-512"}}}
    home.apply([resource("KafkaUser", name, spec) for name, spec in specs.items()])
    for name in specs:
        wait_ready(home, "kafkauser", name)

    def acls():
        return {name: home.get("users.ottla.dev", name)["spec"]["acls"] for name in specs}

    before = acls()
    for name in specs:
        patch = {"spec": {"acls": [*before[name], {**before["some"][0], "operations": ["All"]}]}}
        home.run("patch", "users.ottla.dev", name, "--type=merge", "-p", json.dumps(patch))
    eventually(lambda: acls() == before)


def test_a_deletion_ends_a_users_access_and_deletes_a_topic_only_if_the_cluster_opts_in(served):
    home = served.namespace
    manifests = [
        resource("KafkaTopic", "app", {"partitions": 3}),
        resource("KafkaUser", "app", strimzi.user_spec("scram-sha-512", "app")),
    ]
    with home.having(manifests):
        wait_ready(home, "kafkatopic", "app")
        wait_ready(home, "kafkauser", "app")
        client = client_of(served, "app")
        send(client, "app")
    eventually(lambda: not home.find("users.ottla.dev", "app") and not home.find("secret", "kafka-app"), 90)
    with pytest.raises(KafkaException, match="AUTHENTICATION"):
        send(client, "app")
    served.change(strimzi={"deletionPolicy": "Delete"})
    with home.having(manifests):
        wait_ready(home, "kafkatopic", "app")
        wait_ready(home, "kafkauser", "app")
        client = client_of(served, "app")
        send(client, "app")
        assert served.read("app") == ["x"] * 6
        home.run("annotate", "kafkauser", "app", "strimzi.io/pause-reconciliation=true")
        eventually(lambda: condition(home.get("kafkauser", "app"), "ReconciliationPaused")[0] == "True")
    eventually(lambda: not home.find("topic", "app") and not home.find("secret", "kafka-app"), 90)
    assert "app" not in served.ottla("topic", "list").split()
    with pytest.raises(KafkaException, match="AUTHENTICATION"):
        send(client, "app")


@pytest.mark.parametrize(
    "command",
    [
        "annotate kafkatopic {} strimzi.io/managed=false",
        "annotate kafkatopic {} strimzi.io/pause-reconciliation=true",
        "label kafkatopic {} strimzi.io/cluster-",
    ],
)
def test_a_topic_that_is_released_just_before_its_deletion_keeps_its_records(served, name, command):
    home = served.namespace
    served.change(strimzi={"deletionPolicy": "Delete"})
    with home.having([resource("KafkaTopic", name, {})]):
        wait_ready(home, "kafkatopic", name)
        served.ottla("produce", name, "kept")
        home.delete("topics.ottla.dev", name)
        eventually(lambda: is_ready(home.get("topics.ottla.dev", name)))
        home.run(*command.format(name).split())
    assert served.read(name) == ["kept"]


def test_a_user_keeps_its_password_if_the_policy_changes_just_before_its_deletion(served, name):
    home = served.namespace
    spec = strimzi.user_spec("scram-sha-512", name)
    with home.having([resource("KafkaUser", name, spec)]):
        wait_ready(home, "kafkauser", name)
        served.change(strimzi={"userDeletionPolicy": "Retain"})
    # A later KafkaUser is served only by a pass that has seen the deletion.
    with home.having([resource("KafkaUser", f"{name}-later", spec)]):
        wait_ready(home, "kafkauser", f"{name}-later")
    send(client_of(served, name), name)
