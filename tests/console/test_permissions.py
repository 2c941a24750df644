"""The console has only its user's rights, on its own broker and on the others."""

import contextlib
import re
import subprocess

import pytest
from confluent_kafka import Consumer

from harness import acls
from harness.acls import ALL, ALTER, CLUSTER_DENIED, DESCRIBE, DESCRIBE_CONFIGS, GROUP, READ, TOPIC, Acl
from harness.logins import SCRAM, session
from harness.mirror import CLUSTER_ADMIN, metrics_text
from harness.quotas import set_quota
from harness.waiting import eventually
from harness.wire import Closed, call_private
from support.changes import CHANGES, complete_changes
from support.nodes import PASSWORD, PATIENCE
from support.screens import SCREENS
from support.shop import READERS, TOPICS
from support.visitor import Visitor, wait_for_line

PEER_CONSOLE = 10_009
# The console's own hints use "orders" as an example.
FOREIGN_TOPICS = {*TOPICS, "/topics/orders", "legacy.", "product-images"} - {"orders"}
FOREIGN_GROUPS = {*READERS, "warehouse-export", "mailers"}


@pytest.fixture(params=[1, 2], ids=["own-broker", "other-broker"])
def leader(request, shop, name):
    """The only broker of the topic `name`, which has one record. Visitors use broker 1."""
    shop.data.write(shop.data.create(name, on=request.param), [b"confidential"])
    return shop.cluster.brokers[request.param]


@pytest.fixture
def user_with(cluster, name):
    """Logs in as a new user `name` with these ACLs."""

    def log_in(*rules, **options):
        cluster.add_user(name, *rules)
        return Visitor(cluster.nodes[0], **options).log_in(name)

    return log_in


@pytest.fixture
def member(cluster, name):
    """A consumer of the classic protocol, whose assignment the brokers do not filter."""
    settings = {"group.id": name, "group.protocol": "classic", "enable.auto.commit": False}
    with contextlib.closing(Consumer({"bootstrap.servers": cluster.bootstrap, **settings})) as consumer:
        yield consumer


def leaks(visitor, names, paths):
    """The names that a page has, although its URL does not."""
    pages = {path: visitor.get(path) for path in paths}
    assert {reply.status for reply in pages.values()} <= {200, 403, 404}
    return {(path, name) for path, reply in pages.items() for name in names if name in reply.body and name not in path}


def peak(visitor, path, graph):
    return re.findall(f'"{graph}, with a peak of ([^"]*)"', visitor.get(path).body)[0]


def test_a_restricted_user_sees_no_foreign_name_on_any_page(cluster, admin, user_with):
    names = {*FOREIGN_TOPICS, *FOREIGN_GROUPS, "checkout", "old-datacenter", "currency"} - {"customers"}
    paths = [screen.path for screen in SCREENS.values()]
    assert {name for _, name in leaks(admin, names, paths)} == names
    user = user_with(Acl(READ, TOPIC, "customers"))
    for node in cluster.nodes:
        assert leaks(user.at(node), names, paths) == set()
        assert "customers" in user.at(node).get("/topics").text


def test_a_shared_group_shows_only_the_lag_and_traffic_of_permitted_topics(shop, admin, user_with, member, name):
    data, own = shop.data, "customers"
    hidden = data.create(f"hidden-{name}", on=2)
    data.write(hidden, [b"x"] * 7000)
    data.commit(name, hidden, [0])
    data.commit(name, own, [data.end_offset(own) - 13])
    member.subscribe([own, hidden])
    eventually(lambda: member.poll(0.1), PATIENCE)
    user, lag = user_with(Acl(DESCRIBE, TOPIC, own), Acl(DESCRIBE, GROUP, name)), f"/groups/show?id={name}"
    noise = data.create(f"{hidden}-noise", 3, replicas=1)

    def admin_sees_all():
        for index in range(3):
            data.write(noise, [bytes(900_000)], index)
        return peak(admin, lag, "Lag") == "7,013" and "M" in peak(admin, "/", "Throughput")

    eventually(admin_sees_all, PATIENCE, pause=0.5)
    paths = ["/", "/topics", "/groups", f"/topics/{own}/traffic", lag, f"/groups/members?id={name}"]
    paths.append(f"/groups/reset?id={name}&to=latest&preview=on")
    # Each page has the random id of the cluster, so a unit counts only after a number.
    megabytes = {f"{digit} {unit}" for digit in range(10) for unit in ("MB", "MiB")}
    assert leaks(admin, megabytes, ["/"])
    for visitor in map(user.at, shop.cluster.nodes):
        assert leaks(visitor, {hidden, "7,013", "7,000", "Produce latency", *megabytes}, paths) == set()
        assert peak(visitor, lag, "Lag") == "13"
        assert visitor.get(f"/topics/{noise}/traffic").status == 403


