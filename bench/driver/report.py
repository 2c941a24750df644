"""From measured rounds to a Markdown report."""

import statistics
import time

from . import proc
from .targets import ALL_TARGETS, JOBS, MIRRORS

PEERS = {"rabbitmq": "RabbitMQ", "elasticmq": "ElasticMQ"}


def _values(rounds, system, key):
    return [row[key] for row in rounds.get(system, []) if key in row]


def median(rounds, system, key):
    """The median of a number over the rounds, or None."""
    values = _values(rounds, system, key)
    return statistics.median(values) if values else None


def _number(value):
    if value is None:
        return "-"
    if value == 0:
        return "0"
    return f"{value:,.0f}" if abs(value) >= 100 else f"{value:.3g}"


def _spread(rounds, key):
    parts = []
    for system in ("kafka", "rabbitmq", "elasticmq", "baseline", "ottla", "unavoidable"):
        values = _values(rounds, system, key)
        if values:
            parts.append(f"{system} {' '.join(_number(value) for value in values)}")
    return "; ".join(parts)


def markdown(rounds, command, commit):
    """The report. `rounds` is system -> list of measured dicts, one per round and scenario."""
    others = {"baseline": "baseline", "kafka": "Kafka 4.4.0", "unavoidable": "unavoidable"}
    others |= {system: title for system, title in PEERS.items() if system in rounds}
    columns = ["Ottla", *others.values(), *(f"Ottla / {title.split()[0]}" for title in others.values())]
    lines = [
        "# Benchmark",
        "",
        f"{time.strftime('%Y-%m-%d %H:%M UTC', time.gmtime())}, commit {commit}, `{command}`.",
        proc.machine() + ".",
        "",
        "Medians over the rounds, systems alternating in one sitting, a fresh broker for each scenario. Client and broker",
        "share the machine. CPU is the broker's alone, from its CPU clock; memory is resident.",
        "",
        f"| what | {' | '.join(columns)} | target | reached |",
        f"|---|{'--:|' * len(columns)}---|---|",
    ]
    missed = judged = 0
    for target in ALL_TARGETS:
        ours, baseline, kafka, floor = (median(rounds, system, target.key) for system in ("ottla", "baseline", "kafka", "unavoidable"))
        rabbitmq, elasticmq = (median(rounds, system, target.key) for system in PEERS)
        if all(value is None for value in (ours, kafka, baseline, rabbitmq, elasticmq)):
            continue
        verdict = target.missed(ours, kafka, floor, baseline, rabbitmq, elasticmq)
        judged, missed = judged + (verdict is not None), missed + (verdict is True)
        theirs = [median(rounds, system, target.key) for system in others]
        ratios = [ours / other if ours is not None and other else None for other in theirs]
        cells = " | ".join(map(_number, [ours, *theirs, *ratios]))
        word = {None: "-", True: "**no**", False: "yes"}[verdict]
        unit = f" ({target.unit})" if target.unit else ""
        lines.append(f"| {target.title}{unit} | {cells} | {target.text()} | {word} |")
    if any(_values(rounds, "kafka", target.key) for target in MIRRORS):
        lines += ["", "In the rows of mirrors, Kafka stands for its MirrorMaker 2, with the same source and destination."]
    if any(_values(rounds, system, target.key) for system in rounds for target in JOBS):
        lines += ["", "In the rows of jobs, the loads and rounds of a system share one cluster."]
    lines += ["", f"{judged - missed} of {judged} targets reached.", "", "## Rounds", "", "| what | values |", "|---|---|"]
    keys = list(dict.fromkeys(key for rows in rounds.values() for row in rows for key in row))
    lines += [f"| {key} | {_spread(rounds, key)} |" for key in keys]
    return "\n".join(lines) + "\n"
