use super::isr::PROPOSAL_BACKOFF_MS;
use super::*;
use crate::partition_state::{BrokerLiveness, UpdateResult};
use ottla_metadata::LeaderAndIsr;

mod properties;
mod proposals;

const LAG_MS: u64 = 1_000;
const EPOCH: BrokerEpoch = BrokerEpoch(100);

fn config() -> LeaderConfig {
    LeaderConfig { min_insync_replicas: 2, replica_lag_time_max_ms: LAG_MS, count_flushed_only: false }
}

fn alive(_: BrokerId) -> Option<BrokerLiveness> {
    Some(BrokerLiveness { epoch: EPOCH, fenced: false, shutting_down: false })
}

fn fenced(_: BrokerId) -> Option<BrokerLiveness> {
    Some(BrokerLiveness { epoch: EPOCH, fenced: true, shutting_down: false })
}

fn ids(ids: &[i32]) -> Vec<BrokerId> {
    ids.iter().copied().map(BrokerId).collect()
}

fn state(isr: &[i32]) -> PartitionImage {
    PartitionImage {
        leader: BrokerId(1),
        leader_epoch: LeaderEpoch(5),
        partition_epoch: PartitionEpoch(10),
        replicas: ids(&[1, 2, 3]).into(),
        adding: Default::default(),
        removing: Default::default(),
        elr: Default::default(),
        last_known_elr: Default::default(),
        unclean_epoch: LeaderEpoch(0),
        directories: [].into(),
        recovering: false,
        isr: ids(isr).into(),
    }
}

fn log(end: Offset, high_watermark: Offset) -> LogPosition {
    LogPosition { log_start_offset: 0, log_end_offset: end, flushed_offset: end, high_watermark }
}

fn leader_of(state: &PartitionImage, config: LeaderConfig) -> Leader {
    Leader::new(0, (BrokerId(1), EPOCH), config, state, log(0, 0), &alive)
}

fn leader(isr: &[i32]) -> Leader {
    leader_of(&state(isr), config())
}

fn fetch(broker: i32, fetch_offset: Offset) -> FollowerFetch {
    FollowerFetch {
        broker: BrokerId(broker),
        broker_epoch: EPOCH,
        leader_epoch: LeaderEpoch(5),
        fetch_offset,
        log_start_offset: 0,
    }
}

fn effects(leader: &mut Leader) -> Vec<Effect> {
    leader.drain_effects().filter(|effect| !matches!(effect, Effect::LowWatermarkAdvanced(_))).collect()
}

fn proposed(effects: &[Effect]) -> &AlterPartition {
    match effects {
        [Effect::AlterPartition(request)] => request,
        other => panic!("one proposal expected, not {other:?}"),
    }
}

fn altered(partition_epoch: i32, isr: &[i32]) -> LeaderAndIsr {
    LeaderAndIsr {
        leader: BrokerId(1),
        recovering: false,
        leader_epoch: LeaderEpoch(5),
        partition_epoch: PartitionEpoch(partition_epoch),
        isr: ids(isr),
    }
}

#[test]
fn a_single_replica_commits_what_it_appends() {
    let mut state = state(&[1]);
    state.replicas = ids(&[1]).into();
    let mut leader = leader_of(&state, config());
    effects(&mut leader);
    leader.handle_append(1, 7);
    assert_eq!(effects(&mut leader), [Effect::HighWatermarkAdvanced(7)]);
    assert_eq!(leader.check_append(-1), Ok(()));
    assert_eq!(leader.check_ack(leader.ack(6)), AckState::Done);
}

#[test]
fn a_single_replica_that_must_flush_commits_what_is_on_disk() {
    let mut state = state(&[1]);
    state.replicas = ids(&[1]).into();
    let mut leader = leader_of(&state, LeaderConfig { count_flushed_only: true, ..config() });
    effects(&mut leader);
    leader.handle_append(1, 7);
    let ack = leader.ack(6);
    assert_eq!(effects(&mut leader), []);
    assert_eq!(leader.check_ack(ack), AckState::Waiting);
    leader.handle_flushed(2, 5);
    assert_eq!(effects(&mut leader), [Effect::HighWatermarkAdvanced(5)]);
    leader.handle_flushed(3, 7);
    assert_eq!(leader.check_ack(ack), AckState::Done);
}

