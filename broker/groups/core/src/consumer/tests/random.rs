//! Random schedules for a group with members of both protocols: joins, heartbeats, leaves, crashes, lost
//! responses, subscription changes, new partitions, timeouts, failed appends and reloads.
//!
//! Like Kafka's clients, the model clients revoke partitions before they acknowledge the revocation. After
//! every step, the group's invariants must hold, no two clients may own a partition, and the last committed
//! offset must be readable. Once the faults stop, the group must converge.

use crate::classic::JoinReply;
use crate::consumer::{HeartbeatReply, LEAVE_EPOCH, LEAVE_STATIC_EPOCH, Partitions, State};
use crate::consumer_protocol::{Subscription, decode_assignment};
use crate::coordinator::tests::{consumer_group, find_classic_group, is_consumer_group};
use crate::harness::{Beat, Harness, joiner, topic_id};
use ottla_types::{ErrorCode, TopicId};
use proptest::prelude::*;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The default of `group.consumer.session.timeout.ms`.
const SESSION_MS: u64 = 45_000;
/// The rebalance timeout that the harness sends.
const REBALANCE_MS: u64 = 60_000;
const NAMES: [&str; 4] = ["m0", "m1", "m2", "m3"];

#[derive(Debug, Clone)]
enum Step {
    Beat(usize),
    LoseResponse(usize),
    Resubscribe(usize, bool),
    Commit(usize),
    Leave(usize),
    Crash(usize),
    ClassicJoin,
    ClassicSync,
    ClassicBeat,
    ClassicLeave,
    AddPartition,
    Advance(u64),
    FailAppends(bool),
    Reload,
}

fn step() -> impl Strategy<Value = Step> {
    let client = 0..4_usize;
    prop_oneof![
        14 => client.clone().prop_map(Step::Beat),
        2 => client.clone().prop_map(Step::LoseResponse),
        2 => (client.clone(), any::<bool>()).prop_map(|(client, both)| Step::Resubscribe(client, both)),
        2 => client.clone().prop_map(Step::Commit),
        1 => client.clone().prop_map(Step::Leave),
        1 => client.prop_map(Step::Crash),
        3 => Just(Step::ClassicJoin),
        3 => Just(Step::ClassicSync),
        3 => Just(Step::ClassicBeat),
        1 => Just(Step::ClassicLeave),
        1 => Just(Step::AddPartition),
        3 => (0..4_000_u64).prop_map(Step::Advance),
        1 => Just(Step::Advance(61_000)),
        1 => prop::bool::weighted(0.3).prop_map(Step::FailAppends),
        1 => Just(Step::Reload),
    ]
}

/// A client of the consumer protocol; `m3` is a static member.
#[derive(Debug, Clone, Default)]
struct Client {
    incarnation: u32,
    epoch: i32,
    owned: Partitions,
    both: bool,
    /// Set after an error or a lost response, when a client resends all fields.
    is_full: bool,
    last_reply_ms: u64,
    /// After this time the coordinator may expire the client and reassign its partitions.
    alive_until_ms: u64,
    left_temporarily: bool,
}

#[derive(Debug, Default)]
struct Classic {
    member_id: String,
    generation_id: i32,
    joined: Option<JoinReply>,
    owned: Vec<(Arc<str>, Vec<i32>)>,
    alive_until_ms: u64,
    /// The deadline for the next SyncGroup or JoinGroup.
    must_act_by_ms: Option<u64>,
}

#[derive(Debug)]
struct World {
    harness: Harness,
    clients: Vec<Client>,
    classic: Classic,
    committed: i64,
    next_offset: i64,
}

impl World {
    fn new() -> Self {
        let mut harness = Harness::new(|settings| settings.group_consumer_assignment_interval_ms = 500);
        harness.topics.set("topic", 5);
        harness.topics.set("other", 2);
        Self {
            harness,
            clients: vec![Client::default(); 4],
            classic: Classic::default(),
            committed: -1,
            next_offset: 0,
        }
    }

    fn name(&self, index: usize) -> String {
        format!("{}-{}", NAMES[index], self.clients[index].incarnation)
    }

