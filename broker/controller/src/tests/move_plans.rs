use super::*;
use crate::permit::SingleReplicaPolicy;
use ottla_metadata::ImageDelta;
use ottla_replication_core::move_throttle;
use ottla_types::TopicPartition;
use ottla_types::move_plan::*;

const RATE: u64 = 1_200;

/// Five brokers and the topic `t`.
struct Fixture {
    controller: Controller,
    keys: Vec<TopicIdPartition>,
    now_ms: u64,
}

/// A plan for the partitions of `t`, counted from `first`.
fn plan(name: &str, max_moves: u32, first: i32, targets: &[&[i32]]) -> NewMovePlan {
    let moves = (first..).zip(targets).map(|(partition, to)| PlannedMove {
        topic: "t".into(),
        partition,
        replicas: to.to_vec(),
    });
    let limits = MoveLimits { max_moves: Some(max_moves), bytes_per_second: Some(RATE) };
    NewMovePlan { name: name.into(), reason: "test".into(), moves: moves.collect(), limits }
}

impl Fixture {
    fn new(partitions: usize, replicas: &[i32]) -> Self {
        let mut controller = cluster(5);
        let keys = create(&mut controller, "t", &vec![replicas; partitions], &[("min.insync.replicas", "2")]);
        Self { controller, keys, now_ms: 0 }
    }

    /// Lets time pass with heartbeats, and checks the records and the snapshot against the controller's image.
    fn pass(&mut self, ms: u64) {
        self.now_ms += ms;
        for broker in self.controller.image().clone().brokers().values().filter(|broker| !broker.fenced) {
            self.controller
                .handle(self.now_ms, Request::BrokerHeartbeat(heartbeat(&self.controller, broker.id.0)));
        }
        let mut image = Image::from_snapshot(self.controller.image().to_snapshot()).unwrap();
        while self.controller.poll_timeout().is_some_and(|at_ms| at_ms <= self.now_ms) {
            image.apply(&self.controller.tick(self.now_ms).records, 0, &mut ImageDelta::default()).unwrap();
        }
        assert_eq!(&image, self.controller.image());
    }

    fn send(&mut self, request: Request) -> Reply {
        let reply = self.controller.handle(self.now_ms, request).reply;
        self.pass(100);
        reply
    }

    fn submit(&mut self, plan: NewMovePlan) {
        let reply = self.send(Request::SubmitMovePlan(plan));
        assert!(matches!(reply, Reply::MovePlan(Ok(_))), "{reply:?}");
    }

    fn alter(&mut self, action: MovePlanAction) {
        self.send(Request::AlterMovePlan { name: "p".into(), action });
    }

    fn set_isr(&mut self, index: usize, isr: &[i32]) {
        let key = self.keys[index];
        let broker = partition(&self.controller, key).leader;
        let epoch = self.controller.image().broker(broker).unwrap().epoch;
        let topics = vec![(key.topic_id, vec![isr::change(&self.controller, key, isr)])];
        self.send(Request::AlterPartition { broker, epoch, topics });
    }

    fn status(&mut self, name: &str) -> MovePlanStatus {
        let Reply::MovePlans(Ok(plans)) =
            self.controller.handle(self.now_ms, Request::DescribeMovePlans).reply
        else {
            panic!()
        };
        plans.into_iter().find(|plan| plan.name == name).unwrap()
    }

    /// The numbers of pending, moving, done and skipped moves.
    fn counts(&mut self, name: &str) -> [usize; 4] {
        let status = self.status(name);
        [status.pending, status.moving, status.done, status.skipped]
    }

    fn replicas(&self, index: usize) -> Vec<i32> {
        broker_list(&partition(&self.controller, self.keys[index]).replicas)
    }

    /// Each throttled follower with its rate.
    fn shares(&self) -> Vec<(i32, u64)> {
        move_throttle::shares(self.controller.image())
            .iter()
            .map(|(transfer, rate)| (transfer.follower.0, *rate))
            .collect()
    }

