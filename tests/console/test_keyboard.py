"""The console works without a mouse."""

from playwright.sync_api import expect

from support.actions import found, shows


def tab_to(page, text):
    for _ in range(40):
        page.keyboard.press("Tab")
        if page.evaluate("(document.activeElement.labels?.[0] ?? document.activeElement).innerText").endswith(text):
            assert page.evaluate("getComputedStyle(document.activeElement).outlineStyle") != "none"
            return
    raise AssertionError(f"Tab does not reach {text}")


def enter(page):
    with page.expect_navigation():
        page.keyboard.press("Enter")


def test_a_topic_is_created_from_the_overview(page, data, name):
    page.goto("/")
    tab_to(page, "Topics")
    enter(page)
    page.keyboard.press("Tab")
    expect(page.get_by_text("Skip to the content")).to_be_in_viewport()
    page.keyboard.press("Enter")
    expect(page.locator("main")).to_be_focused()
    tab_to(page, "New topic")
    enter(page)
    tab_to(page, "Name")
    page.keyboard.type(name)
    enter(page)
    assert data.partition_count(name) == 1


def test_records_are_searched_walked_and_opened(page, data, topic):
    data.write(topic, [b"a/b first", b"ab", b"a/b second"])
    page.goto(f"/topics/{topic}")
    page.keyboard.type("/a/b")
    enter(page)
    assert found(page) == ["a/b second", "a/b first"]
    tab_to(page, "a/b second")
    page.keyboard.press("ArrowDown")
    page.keyboard.press("Enter")
    expect(page.locator("details[open] pre")).to_have_text("a/b first")
    page.keyboard.press("ArrowUp")
    expect(page.locator("#rows summary").first).to_be_focused()


def test_escape_stops_a_live_tail(page, topic):
    page.goto(f"/topics/{topic}?from=live")
    shows(page, "Live:")
    page.keyboard.press("Escape")
    shows(page, "Stopped.")
    assert found(page) == []
