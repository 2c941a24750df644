"""The scenarios of three brokers: each takes a system's name, starts a fresh cluster, and returns numbers by name."""

import contextlib
import functools
import statistics
import struct
import time

from harness import batches, schema
from harness.cluster import Cluster
from harness.memory import Limited, flood
from harness.waiting import eventually
from harness.wire import Wire, create_topic
from ledger import LedgerProducer, verify

from . import proc, systems
from .scenarios import WARMUP_RECORDS, produce_in_slices, warmup_seconds

PARTITIONS = 6
# Beyond this the brokers have their own defaults.
SETTINGS = {"min.insync.replicas": 2, "broker.session.timeout.ms": 9000, "replica.lag.time.max.ms": 30000}


@contextlib.contextmanager
def running(system, settings=None):
    """Yields three running brokers and destroys them afterwards."""
    cluster = new(system, settings)
    with cluster:
        yield cluster


def new(system, settings=None, folder=None):
    """Three brokers that are not started yet."""
    kind, folder = systems.KINDS[system], folder or systems.new_folder(system)

    def make(shared, node_id):
        return kind({**shared, "log.retention.check.interval.ms": 300_000}, folder=f"{folder}/{node_id}", node_id=node_id)

    return Cluster(3, {**SETTINGS, **(settings or {})}, make)


def pids(cluster):
    return [broker.pid for broker in cluster.brokers.values() if broker.is_running]


def memory(cluster):
    """Resident megabytes of all brokers together."""
    return sum(proc.memory(pid)[0] for pid in pids(cluster))


def start(system, options):
    """From nothing to the first acknowledged record; memory of three idle brokers."""
    cluster = new(system)
    begin = time.monotonic()
    try:
        for broker in cluster.brokers.values():
            broker.launch()
        first = next(iter(cluster.brokers.values()))
        eventually(lambda: _create(first, "t"), 120, 0.002)
        made = systems.load("produce", cluster.bootstrap, "t", 1, 100, 1, "acks=-1", "linger.ms=0", "retry.backoff.ms=5")
        seconds = time.monotonic() - begin
        assert made["failed"] == 0
        time.sleep(options.idle_seconds)
        idle = memory(cluster)
        with proc.Cost(*pids(cluster)) as cost:
            time.sleep(5)
        return {
            "cluster_from_nothing_s": seconds,
            "cluster_idle_mb": idle,
            "cluster_idle_cpu_pct": 100 * cost.cpu / cost.seconds,
        }
    finally:
        cluster.destroy()


def _create(broker, topic):
    with broker.wire(timeout=5) as wire:
        return create_topic(wire, topic, 1, None, 3)["ErrorCode"] == 0


def throughput(system, options):
    """Produce 1,000 B with acks=all, three replicas, 6 partitions; memory after it."""
    count = int(options.cluster_gigabytes * 1e6)
    tuning = ["acks=-1", "linger.ms=5", "batch.size=1000000", "queue.buffering.max.messages=1000000"]
    with running(system) as cluster:
        cluster.create("warm", PARTITIONS)
        cluster.create("t", PARTITIONS)
        systems.load("produce", cluster.bootstrap, "warm", PARTITIONS, 1000, min(count, WARMUP_RECORDS), *tuning)
        made = produce_in_slices(cluster.bootstrap, PARTITIONS, count, tuning, pids(cluster), copies=3)
        return {
            **{f"cluster_{key}": value for key, value in made.items()},
            "cluster_after_mb": memory(cluster),
        }


def latency(system, options):
    """Acknowledgements at 1,000 messages a second with linger 0 and acks=all."""
    tuning = ["acks=-1", "linger.ms=0", "socket.nagle.disable=true"]
    with running(system) as cluster:
        cluster.create("t", PARTITIONS)
        systems.load("latency", cluster.bootstrap, "t", PARTITIONS, 1000, 1000, warmup_seconds(system, options), *tuning)
        with proc.Cost(*pids(cluster)) as cost:
            seen = systems.load("latency", cluster.bootstrap, "t", PARTITIONS, 1000, 1000, options.latency_seconds, *tuning)
        return {
            "cluster_latency_p50_us": seen["p50_us"],
            "cluster_latency_p99_us": seen["p99_us"],
            "cluster_latency_p999_us": seen["p999_us"],
            "cluster_latency_cpu_pct": 100 * cost.cpu / seen["seconds"],
        }


def _under_load(cluster):
    cluster.create("t", PARTITIONS)
    ledger = LedgerProducer(cluster.bootstrap, "t", PARTITIONS, size=1000, acks="all", pause=0.001).start()
    eventually(lambda: ledger.acknowledged_count > 2000, 60)
    ledger.longest_gap = dict.fromkeys(ledger.longest_gap, 0.0)
    return ledger


def _wait_more(ledger):
    before = {index: len(numbers) for index, numbers in ledger.acknowledged.items()}
    eventually(lambda: all(len(ledger.acknowledged[index]) > before[index] + 100 for index in before), 120)


