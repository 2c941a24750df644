"""bench/run: rounds of scenarios over the systems, then a report."""

import argparse
import json
import os
import resource
import shlex
import signal
import subprocess
import sys
import time
import traceback
from pathlib import Path

from harness import schema

from . import (acl_scenarios, clusters, console_idle, console_lists, console_schemas, console_search, container_start,
               count_scenarios, durable, growth,
               disk_scenarios, failover_scenarios, far_partition, group_scenarios, job_scenarios, mirror_copy, mirror_promote, mirror_steady,
               move_scenarios, queue_scenarios, rabbitmq, report, restart_scenarios, scenarios, sharing, sqs_scenarios,
               steady_scenarios, tiered_scenarios, tls_scenarios, transaction_scenarios, transaction_throughput)

SCENARIOS = {
    **scenarios.SCENARIOS,
    **group_scenarios.SCENARIOS,
    **transaction_scenarios.SCENARIOS,
    **transaction_throughput.SCENARIOS,
    **tls_scenarios.SCENARIOS,
    **acl_scenarios.SCENARIOS,
}
CLUSTER_SCENARIOS = {**clusters.SCENARIOS, **transaction_scenarios.CLUSTER_SCENARIOS}
PRODUCTION_SCENARIOS = {**steady_scenarios.SCENARIOS, **disk_scenarios.SCENARIOS, **failover_scenarios.SCENARIOS}
ALL = {**SCENARIOS, **CLUSTER_SCENARIOS, **move_scenarios.SCENARIOS, **PRODUCTION_SCENARIOS, **queue_scenarios.SCENARIOS}
ALL |= {"mirror-copy": mirror_copy.run, "mirror-steady": mirror_steady.run, "mirror-promote": mirror_promote.run}
CONSOLE_SCENARIOS = {"console-lists": console_lists.run, "console-search": console_search.run, "console-idle": console_idle.run,
                     "console-schemas": console_schemas.run}
ALL |= CONSOLE_SCENARIOS | restart_scenarios.SCENARIOS | job_scenarios.SCENARIOS
WORK_SCENARIOS = {**count_scenarios.SCENARIOS, "sharing": sharing.run, "far-partition": far_partition.run}
ALL |= WORK_SCENARIOS | {"container-start": container_start.run} | tiered_scenarios.SCENARIOS
ALL |= durable.SCENARIOS | {"growth": growth.run} | sqs_scenarios.SCENARIOS
# The scenarios of the systems that take part in only a few.
PEERS = {"rabbitmq": ("jobs-acks", "sqs-tens"), "elasticmq": ("sqs-single",)}
FLOORS = {**scenarios.FLOORS, **steady_scenarios.FLOORS}
OURS_ALONE = scenarios.OURS_ALONE | clusters.OURS_ALONE | steady_scenarios.OURS_ALONE | set(move_scenarios.SCENARIOS)
OURS_ALONE |= queue_scenarios.OURS_ALONE