#[test]
fn high_watermark_is_the_lowest_end_of_the_isr() {
    let mut leader = leader(&[1, 2, 3]);
    leader.handle_append(1, 10);
    assert_eq!(effects(&mut leader), []);
    leader.handle_follower_fetch(2, fetch(2, 10)).unwrap();
    assert_eq!(effects(&mut leader), []);
    leader.handle_follower_fetch(3, fetch(3, 4)).unwrap();
    assert_eq!(effects(&mut leader), [Effect::HighWatermarkAdvanced(4)]);
    leader.handle_follower_fetch(4, fetch(3, 10)).unwrap();
    assert_eq!(effects(&mut leader), [Effect::HighWatermarkAdvanced(10)]);
}

#[test]
fn a_committed_log_is_fully_replicated_only_once_the_whole_isr_has_fetched_at_its_end() {
    let committed = |isr| Leader::new(0, (BrokerId(1), EPOCH), config(), &state(isr), log(10, 10), &alive);
    let mut leader = committed(&[1, 2]);
    assert!(!leader.is_fully_replicated(), "broker 2 may have further records of an earlier leader");
    leader.handle_follower_fetch(1, fetch(2, 10)).unwrap();
    assert!(leader.is_fully_replicated());
    leader.handle_append(2, 11);
    assert!(!leader.is_fully_replicated());
    assert!(!committed(&[1]).is_fully_replicated(), "a replica outside the ISR can be elected");
}

#[test]
fn one_follower_does_not_count_for_two() {
    let mut leader = leader(&[1, 2, 3]);
    leader.handle_append(1, 10);
    leader.handle_follower_fetch(2, fetch(2, 10)).unwrap();
    leader.handle_follower_fetch(3, fetch(2, 10)).unwrap();
    assert_eq!(effects(&mut leader), []);
    assert_eq!(leader.high_watermark(), 0);
}

#[test]
fn follower_positions_from_an_earlier_epoch_are_discarded() {
    let mut leader = leader(&[1, 2, 3]);
    leader.handle_append(1, 10);
    leader.handle_follower_fetch(2, fetch(3, 10)).unwrap();
    // Broker 2 led in an epoch that this leader missed, and broker 3 truncated to its log.
    let again = PartitionImage {
        leader_epoch: LeaderEpoch(7),
        partition_epoch: PartitionEpoch(12),
        ..state(&[1, 3])
    };
    assert_eq!(leader.handle_partition_change(3, &again, &alive), UpdateResult::Applied);
    assert_eq!(leader.high_watermark(), 0);
    let fetch = FollowerFetch { leader_epoch: LeaderEpoch(7), ..fetch(3, 10) };
    leader.handle_follower_fetch(4, fetch).unwrap();
    assert_eq!(leader.high_watermark(), 10);
}

#[test]
fn high_watermark_stands_still_under_min_isr() {
    let mut leader = leader(&[1]);
    leader.handle_append(1, 10);
    assert_eq!(effects(&mut leader), []);
    assert_eq!(leader.check_append(-1).map_err(AppendRefused::code), Err(ErrorCode::NotEnoughReplicas));
    assert_eq!(leader.check_append(1), Ok(()));
}

#[test]
fn an_isr_that_shrank_after_the_append_fails_the_ack_when_the_high_watermark_is_past_it() {
    let mut leader = leader(&[1, 2]);
    leader.handle_append(1, 10);
    let ack = leader.ack(9);
    leader.handle_follower_fetch(2, fetch(2, 10)).unwrap();
    assert_eq!(leader.check_ack(ack), AckState::Done);
    let alone = PartitionImage { partition_epoch: PartitionEpoch(11), ..state(&[1]) };
    assert_eq!(leader.handle_partition_change(3, &alone, &fenced), UpdateResult::Applied);
    assert_eq!(leader.check_ack(ack), AckState::Failed(ErrorCode::NotEnoughReplicasAfterAppend));
    assert_eq!(effects(&mut leader).last(), Some(&Effect::UnderMinIsr));
}

#[test]
fn waiting_producers_fail_as_soon_as_the_isr_is_too_small() {
    let mut leader = leader(&[1, 2]);
    leader.handle_append(1, 10);
    let ack = leader.ack(9);
    assert_eq!(leader.check_ack(ack), AckState::Waiting);
    let alone = PartitionImage { partition_epoch: PartitionEpoch(11), ..state(&[1]) };
    assert_eq!(leader.handle_partition_change(3, &alone, &fenced), UpdateResult::Applied);
    assert_eq!(effects(&mut leader), [Effect::UnderMinIsr]);
    assert_eq!(leader.check_ack(ack), AckState::Failed(ErrorCode::NotEnoughReplicasAfterAppend));
    leader.handle_brokers_change(4, &fenced);
    assert_eq!(effects(&mut leader), [], "the effect is emitted once");
}

