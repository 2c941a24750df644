"""Every change of the console, with fields that name something of the shop."""

import html
import json
import re
from pathlib import Path
from urllib.parse import parse_qsl, urlsplit

from .screens import SCREENS

ROUTES = Path(__file__).parents[3] / "broker/console/src/pages/mod.rs"

def plan(topic):
    return json.dumps([[{"topic": topic, "partition": 0}, {"start": 0, "end": 100}]])


CHANGES = {
    "/new-topic": {"name": "unwanted"},
    "/topics/orders/grow": {"partitions": 7},
    "/topics/orders/empty": {"confirmation": "orders", "plan": '{"0": 1}'},
    "/topics/orders/delete": {"confirmation": "orders"},
    "/topics/orders/setting": {"key": "retention.ms", "value": "1ms"},
    "/topics/orders/produce": {"value": "unwanted"},
    "/topics/orders/resend": {"partition": 0, "offset": 3},
    "/groups/reset": {"id": "warehouse-export", "plan": '[["shipments",0,7,0]]'},
    "/groups/delete": {"id": "warehouse-export"},
    "/groups/pause": {"id": "mailers", "paused": "true"},
    "/groups/limit": {"id": "mailers", "limit": 1},
    "/groups/filter": {"id": "mailers", "filter": "type=unwanted"},
    **{f"/groups/{name}": {"id": "mailers", "plan": plan("dlq.emails")} for name in ("retry", "discard")},
    **{f"/groups/{name}": {"id": "mailers", "plan": plan("emails")} for name in ("run", "cancel", "purge")},
    "/balance/approve": {"proposal": 1},
    "/transactions/terminate": {"id": "ledger-writer"},
    "/transactions/abort": {"topic": "ledger", "partition": 0, "offset": 40},
    "/access/password": {"id": "support", "password": "unwanted"},
    "/access/delete": {"id": "support"},
    "/access/acls/add": {},
    "/access/acls/remove": {},
    "/access/quotas/set": {"user": "support", "producer_byte_rate": 1},
}


def routes(handler=""):
    """The paths that the source routes to handlers that begin with `handler`."""
    arms = re.findall(rf"^\s*\[(.*)\] => {re.escape(handler)}", ROUTES.read_text(), re.MULTILINE)
    values = {"topic": "orders", "id": "2"}
    paths = (arm.replace("change @ ", "").split(", ") for arm in arms)
    return {"/" + "/".join(values.get(part, part.strip('"')) for part in parts) for parts in paths}


def prepared(visitor, path):
    """The parameters that the form at `path` adds to its change."""
    action = re.findall('action="([^"]*)"', visitor.get(path).body)[-1]
    return dict(parse_qsl(urlsplit(html.unescape(action)).query))


def complete_changes(admin):
    """CHANGES with the parameters that only the forms know."""
    acl, delete = prepared(admin, SCREENS["acl-add"].path), "/topics/orders/delete"
    added = {"/access/acls/add": acl, "/access/acls/remove": acl, delete: prepared(admin, delete)}
    added["/topics/orders/empty"] = added[delete]
    added["/topics/orders/setting"] = {"seen": prepared(admin, SCREENS["topic-setting"].path)["seen"]}
    added["/topics/orders/resend"] = prepared(admin, SCREENS["resend"].path)
    return {path: fields | added.get(path, {}) for path, fields in CHANGES.items()}