def arguments():
    parser = argparse.ArgumentParser(prog="bench/run", description=__doc__)
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--only", nargs="+", choices=sorted([*ALL, *steady_scenarios.LOADS, "sqs", "tiered"]), help="only these scenarios")
    parser.add_argument("--cluster", action="store_true", help="the scenarios of three brokers instead of those of one")
    parser.add_argument("--systems", nargs="+", choices=["kafka", *PEERS, "baseline", "ottla"], help="all that apply by default")
    parser.add_argument("--baseline", type=Path, metavar="PATH", help="another binary of Ottla to compare with")
    parser.add_argument("--seconds", type=float, help="measured in each production load: 10, or 4 if all scenarios are of SQS")
    parser.add_argument("--warmup-seconds", type=float, default=1.0, help="of each production load")
    parser.add_argument("--rate-scale", type=float, default=1.0, help="multiplies the rates of the production loads")
    parser.add_argument("--file-system", choices=["ext4", "xfs", "overlay"], default="ext4", help="of the slow volumes")
    parser.add_argument("--flush-delay-ms", type=float, default=0.0, help="added to each sync in the durable scenarios")
    parser.add_argument("--durable-loads", nargs="+", choices=durable.LOADS, default=durable.LOADS, help="all by default")
    parser.add_argument("--seed", type=int, help="of the inputs of growth; a new one by default")
    parser.add_argument("--quota-cores", type=float, default=0.1, help="of each broker in the scenario throttled")
    parser.add_argument("--down-seconds", type=float, default=5.0, help="between a broker's exit and its start in coordinator-moves")
    parser.add_argument("--scratch-volume", action="store_true", help="steady loads on a loop device, for a quick clean-up")
    parser.add_argument("--reuse-clusters", action="store_true", help="steady loads on one cluster for all rounds of a system")
    parser.add_argument("--json", type=Path, metavar="PATH", help="also write the rounds to this file, unless one fails")
    parser.add_argument("--no-unavoidable", action="store_true", help="skip the lower bounds")
    parser.add_argument("--gigabytes", type=float, default=4.0, help="produced and consumed with 1,000 B")
    parser.add_argument("--cluster-gigabytes", type=float, default=2.0, help="produced to three replicas")
    parser.add_argument("--fill-gigabytes", type=float, default=0.8, help="on each of three brokers before a fourth is filled")
    parser.add_argument("--millions", type=float, default=8.0, help="messages of 100 B")
    parser.add_argument("--compaction-millions", type=float, default=20.0, help="keyed records of 100 B")
    parser.add_argument("--latency-seconds", type=int, default=20)
    parser.add_argument("--jvm-warmup-seconds", type=int, default=75, help="of a steady load, before Kafka or ElasticMQ is measured")
    parser.add_argument("--recovery-gigabytes", type=float, default=5.0)
    parser.add_argument("--commit-seconds", type=int, default=10)
    parser.add_argument("--transaction-producers", type=int, nargs="+", default=[1000, 100], help="a run for each number")
    parser.add_argument("--transaction-warmup-seconds", type=float, default=45.0, help="of the first run; later ones take a tenth")
    parser.add_argument("--transaction-seconds", type=float, default=15.0, help="measured in each run")
    parser.add_argument("--transaction-turns", type=int, default=40, help="of one second for each kind of producer, at least 2")
    parser.add_argument("--transactional-ids", type=int, default=1_000_000, help="created before the restart")
    parser.add_argument("--waiting-messages", type=int, default=1_000_000, help="in the second load of queue-delay and sqs-backlog")
    parser.add_argument("--prefetch", type=int, default=1, help="of each worker in jobs-order and jobs-acks")
    parser.add_argument("--mirror-gigabytes", type=float, default=1.0, help="copied in mirror-copy")
    parser.add_argument("--mirror-partitions", type=int, default=1000, help="promoted, stopped and measured for memory")
    parser.add_argument("--mirror-warmup-seconds", type=float, default=20.0, help="of MirrorMaker 2, once for each scenario")
    parser.add_argument("--console-scale", type=float, default=1.0, help="multiplies the console's topics, groups and records")
    parser.add_argument("--tiered-scale", type=float, default=1.0, help="multiplies the data and the bandwidth of the tiered scenarios")
    parser.add_argument("--tls-connections", type=int, default=5000)
    parser.add_argument("--idle-seconds", type=float, default=5.0)
    parser.add_argument("--kafka-everywhere", action="store_true", help="also the scenarios that are ours alone")
    options = parser.parse_args()
    if "sqs" in (options.only or []):
        options.only = [*(name for name in options.only if name != "sqs"), *sqs_scenarios.SCENARIOS]
    if options.seconds is None:
        is_sqs = options.only and all(name in sqs_scenarios.SCENARIOS for name in options.only)
        options.seconds = sqs_scenarios.SECONDS if is_sqs else 10.0
    if options.transaction_turns < 2:
        parser.error("--transaction-turns must be at least 2, for a standard error")
    if min(options.seconds, options.rate_scale, options.console_scale, options.tiered_scale) <= 0:
        parser.error("--seconds, --rate-scale, --console-scale and --tiered-scale must be positive")
    if options.prefetch < 1:
        parser.error("--prefetch must be at least 1")
    only = options.only or []
    if "console-lists" in only and any(name.startswith("tiered") for name in only):
        parser.error("console-lists has its own Python environment, so run it apart from the tiered scenarios")
    if "tiered" in only:
        only.extend(name for name in tiered_scenarios.SCENARIOS if options.baseline or name != "tiered-off")
        options.only = [name for name in only if name != "tiered"]
        if not options.baseline:
            print("tiered-off is left out, because it needs --baseline", file=sys.stderr)
    options.systems = options.systems or ["kafka", *PEERS, *(["baseline"] if options.baseline else []), "ottla"]
    planned = {system for _, _, system in plan(options)}
    if not planned:
        parser.error("none of these scenarios applies to these systems")
    if "rabbitmq" in planned and not rabbitmq.SERVER.is_file():
        parser.error(f"{rabbitmq.SERVER} is missing: install micromamba, or pass --systems kafka ottla")
    if "baseline" in options.systems or "tiered-off" in only:
        if not (options.baseline and options.baseline.is_file()):
            parser.error("--baseline must name a binary of Ottla")
        os.environ["OTTLA_BENCH_BASELINE"] = str(options.baseline.resolve())
    return options


