"""The console accepts the passwords that a listener would, and others only if it is asked to."""

import pytest

from harness import acls, sasl
from harness.brokers import free_ports
from harness.certificates import Authority
from harness.waiting import eventually
from support.nodes import PASSWORD, PATIENCE, Node
from support.visitor import Visitor

SCRAM = "SCRAM-SHA-512"
OWN_MECHANISMS = "listener.name.console.sasl.enabled.mechanisms"
REQUIRED = {"listener.name.users.ssl.client.auth": "required"}
# The protocol and the settings of listeners that refuse a stored password alone.
REFUSING = {
    "certificate": ("SSL", REQUIRED),
    "certificate_and_scram": ("SASL_SSL", REQUIRED | {"sasl.enabled.mechanisms": SCRAM}),
    "certificate_and_plain": (
        "SASL_SSL",
        REQUIRED | {"sasl.enabled.mechanisms": "PLAIN", "sasl.jaas.config": sasl.jaas("PLAIN", user_admin=PASSWORD)},
    ),
}


def with_listeners(protocols, settings):
    """A broker on which the harness has a plaintext listener, which is also the inter-broker one by default."""
    node = Node()
    node.settings |= sasl.listener_settings(node, protocols, free_ports(len(protocols))) | settings
    return node


def with_certificates(folder, kind, settings=None):
    authority = Authority(folder)
    protocol, own = REFUSING[kind]
    stores = authority.broker_settings(authority.issue("broker"))
    return with_listeners({"USERS": protocol}, stores | own | (settings or {}))


def store_password(node, user="admin", password=PASSWORD):
    """The only broker has applied the password when it responds."""
    with node.wire() as wire:
        sasl.set_password(wire, user, password)


def attempt(node, user="admin", password=PASSWORD):
    return Visitor(node).post("/login", user=user, password=password)


@pytest.mark.parametrize("kind", REFUSING)
def test_a_password_does_not_replace_a_certificate_and_the_page_names_the_remedies(tmp_path, kind):
    with with_certificates(tmp_path, kind) as node:
        store_password(node)
        refused = attempt(node)
        assert (refused.status, refused.headers["set-cookie"]) == (401, None)
        assert "accepts a password alone" in refused.body
        page = Visitor(node).get("/login")
        assert 'type="password"' not in page.body
        assert "listener.name.console.ssl.client.auth=required" in page.text and OWN_MECHANISMS in page.text


@pytest.mark.parametrize(
    ("kind", "settings", "status"),
    [
        ("certificate", {OWN_MECHANISMS: SCRAM}, 200),
        ("certificate_and_scram", {OWN_MECHANISMS: SCRAM}, 200),
        ("certificate", {"ottla.console.hosts": "ops.invalid"}, 200),
        ("certificate", {"ottla.console.hosts": "ops.invalid", OWN_MECHANISMS: ""}, 401),
        ("certificate_and_scram", {"ottla.console.hosts": "ops.invalid"}, 401),
    ],
)
def test_an_administrator_decides_whether_stored_passwords_suffice(tmp_path, kind, settings, status):
    with with_certificates(tmp_path, kind, settings) as node:
        store_password(node)
        assert attempt(node).status == status


def test_a_console_with_certificates_takes_no_stored_password_and_explains_its_login(tmp_path):
    settings = {"ottla.console.tls": "true", "ottla.console.hosts": "ops.invalid"}
    authority = Authority(tmp_path)
    settings |= authority.broker_settings(authority.issue("broker")) | REQUIRED
    with with_listeners({"USERS": "SSL"}, settings | {"listener.name.console.ssl.client.auth": "requested"}) as node:
        store_password(node)
        bare = Visitor(node, tls=authority.context())
        assert bare.post("/login", user="admin", password=PASSWORD).status == 401
        assert "install it in your browser" in bare.get("/login").text
        assert Visitor(node, tls=authority.context(authority.issue("admin"))).is_admitted()


def test_a_stored_password_is_refused_where_plain_has_only_configured_users():
    with acls.guard(Node({"ottla.sasl.plain.scram.users": "false"})) as node:
        store_password(node)
        assert [attempt(node).status, attempt(node, "alice", acls.PASSWORD).status] == [401, 200]


def test_the_password_of_any_listener_logs_in():
    def users(listener, **passwords):
        return {f"listener.name.{listener}.plain.sasl.jaas.config": sasl.jaas("PLAIN", **passwords)}

    settings = {
        "sasl.enabled.mechanisms": "PLAIN",
        "inter.broker.listener.name": "BROKERS",
        "sasl.mechanism.inter.broker.protocol": "PLAIN",
        **users("brokers", username="broker", password="own", user_admin="inner", user_shared="first"),
        **users("users", user_shared="second"),
    }
    with with_listeners(dict.fromkeys(["BROKERS", "USERS"], "SASL_PLAINTEXT"), settings) as node:
        for user, password in [("admin", "inner"), ("broker", "own"), ("shared", "first"), ("shared", "second")]:
            assert eventually(lambda login=(user, password): Visitor(node).log_in(*login), PATIENCE).is_admitted()
        assert attempt(node, "admin", "second").status == 401
