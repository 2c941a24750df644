"""`spec.schemaRegistry` serves the console and the CLI in a broker's pod."""

import contextlib
import http.server
import json
import ssl
import threading

import pytest

from harness.console import forwarded
from harness.kubectl import Refused
from harness.security import Authority, put_secret
from harness.waiting import eventually

pytestmark = pytest.mark.operator

SCHEMA = {"type": "record", "name": "Order", "fields": [{"name": "id", "type": "long"}]}


class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        body = json.dumps({"id": 1, "schema": json.dumps(SCHEMA)}).encode()
        self.send_response(200 if self.headers["Authorization"] == "Bearer secret" else 401)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)


@contextlib.contextmanager
def registry(authority, address):
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(*authority.issue("registry", addresses=[address]))
    with http.server.ThreadingHTTPServer((address, 0), Handler) as server:
        server.socket = tls.wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield f"https://{address}:{server.server_port}"
        finally:
            server.shutdown()


@pytest.mark.long
@pytest.mark.nodes
def test_a_login_that_arrives_later_needs_no_restart(other_cluster, release, tmp_path):
    """The registry listens on the address of the nodes, which must therefore be this machine."""
    cluster, authority = other_cluster, Authority(tmp_path / "company")
    secrets = {"secretName": f"{cluster.name}-login", "caSecretName": f"{cluster.name}-company"}
    put_secret(cluster.namespace, secrets["caSecretName"], {"ca.crt": authority.certificate.read_text()})
    cluster.create(**cluster.spec, replicas=1)
    cluster.wait_settled(1)
    cluster.ottla("topic", "create", "orders")
    produce = ("produce", "orders", "--schema", "orders-value", '{"id": 17}')
    with registry(authority, release.operator_pods()[0]["status"]["hostIP"]) as url:
        cluster.change(schemaRegistry={"url": url, **secrets})
        cluster.wait_settled(1)
        pods = cluster.uids()
        with pytest.raises(Refused, match="401 Unauthorized"):
            cluster.ottla(*produce)
        put_secret(cluster.namespace, secrets["secretName"], {"token": "secret"})
        with forwarded(cluster) as console:
            form = {"value": '{"id": 16}', "value_format": "schema"}
            eventually(lambda: console.request("/topics/orders/produce", **form)[0] == 200, timeout=150)
            cluster.ottla(*produce)
            exported = json.loads(console.page("/topics/orders/export?format=jsonl&q=value.id=17"))
        assert exported["value"] == {"id": 17}
        assert cluster.uids() == pods
