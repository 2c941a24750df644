"""The memory and CPU of a console that nobody opens."""

import argparse
import contextlib
import time
from concurrent.futures import ThreadPoolExecutor

from . import console_broker, proc
from .steady_scenarios import scratch_folder
from .traffic import Numbers, prefixed

# A broker takes a sample every 5 s, but measures the lag of many groups only once a minute.
SAMPLE_SECONDS, LAG_SECONDS = 5, 60
SETUPS, STATES = ("empty", "full"), ("on", "off")


def _rest(pids: dict[str, int], seconds: float) -> Numbers:
    with contextlib.ExitStack() as stack:
        costs = {name: stack.enter_context(proc.Cost(pid)) for name, pid in pids.items()}
        time.sleep(seconds)
    out: Numbers = {}
    for name, cost in costs.items():
        memory = {"mb": proc.memory(pids[name])[0], "anonymous_mb": proc.anonymous_memory(pids[name])}
        out |= prefixed(name, {**memory, "cpu_pct": 100 * cost.cpu / cost.seconds})
    return out


def run(system: str, options: argparse.Namespace) -> Numbers:
    """The four brokers rest at the same time, so that the machine's noise affects all alike."""
    topics, groups = console_broker.names(options)
    with scratch_folder(system, options) as folder, contextlib.ExitStack() as stack:
        consoles = {
            name: stack.enter_context(console_broker.running(folder / name, enabled=name.endswith("_on")))
            for name in (f"{setup}_{state}" for setup in SETUPS for state in STATES)
        }
        # The brokers are filled together, so that their delayed work falls into the same period.
        with ThreadPoolExecutor() as pool:
            list(pool.map(lambda it: console_broker.populate(consoles[f"full_{it}"].broker, topics, groups), STATES))
        time.sleep(options.idle_seconds)
        seconds = max(SAMPLE_SECONDS, LAG_SECONDS * min(1, options.console_scale))
        out = _rest({name: console.broker.pid for name, console in consoles.items()}, seconds)
        assert "No topics yet" in consoles["empty_on"].read("/topics")
        assert groups[0] in consoles["full_on"].read("/groups")
    for setup in SETUPS:
        for key in ("mb", "anonymous_mb", "cpu_pct"):
            out[f"{setup}_extra_{key}"] = out[f"{setup}_on_{key}"] - out[f"{setup}_off_{key}"]
    return prefixed("console-idle", out)
