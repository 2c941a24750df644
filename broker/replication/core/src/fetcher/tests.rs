use super::super::partition_state::EpochEnd;
use super::*;
use crate::fetch_session::SessionHeader;
use ottla_types::{TopicId, Uuid};

const BACKOFF_MS: u64 = 1_000;
const EPOCH: LeaderEpoch = LeaderEpoch(4);

fn partition(partition: i32) -> TopicIdPartition {
    TopicIdPartition { topic_id: TopicId(Uuid::from_u128(1)), partition }
}

fn log(end: Offset) -> FollowerLog {
    FollowerLog {
        purged_offset: 0,
        log_start_offset: 0,
        log_end_offset: end,
        flushed_offset: end,
        latest_epoch: LeaderEpoch(3),
        is_short: false,
    }
}

fn follow(end: Offset) -> InitialFetchState {
    InitialFetchState { leader_epoch: EPOCH, log: log(end), high_watermark: 0, flush_first: false }
}

fn fetcher(partitions: i32) -> Fetcher {
    let mut fetcher = Fetcher::new(FetcherConfig { partition_max_bytes: 1_000, backoff_ms: BACKOFF_MS });
    for index in 0..partitions {
        fetcher.follow(partition(index), follow(10));
    }
    fetcher
}

fn named(request: &SessionRequest<TopicIdPartition>) -> Vec<(i32, Offset)> {
    request.partitions.iter().map(|(key, want)| (key.partition, want.fetch_offset)).collect()
}

fn dropped(request: &SessionRequest<TopicIdPartition>) -> Vec<i32> {
    request.forgotten.iter().map(|key| key.partition).collect()
}

fn fetched(records_bytes: usize) -> FetchResult {
    FetchResult {
        purged_offset: 0,
        error: ErrorCode::None,
        high_watermark: 30,
        log_start_offset: 0,
        diverging: None,
        records_bytes,
    }
}

fn failed(error: ErrorCode) -> FetchResult {
    FetchResult { error, high_watermark: -1, log_start_offset: -1, ..fetched(0) }
}

fn effects(fetcher: &mut Fetcher) -> Vec<FollowerEffect> {
    std::iter::from_fn(|| fetcher.next_effect()).map(|(.., effect)| effect).collect()
}

/// Runs one request and its response for partition 0.
fn exchange(fetcher: &mut Fetcher, now_ms: u64, response: &FetchResult) -> Vec<FollowerEffect> {
    assert!(fetcher.request(now_ms).is_some());
    assert!(fetcher.handle_response(now_ms, ErrorCode::None, 5));
    fetcher.handle_partition(now_ms, &partition(0), response);
    effects(fetcher)
}

#[test]
fn the_first_request_names_every_partition_and_one_request_is_out_at_a_time() {
    let mut fetcher = fetcher(3);
    let request = fetcher.request(0).unwrap();
    assert_eq!(named(&request), [(0, 10), (1, 10), (2, 10)]);
    assert_eq!(request.partitions[0].1.last_fetched_epoch, LeaderEpoch(3));
    assert_eq!(request.partitions[0].1.current_leader_epoch, EPOCH);
    assert_eq!(fetcher.request(0), None);
    assert_eq!(fetcher.poll_timeout(), None);
}

#[test]
fn after_an_append_only_the_partition_that_moved_is_named() {
    let mut fetcher = fetcher(3);
    assert_eq!(
        exchange(&mut fetcher, 0, &fetched(100)),
        [FollowerEffect::Append, FollowerEffect::HighWatermarkAdvanced(10)]
    );
    fetcher.handle_appended(&partition(0), &fetched(100), 25, EPOCH);
    assert_eq!(effects(&mut fetcher), [FollowerEffect::HighWatermarkAdvanced(25)]);
    let next = fetcher.request(1).unwrap();
    assert_eq!(next.header, SessionHeader { id: 5, epoch: 1 });
    assert_eq!(named(&next), [(0, 25)]);
    assert_eq!(next.partitions[0].1.last_fetched_epoch, EPOCH);
}

