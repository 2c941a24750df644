"""Recognizes the requests of transactional producers. The proxy forwards all other requests undecoded."""

import struct
from dataclasses import dataclass
from math import inf

from harness import batches, schema

# Maps each API to its first version that implies transaction version 2 (TV2, KIP-890).
FIRST_TV2 = {"Produce": 12, "TxnOffsetCommit": 5, "EndTxn": 5, "AddPartitionsToTxn": inf, "AddOffsetsToTxn": inf, "InitProducerId": inf}


@dataclass
class Request:
    """A transactional request. `producer` is the id and epoch; `transaction` is assigned by `Ordering.admit`."""

    api: str
    version: int
    transactional_id: str
    producer: tuple
    frame: bytes
    transaction: tuple = ()

    @property
    def is_tv1(self):
        return self.version < FIRST_TV2[self.api]

    @property
    def is_add(self):
        return self.api in ("AddPartitionsToTxn", "AddOffsetsToTxn")


def parse(frame):
    """Returns the `Request` in a frame, or None if the frame does not belong to a transaction."""
    api = schema.name_of(struct.unpack_from(">h", frame)[0])
    if api not in FIRST_TV2:
        return None
    version, body = schema.decode_request(frame)
    if api == "AddPartitionsToTxn":
        body = {name.removeprefix("V3AndBelow"): value for name, value in body.items()}
    if not body["TransactionalId"]:
        return None
    return Request(api, version, body["TransactionalId"], _producer(api, body), frame)


def _producer(api, body):
    if api == "Produce":
        batch = batches.Batch(body["TopicData"][0]["PartitionData"][0]["Records"])
        return batch.producer_id, batch.producer_epoch
    return body.get("ProducerId", -1), body.get("ProducerEpoch", -1)
