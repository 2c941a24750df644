//! The invariants of a shard. Debug builds assert them after every event, for the group that it touched.

use super::{Group, Shard};
use crate::classic::State;
use crate::context::CoordinatorResult;
use crate::timers::Key;
use std::sync::Arc;

impl Shard {
    /// Panics if an invariant of the shard or of this group is violated. Does nothing in release builds.
    pub(super) fn check(&self, group_id: Option<&str>) {
        if !cfg!(debug_assertions) {
            return;
        }
        self.timers.check();
        if self.active {
            assert!(self.timers.contains(&Key::OffsetExpiry), "offset expiry is not scheduled");
        } else {
            assert_eq!(self.timers.next_ms(), None, "a timer is running while the shard loads");
        }
        match group_id.and_then(|id| self.groups.get_key_value(id)) {
            Some((id, Group::Classic(group))) => {
                group.check();
                if group.state() == State::PreparingRebalance {
                    let deadline = Key::ClassicJoin(Arc::clone(id));
                    assert!(self.timers.contains(&deadline), "{id}: the rebalance has no deadline");
                }
            }
            Some((_, Group::Consumer(group))) => group.check(),
            Some((_, Group::Share(group))) if self.active => group.check(),
            Some((_, Group::Share(_))) | None => {}
        }
    }
}

impl<R> CoordinatorResult<R> {
    /// Runs [`Shard::check`] on a handler's way out.
    pub(super) fn checked(self, shard: &Shard, group_id: Option<&str>) -> Self {
        shard.check(group_id);
        self
    }
}
