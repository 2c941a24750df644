"""ACLs whose host is a network (KIP-1276)."""

import pytest

from harness import acls, brokers
from harness.acls import DENY, DESCRIBE, Acl
from harness.tools import run
from harness.wire import ERRORS

pytestmark = pytest.mark.ottla_only("Kafka 4.3 stores any host, and matches no network")


@pytest.fixture
def broker():
    with acls.guard(brokers.Ottla()) as item:
        yield item


def test_a_network_is_allowed_and_a_part_of_it_denied(broker):
    def may_describe(host):
        with acls.connect(broker, source=host) as client:
            return client.call("DescribeAcls", acls.EVERY_ACL.filter())["ErrorCode"] == 0

    def ottla_acl(*arguments):
        request = ["--principal", "User:alice", "--cluster", "--operation", "describe", "-b", broker.bootstrap]
        return run([broker.binary(), "acl", *arguments, *request], check=False)[0] == 0

    assert ottla_acl("add", "--host", "127.0.0.0/24")
    assert ottla_acl("add", "--deny", "--host", "127.0.0.128/25")
    broker.stop()
    broker.restart()
    for host, is_allowed in {"127.0.0.127": True, "127.0.0.128": False, "127.0.1.1": False}.items():
        assert may_describe(host) == ottla_acl("check", "--host", host) == is_allowed, host


def test_a_malformed_network_is_refused_and_a_host_name_is_reported(broker):
    hosts = ["10.0.0.0/33", "10.0.0.0/255.0.0.0", "db.test/24", "::ffff:10.0.0.0/104", "db.test"]
    with broker.wire() as wire:
        codes = acls.create(wire, [Acl(DESCRIBE, host=host, permission=DENY) for host in hosts])
    assert codes == [ERRORS["INVALID_REQUEST"]] * 4 + [0]
    status, text = run([broker.binary(), "cluster", "health", "-b", broker.bootstrap], check=False)
    assert status == 0 and "matches no client" in text and "from db.test" in text
    entry = ["--principal", "User:alice", "--cluster", "--operation", "describe", "--deny", "--host", "db.test"]
    assert run([broker.binary(), "acl", "add", *entry, "-b", broker.bootstrap], check=False)[0] == 2
    run([broker.binary(), "acl", "remove", *entry, "-b", broker.bootstrap])
    assert "db.test" not in run([broker.binary(), "acl", "list", "-b", broker.bootstrap])
