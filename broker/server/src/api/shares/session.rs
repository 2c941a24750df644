//! The steps that ShareFetch and ShareAcknowledge have in common: the session and the acknowledgements.

use crate::api::Context;
use crate::api::leader_hint::LeaderHint;
use bytes::Bytes;
use ottla_metadata::Image;
use ottla_protocol::StrBytes;
use ottla_queues::LedPartition;
use ottla_queues::sessions::{CLOSE_EPOCH, Changes, OPEN_EPOCH, SessionKey, Turn};
use ottla_queues_core::{Acknowledgement, OVERDUE_MS, SessionEnd, ShareKey, declared_topics, group_value};
use ottla_types::acl::Operation;
use ottla_types::jobs::{REASON_TAG, RETRY_AFTER_TAG};
use ottla_types::{ApiError, ErrorCode, TopicIdPartition};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::Ordering::Relaxed;
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout_at};

pub(super) type Acknowledgements<'a> = BTreeMap<TopicIdPartition, Vec<Acknowledgement<'a>>>;
pub(super) type Results = BTreeMap<TopicIdPartition, Result<(), ApiError>>;

/// Collects the [`Acknowledgements`] of either request, with an entry for each partition that it names.
macro_rules! acknowledgements {
    ($request:expr) => {{
        let mut all = super::session::Acknowledgements::new();
        for (topic, entry) in $request.topics.iter().flat_map(|it| std::iter::repeat(it).zip(&it.partitions))
        {
            let topic_id = ottla_types::TopicId(topic.topic_id);
            let id = ottla_types::TopicIdPartition { topic_id, partition: entry.partition_index };
            let batches =
                entry.acknowledgement_batches.iter().map(|batch| ottla_queues_core::Acknowledgement {
                    first_offset: batch.first_offset,
                    last_offset: batch.last_offset,
                    types: &batch.acknowledge_types,
                    reason: super::session::reason(&batch.unknown_tagged_fields),
                    retry_after_ms: super::session::retry_after_ms(&batch.unknown_tagged_fields),
                });
            all.entry(id).or_default().extend(batches);
        }
        all
    }};
}
pub(super) use acknowledgements;

pub(super) fn reason(tags: &BTreeMap<i32, Bytes>) -> Option<&str> {
    str::from_utf8(tags.get(&REASON_TAG)?).ok()
}

pub(super) fn retry_after_ms(tags: &BTreeMap<i32, Bytes>) -> Option<i64> {
    tags.get(&RETRY_AFTER_TAG)?.first_chunk().copied().map(i64::from_be_bytes)
}

pub(super) struct Session<'a> {
    pub context: &'a Context,
    pub key: SessionKey,
    pub epoch: i32,
    pub turn: Turn,
    /// The offset of the metadata when the permission on the group was checked.
    pub authorized_at: u64,
}

pub(super) fn authorize(
    context: &Context,
    group: &Option<StrBytes>,
    member: &Option<StrBytes>,
) -> Result<SessionKey, ApiError> {
    let [Some(group), Some(member)] = [group, member].map(|id| id.as_deref().filter(|id| !id.is_empty()))
    else {
        return Err(ApiError::new(ErrorCode::InvalidRequest, "GroupId and MemberId can't be empty."));
    };
    super::check_group(context, Operation::Read, group)?;
    Ok(SessionKey { group: group.into(), member: member.into() })
}

impl<'a> Session<'a> {
    pub fn advance(
        context: &'a Context,
        key: SessionKey,
        epoch: i32,
        changes: &Changes,
    ) -> Result<Self, ApiError> {
        let queues = &context.broker.queues;
        let turn = queues
            .sessions
            .lock()
            .advance(&key, epoch, &context.connection, changes, || queues.serve_group(&key.group))?;
        if epoch == OPEN_EPOCH || !changes.forgotten.is_empty() {
            let is_left = |it: &LedPartition| epoch == OPEN_EPOCH || changes.forgotten.contains(&it.key.id);
            queues.of_group(&key.group).iter().filter(|it| is_left(it)).for_each(|it| it.detach(&key.member));
        }
        Ok(Self { context, key, epoch, turn, authorized_at: context.image().offset() })
    }

    /// Whether other brokers may lead partitions of the member. Only a declaration tells this broker all its topics.
    pub fn has_other_leaders(&self, image: &Image) -> bool {
        if declared_topics(image, &self.key.group).next().is_none() {
            return image.data_brokers().nth(1).is_some();
        }
        let declared = declared_topics(image, &self.key.group).filter_map(|name| image.topic_id(name));
        let topics: BTreeSet<_> = self.turn.partitions.iter().map(|id| id.topic_id).chain(declared).collect();
        let mut partitions =
            topics.into_iter().filter_map(|id| image.topic(id)).flat_map(|topic| &topic.partitions);
        partitions.any(|partition| partition.leader != self.context.broker.id())
    }

    pub fn share_key(&self, id: TopicIdPartition) -> ShareKey {
        ShareKey::of_jobs(self.key.group.clone(), id)
    }

