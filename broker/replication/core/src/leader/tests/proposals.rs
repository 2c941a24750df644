//! ISR proposals that race with responses and metadata updates.

use super::*;

fn with_open_expansion() -> (Leader, u64) {
    let mut leader = leader(&[1, 2]);
    leader.handle_follower_fetch(1, fetch(2, 0)).unwrap();
    leader.handle_follower_fetch(1, fetch(3, 0)).unwrap();
    let got = effects(&mut leader);
    let proposal = proposed(&got).proposal;
    (leader, proposal)
}

#[test]
fn a_certain_refusal_closes_the_proposal_and_pauses() {
    for code in [ErrorCode::OperationNotAttempted, ErrorCode::IneligibleReplica] {
        let (mut leader, proposal) = with_open_expansion();
        leader.handle_alter_partition_response(2, proposal, Err(code));
        assert!(!leader.has_open_proposal());
        leader.handle_follower_fetch(3, fetch(3, 0)).unwrap();
        assert_eq!(effects(&mut leader), []);
        assert_eq!(leader.poll_timeout(), Some(2 + PROPOSAL_BACKOFF_MS));
        leader.tick(2 + PROPOSAL_BACKOFF_MS);
        assert_eq!(proposed(&effects(&mut leader)).proposal, proposal + 1);
    }
}

#[test]
fn an_uncertain_refusal_waits_for_metadata_and_counts_strictly() {
    for code in [
        ErrorCode::UnknownTopicOrPartition,
        ErrorCode::UnknownTopicId,
        ErrorCode::FencedLeaderEpoch,
        ErrorCode::InvalidUpdateVersion,
        ErrorCode::InvalidRequest,
        ErrorCode::NewLeaderElected,
    ] {
        let (mut leader, proposal) = with_open_expansion();
        leader.handle_alter_partition_response(2, proposal, Err(code));
        leader.handle_append(3, 4);
        leader.handle_follower_fetch(4, fetch(2, 4)).unwrap();
        leader.tick(100 * LAG_MS);
        assert_eq!(effects(&mut leader), [], "{code}");
        assert_eq!(leader.poll_timeout(), None);
        let newer = PartitionImage { partition_epoch: PartitionEpoch(12), ..state(&[1, 2]) };
        leader.handle_partition_change(100 * LAG_MS, &newer, &fenced);
        assert_eq!(effects(&mut leader), [Effect::HighWatermarkAdvanced(4)], "{code}");
    }
}

#[test]
fn a_lost_response_repeats_the_same_proposal() {
    for code in [ErrorCode::NotController, ErrorCode::RequestTimedOut, ErrorCode::StaleBrokerEpoch] {
        let (mut leader, proposal) = with_open_expansion();
        leader.handle_alter_partition_response(2, proposal, Err(code));
        assert_eq!(leader.poll_timeout(), Some(2 + PROPOSAL_BACKOFF_MS));
        leader.tick(2 + PROPOSAL_BACKOFF_MS);
        assert_eq!(proposed(&effects(&mut leader)).proposal, proposal, "{code}");
    }
}

#[test]
fn a_response_that_metadata_overtook_is_ignored() {
    let (mut leader, proposal) = with_open_expansion();
    let newer = PartitionImage { partition_epoch: PartitionEpoch(12), ..state(&[1, 2, 3]) };
    assert_eq!(leader.handle_partition_change(2, &newer, &alive), UpdateResult::Applied);
    leader.handle_alter_partition_response(3, proposal, Ok(altered(11, &[1])));
    assert_eq!(leader.isr(), ids(&[1, 2, 3]));
    assert_eq!(leader.partition_epoch(), PartitionEpoch(12));
    // The next proposal is open when the old answer arrives again, and when its own answer has a stale state.
    leader.handle_append(4, 100);
    leader.tick(5 + LAG_MS);
    let next = proposed(&effects(&mut leader)).proposal;
    let other_epoch = LeaderAndIsr { leader_epoch: leader.leader_epoch().next(), ..altered(13, &[1]) };
    for (proposal, response) in
        [(proposal, altered(13, &[1])), (next, altered(11, &[1])), (next, other_epoch)]
    {
        leader.handle_alter_partition_response(6 + LAG_MS, proposal, Ok(response));
        assert!(leader.has_open_proposal());
        assert_eq!(leader.isr(), ids(&[1, 2, 3]));
    }
}

#[test]
fn a_refusal_for_an_earlier_leadership_leaves_the_present_proposal_open() {
    let (before, old_proposal) = with_open_expansion();
    let leader_epoch = before.leader_epoch().next().next();
    let mut leader = leader_of(&PartitionImage { leader_epoch, ..state(&[1, 2]) }, config());
    leader.handle_follower_fetch(1, FollowerFetch { leader_epoch, ..fetch(3, 0) }).unwrap();
    leader.handle_alter_partition_response(2, old_proposal, Err(ErrorCode::IneligibleReplica));
    assert_eq!(leader.maximal_isr().collect::<Vec<_>>(), ids(&[1, 2, 3]));
}

