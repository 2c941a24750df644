"""Alters and describes client quotas over the wire. An entity maps each type to a name, or to None for the default."""

from .batches import batch
from .waiting import eventually


def alter(wire, entity, values, **fields):
    """AlterClientQuotas for one entity; a value of None removes. Returns the entity's result."""
    entry = {
        "Entity": [{"EntityType": kind, "EntityName": name} for kind, name in entity.items()],
        "Ops": [{"Key": key, "Value": value or 0, "Remove": value is None} for key, value in values.items()],
    }
    return wire.call("AlterClientQuotas", Entries=[entry], **fields)["Entries"][0]


def describe(wire, *components, strict=False):
    """The quotas by entity, for filter components of the form (type, match type, name)."""
    fields = [dict(zip(("EntityType", "MatchType", "Match"), component)) for component in components]
    answer = wire.call("DescribeClientQuotas", Components=fields, Strict=strict)
    assert answer["ErrorCode"] == 0, answer
    return {
        frozenset((part["EntityType"], part["EntityName"]) for part in entry["Entity"]): {
            value["Key"]: value["Value"] for value in entry["Values"]
        }
        for entry in answer["Entries"]
    }


def set_quota(wire, entity, **values):
    """Sets quotas and waits until the broker reports them."""
    answer = alter(wire, entity, values)
    assert answer["ErrorCode"] == 0, answer
    eventually(lambda: values.items() <= describe(wire).get(frozenset(entity.items()), {}).items())


def produce_request(topic, size, acks=-1):
    """The body of a Produce request with one record of `size` bytes."""
    partition = {"Index": 0, "Records": batch([bytes(size)])}
    return {"Acks": acks, "TimeoutMs": 30_000, "TopicData": [{"Name": topic, "PartitionData": [partition]}]}
