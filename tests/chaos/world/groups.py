"""Reads the committed offsets of groups from their coordinators."""

from . import tls

TIMEOUT = 5


def find_coordinator(address, group):
    """The address of the coordinator that the broker at `address` names."""
    with tls.connect(address, timeout=TIMEOUT) as wire:
        found = wire.call("FindCoordinator", {"CoordinatorKeys": [group]}, 6)["Coordinators"][0]
    assert found["ErrorCode"] == 0, found
    return f"{found['Host']}:{found['Port']}"


def connect_to_coordinator(address, group):
    """Connects to the coordinator that the broker at `address` names."""
    return tls.connect(find_coordinator(address, group), timeout=TIMEOUT)


def fetch_offsets(wire, group, topics=None, require_stable=True):
    """Maps partitions to their committed offset, or to None if they have an error such as UNSTABLE_OFFSET_COMMIT."""
    body = {"Groups": [{"GroupId": group, "Topics": topics}], "RequireStable": require_stable}
    answer = wire.call("OffsetFetch", body, 8)["Groups"][0]
    assert answer["ErrorCode"] == 0, answer
    rows = [row for topic in answer["Topics"] for row in topic["Partitions"]]
    return {row["PartitionIndex"]: None if row["ErrorCode"] else row["CommittedOffset"] for row in rows}
