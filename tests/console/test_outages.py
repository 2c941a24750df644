"""Open pages and sessions while a broker stops and returns."""

import re

from playwright.sync_api import expect

from support.actions import found, shows
from support.data import Data
from support.nodes import PATIENCE, Node, SecuredCluster
from support.visitor import Visitor


def test_a_stopped_broker_is_reported_and_returns_with_the_sessions(open_page, watch):
    watch.allow_status(503)
    with SecuredCluster() as cluster, Data(cluster.bootstrap) as data, open_page(cluster.nodes[0], "admin") as page:
        first, _, last = cluster.nodes
        data.write(data.create("replicated", 3), [b"still here"])
        data.write(data.create("lonely", on=3), [b"not counted"])
        staying, leaving = Visitor(last).log_in(), Visitor(last).log_in()
        last.stop()
        assert leaving.at(first).post("/logout").status == 200
        page.goto("/brokers")
        expect(page.get_by_role("row").filter(has=page.get_by_role("link", name="Broker 3"))).to_contain_text("Down")
        assert "Their number is unknown" in staying.at(first).get("/topics/lonely/delete").text
        page.goto("/topics/replicated")
        assert found(page) == ["still here"]
        shows(page, "Not in sync")
        page.goto("/")
        expect(page.locator(".health.bad")).to_contain_text(re.compile("broker 3", re.IGNORECASE))
        last.restart()
        expect(page.locator("#verdict")).to_contain_text("The cluster is healthy", timeout=PATIENCE * 2000)
        assert staying.is_admitted() and not leaving.is_admitted()


def test_pages_report_the_outage_of_their_own_broker_and_recover(open_page, watch):
    watch.allow_outage()
    with Node() as node, open_page(node) as page, open_page(node) as tail:
        node.ottla("topic", "create", "before")
        page.goto("/topics")
        tail.goto("/topics/before?from=live")
        shows(tail, "Live:")
        node.kill()
        page.keyboard.type("/e")
        shows(tail, "The broker does not respond")
        shows(page, "This page keeps trying")
        node.restart().ottla("topic", "create", "later")
        expect(page.locator("tbody td:first-child")).to_have_text(["before", "later"])
        expect(page.locator("#offline")).to_be_hidden()
