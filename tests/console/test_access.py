"""Changes of users, ACLs and quotas."""

from playwright.sync_api import expect

from harness import acls, quotas
from harness.acls import PREFIXED, READ, TOPIC, Acl
from harness.waiting import eventually
from support.actions import follow, shows, submit
from support.nodes import PATIENCE


def test_a_user_is_created_given_a_new_password_and_deleted(shop_page, cluster, name):
    page = shop_page
    page.goto("/access")
    follow(page, "New user")
    submit(page, "Create", name=name, password=" first one ")
    eventually(lambda: cluster.accepts(name, " first one "), PATIENCE)
    page.goto(f"/access?q={name}")
    follow(page, "Set password")
    submit(page, "Set password", password="second")
    eventually(lambda: cluster.accepts(name, "second"), PATIENCE)
    page.goto(f"/access?q={name}")
    follow(page, "Delete")
    shows(page, f"{name} can no longer log in")
    assert cluster.accepts(name, "second")
    submit(page, "Delete")
    eventually(lambda: not cluster.accepts(name, "second"), PATIENCE)


def test_an_acl_is_added_explained_and_removed(shop_page, shop, name):
    page, added = shop_page, Acl(READ, TOPIC, "legacy.", PREFIXED, f"User:{name}")
    before = acls.describe(shop.data.wire)
    page.goto("/access/acls/add")
    page.get_by_label("The resource is a prefix").check()
    submit(page, "Preview", user=name, resource="legacy.", operation="Read")
    shows(page, "This adds")
    assert acls.describe(shop.data.wire) == before
    submit(page, "Add")
    shows(page, f"User:{name}")
    eventually(lambda: acls.describe(shop.data.wire) == before | {added}, PATIENCE)
    follow(page, "Check")
    submit(page, "Check", user=name, resource="legacy.returns")
    expect(page.locator("tr:has(.badge.good) td:first-child")).to_have_text(["Read", "Describe"])
    page.goto(f"/access/acls?q={name}")
    follow(page, "Remove")
    shows(page, "fail at once")
    submit(page, "Remove")
    eventually(lambda: acls.describe(shop.data.wire) == before, PATIENCE)


def test_a_quota_is_set_and_changed(shop_page, shop, name):
    def limits():
        return quotas.describe(shop.data.wire)[frozenset({("user", name), ("client-id", None)})]

    page = shop_page
    page.goto("/access/quotas/set")
    submit(page, "Save", user=name, client_id="<default>", producer_byte_rate=1000, request_percentage=12.5)
    eventually(lambda: limits() == {"producer_byte_rate": 1000, "request_percentage": 12.5}, PATIENCE)
    page.goto(f"/access/quotas?q={name}")
    follow(page, "Change")
    submit(page, "Save", producer_byte_rate="")
    eventually(lambda: limits() == {"request_percentage": 12.5}, PATIENCE)