def plan(options):
    """Lists (round, scenario, system) in measurement order. The systems alternate, and so does the first one."""
    only = dict.fromkeys("steady" if name in steady_scenarios.LOADS else name for name in options.only or [])
    for number in range(options.rounds):
        for name in only or (CLUSTER_SCENARIOS if options.cluster else SCENARIOS):
            systems = options.systems if number % 2 == 0 else options.systems[::-1]
            for system in systems:
                if system == "kafka" and number > 0 and name in scenarios.ONCE:
                    continue
                if system == "kafka" and name in OURS_ALONE and not options.kafka_everywhere:
                    continue
                if system == "kafka" and name in ("mirror-promote", "jobs-order", "jobs-manage", *WORK_SCENARIOS, *sqs_scenarios.SCENARIOS):
                    continue
                if system in PEERS and name not in PEERS[system]:
                    continue
                if system != "ottla" and name in (*CONSOLE_SCENARIOS, *tiered_scenarios.SCENARIOS, "container-start", "growth"):
                    continue
                yield number, name, system


def main():
    """Measures and reports; the exit code is about measuring, not about targets."""
    options = arguments()
    # Mounts and control groups are removed only if the stack unwinds.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    hard = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    resource.setrlimit(resource.RLIMIT_NOFILE, (min(hard, 1 << 20) if hard > 0 else 1 << 20, hard))
    # The first request would otherwise load the schemas during a measurement.
    schema.key_of("Metadata")
    rounds, failures = {}, 0
    floor_follows = [system for system in options.systems if system not in PEERS][-1:]
    for number, name, system in plan(options):
        begin = time.monotonic()
        try:
            if name not in job_scenarios.SCENARIOS:
                job_scenarios.stop_clusters()
            if name not in sqs_scenarios.SCENARIOS:
                sqs_scenarios.stop_peers()
            if name != "steady":
                steady_scenarios.stop_clusters()
            if name != "durable":
                durable.stop_clusters()
            numbers = ALL[name](system, options)
        except Exception:  # noqa: BLE001 one failed measurement must not cost the others
            failures += 1
            print(f"round {number + 1} {name} {system}: FAILED\n{traceback.format_exc()}", file=sys.stderr, flush=True)
            continue
        failures += numbers.pop("failed_loads", 0)
        rounds.setdefault(system, []).append(numbers)
        text = " ".join(f"{key}={value:.4g}" for key, value in numbers.items())
        print(f"round {number + 1} {name} {system} ({time.monotonic() - begin:.0f} s): {text}", file=sys.stderr, flush=True)
        if name in FLOORS and system in floor_follows and not options.no_unavoidable:
            floor = FLOORS[name](options)
            rounds.setdefault("unavoidable", []).append(floor)
            print(f"round {number + 1} {name} unavoidable: {floor}", file=sys.stderr, flush=True)
    commit = subprocess.run(["git", "rev-parse", "--short", "HEAD"], capture_output=True, text=True, check=False).stdout.strip()
    text = report.markdown(rounds, "bench/run " + shlex.join(sys.argv[1:]), commit or "unknown")
    folder = Path(os.environ["OTTLA_BENCH_RESULTS"])
    folder.mkdir(parents=True, exist_ok=True)
    stamp = time.strftime("%Y%m%d-%H%M%S")
    (folder / f"{stamp}.md").write_text(text)
    (folder / f"{stamp}.json").write_text(json.dumps(rounds, indent=1))
    if options.json and not failures:
        options.json.write_text(json.dumps(rounds))
    print(text)
    print(f"Written to {folder / stamp}.md and .json", file=sys.stderr)
    sys.exit(1 if failures else 0)


try:
    main()
finally:
    durable.stop_clusters()
    steady_scenarios.stop_clusters()
    job_scenarios.stop_clusters()
    sqs_scenarios.stop_peers()
