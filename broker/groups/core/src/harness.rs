//! An in-memory driver for a shard. Every record is encoded and decoded on its way into the log.

use super::classic::{
    Client, HeartbeatRequest, JoinReply, JoinRequest, LeaveRequest, LeaveResult, LeavingMember, SyncReply,
    SyncRequest,
};
use super::consumer;
use super::context::{AppendId, CoordinatorResult, Effect, Token};
use super::offsets::{CommitPartition, CommitRequest, CommitTopic, Committer, FetchGroup, FetchTopic};
use super::records::{Decoded, Record};
use super::{CoordinatorConfig, GroupSettings, RequestContext, Shard, Topic, Topics};
use bytes::Bytes;
use ottla_coordinator_core::Presence;
use ottla_types::{ErrorCode, ProducerId, Timestamps, TopicId, TopicIdPartition, Uuid};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Topics by name, with ids derived from the names.
#[derive(Debug, Clone, Default)]
pub struct FixedTopics {
    pub topics: BTreeMap<Arc<str>, Topic>,
    /// Every topic counts as existing unless it is listed here.
    pub missing: BTreeMap<&'static str, Presence>,
    /// The ids of topics whose name was used again.
    pub replaced: Vec<TopicId>,
    pub version: i64,
}

pub fn topic_id(name: &str) -> TopicId {
    let bits = name.bytes().fold(1_u128, |bits, byte| bits.wrapping_mul(257).wrapping_add(byte.into()));
    TopicId(Uuid::from_u128(bits))
}

impl FixedTopics {
    pub fn set(&mut self, name: &str, partitions: i32) {
        let name: Arc<str> = name.into();
        let topic = Topic { id: topic_id(&name), name: Arc::clone(&name), partitions, racks: Vec::new() };
        self.topics.insert(name, topic);
        self.version += 1;
    }
}

impl Topics for FixedTopics {
    fn by_name(&self, name: &str) -> Option<Topic> {
        self.topics.get(name).cloned()
    }

    fn by_id(&self, id: TopicId) -> Option<Topic> {
        self.topics.values().find(|topic| topic.id == id).cloned()
    }

    fn has(&self, name: &str, id: TopicId) -> bool {
        !self.missing.contains_key(name)
            && self.topics.get(name).is_none_or(|topic| id.is_zero() || topic.id == id)
    }

    fn presence(&self, id: TopicIdPartition) -> Presence {
        if self.replaced.contains(&id.topic_id) {
            return Presence::Deleted;
        }
        if let Some((_, presence)) = self.missing.iter().find(|(name, _)| topic_id(name) == id.topic_id) {
            return *presence;
        }
        match self.by_id(id.topic_id) {
            Some(topic) if id.partition >= topic.partitions => Presence::Unknown,
            Some(_) | None => Presence::Exists,
        }
    }

    fn names(&self) -> Vec<Arc<str>> {
        self.topics.keys().cloned().collect()
    }

    fn version(&self) -> i64 {
        self.version
    }
}

#[derive(Debug)]
pub struct Harness {
    pub shard: Shard,
    pub settings: GroupSettings,
    pub topics: FixedTopics,
    pub now_ms: u64,
    pub log: Vec<(Bytes, Option<Bytes>, ProducerId)>,
    /// Transaction markers, each with the length of `log` when it was written and true for a commit.
    pub markers: Vec<(usize, ProducerId, bool)>,
    pub joins: BTreeMap<Token, JoinReply>,
    pub syncs: BTreeMap<Token, SyncReply>,
    /// Appends fail while set.
    pub append_error: Option<ErrorCode>,
    /// Calls to `stored` are delayed while set.
    pub lagging: bool,
    pub uncommitted: Vec<AppendId>,
    next: u64,
}

/// Wall clock at `now_ms` 0.
pub const WALL: i64 = 1_700_000_000_000;

impl Harness {
    /// Leaves the shard only its minimums: 48 KiB for members, and half of that for each kind of offsets.
    pub fn limit_memory(&mut self) {
        let ledger = ottla_metadata::memory::Ledger::new(3 << 20, 0);
        self.shard = std::mem::take(&mut self.shard).with_memory(ledger.into());
    }

    pub fn new(adjust: impl FnOnce(&mut CoordinatorConfig)) -> Self {
        let mut settings = GroupSettings::default();
        settings.broker.group_initial_rebalance_delay_ms = 0;
        adjust(&mut settings.broker);
        let mut harness = Self {
            shard: Shard::new(settings.clone().into()),
            settings,
            topics: FixedTopics::default(),
            now_ms: 1_000,
            log: Vec::new(),
            markers: Vec::new(),
            joins: BTreeMap::new(),
            syncs: BTreeMap::new(),
            append_error: None,
            lagging: false,
            uncommitted: Vec::new(),
            next: 1,
        };
        harness.call(|shard, call| shard.loaded(call));
        harness
    }

