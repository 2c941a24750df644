//! The balancer with the real controller, and with brokers that exist only as their reports.

use super::*;
use crate::balance::{Balancer, Call, Histories, Outcome, Report, Traffic, View, Volumes};
use ottla_metadata::StaticSettings;
use ottla_types::balance::*;
use ottla_types::move_plan::*;
use ottla_types::random::SplitMix64;
use std::collections::{BTreeMap, BTreeSet};

const MB: u64 = 1_000_000;
const GB: u64 = 1_000 * MB;

/// Six brokers in three racks. The first 6 of the 60 partitions of `t` have nine tenths of the traffic.
struct World {
    controller: Controller,
    balancer: Balancer,
    file: StaticSettings,
    keys: Vec<TopicIdPartition>,
    rates: Vec<u64>,
    queues: Vec<i32>,
    free_bytes: u64,
    /// Other files have filled the volume of this broker.
    filled: Option<i32>,
    kept: BTreeMap<i32, Histories>,
    minute: u64,
    /// The controller's clock stands almost still, so that no session expires.
    ticks_ms: u64,
    /// The minutes of the automatic plans.
    started: Vec<u64>,
}

impl World {
    fn new(mode: &str, seed: u64) -> Self {
        let mut controller = cluster(6);
        for id in 1..=6 {
            controller.handle(0, Request::UnregisterBroker { broker: BrokerId(id), only_if_unused: false });
            let rack = Some(format!("r{}", id % 3));
            controller.handle(0, Request::RegisterBroker(RegisterBroker { rack, ..registration(id) }));
            controller.handle(0, Request::BrokerHeartbeat(heartbeat(&controller, id)));
        }
        let mut random = SplitMix64::new(seed);
        let mut sets = vec![[1, 2, 3]; 60];
        for set in &mut sets[if seed == 0 { 6 } else { 0 }..] {
            *set = set.map(|id| id + 3 * (random.next_u64() % 2) as i32);
            set.rotate_left((random.next_u64() % 3) as usize);
        }
        let keys = create(&mut controller, "t", &Vec::from_iter(sets.iter().map(|set| &set[..])), &[]);
        Self {
            controller,
            balancer: Balancer::default(),
            file: [("ottla.balance".to_owned(), mode.to_owned())].into(),
            keys,
            rates: (0..60).map(|index| if index < 6 { 15 * MB } else { 10 * MB / 54 }).collect(),
            queues: Vec::new(),
            filled: None,
            free_bytes: 900 * GB,
            kept: BTreeMap::new(),
            minute: 0,
            ticks_ms: 0,
            started: Vec::new(),
        }
    }

    fn call(&mut self, call: Call) -> Result<Outcome, ApiError> {
        self.balancer.handle(
            View { image: self.controller.image(), file: &self.file, now_ms: self.minute * 60_000 },
            call,
        )
    }

    fn ask(&mut self, query: Query) -> Answer {
        let Outcome::Answer(answer) = self.call(Call::Query(query)).unwrap() else { panic!() };
        answer
    }

    fn propose(&mut self, goal: Goal) -> Proposal {
        match self.ask(Query::Propose { goal }) {
            Answer::Proposal(proposal) => proposal,
            other => panic!("{other:?}"),
        }
    }

    fn status(&mut self) -> Status {
        let Answer::Status(status) = self.ask(Query::Status {}) else { panic!() };
        status
    }

    fn approve(&mut self, proposal: &Proposal) -> Result<MovePlanStatus, ApiError> {
        let approval = Approval::new(proposal.summary.number, MoveLimits::default());
        let Outcome::Request(request) = self.call(Call::Prepare(approval))? else { panic!() };
        let Reply::MovePlan(result) = self.send(*request) else { panic!() };
        result
    }

    fn send(&mut self, request: Request) -> Reply {
        self.controller.handle(self.ticks_ms, request).reply
    }

