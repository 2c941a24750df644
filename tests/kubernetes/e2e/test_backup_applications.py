"""Real applications continue after their Cluster and all its volumes were deleted, and the manifest applied again.

MinIO and the applications run on the host of the tests, and the applications are those of the client tests.
"""

from types import SimpleNamespace

import pytest
from clients.harness.applications import karapace
from clients.harness.applications.restore import Restore
from clients.harness.applications.servers import Servers
from test_mirror_applications import LISTENERS
from test_tiered_storage import destroy, tier  # noqa: F401

pytestmark = [pytest.mark.operator, pytest.mark.long, pytest.mark.nodes, pytest.mark.timeout(1800)]


def test_applications_continue_in_a_cluster_from_the_same_manifest(tier, other_cluster, tmp_path):  # noqa: F811
    cluster = other_cluster

    def create_cluster():
        backup = {**tier, "restore": {"mode": "Automatic"}}
        cluster.create(**cluster.spec, replicas=3, listeners=LISTENERS, tieredStorage=backup).wait_settled(3)
        return next(item["bootstrap"] for item in cluster.status()["listeners"] if item["name"] == "outside")

    def create_topic(name, partitions=1):
        cluster.ottla("topic", "create", name, "--partitions", str(partitions))

    with Servers(tmp_path) as servers:
        applications = Restore(servers)
        first = SimpleNamespace(bootstrap=create_cluster(), create=create_topic)
        applications.run_until(first, lambda: destroy(cluster))
        applications.continue_at(create_cluster())
    karapace.skip_if_missing()
