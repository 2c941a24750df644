"""Reads the final state of the transactional load from partition leaders and coordinators."""

from checker.transaction_history import ABORT, COMMIT, Entry, FinalState
from ledger import Verdict, read_partition

from . import tls
from .groups import connect_to_coordinator, fetch_offsets

_CONTROL_BATCH = 0x20
_MARKERS = {b"\0\0\0\0": ABORT, b"\0\0\0\1": COMMIT}


def read_final_state(cluster, topic, partitions, groups):
    """Returns a `FinalState`, or raises an `AssertionError` or `OSError` if a broker cannot provide its part."""
    final, seen = FinalState(), cluster.metadata()
    assert seen, "no broker responds"
    for partition in range(partitions):
        with tls.connect(cluster.brokers[seen[2][topic, partition]["LeaderId"]].bootstrap) as wire:
            final.entries[partition] = _entries(wire, topic, partition)
            final.last_stable_offsets[partition] = _last_stable_offset(wire, topic, partition)
    addresses = cluster.bootstrap.split(",")
    for group in groups:
        with connect_to_coordinator(addresses[0], group) as wire:
            final.offsets[group] = fetch_offsets(wire, group, [{"Name": topic, "PartitionIndexes": list(range(partitions))}])
    for address in addresses:
        with tls.connect(address) as wire:
            answer = wire.call("ListTransactions", {}, 0)
        assert answer["ErrorCode"] == 0, answer
        final.states.update({row["TransactionalId"]: row["TransactionState"] for row in answer["TransactionStates"]})
    return final


def _entries(wire, topic, partition):
    verdict, batches = Verdict(), []
    read_partition(wire, topic, partition, verdict, batches)
    assert verdict.is_clean, str(verdict)
    return [
        Entry(offset, batch.producer_id, _MARKERS[key] if batch.attributes & _CONTROL_BATCH else value.decode())
        for batch in batches
        for offset, _, key, value in batch.records()
    ]


def _last_stable_offset(wire, topic, partition):
    body = {"ReplicaId": -1, "IsolationLevel": 1, "Topics": [{"Name": topic, "Partitions": [{"PartitionIndex": partition, "Timestamp": -1}]}]}
    answer = wire.call("ListOffsets", body)["Topics"][0]["Partitions"][0]
    assert answer["ErrorCode"] == 0, answer
    return answer["Offset"]
