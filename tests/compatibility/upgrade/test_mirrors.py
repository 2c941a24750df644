"""The commands of a mirror, with the CLI of one build and the brokers of the other."""

import functools

import pytest
from builds import BrokerOfBuild

from harness import partitions as at
from harness.brokers import Ottla
from harness.cluster import Cluster
from harness.standby import Side

MIRROR_LEVEL = 5


@pytest.mark.parametrize("old_part", ["brokers", "command"])
def test_a_drill_and_a_fenced_move(released, released_level, old_part, tmp_path):
    if released_level < MIRROR_LEVEL:
        pytest.skip("this release has no mirrors")
    brokers, command = (released, Ottla.binary()) if old_part == "brokers" else (Ottla.binary(), released)
    make = functools.partial(BrokerOfBuild, brokers)
    with Cluster(make=make) as source, Cluster(make=make) as target:
        source.create("t", 1, 3)
        west = Side(tmp_path, target, source, None)
        west.mirror.start().wait_copied("t")
        promote = f"{command} mirror promote old --topics t --fence-source"
        west(f"{command} mirror stop old --topics t && ottla produce t test")
        assert "stopped without a promotion" in west(promote, status=1)
        west(f"{command} mirror start old --topics t --truncate")
        west.mirror.wait_state("t", "MIRRORING")
        west(f"{promote} --quiet-period 1h --no-wait && {promote} --cancel")
        at.write(source, "t", "a")
        west(f"{promote} --quiet-period 200ms && ottla produce t b")
        assert "POLICY_VIOLATION" in west(f"ottla produce t late -b {source.bootstrap}", status=1)
        assert west.shell("ottla consume t --from-beginning -e") == b"a\nb\n"
