"""Fixtures: an open broker and a secured shop for the whole run, and pages that fail a test on a browser error."""

import contextlib
import uuid

import pytest

from support import chromium
from support.data import Data
from support.nodes import PATIENCE, Node
from support.shop import open_shop
from support.visitor import Visitor
from support.watch import Watch

pytest_plugins = ["harness.supervision"]


@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(items):
    """Only one worker starts a shop."""
    for item in items:
        if "shop" in item.fixturenames:
            item.add_marker(pytest.mark.xdist_group("shop"))


@pytest.fixture(scope="session")
def node():
    with Node({"transaction.partition.verification.enable": "false", "log.cleaner.backoff.ms": 200}) as item:
        yield item


@pytest.fixture(scope="session")
def shop():
    """Tests may add to the shop, but leave its own topics, groups and users as they are."""
    with open_shop() as item:
        yield item


@pytest.fixture
def cluster(shop):
    return shop.cluster


@pytest.fixture
def admin(cluster):
    return Visitor(cluster.nodes[0]).log_in()


@pytest.fixture
def data(node):
    with Data(node.bootstrap) as item:
        yield item


@pytest.fixture
def name():
    return f"t{uuid.uuid4().hex[:10]}"


@pytest.fixture
def topic(data, name):
    return data.create(name)


@pytest.fixture(scope="session")
def browser():
    with chromium.launch() as item:
        yield item


@pytest.fixture
def watch():
    item = Watch()
    yield item
    assert item.problems() == []


@pytest.fixture
def open_page(browser, watch):
    """Opens a new browser profile on a broker's console, with a session if `user` is given."""
    with contextlib.ExitStack() as stack:

        def start(node, user=None, **options):
            context = stack.enter_context(browser.new_context(base_url=node.url, **options))
            context.set_default_timeout(PATIENCE * 1000)
            watch.attach(context, node.url)
            if user:
                name, value = Visitor(node).log_in(user).cookie.split("=", 1)
                context.add_cookies([{"name": name, "value": value, "url": node.url}])
            return context.new_page()

        yield start


@pytest.fixture
def page(open_page, node):
    return open_page(node)


@pytest.fixture
def shop_page(open_page, cluster):
    return open_page(cluster.nodes[0], "admin")
