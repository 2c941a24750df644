"""Scenarios of transactions: many producers that commit often, and loading many ids."""

import contextlib
import functools
import struct
import time

from harness import schema
from harness.waiting import eventually

from . import clusters, proc, systems
from .scenarios import make_topic, running

STATE_TOPIC, STATE_PARTITIONS = "__transaction_state", 50
# The harness gives Kafka's topic one replica, even in a cluster.
REPLICATED = {"transaction.state.log.replication.factor": 3, "transaction.state.log.min.isr": 2}
# Each of three brokers leads as many partitions as the others.
COMMIT_PARTITIONS = 12
# librdkafka pauses fetching for a second whenever its queue is full.
VERIFYING = ["isolation.level=read_committed", "queued.min.messages=10000000", "queued.max.messages.kbytes=2000000"]
CONNECTIONS, PIPELINED, SAMPLED_IDS = 20, 500, 1000
# COORDINATOR_LOAD_IN_PROGRESS, COORDINATOR_NOT_AVAILABLE and NOT_COORDINATOR mean that the coordinator is not ready.
NOT_READY = (14, 15, 16)


def transactions(system, options):
    """Producers that each commit every 100 ms, at one broker."""
    with running(system) as broker:
        for producers in options.transaction_producers:
            make_topic(broker, f"t{producers}", COMMIT_PARTITIONS)
        return _commit_runs("txn", broker.bootstrap, [broker.pid], options)


def cluster_transactions(system, options):
    """Producers that each commit every 100 ms, with three replicas of the records and of the transactions' state."""
    with clusters.running(system, REPLICATED) as cluster:
        for producers in options.transaction_producers:
            cluster.create(f"t{producers}", COMMIT_PARTITIONS)
        out = _commit_runs("cluster_txn", cluster.brokers[1].bootstrap, clusters.pids(cluster), options)
        assert all(len(row["ReplicaNodes"]) == 3 for row in cluster.partitions(STATE_TOPIC).values())
        return out


def _commit_runs(prefix, address, pids, options):
    """The first run warms up the JVM, so the later ones need only a short warm-up of their connections."""
    out, warmup = {}, options.transaction_warmup_seconds
    for producers in options.transaction_producers:
        numbers = _commit_run(address, pids, producers, warmup, options.transaction_seconds)
        out |= {f"{prefix}_{producers}_{key}": value for key, value in numbers.items()}
        warmup = options.transaction_warmup_seconds / 10
    return out


def _commit_run(address, pids, producers, warmup, seconds):
    """Fails unless a read_committed consumer then sees exactly the records of the committed transactions."""
    topic = f"t{producers}"
    with systems.started("OTTLA_BENCH_TRANSACTIONS", *address.split(":"), topic, producers, warmup, seconds) as clients:
        systems.next_report(clients)
        with proc.Cost(*pids) as cost:
            measured = systems.next_report(clients)
        committed = systems.next_report(clients)
    errors = committed.pop("errors")
    read = systems.load("digest", address, topic, COMMIT_PARTITIONS, *VERIFYING)
    assert read == committed, f"committed {committed}, but read {read}"
    return {
        "commits_per_s": measured["commits"] / measured["seconds"],
        "cpu_s": cost.cpu,
        "commits_per_cpu_s": measured["commits"] / cost.cpu,
        **{key: value for key, value in measured.items() if key.endswith("_us")},
        "errors": errors,
        "retries": measured["retries"],
        "steal_s": cost.steal,
        "client_cpu_s": measured["client_cpu_s"],
    }


def transaction_load(system, options):
    """kill -9 with many transactional ids; seconds until each partition of __transaction_state answers again."""
    names = [f"bench-{number:010}" for number in range(options.transactional_ids)]
    with running(system) as broker:
        producer_ids = _create_ids(broker, names)
        before, _ = proc.memory(broker.pid)
        # The newest ids are the last that a coordinator loads.
        probes = list({_state_partition(name): name for name in names[-SAMPLED_IDS:]}.values())
        assert len(probes) == STATE_PARTITIONS, "the ids do not cover all partitions"
        broker.kill()
        begin = time.monotonic()
        systems.start_and_time(broker)
        with broker.wire(timeout=300) as wire:
            eventually(lambda: not any(row["ErrorCode"] in NOT_READY for row in _describe(wire, probes)), 300, 0.02)
            seconds = time.monotonic() - begin
            resident, _ = proc.memory(broker.pid)
            found = _describe(wire, sorted({*probes, *names[:: max(1, len(names) // SAMPLED_IDS)]}))
        lost = sum(row["ErrorCode"] != 0 or row["ProducerId"] != producer_ids[row["TransactionalId"]] for row in found)
        return {"txn_ids_load_s": seconds, "txn_ids_mb": resident, "txn_ids_before_kill_mb": before, "txn_ids_lost": lost}


def _state_partition(name):
    """Kafka takes the absolute value of Java's String.hashCode, and 0 for the lowest integer."""
    unsigned = functools.reduce(lambda total, char: 31 * total + ord(char), name, 0) & 0xFFFFFFFF
    return (min(unsigned, (1 << 32) - unsigned) & 0x7FFFFFFF) % STATE_PARTITIONS


def _describe(wire, names):
    return wire.call("DescribeTransactions", {"TransactionalIds": names}, 0)["TransactionStates"]


def _create_ids(broker, names, timeout=900):
    """Pipelines InitProducerId for names of equal length; returns the producer id of each.

    Requests and responses have a fixed layout here, because the harness's codec would take longer than the broker."""
    body = {"TransactionalId": names[0], "TransactionTimeoutMs": 60_000}
    request = schema.encode_request(schema.key_of("InitProducerId"), 1, body, 0)
    head, tail = (struct.pack(">i", len(request)) + request).split(names[0].encode())
    # The fields are the error code and the producer id.
    response = struct.Struct(">12xhq2x")
    producer_ids, pending, end = {}, names[::-1], time.monotonic() + timeout
    with contextlib.ExitStack() as stack:
        wires = [stack.enter_context(broker.wire(timeout=300)) for _ in range(CONNECTIONS)]
        eventually(lambda: wires[0].call("FindCoordinator", {"Key": names[0], "KeyType": 1}, 2)["ErrorCode"] == 0, 120)
        while pending:
            assert time.monotonic() < end, f"{len(pending)} transactional ids are missing after {timeout} s"
            chunks = [[pending.pop() for _ in range(min(PIPELINED, len(pending)))] for _ in wires]
            for wire, chunk in zip(wires, chunks):
                wire.send_raw(b"".join(head + name.encode() + tail for name in chunk))
            for wire, chunk in zip(wires, chunks):
                for name, (error, producer_id) in zip(chunk, response.iter_unpack(wire.read_exactly(response.size * len(chunk)))):
                    if error in NOT_READY:
                        pending.append(name)
                    else:
                        assert error == 0, f"InitProducerId for {name}: error code {error}"
                        producer_ids[name] = producer_id
    return producer_ids


SCENARIOS = {"transactions": transactions, "transaction-load": transaction_load}
CLUSTER_SCENARIOS = {"cluster-transactions": cluster_transactions}
