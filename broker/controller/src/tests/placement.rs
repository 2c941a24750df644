//! Placement by the controller through outages, and its repair.

use super::*;
use ottla_metadata::tolerance::{self, Layout};
use ottla_metadata::{ConfigResource, StaticSettings};
use ottla_types::TopicPartition;
use ottla_types::move_plan::{MovePlanAction, MovePlanState, NewMovePlan, PlannedMove, REPAIR_PLAN};
use ottla_types::settings::{PLACEMENT_RACKS, PLACEMENT_REPAIR};
use ottla_types::tolerance::Cause;
use proptest::prelude::*;
use std::collections::BTreeSet;

/// Brokers from 1 on, each with two directories. The sessions of unfenced brokers never expire.
struct Zoned {
    controller: Controller,
    now_ms: u64,
}

impl Zoned {
    /// Starts a broker in the rack that each letter names.
    fn new(racks: &str) -> Self {
        let mut zoned = Self::with_racks(cluster(1), "");
        zoned.controller.config.session_timeout_ms = u64::MAX / 2;
        zoned.send(Request::UnregisterBroker { broker: BrokerId(1), only_if_unused: false });
        Self::with_racks(zoned.controller, racks)
    }

    fn with_racks(controller: Controller, racks: &str) -> Self {
        let mut zoned = Self { controller, now_ms: 0 };
        for (id, rack) in (1..).zip(racks.chars()) {
            zoned.add(id, rack);
        }
        zoned
    }

    fn add(&mut self, id: i32, rack: char) {
        let directories = vec![directory(id), directory(500 + id)];
        self.send(Request::RegisterBroker(RegisterBroker {
            rack: Some(rack.into()),
            directories,
            ..registration(id)
        }));
        self.resume(id);
    }

    fn image(&self) -> &Image {
        self.controller.image()
    }

    fn send(&mut self, request: Request) -> Reply {
        self.controller.handle(self.now_ms, request).reply
    }

    fn stop(&mut self, ids: &[i32]) {
        ids.iter().for_each(|id| fence(&mut self.controller, *id));
    }

    fn resume(&mut self, id: i32) {
        self.send(Request::BrokerHeartbeat(heartbeat(&self.controller, id)));
        assert!(self.image().is_active(BrokerId(id)));
    }

    fn create(
        &mut self,
        name: &str,
        partitions: i32,
        factor: i16,
        configs: &[(&str, &str)],
    ) -> Result<(), ErrorCode> {
        let configs =
            configs.iter().map(|(key, value)| ((*key).to_owned(), Some((*value).to_owned()))).collect();
        let topic = CreateTopic {
            partitions,
            replication_factor: factor,
            configs,
            ..CreateTopic::with_defaults(name)
        };
        let Reply::CreateTopics(mut results) =
            self.send(Request::CreateTopics { topics: vec![topic], validate_only: false })
        else {
            panic!()
        };
        results.remove(0).1.map(drop).map_err(|error| error.code)
    }

    fn grow(&mut self, name: &str, by: i32) {
        let Some(topic) = self.image().topic_by_name(name) else { return };
        let more =
            NewPartitions { name: name.into(), count: topic.partitions.len() as i32 + by, assignments: None };
        self.send(Request::CreatePartitions { topics: vec![more], validate_only: false });
    }

    fn enable_repair(&mut self, is_enabled: bool) {
        let mut draft = self.controller.draft();
        let settings = [(PLACEMENT_REPAIR.to_owned(), is_enabled.to_string())].into();
        self.controller.store(&mut draft, &ConfigResource::all_brokers(), &settings).unwrap();
        self.controller.finish(draft, Reply::Done);
    }

    /// Lets a search for repairs and a step of the plans pass, but copies nothing.
    fn wait(&mut self) {
        for pause_ms in [5_000, 1_000] {
            self.now_ms += pause_ms;
            self.controller.tick(self.now_ms);
        }
    }

    /// Lets all active replicas catch up.
    fn copy(&mut self) {
        for key in self.keys() {
            let state = partition(&self.controller, key).clone();
            let active = state.replicas.iter().filter(|id| self.image().is_active(**id));
            let isr: Vec<i32> = active.map(|id| id.0).collect();
            if isr.len() > state.isr.len() && !state.leader.is_none() {
                let epoch = self.image().broker(state.leader).unwrap().epoch;
                let topics = vec![(key.topic_id, vec![isr::change(&self.controller, key, &isr)])];
                self.send(Request::AlterPartition { broker: state.leader, epoch, topics });
            }
        }
    }

