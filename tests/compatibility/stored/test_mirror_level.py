"""An upgraded cluster has no mirrors until its metadata version allows them."""

import pytest
from builds import METADATA_VERSION, raise_levels, succeed

from harness import partitions as at
from harness.brokers import Ottla
from harness.kafka_source import Source
from harness.mirror import Mirror, Refused

from .archive import REOPENED_MS
from .usage import reopened


def test_a_mirror_is_refused_below_metadata_version_5():
    with Source("ottla") as source, reopened(Ottla.binary(), "4633718-stopped", REOPENED_MS, True) as usage:
        source.create("copied")
        at.write(source, "copied", "abc")
        mirror = Mirror(usage.cluster, source)
        with usage.cluster.anyone() as wire:
            updates = [{"Feature": METADATA_VERSION, "MaxVersionLevel": 4, "UpgradeType": 1}]
            succeed([wire.call("UpdateFeatures", {"FeatureUpdates": updates}, 2)])
        with pytest.raises(Refused, match=f"{METADATA_VERSION}=5"):
            mirror.create()
        raise_levels(usage.cluster)
        mirror.create().start("copied").assert_equal("copied")


def test_a_promotion_takes_an_offset_only_below_metadata_version_6():
    with Source("ottla") as source, reopened(Ottla.binary(), "4633718-stopped", REOPENED_MS, True) as usage:
        target, [broker] = usage.cluster, usage.cluster.brokers.values()
        with target.anyone() as wire:
            updates = [{"Feature": METADATA_VERSION, "MaxVersionLevel": 5, "UpgradeType": 1}]
            succeed([wire.call("UpdateFeatures", {"FeatureUpdates": updates}, 2)])
        mirror = Mirror(target, source).create()
        for topic in ("marked", "unmarked"):
            source.create(topic)
            at.write(source, topic, "a", producer=(0, 0, 0))
            mirror.start(topic).wait_copied(topic)
        mirror.promote("marked")
        raise_levels(target)
        mirror.promote("unmarked")
        broker.stop()
        for topic in ("marked", "unmarked"):
            for path in broker.partition_dir(topic, 0).glob("*.snapshot"):
                path.unlink()
        broker.restart()
        for topic, offsets in (("marked", [0, 2]), ("unmarked", [0, 1])):
            at.write(target, topic, "b", producer=(0, 0, 0), timestamps=[target.now_ms()])
            assert list(at.records(target, topic)) == offsets
