"""Calls bench/run for each group of published scenarios, always with the same binary."""

import datetime
import hashlib
import json
import os
import platform
import re
import subprocess
import sys
from pathlib import Path

from .results import MIN_ROUNDS, ROOT, Results, Rounds, Run, Setup

SCRATCH = ROOT / "bench/results/publication"
# The arguments of bench/run, by the name that figures refer to.
RUNS = {
    "start": "--only start",
    "throughput": "--only throughput tls --gigabytes 2 --tls-connections 100 --no-unavoidable",
    "latency": "--only latency --latency-seconds 20 --no-unavoidable",
    "replication": "--only cluster-throughput",
    # Three JVMs on few cores take minutes to compile their code, so their cluster is warmed up once.
    "light": "--only live services --rate-scale 0.2 --reuse-clusters --jvm-warmup-seconds 240 --no-unavoidable",
    "failover": "--only kill-leader cluster-restart --systems ottla",
    "queues": "--only jobs-acks jobs-order jobs-workers --seconds 4",
    "sqs": "--only sqs",
    "small": "--only services --systems ottla --seconds 5",
    "disks": "--only backfill-tls live-copy live-plain-reads --systems ottla --seconds 5",
    "mirror": "--only mirror-copy --systems ottla",
    "fairness": "--only cluster-fairness --systems ottla",
    "durable": "--only durable --systems ottla --seconds 5",
    "durable-light": "--only durable --durable-loads dense services stream large --rate-scale 0.2 --seconds 5"
    " --reuse-clusters --jvm-warmup-seconds 240",
    "durable-peak": "--only durable-peak",
    "growth": "--only growth",
    "backup": "--only tiered-backup-restore tiered-backup-undelete tiered-backup-live --systems ottla --seconds 4",
    "tiered": "--only tiered-live tiered-consumer --systems ottla",
    "tiered-light": "--only tiered-live --systems ottla --tiered-scale 0.25",
    "tiered-costs": "--only tiered-replace tiered-requests --systems ottla --tiered-scale 0.25",
}


def measure(only: list[str] | None, resume: bool) -> Results:
    """With `only`, the other runs are the stored ones."""
    if os.geteuid() != 0:
        sys.exit("bench/publish: the scenarios with slow volumes need root")
    SCRATCH.mkdir(parents=True, exist_ok=True)
    binary = _binary()
    build = _output(binary, "--version").removeprefix("ottla ")
    version, commit = build.removesuffix(")").split(" (")
    program = f"Ottla at commit {commit}" if "OTTLA_BIN" in os.environ else f"Ottla {version}, as its static binary"
    setup = Setup(program, _machine(), len(os.sched_getaffinity(0)), _peers())
    runs = Results.load().runs if only else {}
    for name in only or RUNS:
        rounds = _run(binary, RUNS[name], resume)
        runs[name] = Run(build, datetime.date.today().isoformat(), setup, rounds)
    return Results(runs)


def _output(*command: str | Path) -> str:
    return subprocess.check_output(command, text=True).strip()


def _binary() -> Path:
    if given := os.environ.get("OTTLA_BIN"):
        return Path(given).resolve()
    subprocess.run([ROOT / "packaging/build", SCRATCH / "programs"], check=True)
    return SCRATCH / "programs/ottla"


def _run(binary: Path, arguments: str, resume: bool) -> Rounds:
    digest = hashlib.sha256(binary.read_bytes() + arguments.encode()).hexdigest()
    output = SCRATCH / f"{digest[:16]}.json"
    if not (resume and output.exists()):
        output.unlink(missing_ok=True)
        command = [str(ROOT / "bench/run"), *arguments.split(), f"--rounds={MIN_ROUNDS}", f"--json={output}"]
        done = subprocess.run(command, env=os.environ | {"OTTLA_BIN": str(binary)}, stdout=subprocess.DEVNULL)
        if done.returncode != 0:
            sys.exit(f"bench/publish: `bench/run {arguments}` failed; correct the cause, and continue with --resume")
    rounds: Rounds = {}
    for system, measurements in json.loads(output.read_text()).items():
        for measurement in measurements:
            for key, value in measurement.items():
                rounds.setdefault(system, {}).setdefault(key, []).append(float(f"{value:.4g}"))
    return rounds


def _machine() -> str:
    model = re.search(r"model name\s*: (.*)", Path("/proc/cpuinfo").read_text())
    gigabytes = os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE") / 1e9
    kernel = ".".join(platform.release().split(".")[:2])
    return f"{model[1] if model else platform.machine()}, {gigabytes:.0f} GB of memory, Linux {kernel}"


def _peers() -> str:
    java = _output("java", "--version").split()[1]
    return f"Apache Kafka 4.4.0 and ElasticMQ 1.7.1 on Java {java}, and RabbitMQ 4.2.5"
