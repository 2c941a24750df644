"""Runs the system's nginx in front of a console or a registry."""

import contextlib
import socket
import subprocess

from harness.brokers import free_ports
from harness.waiting import eventually

from .nodes import PATIENCE

TEMPORARY = " ".join(f"{kind}_temp_path {kind};" for kind in ("client_body", "proxy", "fastcgi", "uwsgi", "scgi"))


def is_listening(port):
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


@contextlib.contextmanager
def nginx(folder, locations, certificate=None):
    """Yields the port, which has TLS if there is a certificate."""
    (port,) = free_ports(1)
    tls = certificate and f" ssl; ssl_certificate {certificate.keystore}; ssl_certificate_key {certificate.key}"
    server = f"server {{ listen 127.0.0.1:{port}{tls or ''}; {locations} }}"
    process = "daemon off; master_process off; pid pid; events {}"
    (folder / "nginx.conf").write_text(f"{process} http {{ access_log off; {TEMPORARY} {server} }}")
    with subprocess.Popen(["nginx", "-e", "stderr", "-p", folder, "-c", "nginx.conf"]) as proxy:
        try:
            eventually(lambda: is_listening(port), PATIENCE)
            yield port
        finally:
            proxy.kill()
