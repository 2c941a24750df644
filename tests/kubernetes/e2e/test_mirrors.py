"""A Mirror moves the topics of a secured cluster: one by a planned promotion, and one after the source is lost."""

import base64
import json
import re

import pytest

from harness import kstatus
from harness.cluster import Cluster, Topic
from harness.kafka import running_kafka
from harness.kubectl import Refused, condition, is_ready
from harness.release import CHART, ROOT
from harness.security import SCRAM, put_secret, secret
from harness.waiting import eventually

pytestmark = pytest.mark.operator

KIND = "mirrors.ottla.dev"
PASSWORDS = ("first-Zq81xw", "second-Kp27vd")
ACLS = [
    {"resource": "Topic", "name": "*", "operations": ["Read", "DescribeConfigs", "AlterConfigs"]},
    {"resource": "Group", "name": "*", "operations": ["Describe"]},
    {"resource": "Cluster", "operations": ["Describe"]},
]


def resource(kind, name, cluster, **spec):
    spec["clusterRef"] = {"name": cluster.name}
    return {"apiVersion": "ottla.dev/v1", "kind": kind, "metadata": {"name": name}, "spec": spec}


def missing_metrics(cluster):
    """The series that the alerts or the dashboard of mirrors use, and that the first broker lacks."""
    used = "".join((CHART / "files" / file).read_text() for file in ("rules.yaml", "dashboards/mirrors.json"))
    pod = f"/api/v1/namespaces/{cluster.namespace.name}/pods/{cluster.name}-0"
    served = cluster.namespace.run("get", "--raw", f"{pod}:9644/proxy/metrics")
    wanted = {f"{metric}{{" for metric in re.findall(r"ottla_mirror_\w+", used)} | {'state="FAILED"'}
    return [series for series in wanted if series not in served]


@pytest.fixture
def source(other_cluster, name):
    """A secured Cluster with a User and a Secret of the same name. The Secret `name` holds the password."""
    namespace = other_cluster.namespace
    listeners = [{"name": "tls", "port": 9093, "authentication": SCRAM}]
    spec = {**other_cluster.spec, "storage": {"ephemeral": True}, "listeners": listeners, "authorization": {}}
    item = Cluster(namespace, f"{name}-old").create(**spec, replicas=1)
    put_secret(namespace, name, {"password": PASSWORDS[0]})
    login = {"type": "scram-sha-512", "passwordFrom": {"name": name}}
    with namespace.having(resource("User", item.name, item, authentication=login, acls=ACLS)):
        yield item
        namespace.delete("cluster", item.name)


def test_topics_are_copied_promoted_with_a_fence_and_failed_over(source, other_cluster, release, name):
    target, namespace = other_cluster.create(**other_cluster.spec, replicas=1), source.namespace
    moved, rescued, local = (Topic(target, f"{name}-{suffix}") for suffix in ("moved", "rescued", "local"))
    seen = []

    def mirror():
        seen.append(namespace.get(KIND, name))
        return seen[-1]

    def expect(kind, reason):
        eventually(lambda: condition(mirror(), kind)[:2] == ("True", reason), what=f"{kind} is {reason}")

    source.wait_settled(1)
    for topic in (moved, rescued):
        source.ottla("topic", "create", topic.name)
        source.ottla("produce", topic.name, "before")
    target.wait_settled(1)
    eventually(lambda: is_ready(namespace.get("user", source.name)))
    access = {"bootstrapServers": [secret(namespace, source.name)["bootstrap.servers"]], "secretName": source.name}
    with namespace.having([resource("Mirror", name, target, source=access), moved.manifest(), local.manifest()]):
        expect("CaughtUp", "CaughtUp")
        assert (mirror()["status"]["topics"], moved.condition()[1]) == ({"MIRRORING": 2}, "Mirrored")

        version = mirror()["status"]["secretVersion"]
        put_secret(namespace, name, {"password": PASSWORDS[1]})
        eventually(lambda: secret(namespace, source.name)["password"] == PASSWORDS[1])
        planned = {"topics": [moved.name], "fenceSource": True, "quietPeriodSeconds": 1}
        before = mirror()
        namespace.patch(KIND, name, {"spec": {"promote": [planned]}})
        expect("Promoted", "Promoted")
        eventually(lambda: is_ready(mirror()))
        kstatus.assert_current_only_when(before, lambda status: status["promotions"][0]["done"])
        assert mirror()["status"]["secretVersion"] != version
        with pytest.raises(Refused, match="POLICY_VIOLATION"):
            source.ottla("produce", moved.name, "late")
        eventually(lambda: not missing_metrics(target), what="all metrics exist")

        namespace.delete("user", source.name)
        namespace.delete("secret", source.name)
        namespace.delete("cluster", source.name)
        eventually(lambda: not source.pods())
        namespace.patch(KIND, name, {"spec": {"paused": True}})
        eventually(lambda: mirror()["status"]["topics"] == {"PAUSED": 1, "STOPPED": 1})
        namespace.patch(KIND, name, {"spec": {"promote": [{"topics": [".*"], "force": True}]}})
        expect("Promoted", "Promoted")
        for topic in (moved, rescued):
            target.ottla("produce", topic.name, "after")
            assert target.read(topic.name) == ["after", "before"]
        moved.wait_ready()
        local.wait_ready()
    eventually(lambda: json.loads(target.ottla("mirror", "list", "-o", "json")) == [])

    logs = [namespace.run("logs", it) for it in (f"deployment/{release.deployment}", f"{target.name}-0")]
    public = json.dumps([seen, namespace.events("Mirror", name), logs])
    assert "SourceFenced" in public
    assert not [it for it in PASSWORDS if it in public or base64.b64encode(it.encode()).decode() in public]


@pytest.mark.long
def test_records_and_offsets_move_from_apache_kafka_which_is_fenced(other_cluster, name, tmp_path):
    target, namespace = other_cluster.create(**other_cluster.spec, replicas=1), other_cluster.namespace
    target.wait_settled(1)

    def expect(kind):
        eventually(lambda: condition(namespace.get(KIND, name), kind)[:2] == ("True", kind), what=kind)

    with running_kafka(tmp_path, namespace.get("pod", f"{target.name}-0")) as address:

        def in_kafka(line):
            return target.ottla(*line.split(), "-b", address)

        in_kafka("topic create orders")
        in_kafka("acl add --principal User:* --operation all --topic orders")
        in_kafka("produce orders a b")
        in_kafka("group reset-offsets billing -t orders --to-offset 1 --execute")
        with namespace.having(resource("Mirror", name, target, source={"bootstrapServers": [address]})):
            expect("CaughtUp")
            namespace.patch(KIND, name, {"spec": {"promote": [{"topics": ["orders"], "fenceSource": True}]}})
            expect("Promoted")
            with pytest.raises(Refused, match="TOPIC_AUTHORIZATION_FAILED"):
                in_kafka("produce orders late")
    target.ottla("produce", "orders", "c")
    assert target.read("orders") == ["a", "b", "c"]
    exported = target.ottla("group", "reset-offsets", "billing", "--all-topics", "--to-current", "--export")
    assert exported.strip() == "orders,0,1"


def test_the_api_server_accepts_what_is_imported_from_strimzi(other_namespace):
    imported = (ROOT / "broker" / "cli" / "tests" / "import" / "ottla.yaml").read_text()
    assert other_namespace.apply(imported, "--server-side", "--dry-run=server").count("ottla.dev/") == 6
