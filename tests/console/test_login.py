"""Passwords, certificates and sessions."""

import http.client
import ssl
from urllib.parse import urljoin

import pytest
from world import clock

from harness import acls, sasl
from harness.certificates import Authority
from harness.waiting import eventually
from support import chromium
from support.actions import found, shows, submit_in_vain
from support.changes import CHANGES
from support.nodes import PASSWORD, PATIENCE, Node
from support.screens import SCREENS
from support.visitor import Visitor


def with_tls(authority, client_auth="none", settings=None):
    stores = authority.broker_settings(authority.issue("console"), client_auth)
    own = {f"listener.name.console.{key}": value for key, value in stores.items()}
    return Node({"ottla.console.tls": "true", **own, **(settings or {})})


def test_a_shared_link_leads_through_the_login_and_a_logout_ends_the_session(open_page, watch, cluster):
    watch.allow_status(401)
    page = open_page(cluster.nodes[0])
    page.goto("/topics/refunds?from=offset&offset=38")
    submit_in_vain(page, "Log in", "is wrong", user="support", password="mistyped")
    chromium.log_in(page, "support")
    assert found(page, "offset") == ["38", "39"]
    assert page.evaluate("document.cookie") == ""
    with page.expect_navigation():
        page.get_by_role("button", name="Log out").click()
    page.go_back()
    shows(page, "Log in")


@pytest.mark.parametrize("has_cookie", [False, True])
def test_nothing_is_served_without_a_session(admin, has_cookie):
    stranger = Visitor(admin.node, admin.cookie[:-1] if has_cookie else "")
    for path in [*(screen.path for screen in SCREENS.values()), "/topics/orders/download?partition=0&offset=0"]:
        reply = stranger.get(path)
        assert (reply.status, reply.body) == (303, ""), path
        assert urljoin(path, reply.headers["location"]).startswith("/login"), path
    assert stranger.get("/topics/orders/export?format=csv").status == 303
    assert stranger.get("/topics/orders/search").status == 401
    assert {stranger.post(path, **fields).status for path, fields in CHANGES.items()} == {401}


def test_a_failed_login_does_not_tell_whether_the_user_exists(cluster):
    attempts = [("admin", "mistyped"), ("admin", ""), ("nobody", PASSWORD), ("ANONYMOUS", ""), ("", "")]
    replies = [Visitor(cluster.nodes[0]).post("/login", user=user, password=password) for user, password in attempts]
    assert {(it.status, it.body, it.headers["set-cookie"]) for it in replies} == {(401, replies[0].body, None)}


def test_a_login_leads_only_to_the_console(admin):
    for target in ("//other.invalid", "https://other.invalid", "/\\other.invalid", "/\t/other.invalid"):
        assert admin.get("/login", next=target).headers["location"] == "./"


def test_a_session_and_its_logout_reach_every_broker(cluster, admin):
    other = Visitor(admin.node).log_in()
    assert all(admin.at(node).is_admitted() for node in cluster.nodes)
    assert admin.at(cluster.nodes[1]).post("/logout").status == 200
    eventually(lambda: not any(admin.at(node).is_admitted() for node in cluster.nodes), PATIENCE)
    assert other.is_admitted()


def test_a_plain_user_logs_in_until_the_only_broker_restarts():
    with acls.guard(Node()) as node:
        assert Visitor(node).post("/login", user="alice", password="mistyped").status == 401
        alice = Visitor(node).log_in("alice", acls.PASSWORD)
        assert "alice Log out" in alice.get("/").text
        node.stop()
        assert not alice.at(node.restart()).is_admitted()


def test_an_open_cluster_needs_a_login_over_tls_beyond_localhost(tmp_path):
    authority = Authority(tmp_path)
    node = with_tls(authority)
    node.settings["ottla.console.listener"] = f"0.0.0.0:{node.console_port}"
    with node, node.wire() as wire:
        sasl.set_password(wire, "admin", PASSWORD)
        visitor = Visitor(node, tls=authority.context())
        assert not visitor.is_admitted()
        assert eventually(visitor.log_in, PATIENCE).is_admitted()
        cookie = visitor.post("/login", user="admin", password=PASSWORD).headers["set-cookie"]
        assert {"Secure", "HttpOnly", "SameSite=Strict"} <= set(cookie.split("; "))


@pytest.mark.parametrize("client_auth", ["requested", "required"])
def test_a_trusted_certificate_logs_its_holder_in(tmp_path, client_auth):
    authority, other = Authority(tmp_path), Authority(tmp_path, "other")
    with with_tls(authority, client_auth, acls.AUTHORIZER | {"super.users": "User:CN=admin"}) as node:
        certificates = [authority.issue("admin"), authority.issue("alice"), other.issue("admin"), None]
        admin, alice, untrusted, bare = (Visitor(node, tls=authority.context(own)) for own in certificates)
        assert [visitor.post("/new-topic", name="new").status for visitor in (alice, admin)] == [403, 200]
        for refused in [untrusted, bare] if client_auth == "required" else [untrusted]:
            with pytest.raises((ssl.SSLError, ConnectionError)):
                refused.get("/")
        assert client_auth == "required" or not bare.is_admitted()


def test_a_revoked_certificate_loses_its_open_connection(tmp_path):
    authority = Authority(tmp_path)
    alice = authority.issue("alice")
    lists = tmp_path / "ca.crl"
    lists.write_text(authority.revocation_list())
    with with_tls(authority, "required", {"listener.name.console.ottla.tls.crl.location": lists}) as node:
        connection = http.client.HTTPSConnection(node.url.split("/")[2], context=authority.context(alice), timeout=30)
        connection.request("GET", "/")
        assert connection.getresponse().read()
        lists.write_text(authority.revocation_list(alice))
        assert connection.sock.recv(1) == b""
        eventually(lambda: "the certificate was revoked" in str(node.audit()))


def test_a_session_lasts_for_eight_hours(tmp_path):
    node = Node({**acls.AUTHORIZER, "super.users": "User:ANONYMOUS"})
    wall = clock.Clock(clock.build(tmp_path), tmp_path / "clock")
    node.environment |= wall.environment()
    with node, node.wire() as wire:
        sasl.set_password(wire, "admin", PASSWORD)
        visitor = eventually(Visitor(node).log_in, PATIENCE)
        wall.set(8 * 3600 - 300)
        assert visitor.is_admitted()
        wall.set(8 * 3600)
        eventually(lambda: not visitor.is_admitted(), 10)
