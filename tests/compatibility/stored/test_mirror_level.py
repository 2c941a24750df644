"""An upgraded cluster has no mirrors until its metadata version allows them."""

import pytest
from builds import METADATA_VERSION, raise_levels, succeed

from harness import partitions as at
from harness.brokers import Ottla
from harness.kafka_source import Source
from harness.mirror import Mirror, Refused
from harness.standby import Side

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


def test_the_commands_of_a_standby_work_at_metadata_version_5_and_warn_of_the_marker(tmp_path):
    with Source("ottla") as source, reopened(Ottla.binary(), "4633718-stopped", REOPENED_MS, True) as usage:
        with usage.cluster.anyone() as wire:
            updates = [{"Feature": METADATA_VERSION, "MaxVersionLevel": 5, "UpgradeType": 1}]
            succeed([wire.call("UpdateFeatures", {"FeatureUpdates": updates}, 2)])
        source.create("t")
        west = Side(tmp_path, usage.cluster, source, None)
        west.mirror.start("t").wait_copied("t")
        assert "gets a transaction marker" in west("ottla mirror stop old --topics t")
        at.write(usage.cluster, "t", "a", timestamps=[usage.cluster.now_ms()])
        assert "discarding offsets 0 to 1 of t-0" in west("ottla mirror start old --topics t --truncate")
        west.mirror.wait_state("t", "MIRRORING")
        promote = "ottla mirror promote old --topics t"
        west(f"{promote} --fence-source --quiet-period 1h --no-wait && {promote} --cancel --fence-source")
        at.write(source, "t", "b")
        assert "gets a transaction marker" in west(f"{promote} --quiet-period 200ms --reverse")
        Mirror(source, usage.cluster).assert_equal("t")
        assert "handovers" not in west.mirror.describe()
