"""The data of each released build opens whole in the build under test, and stays usable."""

import pytest
from builds import METADATA_VERSION, finalized_levels, raise_levels

from harness.brokers import Ottla
from harness.waiting import eventually

from . import records, state
from .archive import LAYOUTS, RELEASES, REOPENED_MS
from .usage import reopened

TEN_YEARS_MS = 10 * 365 * 86_400_000
# Whether the machine rebooted matters only after a crash.
STARTS = {layout: (layout, True) for layout in LAYOUTS} | {"killed_without_reboot": ("killed", False)}


@pytest.mark.parametrize(("layout", "is_rebooted"), STARTS.values(), ids=STARTS)
@pytest.mark.parametrize("release", RELEASES)
def test_an_archive_opens_whole_and_stays_usable(release, layout, is_rebooted):
    with reopened(Ottla.binary(), f"{release}-{layout}", REOPENED_MS, is_rebooted) as usage:
        cluster = usage.cluster
        assert usage.state["cluster"]["levels"][METADATA_VERSION] == RELEASES[release]
        state.assert_same(state.describe(cluster), usage.state)
        usage.verify_records()

        usage.log_in_as_stored_users()
        usage.exceed_stored_quotas()
        usage.resume_idempotent_producers()
        usage.allocate_producer_ids()
        usage.resume_group_members()
        usage.finish_open_transactions()
        usage.write_everywhere()
        with cluster.anyone() as wire:
            assert finalized_levels(wire) == usage.state["cluster"]["levels"], "only an administrator raises a level"
        raise_levels(cluster)
        usage.use_newest_features()

        before = state.describe(cluster)
        cluster.end(LAYOUTS[layout].is_killed)
        cluster.start().wait_until_whole()
        state.assert_same(state.describe(cluster), before)
        usage.verify_records()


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
