"""Records and names are shown as text, and keep their bytes when they are copied or sent."""

from urllib.parse import quote

from playwright.sync_api import expect

from harness import sasl
from harness.quotas import set_quota
from support.actions import follow, found, overflow, shows, submit, submit_in_vain

FIRST = "partition=0&offset=0"
MARKUP = "\"'></textarea></title><img id=planted src=x onerror=alert(1)>&amp;\u202egnp"
AS_SHOWN = MARKUP.replace("\u202e", r"\u202e")


def test_json_text_and_hex_keep_large_integers(open_page, node, data, topic):
    value = '{"id":9007199254740993,"more":[18446744073709551617,1.10,1e400]}'
    data.write(topic, [value.encode()])
    page = open_page(node, permissions=["clipboard-read", "clipboard-write"])
    page.goto(f"/topics/{topic}")
    page.locator("#rows summary").click()
    expect(page.locator("pre .literal")).to_have_text(["9007199254740993", "18446744073709551617", "1.10", "1e400"])
    page.get_by_role("button", name="Copy").click()
    shows(page, "Copied")
    assert page.evaluate("navigator.clipboard.readText()") == value
    page.get_by_role("link", name="Text").click()
    expect(page.locator("pre")).to_have_text(value)
    page.get_by_role("link", name="Hex").click()
    expect(page.locator("pre")).to_contain_text(value.encode()[:16].hex(" "))
    follow(page, "Link")
    expect(page.locator("pre")).to_contain_text(value.encode()[16:32].hex(" "))


def test_a_large_value_is_cut_on_the_page_and_whole_in_the_download(page, data, topic):
    value = bytes(range(256)) * 300
    data.write(topic, [value])
    page.goto(f"/topics/{topic}/record?{FIRST}")
    shows(page, "Only the first 64 KiB")
    with page.expect_download() as download:
        page.get_by_role("link", name="Download").click()
    assert download.value.path().read_bytes() == value


def test_markup_and_bidi_controls_stay_text(page, data, topic):
    raw, quoted = MARKUP.encode(), quote(MARKUP)
    data.write(topic, [(raw, raw, [(raw, raw)])])
    data.commit(MARKUP, topic, [0])
    data.join(MARKUP, topic)
    data.producer(MARKUP).write(topic, "open")
    sasl.set_password(data.wire, MARKUP, "unused")
    set_quota(data.wire, {"client-id": MARKUP}, producer_byte_rate=1000)
    paths = [f"/topics/{topic}{rest}" for rest in ("", f"/record?{FIRST}", f"/resend?{FIRST}", "/traffic")]
    paths += [f"/groups/members?id={quoted}", f"/groups?q={quoted}", "/transactions", "/access"]
    for path in paths:
        page.goto(path)
        shows(page, AS_SHOWN)
        assert page.locator("#planted").count() == 0, path
        assert "\u202e" not in page.inner_text("body") + page.title(), path
    page.goto("/access/quotas")
    shows(page, "<img id=planted")
    page.goto(f"/topics/{topic}/produce?{FIRST}")
    assert page.locator("#planted").count() == 0
    submit(page, "Send")
    assert data.records(topic, isolation_level=0)[-1] == (raw, raw)
    page.goto(f"/access/delete?id={quoted}")
    submit(page, "Delete")
    shows(page, f"Deleted the user {AS_SHOWN}")


def test_long_names_and_values_fit_a_phone(open_page, node, data, name):
    topic = data.create(name.ljust(249, "w"))
    data.write(topic, [(b"w" * 999, b"w" * 999, [(b"w" * 999, b"w" * 999)])])
    data.commit(topic, topic, [0])
    page = open_page(node, viewport={"width": 375, "height": 740})
    page.goto(f"/topics/{topic}")
    page.locator("#rows summary").click()
    shows(page, "Download")
    assert overflow(page) <= 0
    for path in ("/", f"/topics?q={name}", f"/topics/{topic}/delete", f"/groups/show?id={topic}"):
        page.goto(path)
        assert overflow(page) <= 0, path


def test_a_record_is_produced_in_each_format(page, watch, data, name):
    watch.allow_status(400)
    page.goto(f"/topics/{data.create(name, 2)}")
    follow(page, "Produce")
    submit_in_vain(page, "Send", "not JSON", value="{", value_format="JSON, checked")
    submit(page, "Send", key="Zoë", value='{"id":\n9007199254740993}', headers="a=1\na=b=c", partition=1)
    shows(page, "partition 1 at offset 0")
    assert found(page, "key") == ["Zoë"]
    follow(page, "Produce")
    submit(page, "Send", key="00 ff", key_format="Hex", value_format="Null", partition=1)
    first = ("Zoë".encode(), b'{"id":\n9007199254740993}', [("a", b"1"), ("a", b"b=c")])
    assert data.consume(name, 2, partition=1) == [first, (b"\0\xff", None, [])]


def test_a_resent_record_has_the_same_bytes_and_partition(page, data, name):
    headers = [(b"twice", b"\xff\r\n"), (b"twice", None), (b"", b"")]
    data.write(data.create(name, 3), [(b"", bytes(range(256)), headers), (None, None)], 2)
    for offset in (0, 1):
        page.goto(f"/topics/{name}/record?partition=2&offset={offset}")
        follow(page, "Resend")
        shows(page, f"offset {offset} to partition 2")
        assert data.end_offset(name, 2) == 2 + offset
        submit(page, "Resend")
    records = data.consume(name, 4, partition=2)
    assert records[2:] == records[:2] and len(records[2][2]) == 3


def test_editing_keeps_the_bytes_that_were_not_touched(page, data, topic):
    record = (b"\n leading break\t", b"two\r\nlines\xff")
    data.write(topic, [record])
    page.goto(f"/topics/{topic}/record?{FIRST}")
    follow(page, "Edit and send")
    submit(page, "Send")
    assert data.records(topic) == [record, record]
