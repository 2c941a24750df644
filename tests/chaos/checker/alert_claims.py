"""The claim of each alert that the chaos tests can cause: its text, and the condition under which that text is true.

A condition gets the moments that the alert may reflect, and the facts in its text."""

from collections.abc import Callable
from dataclasses import dataclass

from .alert_history import PROBE_TOPIC, Moment, Partition

Facts = dict[str, str]
Condition = Callable[[list[Moment], Facts], bool]

# The probe samples once a second, so it may see only a part of a stall that lasts a second.
SLOW_WRITE = 0.5
QUEUE = "Share group queue of cluster chaos"
TOPICS = r"(?P<topics>(; topic \S+)*)"


@dataclass(frozen=True)
class Claim:
    """`summary` is a regular expression that names the facts. The alert reports events of the last `window` minutes."""

    summary: str
    holds: Condition
    window: float = 0
    # Faults of the clients can raise this alert on a healthy cluster.
    is_about_clients: bool = False


def at_some_moment(holds: Callable[[Moment, Facts], bool]) -> Condition:
    return lambda moments, facts: any(holds(moment, facts) for moment in moments)


def named_topics(facts: Facts) -> set[str]:
    return set(facts["topics"].split("; topic ")[1:])


def partitions_are(state: Callable[[Partition], bool], refuse_writes: bool) -> Condition:
    """The count is exact in a steady state. Otherwise it is between those always and those ever in the state."""

    def holds(moments: list[Moment], facts: Facts) -> bool:
        ever = {one.name: one.topic for moment in moments for one in moment.partitions if state(one)}
        always = set(ever)
        for moment in moments:
            reported = [one for one in moment.partitions if state(one) and one.leader not in moment.unscraped]
            always &= {one.name for one in reported if moment.is_controller_scraped}
        topics = named_topics(facts)
        if not len(always) <= int(facts["count"]) <= len(ever) or not topics <= set(ever.values()):
            return False
        if not refuse_writes:
            return True
        probed = {name for name in always if name.startswith(PROBE_TOPIC)}
        refusing = {name for moment in moments for name in moment.unwritable}
        return probed <= refusing and (bool(topics) or not always)

    return holds


def has_no_controller(moments: list[Moment], facts: Facts) -> bool:
    return facts["count"] == "0" and any(moment.controller is None for moment in moments)


def is_unreachable(moment: Moment, broker: int) -> bool:
    return broker in moment.unscraped or broker in moment.silent


def is_follower_slow(moment: Moment, facts: Facts) -> bool:
    broker = int(facts["broker"])
    if broker in moment.out_of_sync or broker in moment.slow or broker in moment.down:
        return True
    # The writes of a leader that is cut off are slow too, but not because of its followers.
    return moment.slowest_write >= SLOW_WRITE and not moment.cut


def has_restarted(moments: list[Moment], facts: Facts) -> bool:
    broker = int(facts["broker"])
    counts = [moment.starts[broker] for moment in moments if broker in moment.starts]
    return bool(counts) and int(facts["count"]) <= counts[-1] - counts[0]


def is_move_stalled(moment: Moment, facts: Facts) -> bool:
    broker = int(facts["broker"])
    is_target = any(broker in one.adding and broker not in one.isr for one in moment.partitions)
    return is_target and moment.has_fault


def is_zone_at_risk(moment: Moment, facts: Facts) -> bool:
    return moment.has_voters_at_risk if facts["cause"] == "voters" else moment.has_replicas_at_risk


def is_impaired(moment: Moment, _: Facts) -> bool:
    return moment.has_fault or not moment.is_whole


def are_writes_slow(moment: Moment, facts: Facts) -> bool:
    return moment.slowest_write >= SLOW_WRITE or is_impaired(moment, facts)


def are_writes_refused(moments: list[Moment], facts: Facts) -> bool:
    """The errors of transactions can have a cause in a client. All others need a cause in the cluster."""
    if not named_topics(facts) <= {one.topic for moment in moments for one in moment.partitions}:
        return False
    concerns_transactions = any(word in facts["error"] for word in ("PRODUCER", "TXN", "TRANSACTION"))
    return concerns_transactions or any(is_impaired(moment, facts) for moment in moments)