    fn refusal(&mut self, request: Request) -> ErrorCode {
        let outcome = self.controller.handle(self.now_ms, request);
        let (Reply::MovePlan(Err(error)), []) = (&outcome.reply, &outcome.records[..]) else {
            panic!("{outcome:?}")
        };
        error.code
    }
}

#[test]
fn a_plan_keeps_its_limit_across_a_failover_and_elects_the_preferred_leaders() {
    let mut it = Fixture::new(3, &[1, 2]);
    let configs = it.controller.image().configs().clone();
    it.submit(plan("p", 2, 0, &[&[4, 1], &[1, 4], &[2, 1]]));
    assert_eq!((it.counts("p"), it.shares()), ([1, 2, 0, 0], vec![(4, RATE / 2); 2]));
    assert_eq!(it.controller.image().configs(), &configs);
    isr::shrink(&mut it.controller, it.keys[0], 1, &[1, 2, 4]);
    it.controller = Controller::new(it.controller.image().clone(), it.now_ms, config(8));
    it.pass(100);
    assert_eq!((it.counts("p"), it.shares()), ([0, 2, 1, 0], vec![(4, RATE)]));
    it.set_isr(1, &[1, 2, 4]);
    assert_eq!((it.counts("p"), it.status("p").state), ([0, 0, 3, 0], MovePlanState::Completed));
    assert_eq!([0, 1, 2].map(|index| state(&it.controller, it.keys[index]).0), [4, 1, 2]);
    assert_eq!(it.controller.move_pace.poll_timeout(), None);
}

#[test]
fn plans_share_the_slots_and_the_rate_of_a_broker_but_none_starves() {
    let mut it = Fixture::new(10, &[1, 2]);
    it.submit(plan("p", 50, 0, &[&[1, 4][..]; 8]));
    assert_eq!((it.counts("p"), it.status("p").wait), ([3, 5, 0, 0], None));
    it.submit(plan("q", 50, 8, &[&[1, 4][..]; 2]));
    assert_eq!((it.counts("q"), it.status("q").wait), ([1, 1, 0, 0], Some(MoveWait::OtherMoves)));
    assert_eq!(it.shares(), [(4, RATE / 6); 6]);
}

#[test]
fn pausing_stops_only_the_new_replicas_outside_the_isr() {
    let mut it = Fixture::new(2, &[1, 2]);
    it.submit(plan("p", 1, 0, &[&[3, 4], &[1, 4]]));
    it.alter(MovePlanAction::Pause);
    it.set_isr(0, &[1, 3]);
    assert_eq!(it.shares(), [(4, 0)]);
    it.set_isr(0, &[1, 3, 4]);
    assert_eq!(it.counts("p"), [1, 0, 1, 0]);
    it.alter(MovePlanAction::Resume);
    assert_eq!(it.shares(), [(4, RATE)]);
}

#[test]
fn cancelling_restores_the_replicas_unless_writes_depend_on_a_new_one() {
    let mut it = Fixture::new(3, &[1, 2]);
    it.submit(plan("p", 2, 0, &[&[2, 4], &[3, 4], &[3, 4]]));
    it.set_isr(1, &[1, 3]);
    it.alter(MovePlanAction::Cancel);
    it.alter(MovePlanAction::Resume);
    assert_eq!((it.counts("p"), it.status("p").state), ([0, 0, 0, 3], MovePlanState::Cancelled));
    assert_eq!([0, 1, 2].map(|index| it.replicas(index)), [vec![1, 2], vec![3, 4, 1, 2], vec![1, 2]]);
    assert_eq!(it.shares(), []);
}

#[test]
fn no_move_starts_during_a_restart_and_a_move_does_not_prolong_it() {
    let mut it = Fixture::new(2, &[1, 2, 3]);
    it.submit(plan("p", 1, 0, &[&[1, 2, 4], &[1, 2, 5]]));
    it.send(Request::AskPermit(AcquirePermit::for_test(4)));
    it.alter(MovePlanAction::SetLimits(MoveLimits::default()));
    assert_eq!((it.counts("p"), it.status("p").wait), ([1, 1, 0, 0], Some(MoveWait::Restart { broker: 4 })));
    it.send(Request::RegisterBroker(restart(&it.controller, 4)));
    it.send(Request::BrokerHeartbeat(heartbeat(&it.controller, 4)));
    assert_eq!((it.counts("p"), it.status("p").wait), ([0, 2, 0, 0], None));
}

