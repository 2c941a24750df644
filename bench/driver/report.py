"""From measured rounds to a Markdown report."""

import statistics
import time

from . import proc
from .targets import CLUSTER, CONSOLE, MIRRORS, PRODUCTION, QUEUES, SINGLE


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
    for system in ("kafka", "baseline", "ottla", "unavoidable"):
        values = _values(rounds, system, key)
        if values:
            parts.append(f"{system} {' '.join(_number(value) for value in values)}")
    return "; ".join(parts)


def markdown(rounds, command, commit):
    """The report. `rounds` is system -> list of measured dicts, one per round and scenario."""
    lines = [
        "# Benchmark",
        "",
        f"{time.strftime('%Y-%m-%d %H:%M UTC', time.gmtime())}, commit {commit}, `{command}`.",
        proc.machine() + ".",
        "",
        "Medians over the rounds, systems alternating in one sitting, a fresh broker for each scenario. Client and broker",
        "share the machine. CPU is the broker's alone, from its CPU clock; memory is resident.",
        "",
        "| what | Ottla | baseline | Kafka 4.3.1 | unavoidable | Ottla / baseline | Ottla / Kafka | Ottla / unavoidable | target | reached |",
        "|---|--:|--:|--:|--:|--:|--:|--:|---|---|",
    ]
    missed = judged = 0
    for target in SINGLE + CLUSTER + PRODUCTION + QUEUES + MIRRORS + CONSOLE:
        ours, baseline, kafka, floor = (median(rounds, system, target.key) for system in ("ottla", "baseline", "kafka", "unavoidable"))
        if ours is None and kafka is None and baseline is None:
            continue
        verdict = target.missed(ours, kafka, floor, baseline)
        judged, missed = judged + (verdict is not None), missed + (verdict is True)
        ratios = [ours / other if ours is not None and other else None for other in (baseline, kafka, floor)]
        cells = " | ".join(map(_number, [ours, baseline, kafka, floor, *ratios]))
        word = {None: "-", True: "**no**", False: "yes"}[verdict]
        unit = f" ({target.unit})" if target.unit else ""
        lines.append(f"| {target.title}{unit} | {cells} | {target.text()} | {word} |")
    if any(_values(rounds, "kafka", target.key) for target in MIRRORS):
        lines += ["", "In the rows of mirrors, Kafka stands for its MirrorMaker 2, with the same source and destination."]
    lines += ["", f"{judged - missed} of {judged} targets reached.", "", "## Rounds", "", "| what | values |", "|---|---|"]
    keys = list(dict.fromkeys(key for rows in rounds.values() for row in rows for key in row))
    lines += [f"| {key} | {_spread(rounds, key)} |" for key in keys]
    return "\n".join(lines) + "\n"
