"""Acts on a page as a user does, and reads the result."""

from playwright.sync_api import expect


def follow(page, name, role="link"):
    """Clicks something that loads another page."""
    with page.expect_navigation():
        page.locator("main").get_by_role(role, name=name, exact=True).click()


def fill(page, fields):
    for name, value in fields.items():
        field = page.locator(f"[name={name}]")
        if field.evaluate("it => it.tagName") == "SELECT":
            field.select_option(label=value)
        else:
            field.fill(str(value))


def submit(page, button, **fields):
    fill(page, fields)
    follow(page, button, "button")


def submit_in_vain(page, button, reason, **fields):
    fill(page, fields)
    page.get_by_role("button", name=button, exact=True).click()
    expect(page.locator("form [role=alert]")).to_contain_text(reason)


def shows(page, text):
    expect(page.locator("body")).to_contain_text(text, use_inner_text=True)


def found(page, column="value"):
    """A column of the records, once the search has ended."""
    expect(page.locator("#stop[hidden]")).to_be_attached()
    assert page.text_content("#failure") == ""
    return page.locator(f"#rows summary .{column}").all_text_contents()


def overflow(page):
    return page.evaluate("document.documentElement.scrollWidth - document.documentElement.clientWidth")
