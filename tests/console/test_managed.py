"""Topics and users that a Kubernetes resource manages are marked, and left to the operator."""

from harness.acls import READ, TOPIC, Acl
from harness.mirror import CLUSTER_ADMIN
from harness.wire import call_private
from support.changes import prepared


def declare(cluster, kind, resources):
    for node in cluster.nodes:
        with node.wire() as wire:
            request = {"declare_managed": {"kind": kind, "resources": resources}}
            assert "done" in call_private(wire, CLUSTER_ADMIN, request)


def check_refusals(admin, changes, advice):
    for path, fields in changes.items():
        reply = admin.post(path, **fields)
        assert reply.status == 409 and advice in reply.body, (path, reply.body)


def test_a_managed_topic_takes_records_but_no_changes(shop, admin, name):
    path = f"/topics/{shop.data.create(name)}"
    changes = {
        f"{path}/grow": {"partitions": 2},
        f"{path}/setting": {"key": "retention.ms", "value": 1000},
        f"{path}/delete": {"confirmation": name, **prepared(admin, f"{path}/delete")},
    }
    declare(shop.cluster, "topic", {name: "shop/events"})
    assert "Managed by shop/events" in admin.get("/topics", q=name).body
    assert f"{path}/delete" not in admin.get(path).body
    check_refusals(admin, changes, "kubectl -n shop edit topics.ottla.dev events")
    assert admin.post(f"{path}/produce", value="x").status == 200
    declare(shop.cluster, "topic", {})
    assert [admin.post(path, **fields).status for path, fields in changes.items()] == [200] * 3


def test_a_managed_user_keeps_its_password_acls_and_quota(cluster, admin, name):
    cluster.add_user(name, Acl(READ, TOPIC, "a"))
    rule = f"user={name}&type=Topic&resource=a&permission=Allow&operation=Read"
    acl = prepared(admin, f"/access/acls/add?preview=on&{rule}")
    changes = {
        "/access/password": {"id": name, "password": "another"},
        "/access/delete": {"id": name},
        "/access/acls/add": acl,
        "/access/acls/remove": acl,
        "/access/quotas/set": {"user": name, "producer_byte_rate": 1},
    }
    declare(cluster, "user", {name: "shop/app"})
    assert all("Managed by shop/app" in admin.get(path, q=name).body for path in ("/access", "/access/acls"))
    check_refusals(admin, changes, "kubectl -n shop edit users.ottla.dev app")
    assert cluster.accepts(name)