#[test]
fn a_broker_that_died_with_a_permit_is_drained() {
    let mut it = Fixture::new(1, &[1, 2, 3]);
    it.send(Request::AskPermit(AcquirePermit::for_test(3)));
    fence(&mut it.controller, 3);
    it.submit(plan("p", 1, 0, &[&[1, 2, 4]]));
    assert_eq!(it.counts("p"), [1, 0, 0, 0]);
    it.send(Request::CordonBroker { broker: BrokerId(3), cordoned: true });
    it.set_isr(0, &[1, 2, 4]);
    assert_eq!(it.counts("p"), [0, 0, 1, 0]);
}

#[test]
fn a_paused_plan_does_not_keep_a_single_replica_from_moving_away() {
    let mut it = Fixture::new(2, &[1]);
    it.submit(plan("p", 1, 0, &[&[2], &[2]]));
    it.alter(MovePlanAction::Pause);
    let single_replica = Some(SingleReplicaPolicy::MoveAway);
    it.send(Request::AskPermit(AcquirePermit { single_replica, ..AcquirePermit::for_test(1) }));
    assert_eq!((it.shares(), it.controller.image().reassigning().len()), (vec![], 2));
}

#[test]
fn a_failed_target_holds_up_only_its_own_moves_until_it_is_cordoned() {
    let mut it = Fixture::new(3, &[1, 2]);
    it.submit(plan("p", 1, 0, &[&[1, 4], &[1, 4], &[1, 5]]));
    fence(&mut it.controller, 4);
    it.pass(100);
    assert_eq!(
        (it.counts("p"), it.status("p").wait),
        ([1, 2, 0, 0], Some(MoveWait::BrokerDown { broker: 4 }))
    );
    it.send(Request::CordonBroker { broker: BrokerId(4), cordoned: true });
    assert_eq!((it.counts("p"), it.replicas(0)), ([0, 1, 0, 2], vec![1, 2]));
}

#[test]
fn a_full_disk_receives_no_replica_until_it_has_space() {
    let mut it = Fixture::new(1, &[1, 2]);
    let full = BrokerHeartbeat { full_directories: vec![directory(4)], ..heartbeat(&it.controller, 4) };
    it.controller.handle(0, Request::BrokerHeartbeat(full));
    it.controller.handle(0, Request::SubmitMovePlan(plan("p", 1, 0, &[&[1, 4]])));
    it.controller.tick(100);
    assert_eq!((it.counts("p"), it.status("p").wait), ([1, 0, 0, 0], Some(MoveWait::DiskFull { broker: 4 })));
    it.pass(3_000);
    assert_eq!(it.counts("p"), [0, 1, 0, 0]);
}

#[test]
fn an_offline_partition_moves_only_once_its_brokers_are_unregistered() {
    let mut it = Fixture::new(1, &[1]);
    fence(&mut it.controller, 1);
    it.submit(plan("p", 1, 0, &[&[2]]));
    assert_eq!((it.replicas(0), it.status("p").wait), (vec![1], Some(MoveWait::NoLeader)));
    it.send(Request::UnregisterBroker { broker: BrokerId(1), only_if_unused: false });
    it.send(Request::ElectLeaders { kind: ElectionType::Unclean, partitions: None });
    assert_eq!((it.replicas(0), it.counts("p")), (vec![2], [0, 0, 1, 0]));
}

#[test]
fn manual_reassignments_and_deleted_topics_leave_the_plan() {
    let mut it = Fixture::new(4, &[1, 2]);
    it.submit(plan("p", 1, 0, &[&[1, 4][..]; 5]));
    let moves = vec![(TopicPartition::new("t", 0), None), (TopicPartition::new("t", 1), Some(ids(&[1, 5])))];
    it.send(Request::Reassign { moves, allow_replication_factor_change: true });
    assert_eq!((it.counts("p"), it.shares()), ([1, 1, 0, 3], vec![(4, RATE)]));
    it.controller.handle(it.now_ms, Request::DeleteTopics { topics: vec![TopicRef::Name("t".into())] });
    create(&mut it.controller, "t", &[&[1, 2][..]; 4], &[]);
    it.pass(100);
    assert_eq!((it.counts("p"), it.status("p").state), ([0, 0, 0, 5], MovePlanState::Completed));
    assert!(it.controller.image().reassigning().is_empty());
}