def test_a_user_who_may_describe_everything_can_change_nothing(admin, user_with):
    rules = [Acl(DESCRIBE, kind, "*") for kind in (TOPIC, GROUP, acls.TRANSACTIONAL_ID)]
    user = user_with(*rules, Acl(DESCRIBE), Acl(DESCRIBE_CONFIGS), Acl(DESCRIBE_CONFIGS, GROUP, "*"))
    replies = {path: user.post(path, **fields) for path, fields in complete_changes(admin).items()}
    assert {path: (reply.status, reply.body) for path, reply in replies.items() if reply.status != 403} == {}


def test_a_user_is_offered_only_the_permitted_changes(user_with):
    user = user_with(Acl(ALTER, TOPIC, "orders"), Acl(DESCRIBE, TOPIC, "*"), Acl(READ, GROUP, "*"), Acl(DESCRIBE))
    groups = [f"/groups/show?id={group}" for group in ("warehouse-export", "billing", "mailers")]
    offers = {"/topics/orders": {"/topics/orders/grow"}, "/access": set(), "/access/acls": set()}
    for path, changes in (offers | {path: {"/groups/reset"} for path in groups}).items():
        reply = user.get(path)
        assert reply.status == 200 and set(re.findall('href="([^"?]*)', reply.body)) & set(CHANGES) == changes, path
    assert "needs Delete on the topic" in user.get("/topics/orders/delete").text
    assert "needs Delete on the group" in user.post("/groups/delete", id="warehouse-export").text


def test_the_cli_suggests_a_login_at_a_listener_that_needs_one(cluster):
    node = cluster.nodes[0]
    for command in (["topic", "list"], ["status"]):
        arguments = [node.binary(), *command, "-b", node.addresses["USERS"]]
        done = subprocess.run(arguments, capture_output=True, text=True, timeout=PATIENCE)
        assert done.returncode == 1 and re.search("login.*--command-config", done.stdout + done.stderr), done


def test_the_filter_of_a_queue_is_unknown_without_describe_configs(admin, user_with):
    user = user_with(Acl(DESCRIBE, TOPIC, "*"), Acl(DESCRIBE, GROUP, "mailers"))
    assert "Filter None" in admin.get("/groups/show", id="mailers").text
    text = user.get("/groups/show", id="mailers").text
    assert "Paused No" in text and "Filter Unknown" in text and "Order, lock and retries Unknown" in text


def test_producing_needs_write(leader, user_with, name):
    reply = user_with(Acl(DESCRIBE, TOPIC, name)).post(f"/topics/{name}/produce", value="unwanted")
    assert reply.status == 403 and "needs Write on the topic" in reply.body


def test_records_need_read(leader, admin, user_with, name):
    user = user_with(Acl(DESCRIBE, TOPIC, name))
    assert "ACL" in user.search(name)["error"]
    for page in ("record", "download", "resend", "produce", "export"):
        path = f"/topics/{name}/{page}?partition=0&offset=0&format=csv"
        assert "confidential" in admin.get(path).body
        assert user.get(path).status == 403


def test_acls_see_the_address_of_the_browser(leader, user_with, name):
    rules = [Acl(DESCRIBE, TOPIC, name), Acl(READ, TOPIC, name, host="127.0.0.7")]
    user, path = user_with(*rules, source="127.0.0.7"), f"/topics/{name}/download?partition=0&offset=0"
    assert user.get(path).body == "confidential"
    elsewhere = Visitor(user.node, user.cookie)
    assert elsewhere.request("GET", path, headers={"X-Forwarded-For": "127.0.0.7"}).status == 403


def test_the_users_quota_throttles_a_search(leader, shop, admin, user_with, name):
    def throttles():
        pattern = r'^ottla_quota_throttles_total\{.*"consumer_byte_rate".* (\S+)$'
        return sum(map(float, re.findall(pattern, metrics_text(leader), re.MULTILINE)))

    for _ in range(4):
        shop.data.write(name, [bytes(500_000)])
    set_quota(shop.data.wire, {"user": name}, consumer_byte_rate=1000)
    user, before = user_with(Acl(READ, TOPIC, name)), throttles()
    assert admin.search(name)["done"] and throttles() == before
    with user.stream(name, {}) as lines:
        assert "quota" in wait_for_line(lines, "delay")
        eventually(lambda: throttles() > before, PATIENCE)


