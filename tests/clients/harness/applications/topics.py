"""Writes and reads the topics of applications, given only a cluster's address."""

import re

from confluent_kafka import Producer

from ..transactions import Client
from ..wire import Wire
from .servers import DEADLINE_SECONDS


def produce(address, topic, values_by_partition):
    """Returns once every value is acknowledged."""
    errors = []
    producer = Producer({"bootstrap.servers": address, "enable.idempotence": True})
    for partition, values in values_by_partition.items():
        for value in values:
            producer.produce(topic, value, partition=partition, on_delivery=lambda error, _: errors.append(error))
    assert producer.flush(DEADLINE_SECONDS) == 0
    assert not any(errors), errors


def _metadata(address):
    with Wire(address.split(",")[0]) as wire:
        return wire.call("Metadata", Topics=None)


def _matching_partitions(metadata, patterns):
    return {
        (topic["Name"], partition["PartitionIndex"]): partition
        for topic in metadata["Topics"]
        if re.fullmatch("|".join(patterns), topic["Name"])
        for partition in topic["Partitions"]
    }


def read(address, topic):
    """The committed keys and values, one partition after another. A missing topic has none."""
    partitions = _matching_partitions(_metadata(address), [re.escape(topic)])
    with Client(address) as client:
        return [record for _, index in sorted(partitions) for record in client.records(topic, index)]


def end_offsets(address, patterns):
    """The high watermarks of the matching topics, by topic and partition."""
    partitions = _matching_partitions(_metadata(address), patterns)
    with Client(address) as client:
        return {(topic, index): client.end_offset(topic, index) for topic, index in partitions}


def replica_racks(address, patterns):
    """The racks that have a replica, by topic and partition."""
    metadata = _metadata(address)
    rack_of = {broker["NodeId"]: broker["Rack"] for broker in metadata["Brokers"]}
    partitions = _matching_partitions(metadata, patterns)
    return {name: {rack_of[replica] for replica in partition["ReplicaNodes"]} for name, partition in partitions.items()}