def always(_moments: list[Moment], _facts: Facts) -> bool:
    return True


BROKER, COUNT = r"(?P<broker>\d+) of cluster chaos", r"(?P<count>\d+)"
IS_FULL = at_some_moment(lambda moment, facts: int(facts["broker"]) in moment.full)

CLAIMS = {
    "OttlaClusterDown": Claim(
        "No broker of cluster chaos responds",
        at_some_moment(lambda moment, _: all(is_unreachable(moment, broker) for broker in moment.members)),
    ),
    "OttlaBrokerUnreachable": Claim(
        f"Broker {BROKER} does not answer Prometheus",
        at_some_moment(lambda moment, facts: is_unreachable(moment, int(facts["broker"]))),
    ),
    "OttlaNoController": Claim(f"Cluster chaos has {COUNT} active controllers", has_no_controller),
    "OttlaBrokersFenced": Claim(
        f"Broker {BROKER} is fenced", at_some_moment(lambda moment, facts: int(facts["broker"]) not in moment.unfenced)
    ),
    "OttlaPartitionsOffline": Claim(
        f"{COUNT} partitions of cluster chaos offline{TOPICS}",
        partitions_are(lambda partition: partition.is_offline, refuse_writes=True),
    ),
    "OttlaPartitionsUnderMinIsr": Claim(
        f"{COUNT} partitions of cluster chaos below min.insync.replicas, refusing acks=all{TOPICS}",
        partitions_are(lambda partition: partition.is_under_min_isr, refuse_writes=True),
    ),
    "OttlaPartitionsUnderReplicated": Claim(
        f"{COUNT} partitions of cluster chaos under-replicated{TOPICS}",
        partitions_are(lambda partition: partition.is_under_replicated, refuse_writes=False),
    ),
    # The metric keeps a peak for ten seconds of real time.
    "OttlaFollowerSlow": Claim(
        f"Broker {BROKER} is a slow follower, .+ behind its leaders", at_some_moment(is_follower_slow), 2.5
    ),
    "OttlaBrokerRestarts": Claim(f"Broker {BROKER} restarted {COUNT} times in half an hour", has_restarted, 30),
    "OttlaMoveStalled": Claim(
        f"Broker {BROKER} does not copy the replicas that are moving to it", at_some_moment(is_move_stalled), 5
    ),
    "OttlaZoneLossNotTolerated": Claim(
        r"Cluster chaos would not survive the loss of a zone \((?P<cause>\w+)\)", at_some_moment(is_zone_at_risk)
    ),
    "OttlaDiskFull": Claim(
        r"Log directory .+/disk(?P<broker>\d+)/data of broker (?P=broker) of cluster chaos is full", IS_FULL
    ),
    "OttlaDiskAlmostFull": Claim(rf"Broker {BROKER} has \d(\.\d+)?% of its disk left", IS_FULL),
    "OttlaProduceSlow": Claim(
        "One in a hundred produce requests to cluster chaos takes over .+", at_some_moment(are_writes_slow), 5
    ),
    "OttlaProduceFails": Claim(
        rf"Producers of cluster chaos are refused with (?P<error>\w+){TOPICS}", are_writes_refused, 5, True
    ),
    "OttlaRebalanceStuck": Claim(r"Group \S+ of cluster chaos is stuck in a rebalance", always, 0, True),
    "OttlaQueueStalled": Claim(f"{QUEUE} does not reduce its backlog in chaos-queue", at_some_moment(is_impaired), 5),
    "OttlaQueueStateFails": Claim(
        f"Broker {BROKER} cannot store the state of share groups", at_some_moment(is_impaired), 2
    ),
    "OttlaDeadLettersFail": Claim(
        f"Broker {BROKER} cannot write the dead letters of a share group", at_some_moment(is_impaired), 2
    ),
    "OttlaQueueRecordsGivenUp": Claim(f"{QUEUE} has given up records of chaos-queue", always),
    "OttlaOperatorAway": Claim("No Ottla operator is active", always),
}

# No operator runs, so this alert never ends.
PERMANENT = {"OttlaOperatorAway"}
# The queue's consumers reject some records on purpose.
ROUTINE = {*PERMANENT, "OttlaQueueRecordsGivenUp"}
