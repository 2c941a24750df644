"""Topics and users that a Kubernetes resource manages are marked, and left to the operator. Groups get a warning."""

import re

from harness import queues
from harness.acls import READ, TOPIC, Acl
from harness.mirror import CLUSTER_ADMIN
from harness.quotas import set_quota
from harness.waiting import eventually
from harness.wire import call_private
from support.changes import prepared
from support.nodes import PATIENCE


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
        f"{path}/setting": prepared(admin, f"{path}/setting?key=retention.ms&value=1d&preview=on"),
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


def test_the_pages_of_a_managed_user_offer_no_change(shop, admin, name):
    def rows():
        """Whether the user's row on each page has the mark, and whether it has a button."""
        pages = (admin.get(path, q=name).body for path in ("/access", "/access/acls", "/access/quotas"))
        found = [re.search("<tbody>.*</tbody>", body)[0] for body in pages]
        return [("Managed by shop/app" in row, bool(re.search(">(Delete|Remove|Change)<", row))) for row in found]

    shop.cluster.add_user(name, Acl(READ, TOPIC, "a"))
    set_quota(shop.data.wire, {"user": name}, producer_byte_rate=1_000_000)
    eventually(lambda: "1,000,000" in admin.get("/access/quotas", q=name).text, PATIENCE)
    declare(shop.cluster, "user", {name: "shop/app", f"{name}-new": "shop/new"})
    assert rows() == [(True, False)] * 3
    for path in ("/access/password", "/access/delete"):
        form = admin.get(path, id=name)
        assert form.status == 409 and "kubectl -n shop edit users.ottla.dev app" in form.text
    check_refusals(admin, {"/access/password": {"name": f"{name}-new", "password": "early"}}, "users.ottla.dev new")
    declare(shop.cluster, "user", {})
    assert rows() == [(False, True)] * 3


def test_the_forms_of_a_queue_warn_that_a_group_resource_restores_its_settings(shop, admin, name):
    shop.data.create(name)
    declare(shop.cluster, "topic", {name: "shop/jobs"})
    # A Group resource only stores settings, so the brokers cannot tell its queue from another.
    queues.configure(shop.data.wire, name, {"ottla.share.topics": name, "ottla.share.max.in.flight": "7"})
    eventually(lambda: "7 jobs in flight" in admin.get("/groups/show", id=name).text, PATIENCE)
    forms = {"pause": {"paused": "true"}, "limit": {}, "filter": {"filter": "type=a", "preview": "on"}, "delete": {}}
    for form, fields in forms.items():
        assert "Group resource" in admin.get(f"/groups/{form}", id=name, **fields).text, form
    assert admin.post("/groups/pause", id=name, paused="true").status == 200
    declare(shop.cluster, "topic", {})
