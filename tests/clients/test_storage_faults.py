"""Full disks, log directories and the damaged log of a single broker, as docs/troubleshoot/disks.md describes them."""

import json
import os
import shutil
import subprocess

import pytest
from test_groups_metrics import scrape

from conftest import wait_for_leader
from harness import batches
from harness.brokers import Ottla, StartFailed, clean_environment
from harness.disks import fill, simulate_reboot, small_disk
from harness.transactions import code
from harness.waiting import eventually
from harness.wire import alter_config, create_topic, fetch, list_offset, produce

pytestmark = pytest.mark.ottla_only("the files of a log directory")

METADATA, TOPIC = "__cluster_metadata-0", 2
VALUE = b"x" * 300_000


def with_records(broker, count=10, partitions=1, segment_bytes=1 << 20):
    with broker.wire() as wire:
        assert code(create_topic(wire, "t", partitions, {"segment.bytes": segment_bytes})) == "NONE"
        wait_for_leader(wire, "t")
        for _ in range(count):
            assert code(produce(wire, "t", batches.batch([VALUE]))) == "NONE"
    return broker


def offsets(broker):
    with broker.wire() as wire:
        wait_for_leader(wire, "t")
        return list_offset(wire, "t", -2)["Offset"], list_offset(wire, "t", -1)["Offset"]


def delete_records(wire, offset, timeout_ms=30_000):
    topics = [{"Name": "t", "Partitions": [{"PartitionIndex": 0, "Offset": offset}]}]
    answer = wire.call("DeleteRecords", {"Topics": topics, "TimeoutMs": timeout_ms})
    return code(answer["Topics"][0]["Partitions"][0])


def delete_topic(wire):
    return code(wire.call("DeleteTopics", {"TopicNames": ["t"], "TimeoutMs": 30_000}, 5)["Responses"][0])


def flip(path):
    with path.open("r+b") as file:
        file.seek(5000)
        file.write(b"y")


def test_a_damaged_last_replica_stays_offline_until_its_segment_is_restored(start_broker):
    broker = with_records(start_broker({"ottla.scrub.interval.ms": 100}))
    eventually(lambda: float(scrape(broker)["ottla_scrub_verified_bytes_total"]) > 10 * len(VALUE))
    assert scrape(broker)["ottla_damaged_logs_total"] == "0"
    path = broker.segments("t")[1]
    backup = path.read_bytes()
    flip(path)
    for _ in range(2):
        eventually(lambda: scrape(broker)["ottla_offline_replicas"] == "1")
        assert scrape(broker)["ottla_damaged_logs_total"] == "1"
        with broker.wire() as wire:
            assert code(fetch(wire, "t", 0)) != "NONE"
        broker.kill()
        broker.settings["ottla.scrub.enable"] = "false"
        broker.restart()
    broker.stop()
    path.write_bytes(backup)
    assert offsets(broker.start()) == (0, 10)


def test_the_scrub_continues_after_a_crash(start_broker):
    broker = with_records(start_broker({"ottla.scrub.enable": "false"}), count=40)
    broker.stop()
    broker.settings |= {
        "ottla.scrub.enable": "true",
        "ottla.scrub.interval.ms": 4_000,
        "ottla.scrub.bytes.per.second": len(VALUE),
    }
    broker.start()
    position = broker.data_dirs[0] / ".ottla_scrub"
    eventually(position.exists, 30)
    broker.kill()
    verified = json.loads(position.read_text())["offset"]
    assert 0 < verified < 40
    broker.settings["ottla.scrub.bytes.per.second"] = 1 << 30
    broker.start()
    eventually(lambda: scrape(broker)["ottla_scrub_passes_total"] == "1", 30)
    assert int(scrape(broker)["ottla_scrub_verified_bytes_total"]) // len(VALUE) == 40 - verified
    assert json.loads(position.read_text())["offset"] == 0


def test_deleted_records_stay_deleted_after_a_crash(start_broker):
    broker = with_records(start_broker())
    with broker.wire() as wire:
        assert delete_records(wire, 7) == "NONE"
    broker.kill()
    simulate_reboot(broker)
    assert offsets(broker.start()) == (7, 10)


REMEDIES = {
    "retention": lambda wire: alter_config(wire, TOPIC, "t", {"retention.ms": "1"}),
    "delete-records": lambda wire: delete_records(wire, -1),
    "delete-topic": delete_topic,
}


@pytest.mark.root
@pytest.mark.parametrize("remedy", REMEDIES)
def test_a_volume_without_a_free_byte_can_be_freed(start_broker, remedy):
    with small_disk(48) as folder:
        broker = with_records(start_broker(data_dirs=[folder / "data"]), 80, segment_bytes=1 << 30)
        broker.kill()
        (folder / "data" / ".ottla_reserve").unlink()
        fill(folder)
        with broker.start().wire() as wire:
            wait_for_leader(wire, "t")
            assert code(produce(wire, "t", batches.batch([VALUE]))) == "KAFKA_STORAGE_ERROR"
            REMEDIES[remedy](wire)
            eventually(lambda: "has free space again" in broker.output(), 30)
            assert (folder / "data" / ".ottla_reserve").exists()
            assert code(create_topic(wire, "new")) == "NONE"
            eventually(lambda: code(produce(wire, "new", batches.batch([VALUE]))) == "NONE")