#[test]
fn a_replica_that_must_flush_first_is_left_out_until_it_has() {
    let mut fetcher = fetcher(0);
    for index in 0..2 {
        fetcher.follow(partition(index), InitialFetchState { flush_first: true, ..follow(10) });
    }
    exchange(&mut fetcher, 0, &fetched(100));
    fetcher.handle_appended(&partition(0), &fetched(100), 25, EPOCH);
    assert!(effects(&mut fetcher).contains(&FollowerEffect::Flush));
    let next = fetcher.request(1).unwrap();
    assert_eq!((named(&next), dropped(&next)), (vec![], vec![0]));
    fetcher.handle_response(1, ErrorCode::None, 5);
    fetcher.handle_flushed(&partition(0), 24);
    assert_eq!(named(&fetcher.request(2).unwrap()), []);
    fetcher.handle_response(2, ErrorCode::None, 5);
    fetcher.handle_flushed(&partition(0), 25);
    assert_eq!(named(&fetcher.request(3).unwrap()), [(0, 25)]);
}

#[test]
fn an_unflushed_log_is_flushed_before_its_first_fetch() {
    let mut fetcher = fetcher(0);
    let unflushed = FollowerLog { flushed_offset: 4, ..log(10) };
    fetcher.follow(partition(0), InitialFetchState { flush_first: true, log: unflushed, ..follow(10) });
    assert_eq!(effects(&mut fetcher), [FollowerEffect::Flush]);
    assert_eq!(fetcher.request(0), None);
    fetcher.handle_flushed(&partition(0), 10);
    assert_eq!(named(&fetcher.request(0).unwrap()), [(0, 10)]);
}

#[test]
fn a_diverging_epoch_truncates_and_nothing_else_of_the_response_counts() {
    let mut fetcher = fetcher(1);
    let leader_end = EpochEnd { epoch: LeaderEpoch(3), end_offset: 8 };
    let response = FetchResult { diverging: Some(leader_end), ..fetched(0) };
    assert_eq!(exchange(&mut fetcher, 0, &response), [FollowerEffect::Truncate { leader_end }]);
    assert_eq!(fetcher.request(0), None);
    fetcher.handle_log_reset(&partition(0), log(8));
    assert_eq!(named(&fetcher.request(1).unwrap()), [(0, 8)]);
    assert_eq!(fetcher.follower(&partition(0)).unwrap().high_watermark(), 0);
}

#[test]
fn a_truncation_that_changes_nothing_is_not_repeated_at_once() {
    let mut fetcher = fetcher(1);
    let leader_end = EpochEnd { epoch: LeaderEpoch(2), end_offset: 10 };
    let response = FetchResult { diverging: Some(leader_end), ..fetched(0) };
    assert_eq!(exchange(&mut fetcher, 0, &response), [FollowerEffect::Truncate { leader_end }]);
    fetcher.handle_log_reset(&partition(0), log(10));
    assert_eq!(exchange(&mut fetcher, 0, &response), []);
    assert_eq!(fetcher.poll_timeout(), Some(FIRST_BACKOFF_MS));
}

#[test]
fn out_of_range_above_the_leader_truncates_to_its_end() {
    let mut fetcher = fetcher(1);
    let got = exchange(&mut fetcher, 0, &failed(ErrorCode::OffsetOutOfRange));
    assert_eq!(got, [FollowerEffect::ListOffsets]);
    let offsets = LeaderOffsets { log_start_offset: 0, log_end_offset: 7 };
    fetcher.handle_leader_offsets(1, &partition(0), Ok(offsets));
    assert_eq!(effects(&mut fetcher), [FollowerEffect::TruncateTo(7)]);
}

#[test]
fn out_of_range_below_the_leader_restarts_the_log() {
    let mut fetcher = fetcher(1);
    exchange(&mut fetcher, 0, &failed(ErrorCode::OffsetOutOfRange));
    let offsets = LeaderOffsets { log_start_offset: 50, log_end_offset: 70 };
    fetcher.handle_leader_offsets(1, &partition(0), Ok(offsets));
    assert_eq!(effects(&mut fetcher), [FollowerEffect::StartAt(50)]);
    fetcher.handle_log_reset(&partition(0), FollowerLog { log_start_offset: 50, ..log(50) });
    assert_eq!(named(&fetcher.request(1).unwrap()), [(0, 50)]);
    assert_eq!(fetcher.follower(&partition(0)).unwrap().high_watermark(), 50);
}

