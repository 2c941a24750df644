"""The data of each released build opens whole in the build under test, and stays usable."""

import json
import shutil
import tarfile

import pytest
from builds import METADATA_VERSION, finalized_levels, raise_levels

from harness.brokers import Ottla
from harness.waiting import eventually

from . import declared, handovers, queues, records, state, tiers
from .archive import ARCHIVES, LAYOUTS, RELEASES, REOPENED_MS, TIER_LEVEL, stored_cluster
from .usage import reopened
from .workload import ONE_BROKERS_VALUE

LOWEST_LEVELS = {METADATA_VERSION: 9, "share.version": 3}
DAY_MS = 86_400_000
TEN_YEARS_MS = 10 * 365 * DAY_MS
# Whether the machine rebooted matters only after a crash.
STARTS = {layout: (layout, True) for layout in LAYOUTS} | {"killed_without_reboot": ("killed", False)}


@pytest.mark.parametrize(("layout", "is_rebooted"), STARTS.values(), ids=STARTS)
@pytest.mark.parametrize("release", RELEASES)
def test_an_archive_opens_whole_and_stays_usable(release, layout, is_rebooted):
    with reopened(Ottla.binary(), f"{release}-{layout}", REOPENED_MS, is_rebooted) as usage:
        cluster = usage.cluster
        assert usage.state["cluster"]["levels"][METADATA_VERSION] == RELEASES[release]
        migrated = usage.state["cluster"] | {"levels": usage.state["cluster"]["levels"] | LOWEST_LEVELS}
        found = state.describe(cluster)
        state.assert_same({section: found[section] for section in usage.state}, usage.state | {"cluster": migrated})
        usage.verify_records()

        usage.log_in_as_stored_users()
        usage.exceed_stored_quotas()
        usage.resume_idempotent_producers()
        usage.allocate_producer_ids()
        usage.resume_group_members()
        usage.finish_open_transactions()
        usage.resume_mirrors()
        usage.write_everywhere()
        usage.continue_uploading()
        usage.resume_queues()
        with cluster.anyone() as wire:
            assert finalized_levels(wire) == migrated["levels"], "only an administrator raises the other levels"
        raise_levels(cluster)
        usage.redrive_dead_jobs()
        usage.use_newest_features()
        usage.finish_move_plans()
        usage.end_mirrors()

        before = state.describe(cluster)
        cluster.end(LAYOUTS[layout].is_killed)
        cluster.start().wait_until_whole()
        state.assert_same(state.describe(cluster), before)
        usage.queues.deliver_after_four_hours()
        usage.repeat_no_job()
        usage.verify_records()


@pytest.mark.parametrize("layout", LAYOUTS)
@pytest.mark.parametrize("release", [name for name, level in RELEASES.items() if level >= TIER_LEVEL])
def test_a_new_cluster_is_restored_from_the_bucket_of_an_archive(release, layout):
    with stored_cluster(Ottla.binary(), LAYOUTS["killed"], REOPENED_MS + DAY_MS) as cluster:
        written = cluster.unpack(ARCHIVES / f"{release}-{layout}.tar.xz", is_rebooted=False)
        for folder in list(cluster.folder.glob("*/data-*")):
            shutil.rmtree(folder)
        cluster.secure()
        cluster.add_bucket()
        cluster.configure({"ottla.tier.restore.pending": "true"})
        tiers.restore(cluster.start(), written["logs"], written["outcomes"])

        found, stored = state.describe(cluster), written["state"]
        for name in {name.split("/")[0] for name in written["logs"]}:
            assert found["topics"][name]["id"] == stored["topics"][name]["id"]
            assert found["topics"][name]["replicas"].keys() == stored["topics"][name]["replicas"].keys()
            # A bucket does not have the settings of single brokers.
            settings = {item for item in stored["topics"][name]["settings"].items() if item[1] != ONE_BROKERS_VALUE}
            assert found["topics"][name]["settings"].items() >= settings
        for section in ("acls", "quotas"):
            assert found["security"][section] == stored["security"][section]
        for name in declared.NAMES:
            assert found["groups"][name]["settings"] == stored["groups"][name]["settings"]
        tiers.resume_restored_groups(cluster)


def stored_state(archive):
    with tarfile.open(ARCHIVES / f"{archive}.tar.xz") as tar:
        return json.load(tar.extractfile("written.json"))["state"]


@pytest.mark.parametrize("layout", LAYOUTS)
def test_the_archives_of_0_5_0_have_handovers_and_unfinished_jobs(layout):
    stored = stored_state(f"2ade09df-{layout}")
    steps = {topic: (row["intent"], row["step"]) for row in stored["handovers"].values() for topic in row["topics"]}
    assert steps[handovers.DRILLED] == ("drill", "test")
    assert (steps[handovers.MOVED], steps[handovers.DRAINING]) == (("move", "done"), ("move", "drain"))
    for name in declared.NAMES:
        assert stored["groups"][name]["progress"][f"{name}/0"]["Lag"] == len(declared.UNFINISHED)
        assert stored["groups"][f"{name}.redrive"]["offsets"][f"dlq.{name}/0"]["CommittedOffset"] == 2


@pytest.mark.parametrize("release", ["b5b65aa7", "2ade09df"])
def test_the_archives_since_0_4_0_have_unfinished_work_of_every_kind(release):
    stored = stored_state(f"{release}-cluster")
    plans = [(plan["state"], plan["done"], plan["moving"], plan["pending"]) for plan in stored["move_plans"].values()]
    assert sorted(plans) == [("paused", 1, 1, 1), ("running", 1, 1, 1)]
    states = {
        name: [row["state"] for topic in mirror["topics"].values() for row in topic["partitions"]]
        for name, mirror in stored["mirrors"].items()
        if name != handovers.MIRROR
    }
    assert states == {"running": ["MIRRORING"] * 2, "promoted": ["STOPPED"] * 2}
    for name in queues.NAMES:
        assert stored["groups"][name]["progress"] == {f"{name}/0": {"StartOffset": queues.RETRIED, "Lag": 5}}


def test_ten_years_later_open_transactions_time_out_and_unlimited_retention_holds():
    checks = {"log.retention.check.interval.ms": 20, "transaction.abort.timed.out.transaction.cleanup.interval.ms": 100}
    with reopened(Ottla.binary(), "4633718-stopped", REOPENED_MS + TEN_YEARS_MS, True, checks) as usage:
        eventually(lambda: all(usage.client.is_stable("payments", index) for index in range(2)))
        usage.outcomes |= {name: records.ABORTED for name, value in usage.outcomes.items() if value == records.OPEN}
        # The cleaner may remove the expired tombstones at any time.
        table = usage.logs.pop("table/0")
        found = records.read(usage.cluster.bootstrap, ["table/0"], "read_committed")["table/0"]
        assert [row for row in found if row["value"]] == [row for row in table if row["value"]]
        usage.verify_records()
