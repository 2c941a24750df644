"""Brokers whose binary a test chooses, and the feature levels of their cluster."""

from collections.abc import Iterable
from typing import Any

from harness.brokers import Ottla
from harness.cluster import Cluster
from harness.waiting import eventually
from harness.wire import Wire

METADATA_VERSION = "ottla.metadata.version"
# The kinds of resource that have settings.
TOPIC, BROKER, GROUP = 2, 4, 32


class BrokerOfBuild(Ottla):
    """Runs `executable`, which may be replaced between two starts."""

    def __init__(self, executable: str, settings: dict[str, Any], **options: Any) -> None:
        super().__init__(settings, **options)
        self.executable = executable

    def command(self) -> list[str]:
        return [self.executable, "broker", "--config", str(self.config_path)]


def succeed(answers: Iterable[dict[str, Any]]) -> list[dict[str, Any]]:
    """Returns the answers, none of which may have an error."""
    answers = list(answers)
    assert not any(answer["ErrorCode"] for answer in answers), answers
    return answers


def _api_versions(wire: Wire) -> Any:
    return wire.call("ApiVersions", version=4, ClientSoftwareName="tests", ClientSoftwareVersion="1")


def finalized_levels(wire: Wire) -> dict[str, int]:
    return {row["Name"]: row["MaxVersionLevel"] for row in _api_versions(wire)["FinalizedFeatures"]}


def raise_levels(cluster: Cluster) -> None:
    """Raises every feature to the highest level of the running build, and waits until all brokers have it."""
    with cluster.anyone() as wire:
        highest = {row["Name"]: row["MaxVersion"] for row in _api_versions(wire)["SupportedFeatures"]}
        raised = highest.items() - finalized_levels(wire).items()
        if updates := [{"Feature": name, "MaxVersionLevel": level, "UpgradeType": 1} for name, level in sorted(raised)]:
            succeed([wire.call("UpdateFeatures", {"FeatureUpdates": updates, "timeoutMs": 30_000}, 2)])

    def is_raised(broker: Ottla) -> bool:
        with broker.wire() as wire:
            return finalized_levels(wire) == highest

    eventually(lambda: all(map(is_raised, cluster.brokers.values())))
