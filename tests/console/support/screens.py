"""Every screen of the console, with a text that it shows for the shop."""

from typing import NamedTuple


class Screen(NamedTuple):
    path: str
    text: str
    # A selector, of which the first match leads from `path` to the screen.
    click: str = ""
    status: int = 200


RECORD = "partition=0&offset=3"
SUBJECT = "preview=on&user=support&type=Topic&resource=payments"
SCREENS = {
    "overview": Screen("/", "Busiest topics"),
    "topics": Screen("/topics", "legacy.invoices"),
    "topics-no-match": Screen("/topics?q=zebra", "Nothing matches"),
    "topic-new": Screen("/new-topic", "Replicas"),
    "topic-missing": Screen("/topics/missing", "Not found", status=404),
    "records": Screen("/topics/orders", "50 records"),
    "records-open": Screen("/topics/orders", "Download", "#rows summary"),
    "records-search": Screen("/topics/payments?q=declined+header.source=web", "Searched"),
    "records-no-match": Screen("/topics/refunds?q=zebra", "No record matches"),
    "records-live": Screen("/topics/orders?from=live", "Live:"),
    "records-held-back": Screen("/topics/ledger", "An open transaction"),
    "record": Screen(f"/topics/orders/record?{RECORD}", "currency"),
    "record-hex": Screen(f"/topics/orders/record?{RECORD}&view=hex", "7b 22"),
    "produce": Screen(f"/topics/orders/produce?{RECORD}", "Headers"),
    "resend": Screen(f"/topics/orders/resend?{RECORD}", "offset 3"),
    "topic-traffic": Screen("/topics/orders/traffic", "billing"),
    "topic-partitions": Screen("/topics/orders/partitions", "eu-west-1c"),
    "topic-settings": Screen("/topics/orders/settings", "30 days"),
    "topic-setting": Screen("/topics/orders/setting?key=retention.ms&value=86400000&preview=on", "1 day"),
    "topic-grow": Screen("/topics/orders/grow", "6 partitions"),
    "topic-empty": Screen("/topics/orders/empty", "cannot be undone"),
    "topic-delete": Screen("/topics/orders/delete", "billing"),
    "groups": Screen("/groups", "warehouse-export"),
    "group": Screen("/groups/show?id=analytics", "page-views"),
    "group-stopped": Screen("/groups/show?id=warehouse-export", "No consumers"),
    "group-members": Screen("/groups/members?id=billing", "billing-1"),
    "group-reset": Screen("/groups/reset?id=warehouse-export&to=earliest&preview=on", "28 records"),
    "group-delete": Screen("/groups/delete?id=warehouse-export", "3 partitions"),
    "queue": Screen("/groups/show?id=mailers", "Backoff"),
    "queue-pause": Screen("/groups/pause?id=mailers&paused=true", "no further jobs"),
    "queue-limit": Screen("/groups/limit?id=mailers", "Jobs in flight"),
    "queue-filter": Screen("/groups/filter?id=mailers&filter=type%3Demail&preview=on", "The filter changes"),
    "dead-jobs": Screen("/groups/jobs?id=mailers&state=dead", "Offset rejected"),
    "retry": Screen("/groups/retry?id=mailers", "4 jobs"),
    "brokers": Screen("/brokers", "product-images"),
    "balance": Screen("/balance?by=size", "Balance"),
    "broker": Screen("/brokers/2", "eu-west-1b"),
    "mirrors": Screen("/mirrors", "old-datacenter"),
    "mirror": Screen("/mirrors/show?id=old-datacenter", "legacy.returns"),
    "transactions": Screen("/transactions", "ledger-writer"),
    "transaction-abort": Screen("/transactions/terminate?id=ledger-writer", "ledger-0"),
    "users": Screen("/access", "checkout"),
    "user-new": Screen("/access/password", "New user"),
    "user-delete": Screen("/access/delete?id=support", "can no longer log in"),
    "acls": Screen("/access/acls", "User:billing"),
    "acl-add": Screen(f"/access/acls/add?{SUBJECT}&permission=Deny&operation=Write", "This adds"),
    "acl-remove": Screen("/access/acls", "This removes", "a:text-is('Remove')"),
    "access-check": Screen(f"/access/check?{SUBJECT}", "Denied"),
    "quotas": Screen("/access/quotas", "5,000,000"),
    "quota-set": Screen("/access/quotas/set", "Client id"),
}