#[test]
fn a_new_minimum_and_a_smaller_isr_in_one_image_commit_nothing() {
    let mut leader = leader_of(&state(&[1, 2]), LeaderConfig { min_insync_replicas: 1, ..config() });
    leader.handle_append(1, 10);
    let alone = PartitionImage { partition_epoch: PartitionEpoch(12), ..state(&[1]) };
    leader.handle_metadata_change(2, config(), &alone, &alive);
    assert_eq!(leader.high_watermark(), 0);
}

#[test]
fn metadata_that_repeats_the_response_changes_nothing_but_completes_a_reassignment() {
    let (mut leader, proposal) = with_open_expansion();
    leader.handle_alter_partition_response(2, proposal, Ok(altered(11, &[1, 3])));
    let same = PartitionImage { partition_epoch: PartitionEpoch(11), ..state(&[1, 3]) };
    assert_eq!(leader.handle_partition_change(3, &same, &alive), UpdateResult::Stale);
    let moved = PartitionImage { replicas: ids(&[1, 3]).into(), ..same };
    assert_eq!(leader.handle_partition_change(3, &moved, &alive), UpdateResult::Applied);
    assert_eq!(leader.followers().len(), 1);
}

#[test]
fn another_leader_ends_this_one_and_an_old_registration_does_nothing() {
    let mut leader = leader(&[1, 2]);
    let old = PartitionImage { partition_epoch: PartitionEpoch(9), leader: BrokerId(2), ..state(&[1, 2]) };
    assert_eq!(leader.handle_partition_change(1, &old, &alive), UpdateResult::Stale);
    let other = PartitionImage {
        partition_epoch: PartitionEpoch(11),
        leader_epoch: LeaderEpoch(6),
        leader: BrokerId(2),
        ..state(&[1, 2])
    };
    assert_eq!(leader.handle_partition_change(1, &other, &alive), UpdateResult::NotLeader);
}

#[test]
fn a_new_epoch_of_the_same_leader_keeps_acks_and_restarts_the_lag_clock() {
    let mut leader = leader(&[1, 2]);
    leader.handle_append(1, 5);
    let ack = leader.ack(4);
    let newer = PartitionImage {
        partition_epoch: PartitionEpoch(11),
        leader_epoch: LeaderEpoch(6),
        ..state(&[1, 2])
    };
    leader.handle_partition_change(5 * LAG_MS, &newer, &alive);
    effects(&mut leader);
    leader.tick(5 * LAG_MS + 10);
    assert_eq!(effects(&mut leader), []);
    leader
        .handle_follower_fetch(5 * LAG_MS + 20, FollowerFetch { leader_epoch: LeaderEpoch(6), ..fetch(2, 5) })
        .unwrap();
    assert_eq!(leader.check_ack(ack), AckState::Done);
}

#[test]
fn nothing_is_committed_without_an_eligible_replica_until_the_isr_is_confirmed() {
    let mut leader = leader_of(&PartitionImage { elr: ids(&[3]).into(), ..state(&[1, 2]) }, config());
    let proposal = proposed(&effects(&mut leader)).clone();
    assert_eq!(proposal.new_isr.iter().map(|member| member.broker).collect::<Vec<_>>(), ids(&[1, 2]));
    leader.handle_append(1, 10);
    leader.handle_follower_fetch(2, fetch(2, 10)).unwrap();
    leader.handle_alter_partition_response(3, proposal.proposal, Err(ErrorCode::IneligibleReplica));
    assert_eq!(effects(&mut leader), []);

    leader.tick(leader.poll_timeout().unwrap());
    let proposal = proposed(&effects(&mut leader)).proposal;
    leader.handle_alter_partition_response(100, proposal, Ok(altered(11, &[1, 2])));
    assert_eq!(effects(&mut leader), [Effect::HighWatermarkAdvanced(10)]);
}

#[test]
fn below_the_minimum_only_an_unclean_former_member_needs_a_confirmation() {
    let eligible = PartitionImage { elr: ids(&[2]).into(), ..state(&[1]) };
    assert!(!leader_of(&eligible, config()).has_open_proposal());
    let killed = PartitionImage { last_known_elr: ids(&[2]).into(), ..eligible.clone() };
    assert!(!leader_of(&killed, config()).has_open_proposal());
    let unclean = PartitionImage { last_known_elr: ids(&[3]).into(), ..eligible };
    assert!(leader_of(&unclean, config()).has_open_proposal());
}

#[test]
fn a_follower_joins_only_after_it_has_deleted_what_the_leader_has() {
    let position = LogPosition { log_start_offset: 8, ..log(10, 10) };
    let mut leader = Leader::new(0, (BrokerId(1), EPOCH), config(), &state(&[1, 2]), position, &alive);
    for (log_start_offset, joins) in [(7, false), (8, true)] {
        leader.handle_follower_fetch(1, FollowerFetch { log_start_offset, ..fetch(3, 10) }).unwrap();
        assert_eq!(leader.has_open_proposal(), joins);
    }
}
