"""The commands of a mirror, with the CLI of one build and the brokers of the other."""

import functools

import pytest
from builds import BrokerOfBuild

from harness import partitions as at
from harness.brokers import Ottla
from harness.cluster import Cluster
from harness.queues import Member
from harness.standby import Side
from harness.waiting import eventually


@pytest.fixture(params=["old_brokers", "old_command"])
def builds(request, released):
    """The binaries of the brokers and of the command."""
    return (released, Ottla.binary()) if request.param == "old_brokers" else (Ottla.binary(), released)


@pytest.fixture
def source(builds):
    with Cluster(make=functools.partial(BrokerOfBuild, builds[0])) as cluster:
        cluster.create("t", 1, 3)
        yield cluster


@pytest.fixture
def west(builds, source, tmp_path):
    with Cluster(make=functools.partial(BrokerOfBuild, builds[0])) as cluster:
        side = Side(tmp_path, cluster, source, None)
        side.mirror.start().wait_copied("t")
        yield side


def test_a_drill_and_a_fenced_move(builds, source, west):
    _, command = builds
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


def test_a_topic_that_the_promotion_finds_is_fenced(builds, source, west):
    _, command = builds
    source.create("new", 1, 3)
    west(f"{command} mirror promote old --topics '.*' --fence-source --no-wait")
    eventually(lambda: at.settings_of(source, "new")["ottla.read.only"] == "true")


def test_a_switch_that_is_repeated(builds, source, west):
    _, command = builds
    Member(source.bootstrap, "q", "t").start().close()
    at.write(source, "t", "a")
    for value in "bc":
        west(f"{command} mirror promote old --topics '.*' --reverse --quiet-period 200ms && ottla produce t {value}")
    assert west.shell("ottla consume t --queue q -n 3") == b"a\nb\nc\n"
    assert west.shell(f"ottla consume t --from-beginning -n 3 -b {source.bootstrap}") == b"a\nb\nc\n"


def test_a_switch_moves_the_queues_of_brokers_that_are_not_upgraded_yet(released, tmp_path):
    make = functools.partial(BrokerOfBuild, released)
    with Cluster(make=make) as source, Cluster(make=make) as target:
        upgraded = target.add(4)
        source.create("t", 1, 3)
        groups = [f"q{index}" for index in range(4)]
        for group in groups:
            Member(source.bootstrap, group, "t").start().close()
        at.write(source, "t", "a")
        west = Side(tmp_path, target, source, None)
        west.mirror.start().wait_copied("t")
        west(f"ottla mirror promote old --topics t --reverse --quiet-period 200ms -b {upgraded.bootstrap}")
        assert [west.shell(f"ottla consume t --queue {group} -n 1") for group in groups] == [b"a\n"] * 4
