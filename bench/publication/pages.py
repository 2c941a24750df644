"""Fills the marked parts of the README and of the manual's page. The text around them is not generated."""

import dataclasses
import re
from pathlib import Path

from . import figures
from .results import ROOT, Figure, Results, Setup, number


def render(results: Results) -> dict[Path, str]:
    """Returns the new text of each page."""
    tables = {
        name: _comparison(results, "Measurement", shown) for name, shown in figures.BESIDE_PEERS.items()
    } | {name: _beside_references(results, shown) for name, shown in figures.BESIDE_REFERENCES.items()}
    parts = {
        ROOT / "README.md": {"headlines": _comparison(results, "One broker", figures.HEADLINES)},
        ROOT / "docs/concepts/performance.md": tables | {"setup": _setups(results)},
    }
    return {path: fill(path.read_text(), contents) for path, contents in parts.items()}


def fill(text: str, contents: dict[str, str]) -> str:
    for name, content in contents.items():
        part = re.search(rf"<!-- bench/publish: {name} -->\n(.*?)<!-- end -->", text, re.DOTALL)
        if not part:
            raise ValueError(f"the page has no part {name}")
        text = f"{text[: part.start(1)]}{content}\n{text[part.end(1) :]}"
    return text


def cell(results: Results, figure: Figure, system: str) -> str:
    if system != "ottla" and not results.has(figure, system):
        return "Not measured"
    summary = results.summary(figure, system)
    if not summary:
        return "Not sustained"
    return f"{number(summary.median)} {figure.unit} ({summary.range})"


def _table(header: list[str], rows: list[list[str]]) -> str:
    lines = [f"| {' | '.join(row)} |" for row in [header, *rows]]
    lines.insert(1, "|---|" + "--:|" * (len(header) - 1))
    return "\n".join(lines)


def _comparison(results: Results, title: str, shown: list[Figure]) -> str:
    systems = [system for system in figures.SYSTEMS if any(results.has(figure, system) for figure in shown)]
    rows = [[figure.title, *(cell(results, figure, system) for system in systems)] for figure in shown]
    return _table([title, *(figures.SYSTEMS[system] for system in systems)], rows)


def _beside_references(results: Results, shown: list[figures.Compared]) -> str:
    rows = []
    for figure, reference in shown:
        comparison = ""
        if reference:
            other = dataclasses.replace(figure, key=reference.key)
            comparison = f"{cell(results, other, reference.system)} {reference.title}"
        rows.append([figure.title, cell(results, figure, "ottla"), comparison])
    return _table(["Measurement", "Ottla", "For comparison"], rows)


def _setups(results: Results) -> str:
    tables = figures.BESIDE_PEERS | {
        name: [figure for figure, _ in shown] for name, shown in figures.BESIDE_REFERENCES.items()
    }
    sections: dict[Setup, list[str]] = {}
    for title, names in figures.SECTIONS.items():
        setup = results.setup_of(figure for name in names for figure in tables[name])
        sections.setdefault(setup, []).append(title)
    rows = ["| Sections | Programs | Machine | Measured |", "|---|---|---|---|"]
    for setup, titles in sections.items():
        date = max(run.date for run in results.runs.values() if run.setup == setup)
        machine = f"{setup.cores} cores, {setup.machine}"
        rows.append(f"| {'; '.join(titles)} | {setup.program}; {setup.peers} | {machine} | {date} |")
    return "\n".join(rows)
