"""The CPU time of each feature through each interface, at a usual size and at ten times that."""

import argparse
import random
import sys
from pathlib import Path

from . import console_broker, systems
from .growth_subjects import SUBJECTS
from .growth_timing import Bench
from .traffic import Numbers, prefixed


def run(system: str, options: argparse.Namespace) -> Numbers:
    seed = options.seed if options.seed is not None else random.getrandbits(32)
    print(f"    growth: --seed {seed}", file=sys.stderr, flush=True)
    out: Numbers = {}
    for subject, usual_size in SUBJECTS.items():
        measured = []
        for size in (usual_size, 10 * usual_size):
            with console_broker.running(Path(systems.new_folder(system)), sqs=True) as console:
                bench = Bench(console, size, random.Random(seed))
                subject(bench)
                measured.append(bench.seconds)
        usual, tenfold = measured
        for name, seconds in tenfold.items():
            out |= {f"{name}_s": seconds, f"{name}_factor": seconds / usual[name]}
            if peer := tenfold.get(f"{name}_kcat"):
                out[f"{name}_to_kcat"] = seconds / peer
    for schema in ("avro", "protobuf"):
        out[f"{schema}_write_to_read"] = out[f"produce_{schema}_s"] / out[f"consume_{schema}_s"]
    out["search_mb_per_s"] = 1000 / out["search_per_gb_s"]
    return prefixed("growth", out)