def test_a_search_continues_where_retention_has_overtaken_it(leader, shop, user_with, name):
    for _ in range(12):
        end = shop.data.write(name, [bytes(500_000)])
    shop.data.write(name, [b"needle"])
    set_quota(shop.data.wire, {"user": name}, consumer_byte_rate=150_000)
    with user_with(Acl(READ, TOPIC, name)).stream(name, {"from": "oldest", "q": "needle"}) as lines:
        wait_for_line(lines, "delay")
        deleted = [{"Name": name, "Partitions": [{"PartitionIndex": 0, "Offset": end}]}]
        shop.data.leader(name).call("DeleteRecords", Topics=deleted, TimeoutMs=PATIENCE * 1000)
        assert "needle" in wait_for_line(lines, "row")
        assert list(lines)[-1]["warnings"] == ["Old records of partition 0 were deleted during the search."]


def test_the_audit_log_names_the_user_and_the_browser(leader, cluster, user_with, name):
    def is_logged(nodes, message, **fields):
        wanted = {"message": message, "host": "127.0.0.7", "listener": "console", **fields}
        return eventually(lambda: any(wanted.items() <= it.items() for node in nodes for it in node.audit()), PATIENCE)

    user = user_with(Acl(ALTER, TOPIC, name), source="127.0.0.7")
    assert "error" in user.search(name)
    assert user.post(f"/topics/{name}/grow", partitions=2).status == 200
    assert user.post("/login", user=name, password="mistyped").status == 401
    caller = {"principal": f"User:{name}", "client_id": "ottla-console"}
    assert is_logged([user.node], "authenticated", principal=f"User:{name}")
    assert is_logged([user.node], "authentication failed", user=name)
    assert is_logged([leader], "authorization denied", **caller, operation="Read", resource=f"Topic:{name}")
    assert is_logged(cluster.nodes, "change applied", **caller, api="CreatePartitions")
    logs = "".join(f"{node.audit()}{node.log_path.read_text()}" for node in cluster.nodes)
    assert not any(secret in logs for secret in (PASSWORD, "mistyped", user.cookie.split("=", 1)[1]))


def test_a_revoked_acl_ends_a_live_tail(leader, shop, user_with, name):
    read = Acl(READ, TOPIC, name, principal=f"User:{name}")
    with user_with(read, Acl(DESCRIBE, TOPIC, name)).tail(name) as lines, leader.wire() as wire:
        shop.data.write(name, [b"permitted"])
        assert "permitted" in wait_for_line(lines, "row")
        acls.delete(wire, read)
        eventually(lambda: not acls.describe(wire, read), PATIENCE)
        shop.data.write(name, [b"too late"])
        assert "ACL" in next(line for line in lines if not {"status", "delay"} & line.keys())["error"]


@pytest.mark.parametrize("cause", ["password", "disconnect", "logout"])
def test_the_end_of_a_session_ends_its_live_tail(cluster, user_with, name, cause):
    user = user_with(Acl(READ, TOPIC, "orders"))
    with user.tail("orders") as lines:
        if cause == "password":
            cluster.set_password(name, "another")
        elif cause == "disconnect":
            cluster.nodes[1].ottla("user", "disconnect", name)
        else:
            user.at(cluster.nodes[1]).post("/logout")
        assert "session has ended" in wait_for_line(lines, "error")
        assert list(lines) == []
    eventually(lambda: not any(user.at(node).is_admitted() for node in cluster.nodes), PATIENCE)


def test_a_client_cannot_make_the_calls_of_a_console_or_the_operator(cluster, name):
    def call(listener, key, body):
        with session(cluster.nodes[0].addresses[listener], SCRAM, name, PASSWORD) as wire:
            return call_private(wire, key, body)

    cluster.add_user(name, Acl(ALL, TOPIC, "*"), Acl(DESCRIBE))
    with cluster.anyone() as wire:
        cluster_id = wire.call("Metadata", Topics=[])["ClusterId"]
    stored = {"id": [1] * 32, "user": "admin", "proof": [1] * 32, "expires_ms": 2**60, "has_ended": False}
    calls = {"delegate": {"user": "admin", "address": "127.0.0.1:1"}, "store_session": stored, "find_session": [1] * 32}
    for kind, fields in calls.items():
        body = {"cluster_id": cluster_id, "call": {kind: fields}}
        assert call("BROKERS", PEER_CONSOLE, body) == {"unauthorized_principal": f"User:{name}"}
        with pytest.raises(Closed):
            call("USERS", PEER_CONSOLE, body)
    declaration = {"declare_managed": {"kind": "topic", "resources": {"orders": "shop/orders"}}}
    assert call("USERS", CLUSTER_ADMIN, declaration)["failed"]["code"] == CLUSTER_DENIED


def test_a_broker_of_another_cluster_gets_a_refusal(cluster):
    with session(cluster.nodes[0].addresses["BROKERS"], SCRAM, "admin", PASSWORD) as wire:
        body = {"cluster_id": "other", "call": {"find_session": [1] * 32}}
        assert call_private(wire, PEER_CONSOLE, body) == "other_cluster"
