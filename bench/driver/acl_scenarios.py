"""The cost of authorization with many ACLs and topics."""

import statistics
import time

from harness import acls
from harness.acls import DESCRIBE, PREFIXED, READ, TOPIC, WRITE, Acl
from harness.waiting import eventually
from harness.wire import Wire

from . import systems

TOPICS, ACLS, APPLICATIONS = 5_000, 10_000, 500
REQUESTS = 200


def many_acls(system, _options):
    """Times requests that consult 10,000 ACLs, and the same Metadata request of a super user."""
    names = [f"app-{number % APPLICATIONS}.topic-{number}" for number in range(TOPICS)]
    broker = acls.guard(systems.launch(system))
    try:
        systems.start_and_time(broker)
        with Wire(broker.bootstrap, timeout=600) as admin, acls.connect(broker, timeout=600) as alice:
            topics = [{"Name": name, "NumPartitions": 1, "ReplicationFactor": 1} for name in names]
            assert not any(topic["ErrorCode"] for topic in admin.call("CreateTopics", Topics=topics, timeoutMs=600_000)["Topics"])
            assert not any(acls.create(admin, policy(names)))
            eventually(lambda: len(alice.call("Metadata", Topics=None)["Topics"]) == TOPICS, 600, pause=1)
            return {
                "acl_metadata_ms": median_ms(alice, "Metadata", Topics=None),
                "acl_metadata_super_user_ms": median_ms(admin, "Metadata", Topics=None),
                "acl_init_producer_id_ms": median_ms(alice, "InitProducerId", TransactionalId=None),
            }
    finally:
        broker.destroy()


def policy(names):
    """Each topic has a literal ACL and ten prefixed ones of other users. Alice may see all and write to one."""
    own = [Acl(DESCRIBE, TOPIC, "app-", PREFIXED), Acl(WRITE, TOPIC, names[-1])]
    writers = [Acl(WRITE, TOPIC, name, principal=f"User:writer-{number}") for number, name in enumerate(names)]
    readers = [Acl(READ, TOPIC, f"app-{number % APPLICATIONS}.", PREFIXED, f"User:reader-{number}")
               for number in range(ACLS - len(own) - len(writers))]
    return own + writers + readers


def median_ms(wire, api, **fields):
    """The response is not decoded, which would take longer than the request. The first half warms the broker up."""
    seconds = []
    for _ in range(REQUESTS):
        begin = time.perf_counter()
        wire.send(api, **fields)
        wire.read_frame()
        seconds.append(time.perf_counter() - begin)
    return 1000 * statistics.median(seconds[REQUESTS // 2 :])


SCENARIOS = {"acls": many_acls}
