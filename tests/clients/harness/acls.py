"""ACLs on a raw connection, and a broker that enforces them.

The broker's PLAINTEXT listener belongs to the administrator, because `User:ANONYMOUS` is its super user. Everyone
else logs in with SASL/PLAIN on a second listener.
"""

from typing import NamedTuple

from . import brokers, sasl
from .waiting import eventually
from .wire import Wire

AUTHORIZER = {"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer"}
ANY, MATCH, LITERAL, PREFIXED = 1, 2, 3, 4
TOPIC, GROUP, CLUSTER, TRANSACTIONAL_ID = 2, 3, 4, 5
ALL, READ, WRITE, CREATE, DELETE, ALTER, DESCRIBE = range(2, 9)
CLUSTER_ACTION, DESCRIBE_CONFIGS, ALTER_CONFIGS, IDEMPOTENT_WRITE = range(9, 13)
DENY, ALLOW = 2, 3
TOPIC_DENIED, GROUP_DENIED, CLUSTER_DENIED, TRANSACTIONAL_ID_DENIED = 29, 30, 31, 53
USERS = ("alice", "bob")
PASSWORD = "acl-test-password"


class Acl(NamedTuple):
    """An ACL, or a filter if it has None or ANY in a field."""

    operation: int
    resource_type: int = CLUSTER
    name: str | None = "kafka-cluster"
    pattern: int = LITERAL
    principal: str | None = "User:alice"
    host: str | None = "*"
    permission: int = ALLOW

    def creation(self):
        fields = ("Operation", "ResourceType", "ResourceName", "ResourcePatternType", "Principal", "Host", "PermissionType")
        return dict(zip(fields, self))

    def filter(self):
        fields = ("Operation", "ResourceTypeFilter", "ResourceNameFilter", "PatternTypeFilter", "PrincipalFilter",
                  "HostFilter", "PermissionType")
        return dict(zip(fields, self))


EVERY_ACL = Acl(ANY, ANY, None, ANY, None, None, ANY)


def _read(resource, entry):
    return Acl(entry["Operation"], resource["ResourceType"], resource["ResourceName"], resource["PatternType"],
               entry["Principal"], entry["Host"], entry["PermissionType"])


def create(wire, acls) -> list[int]:
    """Returns the error code of each ACL."""
    return [item["ErrorCode"] for item in wire.call("CreateAcls", Creations=[acl.creation() for acl in acls])["Results"]]


def describe(wire, wanted=EVERY_ACL) -> set[Acl]:
    answer = wire.call("DescribeAcls", wanted.filter())
    assert answer["ErrorCode"] == 0, answer
    return {_read(resource, entry) for resource in answer["Resources"] for entry in resource["Acls"]}


def delete(wire, wanted=EVERY_ACL) -> set[Acl]:
    answer = wire.call("DeleteAcls", Filters=[wanted.filter()])["FilterResults"][0]
    assert answer["ErrorCode"] == 0, answer
    return {_read(entry, entry) for entry in answer["MatchingAcls"]}


def replace(wire, acls):
    """Makes `acls` the only ACLs, and waits until the broker applies them."""
    delete(wire)
    eventually(lambda: not describe(wire), pause=0.005)
    assert not acls or not any(create(wire, acls))
    eventually(lambda: describe(wire) == set(acls), pause=0.005)


def guard(broker):
    """Gives a broker that has not been started the authorizer and the listener for `USERS`."""
    passwords = {f"user_{user}": PASSWORD for user in USERS}
    broker.settings |= {
        **AUTHORIZER,
        **sasl.listener_settings(broker, {"USERS": "SASL_PLAINTEXT"}, brokers.free_ports(1)),
        "super.users": "User:ANONYMOUS",
        "sasl.enabled.mechanisms": "PLAIN",
        "listener.name.users.plain.sasl.jaas.config": sasl.jaas("PLAIN", **passwords),
    }
    return broker


def connect(broker, user="alice", **options) -> Wire:
    wire = Wire(broker.addresses["USERS"], **options)
    wire.advertised()
    assert sasl.log_in(wire, "PLAIN", user, PASSWORD)["ErrorCode"] == 0
    return wire
