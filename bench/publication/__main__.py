"""Measures all published figures with one build, and writes them into the README and the manual."""

import argparse
import sys

from . import pages
from .measure import RUNS, measure
from .results import ROOT, Results


def main() -> None:
    parser = argparse.ArgumentParser(prog="bench/publish", description=__doc__)
    modes = parser.add_mutually_exclusive_group()
    modes.add_argument("--resume", action="store_true", help="keep the runs that this binary has already finished")
    modes.add_argument("--render", action="store_true", help="only rewrite the tables and charts")
    modes.add_argument("--check", action="store_true", help="only check that the tables show the stored figures")
    parser.add_argument("--only", nargs="+", choices=RUNS, help="measure these runs, and keep the stored others")
    options = parser.parse_args()
    if not (options.render or options.check):
        measure(options.only, options.resume).store()
    elif options.only:
        parser.error("--only selects what to measure, but --render and --check measure nothing")
    results = Results.load()
    for path, text in pages.render(results).items():
        if not options.check:
            path.write_text(text)
        elif path.read_text() != text:
            sys.exit(f"{path.relative_to(ROOT)} is out of date: run bench/publish --render")
    if not options.check:
        # The check must work without Matplotlib.
        from . import charts

        charts.draw_all(results)


main()