    /// Applies the acknowledgements, and closes the session if this is its last request. Then waits for their writes.
    pub async fn acknowledge(&self, all: &Acknowledgements<'_>, is_renewal: bool) -> Results {
        let (queues, image) = (&self.context.broker.queues, self.context.image());
        let apply = |id, batches: &[_]| {
            if batches.is_empty() { Ok(None) } else { self.apply(&image, id, batches, is_renewal) }
        };
        let applied: Vec<_> = all.iter().map(|(id, batches)| (*id, apply(*id, batches))).collect();
        drop(image);
        let is_denied = |error: &ApiError| error.code == ErrorCode::TopicAuthorizationFailed;
        if applied.iter().any(|(_, result)| result.as_ref().is_err_and(is_denied)) {
            self.turn.group.dispatcher.lock().forget_records(&self.key.member);
        }
        if self.epoch == CLOSE_EPOCH {
            queues.release(&self.key, SessionEnd::Closed);
        }
        self.turn.group.acknowledged(&self.key.member, self.context.broker.clock.now_ms());
        let (deadline, mut results) = (Instant::now() + queues.write_timeout, Results::new());
        for (id, applied) in applied {
            let result = match applied {
                Ok(Some(stored)) => match timeout_at(deadline, stored).await {
                    Ok(stored) => stored.map_err(|_| ErrorCode::NotLeaderOrFollower.into()),
                    Err(_) => Err(ApiError::new(
                        ErrorCode::RequestTimedOut,
                        "The acknowledgement is not stored yet.",
                    )),
                },
                other => other.map(drop),
            };
            results.insert(id, result);
        }
        results
    }

    fn apply(
        &self,
        image: &Image,
        id: TopicIdPartition,
        batches: &[Acknowledgement<'_>],
        is_renewal: bool,
    ) -> Result<Option<oneshot::Receiver<()>>, ApiError> {
        self.context.authorize_topic_id(image, Operation::Read, id.topic_id)?;
        Acknowledgement::validate(batches, is_renewal)?;
        let replica = self.context.replica_by_id(image, id.topic_id, id.partition)?;
        let partition =
            self.context.broker.queues.find(&self.share_key(id)).ok_or_else(LedPartition::no_locks);
        partition.and_then(|it| it.acknowledge(&self.key.member, batches, self.epoch == CLOSE_EPOCH)).or_else(
            |refusal| {
                replica.lock_unless_hung().ok_or(ErrorCode::KafkaStorageError)?.leader()?;
                Err(refusal.into())
            },
        )
    }

    /// Keeps the connection open for as long as the member can acknowledge its records. Returns the lock's duration.
    pub fn conclude(&self) -> i32 {
        let lock_ms = self.lock_duration_ms();
        let dispatcher = self.turn.group.dispatcher.lock();
        let overdue_ms = if dispatcher.rules.has_job_rules { OVERDUE_MS } else { 0 };
        let job_ms = if dispatcher.has_records(&self.key.member) {
            u64::from(lock_ms.unsigned_abs()) + overdue_ms
        } else {
            0
        };
        self.context.connection.job_ms.store(job_ms, Relaxed);
        lock_ms
    }

    fn lock_duration_ms(&self) -> i32 {
        let broker = &self.context.broker;
        let loaded = self
            .turn
            .partitions
            .first()
            .and_then(|id| broker.queues.find(&self.share_key(*id))?.lock_duration_ms());
        loaded.unwrap_or_else(|| {
            let key = "share.record.lock.duration.ms";
            group_value(&self.context.image(), &broker.config.static_settings, &self.key.group, key)
                .parse()
                .unwrap_or(0)
        })
    }
}

/// The hint for a partition with these error codes.
pub(super) fn leader_hint(
    context: &Context,
    image: &Image,
    id: TopicIdPartition,
    codes: &[i16],
) -> LeaderHint {
    let hint = codes.iter().find_map(|code| LeaderHint::of(context, image, id, ErrorCode::from_code(*code)));
    hint.unwrap_or(LeaderHint::NONE)
}

/// Builds either response from its partitions in their order, with the leader hints for the named error fields.
macro_rules! response {
    ($session:expr, $partitions:expr, $response:ident, $topic:ident, [$($code:ident),*]) => {{
        let (context, mut leaders) = ($session.context, Vec::new());
        let image = context.image();
        let mut response = $response { acquisition_lock_timeout_ms: $session.conclude(), ..Default::default() };
        for (id, mut entry) in $partitions {
            let hint = super::session::leader_hint(context, &image, id, &[$(entry.$code),*]);
            entry.current_leader.leader_id = hint.leader.0;
            entry.current_leader.leader_epoch = hint.leader_epoch.0;
            entry.partition_index = id.partition;
            leaders.extend((!hint.leader.is_none()).then_some(hint.leader));
            let topic_id = id.topic_id.0;
            match response.responses.last_mut() {
                Some(last) if last.topic_id == topic_id => last.partitions.push(entry),
                _ => response.responses.push($topic { topic_id, partitions: vec![entry], ..Default::default() }),
            }
        }
        for it in crate::api::leader_hint::endpoints(context, &image, leaders) {
            let (node_id, host, port, rack) = (it.node_id, it.host, it.port, it.rack);
            response.node_endpoints.push(NodeEndpoint { node_id, host, port, rack, ..Default::default() });
        }
        response
    }};
}
pub(super) use response;