def kill(system, options):
    """kill -9 of a leader under load: the longest pause of a partition it led, records lost."""
    with running(system) as cluster:
        ledger = _under_load(cluster)
        victim = cluster.leader("t", 0)
        led = [index for index, row in cluster.partitions("t").items() if row["LeaderId"] == victim]
        cluster.brokers[victim].kill()
        _wait_more(ledger)
        gap = max(ledger.longest_gap[index] for index in led)
        left = ledger.finish(120)
        verdict = verify(cluster.to_leaders("t"), ledger)
        lost = len(verdict.lost) + len(verdict.duplicates) + len(verdict.out_of_order)
        return {"cluster_kill_gap_s": gap, "cluster_kill_lost": lost, "cluster_kill_failed": len(ledger.failed) + left}


def restart(system, options):
    """A controlled restart of each broker in turn under load: the longest pause, failed sends."""
    with running(system) as cluster:
        ledger = _under_load(cluster)
        for broker in cluster.brokers.values():
            broker.stop()
            broker.restart()
            eventually(lambda: cluster.is_whole("t"), 120)
            _wait_more(ledger)
        left = ledger.finish(120)
        clean = verify(cluster.to_leaders("t"), ledger).is_clean
        return {
            "cluster_restart_gap_ms": 1000 * max(ledger.longest_gap.values()),
            "cluster_restart_failed": len(ledger.failed) + left + (0 if clean else 1),
        }


def topics(system, options):
    """Create 1,000 topics of 3 partitions and 3 replicas with one request, until each partition answers."""
    with running(system) as cluster:
        names = [f"many-{index}" for index in range(1000)]
        begin = time.monotonic()
        with cluster.anyone() as wire:
            _create_all(wire, names, 3)
        answered = time.monotonic() - begin
        _wait_answers(cluster, names)
        return {"cluster_create_1000_s": time.monotonic() - begin, "cluster_create_1000_answer_s": answered}


def _create_all(wire, names, partitions):
    wire.socket.settimeout(300)
    rows = [{"Name": name, "NumPartitions": partitions, "ReplicationFactor": 3} for name in names]
    answer = wire.call("CreateTopics", {"Topics": rows, "timeoutMs": 300_000}, 7)
    assert not any(item["ErrorCode"] for item in answer["Topics"]), answer["Topics"][:3]


def _wait_answers(cluster, names, without=(), timeout=300):
    """Waits until the leader of each partition answers for it; brokers in `without` must lead none."""
    end = time.monotonic() + timeout
    waiting = set(names)
    while waiting:
        with cluster.anyone() as wire:
            asked = [{"Name": name} for name in sorted(waiting)]
            answer = wire.call("Metadata", Topics=asked, AllowAutoTopicCreation=False)["Topics"]
        led = {}
        for topic in answer:
            if topic["ErrorCode"] == 0 and all(row["LeaderId"] not in (-1, *without) for row in topic["Partitions"]):
                for row in topic["Partitions"]:
                    led.setdefault(row["LeaderId"], {}).setdefault(topic["Name"], []).append(row["PartitionIndex"])
        bad = {topic["Name"] for topic in answer} - {name for rows in led.values() for name in rows}
        for leader, rows in led.items():
            bad |= _not_answering(cluster.brokers[leader], rows)
        waiting &= bad
        assert time.monotonic() < end, f"{len(waiting)} topics do not answer"


def _not_answering(broker, rows):
    body = {
        "ReplicaId": -1,
        "Topics": [
            {"Name": name, "Partitions": [{"PartitionIndex": index, "Timestamp": -1} for index in indexes]}
            for name, indexes in rows.items()
        ],
    }
    with broker.wire(timeout=60) as wire:
        answer = wire.call("ListOffsets", body, 7)["Topics"]
    # A new leader returns OFFSET_NOT_AVAILABLE until its high watermark has caught up.
    return {topic["Name"] for topic in answer if any(item["ErrorCode"] not in (0, 78) for item in topic["Partitions"])}


def ten_thousand(system, options):
    """10,000 partitions: creation, memory, idle CPU, and the failover of all that one broker leads."""
    with running(system) as cluster:
        names = [f"many-{index}" for index in range(10)]
        begin = time.monotonic()
        for name in names:
            with cluster.anyone() as wire:
                _create_all(wire, [name], 1000)
        _wait_answers(cluster, names)
        created = time.monotonic() - begin
        eventually(lambda: all(cluster.is_whole(name) for name in names), 120)
        time.sleep(options.idle_seconds)
        with proc.Cost(*pids(cluster)) as cost:
            time.sleep(10)
        out = {
            "cluster_10000_create_s": created,
            "cluster_10000_mb": memory(cluster),
            "cluster_10000_idle_cpu_pct": 100 * cost.cpu / cost.seconds,
        }
        controller = cluster.controller()
        victim = next(number for number in cluster.brokers if number != controller)
        cluster.brokers[victim].kill()
        begin = time.monotonic()
        _wait_answers(cluster, names, (victim,))
        return {**out, "cluster_10000_failover_s": time.monotonic() - begin}