#[test]
fn leader_offsets_around_our_end_just_resume_and_an_error_delays() {
    let mut fetcher = fetcher(1);
    exchange(&mut fetcher, 0, &failed(ErrorCode::OffsetOutOfRange));
    fetcher.handle_leader_offsets(0, &partition(0), Err(ErrorCode::NotLeaderOrFollower));
    assert_eq!(fetcher.poll_timeout(), Some(FIRST_BACKOFF_MS));
    let now = FIRST_BACKOFF_MS;
    exchange(&mut fetcher, now, &failed(ErrorCode::OffsetOutOfRange));
    let offsets = LeaderOffsets { log_start_offset: 0, log_end_offset: 12 };
    fetcher.handle_leader_offsets(now, &partition(0), Ok(offsets));
    assert_eq!(named(&fetcher.request(now).unwrap()), [(0, 10)]);
}

#[test]
fn errors_delay_one_partition_longer_each_time_and_leave_the_others_alone() {
    let mut fetcher = fetcher(2);
    let mut now = 0;
    for failures in 0..8 {
        exchange(&mut fetcher, now, &failed(ErrorCode::UnknownLeaderEpoch));
        let delay = (FIRST_BACKOFF_MS << failures).min(BACKOFF_MS);
        let next = fetcher.request(now + delay - 1).unwrap();
        assert_eq!(dropped(&next), [0], "{failures}");
        fetcher.handle_response(now, ErrorCode::None, 5);
        now += delay;
    }
}

#[test]
fn a_fenced_follower_waits_for_a_new_epoch() {
    let mut fetcher = fetcher(1);
    exchange(&mut fetcher, 0, &failed(ErrorCode::FencedLeaderEpoch));
    assert_eq!(fetcher.poll_timeout(), None);
    assert_eq!(fetcher.request(100_000), None);
    fetcher.follow(partition(0), InitialFetchState { leader_epoch: LeaderEpoch(5), ..follow(10) });
    assert_eq!(fetcher.request(100_000).unwrap().partitions[0].1.current_leader_epoch, LeaderEpoch(5));
}

#[test]
fn following_again_in_the_same_epoch_changes_nothing() {
    let mut fetcher = fetcher(1);
    fetcher.request(0);
    fetcher.follow(partition(0), follow(3));
    assert_eq!(fetcher.follower(&partition(0)).unwrap().log_end_offset(), 10);
}

#[test]
fn a_response_to_an_earlier_epoch_or_offset_is_ignored() {
    let mut fetcher = fetcher(1);
    fetcher.request(0);
    fetcher.follow(partition(0), InitialFetchState { leader_epoch: LeaderEpoch(5), ..follow(10) });
    fetcher.handle_response(1, ErrorCode::None, 5);
    fetcher.handle_partition(1, &partition(0), &fetched(100));
    assert_eq!(effects(&mut fetcher), []);
    fetcher.unfollow(&partition(0));
    fetcher.handle_partition(1, &partition(0), &fetched(100));
    assert!(fetcher.is_empty());
}

#[test]
fn a_broken_connection_delays_everything_and_starts_a_full_request() {
    let mut fetcher = fetcher(2);
    exchange(&mut fetcher, 0, &fetched(0));
    fetcher.request(0);
    fetcher.handle_failure(10);
    assert_eq!(fetcher.poll_timeout(), Some(10 + FIRST_BACKOFF_MS));
    assert_eq!(fetcher.request(10 + FIRST_BACKOFF_MS - 1), None);
    assert_eq!(named(&fetcher.request(10 + FIRST_BACKOFF_MS).unwrap()).len(), 2);
}

#[test]
fn a_lost_session_is_recreated_without_backoff() {
    let mut fetcher = fetcher(2);
    exchange(&mut fetcher, 0, &fetched(0));
    fetcher.request(0);
    assert!(!fetcher.handle_response(1, ErrorCode::FetchSessionIdNotFound, 0));
    assert_eq!(fetcher.request(1).unwrap().header, SessionHeader::INITIAL);
}

#[test]
fn a_failed_append_or_truncation_is_retried_however_often_it_fails() {
    let diverging = Some(EpochEnd { epoch: LeaderEpoch(3), end_offset: 8 });
    for response in [fetched(100), FetchResult { diverging, ..fetched(0) }] {
        let mut fetcher = fetcher(1);
        for now in (0..50).map(|round| round * BACKOFF_MS) {
            exchange(&mut fetcher, now, &response);
            fetcher.handle_log_failure(now, &partition(0));
            assert!(fetcher.poll_timeout().is_some_and(|at| at > now && at <= now + BACKOFF_MS));
        }
    }
}