    fn report(&mut self, id: i32) {
        let led = self
            .keys
            .iter()
            .zip(&self.rates)
            .filter(|(key, _)| partition(&self.controller, **key).leader.0 == id);
        let traffic = |key: &TopicIdPartition, rate| Traffic {
            produced: rate,
            read_from_leader: rate,
            read_from_followers: 0,
            is_queue: self.queues.contains(&key.partition),
        };
        let report = Report {
            broker: BrokerId(id),
            weight: 100,
            volumes: Some(Volumes {
                total_bytes: 1_000 * GB,
                free_bytes: if self.filled == Some(id) { 0 } else { self.free_bytes },
            }),
            sizes: led.clone().map(|(key, _)| (*key, if key.partition < 6 { 30 * GB } else { GB })).collect(),
            traffic: Some(
                led.filter(|(_, rate)| **rate > 0).map(|(key, rate)| (*key, traffic(key, *rate))).collect(),
            ),
            histories: self.kept.remove(&id).unwrap_or_default(),
        };
        let Ok(Outcome::Histories(histories)) = self.call(Call::Report(report)) else { panic!() };
        self.kept.insert(id, histories);
    }

    fn pass(&mut self, minutes: u64) {
        for _ in 0..minutes {
            self.minute += 1;
            (1..=6).for_each(|id| self.report(id));
            let view =
                View { image: self.controller.image(), file: &self.file, now_ms: self.minute * 60_000 };
            assert!(self.balancer.is_round_due(view));
            if let Some(request) = self.balancer.run_round(view) {
                assert!(matches!(self.send(request), Reply::MovePlan(Ok(_))));
                self.started.push(self.minute);
            }
        }
    }

    fn finish_moves(&mut self) {
        while self.controller.image().unfinished_plans().next().is_some() {
            self.ticks_ms += 25;
            assert!(self.ticks_ms < 5_000);
            self.controller.tick(self.ticks_ms);
            for key in self.controller.image().reassigning().clone() {
                let state = partition(&self.controller, key);
                let change = isr::change(&self.controller, key, &broker_list(&state.replicas));
                let epoch = self.controller.image().brokers()[&state.leader].epoch;
                self.send(Request::AlterPartition {
                    broker: state.leader,
                    epoch,
                    topics: vec![(key.topic_id, vec![change])],
                });
            }
        }
    }

    fn run(&mut self, moves: Vec<PlannedMove>) {
        let reply = self.send(Request::SubmitMovePlan(NewMovePlan {
            name: "other".into(),
            moves,
            ..Default::default()
        }));
        assert!(matches!(reply, Reply::MovePlan(Ok(_))), "{reply:?}");
    }

    fn replicas(&self, index: i32) -> Vec<i32> {
        broker_list(&partition(&self.controller, self.keys[index as usize]).replicas)
    }

    /// The busiest broker in percent of the mean of those with replicas, from the real leaders.
    fn busiest(&self) -> u64 {
        let mut loads = BTreeMap::<_, u64>::new();
        for (key, rate) in self.keys.iter().zip(&self.rates) {
            let state = partition(&self.controller, *key);
            assert_eq!(BTreeSet::from_iter(state.replicas.iter().map(|id| id.0 % 3)).len(), 3);
            for broker in &state.replicas {
                *loads.entry(broker).or_default() += if *broker == state.leader { 4 * rate } else { *rate };
            }
        }
        100 * loads.len() as u64 * loads.values().max().unwrap() / loads.values().sum::<u64>()
    }
}

fn measured(mode: &str) -> World {
    let mut world = World::new(mode, 0);
    world.pass(1);
    world
}

