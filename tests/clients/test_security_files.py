"""Other users of the machine cannot read what a broker stores."""

import os
import shutil

import pytest

from harness import partitions as at
from harness.tiers import Directory, Tiered, numbered
from harness.tools import run
from harness.waiting import eventually

pytestmark = pytest.mark.ottla_only("Kafka's files follow the umask")


@pytest.fixture
def cluster(tmp_path):
    """A broker with records in its log and in its bucket, whose umask hides nothing."""
    inherited = os.umask(0)
    try:
        with Tiered(Directory(tmp_path / "bucket").settings()) as cluster:
            cluster.topic("t")
            at.write(cluster, "t", numbered(0, 9))
            cluster.wait_uploaded("t")
            yield cluster
    finally:
        os.umask(inherited)


def open_to_others(paths):
    return [path for path in paths if path.stat().st_mode & 0o007]


def tree(*roots):
    return [path for root in roots for path in (root, *root.rglob("*"))]


def test_what_a_broker_or_a_recovery_creates_is_closed(cluster, tmp_path):
    broker = cluster.brokers[1]
    [data] = broker.data_dirs
    broker.stop()
    assert open_to_others(tree(data, tmp_path / "bucket")) == []
    shutil.rmtree(data / "__cluster_metadata-0")
    run([broker.binary(), "recover", "--data-dir", data, "--node-id", "1", "--execute"])
    assert (data / "__cluster_metadata-0").is_dir()
    assert open_to_others(tree(data)) == []


def test_a_start_closes_open_data_but_not_the_directories_around_it(cluster, tmp_path):
    broker, bucket = cluster.brokers[1], tmp_path / "bucket"
    [data] = broker.data_dirs
    broker.kill()
    (data / "lost+found").mkdir()
    for path in tree(data, bucket):
        path.chmod(0o755 if path.is_dir() else 0o644)
    broker.start()
    assert open_to_others(data.iterdir()) == [data / "lost+found"]
    [folder] = [path for path in bucket.iterdir() if path.name != "probes"]
    eventually(lambda: not open_to_others([folder]))
    assert open_to_others([data, bucket]) == [data, bucket]
