"""The refusals of foreign host names and origins, and of changes in a read-only console."""

import json
import re

import pytest

from support.changes import CHANGES
from support.data import Data
from support.nodes import Node
from support.visitor import CHANGE_HEADERS, Visitor


def test_only_known_host_names_are_answered():
    statuses = {"localhost:1": 200, "ops.invalid": 200, "other.invalid": 421, "localhost.other.invalid": 421}
    with Node({"ottla.console.hosts": "ops.invalid"}) as node:
        for host, status in statuses.items():
            for path in ("/login", "/assets/console.js"):
                assert Visitor(node).request("GET", path, headers={"Host": host}).status == status, host
        assert not Visitor(node).is_admitted()


@pytest.mark.parametrize("headers", [
    CHANGE_HEADERS | {"Origin": "http://other.invalid"},
    CHANGE_HEADERS | {"Origin": "http://127.0.0.1:1"},
    CHANGE_HEADERS | {"Origin": "null"},
    CHANGE_HEADERS | {"Sec-Fetch-Site": "same-site", "Sec-Fetch-Dest": "document"},
    CHANGE_HEADERS | {"Content-Type": "text/plain"},
    {"Content-Type": "application/json"},
])
def test_a_change_that_another_site_could_send_is_refused(node, data, name, headers):
    visitor, body = Visitor(node), json.dumps({"name": name})
    for path in ("/new-topic", "/login", "/logout"):
        assert visitor.request("POST", path, body, headers).status == 403
    assert data.partition_count(name) == 0
    assert visitor.request("POST", "/new-topic", body, CHANGE_HEADERS | {"Origin": node.url}).status == 200


def test_another_site_may_link_to_a_page_but_not_read_it(node):
    for kind, status in {"document": 200, "iframe": 403, "script": 403, "empty": 403}.items():
        headers = {"Sec-Fetch-Site": "cross-site", "Sec-Fetch-Dest": kind}
        assert Visitor(node).request("GET", "/topics", headers=headers).status == status
    preflight = Visitor(node).request("OPTIONS", "/new-topic", headers={"Origin": "http://other.invalid"})
    assert preflight.status == 403 and "access-control-allow-origin" not in preflight.headers


def test_every_kind_of_response_confines_the_browser(node, data, topic):
    data.write(topic, [b"<html>"])
    download = f"/topics/{topic}/download?partition=0&offset=0"
    for path in ("/", "/missing", "/assets/icon.svg", f"/topics/{topic}/search", download):
        headers = Visitor(node).get(path).headers
        policy = set(headers["content-security-policy"].split("; "))
        assert {"default-src 'none'", "script-src 'self'", "frame-ancestors 'none'"} <= policy
        assert headers["x-content-type-options"] == "nosniff"
    assert Visitor(node).get(download).headers["content-disposition"].startswith("attachment")


def test_a_read_only_console_neither_offers_nor_makes_changes():
    with Node({"ottla.console.read.only": "true"}) as node, Data(node.bootstrap) as data:
        visitor = Visitor(node)
        data.commit("readers", data.create("orders"), [data.write("orders", [b"x"] * 4)])
        for path, fields in CHANGES.items():
            for reply in (visitor.get(path, **fields), visitor.post(path, **fields)):
                assert reply.status == 403 and "read-only" in reply.text, path
        data.reject("mailers", "orders", 1)
        pages = ["/topics", "/topics/orders/settings", "/topics/orders/record?partition=0&offset=0"]
        for path in [*pages, "/groups/show?id=readers", "/groups/show?id=mailers", "/access", "/access/quotas"]:
            reply = visitor.get(path)
            assert reply.status == 200 and not set(re.findall('href="([^"?]*)', reply.body)) & set(CHANGES), path
        assert visitor.search("orders")["status"] == "4 records"
