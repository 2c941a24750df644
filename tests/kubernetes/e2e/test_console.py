"""The web console is reachable, and leaves the topics and users of resources alone."""

import pytest

from conftest import SPEC
from harness.cluster import Cluster
from harness.console import forwarded, through_service
from harness.release import Release
from harness.waiting import eventually

pytestmark = pytest.mark.operator

HOST = "ottla.example.com"


def values(cluster, **others):
    cluster = {"enabled": True, "name": "demo", "spec": SPEC, **cluster}
    return {"cluster": cluster, "crds.install": False, "topics": {"orders": {"partitions": 3}}, **others}


def test_a_forwarded_port_reaches_a_console_that_changes_a_topic_only_without_its_resource(cluster, topic):
    topic.create(partitions=1).wait_ready()
    listed, grow = f"/topics?q={topic.name}", f"/topics/{topic.name}/grow"
    with forwarded(cluster) as console:
        eventually(lambda: console.is_marked(listed, topic.name))
        status, body = console.request(grow, partitions="2")
        assert status == 409 and "topics.ottla.dev" in body, body
        topic.delete()
        eventually(lambda: not console.is_marked(listed, topic.name))
        assert console.request(grow, partitions="2")[0] == 200


@pytest.mark.long
def test_one_value_adds_an_https_service_to_a_plaintext_cluster_and_removes_it_again(other_namespace, image):
    release, cluster = Release(other_namespace, image), Cluster(other_namespace, "demo")
    assert "http://localhost:9480" in release.install(**values({}))
    cluster.wait_settled(3)
    template = other_namespace.get("statefulset", "demo")["spec"]["template"]

    enabled = {"console": {"enabled": True, "ingress": {"enabled": True, "host": HOST}}}
    users = {"alice": {"authentication": {"type": "scram-sha-512"}}}
    assert f"https://{HOST}" in release.upgrade(**values(enabled, users=users))
    cluster.wait_settled(3)
    assert len(other_namespace.get("ingress")) == 1
    for host in (HOST, f"demo-console.{other_namespace.name}.svc"):
        console = through_service(cluster, host)
        assert console.request("/new-topic", name="anonymous")[0] == 401
        console.log_in("alice")
    eventually(lambda: console.is_marked("/topics", "orders"), what="the restarted brokers have the marks")
    eventually(lambda: console.is_marked("/access", "alice"))
    assert console.request("/topics/orders/grow", partitions="4")[0] == 409
    assert console.request("/access/delete", id="alice")[0] == 409
    for broker in range(3):
        with forwarded(cluster, broker, "localhost") as other:
            other.headers = console.headers
            assert other.is_marked("/topics", "orders"), "the session works on every broker"
    other_namespace.delete("topic", "orders")
    eventually(lambda: not console.is_marked("/topics", "orders"), what="the last mark is removed")

    release.upgrade(**values({}))
    cluster.wait_settled(3)
    assert "demo-console" not in other_namespace.run("get", "services,ingresses", "-o", "name")
    assert other_namespace.get("statefulset", "demo")["spec"]["template"] == template
    with forwarded(cluster) as local:
        eventually(lambda: local.is_marked("/topics", "orders"))


@pytest.mark.long
def test_the_admin_of_a_secure_cluster_logs_in_and_a_read_only_console_refuses_changes(other_namespace, image):
    release, cluster = Release(other_namespace, image), Cluster(other_namespace, "demo")
    assert "Log in as demo-admin" in release.install(**values({"secure": True}))
    cluster.wait_settled(3)
    with forwarded(cluster) as local:
        assert local.request("/new-topic", name="first")[0] == 401
        local.log_in("demo-admin")
        assert local.request("/new-topic", name="first")[0] == 200

    release.upgrade(**values({"secure": True, "console": {"enabled": True, "readOnly": True}}))
    cluster.wait_settled(3)
    console = through_service(cluster, "demo-console")
    console.log_in("demo-admin")
    eventually(lambda: console.is_marked("/topics", "orders") and console.is_marked("/access", "demo-admin"))
    status, body = console.request("/new-topic", name="second")
    assert status == 403 and "read-only" in body, body
    assert cluster.describe("first") and not cluster.describe("second")
