"""A released build stores an ACL for a network, which takes effect only with its feature level."""

import pytest
from builds import METADATA_VERSION, BrokerOfBuild

from harness import acls
from harness.acls import CLUSTER_DENIED, DENY, DESCRIBE, Acl
from harness.brokers import Ottla
from harness.tools import complete
from harness.wire import ERRORS

NETWORK_LEVEL = 7


def test_a_stored_network_is_listed_before_it_takes_effect(released, released_level):
    if released_level >= NETWORK_LEVEL:
        pytest.skip("this release applies networks itself")

    def outcome():
        with acls.connect(broker) as client:
            return client.call("DescribeAcls", acls.EVERY_ACL.filter())["ErrorCode"]

    def notes(*arguments):
        done = complete([Ottla.binary(), "cluster", *arguments, "-b", broker.bootstrap])
        assert done.returncode == 0, done
        return done.stderr

    with acls.guard(BrokerOfBuild(released, {})) as broker:
        with broker.wire() as wire:
            acls.replace(wire, [Acl(DESCRIBE), Acl(DESCRIBE, host="127.0.0.0/8", permission=DENY)])
        broker.stop()
        broker.executable = Ottla.binary()
        broker.restart()
        assert outcome() == 0
        with broker.wire() as wire:
            assert acls.create(wire, [Acl(DESCRIBE, host="10.0.0.0/8")]) == [ERRORS["UNSUPPORTED_VERSION"]]
        for text in (notes("features"), notes("health"), broker.log_path.read_text()):
            assert "from 127.0.0.0/8" in text
        assert "from 127.0.0.0/8" in notes("features", "--set", f"{METADATA_VERSION}={NETWORK_LEVEL}")
        assert outcome() == CLUSTER_DENIED
        assert notes("features") == ""