#[test]
fn a_newer_plan_takes_partitions_over_and_a_namesake_inherits_the_moves_in_flight() {
    let mut it = Fixture::new(4, &[1, 2]);
    it.submit(plan("p", 3, 0, &[&[2, 4][..]; 4]));
    it.submit(plan("p", 3, 0, &[]));
    assert_eq!((it.counts("p"), it.status("p").id), ([0, 3, 0, 0], 2));
    let adopted = partition(&it.controller, it.keys[0]).clone();
    it.submit(plan("q", 3, 0, &[&[2, 4], &[1, 5]]));
    assert_eq!((it.counts("p"), it.counts("q")), ([0, 1, 0, 2], [0, 2, 0, 0]));
    assert_eq!((partition(&it.controller, it.keys[0]), it.replicas(1)), (&adopted, vec![1, 5, 2]));
}

#[test]
fn a_shrinking_isr_halves_the_rate_which_recovers_slowly() {
    let mut it = Fixture::new(4, &[1, 2, 3]);
    it.submit(plan("p", 1, 0, &[&[1, 2, 4]]));
    it.set_isr(1, &[1, 2]);
    it.set_isr(2, &[1, 2]);
    assert_eq!(it.shares(), [(4, RATE / 2)]);
    it.pass(5_000);
    it.set_isr(3, &[1, 2]);
    for (ms, rate) in [(58_000, RATE / 4), (3_000, RATE / 2), (60_000, RATE), (60_000, RATE)] {
        it.pass(ms);
        assert_eq!(it.status("p").bytes_per_second, rate);
    }
}

#[test]
fn invalid_requests_change_nothing() {
    let mut it = Fixture::new(2, &[1, 2]);
    let valid = plan("p", 1, 0, &[&[1, 4]]);
    for invalid in [
        plan("", 1, 0, &[]),
        plan("a b", 1, 0, &[]),
        plan("p", 0, 0, &[]),
        plan("p", 1, 0, &vec![&[1][..]; MAX_PLAN_MOVES + 1]),
        NewMovePlan { reason: "x".repeat(MAX_PLAN_REASON_BYTES + 1), ..valid.clone() },
        NewMovePlan { moves: vec![valid.moves[0].clone(); 2], ..valid.clone() },
    ] {
        assert_eq!(it.refusal(Request::SubmitMovePlan(invalid)), ErrorCode::InvalidRequest);
    }
    for target in [&[][..], &[1, 1], &[1, 9]] {
        let request = Request::SubmitMovePlan(plan("p", 1, 0, &[&[1, 4], target]));
        assert_eq!(it.refusal(request), ErrorCode::InvalidReplicaAssignment);
    }
    let pause = Request::AlterMovePlan { name: "p".into(), action: MovePlanAction::Pause };
    assert_eq!(it.refusal(pause), ErrorCode::ResourceNotFound);
}

#[test]
fn the_numbers_of_finished_and_unfinished_plans_are_bounded() {
    let mut it = Fixture::new(MAX_PLANS, &[1, 2]);
    for index in 0..MAX_PLANS as i32 {
        for (prefix, targets) in [("a", &[][..]), ("b", &[]), ("p", &[&[1, 4][..]])] {
            it.controller
                .handle(0, Request::SubmitMovePlan(plan(&format!("{prefix}{index}"), 1, index, targets)));
        }
    }
    assert_eq!(it.controller.image().move_plans().len(), 2 * MAX_PLANS);
    assert_eq!(it.refusal(Request::SubmitMovePlan(plan("q", 1, 0, &[]))), ErrorCode::PolicyViolation);
    it.submit(plan("p0", 1, 0, &[]));
}