#[test]
fn below_the_minimum_isr_a_follower_joins_only_once_it_has_caught_up() {
    let mut leader = leader(&[1]);
    leader.handle_append(1, 10);
    for now_ms in [2, 3] {
        leader.handle_follower_fetch(now_ms, fetch(2, 0)).unwrap();
    }
    assert_eq!(effects(&mut leader), []);
    leader.handle_follower_fetch(4, fetch(2, 10)).unwrap();
    assert!(matches!(effects(&mut leader)[..], [Effect::AlterPartition(_)]));
}

#[test]
fn a_stalled_follower_leaves_the_isr_and_does_not_rejoin() {
    let mut leader = leader(&[1, 2, 3]);
    for broker in [2, 3] {
        leader.handle_follower_fetch(0, fetch(broker, 0)).unwrap();
    }
    leader.handle_append(1, 10);
    leader.handle_follower_fetch(2, fetch(2, 10)).unwrap();
    for now_ms in 3..=LAG_MS + 2 {
        leader.handle_follower_fetch(now_ms, fetch(3, 0)).unwrap();
        leader.tick(now_ms);
    }
    let [Effect::AlterPartition(shrink)] = &effects(&mut leader)[..] else { panic!() };
    let without = altered(11, &[1, 2]);
    leader.handle_alter_partition_response(LAG_MS + 3, shrink.proposal, Ok(without));
    assert_eq!(effects(&mut leader), [Effect::HighWatermarkAdvanced(10)]);
    leader.handle_follower_fetch(LAG_MS + 4, fetch(3, 0)).unwrap();
    assert_eq!(effects(&mut leader), []);
}

#[test]
fn an_idle_follower_lags_only_from_the_next_append() {
    let mut leader = leader(&[1, 2]);
    leader.handle_follower_fetch(1, fetch(2, 0)).unwrap();
    let lag = config().replica_lag_time_max_ms;
    let late = 100 * lag;
    leader.handle_append(late, 10);
    leader.tick(late + lag);
    assert_eq!(effects(&mut leader), []);
    leader.tick(late + lag + 1);
    assert!(matches!(effects(&mut leader)[..], [Effect::AlterPartition(_)]));
}

#[test]
fn an_ack_of_an_earlier_tenure_fails() {
    let leader = leader(&[1, 2]);
    let old = Ack { since_epoch: LeaderEpoch(3), required_offset: 0 };
    assert_eq!(leader.check_ack(old), AckState::Failed(ErrorCode::NotLeaderOrFollower));
}

#[test]
fn a_follower_that_caught_up_is_proposed_for_the_isr_with_its_broker_epoch() {
    let mut leader = leader(&[1, 2]);
    leader.handle_append(1, 10);
    leader.handle_follower_fetch(2, fetch(2, 10)).unwrap();
    effects(&mut leader);
    leader.handle_follower_fetch(3, fetch(3, 10)).unwrap();
    let got = effects(&mut leader);
    let member = |broker| IsrMember { broker: BrokerId(broker), broker_epoch: EPOCH };
    assert_eq!(
        proposed(&got),
        &AlterPartition {
            proposal: proposed(&got).proposal,
            leader_epoch: LeaderEpoch(5),
            partition_epoch: PartitionEpoch(10),
            new_isr: vec![member(1), member(2), member(3)],
        }
    );
    assert_eq!(leader.isr(), ids(&[1, 2]));
}

#[test]
fn the_high_watermark_waits_for_a_proposed_replica_but_not_the_min_isr_check() {
    let mut leader = leader(&[1]);
    leader.handle_follower_fetch(1, fetch(2, 0)).unwrap();
    let got = effects(&mut leader);
    let proposal = proposed(&got).proposal;
    leader.handle_append(2, 10);
    assert_eq!(leader.check_append(-1).map_err(AppendRefused::code), Err(ErrorCode::NotEnoughReplicas));
    leader.handle_alter_partition_response(3, proposal, Ok(altered(11, &[1, 2])));
    assert_eq!(effects(&mut leader), []);
    assert_eq!(leader.isr(), ids(&[1, 2]));
    leader.handle_follower_fetch(4, fetch(2, 10)).unwrap();
    assert_eq!(effects(&mut leader), [Effect::HighWatermarkAdvanced(10)]);
}