    fn instance(index: usize) -> Option<&'static str> {
        (index == 3).then_some("static")
    }

    fn beat(&mut self, index: usize, lose_response: bool) {
        let client = self.clients[index].clone();
        if client.epoch < 0 {
            return;
        }
        let name = self.name(index);
        let joins = client.epoch == 0;
        let topics = if client.both { vec!["topic", "other"] } else { vec!["topic"] };
        let beat = Beat {
            member: &name,
            epoch: client.epoch,
            instance: Self::instance(index),
            topics: Some(topics),
            owned: Some(if joins { Partitions::new() } else { client.owned }),
            is_full: client.is_full,
            ..Beat::default()
        };
        self.clients[index].is_full = true;
        match self.harness.beat(&beat) {
            Ok(_) if lose_response => {}
            Ok(reply) => self.handle_reply(index, reply),
            Err(
                ErrorCode::FencedMemberEpoch
                | ErrorCode::UnknownMemberId
                | ErrorCode::FencedInstanceId
                | ErrorCode::GroupIdNotFound,
            ) => {
                let client = &mut self.clients[index];
                client.epoch = 0;
                client.owned.clear();
            }
            Err(_) => {}
        }
    }

    fn handle_reply(&mut self, index: usize, reply: HeartbeatReply) {
        let now_ms = self.harness.now_ms;
        let client = &mut self.clients[index];
        client.epoch = reply.member_epoch;
        client.is_full = false;
        client.alive_until_ms = now_ms + SESSION_MS;
        let previous_reply_ms = std::mem::replace(&mut client.last_reply_ms, now_ms);
        let Some(assignment) = reply.assignment else { return };
        let keeps = |(topic, owned): (&TopicId, &BTreeSet<i32>)| {
            assignment.get(topic).is_some_and(|assigned| assigned.is_superset(owned))
        };
        if !client.owned.iter().all(keeps) {
            // A lost response may already have requested the revocation and started its timeout.
            client.alive_until_ms = client.alive_until_ms.min(previous_reply_ms + REBALANCE_MS);
        }
        client.owned = assignment;
    }

    fn leave(&mut self, index: usize) {
        let client = &self.clients[index];
        if client.epoch <= 0 {
            return;
        }
        let name = self.name(index);
        let instance = Self::instance(index);
        let epoch = if instance.is_some() { LEAVE_STATIC_EPOCH } else { LEAVE_EPOCH };
        // The client exits even if the coordinator could not write the leave.
        let left = self.harness.beat(&Beat { member: &name, epoch, instance, ..Beat::default() });
        self.crash(index);
        self.clients[index].left_temporarily = left.is_ok() && instance.is_some();
    }

    fn crash(&mut self, index: usize) {
        let client = &mut self.clients[index];
        *client = Client { incarnation: client.incarnation + 1, both: client.both, ..Client::default() };
    }

    fn commit(&mut self, index: usize) {
        let client = &self.clients[index];
        let holds = client.owned.get(&topic_id("topic")).is_some_and(|owned| owned.contains(&0));
        if client.epoch <= 0 || !holds {
            return;
        }
        self.next_offset += 1;
        let (name, epoch) = (self.name(index), client.epoch);
        if self.harness.commit("g", &name, epoch, self.next_offset) == ErrorCode::None {
            self.committed = self.next_offset;
        }
    }

    fn classic_metadata(&self) -> bytes::Bytes {
        let topics = vec![Arc::from("topic")];
        let owned_partitions = self.classic.owned.clone();
        Subscription { version: 3, topics, owned_partitions, generation_id: -1, ..Subscription::default() }
            .encode()
    }

    fn classic_join(&mut self) {
        let metadata = self.classic_metadata();
        let member_id = self.classic.member_id.clone();
        let (token, reply) = self.harness.join(joiner("g", &member_id).metadata(metadata));
        let reply = reply.or_else(|| {
            self.harness.advance(0);
            self.harness.joins.remove(&token)
        });
        let Some(reply) = reply else { return };
        match reply.error {
            ErrorCode::None => {
                self.classic.member_id = reply.member_id.to_string();
                self.classic.generation_id = reply.generation_id;
                self.classic.alive_until_ms = self.harness.now_ms + 10_000;
                self.classic.must_act_by_ms = Some(self.harness.now_ms + REBALANCE_MS);
                self.classic.joined = Some(reply);
            }
            ErrorCode::UnknownMemberId => self.classic = Classic::default(),
            _ => {}
        }
    }

    fn classic_sync(&mut self) {
        let Some(joined) = self.classic.joined.clone() else { return };
        let assignment: Vec<(Arc<str>, Vec<i32>)> = self
            .harness
            .topics
            .topics
            .values()
            .filter(|topic| &*topic.name == "topic")
            .map(|topic| (Arc::clone(&topic.name), (0..topic.partitions).collect()))
            .collect();
        let all = crate::consumer_protocol::encode_assignment(3, &assignment);
        let leads = joined.leader == joined.member_id;
        let parts: &[(&str, &[u8])] = &[(&joined.member_id, &all)];
        let (token, reply) = self.harness.sync("g", &joined, if leads { parts } else { &[] });
        let Some(reply) = reply.or_else(|| self.harness.syncs.remove(&token)) else { return };
        match reply.error {
            ErrorCode::None => {
                self.classic.alive_until_ms = self.harness.now_ms + 10_000;
                self.classic.must_act_by_ms = None;
                self.classic.owned = if reply.assignment.is_empty() {
                    Vec::new()
                } else {
                    decode_assignment(&reply.assignment).unwrap().0
                };
            }
            ErrorCode::UnknownMemberId => self.classic = Classic::default(),
            _ => self.classic.joined = None,
        }
    }

    fn classic_beat(&mut self) {
        let Classic { member_id, generation_id, joined: Some(_), .. } = &self.classic else { return };
        match self.harness.heartbeat("g", &member_id.clone(), *generation_id) {
            error @ (ErrorCode::None | ErrorCode::RebalanceInProgress) => {
                let now_ms = self.harness.now_ms;
                self.classic.alive_until_ms = now_ms + 10_000;
                if error == ErrorCode::RebalanceInProgress {
                    self.classic.must_act_by_ms.get_or_insert(now_ms + REBALANCE_MS);
                }
            }
            _ => self.classic = Classic::default(),
        }
    }

    fn classic_leave(&mut self) {
        let member_id = std::mem::take(&mut self.classic.member_id);
        if !member_id.is_empty() {
            self.harness.try_leave("g", &[(&member_id, None)]).ok();
        }
        self.classic = Classic::default();
    }

    fn apply(&mut self, step: &Step) {
        match step {
            Step::Beat(index) => self.beat(*index, false),
            Step::LoseResponse(index) => self.beat(*index, true),
            Step::Resubscribe(index, both) => self.clients[*index].both = *both,
            Step::Commit(index) => self.commit(*index),
            Step::Leave(index) => self.leave(*index),
            Step::Crash(index) => self.crash(*index),
            Step::ClassicJoin => self.classic_join(),
            Step::ClassicSync => self.classic_sync(),
            Step::ClassicBeat => self.classic_beat(),
            Step::ClassicLeave => self.classic_leave(),
            Step::AddPartition => {
                let partitions = self.harness.topics.topics["topic"].partitions;
                self.harness.topics.set("topic", (partitions + 1).min(8));
            }
            Step::Advance(ms) => self.harness.advance(*ms),
            Step::FailAppends(fail) => {
                self.harness.append_error = fail.then_some(ErrorCode::NotEnoughReplicas)
            }
            Step::Reload => {
                let append_error = self.harness.append_error.take();
                self.harness.reload();
                self.harness.append_error = append_error;
            }
        }
    }

    fn check(&self) {
        assert_eq!(self.committed_now(), self.committed, "the offset committed last");
        if let Some(group) = find_classic_group(&self.harness.shard, "g") {
            group.check();
        }
        if !is_consumer_group(&self.harness.shard, "g") {
            return;
        }
        consumer_group(&self.harness.shard, "g").assert_consistent();
        let mut owners: BTreeMap<(TopicId, i32), String> = BTreeMap::new();
        let mut own = |topic: TopicId, partition: i32, owner: String| {
            if let Some(other) = owners.insert((topic, partition), owner.clone()) {
                panic!("{owner} and {other} both own partition {partition}");
            }
        };
        for (index, client) in self.clients.iter().enumerate() {
            let alive = client.epoch > 0 && client.alive_until_ms > self.harness.now_ms;
            for (topic, partitions) in client.owned.iter().filter(|_| alive) {
                partitions.iter().for_each(|partition| own(*topic, *partition, self.name(index)));
            }
        }
        let until_ms = self.classic.must_act_by_ms.unwrap_or(u64::MAX).min(self.classic.alive_until_ms);
        let alive = self.classic.joined.is_some() && until_ms > self.harness.now_ms;
        for (topic, partitions) in self.classic.owned.iter().filter(|_| alive) {
            partitions.iter().for_each(|partition| own(topic_id(topic), *partition, "classic".into()));
        }
    }

    fn committed_now(&self) -> i64 {
        self.harness.committed("g")
    }

    /// Stops all faults and checks that the group becomes stable with every partition assigned.
    fn converge(&mut self) {
        self.harness.append_error = None;
        self.classic_leave();
        self.harness.advance(70_000);
        for _ in 0..60 {
            for index in 0..4 {
                self.beat(index, false);
                self.check();
            }
            self.harness.advance(1_000);
        }
        let group = consumer_group(&self.harness.shard, "g");
        assert_eq!(group.state(), State::Stable);
        assert_eq!(group.members().len(), 4);
        let owned: usize =
            self.clients.iter().flat_map(|client| client.owned.values()).map(|p| p.len()).sum();
        let topic = self.harness.topics.topics["topic"].partitions;
        let other = if self.clients.iter().any(|client| client.both) { 2 } else { 0 };
        assert_eq!(owned, usize::try_from(topic + other).unwrap(), "everything is owned");
    }
}

