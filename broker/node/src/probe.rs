//! Internal events by which the simulation checks its invariants. Compiled only with the feature `simulation`.

use ottla_metadata::Image;
use ottla_metadata::quorum::Leadership;
use ottla_records::RecordBatch;
use ottla_replication_core::Leader;
use ottla_storage::{Log, LogHandle};
use ottla_types::{LeaderEpoch, Offset, TopicIdPartition};
use std::cell::RefCell;

/// An event is reported synchronously, possibly under its replica's lock.
pub enum Event<'a> {
    /// The metadata quorum has a new term or leader.
    LeadershipChanged(&'a Leadership),
    /// The metadata node has applied a committed entry or a snapshot.
    MetadataApplied(&'a Image),
    /// A replica uses this log from now on, or none.
    ReplicaLog { id: TopicIdPartition, log: Option<&'a LogHandle> },
    /// A leader has appended a batch. The log is locked.
    Appended { id: TopicIdPartition, epoch: LeaderEpoch, base_offset: Offset, batch: &'a RecordBatch },
    /// A leader has counted a fetch as a follower's progress. The log is locked.
    FollowerFetched { fetch_epoch: LeaderEpoch, leader: &'a Leader },
    /// A leader has handled an event, and its effects are about to run.
    LeaderUpdated { id: TopicIdPartition, leader: &'a Leader },
    /// A write with `acks=all` succeeds for the records below `end_offset`.
    Acknowledged { id: TopicIdPartition, leader: &'a Leader, end_offset: Offset },
    /// A replica has applied its retention settings, with or without an effect. The log is locked.
    RetentionApplied { id: TopicIdPartition, log: &'a Log, high_watermark: Offset },
    /// A leader has executed DeleteRecords. The log is locked.
    RecordsDeleted { id: TopicIdPartition, log: &'a Log, high_watermark: Offset },
    /// The cleaner is about to compact a replica's records below `end_offset`.
    Compacting { id: TopicIdPartition, end_offset: Offset },
    /// A replica is about to replace its log with the copy in another directory, if that is complete.
    Moving,
    /// A replica has replaced its log with `log`.
    Moved { id: TopicIdPartition, log: &'a LogHandle },
}

type Subscriber = Box<dyn Fn(Event<'_>)>;

thread_local! {
    static SUBSCRIBER: RefCell<Option<Subscriber>> = const { RefCell::new(None) };
}

/// Passes the events of this thread to `subscriber`.
pub fn subscribe(subscriber: impl Fn(Event<'_>) + 'static) {
    SUBSCRIBER.set(Some(Box::new(subscriber)));
}

pub fn report(event: Event<'_>) {
    SUBSCRIBER.with_borrow(|subscriber| subscriber.as_ref().map(|subscriber| subscriber(event)));
}
