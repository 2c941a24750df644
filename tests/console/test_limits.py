"""The limits that docs/develop/console.md lists."""

import contextlib
import socket

from harness import acls
from harness.waiting import eventually
from support.nodes import PATIENCE, Node
from support.visitor import Visitor


def test_searches_are_limited_for_a_user_and_for_a_broker():
    with Node({"ottla.memory.bytes": 640 << 20}) as node:
        node.ottla("topic", "create", "t")
        first, second = Visitor(node), Visitor(node, source="127.0.0.7")
        with contextlib.ExitStack() as tails:
            for visitor, allowed in ((first, 4), (second, 1)):
                for _ in range(allowed):
                    tails.enter_context(visitor.tail("t"))
                assert "Stop one" in visitor.search("t")["error"]
            assert first.get("/topics").status == 200
        eventually(lambda: first.search("t")["done"], PATIENCE)


def test_the_size_of_a_search_is_limited(node, topic):
    for field, most, more in [("q", "a " * 8, "a " * 9), ("q", "a" * 1000, "a" * 1001), ("limit", 500, 501)]:
        assert "done" in Visitor(node).search(topic, **{field: most})
        assert "error" in Visitor(node).search(topic, **{field: more})


def test_the_size_of_a_form_is_limited(node, data, topic):
    visitor, path = Visitor(node), f"/topics/{topic}/produce"
    assert visitor.post(path, value="ff " * 1_000_000, value_format="hex").status == 200
    assert visitor.post(path, value="x" * 2_000_000).status == 400
    assert visitor.post(path, value="x" * (3 << 20)).status == 413
    assert visitor.post("/login", user="x" * (8 << 10)).status == 413
    assert data.records(topic) == [(None, b"\xff" * 1_000_000)]


def test_too_many_sessions_end_the_oldest_of_the_same_user():
    with acls.guard(Node()) as node:
        bob, *alices = (Visitor(node).log_in(user, acls.PASSWORD) for user in ["bob"] + ["alice"] * 65)
        assert sum(alice.is_admitted() for alice in alices) == 64
        assert bob.is_admitted() and alices[-1].is_admitted()


def test_too_many_connections_close_the_oldest_of_the_busiest_address(node, data, topic):
    busy, address = Visitor(node, source="127.0.0.7"), ("127.0.0.1", node.console_port)
    with Visitor(node).tail(topic) as spared, busy.tail(topic) as oldest, contextlib.ExitStack() as idle:
        for _ in range(96):
            idle.enter_context(socket.create_connection(address, PATIENCE, (busy.source, 0)))
        assert busy.is_admitted()
        data.write(topic, [b"x"])
        assert any("row" in line for line in spared)
        assert not any("row" in line for line in oldest)
