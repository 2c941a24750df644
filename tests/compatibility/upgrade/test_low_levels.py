"""A running cluster at the levels of 0.4.0 is not upgraded one broker at a time, and takes no harm from the attempt."""

from builds import finalized_levels, raise_levels
from stored.archive import REOPENED_MS
from stored.usage import reopened

from harness.brokers import Ottla


def test_an_upgraded_broker_exits_until_the_levels_are_raised(released):
    with reopened(released, "b5b65aa7-cluster", REOPENED_MS, True) as usage:
        cluster = usage.cluster
        for broker in cluster.brokers.values():
            broker.stop(120)
            broker.executable = Ottla.binary()
            broker.launch()
            assert broker.wait_exit() != 0
            assert "Raise the levels while all brokers run 0.5.0" in broker.output()
            broker.executable = released
            broker.restart()
            cluster.wait_until_whole()
        with cluster.anyone() as wire:
            assert finalized_levels(wire) == usage.state["cluster"]["levels"]

        raise_levels(cluster)
        broker.stop(120)
        broker.executable = Ottla.binary()
        broker.restart()
        cluster.wait_until_whole()
        usage.verify_records()
