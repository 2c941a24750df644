"""Starts the system's Chromium, and brings a page to a screen."""

import contextlib
import shutil

from playwright.sync_api import expect, sync_playwright

from .nodes import PASSWORD, PATIENCE

ARGUMENTS = ["--disable-gpu", "--no-proxy-server", "--host-resolver-rules=MAP *.test 127.0.0.1"]
# The colour scheme, the width and the height.
LOOKS = {"light": ("light", 1360, 860), "dark": ("dark", 1360, 860), "phone": ("light", 375, 740)}


@contextlib.contextmanager
def launch():
    # The full browser also renders its own toolbars for each test.
    program = shutil.which("chromium-headless-shell") or shutil.which("chromium")
    assert program, "chromium is not installed"
    expect.set_options(timeout=PATIENCE * 500)
    with sync_playwright() as playwright:
        browser = playwright.chromium.launch(executable_path=program, args=ARGUMENTS)
        with contextlib.closing(browser):
            yield browser


def looks(page):
    """Gives the page each look in turn, and yields its name."""
    for name, (scheme, width, height) in LOOKS.items():
        page.emulate_media(color_scheme=scheme)
        page.set_viewport_size({"width": width, "height": height})
        yield name


def log_in(page, user="admin", password=PASSWORD):
    page.get_by_label("User").fill(user)
    page.get_by_label("Password").fill(password)
    with page.expect_navigation():
        page.keyboard.press("Enter")


def show(page, screen):
    assert page.goto(screen.path).status == screen.status, page.inner_text("main")
    if screen.click:
        page.locator(screen.click).first.click()
    expect(page.locator("main")).to_contain_text(screen.text, use_inner_text=True)
    page.wait_for_load_state()