def test_the_metadata_log_is_found_in_any_directory(start_broker, tmp_path):
    first, second, added = (tmp_path / name for name in "abc")
    broker = with_records(start_broker(data_dirs=[first, second]))
    broker.stop()
    broker.data_dirs = [added, second, first]
    assert offsets(broker.start()) == (0, 10)
    broker.stop()
    broker.settings["metadata.log.dir"] = added
    assert offsets(broker.start()) == (0, 10)
    assert "the metadata log stays where it is" in broker.output()
    assert list(tmp_path.glob(f"*/{METADATA}")) == [first / METADATA]


def test_a_separate_metadata_directory_holds_no_partitions(start_broker, tmp_path):
    broker = with_records(start_broker({"metadata.log.dir": tmp_path}), partitions=4)
    broker.stop()
    assert offsets(broker.start()) == (0, 10)
    assert [path.name for path in tmp_path.iterdir() if path.is_dir()] == [METADATA]
    assert not (broker.data_dirs[0] / METADATA).exists()


def test_a_directory_with_logs_is_not_formatted_again(start_broker, tmp_path):
    broker = with_records(start_broker(data_dirs=[tmp_path / "a", tmp_path / "b"]), partitions=4)
    broker.stop()
    identity = tmp_path / "b" / "meta.properties"
    backup = identity.rename(tmp_path / "backup")
    assert broker.launch().wait_exit() != 0
    assert f"{identity}: the file is missing" in broker.output()
    backup.rename(identity)
    assert offsets(broker.start()) == (0, 10)


def test_foreign_files_and_copies_are_left_alone(start_broker):
    broker = with_records(start_broker({"log.segment.delete.delay.ms": 0}), 1)
    broker.stop()
    data = broker.data_dirs[0]
    copies = ["do-not-delete", "t-0.old-delete", "t-0.old-future", "backup-20261226", "backup-1", "t-00"]
    for name in copies:
        shutil.copytree(data / "t-0", data / name)
    (data / "notes-0").mkdir()
    for name in [*copies, "notes-0", "t-0"]:
        for suffix in ("tmp", "deleted", "swap", "cleaned"):
            (data / name / f"mine.{suffix}").write_text("kept")

    def foreign():
        return {name: sorted((data / name).iterdir()) for name in [*copies, "notes-0"]}

    before = foreign()
    with broker.start().wire() as wire:
        assert len(list((data / "t-0").glob("mine.*"))) == 4
        assert delete_topic(wire) == "NONE"
        assert code(create_topic(wire, "notes")) == "NONE"
    for _ in range(2):
        broker.stop()
        broker.start()
    eventually(lambda: list(data.glob("t-0.*-delete")) == [data / "t-0.old-delete"])
    assert foreign() == before
    shutil.rmtree(data / "notes-0")
    with broker.wire() as wire:
        eventually(lambda: code(produce(wire, "notes", batches.batch([b"x"]))) == "NONE")


def test_a_partition_directory_may_be_a_symbolic_link(start_broker, tmp_path):
    broker = with_records(start_broker({"log.segment.delete.delay.ms": 0}))
    broker.stop()
    link, target = broker.partition_dir("t"), tmp_path / "elsewhere"
    shutil.move(link, target)
    link.symlink_to(target)
    (target / "notes").touch()
    assert offsets(broker.start()) == (0, 10)
    with broker.wire() as wire:
        assert delete_topic(wire) == "NONE"
    eventually(lambda: os.listdir(target) == ["notes"])


def test_the_mount_point_of_a_missing_disk_is_not_formatted(tmp_path):
    point = tmp_path / "disk two"
    point.mkdir()
    with small_disk(96) as disk:
        mount = ["mount", "--bind", disk, point]
        subprocess.run(mount, check=True)
        try:
            with Ottla(data_dirs=[tmp_path / "first", point / "data"]) as broker:
                with_records(broker, count=1, partitions=2).stop()
                subprocess.run(["umount", point], check=True)
                with pytest.raises(StartFailed, match=f"no disk is mounted at {point}"):
                    broker.start()
                assert not list(point.iterdir())
                subprocess.run(mount, check=True)
                with broker.start().wire() as wire:
                    wait_for_leader(wire, "t")
                broker.stop()

                # A new disk in the same place is formatted.
                shutil.rmtree(disk / "data")
                broker.start()
                assert (disk / "data" / "meta.properties").exists()
        finally:
            subprocess.run(["umount", "-l", point], check=False)


@pytest.mark.parametrize("listed", ["disk", "link/disk"])
def test_a_first_start_waits_for_a_disk_that_fstab_lists(tmp_path, listed):
    fstab, point = tmp_path / "fstab", tmp_path / "disk"
    (tmp_path / "link").symlink_to(tmp_path)
    fstab.write_text(f"/dev/missing {tmp_path / listed} ext4 nofail 0 2\n")
    if subprocess.run(["unshare", "--mount", "mount", "--bind", fstab, "/etc/fstab"], check=False).returncode != 0:
        pytest.skip("/etc/fstab cannot be replaced here")
    script = 'mount --bind "$1" /etc/fstab && exec "$2" broker --set "log.dirs=$3/data"'
    command = ["unshare", "--mount", "sh", "-c", script, "sh", fstab, Ottla.binary(), point]
    done = subprocess.run(command, capture_output=True, text=True, env=clean_environment(), timeout=60, check=False)
    assert done.returncode == 1 and f"no disk is mounted at {point}" in done.stderr, done
    assert not point.exists()