    fn repair(&mut self) {
        for _ in 0..500 {
            self.copy();
            self.wait();
            if self.image().displaced().is_empty() && self.image().unfinished_plans().count() == 0 {
                return;
            }
        }
        panic!("the repair does not end: {:?}", self.image().displaced());
    }

    fn keys(&self) -> Vec<TopicIdPartition> {
        let topics = self.image().topics().values();
        let of = |topic_id, count: usize| {
            (0..count as i32).map(move |partition| TopicIdPartition { topic_id, partition })
        };
        topics.flat_map(|topic| of(topic.id, topic.partitions.len())).collect()
    }

    fn sets(&self) -> Vec<Vec<BrokerId>> {
        self.keys().into_iter().map(|key| partition(&self.controller, key).replicas.to_vec()).collect()
    }

    fn racks(&self, brokers: impl IntoIterator<Item = BrokerId>) -> BTreeSet<String> {
        brokers.into_iter().map(|id| self.image().broker(id).unwrap().rack.clone().unwrap()).collect()
    }

    /// The difference between the brokers with the most and the fewest preferred leaders.
    fn leader_gap(&self) -> usize {
        let sets = self.sets();
        gap(self.image().brokers().keys().map(|id| sets.iter().filter(|set| set[0] == *id).count()))
    }

    /// The largest difference between two directories of one broker.
    fn directory_gap(&self) -> usize {
        let gaps = self.image().brokers().values().map(|broker| {
            let held = || {
                self.image()
                    .partitions_of(broker.id)
                    .map(|key| partition(&self.controller, key).directory(broker.id))
            };
            gap(broker.directories.iter().map(|directory| held().filter(|found| found == directory).count()))
        });
        gaps.max().unwrap()
    }

    fn causes(&self) -> BTreeSet<Cause> {
        let tolerance = tolerance::assess(&Layout::of(self.image(), &StaticSettings::new(), |_| true));
        tolerance.risks.iter().map(|risk| risk.cause).collect()
    }

    /// Three zones, and a topic that was created while `min.insync.replicas` forced it into two.
    fn after_an_outage() -> Self {
        let mut zoned = Self::new("abcabc");
        zoned.stop(&[3, 6]);
        zoned.create("t", 12, 3, &[("min.insync.replicas", "3")]).unwrap();
        assert!(zoned.sets().into_iter().all(|set| zoned.racks(set).len() == 2));
        zoned.wait();
        assert_eq!(zoned.image().move_plans().len(), 0, "nothing moves during the outage");
        zoned.resume(3);
        zoned.resume(6);
        zoned
    }

    fn plan_states(&self) -> Vec<(&str, MovePlanState)> {
        self.image().move_plans().values().map(|plan| (&*plan.name, plan.state)).collect()
    }
}

fn gap(counts: impl Iterator<Item = usize>) -> usize {
    let counts: Vec<usize> = counts.collect();
    counts.iter().max().unwrap() - counts.iter().min().unwrap()
}

fn one_move(name: &str, topic: &str, replicas: &[i32]) -> Request {
    let moves = vec![PlannedMove { topic: topic.into(), partition: 0, replicas: replicas.to_vec() }];
    Request::SubmitMovePlan(NewMovePlan { name: name.into(), moves, ..NewMovePlan::default() })
}

#[test]
fn small_topics_share_the_leaders_and_the_directories() {
    let mut zoned = Zoned::new("abc");
    for round in 0..45 {
        zoned.create(&format!("pair{round}"), 1, 2, &[]).unwrap();
        zoned.create(&format!("single{round}"), 1, 1, &[]).unwrap();
    }
    assert_eq!(zoned.leader_gap(), 0);
    assert!(zoned.directory_gap() <= 1);
}

#[test]
fn a_full_directory_gets_no_new_replica() {
    let mut zoned = Zoned::new("a");
    let full_directories = vec![directory(1)];
    zoned.send(Request::BrokerHeartbeat(BrokerHeartbeat {
        full_directories,
        ..heartbeat(&zoned.controller, 1)
    }));
    zoned.create("t", 4, 1, &[]).unwrap();
    assert_eq!(zoned.image().directory_load(BrokerId(1), directory(501)).staying, 4);
}

#[test]
fn a_topic_spans_a_rack_that_is_down_without_a_repair() {
    let mut zoned = Zoned::new("abcabc");
    zoned.stop(&[3, 6]);
    zoned.create("t", 12, 3, &[("min.insync.replicas", "2")]).unwrap();
    assert!(zoned.sets().into_iter().all(|set| zoned.racks(set).len() == 3));
    assert!(zoned.keys().into_iter().all(|key| partition(&zoned.controller, key).isr.len() == 2));
    assert_eq!((zoned.leader_gap(), zoned.image().displaced().len()), (0, 0));
}

