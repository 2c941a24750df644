"""Forms understand what people type, show all that a change does, and then do only that."""

import struct

import pytest
from playwright.sync_api import expect

from harness import acls, quotas
from harness.acls import DENY, READ, TOPIC, Acl
from harness.brokers import free_ports
from harness.waiting import eventually
from harness.wire import describe_config, list_offset
from support.actions import follow, found, shows, submit, submit_in_vain
from support.changes import prepared
from support.data import Data
from support.nodes import PATIENCE, Node
from support.registries import Scripted
from support.visitor import Visitor

DAY_MS = 86_400_000


def retention(data, topic):
    return describe_config(data.wire, TOPIC, topic, ["retention.ms"])[1]["retention.ms"]["Value"]


def test_a_retention_needs_a_unit_and_names_what_it_deletes(page, node, data, topic):
    data.write(topic, [b"old"] * 3, timestamps=[1_700_000_000_000] * 3)
    data.write(topic, [b"new"] * 2)
    page.goto(f"/topics/{topic}/setting?key=retention.ms")
    submit(page, "Preview", value="7")
    shows(page, "write 7d or 7ms")
    expect(page.get_by_role("button", name="Apply")).to_have_count(0)
    submit(page, "Preview", value="-1")
    shows(page, "(no limit)")
    shows(page, "None of the topic's 5 records")
    submit(page, "Preview", value="3d")
    shows(page, "to 259200000 (3 days)")
    shows(page, "This deletes none of the topic's 5 records yet; about 3 will follow later")
    submit(page, "Apply")
    assert retention(data, topic) == str(3 * DAY_MS)
    printed = node.ottla("config", "set", f"topic/{topic}", "retention.ms=-1", "retention.bytes=1B", "--dry-run")
    assert "this deletes 3 of the topic's 5 records for good; about 1 will follow" in printed
    assert "compaction deletes" in node.ottla("config", "set", f"topic/{topic}", "cleanup.policy=compact", "--dry-run")
    assert "is not counted" in node.ottla("config", "set", "brokers", "log.retention.ms=1h", "--dry-run")


def test_a_setting_that_has_changed_since_its_preview_stays(page, watch, node, data, topic):
    watch.allow_status(409)
    page.goto(f"/topics/{topic}/setting?key=retention.ms&value=1h&preview=on")
    node.ottla("topic", "alter", topic, "-c", "retention.ms=30d")
    submit_in_vain(page, "Apply", "changed since the preview")
    assert retention(data, topic) == str(30 * DAY_MS)


def test_emptying_removes_the_bytes_that_it_has_shown(page, node, data, name):
    data.create(name, 2, {"file.delete.delay.ms": "0"})
    for partition in range(2):
        data.write(name, [b"confidential"], partition)
    page.goto(f"/topics/{name}/empty")
    shows(page, "up to 2 records")
    data.write(name, [b"later"], 1)
    submit(page, "Empty", confirmation=name)
    assert [list_offset(data.wire, name, -2, partition)["Offset"] for partition in range(2)] == [1, 1]
    assert data.end_offset(name, 1) == 2
    files = node.partition_dir(name).iterdir
    eventually(lambda: not any(b"confidential" in path.read_bytes() for path in files()), PATIENCE)


def test_a_change_that_the_topic_refuses_is_not_offered(node, data, name):
    visitor = Visitor(node)
    data.create(name, configs={"cleanup.policy": "compact", "ottla.read.only": "true"})
    body = visitor.get(f"/topics/{name}").body
    assert [f"/topics/{name}/{change}" in body for change in ("empty", "produce", "delete")] == [False, False, True]
    assert "cleanup.policy" in visitor.get(f"/topics/{name}/empty").text


def test_a_reset_covers_the_partitions_without_an_offset(page, node, data, name):
    data.create(name, 2)
    for partition, count in enumerate([2, 150]):
        data.write(name, [b"x"] * count, partition)
    data.commit(name, name, [2])
    plan = node.ottla("group", "reset-offsets", name, "--all-topics", "--to-earliest", "--export")
    assert plan.split() == [f"{name},0,0", f"{name},1,0"]
    page.goto(f"/groups/reset?id={name}&to=latest&preview=on")
    shows(page, "In 1 partition without an offset, it will also read 0 records, and skip 150 records")
    submit(page, "Preview", to="The beginning")
    submit(page, "Reset offsets")
    assert node.ottla("group", "reset-offsets", name, "--all-topics", "--to-current", "--export") == plan


def test_a_group_with_members_gets_no_button(page, data, topic):
    data.commit(topic, topic, [0])
    data.join(topic, topic)
    for path in ("delete?", "reset?to=earliest&preview=on&"):
        page.goto(f"/groups/{path}id={topic}")
        shows(page, "Stop its consumers first")
        expect(page.locator("button.danger")).to_have_count(0)


