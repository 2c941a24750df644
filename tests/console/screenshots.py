"""Saves the screens of a running demo as NAME-light.png, NAME-dark.png and NAME-phone.png."""

import argparse
import sys
from pathlib import Path

from playwright.sync_api import Page

from support import chromium
from support.screens import SCREENS


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("url", help="a console of the demo")
    parser.add_argument("directory", type=Path)
    parser.add_argument("screens", nargs="*", default=SCREENS, help=f"by default all: {', '.join(SCREENS)}")
    parser.add_argument("--window", action="store_true", help="save only what fits in the window")
    options = parser.parse_args()

    def save(page: Page, name: str) -> None:
        for look in chromium.looks(page):
            page.screenshot(path=options.directory / f"{name}-{look}.png", full_page=not options.window)

    status = 0
    with chromium.launch() as browser:
        page = browser.new_page(base_url=options.url)
        page.goto("/login")
        save(page, "login")
        chromium.log_in(page)
        for name in options.screens:
            try:
                chromium.show(page, SCREENS[name])
            except AssertionError as error:
                print(f"{name}: {error}", file=sys.stderr)
                status = 1
            save(page, name)
    return status


if __name__ == "__main__":
    sys.exit(main())