#[test]
fn what_an_outage_forced_into_two_zones_is_moved_back() {
    let mut zoned = Zoned::after_an_outage();
    assert_eq!(Image::from_snapshot(zoned.image().to_snapshot()).unwrap(), *zoned.image());
    zoned.repair();
    assert_eq!(zoned.plan_states(), [(REPAIR_PLAN, MovePlanState::Completed)]);
    assert!(zoned.sets().into_iter().all(|set| zoned.racks(set).len() == 3));
    assert_eq!(zoned.leader_gap(), 0);
}

#[test]
fn the_repair_waits_while_it_is_disabled_or_another_plan_is_unfinished() {
    let mut zoned = Zoned::after_an_outage();
    let before = zoned.sets();
    zoned.enable_repair(false);
    zoned.wait();
    assert_eq!((zoned.sets(), zoned.plan_states()), (before, vec![]));

    create(&mut zoned.controller, "other", &[&[1]], &[]);
    zoned.send(one_move("mine", "other", &[2]));
    zoned.enable_repair(true);
    zoned.wait();
    assert_eq!(zoned.plan_states(), [("mine", MovePlanState::Running)]);
    zoned.copy();
    zoned.wait();
    zoned.wait();
    assert_eq!(zoned.plan_states()[1], (REPAIR_PLAN, MovePlanState::Running));

    zoned.enable_repair(false);
    zoned.wait();
    assert_eq!((zoned.image().reassigning().len(), zoned.image().displaced().len()), (0, 12));
}

#[test]
fn a_cancelled_repair_does_not_return() {
    let mut zoned = Zoned::after_an_outage();
    let before = zoned.sets();
    zoned.wait();
    zoned.send(Request::AlterMovePlan { name: REPAIR_PLAN.into(), action: MovePlanAction::Cancel });
    zoned.wait();
    assert_eq!((zoned.sets(), zoned.plan_states()), (before, vec![(REPAIR_PLAN, MovePlanState::Cancelled)]));
    assert!(matches!(zoned.send(one_move(REPAIR_PLAN, "t", &[1, 2, 3])), Reply::MovePlan(Err(_))));
}

#[test]
fn an_assignment_that_a_user_chose_is_reported_and_stays() {
    let mut zoned = Zoned::new("abcabc");
    zoned.stop(&[6]);
    zoned.create("placed", 2, 3, &[("min.insync.replicas", "2")]).unwrap();
    let displaced = *zoned.image().displaced().keys().next().unwrap();
    let moves = vec![(TopicPartition::new("placed", displaced.partition), Some(ids(&[1, 4, 2])))];
    zoned.send(Request::Reassign { moves, allow_replication_factor_change: false });
    let manual = create(&mut zoned.controller, "manual", &[&[1, 4, 2]], &[("min.insync.replicas", "2")])[0];
    zoned.resume(6);
    zoned.repair();
    for key in [displaced, manual] {
        assert_eq!(partition(&zoned.controller, key).replicas, ids(&[1, 4, 2]));
    }
    assert_eq!(zoned.causes(), [Cause::Assignment].into());
}

#[test]
fn a_zone_that_registers_late_gets_its_replicas() {
    let mut zoned = Zoned::new("abab");
    zoned.controller.config.configured_brokers = 6;
    zoned.create("t", 12, 3, &[("min.insync.replicas", "2")]).unwrap();
    zoned.add(5, 'c');
    zoned.wait();
    assert_eq!((zoned.plan_states(), zoned.causes()), (vec![], [Cause::Displaced].into()));
    zoned.add(6, 'c');
    zoned.repair();
    assert_eq!(zoned.causes(), [].into());
    assert_eq!([5, 6].map(|id| zoned.image().replica_count(BrokerId(id))), [6, 6]);
}

#[test]
fn a_broker_that_never_returns_ends_the_intentions_that_name_it() {
    let mut zoned = Zoned::new("abcabc");
    zoned.stop(&[6]);
    zoned.create("t", 12, 3, &[]).unwrap();
    let before = zoned.sets();
    zoned.send(Request::UnregisterBroker { broker: BrokerId(6), only_if_unused: true });
    zoned.repair();
    assert_eq!(zoned.sets(), before);
}