fn with_unflushed_records(flush_first: bool) -> Fetcher {
    let mut fetcher = fetcher(0);
    fetcher.follow(
        partition(0),
        InitialFetchState { flush_first, log: FollowerLog { flushed_offset: 4, ..log(10) }, ..follow(10) },
    );
    fetcher
}

#[test]
fn a_failed_or_short_sync_is_repeated_before_the_next_fetch() {
    let mut fetcher = with_unflushed_records(true);
    assert_eq!(effects(&mut fetcher), [FollowerEffect::Flush]);
    fetcher.handle_log_failure(0, &partition(0));
    assert_eq!(fetcher.request(BACKOFF_MS), None);
    assert_eq!(fetcher.poll_timeout(), Some(0));
    assert_eq!(effects(&mut fetcher), [FollowerEffect::Flush]);
    fetcher.handle_flushed(&partition(0), 9);
    assert_eq!(effects(&mut fetcher), [FollowerEffect::Flush]);
}

#[test]
fn a_change_of_flush_messages_applies_to_the_next_fetch() {
    let mut fetcher = with_unflushed_records(false);
    fetcher.set_flush_first(&partition(0), true);
    assert_eq!((effects(&mut fetcher), fetcher.request(0)), (vec![FollowerEffect::Flush], None));
    fetcher.set_flush_first(&partition(0), false);
    assert_eq!(named(&fetcher.request(0).unwrap()), [(0, 10)]);
}

#[test]
fn effects_and_outcomes_of_an_earlier_epoch_do_not_reach_the_next_follower() {
    let mut fetcher = with_unflushed_records(true);
    fetcher.follow(partition(0), InitialFetchState { leader_epoch: EPOCH.next(), ..follow(10) });
    assert_eq!(effects(&mut fetcher), []);
    assert!(fetcher.in_epoch(&partition(0), EPOCH).is_none());
    assert!(fetcher.in_epoch(&partition(0), EPOCH.next()).is_some());
}

#[test]
fn throttled_partitions_that_are_behind_wait_while_over_quota() {
    let mut fetcher = fetcher(2);
    fetcher.set_throttled(partition(0), true);
    fetcher.set_over_quota(true);
    assert_eq!(named(&fetcher.request(0).unwrap()), [(1, 10)]);
    fetcher.handle_response(0, ErrorCode::None, 5);
    fetcher.set_over_quota(false);
    let caught_up = FetchResult { high_watermark: 10, ..fetched(0) };
    exchange(&mut fetcher, 0, &caught_up);
    fetcher.set_over_quota(true);
    assert_eq!(dropped(&fetcher.request(0).unwrap()), [0; 0]);
}

#[test]
fn the_log_start_follows_the_leaders_but_not_past_what_is_committed() {
    let mut fetcher = fetcher(1);
    let response = FetchResult { high_watermark: 8, log_start_offset: 9, ..fetched(0) };
    assert_eq!(
        exchange(&mut fetcher, 0, &response),
        [FollowerEffect::HighWatermarkAdvanced(8), FollowerEffect::LogStartAdvanced(8)]
    );
}

#[test]
#[cfg(debug_assertions)]
#[should_panic(expected = "high watermark outside")]
fn check_detects_a_follower_log_that_shrinks_on_append() {
    let mut fetcher = fetcher(1);
    exchange(&mut fetcher, 0, &fetched(100));
    fetcher.handle_appended(&partition(0), &fetched(100), 5, EPOCH);
}

#[test]
#[cfg(debug_assertions)]
#[should_panic(expected = "stale fetch session")]
fn check_detects_a_fetch_for_a_stopped_follower() {
    let mut fetcher = fetcher(1);
    fetcher.followers.get_mut(&partition(0)).unwrap().stop();
    fetcher.request(0);
}

