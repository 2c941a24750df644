"""The values of a failed upgrade have no effect once they are reverted."""

import pytest

from harness.release import Release

pytestmark = pytest.mark.operator


def test_the_removal_in_a_failed_upgrade_is_not_applied_later(other_namespace, image):
    def uids():
        return {topic["metadata"]["name"]: topic["metadata"]["uid"] for topic in other_namespace.get("topics")}

    release = Release(other_namespace, image)
    values = {"crds.install": False, "topics": {"payments": {"partitions": 1}, "orders": {"partitions": 2}}}
    release.install(**values)
    before = uids()
    mistaken = {"payments": {"remove": True}, "orders": {"partitions": 1}, "extra": {"partitions": 1}}
    with pytest.raises(AssertionError, match="UPGRADE FAILED"):
        release.upgrade(**values | {"topics": mistaken})
    assert uids() == before
    release.upgrade(**values)
    assert uids() == before
