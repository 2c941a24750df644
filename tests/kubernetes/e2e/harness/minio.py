"""MinIO with HTTPS and static keys on the host of the tests, which pods can reach."""

import contextlib
import http.client
import os
import shutil
import ssl
import subprocess

from .kafka import free_address
from .waiting import eventually

BUCKET = "records"
KEYS = {"AWS_ACCESS_KEY_ID": "test-access-key", "AWS_SECRET_ACCESS_KEY": "test-secret-key"}


def _responds(address, authority):
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    tls.load_verify_locations(authority.certificate)
    with contextlib.closing(http.client.HTTPSConnection(address, context=tls, timeout=10)) as connection:
        connection.request("GET", "/minio/health/cluster")
        return connection.getresponse().status == 200


@contextlib.contextmanager
def running_minio(folder, host, authority):
    """Yields the endpoint of a server that has the empty `BUCKET`."""
    address = free_address(host)
    (folder / "data" / BUCKET).mkdir(parents=True)
    (folder / "certs").mkdir()
    certificate, key = authority.issue("minio", addresses=[host])
    shutil.copy(certificate, folder / "certs/public.crt")
    shutil.copy(key, folder / "certs/private.key")
    environment = {
        "HOME": str(folder),
        "MINIO_ROOT_USER": KEYS["AWS_ACCESS_KEY_ID"],
        "MINIO_ROOT_PASSWORD": KEYS["AWS_SECRET_ACCESS_KEY"],
        "MINIO_UPDATE": "off",
        "MINIO_BROWSER": "off",
    }
    command = [os.environ["OTTLA_TEST_MINIO"], "server", "--address", address, "-S", "certs", "data"]
    with subprocess.Popen(command, cwd=folder, env=environment) as process:
        try:
            eventually(lambda: _responds(address, authority), what="MinIO responds")
            yield f"https://{address}"
        finally:
            process.kill()