#[test]
fn a_log_that_ends_below_the_leaders_purged_offset_is_copied_again_once() {
    let purged = |purged_offset| FetchResult { purged_offset, ..fetched(100) };
    assert_eq!(exchange(&mut fetcher(1), 0, &purged(10))[0], FollowerEffect::Append);
    let mut fetcher = fetcher(1);
    let recopy = FollowerEffect::Recopy { log_start_offset: 0, purged_offset: 11 };
    assert_eq!(exchange(&mut fetcher, 0, &purged(11)), [recopy]);
    fetcher.handle_log_reset(&partition(0), FollowerLog { purged_offset: 11, ..log(0) });
    assert_eq!(exchange(&mut fetcher, 1, &purged(11)), [FollowerEffect::Append]);
}

#[test]
fn a_short_log_acknowledges_nothing_and_is_refilled_only_after_an_answer() {
    let mut fetcher = fetcher(0);
    let short = FollowerLog { is_short: true, ..log(10) };
    let position = |fetcher: &Fetcher| *fetcher.session.get(&partition(0)).unwrap();
    fetcher.follow(partition(0), InitialFetchState { log: short, ..follow(10) });
    assert_eq!(
        (position(&fetcher).fetch_offset, position(&fetcher).last_fetched_epoch),
        (-1, LeaderEpoch::NONE)
    );

    let out_of_range = failed(ErrorCode::OffsetOutOfRange);
    assert_eq!(exchange(&mut fetcher, 0, &out_of_range), [FollowerEffect::ListOffsets]);
    fetcher.handle_leader_offsets(0, &partition(0), Err(ErrorCode::NetworkException));
    assert_eq!(effects(&mut fetcher), []);

    assert_eq!(exchange(&mut fetcher, BACKOFF_MS, &out_of_range), [FollowerEffect::ListOffsets]);
    let leader = LeaderOffsets { log_start_offset: 2, log_end_offset: 30 };
    fetcher.handle_leader_offsets(BACKOFF_MS, &partition(0), Ok(leader));
    assert_eq!(effects(&mut fetcher), [FollowerEffect::Refill(2)]);
    fetcher.handle_log_reset(&partition(0), FollowerLog { log_start_offset: 2, ..log(2) });
    assert_eq!(position(&fetcher).fetch_offset, 2);
}

#[test]
fn a_suspended_partition_keeps_its_effects_and_stays_out_of_the_session() {
    let mut fetcher = fetcher(2);
    assert!(fetcher.request(0).is_some() && fetcher.handle_response(0, ErrorCode::None, 5));
    fetcher.set_suspended(partition(0), true);
    fetcher.handle_partition(0, &partition(0), &fetched(100));
    assert_eq!(effects(&mut fetcher), []);
    assert_eq!(fetcher.next_effect_of(&partition(0)), Some((partition(0), EPOCH, FollowerEffect::Append)));
    fetcher.handle_appended(&partition(0), &fetched(100), 25, EPOCH);
    assert_eq!(dropped(&fetcher.request(1).unwrap()), [0]);
    assert!(fetcher.handle_response(1, ErrorCode::None, 5));
    fetcher.set_suspended(partition(0), false);
    assert_eq!(named(&fetcher.request(2).unwrap()), [(0, 25)]);
}

#[test]
fn a_follower_keeps_fetching_and_confirms_only_the_log_start_that_is_synced() {
    let mut fetcher = fetcher(1);
    let confirmed = |fetcher: &Fetcher| fetcher.session.get(&partition(0)).unwrap().log_start_offset;
    let response = FetchResult { log_start_offset: 8, ..fetched(0) };
    exchange(&mut fetcher, 0, &response);
    assert_eq!(exchange(&mut fetcher, 0, &response), []);
    assert_eq!(confirmed(&fetcher), 0);
    for (durable, expected, unsynced) in [(5, 5, Some(8)), (0, 5, Some(8)), (9, 8, None)] {
        fetcher.handle_log_start_synced(&partition(0), durable);
        assert_eq!(confirmed(&fetcher), expected);
        assert_eq!(fetcher.follower(&partition(0)).unwrap().unsynced_start_offset(), unsynced);
    }
}

#[test]
fn another_stream_repeats_the_sync_of_a_log_start() {
    let mut former = fetcher(1);
    let response = FetchResult { log_start_offset: 8, ..fetched(0) };
    exchange(&mut former, 0, &response);
    let mut present = fetcher(0);
    present.adopt(partition(0), former.unfollow(&partition(0)).unwrap());
    assert_eq!(exchange(&mut present, 0, &response), [FollowerEffect::LogStartAdvanced(8)]);
}