fn run(steps: &[Step]) {
    let mut world = World::new();
    for step in steps {
        world.apply(step);
        world.check();
    }
    world.converge();
}

/// The revocation timeout expires while appends fail. The member is removed despite a later heartbeat.
#[test]
fn the_revocation_timeout_applies_after_a_lost_response() {
    use Step::{Advance, Beat, FailAppends, LoseResponse};
    run(&[
        Beat(0),
        Beat(1),
        Beat(0),
        Advance(61_000),
        Beat(0),
        Beat(2),
        Beat(0),
        Advance(500),
        Beat(0),
        LoseResponse(2),
        FailAppends(true),
        Advance(61_000),
        FailAppends(false),
        Beat(2),
        Advance(500),
        Beat(3),
    ]);
}

#[test]
fn a_classic_member_whose_join_could_not_be_stored_need_not_sync() {
    use Step::{Advance, Beat, ClassicBeat, ClassicJoin, ClassicSync, FailAppends};
    run(&[
        ClassicJoin,
        Beat(0),
        ClassicJoin,
        FailAppends(true),
        ClassicSync,
        ClassicJoin,
        Advance(61_000),
        Beat(0),
        FailAppends(false),
        ClassicBeat,
        Advance(500),
        Beat(0),
    ]);
}

#[test]
fn a_classic_member_that_has_just_synced_is_not_removed_for_an_earlier_deadline() {
    use Step::{Advance, Beat, ClassicBeat, ClassicJoin, ClassicSync, FailAppends};
    run(&[
        ClassicJoin,
        ClassicSync,
        Beat(0),
        Beat(0),
        ClassicJoin,
        ClassicBeat,
        FailAppends(true),
        Advance(61_000),
        FailAppends(false),
        ClassicSync,
        Advance(500),
        Beat(1),
    ]);
}

#[test]
fn a_pending_revocation_survives_a_downgrade() {
    use Step::{Beat, ClassicJoin, ClassicSync, Leave};
    run(&[ClassicJoin, ClassicSync, Beat(0), ClassicJoin, Leave(0), Beat(0)]);
}

#[test]
fn ownership_between_join_and_sync_survives_an_upgrade() {
    use Step::{Advance, Beat, ClassicJoin, ClassicSync, FailAppends};
    run(&[
        Beat(0),
        Advance(61_000),
        ClassicJoin,
        ClassicSync,
        FailAppends(true),
        ClassicJoin,
        ClassicSync,
        FailAppends(false),
        ClassicJoin,
        Beat(1),
    ]);
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 128, ..ProptestConfig::default() })]

    #[test]
    fn partitions_have_one_owner_at_any_time_and_offsets_survive_any_schedule(
        steps in prop::collection::vec(step(), 1..150),
    ) {
        run(&steps);
    }
}