#[test]
fn one_proposal_evens_out_any_placement_and_runs_as_it_was_shown() {
    for seed in 0..100 {
        let mut world = World::new("suggest", seed);
        world.pass(1);
        let proposal = world.propose(Goal::Load);
        assert!(world.busiest().abs_diff(100 + u64::from(proposal.summary.imbalance_percent.before)) <= 1);
        world.approve(&proposal).unwrap();
        assert_eq!(
            world.status().remaining.remove(BALANCE_PLAN).unwrap_or_default(),
            proposal.summary.effort
        );
        world.finish_moves();
        assert!(proposal.moves.iter().all(|moved| world.replicas(moved.partition) == moved.replicas.after));
        assert!(world.busiest() <= 110, "seed {seed}: {:?}", proposal.summary);
        assert_eq!(world.propose(Goal::Load).moves, []);
    }
}

#[test]
fn a_daily_cycle_with_noise_and_new_controllers_moves_nothing_after_two_hours() {
    for seed in 0..3 {
        let mut world = World::new("full", seed);
        let mut random = SplitMix64::new(seed);
        let base = world.rates.clone();
        for minute in 0..24 * 60 {
            for (index, rate) in world.rates.iter_mut().enumerate() {
                let phase = f64::from(minute + 10 * (index as u32 % 3)) / 1_440.0 * std::f64::consts::TAU;
                *rate = (base[index] as f64 * (1.0 + 0.8 * phase.sin())) as u64
                    * (50 + random.next_u64() % 101)
                    / 100;
            }
            if minute % 400 == 399 {
                world.balancer = Balancer::default();
            }
            world.pass(1);
            world.finish_moves();
        }
        world.rates = base;
        assert!(matches!(world.started[..], [60..=120]), "seed {seed}: {:?}", world.started);
        assert!(world.busiest() <= 115, "seed {seed}: {}", world.busiest());
    }
}

#[test]
fn the_default_only_suggests_and_keeps_the_number_through_noise() {
    let mut world = measured("suggest");
    world.file.clear();
    let number = world.status().suggestion.unwrap().number;
    world.rates[3] += MB / 2;
    world.pass(100);
    assert_eq!((world.status().suggestion.unwrap().number, world.started.len()), (number, 0));
}

#[test]
fn a_new_controller_knows_the_peaks_once_every_broker_has_reported() {
    let mut world = measured("suggest");
    world.pass(61);
    let by_day = world.status().imbalance_percent;
    world.rates.fill(0);
    world.balancer = Balancer::default();
    (1..=5).for_each(|id| world.report(id));
    assert_eq!(
        world.status(),
        Status { message: "broker 6 has not reported its traffic yet".into(), ..Status::default() }
    );
    world.pass(100);
    assert_eq!(world.status().imbalance_percent, by_day);
}

#[test]
fn a_burst_starts_no_plan() {
    let mut world = measured("full");
    world.pass(30);
    world.rates.fill(0);
    world.pass(120);
    assert!(world.started.is_empty());
}

#[test]
fn the_mode_leaders_copies_nothing() {
    let mut world = measured("leaders");
    let members =
        |world: &World| Vec::from_iter((0..60).map(|index| BTreeSet::from_iter(world.replicas(index))));
    let before = members(&world);
    for _ in 0..3 {
        world.pass(65);
        world.finish_moves();
    }
    assert_eq!((members(&world), world.started.len()), (before, 1));
    assert!(world.busiest() < 200);
    assert_eq!(world.status().suggestion.unwrap().goal, Goal::Load);
}

#[test]
fn a_cancelled_plan_stays_away_for_six_hours_also_under_a_new_controller() {
    let mut world = measured("full");
    world.pass(59);
    world.send(Request::AlterMovePlan { name: BALANCE_PLAN.into(), action: MovePlanAction::Cancel });
    world.balancer = Balancer::default();
    world.pass(370);
    assert_eq!(world.started, [60, 421]);
}