def overload(system, options):
    """Half, twice and five times an eighth of the memory limit in flight at each broker."""
    out = {}

    class Kind(Limited):
        binary = staticmethod((systems.BenchBaseline if system == "baseline" else systems.BenchOttla).binary)

    for megabytes in (128, 512):
        with Cluster(3, SETTINGS, functools.partial(Kind, megabytes=megabytes)) as cluster:
            cluster.create("t", 3)
            flood(cluster, "t", 6, 100)
            rates, results = [], []
            for budgets in (0.5, 2, 5):
                producers, begin = int(3 * budgets * megabytes / 8), time.monotonic()
                sent = flood(cluster, "t", producers, 1920 // producers)
                rates.append(len(sent) / (time.monotonic() - begin))
                results += sent
            elections = sum(row["LeaderEpoch"] for row in cluster.partitions("t").values())
            out[f"overload_{megabytes}_worst_s"] = max(seconds for _, seconds in results)
            out[f"overload_{megabytes}_mb_per_s"] = max(rates)
            out[f"overload_{megabytes}_share"] = min(rates) / max(rates)
            out[f"overload_{megabytes}_faults"] = elections + sum(error != 0 for error, _ in results)
    return out


def fairness(system: str, _: object) -> dict[str, float]:
    """120 producers send batches of 1.9 MB to brokers of 512 MB that sync."""

    class Kind(Limited):
        binary = staticmethod(systems.KINDS[system].binary)

    with Cluster(3, SETTINGS, functools.partial(Kind, megabytes=512)) as cluster:
        cluster.create("t", PARTITIONS, 3, {"max.message.bytes": "2000000"})
        flood(cluster, "t", PARTITIONS, 10)
        results = flood(cluster, "t", 120, 8, 1_900_000)
    assert not any(error for error, _ in results), results
    times = [seconds for _, seconds in results]
    median, slowest = statistics.median(times), max(times)
    return {"fairness_median_s": median, "fairness_slowest_s": slowest, "fairness_ratio": slowest / median}


def create_beside(system, options):
    """The longest pause of a producer while one request creates 10,000 partitions of three replicas."""
    with running(system) as cluster:
        ledger = _under_load(cluster)
        with cluster.anyone() as wire:
            _create_all(wire, ["many"], 10_000)
        # Polling 10,000 partitions from this process would itself pause the producer.
        time.sleep(options.idle_seconds)
        _wait_more(ledger)
        gap = max(ledger.longest_gap.values())
        ledger.finish(120)
        return {"cluster_create_gap_ms": 1000 * gap}


def flush(system, options):
    """One Produce request with a record for each of 1,000 partitions, with and without flush.messages=1."""
    out = {}
    with running(system) as cluster:
        for replicas in (1, 2):
            ids = list(cluster.brokers)[:replicas]
            assignments = [{"PartitionIndex": index, "BrokerIds": ids} for index in range(1000)]
            for mode, configs in (("flush", {"flush.messages": "1"}), ("no_flush", {})):
                topic = f"{mode}_{replicas}"
                cluster.create(topic, -1, -1, {**configs, "min.insync.replicas": str(replicas)}, assignments=assignments)
                time.sleep(options.idle_seconds)
                with cluster.brokers[ids[0]].wire() as wire:
                    times = [_produce_to_all(wire, topic, 1000) for _ in range(41)]
                # The first write to a partition also creates files.
                out[f"{topic}_first_ms"], out[f"{topic}_ms"] = times[0], statistics.median(times[1:])
    return out


def _produce_to_all(wire, topic, partitions):
    """Milliseconds until the response has arrived, without the time to encode and decode."""
    key, records = schema.key_of("Produce"), batches.batch([b"v" * 100])
    data = [{"Index": index, "Records": records} for index in range(partitions)]
    body = {"Acks": -1, "TimeoutMs": 10_000, "TopicData": [{"Name": topic, "PartitionData": data}]}
    request = schema.encode_request(key, 9, body, 0)
    begin = time.monotonic()
    wire.send_raw(struct.pack(">i", len(request)) + request)
    frame = wire.read_frame()
    elapsed = time.monotonic() - begin
    _, response = schema.decode_response(key, 9, frame)
    assert not any(row["ErrorCode"] for row in response["Responses"][0]["PartitionResponses"])
    return 1000 * elapsed


SCENARIOS = {
    "cluster-start": start,
    "cluster-throughput": throughput,
    "cluster-latency": latency,
    "cluster-kill": kill,
    "cluster-restart": restart,
    "cluster-topics": topics,
    "cluster-ten-thousand": ten_thousand,
    "cluster-overload": overload,
    "cluster-fairness": fairness,
    "cluster-create-beside": create_beside,
    "cluster-flush": flush,
}
OURS_ALONE = {"cluster-restart", "cluster-topics", "cluster-ten-thousand", "cluster-overload", "cluster-create-beside", "cluster-flush"}
OURS_ALONE |= {"cluster-fairness"}