#[test]
fn a_follower_below_the_epochs_start_may_not_join() {
    let mut leader = Leader::new(0, (BrokerId(1), EPOCH), config(), &state(&[1, 2]), log(10, 4), &alive);
    leader.handle_follower_fetch(1, fetch(3, 9)).unwrap();
    assert_eq!(effects(&mut leader), []);
    leader.handle_follower_fetch(2, fetch(3, 10)).unwrap();
    assert_eq!(proposed(&effects(&mut leader)).new_isr.len(), 3);
}

#[test]
fn fenced_stopping_and_replaced_brokers_may_not_join() {
    for status in [
        BrokerLiveness { epoch: EPOCH, fenced: true, shutting_down: false },
        BrokerLiveness { epoch: EPOCH, fenced: false, shutting_down: true },
        BrokerLiveness { epoch: BrokerEpoch(99), fenced: false, shutting_down: false },
    ] {
        let mut leader = leader(&[1, 2]);
        leader.handle_brokers_change(0, &|_| Some(status));
        leader.handle_follower_fetch(1, fetch(3, 0)).unwrap();
        assert_eq!(effects(&mut leader), [], "{status:?}");
        leader.handle_brokers_change(2, &alive);
        assert_eq!(proposed(&effects(&mut leader)).new_isr.len(), 3, "{status:?}");
    }
}

#[test]
fn a_fetch_of_a_replaced_incarnation_is_refused() {
    let mut leader = leader(&[1, 2]);
    let newer = |_| Some(BrokerLiveness { epoch: BrokerEpoch(101), fenced: false, shutting_down: false });
    leader.handle_brokers_change(0, &newer);
    let refused = leader.handle_follower_fetch(1, fetch(2, 0)).unwrap_err();
    assert_eq!(refused, FetchRefused::StaleBrokerEpoch { requested: EPOCH, current: BrokerEpoch(101) });
    assert_eq!(refused.code(), ErrorCode::NotLeaderOrFollower);
}

#[test]
fn the_position_of_a_follower_that_restarted_does_not_count() {
    let mut leader = leader(&[1, 2, 3]);
    leader.handle_append(1, 10);
    leader.handle_follower_fetch(2, fetch(2, 10)).unwrap();
    let restarted = |broker: BrokerId| {
        let epoch = if broker == BrokerId(2) { BrokerEpoch(101) } else { EPOCH };
        Some(BrokerLiveness { epoch, fenced: false, shutting_down: false })
    };
    leader.handle_brokers_change(3, &restarted);
    leader.handle_follower_fetch(4, fetch(3, 10)).unwrap();
    assert_eq!(effects(&mut leader), []);
    leader.handle_follower_fetch(5, FollowerFetch { broker_epoch: BrokerEpoch(101), ..fetch(2, 6) }).unwrap();
    assert_eq!(effects(&mut leader), [Effect::HighWatermarkAdvanced(6)]);
}

#[test]
fn a_fetch_with_a_wrong_epoch_offset_or_sender_is_refused() {
    let mut leader = leader(&[1, 2]);
    let mut code = |fetch| leader.handle_follower_fetch(1, fetch).unwrap_err().code();
    assert_eq!(
        code(FollowerFetch { leader_epoch: LeaderEpoch(4), ..fetch(2, 0) }),
        ErrorCode::FencedLeaderEpoch
    );
    assert_eq!(
        code(FollowerFetch { leader_epoch: LeaderEpoch(6), ..fetch(2, 0) }),
        ErrorCode::UnknownLeaderEpoch
    );
    assert_eq!(code(fetch(9, 0)), ErrorCode::UnknownLeaderEpoch);
    assert_eq!(
        code(FollowerFetch { leader_epoch: LeaderEpoch::NONE, ..fetch(9, 0) }),
        ErrorCode::NotLeaderOrFollower
    );
    assert_eq!(code(fetch(2, 1)), ErrorCode::OffsetOutOfRange);
}

#[test]
fn follower_behind_by_lag_leaves_isr() {
    let mut leader = leader(&[1, 2, 3]);
    leader.handle_append(1, 10);
    leader.handle_follower_fetch(500, fetch(2, 10)).unwrap();
    effects(&mut leader);
    leader.tick(LAG_MS);
    assert_eq!(effects(&mut leader), []);
    assert_eq!(leader.poll_timeout(), Some(LAG_MS + 1));
    leader.tick(LAG_MS + 1);
    let got = effects(&mut leader);
    assert_eq!(proposed(&got).new_isr.iter().map(|member| member.broker).collect::<Vec<_>>(), ids(&[1, 2]));
    assert_eq!(leader.high_watermark(), 0);
    leader.handle_alter_partition_response(LAG_MS + 2, proposed(&got).proposal, Ok(altered(11, &[1, 2])));
    assert_eq!(effects(&mut leader), [Effect::HighWatermarkAdvanced(10)]);
}