#[test]
fn a_proposal_neither_disturbs_nor_undoes_another_plan() {
    let mut world = measured("full");
    let proposal = world.propose(Goal::Load);
    let index = proposal.moves[0].partition;
    world.run(vec![PlannedMove { topic: "t".into(), partition: index, replicas: vec![1, 2, 3, 4] }]);
    world.pass(100);
    assert_eq!(
        (world.approve(&proposal).unwrap_err().code, world.started.len()),
        (ErrorCode::PolicyViolation, 0)
    );
    world.finish_moves();
    assert_eq!(world.approve(&proposal).unwrap().skipped, 1);
    world.finish_moves();
    assert_eq!(world.replicas(index), [1, 2, 3, 4]);
}

#[test]
fn a_late_approval_leaves_a_recreated_topic_alone() {
    let mut world = measured("suggest");
    let proposal = world.propose(Goal::Load);
    world.send(Request::DeleteTopics { topics: vec![TopicRef::Name("t".into())] });
    create(&mut world.controller, "t", &[&[1, 2, 3][..]; 60], &[]);
    assert!(world.approve(&proposal).unwrap_err().to_string().contains("have changed"));
    world.balancer = Balancer::default();
    assert_eq!(world.approve(&proposal).unwrap_err().code, ErrorCode::ResourceNotFound);
}

#[test]
fn no_volume_exceeds_its_limit_even_if_all_moves_start_together() {
    let mut world = measured("suggest");
    let generous = world.propose(Goal::Size);
    assert!(generous.summary.imbalance_percent.after <= 10);
    world.free_bytes = 250 * GB;
    world.pass(1);
    assert_eq!(world.approve(&generous).unwrap_err().code, ErrorCode::PolicyViolation);
    for goal in [Goal::Load, Goal::Size] {
        let moves = world.propose(goal).moves;
        let incoming = (1..=6).map(|id| {
            let new = moves
                .iter()
                .filter(|to| to.replicas.after.contains(&id) && !to.replicas.before.contains(&id));
            new.map(|to| if to.partition < 6 { 30 } else { 1 }).sum::<u64>()
        });
        assert!((30..=50).contains(&incoming.max().unwrap()));
    }
}

#[test]
fn a_partition_that_no_broker_can_carry_is_named() {
    let mut world = World::new("suggest", 0);
    world.rates[0] = 500 * MB;
    world.pass(1);
    assert_eq!(world.propose(Goal::Load).obstacle.unwrap().topic.as_deref(), Some("t"));
}

#[test]
fn a_drain_is_weighed_without_further_copies_and_must_fit() {
    let mut world = measured("suggest");
    let drained = (0..60).filter(|index| world.replicas(*index).contains(&1));
    let moves = Vec::from_iter(drained.map(|partition| {
        let replicas = world.replicas(partition).into_iter().map(|id| if id == 1 { 4 } else { id }).collect();
        PlannedMove { topic: "t".into(), partition, replicas }
    }));
    let query = Query::Weigh { moves: moves.clone(), purpose: Purpose::Drain { brokers: vec![1] } };
    let Answer::Moves(weighed) = world.ask(query.clone()) else { panic!() };
    let members = |moves: &[PlannedMove]| {
        Vec::from_iter(moves.iter().map(|to| BTreeSet::from_iter(to.replicas.clone())))
    };
    assert_eq!(members(&weighed), members(&moves));
    assert_eq!(weighed[..6].iter().filter(|to| to.replicas[0] == 4).count(), 2);
    world.free_bytes = 200 * GB;
    world.pass(1);
    assert!(world.call(Call::Query(query)).unwrap_err().to_string().contains("broker 4 would receive"));
}

#[test]
fn a_weighed_scale_up_leaves_nothing_to_balance() {
    let mut world = measured("suggest");
    let moves = vec![PlannedMove { topic: "t".into(), partition: 0, replicas: vec![4, 2, 3] }];
    let Answer::Moves(weighed) = world.ask(Query::Weigh { moves, purpose: Purpose::Spread {} }) else {
        panic!()
    };
    world.run(weighed);
    world.finish_moves();
    assert!(world.busiest() <= 110);
    assert_eq!(world.propose(Goal::Load).moves, []);
}

