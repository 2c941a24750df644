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
