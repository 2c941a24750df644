"""Extreme parameters and records get an answer. The plugin `supervision` fails a test in which a broker panics."""

import json

import pytest

from harness import acls
from support.data import Data
from support.nodes import Node
from support.visitor import CHANGE_HEADERS, Visitor

NUMBERS = [-1, 0, 2**31 - 1, 2**63 - 1, -(2**63), 2**64 - 1, "NaN", "1e999"]
TIMES = [f"{2**63 - 1}d", f"{2**63 - 1}ms", "0000-00-00 00:00", "9999-12-31 23:59", "2024-01-0é"]
EXTREMES = [*NUMBERS, *TIMES, "", "\0", '"', "/", f"0-{2**63 - 1}", f"0-{-(2**63)}", "é" * 999, "x" * 40_000]
RECORD = {"partition": 0, "offset": 0}
SUBJECT = {"preview": "on", "user": "u", "host": "", "type": "Topic", "resource": "t"}
# Each request has valid parameters, of which one at a time is replaced.
READS = [
    ("/topics", {"q": "", "page": 1, "sort": "size"}),
    ("/topics/t/search", {"q": "", "limit": 1, "cursor": "", "partition": 0}),
    ("/topics/t/search", {"from": "offset", "offset": 0, "cursor": ""}),
    ("/topics/t/search", {"from": "time", "time": "1h"}),
    ("/topics/t/record", RECORD),
    ("/topics/t/setting", {"preview": "on", "key": "retention.ms", "value": "1ms"}),
    ("/groups/show", {"id": "g", "period": ""}),
    ("/groups/retry", {"id": "g"}),
    ("/groups/jobs", {"id": "g", "state": "dead"}),
    ("/groups/reset", {"preview": "on", "id": "g", "to": "shift", "shift": 1, "topic": "t", "partition": 0}),
    ("/groups/reset", {"preview": "on", "id": "g", "to": "offset", "offset": 1}),
    ("/groups/reset", {"preview": "on", "id": "g", "to": "time", "time": "1h"}),
    ("/mirrors/show", {"id": "m"}),
    ("/transactions/terminate", {"id": "x"}),
    ("/transactions/abort", {"topic": "t", **RECORD}),
    ("/access/check", SUBJECT),
    ("/access/acls/remove", {"acl": ""}),
]
WRITES = [
    ("/login", {"user": "u", "password": "p"}),
    ("/new-topic", {"name": "new", "partitions": 1, "replicas": 9, "settings": ""}),
    ("/topics/t/grow", {"partitions": 1}),
    ("/topics/t/produce", {"value_format": "hex", "value": "00", "partition": 0, "headers": ""}),
    ("/groups/reset", {"id": "g", "plan": "[]"}),
    ("/groups/delete", {"id": "other"}),
    ("/access/delete", {"id": "u"}),
    ("/access/quotas/set", {"id": "", "user": "u", "ip": "", "producer_byte_rate": 1}),
]


@pytest.fixture(scope="module")
def node():
    with acls.guard(Node()) as item:
        yield item


@pytest.fixture(scope="module")
def alice(node):
    with Data(node.bootstrap) as data:
        kinds = (acls.TOPIC, acls.GROUP, acls.TRANSACTIONAL_ID)
        acls.replace(data.wire, [acls.Acl(acls.ALL), *(acls.Acl(acls.ALL, kind, "*") for kind in kinds)])
        data.commit("g", data.create("t"), [data.write("t", [b"x"] * 3)])
    return Visitor(node).log_in("alice", acls.PASSWORD)


@pytest.mark.parametrize("send,requests", [(Visitor.get, READS), (Visitor.post, WRITES)], ids=["pages", "changes"])
def test_no_parameter_causes_a_server_error(alice, send, requests):
    errors = []
    for path, valid in requests:
        for field in sorted(valid.keys() - {"preview", "from", "to"}):
            for value in EXTREMES:
                reply = send(alice, path, **valid | {field: value})
                if reply.status >= 500:
                    errors.append((path, field, str(value)[:30], reply.text[-200:]))
    assert errors == []
    assert alice.get("/access/quotas").status == 200


def test_malformed_paths_and_bodies_are_refused(alice):
    paths = ["/brokers/-1", f"/brokers/{2**63}", "/topics/%ff%00", "/topics/..", "/assets/../Cargo.toml"]
    for path in [*paths, "/topics/" + "t" * 40_000]:
        assert alice.get(path).status in (400, 404), path[:40]
    for body in (b"", b"\xff", b"[" * 100_000, b'{"name":1}', b'{"name":"\\ud800"}'):
        assert alice.request("POST", "/new-topic", body, CHANGE_HEADERS).status == 400
    assert alice.request("DELETE", "/topics/t", headers=CHANGE_HEADERS).status == 405


def test_extreme_records_are_found_and_shown(alice, data, name):
    data.create(name, configs={"retention.ms": -1, "message.timestamp.after.max.ms": 2**63 - 1})
    deep = [b"[" * 30_000 + b"]" * 30_000, b'{"a":' * 50_000 + b"1" + b"}" * 50_000]
    records = [*deep, b'"\\', b"", json.dumps("é" * 40_000, ensure_ascii=False).encode()]
    records.append((None, None, [(b"", None)] * 20_000))
    for record, time_ms in zip(records, [-1, 0, 2**63 - 1] * 2, strict=True):
        data.write(name, [record], timestamps=[time_ms])
    assert alice.search(name)["status"] == alice.search(name, **{"from": "oldest"})["status"] == "6 records"
    assert alice.search(name, q=f"value{'.a' * 400}=2").keys() & {"done", "error"}
    assert alice.search(name, q="value.a.a=2")["status"].startswith("0 records")
    for offset in range(len(records)):
        for view in ("json", "text", "hex"):
            reply = alice.get(f"/topics/{name}/record", partition=0, offset=offset, view=view)
            assert reply.status == 200 and len(reply.body) < 8 << 20


def test_extreme_committed_offsets_are_shown(alice, data, name):
    data.commit(name, data.create(name, 3), [2**63 - 1, 2**63 - 1, -(2**63)])
    for path in ("/", "/groups", "/groups/show", "/groups/reset"):
        assert alice.get(path, id=name, preview="on", to="shift", shift=2**63 - 1).status == 200