#[test]
fn queues_keep_their_leaders_while_other_partitions_can_move() {
    for queues in [[0, 1], [2, 3], [4, 5]] {
        let mut world = World::new("suggest", 0);
        world.queues = queues.into();
        world.pass(1);
        let moved = world.propose(Goal::Leaders).moves.into_iter().map(|to| to.partition);
        let others = Vec::from_iter((0..6).filter(|index| !queues.contains(index)));
        assert_eq!(Vec::from_iter(moved.filter(|index| *index < 6)), others);
    }
}

#[test]
fn a_destination_is_not_overloaded_in_any_order_of_the_moves() {
    let mut world = World::new("suggest", 0);
    world.rates[..6].copy_from_slice(&[20, 20, 20, 20, 20, 0].map(|rate| rate * MB));
    world.pass(1);
    let proposal = world.propose(Goal::Load);
    let mean = proposal.brokers.iter().map(|broker| broker.bytes_per_second.before).sum::<u64>() / 6;
    for broker in &proposal.brokers[3..] {
        let copies = |set: &[i32]| {
            set.iter().position(|id| *id == broker.id).map_or(0, |at| if at == 0 { 4_u64 } else { 1 })
        };
        // The broker gets all that it is to receive before it loses anything.
        let gains = proposal.moves.iter().map(|to| {
            copies(&to.replicas.after).saturating_sub(copies(&to.replicas.before))
                * world.rates[to.partition as usize]
        });
        let highest = broker.bytes_per_second.before + gains.sum::<u64>();
        assert!((mean / 2..=mean * 12 / 10).contains(&highest), "{broker:?}: {highest} of {mean}");
    }
}

#[test]
fn a_balancer_without_memory_says_so_and_comes_back() {
    let mut world = measured("suggest");
    assert_eq!(world.balancer.fit_into(world.controller.image(), 60_000), 0);
    assert!(world.status().message.starts_with("the controller lacks memory"));
    assert_eq!(world.balancer.fit_into(world.controller.image(), 70_000), 60 * 1_024);
    world.pass(1);
    assert!(world.status().suggestion.is_some());
}

#[test]
fn a_job_that_runs_every_few_minutes_is_balanced_as_it_was_announced() {
    let mut world = measured("full");
    let announced = world.status().suggestion.unwrap().number;
    let busy = world.rates.clone();
    for minute in 1..60 {
        world.rates = if minute % 10 == 0 { busy.clone() } else { vec![0; 60] };
        world.pass(1);
    }
    let plan = world.controller.image().unfinished_plans().next().unwrap();
    assert!(plan.reason.starts_with(&format!("proposal {announced},")), "{}", plan.reason);
}

#[test]
fn a_volume_that_other_files_have_filled_is_relieved() {
    let mut world = World::new("suggest", 0);
    world.filled = Some(4);
    world.pass(1);
    assert_eq!(world.status().suggestion.unwrap().goal, Goal::Size);
    let bytes = world.propose(Goal::Size).brokers[3].bytes;
    assert!(bytes.after < bytes.before / 2, "{bytes:?}");
}

#[test]
fn a_broker_without_a_rack_stops_proposals_and_approvals() {
    let mut world = measured("suggest");
    let proposal = world.propose(Goal::Load);
    world.send(Request::RegisterBroker(RegisterBroker { rack: None, ..registration(7) }));
    world.send(Request::BrokerHeartbeat(heartbeat(&world.controller, 7)));
    assert_eq!(world.status().message, "broker 7 has no rack");
    assert!(world.approve(&proposal).unwrap_err().to_string().contains("broker 7 has no rack"));
}

#[test]
fn a_drain_avoids_a_full_broker_if_another_has_room() {
    let mut world = World::new("suggest", 0);
    world.keys.extend(create(&mut world.controller, "single", &[&[1][..]], &[]));
    world.rates.push(0);
    world.filled = Some(4);
    world.pass(1);
    let moves = vec![PlannedMove { topic: "single".into(), partition: 0, replicas: vec![4] }];
    let Answer::Moves(weighed) =
        world.ask(Query::Weigh { moves, purpose: Purpose::Drain { brokers: vec![1] } })
    else {
        panic!()
    };
    assert!(matches!(weighed[0].replicas[..], [5 | 6]), "{weighed:?}");
}

