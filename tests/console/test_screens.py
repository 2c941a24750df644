"""Every screen shows its data, follows the colour scheme and fits a phone."""

import re
from urllib.parse import urlsplit

import pytest
from playwright.sync_api import expect

from harness.waiting import eventually
from support import chromium
from support.actions import overflow, shows
from support.changes import CHANGES, routes
from support.nodes import PATIENCE, Node
from support.screens import SCREENS

UNLABELLED = "all => all.filter(it => !it.labels.length && !it.ariaLabel).map(it => it.name)"


def section(screen):
    return urlsplit(screen.path).path.split("/")[1] or "overview"


def flaws(page):
    for look in chromium.looks(page):
        if (pixels := overflow(page)) > 0:
            yield f"{look}: {pixels} px too wide"
        colour = page.evaluate("getComputedStyle(document.querySelector('h1')).color")
        if (int(re.search(r"\d+", colour)[0]) > 127) != (look == "dark"):
            yield f"{look}: the text is {colour}"
    for field in page.locator("input:not([type=hidden]), select, textarea").evaluate_all(UNLABELLED):
        yield f"{field} has no label"


@pytest.mark.parametrize("wanted", sorted({section(screen) for screen in SCREENS.values()}))
def test_the_screens_of_a_section_in_each_look(shop_page, wanted):
    seen = []
    for name, screen in SCREENS.items():
        if section(screen) == wanted and screen.status == 200:
            chromium.show(shop_page, screen)
            seen += [f"{name}, {flaw}" for flaw in flaws(shop_page)]
    assert seen == []


def test_the_error_screen_in_each_look(page, watch):
    watch.allow_status(404)
    chromium.show(page, SCREENS["topic-missing"])
    assert list(flaws(page)) == []


def test_the_login_in_each_look(open_page, cluster):
    page = open_page(cluster.nodes[0])
    page.goto("/")
    shows(page, "ottla user create")
    assert list(flaws(page)) == []


def test_the_lists_of_screens_and_changes_have_every_route():
    assert routes("both!") == set(CHANGES)
    assert routes() - set(CHANGES) <= {urlsplit(screen.path).path for screen in SCREENS.values()}


def test_empty_screens_name_the_next_step(open_page):
    advice = {
        "/": "The cluster is healthy",
        "/topics": "ottla topic create",
        "/groups": "when a consumer joins",
        "/brokers": "No replicas are moving",
        "/mirrors": "ottla mirror",
        "/transactions": "transactional.id",
        "/access": "--secure",
        "/access/acls": "authorizer.class.name",
        "/access/quotas": "No quotas yet",
    }
    with Node() as node, open_page(node) as page:
        for path, text in advice.items():
            page.goto(path)
            shows(page, text)


def test_the_picture_of_replicas_agrees_with_the_metadata(shop_page, cluster):
    shop_page.goto("/topics/orders/partitions")
    leaders = [row["LeaderId"] for _, row in sorted(cluster.partitions("orders").items())]
    signs = ["L" if broker == leader else "F" for leader in leaders for broker in cluster.brokers]
    expect(shop_page.locator("tbody .replica")).to_have_text(signs)


def test_the_watch_notices_each_kind_of_problem(page, watch, node):
    page.goto("/new-topic")
    page.evaluate("console.error('logged'); document.body.setAttribute('style', 'top: 0')")
    page.evaluate("document.querySelector('main').innerHTML = '<form method=post></form>'")
    page.evaluate("document.querySelector('main form').requestSubmit()")

    def has_noticed(*kinds):
        page.title()
        return all(any(problem.startswith(kind) for problem in watch.problems()) for kind in kinds)

    eventually(lambda: has_noticed("logged", "CSP style-src", "page error"), PATIENCE)
    page.goto(f"{node.http}/readyz")
    assert has_noticed("foreign request")
    page.close()
    watch.events.clear()
