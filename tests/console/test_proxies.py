"""The console in a browser behind nginx, with and without a path prefix."""

from types import SimpleNamespace

import pytest
from playwright.sync_api import expect

from harness import sasl
from support import chromium
from support.actions import follow, found, shows, submit, submit_in_vain
from support.data import Data
from support.nginx import nginx
from support.nodes import PASSWORD, Node

NAMED = "proxy_set_header X-Forwarded-Prefix /ops/kafka;"
# The browser's host name, the prefix, and what follows the broker's address in `proxy_pass`.
SETUPS = {
    "bare": ("127.0.0.1", "", ";"),
    "host-without-port": ("ops.test", "", "; proxy_set_header Host $host;"),
    "prefix-removed": ("ops.test", "/ops/kafka", "/;"),
    "prefix-kept": ("127.0.0.1", "/ops/kafka", f"; proxy_set_header Host $http_host; {NAMED}"),
}


@pytest.fixture(scope="module")
def published():
    with Node({"ottla.console.hosts": "ops.test"}) as node, Data(node.bootstrap) as data:
        sasl.set_password(data.wire, "admin", PASSWORD)
        yield node, data


@pytest.mark.parametrize("setup", SETUPS)
def test_a_visit_from_the_login_to_the_logout(open_page, published, name, tmp_path, setup):
    node, data = published
    host, prefix, rest = SETUPS[setup]
    data.write(data.create(name), [b"first", b"second"])
    with nginx(tmp_path, f"location {prefix}/ {{ proxy_pass {node.url}{rest} }}") as port:
        # The page fails the test at any request outside of this URL.
        root = f"http://{host}:{port}{prefix}"
        page = open_page(SimpleNamespace(url=root))
        page.goto(f"{root}/topics/{name}?limit=1")
        chromium.log_in(page)
        assert [cookie["path"] for cookie in page.context.cookies()] == [prefix or "/"]
        assert found(page) == ["second"]
        with page.expect_download() as export:
            page.get_by_role("link", name="Export all as JSON").click()
        assert len(export.value.path().read_text().splitlines()) == 2
        follow(page, "Next page")
        page.locator("#rows summary").click()
        follow(page, "Edit and send")
        submit(page, "Send", value="third")
        submit(page, "Search", **{"from": "Live"})
        shows(page, "No new records yet")
        data.write(name, [b"fourth"])
        expect(page.locator("#rows .value")).to_have_text(["fourth"])
        with page.expect_navigation():
            page.locator("a.parent").click()
        with page.expect_response(lambda response: f"q={name}" in response.url):
            page.locator("[type=search]").fill(name)
        follow(page, name)
        assert found(page) == ["fourth", "third", "second", "first"]
        page.get_by_role("button", name="Log out").click()
        expect(page).to_have_url(f"{root}/login")
        page.close()


def test_a_refusal_names_its_cause(open_page, watch, node, topic, tmp_path):
    watch.allow_status("(403|413|502)")
    locations = f"location / {{ proxy_pass {node.url}; client_max_body_size 1k; }} location ~ /search {{ return 502; }}"
    with nginx(tmp_path, locations) as port:
        page = open_page(SimpleNamespace(url=f"http://unlisted.test:{port}"))
        page.goto(f"/topics/{topic}")
        shows(page, "A proxy has answered instead of the broker, with the status 502")
        follow(page, "Produce")
        submit_in_vain(page, "Send", '"unlisted.test". Add the name to ottla.console.hosts', value="small")
        submit_in_vain(page, "Send", "413 Request Entity Too Large", value="large" * 500)
