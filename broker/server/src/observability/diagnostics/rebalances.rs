//! Finds the members that hold up a rebalance.

use ottla_groups::GroupCoordinator;
use ottla_metadata::diagnostics::{Examples, MemberName, quote};
use ottla_node::network::RepeatLimit;
use ottla_node::process::clock::Clock;
use ottla_protocol::cluster_admin::AwaitedMember;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

const INTERVAL: Duration = Duration::from_secs(2);
/// Members learn of a rebalance from their next heartbeat, by default within 3 s (classic) or 5 s (KIP-848).
const OVERDUE_MS: u64 = 8_000;
/// The most members that are tracked at a time.
const MAX_MEMBERS: usize = 1_000;

/// The group id, the member id, and the generation or epoch at which the member is awaited.
type Key = (Arc<str>, Arc<str>, i32);

/// The awaited members, each with the time at which it was first seen.
#[derive(Debug, Default)]
pub(super) struct Awaited(BTreeMap<Key, (MemberName, u64)>);

impl Awaited {
    fn update(&mut self, now_ms: u64, members: Vec<(Key, MemberName)>) {
        let before = std::mem::take(&mut self.0);
        for (key, name) in members {
            let since_ms = before.get(&key).map_or(now_ms, |(_, since_ms)| *since_ms);
            self.0.insert(key, (name, since_ms));
        }
    }

    /// The members that are overdue, ordered by group.
    pub(super) fn overdue(&self, now_ms: u64) -> Vec<AwaitedMember> {
        let overdue = self.0.iter().filter(|(_, (_, since_ms))| now_ms >= since_ms + OVERDUE_MS);
        overdue
            .map(|((group, member, _), (name, since_ms))| AwaitedMember {
                group: group.to_string(),
                member: member.to_string(),
                description: name.to_string(),
                waited_ms: now_ms - since_ms,
            })
            .collect()
    }
}

pub(super) async fn watch(groups: &GroupCoordinator, clock: Clock, awaited: &Mutex<Awaited>) {
    static LIMIT: RepeatLimit = RepeatLimit::new();
    loop {
        ottla_runtime::beat::sleep(INTERVAL).await;
        let mut members = Vec::new();
        for shard in groups.leased_shards() {
            // A shard that was just unloaded has no members.
            let _ = shard
                .inspect(|machine| {
                    let awaited = machine.awaited_members().take(MAX_MEMBERS - members.len());
                    members.extend(
                        awaited.map(|(group, name, epoch)| ((group.clone(), name.id.clone(), epoch), name)),
                    );
                })
                .await;
        }
        let (now_ms, mut awaited) = (clock.now_ms(), awaited.lock());
        awaited.update(now_ms, members);
        for members in awaited.overdue(now_ms).chunk_by(|a, b| a.group == b.group) {
            if LIMIT.pass(&members[0].group).is_some() {
                let (group, seconds) = (quote(&members[0].group), members[0].waited_ms / 1000);
                let names: Examples = members.iter().map(|member| member.description.clone()).collect();
                tracing::warn!(
                    "rebalance of group {group} has waited {seconds} s for member {names}; check that the client is polling"
                );
            }
        }
    }
}
