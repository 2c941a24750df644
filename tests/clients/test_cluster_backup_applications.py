"""Real applications continue after six brokers with default settings have lost all their volumes."""

import contextlib

import pytest

from harness.applications import karapace
from harness.applications.restore import Restore
from harness.applications.servers import Servers
from harness.backups import PENDING, lose
from harness.brokers import Ottla
from harness.cluster import Cluster
from harness.recovery import ottla
from harness.tiers import MARKS

pytestmark = [*MARKS, pytest.mark.long, pytest.mark.timeout(1800)]


@contextlib.contextmanager
def six_brokers(settings):
    def in_rack(shared, node_id):
        return Ottla(shared | {"broker.rack": f"rack-{node_id % 3}"}, node_id=node_id)

    with Cluster(6, make=in_rack, defaults=settings) as cluster:
        yield cluster


def test_applications_continue_where_the_backup_ends(bucket, tmp_path):
    with Servers(tmp_path) as servers:
        applications = Restore(servers)
        with six_brokers(bucket.settings()) as old:

            def back_up_and_lose():
                ottla("cluster", "upload", "-b", old.bootstrap)
                lose(old)

            applications.run_until(old, back_up_and_lose)

        with six_brokers(bucket.settings() | PENDING) as new:
            ottla("cluster", "restore", "--execute", "--take-over", "-b", new.bootstrap)
            applications.continue_at(new.bootstrap)
    karapace.skip_if_missing()
