"""The schema registry Karapace, which must keep the id and the version of every schema."""

import json
import os

import pytest

from ..brokers import free_ports
from .application import Application
from .servers import call

PYTHON = os.environ.get("OTTLA_TEST_KARAPACE_PYTHON")
SUBJECTS = ("orders", "payments")


def skip_if_missing():
    if not PYTHON:
        pytest.skip("Karapace was not tested: it is not on PyPI, so set OTTLA_TEST_KARAPACE_PYTHON to a Python with it")


class Karapace(Application):
    topics = ("_schemas",)

    def __init__(self, servers):
        self.server = servers.add("karapace")
        [self.port] = free_ports(1)
        # The id and the schema, by subject and version.
        self.ledger = {}

    def deploy(self, cluster):
        self.start(cluster.bootstrap)

    def start(self, address):
        settings = {
            "KARAPACE_BOOTSTRAP_URI": address,
            "KARAPACE_KARAPACE_REGISTRY": "true",
            "KARAPACE_HOST": "127.0.0.1",
            "KARAPACE_PORT": str(self.port),
            "KARAPACE_REPLICATION_FACTOR": "3",
            "KARAPACE_LOG_LEVEL": "INFO",
        }
        self.server.start([PYTHON, "-m", "karapace"], settings)
        self.server.wait_until(self._is_ready)

    def _get(self, path):
        return call(self.port, "GET", path)

    def _is_ready(self):
        status = self._get("/_health")["status"]
        assert status["schema_registry_ready"], status
        return self._get("/master_available")["master_available"]

    def stop(self):
        self.server.stop()

    def feed(self):
        """Registers the next version of each subject, which must get the next id."""
        version = len(self.ledger) // len(SUBJECTS) + 1
        fields = [{"name": f"field_{number}", "type": "int", "default": 0} for number in range(version)]
        for subject in SUBJECTS:
            schema = {"type": "record", "name": subject, "fields": fields}
            registered = call(self.port, "POST", f"/subjects/{subject}/versions", {"schema": json.dumps(schema)})
            assert registered["id"] == len(self.ledger) + 1
            self.ledger[subject, version] = (registered["id"], schema)

    def feed_backlog(self):
        """A stopped registry accepts no input."""

    def verify(self):
        served = {}
        for subject in self._get("/subjects"):
            for version in self._get(f"/subjects/{subject}/versions"):
                entry = self._get(f"/subjects/{subject}/versions/{version}")
                served[subject, version] = (entry["id"], json.loads(entry["schema"]))
        assert served == self.ledger
        for schema_id, schema in self.ledger.values():
            assert json.loads(self._get(f"/schemas/ids/{schema_id}")["schema"]) == schema
