"""A released build opens data that the build under test has changed, as long as no feature level was raised."""

import pytest
from stored import state
from stored.archive import LAYOUTS, REOPENED_MS, SNAPSHOT_BYTES
from stored.usage import reopened

from harness.brokers import Ottla

RELEASE = "2ade09df"


@pytest.mark.parametrize("layout", LAYOUTS)
def test_the_released_build_opens_what_this_build_wrote(released, layout):
    with reopened(Ottla.binary(), f"{RELEASE}-{layout}", REOPENED_MS, True, {SNAPSHOT_BYTES: 1}) as usage:
        cluster = usage.cluster
        usage.resume_idempotent_producers()
        usage.resume_group_members()
        usage.finish_open_transactions()
        usage.resume_mirrors()
        usage.write_everywhere()
        usage.continue_uploading()
        usage.resume_queues()
        cluster.force_snapshots()
        before = state.describe(cluster)
        cluster.end(LAYOUTS[layout].is_killed)

        for broker in cluster.brokers.values():
            broker.executable = released
        cluster.start().wait_until_whole()
        state.assert_same(state.describe(cluster), before)
        usage.finish_move_plans()
        usage.end_mirrors()
        usage.queues.deliver_after_four_hours()
        usage.redrive_dead_jobs(by_producing=True)
        usage.repeat_no_job()
        usage.verify_records()