def test_a_resend_fails_once_the_offset_has_another_record(node, data, topic):
    data.write(topic, [b"shown"])
    fields = prepared(Visitor(node), f"/topics/{topic}/resend?partition=0&offset=0")
    node.ottla("topic", "delete", topic, "--yes")
    data.write(data.create(topic), [b"other"])
    assert Visitor(node).post(f"/topics/{topic}/resend", **fields).status == 409
    assert data.end_offset(topic) == 1


@pytest.mark.parametrize(
    ("stored", "read_as", "bad", "typed", "sent"),
    [
        (struct.pack(">d", 19.99), "float", "1e999", "20", struct.pack(">d", 20)),
        (struct.pack(">f", 19.99), "float", "1e39", "20", struct.pack(">f", 20)),
        (struct.pack(">h", 7), "integer", "70000", "8", struct.pack(">h", 8)),
        (b'{"a":1}', "", '{"a":2,}', '{"a":2}', b'{"a":2}'),
        (b"ab", "hex", "ax", "61 63", b"ac"),
    ],
    ids=["double", "float", "short", "json", "hex"],
)
def test_an_edit_keeps_the_format_of_the_reading(page, watch, data, topic, stored, read_as, bad, typed, sent):
    watch.allow_status(400)
    data.write(topic, [stored])
    page.goto(f"/topics/{topic}/record?partition=0&offset=0&value_as={read_as}")
    follow(page, "Edit and send")
    submit_in_vain(page, "Send", "value", value=bad)
    submit(page, "Send", value=typed)
    assert data.consume(topic, 2)[1][1] == sent


@pytest.mark.parametrize("failure", ["no connection", "401"])
def test_a_failing_registry_leaves_the_format_to_the_user(open_page, watch, failure):
    watch.allow_status(400)
    with Scripted() as registry:
        registry.authorization = "Basic other"
        url = registry.url if failure == "401" else f"http://127.0.0.1:{free_ports(1)[0]}"
        with Node({"ottla.schema.registry.url": url}) as node, Data(node.bootstrap) as data:
            page = open_page(node)
            page.goto(f"/topics/{data.create('orders')}/produce")
            shows(page, "It is unknown whether the value needs a schema")
            submit_in_vain(page, "Send", "Choose the format of the value", value="{}")
            assert data.end_offset("orders") == 0
            submit(page, "Send", value_format="Text")
            assert found(page) == ["{}"]


def test_a_check_without_an_address_covers_all(shop_page, cluster, name):
    rules = [Acl(READ, TOPIC, "a", host="10.0.0.0/8"), Acl(READ, TOPIC, "b"), Acl(READ, TOPIC, "c")]
    cluster.add_user(name, *rules, Acl(READ, TOPIC, "b", host="127.0.0.1", permission=DENY))
    for resource, host, verdict in [
        ("a", "", "Depends on the address"),
        ("b", "", "Depends on the address"),
        ("c", "", "Allowed"),
        ("d", "", "Denied"),
        ("a", "10.1.2.3", "Allowed"),
        ("b", "::ffff:127.0.0.1", "Denied"),
    ]:
        shop_page.goto("/access/check")
        submit(shop_page, "Check", user=f"User:{name}", resource=resource, host=host)
        expect(shop_page.locator("tbody tr", has_text="Read").first.locator(".badge")).to_have_text(verdict)
    with pytest.raises(AssertionError, match="not authorized"):
        cluster.nodes[0].ottla("acl", "check", "--principal", name, "--topic", "b", "--operation", "read")


def test_an_acl_takes_a_network_and_only_one_name(shop_page, shop, name):
    page = shop_page
    page.goto("/access/acls/add")
    submit(page, "Preview", user=name, resource="orders, payroll", operation="Read")
    shows(page, "give each its own ACL")
    submit(page, "Preview", resource="orders", host=" 10.0.0.0/8")
    submit(page, "Add")
    added = Acl(READ, TOPIC, "orders", principal=f"User:{name}", host="10.0.0.0/8")
    eventually(lambda: added in acls.describe(shop.data.wire), PATIENCE)
    shop.cluster.add_user(f"{name}2", Acl(READ, TOPIC, "other"))
    page.goto(f"/access?q={name}")
    with page.expect_navigation():
        page.get_by_role("link", name="1 ACL").first.click()
    expect(page.locator("tbody tr")).to_have_count(1)


def test_a_new_quota_applies_to_its_user_and_replaces_none(shop, admin, name):
    fields = {"user": f"User:{name}", "producer_byte_rate": "2 MiB"}
    assert admin.post("/access/quotas/set", **fields).status == 200
    expected = {"producer_byte_rate": 2 << 20}
    eventually(lambda: quotas.describe(shop.data.wire)[frozenset({("user", name)})] == expected, PATIENCE)
    assert admin.post("/access/quotas/set", user=name, producer_byte_rate=1).status == 409
    assert "one IP address" in admin.post("/access/quotas/set", ip="db.example", connection_creation_rate=1).body
