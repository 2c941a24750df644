"""Draws the bar charts of the manual's page."""

import matplotlib
import matplotlib.figure

from .figures import CHARTS, SYSTEMS
from .results import ROOT, Figure, Results, number

COLORS = {"ottla": "#2b6cb0", "kafka": "#b4bcc6"}
BAR_HEIGHT = 0.38


def draw_all(results: Results) -> None:
    # With a fixed salt and no date, the same figures give the same file.
    matplotlib.rcParams.update({"svg.fonttype": "none", "svg.hashsalt": "ottla", "font.size": 8})
    for name, (title, figures) in CHARTS.items():
        chart = _draw(results, title, figures)
        chart.savefig(ROOT / f"docs/images/{name}.svg", metadata={"Date": None, "Creator": None})


def _draw(results: Results, title: str, figures: list[Figure]) -> matplotlib.figure.Figure:
    chart = matplotlib.figure.Figure(figsize=(4.2, 2.4), layout="constrained")
    axes = chart.subplots()
    for position, (system, color) in enumerate(COLORS.items()):
        for row, figure in enumerate(figures):
            summary = results.summary(figure, system)
            assert summary, "charts show only loads without a fixed rate"
            whiskers = [[summary.median - summary.low], [summary.high - summary.median]]
            middle = row + (position - 0.5) * BAR_HEIGHT
            label = SYSTEMS[system] if row == 0 else None
            bar = axes.barh(middle, summary.median, BAR_HEIGHT, xerr=whiskers, color=color, label=label)
            axes.bar_label(bar, [f"{number(summary.median)} ({summary.range})"], padding=3)
    axes.set_yticks(range(len(figures)), [figure.title for figure in figures])
    axes.invert_yaxis()
    axes.set_xticks([])
    axes.spines[["top", "right", "bottom"]].set_visible(False)
    axes.margins(x=0.5)
    chart.suptitle(title)
    chart.legend(loc="outside lower center", ncols=len(COLORS), frameon=False)
    return chart