#[test]
fn a_follower_that_always_trails_small_appends_stays_in_the_isr() {
    let mut leader = leader(&[1, 2]);
    for step in 1..20 {
        let now = step * LAG_MS / 2;
        leader.handle_append(now, step.try_into().unwrap());
        leader.handle_follower_fetch(now, fetch(2, Offset::try_from(step).unwrap() - 1)).unwrap();
        leader.tick(now);
    }
    assert!(!effects(&mut leader).iter().any(|effect| matches!(effect, Effect::AlterPartition(_))));
}

#[test]
fn an_idle_partition_keeps_a_silent_follower() {
    let mut leader = leader(&[1, 2]);
    leader.handle_follower_fetch(1, fetch(2, 0)).unwrap();
    effects(&mut leader);
    leader.tick(100 * LAG_MS);
    assert_eq!(effects(&mut leader), []);
    assert_eq!(leader.poll_timeout(), None);
}

#[test]
fn a_caught_up_follower_outside_of_the_isr_holds_the_high_watermark() {
    let mut leader = leader(&[1, 2]);
    leader.handle_follower_fetch(1, fetch(2, 0)).unwrap();
    leader.handle_follower_fetch(1, fetch(3, 0)).unwrap();
    let got = effects(&mut leader);
    leader.handle_alter_partition_response(2, proposed(&got).proposal, Err(ErrorCode::IneligibleReplica));
    leader.handle_append(3, 5);
    leader.handle_follower_fetch(4, fetch(2, 5)).unwrap();
    assert_eq!(effects(&mut leader), []);
    leader.tick(3 * LAG_MS);
    assert!(effects(&mut leader).contains(&Effect::HighWatermarkAdvanced(5)));
}

#[test]
fn a_follower_that_stops_short_of_the_isr_holds_producers_only_until_a_timeout() {
    let mut leader = leader(&[1, 2]);
    for (end, joining) in [(5, 0), (9, 5), (12, 5)] {
        leader.handle_append(1, end);
        leader.handle_follower_fetch(1, fetch(2, end)).unwrap();
        leader.handle_follower_fetch(1, fetch(3, joining)).unwrap();
        assert_eq!(leader.waits_for(1, BrokerId(3)), joining > 0);
    }
    assert_eq!((leader.high_watermark(), leader.poll_timeout()), (9, Some(LAG_MS + 2)));
    leader.tick(LAG_MS + 2);
    assert_eq!((leader.high_watermark(), leader.poll_timeout()), (12, None));
}

#[test]
fn latest_offset_is_not_available_until_earlier_epochs_are_committed() {
    let mut leader = Leader::new(0, (BrokerId(1), EPOCH), config(), &state(&[1, 2]), log(10, 4), &alive);
    assert_eq!(leader.latest_offset(), Err(ErrorCode::OffsetNotAvailable));
    leader.handle_follower_fetch(1, fetch(2, 10)).unwrap();
    assert_eq!(leader.latest_offset(), Ok(10));
}

#[test]
fn low_watermark_waits_for_every_live_replica() {
    let mut leader = leader(&[1, 2, 3]);
    leader.handle_log_start_change(0);
    assert_eq!(leader.low_watermark(), -1);
    leader.handle_append(1, 10);
    for broker in [2, 3] {
        leader.handle_follower_fetch(1, fetch(broker, 10)).unwrap();
    }
    leader.handle_log_start_change(8);
    leader.handle_follower_fetch(2, FollowerFetch { log_start_offset: 8, ..fetch(2, 10) }).unwrap();
    assert_eq!(leader.low_watermark(), 0);
    leader.drain_effects();
    leader.handle_follower_fetch(3, FollowerFetch { log_start_offset: 8, ..fetch(3, 10) }).unwrap();
    assert_eq!(leader.drain_effects().collect::<Vec<_>>(), [Effect::LowWatermarkAdvanced(8)]);
}

#[test]
#[cfg(debug_assertions)]
#[should_panic(expected = "high watermark outside")]
fn check_detects_a_high_watermark_past_the_log_end() {
    let mut leader = leader(&[1, 2]);
    leader.high_watermark = 1;
    leader.tick(0);
}
