"""Retention and compaction after a recovery has brought back older settings."""

import pytest
from test_groups_metrics import scrape
from test_storage_faults import delete_records, offsets

from harness import batches
from harness.recovery import METADATA, notices, ottla, recover, snapshot, stored, write
from harness.transactions import code
from harness.waiting import eventually
from harness.wire import alter_config, create_topic, describe_config, produce

pytestmark = [pytest.mark.ottla_only("ottla recover"), pytest.mark.own_security("the CLI connects in plaintext")]

TOPIC, BROKER, PAUSED = 2, 4, "ottla.cleanup.paused"
KEEP = {"cleanup.policy": "delete", "retention.ms": -1, "retention.bytes": -1}
DISCARD = {
    "by-time": {"retention.ms": 1},
    "by-size": {"retention.bytes": 1},
    "by-key": {"cleanup.policy": "compact", "min.cleanable.dirty.ratio": 0.001},
    "t": {"retention.ms": 1},
}
# Each record fills a segment.
VALUE = b"x" * 600_000


@pytest.mark.parametrize("source", ["backup", "metadata-log"])
def test_restored_settings_remove_nothing_until_cleanup_is_resumed(start_broker, tmp_path, source):
    def counts():
        return [len(stored(broker.partition_dir(topic))) for topic in DISCARD]

    broker = start_broker({"log.retention.check.interval.ms": 20, "log.cleaner.backoff.ms": 100})
    with broker.wire() as wire:
        for topic, settings in DISCARD.items():
            create_topic(wire, topic, 1, {"segment.bytes": 1 << 20, **settings})
        assert code(alter_config(wire, BROKER, "1", {PAUSED: "false"})) == "NONE"
        ottla("cluster", "backup", tmp_path / "backup", "-b", broker.bootstrap)
        snapshot(broker, tmp_path / "old")
        for topic in DISCARD:
            assert code(alter_config(wire, TOPIC, topic, KEEP)) == "NONE"
            for _ in range(4):
                assert code(produce(wire, topic, batches.batch([(b"key", VALUE)]))) == "NONE"
    broker.stop()
    (broker.data_dirs[0] / METADATA).rename(tmp_path / "lost")
    (tmp_path / "old" / METADATA).rename(broker.data_dirs[0] / METADATA)
    plan = recover(broker, "--execute", *(["--from-backup", tmp_path / "backup"] if source == "backup" else []))
    assert plan["source"] == source

    assert offsets(broker.restart()) == (0, 4)
    with broker.wire() as wire:
        assert [describe_config(wire, BROKER, name)[1][PAUSED]["Value"] for name in ("", "1")] == ["true"] * 2
        assert delete_records(wire, 1) == "NONE"
    eventually(lambda: "retention and compaction are paused" in broker.output() and counts()[-1] == 3)
    assert notices(broker) == ["retention and compaction are paused"]
    assert float(scrape(broker)["ottla_cleanup_paused"]) == 1
    assert counts() == [4, 4, 4, 3]

    ottla("config", "set", "topic/t", "retention.ms=-1", "-b", broker.bootstrap)
    ottla("config", "delete", "brokers", PAUSED, "-b", broker.bootstrap)
    write(broker, "t", "new")
    eventually(lambda: counts() == [0, 1, 2, 4])
    assert notices(broker) == []


def test_the_file_pauses_cleanup_and_the_admin_api_overrides_it(start_broker):
    broker = start_broker({PAUSED: "true"})
    assert notices(broker) == ["retention and compaction are paused"]
    ottla("config", "set", "brokers", f"{PAUSED}=false", "-b", broker.bootstrap)
    assert notices(broker) == []
