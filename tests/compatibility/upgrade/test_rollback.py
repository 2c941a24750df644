"""A released build opens data that the build under test has changed, as long as no feature level was raised."""

import pytest
from stored import state
from stored.archive import LAYOUTS, RELEASES, REOPENED_MS, SECURITY_LEVEL, SNAPSHOT_BYTES
from stored.usage import reopened

from harness.brokers import Ottla

SECURITY_KEYS = {"listeners", "advertised.listeners", "authorizer.class.name", "super.users"}


@pytest.fixture(scope="module")
def release(released_level):
    """The name of the released build's archives."""
    return next(name for name, written in RELEASES.items() if written == released_level)


@pytest.mark.parametrize("layout", LAYOUTS)
def test_the_released_build_opens_what_this_build_wrote(released, release, layout):
    with reopened(Ottla.binary(), f"{release}-{layout}", REOPENED_MS, True, {SNAPSHOT_BYTES: 1}) as usage:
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
            if RELEASES[release] < SECURITY_LEVEL:
                broker.settings = {key: value for key, value in broker.settings.items() if key not in SECURITY_KEYS}
        cluster.start().wait_until_whole()
        state.assert_same(state.describe(cluster), before)
        usage.finish_move_plans()
        usage.end_mirrors()
        usage.queues.deliver_after_four_hours()
        usage.repeat_no_job()
        usage.verify_records()
