"""The time until Chromium shows the console's lists of many topics and groups."""

import argparse
import contextlib
import shutil
import statistics
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass

from . import console_broker
from .console_broker import PAGE_ROWS, Console
from .steady_scenarios import scratch_folder
from .traffic import Numbers, prefixed

LOADS = 5
# A timer that is set in an animation frame fires after that frame is rendered.
WATCH = """
window.shown = new Promise((resolve, reject) => {
  const look = () => {
    if (document.readyState === "loading" || document.querySelector("#stop:not([hidden])")) {
      return requestAnimationFrame(look);
    }
    const rows = [...document.querySelectorAll("tbody tr, details.record")].map((row) => row.textContent);
    setTimeout(() => resolve([performance.now(), rows]));
  };
  requestAnimationFrame(look);
  setTimeout(() => reject(new Error("The page was not shown within 30 s.")), 30000);
});
"""


@dataclass(frozen=True)
class View:
    """A page must show `rows` rows, with `first` in the first of them."""

    path: str
    rows: int
    first: str


def _views(topics: list[str], groups: list[str]) -> dict[str, View]:
    topic_rows, group_rows = min(PAGE_ROWS, len(topics)), min(PAGE_ROWS, len(groups))
    return {
        "overview": View("/", 5 + min(5, len(groups)), "events-"),
        "topics": View("/topics", topic_rows, topics[0]),
        "sorted": View("/topics?sort=lag&order=descending", topic_rows, topics[-1]),
        "filtered": View(f"/topics?q={topics[-1][:-1]}", 10, topics[-10]),
        "groups": View("/groups", group_rows, groups[0]),
        "topic": View(f"/topics/{topics[-1]}", PAGE_ROWS, "paid"),
    }


@contextlib.contextmanager
def _browser(console: Console) -> Iterator[Callable[[View], float]]:
    """Yields a function that opens a view, and returns the milliseconds from the start of the navigation."""
    # Playwright is installed only for this scenario.
    from playwright.sync_api import sync_playwright

    with sync_playwright() as playwright:
        only_loopback = "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1"
        program = shutil.which("chromium") or shutil.which("chromium-headless-shell")
        page = playwright.chromium.launch(executable_path=program, args=[only_loopback]).new_page()
        page.add_init_script(WATCH)
        # The first page pays for the start of the browser's processes.
        page.goto(f"http://{console.address}/new-topic", wait_until="networkidle")

        def shown_ms(view: View) -> float:
            page.goto(f"http://{console.address}{view.path}")
            elapsed_ms, rows = page.evaluate("window.shown")
            if len(rows) != view.rows or view.first not in rows[0]:
                raise RuntimeError(f"expected {view}, but the page shows: {page.inner_text('body')}")
            return float(elapsed_ms)

        yield shown_ms


def _response_ms(console: Console, view: View) -> float:
    begin = time.monotonic()
    console.read(view.path)
    return 1000 * (time.monotonic() - begin)


def run(system: str, options: argparse.Namespace) -> Numbers:
    topics, groups = console_broker.names(options)
    views = _views(topics, groups)
    out: Numbers = {"topics": len(topics), "groups": len(groups)}
    with scratch_folder(system, options) as folder, console_broker.running(folder) as console:
        console_broker.populate(console.broker, topics, groups)
        with _browser(console) as shown_ms:
            passes = [{name: shown_ms(view) for name, view in views.items()} for _ in range(LOADS)]
        for name, view in views.items():
            out[f"{name}_shown_ms"] = statistics.median(times[name] for times in passes)
            out[f"{name}_slowest_ms"] = max(times[name] for times in passes)
            out[f"{name}_response_ms"] = statistics.median(_response_ms(console, view) for _ in range(LOADS))
    return prefixed("console-lists", out)
