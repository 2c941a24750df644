//! Assigns each followed partition to a stream of its leader, and starts the streams on demand.
//!
//! Invariant: within a leader epoch, only one stream at a time touches a partition's log or reports its position. So
//! a partition changes its stream only when the present one has no request in flight and no write in progress. A
//! new leader comes with a new epoch, which fences the former stream.

use super::FetcherContext;
use super::replica_fetcher::ReplicaFetcher;
use crate::replicas::following::Fetchers;
use ottla_replication_core::InitialFetchState;
use ottla_replication_core::streams::{StreamId, Traffic};
use ottla_types::{BrokerId, TopicIdPartition};
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};
use tokio::runtime::Handle;

/// Each stream takes a descriptor at both ends, and one of the leader's fetch sessions.
const MAX_STREAM_COUNT: u32 = 32;

#[derive(Debug)]
pub struct ReplicaFetcherManager(Mutex<Assignments>);

#[derive(Debug)]
struct Assignments {
    manager: Weak<ReplicaFetcherManager>,
    context: Arc<FetcherContext>,
    runtime: Handle,
    streams: BTreeMap<(BrokerId, StreamId), Arc<ReplicaFetcher>>,
    /// An entry outlasts `unfollow` until its stream has finished with the partition.
    placements: BTreeMap<TopicIdPartition, Placement>,
    /// Partitions listed in `follower.replication.throttled.replicas`.
    throttled: BTreeSet<TopicIdPartition>,
    stream_count: u32,
    is_stopped: bool,
}

#[derive(Debug, Clone)]
struct Placement {
    stream: Arc<ReplicaFetcher>,
    is_copy: bool,
    flush_first: bool,
}

impl Assignments {
    /// The stream on which a partition belongs.
    fn stream_for(
        &mut self,
        leader: BrokerId,
        partition: TopicIdPartition,
        traffic: Traffic,
    ) -> Arc<ReplicaFetcher> {
        let id = StreamId::of(partition, traffic, self.stream_count.min(MAX_STREAM_COUNT));
        let start = || {
            let stream = ReplicaFetcher::new(leader, id, self.context.clone(), self.manager.clone());
            if !self.is_stopped {
                let _runtime = self.runtime.enter();
                ottla_runtime::spawn_anywhere(stream.clone().run());
            }
            stream
        };
        self.streams.entry((leader, id)).or_insert_with(start).clone()
    }

    /// Asks a partition's stream to hand it over if it belongs on another one.
    fn reconsider(&mut self, partition: TopicIdPartition) {
        let Some(Placement { stream, is_copy, flush_first }) = self.placements.get(&partition).cloned()
        else {
            return;
        };
        if self.stream_for(stream.leader, partition, Traffic::of(is_copy, flush_first)).id != stream.id {
            stream.request_departure(partition);
            stream.fetch_again();
        }
    }

    fn reconsider_all(&mut self) {
        let partitions: Vec<_> = self.placements.keys().copied().collect();
        partitions.into_iter().for_each(|partition| self.reconsider(partition));
    }

    /// Returns false if `from` must try again later.
    fn hand_over(&mut self, from: &Arc<ReplicaFetcher>, partition: TopicIdPartition) -> bool {
        let placement =
            self.placements.get(&partition).filter(|placement| Arc::ptr_eq(&placement.stream, from));
        let Some(placement) = placement.cloned() else { return true };
        if !from.fetcher.lock().is_settled(&partition) {
            return false;
        }
        let Some(follower) = from.unfollow(&partition) else {
            self.placements.remove(&partition);
            return true;
        };
        let stream =
            self.stream_for(from.leader, partition, Traffic::of(placement.is_copy, placement.flush_first));
        stream.throttle(partition, self.throttled.contains(&partition));
        stream.fetcher.lock().adopt(partition, follower);
        stream.fetch_again();
        self.placements.insert(partition, Placement { stream, ..placement });
        true
    }
}

impl ReplicaFetcherManager {
    pub(super) fn new(context: FetcherContext) -> Arc<Self> {
        Arc::new_cyclic(|manager| {
            Self(Mutex::new(Assignments {
                manager: manager.clone(),
                context: Arc::new(context),
                runtime: Handle::current(),
                streams: BTreeMap::new(),
                placements: BTreeMap::new(),
                throttled: BTreeSet::new(),
                stream_count: 1,
                is_stopped: false,
            }))
        })
    }

    /// Stops all streams. From now on, none of them begins to change a log.
    pub fn stop(&self) {
        let mut assignments = self.0.lock();
        assignments.is_stopped = true;
        assignments.streams.values().for_each(|stream| stream.stop());
    }

    /// Moves partitions to the streams on which they belong. Only the task of `from` may call this, between two fetches.
    pub(super) fn hand_over(&self, from: &Arc<ReplicaFetcher>, partitions: BTreeSet<TopicIdPartition>) {
        let mut assignments = self.0.lock();
        for partition in partitions {
            if !assignments.hand_over(from, partition) {
                from.note_departure(partition);
            }
        }
    }
}

impl Fetchers for ReplicaFetcherManager {
    fn follow(
        &self,
        leader: BrokerId,
        partition: TopicIdPartition,
        follow: InitialFetchState,
        is_copy: bool,
    ) {
        let mut assignments = self.0.lock();
        let flush_first = follow.flush_first;
        let mut present = assignments.placements.remove(&partition).map(|placement| placement.stream);
        if let Some(former) = present.take_if(|stream| stream.leader != leader) {
            former.unfollow(&partition);
        }
        let stream = present
            .unwrap_or_else(|| assignments.stream_for(leader, partition, Traffic::of(is_copy, flush_first)));
        stream.throttle(partition, assignments.throttled.contains(&partition));
        stream.follow(partition, follow);
        assignments.placements.insert(partition, Placement { stream, is_copy, flush_first });
        assignments.reconsider(partition);
    }

    fn set_stream_count(&self, count: u32) {
        let mut assignments = self.0.lock();
        if std::mem::replace(&mut assignments.stream_count, count) != count {
            if count > MAX_STREAM_COUNT {
                tracing::warn!(target: super::LOG_TARGET, "num.replica.fetchers is {count}; using {MAX_STREAM_COUNT}");
            }
            assignments.reconsider_all();
        }
    }

    fn throttle(&self, partition: TopicIdPartition, is_throttled: bool) {
        let mut assignments = self.0.lock();
        let throttled = &mut assignments.throttled;
        let has_changed =
            if is_throttled { throttled.insert(partition) } else { throttled.remove(&partition) };
        if has_changed && let Some(placement) = assignments.placements.get(&partition) {
            placement.stream.throttle(partition, is_throttled);
        }
    }

    fn set_flush_first(&self, partition: &TopicIdPartition, flush_first: bool) {
        let mut assignments = self.0.lock();
        let Some(placement) = assignments.placements.get_mut(partition) else { return };
        placement.flush_first = flush_first;
        placement.stream.set_flush_first(partition, flush_first);
        assignments.reconsider(*partition);
    }

    fn unfollow(&self, partition: &TopicIdPartition) {
        let mut assignments = self.0.lock();
        assignments.throttled.remove(partition);
        if let Some(placement) = assignments.placements.get(partition) {
            placement.stream.unfollow(partition);
            placement.stream.request_departure(*partition);
        }
    }
}