#[test]
fn no_request_gives_a_replica_to_a_broker_outside_the_allowed_racks() {
    let mut zoned = Zoned::new("abcabc");
    assert_eq!(zoned.create("typo", 1, 1, &[(PLACEMENT_RACKS, "z")]), Err(ErrorCode::InvalidConfig));
    assert_eq!(
        zoned.create("wide", 1, 3, &[(PLACEMENT_RACKS, "a")]),
        Err(ErrorCode::InvalidReplicationFactor)
    );
    zoned.create("t", 4, 2, &[(PLACEMENT_RACKS, "a, b")]).unwrap();
    zoned.grow("t", 4);
    assert_eq!(zoned.racks(zoned.sets().concat()), ["a".to_owned(), "b".to_owned()].into());

    zoned.create("free", 1, 3, &[]).unwrap();
    let too_narrow = [(PLACEMENT_RACKS.to_owned(), "a".to_owned())].into();
    let refused =
        zoned.controller.store(&mut zoned.controller.draft(), &ConfigResource::topic("free"), &too_narrow);
    assert_eq!(refused.unwrap_err().code, ErrorCode::InvalidConfig);

    let before = zoned.image().clone();
    assert!(matches!(zoned.send(one_move("p", "t", &[1, 3])), Reply::MovePlan(Err(_))));
    let moves = vec![(TopicPartition::new("t", 0), Some(ids(&[1, 3])))];
    zoned.send(Request::Reassign { moves, allow_replication_factor_change: false });
    let more = NewPartitions { name: "t".into(), count: 9, assignments: Some(vec![ids(&[1, 3])]) };
    zoned.send(Request::CreatePartitions { topics: vec![more], validate_only: false });
    assert_eq!(*zoned.image(), before);
}

#[derive(Debug, Clone)]
enum Event {
    Create { partitions: i32, factor: i16, minimum: usize },
    Grow { topic: usize, by: i32 },
    StopBroker(usize),
    StopRack(usize),
    StartAll,
    Wait,
}

fn event() -> impl Strategy<Value = Event> {
    let partitions = prop_oneof![4 => Just(1), 2 => 2..7, 1 => 7..40];
    prop_oneof![
        12 => (partitions, 1..4i16, 1..4usize).prop_map(|(partitions, factor, minimum)| Event::Create { partitions, factor, minimum }),
        3 => (0..40usize, 1..6).prop_map(|(topic, by)| Event::Grow { topic, by }),
        2 => any::<usize>().prop_map(Event::StopBroker),
        1 => any::<usize>().prop_map(Event::StopRack),
        2 => Just(Event::StartAll),
        2 => Just(Event::Wait),
    ]
}

fn run(zoned: &mut Zoned, racks: &[u8], step: usize, event: &Event) {
    let all = 1..=racks.len() as i32;
    match *event {
        Event::Create { partitions, factor, minimum } => {
            let created = zoned.create(
                &format!("t{step}"),
                partitions,
                factor,
                &[("min.insync.replicas", &minimum.to_string())],
            );
            assert_eq!(created.is_ok(), all.into_iter().any(|id| zoned.image().is_active(BrokerId(id))));
        }
        Event::Grow { topic, by } => zoned.grow(&format!("t{topic}"), by),
        Event::StopBroker(pick) => zoned.stop(&[(pick % racks.len()) as i32 + 1]),
        Event::StopRack(pick) => {
            let members: Vec<i32> =
                all.filter(|id| racks[*id as usize - 1] == racks[pick % racks.len()]).collect();
            zoned.stop(&members);
        }
        Event::StartAll => all.for_each(|id| zoned.resume(id)),
        Event::Wait => {
            zoned.copy();
            zoned.wait();
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(24))]

    #[test]
    fn placement_is_even_after_any_history(
        racks in prop_oneof![3 => prop::collection::vec(b'a'..b'e', 4..13), 1 => prop::collection::vec(b'a'..b'f', 13..=100)],
        events in prop::collection::vec(event(), 1..60),
    ) {
        let mut zoned = Zoned::new(str::from_utf8(&racks).unwrap());
        for (step, event) in events.iter().chain([&Event::StartAll]).enumerate() {
            run(&mut zoned, &racks, step, event);
        }
        zoned.repair();
        let rack_count = zoned.racks(zoned.image().brokers().keys().copied()).len();
        for set in zoned.sets() {
            prop_assert_eq!(zoned.racks(set.clone()).len(), set.len().min(rack_count));
        }
        // A topic that grows is balanced in itself first, which can cost the cluster one more leader.
        let has_grown = events.iter().any(|event| matches!(event, Event::Grow { .. }));
        prop_assert!(zoned.leader_gap() <= if has_grown { 2 } else { 1 }, "{}", zoned.leader_gap());
        prop_assert!(zoned.directory_gap() <= 1, "{}", zoned.directory_gap());
        prop_assert!(zoned.causes().iter().all(|cause| cause.is_by_design()));
    }
}