    pub fn at(&self) -> Timestamps {
        Timestamps { now_ms: self.now_ms, wall_ms: WALL + self.now_ms as i64 }
    }

    pub fn token(&mut self) -> Token {
        self.next += 1;
        Token(self.next)
    }

    /// Runs a handler and appends its records. Returns the error of a failed append.
    pub fn try_call<R>(
        &mut self,
        handler: impl FnOnce(&mut Shard, RequestContext<'_>) -> CoordinatorResult<R>,
    ) -> Result<R, ErrorCode> {
        self.try_call_as(ProducerId::NONE, handler)
    }

    pub fn try_call_as<R>(
        &mut self,
        producer: ProducerId,
        handler: impl FnOnce(&mut Shard, RequestContext<'_>) -> CoordinatorResult<R>,
    ) -> Result<R, ErrorCode> {
        let at = self.at();
        let result = handler(&mut self.shard, RequestContext { at, topics: &self.topics });
        let appended = match self.append_error {
            Some(error) if !result.records.is_empty() => Err(error),
            _ => Ok(()),
        };
        if appended.is_ok() {
            for record in &result.records {
                self.append(record, producer);
            }
        }
        self.collect();
        if let Some(append) = result.append {
            if self.lagging && appended.is_ok() {
                self.uncommitted.push(append);
            } else {
                self.stored(append, appended);
            }
        }
        appended.map(|()| result.reply)
    }

    pub fn stored(&mut self, append: AppendId, appended: Result<(), ErrorCode>) {
        self.try_call(|shard, call| shard.stored(call, append, appended)).ok();
    }

    pub fn call<R>(
        &mut self,
        handler: impl FnOnce(&mut Shard, RequestContext<'_>) -> CoordinatorResult<R>,
    ) -> R {
        self.try_call(handler).unwrap()
    }

    pub fn append(&mut self, record: &Record, producer: ProducerId) {
        let (key, value) = record.encode();
        let decoded = Record::decode(&key, value.as_deref()).unwrap();
        assert_eq!(decoded, Decoded::Known(record.clone()), "a record reads back as it was");
        self.shard.replay(record, self.log.len() as i64, producer);
        self.log.push((key, value, producer));
    }

    pub fn end_transaction(&mut self, producer: ProducerId, is_commit: bool) {
        self.shard.end_transaction(producer, is_commit);
        self.markers.push((self.log.len(), producer, is_commit));
    }

    fn collect(&mut self) {
        for effect in self.shard.drain_effects() {
            match effect {
                Effect::Join { token, reply } => {
                    assert!(self.joins.insert(token, reply).is_none(), "answered twice");
                }
                Effect::Sync { token, reply } => {
                    assert!(self.syncs.insert(token, reply).is_none(), "answered twice");
                }
            }
        }
    }

    /// Advances the clock and fires each timer at its deadline.
    pub fn advance(&mut self, ms: u64) {
        let end = self.now_ms + ms;
        while let Some(due) = self.shard.poll_timeout().filter(|due| *due <= end) {
            self.now_ms = self.now_ms.max(due);
            self.try_call(|shard, call| shard.handle_timeout(call)).ok();
        }
        self.now_ms = end;
    }

    /// Simulates a coordinator failover by loading a new shard from the log.
    pub fn reload(&mut self) {
        let at = self.at();
        let old = std::mem::replace(&mut self.shard, Shard::new(self.settings.clone().into()));
        for effect in old.unloaded(RequestContext { at, topics: &self.topics }) {
            match effect {
                Effect::Join { token, reply } => drop(self.joins.insert(token, reply)),
                Effect::Sync { token, reply } => drop(self.syncs.insert(token, reply)),
            }
        }
        self.uncommitted.clear();
        for (offset, (key, value, producer)) in self.log.iter().enumerate() {
            if let Decoded::Known(record) = Record::decode(key, value.as_deref()).unwrap() {
                self.shard.replay(&record, offset as i64, *producer);
            }
            for (_, producer, is_commit) in self.markers.iter().filter(|marker| marker.0 == offset + 1) {
                self.shard.end_transaction(*producer, *is_commit);
            }
        }
        self.call(|shard, call| shard.loaded(call));
    }

    pub fn join(&mut self, joiner: Joiner<'_>) -> (Token, Option<JoinReply>) {
        let token = self.token();
        let request = JoinRequest {
            token,
            group_id: joiner.group,
            member_id: joiner.member,
            group_instance_id: joiner.instance,
            client: Client { id: "client", host: "/127.0.0.1" },
            protocol_type: "consumer",
            protocols: joiner.protocols.iter().map(|name| (*name, joiner.metadata.clone())).collect(),
            session_timeout_ms: 10_000,
            rebalance_timeout_ms: 60_000,
            requires_known_member_id: joiner.requires_known_member_id,
            supports_skipping_assignment: true,
            fresh_id: Uuid::from_u128(token.0.into()),
        };
        // The shard itself answers a deferred request, even if the append fails.
        let mut later = false;
        let reply = self.try_call(|shard, call| {
            let result = shard.join(call, &request);
            later = result.reply.is_none();
            result
        });
        let reply = match reply {
            Err(error) if !later => Some(JoinReply::refused(error, "")),
            reply => reply.unwrap_or(None),
        };
        let reply = reply.or_else(|| self.joins.remove(&token));
        (token, reply)
    }

    /// Joins and expects a reply without delay, because the member is alone or the last to join.
    pub fn joined(&mut self, joiner: Joiner<'_>) -> JoinReply {
        let (token, reply) = self.join(joiner);
        let reply = reply.or_else(|| {
            self.advance(0);
            self.joins.remove(&token)
        });
        reply.expect("the join is answered")
    }

    pub fn sync(
        &mut self,
        group: &str,
        joined: &JoinReply,
        all: &[(&str, &[u8])],
    ) -> (Token, Option<SyncReply>) {
        let token = self.token();
        let assignments =
            all.iter().map(|(member, bytes)| (*member, Bytes::copy_from_slice(bytes))).collect();
        let request = SyncRequest {
            token,
            group_id: group,
            member_id: &joined.member_id,
            group_instance_id: None,
            generation_id: joined.generation_id,
            protocol_type: joined.protocol_type.as_deref(),
            protocol_name: joined.protocol_name.as_deref(),
            assignments,
        };
        let reply = self.try_call(|shard, call| shard.sync(call, &request)).unwrap_or(None);
        let reply = reply.or_else(|| self.syncs.remove(&token));
        (token, reply)
    }

    pub fn heartbeat(&mut self, group: &str, member: &str, generation_id: i32) -> ErrorCode {
        let request =
            HeartbeatRequest { group_id: group, member_id: member, group_instance_id: None, generation_id };
        let at = self.at();
        let result = self.shard.heartbeat(RequestContext { at, topics: &self.topics }, &request);
        self.collect();
        result.err().unwrap_or(ErrorCode::None)
    }

    pub fn leave(&mut self, group: &str, members: &[(&str, Option<&str>)]) -> Vec<LeaveResult> {
        self.try_leave(group, members).unwrap()
    }

    pub fn try_leave(
        &mut self,
        group: &str,
        members: &[(&str, Option<&str>)],
    ) -> Result<Vec<LeaveResult>, ErrorCode> {
        let members = members.iter().map(|(member_id, group_instance_id)| LeavingMember {
            member_id,
            group_instance_id: *group_instance_id,
        });
        let request = LeaveRequest { group_id: group, members: members.collect() };
        self.try_call(|shard, call| shard.leave(call, &request).unwrap())
    }

    pub fn beat(&mut self, member: &Beat<'_>) -> Result<consumer::HeartbeatReply, ErrorCode> {
        let request = consumer::HeartbeatRequest {
            group_id: "g",
            member_id: member.member,
            member_epoch: member.epoch,
            instance_id: member.instance,
            rack_id: None,
            rebalance_timeout_ms: if member.epoch == 0 || member.is_full { 60_000 } else { -1 },
            subscribed_topics: member.topics.clone(),
            subscribed_regex: member.regex,
            visible_topics: consumer::TopicFilter(&|topic| !topic.ends_with("-secret")),
            server_assignor: member.assignor,
            owned: member.owned.clone(),
            client: Client { id: "client", host: "/127.0.0.1" },
            fresh_id: Uuid::nil(),
        };
        let mut refused = None;
        let reply = self.try_call(|shard, call| match shard.consumer_heartbeat(call, &request) {
            Ok(result) => CoordinatorResult {
                records: result.records,
                append: result.append,
                atomic: result.atomic,
                reply: Some(result.reply),
            },
            Err(refusal) => {
                refused = Some(refusal.code());
                CoordinatorResult::without_records(None)
            }
        });
        match (refused, reply) {
            (Some(error), _) | (None, Err(error)) => Err(error),
            (None, Ok(reply)) => Ok(reply.unwrap()),
        }
    }

    pub fn commit(&mut self, group: &str, member: &str, generation: i32, offset: i64) -> ErrorCode {
        let from = Committer {
            member_id: member,
            group_instance_id: None,
            generation_id_or_member_epoch: generation,
            transactional: false,
            knows_member_epochs: true,
        };
        self.commit_as(group, from, ("topic", 0, offset), ProducerId::NONE)
    }

    pub fn commit_as(
        &mut self,
        group: &str,
        from: Committer<'_>,
        (topic, partition, offset): (&str, i32, i64),
        producer: ProducerId,
    ) -> ErrorCode {
        let partition = CommitPartition { partition, offset, leader_epoch: 3, metadata: "m" };
        let topic_id = self.topics.by_name(topic).map_or(TopicId::ZERO, |known| known.id);
        let topics = vec![CommitTopic { name: topic, topic_id, partitions: vec![partition] }];
        let request = CommitRequest { group_id: group, from, retention_ms: None, topics };
        let mut refused = None;
        let reply = self.try_call_as(producer, |shard, call| match shard.commit_offsets(call, &request) {
            Ok(result) => result,
            Err(error) => {
                refused = Some(error);
                CoordinatorResult::without_records(Vec::new())
            }
        });
        match (refused, reply) {
            (Some(error), _) | (None, Err(error)) => error,
            (None, Ok(reply)) => reply[0][0],
        }
    }

    /// The committed offset of `topic-0`; -1 for none.
    pub fn committed(&self, group: &str) -> i64 {
        let topics = Some(vec![FetchTopic { name: "topic", partitions: vec![0] }]);
        let request =
            FetchGroup { group_id: group, member_id: None, member_epoch: -1, topics, require_stable: false };
        self.shard.fetch_offsets(&self.topics, &request).unwrap()[0].partitions[0].offset
    }
}

/// The parameters of a JoinGroup request.
#[derive(Debug, Clone)]
pub struct Joiner<'a> {
    pub group: &'a str,
    pub member: &'a str,
    pub instance: Option<&'a str>,
    pub protocols: Vec<&'a str>,
    pub metadata: Bytes,
    pub requires_known_member_id: bool,
}

pub fn joiner<'a>(group: &'a str, member: &'a str) -> Joiner<'a> {
    Joiner {
        group,
        member,
        instance: None,
        protocols: vec!["range"],
        metadata: Bytes::from_static(b"\0\0\0\0\0\x01\0\x05topic\xff\xff\xff\xff"),
        requires_known_member_id: false,
    }
}

impl<'a> Joiner<'a> {
    pub fn instance(self, instance: &'a str) -> Self {
        Self { instance: Some(instance), ..self }
    }

    pub fn protocols(self, protocols: &[&'a str]) -> Self {
        Self { protocols: protocols.to_vec(), ..self }
    }

    pub fn metadata(self, metadata: Bytes) -> Self {
        Self { metadata, ..self }
    }

    pub fn with_known_id_required(self) -> Self {
        Self { requires_known_member_id: true, ..self }
    }
}

/// The parameters of a ConsumerGroupHeartbeat request.
#[derive(Debug, Clone, Default)]
pub struct Beat<'a> {
    pub member: &'a str,
    pub epoch: i32,
    pub instance: Option<&'a str>,
    pub topics: Option<Vec<&'a str>>,
    pub regex: Option<&'a str>,
    pub assignor: Option<&'a str>,
    pub owned: Option<consumer::Partitions>,
    /// Includes the rebalance timeout, as clients do after a lost response, so that the assignment is resent.
    pub is_full: bool,
}

pub fn joins<'a>(member: &'a str, topics: &[&'a str]) -> Beat<'a> {
    Beat {
        member,
        topics: Some(topics.to_vec()),
        owned: Some(consumer::Partitions::new()),
        ..Beat::default()
    }
}

pub fn beats(member: &str, epoch: i32) -> Beat<'_> {
    Beat { member, epoch, ..Beat::default() }
}

impl<'a> Beat<'a> {
    pub fn instance(self, instance: &'a str) -> Self {
        Self { instance: Some(instance), ..self }
    }

    pub fn owning(self, owned: &[(&str, &[i32])]) -> Self {
        Self { owned: Some(partitions(owned)), ..self }
    }
}

pub fn partitions(of: &[(&str, &[i32])]) -> consumer::Partitions {
    of.iter().map(|(topic, partitions)| (topic_id(topic), partitions.iter().copied().collect())).collect()
}
