"""Where the console listens, and when that stops a broker."""

import contextlib
import re
import socket

import pytest

from harness.brokers import StartFailed, free_ports
from harness.waiting import eventually
from support.nodes import PATIENCE, Node
from support.visitor import Visitor

LISTENER = "ottla.console.listener"


class WithFlags(Node):
    """A broker whose file does not set the console's address."""

    def __init__(self, *flags):
        super().__init__()
        self.flags = flags

    def properties(self):
        return {key: value for key, value in super().properties().items() if key != LISTENER}

    def command(self):
        return [*super().command(), *self.flags]


def banner_url(node):
    return eventually(lambda: re.search(r"console\W+(https?://[\w.:]+)", node.output(1000)), PATIENCE)[1]


@pytest.fixture
def taken():
    """Listening sockets on ten ports in a row. Other programs may use the real default ports at any time."""

    def take():
        (first,) = free_ports(1)
        with contextlib.ExitStack() as stack:
            ports = range(first, first + 10)
            sockets = {port: stack.enter_context(socket.create_server(("127.0.0.1", port))) for port in ports}
            return sockets, stack.pop_all()

    sockets, stack = eventually(take)
    with stack:
        yield sockets


def test_a_broker_prints_the_address_of_its_console():
    with WithFlags() as node:
        node.console_port = int(banner_url(node).removeprefix("http://127.0.0.1:"))
        assert 9480 <= node.console_port <= 9489
        assert Visitor(node).is_admitted()


def test_a_default_port_yields_to_the_next_free_one(taken):
    taken[max(taken)].close()
    with WithFlags("--default", f"{LISTENER}=127.0.0.1:{min(taken)}") as node:
        node.console_port = max(taken)
        assert banner_url(node) == node.url
        assert Visitor(node).is_admitted()


def test_a_broker_runs_without_a_console_if_all_default_ports_are_taken(taken):
    with WithFlags("--default", f"{LISTENER}=127.0.0.1:{min(taken)}") as node:
        eventually(lambda: "running without a console" in node.output(1000), PATIENCE)
        node.ottla("topic", "create", "served")


def test_an_explicit_port_that_is_taken_stops_the_broker(taken):
    with pytest.raises(StartFailed, match=f"(?s)^ended.*{min(taken)}"), Node({LISTENER: f"127.0.0.1:{min(taken)}"}):
        pass


def test_the_flag_disables_the_console(taken):
    node = WithFlags("--console", "none")
    node.settings[LISTENER] = f"127.0.0.1:{min(taken)}"
    with node:
        node.ottla("topic", "create", "served")
        assert not re.search(r"console\W+http", node.output(1000))


def test_other_addresses_need_tls_or_an_explicit_setting():
    refused, allowed = Node(), Node({"ottla.console.open": "true"})
    for node in (refused, allowed):
        node.settings[LISTENER] = f"0.0.0.0:{node.console_port}"
    with pytest.raises(StartFailed, match=r"beyond localhost.*ottla\.console\.tls"), refused:
        pass
    with allowed:
        assert Visitor(allowed).is_admitted()
        assert "admits everyone who reaches it" in allowed.output(1000)