#[test]
fn an_imbalance_that_leaders_cannot_mend_does_not_hasten_the_next_plan() {
    let mut world = measured("leaders");
    world.pass(60);
    world.finish_moves();
    world.pass(400);
    let led = Vec::from_iter((0..6).filter(|index| world.replicas(*index)[0] == 1));
    for index in led {
        world.rates[index as usize] *= 20;
    }
    world.pass(50);
    assert_eq!(world.started, [60]);
    world.pass(30);
    assert_eq!(world.started.len(), 2);
}

#[test]
fn partitions_with_equal_bytes_weigh_the_same_whichever_began_first() {
    let mut world = World::new("suggest", 0);
    world.rates.fill(0);
    for rates in [[3, 0, 0, 0, 0, 3], [0; 6], [27, 30, 30, 30, 30, 27]] {
        world.rates[..6].copy_from_slice(&rates.map(|rate| rate * MB));
        world.pass(1);
    }
    let after = world.propose(Goal::Load).brokers.into_iter().map(|broker| broker.bytes_per_second.after);
    assert_eq!(Vec::from_iter(after), [60 * MB; 6]);
}

#[test]
fn a_full_volume_does_not_make_a_burst_last() {
    let mut world = World::new("leaders", 0);
    world.filled = Some(4);
    world.pass(30);
    world.rates.fill(0);
    world.pass(120);
    assert!(world.started.is_empty());
}

#[test]
fn a_broker_that_was_cordoned_after_the_proposal_gets_no_leaders() {
    let mut world = measured("suggest");
    let proposal = world.propose(Goal::Leaders);
    world.send(Request::BrokerHeartbeat(BrokerHeartbeat {
        cordoned: Some(true),
        ..heartbeat(&world.controller, 2)
    }));
    assert!(world.approve(&proposal).unwrap_err().to_string().contains("Broker 2 is down or cordoned"));
    for goal in [Goal::Load, Goal::Size, Goal::Leaders] {
        let number = world.propose(goal).summary.number;
        world.call(Call::Prepare(Approval::new(number, MoveLimits::default()))).unwrap();
    }
}

#[test]
fn a_drain_uses_an_empty_broker_unless_that_is_drained_too() {
    let mut world = World::new("suggest", 0);
    world.send(Request::DeleteTopics { topics: vec![TopicRef::Name("t".into())] });
    world.keys = create(&mut world.controller, "t", &[&[1][..]], &[]);
    world.filled = Some(4);
    world.pass(1);
    let moves = vec![PlannedMove { topic: "t".into(), partition: 0, replicas: vec![4] }];
    let purpose = Purpose::Drain { brokers: vec![1, 2, 3, 5] };
    let Answer::Moves(weighed) = world.ask(Query::Weigh { moves, purpose }) else { panic!() };
    assert_eq!(weighed[0].replicas, [6]);
}

#[test]
fn a_full_broker_is_spared_even_a_copy_that_is_too_small_to_matter_for_balance() {
    let mut world = World::new("suggest", 0);
    world.keys.extend(create(&mut world.controller, "single", &[&[1][..]; 7], &[]));
    world.rates = vec![0; 67];
    world.filled = Some(2);
    world.pass(1);
    let moves = vec![PlannedMove { topic: "single".into(), partition: 6, replicas: vec![2] }];
    let purpose = Purpose::Drain { brokers: vec![1] };
    let Answer::Moves(weighed) = world.ask(Query::Weigh { moves, purpose }) else { panic!() };
    assert!(matches!(weighed[0].replicas[..], [3..=6]), "{weighed:?}");
}
