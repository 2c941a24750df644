use super::super::session::PartitionResponse;
use super::*;
use crate::fetch_session::FINAL_EPOCH;
use ottla_types::{LeaderEpoch, TopicId, Uuid};

const EVICTION_MS: u64 = 100;
const BY_NAME: FetchClient = FetchClient { uses_topic_ids: false, is_follower: false };
const FOLLOWER: FetchClient = FetchClient { uses_topic_ids: true, is_follower: true };
const CONSUMER: FetchClient = FetchClient { uses_topic_ids: true, is_follower: false };

fn cache(slots: usize) -> Cache {
    Cache::new(CacheLimits { slots, partitions: 20, eviction_ms: EVICTION_MS }, 7)
}

fn key(partition: i32) -> PartitionKey {
    PartitionKey::by_id(TopicId(Uuid::from_u128(9)), partition)
}

fn params(fetch_offset: i64) -> FetchPartition {
    FetchPartition {
        fetch_offset,
        log_start_offset: -1,
        max_bytes: 1_000,
        current_leader_epoch: LeaderEpoch(1),
        last_fetched_epoch: LeaderEpoch::NONE,
    }
}

fn requested(partitions: std::ops::Range<i32>) -> Vec<(PartitionKey, FetchPartition)> {
    partitions.map(|partition| (key(partition), params(0))).collect()
}

fn header(id: i32, epoch: i32) -> SessionHeader {
    SessionHeader { id, epoch }
}

fn response(high_watermark: i64) -> PartitionResponse {
    PartitionResponse {
        has_records: false,
        high_watermark,
        log_start_offset: 0,
        has_redirect: false,
        error: ErrorCode::None,
    }
}

fn context(opened: OpenResult) -> Context {
    match opened {
        OpenResult::Context(context) => context,
        OpenResult::Refused(code) => panic!("refused with {code}"),
    }
}

fn refused(opened: OpenResult) -> ErrorCode {
    match opened {
        OpenResult::Refused(code) => code,
        OpenResult::Context(context) => panic!("not refused: {context:?}"),
    }
}

/// Creates a session of `size` partitions and returns its id, or 0 if the cache refused it.
fn session(cache: &mut Cache, now_ms: u64, client: FetchClient, size: i32) -> i32 {
    let context = context(cache.open(now_ms, SessionHeader::INITIAL, client, requested(0..size), &[]));
    cache.finish(now_ms, context)
}

fn partitions(context: &Context) -> Vec<i32> {
    context.partitions().map(|(_, key, _)| key.partition).collect()
}

#[test]
fn a_full_request_gets_a_session_and_returns_all_partitions() {
    let mut cache = cache(2);
    let mut full = context(cache.open(0, SessionHeader::INITIAL, CONSUMER, requested(0..3), &[]));
    assert_eq!(partitions(&full), [0, 1, 2]);
    assert!((0..3).all(|index| full.must_respond(index, &response(-1))));
    let id = cache.finish(0, full);
    assert!(id > 0);
    assert_eq!((cache.len(), cache.partitions()), (1, 3));
}

#[test]
fn a_request_without_session_gets_none() {
    let mut cache = cache(2);
    let legacy = context(cache.open(0, SessionHeader::LEGACY, BY_NAME, requested(0..3), &[]));
    assert_eq!(cache.finish(0, legacy), NO_SESSION);
    assert!(cache.is_empty());
}

#[test]
fn an_incremental_request_changes_the_session_and_returns_only_changes() {
    let mut cache = cache(2);
    let mut full = context(cache.open(0, SessionHeader::INITIAL, CONSUMER, requested(0..3), &[]));
    for index in 0..3 {
        full.must_respond(index, &response(5));
    }
    let id = cache.finish(0, full);
    let changed = vec![(key(1), params(8)), (key(7), params(0))];
    let mut next = context(cache.open(1, header(id, 1), CONSUMER, changed, &[key(0)]));
    assert_eq!(next.kind(), Kind::Incremental { id });
    let mut seen: Vec<_> =
        next.partitions().map(|(_, key, params)| (key.partition, params.fetch_offset)).collect();
    seen.sort_unstable();
    assert_eq!(seen, [(1, 8), (2, 0), (7, 0)]);
    let index_of = |context: &Context, wanted| {
        context.partitions().find(|(_, key, _)| key.partition == wanted).map(|(index, ..)| index).unwrap()
    };
    let (one, two, seven) = (index_of(&next, 1), index_of(&next, 2), index_of(&next, 7));
    assert!(!next.must_respond(one, &response(5)));
    assert!(next.must_respond(two, &PartitionResponse { has_records: true, ..response(5) }));
    assert!(next.must_respond(seven, &response(0)));
    assert_eq!(cache.finish(1, next), id);
    assert_eq!(cache.partitions(), 3);
}

#[test]
fn after_an_error_the_partition_is_sent_again() {
    let mut cache = cache(2);
    let id = session(&mut cache, 0, CONSUMER, 1);
    let mut next = context(cache.open(1, header(id, 1), CONSUMER, vec![], &[]));
    assert!(
        next.must_respond(0, &PartitionResponse { error: ErrorCode::NotLeaderOrFollower, ..response(-1) })
    );
    cache.finish(1, next);
    let mut next = context(cache.open(2, header(id, 2), CONSUMER, vec![], &[]));
    assert!(next.must_respond(0, &response(3)));
    assert!(!next.must_respond(0, &response(3)));
    assert!(next.must_respond(0, &PartitionResponse { has_redirect: true, ..response(3) }));
    assert!(next.must_respond(0, &PartitionResponse { log_start_offset: 2, ..response(3) }));
}

#[test]
fn the_partition_after_the_last_with_records_is_read_first() {
    let mut cache = cache(2);
    let id = session(&mut cache, 0, CONSUMER, 4);
    let mut next = context(cache.open(1, header(id, 1), CONSUMER, vec![], &[]));
    next.must_respond(1, &PartitionResponse { has_records: true, ..response(3) });
    cache.finish(1, next);
    let next = context(cache.open(2, header(id, 2), CONSUMER, vec![], &[]));
    assert_eq!(partitions(&next), [2, 3, 0, 1]);
}

#[test]
fn unknown_sessions_wrong_epochs_and_mixed_topic_names_are_refused() {
    let mut cache = cache(2);
    let id = session(&mut cache, 0, CONSUMER, 1);
    let mut code = |header, client| refused(cache.open(1, header, client, vec![], &[]));
    assert_eq!(code(header(id + 1, 1), CONSUMER), ErrorCode::FetchSessionIdNotFound);
    assert_eq!(code(header(NO_SESSION, 1), CONSUMER), ErrorCode::FetchSessionIdNotFound);
    assert_eq!(code(header(id, 2), CONSUMER), ErrorCode::InvalidFetchSessionEpoch);
    assert_eq!(code(header(id, 1), BY_NAME), ErrorCode::FetchSessionTopicIdError);
}

#[test]
fn a_session_serves_one_request_at_a_time() {
    let mut cache = cache(2);
    let id = session(&mut cache, 0, CONSUMER, 1);
    let working = context(cache.open(1, header(id, 1), CONSUMER, vec![], &[]));
    assert_eq!(
        refused(cache.open(1, header(id, 1), CONSUMER, vec![], &[])),
        ErrorCode::InvalidFetchSessionEpoch
    );
    assert_eq!(
        refused(cache.open(1, header(id, 2), CONSUMER, vec![], &[])),
        ErrorCode::InvalidFetchSessionEpoch
    );
    cache.finish(1, working);
    let next = context(cache.open(1, header(id, 2), CONSUMER, vec![], &[]));
    cache.abandon(next);
    assert!(cache.is_empty());
}

#[test]
fn a_full_request_that_names_a_session_ends_it() {
    let mut cache = cache(2);
    let id = session(&mut cache, 0, CONSUMER, 1);
    let closing = context(cache.open(1, header(id, FINAL_EPOCH), CONSUMER, requested(0..1), &[]));
    assert_eq!(closing.kind(), Kind::Sessionless);
    assert!(cache.is_empty());
}

#[test]
fn a_session_without_partitions_ends() {
    let mut cache = cache(2);
    let id = session(&mut cache, 0, CONSUMER, 1);
    let last = context(cache.open(1, header(id, 1), CONSUMER, vec![], &[key(0)]));
    assert!(last.is_empty());
    assert_eq!(cache.finish(1, last), NO_SESSION);
    assert!(cache.is_empty());
}

#[test]
fn a_young_session_is_not_evicted_by_a_consumer() {
    let mut cache = cache(1);
    let first = session(&mut cache, 0, CONSUMER, 1);
    assert_ne!(first, NO_SESSION);
    assert_eq!(session(&mut cache, EVICTION_MS, CONSUMER, 5), NO_SESSION);
    assert_eq!(cache.evictions(), 0);
}

#[test]
fn a_stale_session_is_evicted_by_any_new_session() {
    let mut cache = cache(1);
    session(&mut cache, 0, FOLLOWER, 9);
    assert_ne!(session(&mut cache, EVICTION_MS + 1, CONSUMER, 1), NO_SESSION);
    assert_eq!((cache.len(), cache.evictions()), (1, 1));
}

#[test]
fn a_consumers_session_is_evicted_by_a_follower_but_not_the_reverse() {
    let mut cache = cache(1);
    session(&mut cache, 0, CONSUMER, 9);
    let follower = session(&mut cache, 1, FOLLOWER, 1);
    assert_ne!(follower, NO_SESSION);
    for (epoch, now) in [(1, 90), (2, 180), (3, 270)] {
        let next = context(cache.open(now, header(follower, epoch), FOLLOWER, vec![], &[]));
        cache.finish(now, next);
    }
    assert_eq!(session(&mut cache, 271, CONSUMER, 9), NO_SESSION);
}

#[test]
fn a_mature_session_is_evicted_by_a_larger_one_of_its_kind() {
    let mut cache = cache(1);
    let id = session(&mut cache, 0, CONSUMER, 3);
    for (epoch, now) in [(1, 90), (2, 180)] {
        let next = context(cache.open(now, header(id, epoch), CONSUMER, vec![], &[]));
        cache.finish(now, next);
    }
    assert_eq!(session(&mut cache, 181, CONSUMER, 2), NO_SESSION);
    assert_ne!(session(&mut cache, 181, CONSUMER, 4), NO_SESSION);
}

#[test]
fn partitions_of_all_sessions_together_are_bounded() {
    let mut cache = cache(10);
    let id = session(&mut cache, 0, CONSUMER, 15);
    assert_eq!(session(&mut cache, 0, CONSUMER, 21), NO_SESSION);
    assert_eq!(session(&mut cache, 0, CONSUMER, 6), NO_SESSION);
    let more = requested(0..21);
    assert_eq!(refused(cache.open(1, header(id, 1), CONSUMER, more, &[])), ErrorCode::FetchSessionIdNotFound);
    assert_eq!(cache.partitions(), 0);
}

#[test]
fn an_evicted_session_completes_its_current_request_only() {
    let mut cache = cache(1);
    let id = session(&mut cache, 0, CONSUMER, 1);
    let working = context(cache.open(1, header(id, 1), CONSUMER, vec![], &[]));
    session(&mut cache, 2, FOLLOWER, 1);
    assert_eq!(cache.finish(3, working), id);
    assert_eq!(
        refused(cache.open(4, header(id, 2), CONSUMER, vec![], &[])),
        ErrorCode::FetchSessionIdNotFound
    );
}

#[test]
fn a_partition_that_was_skipped_between_busy_ones_is_read_first() {
    let mut cache = cache(2);
    let id = session(&mut cache, 0, CONSUMER, 4);
    let mut next = context(cache.open(1, header(id, 1), CONSUMER, vec![], &[]));
    for index in 0..4 {
        next.must_respond(index, &PartitionResponse { has_records: index != 2, ..response(1_000) });
    }
    cache.finish(1, next);
    assert_eq!(partitions(&context(cache.open(2, header(id, 2), CONSUMER, vec![], &[]))), [2, 3, 0, 1]);
}

#[test]
#[cfg(debug_assertions)]
#[should_panic(expected = "LRU index does not match")]
fn a_request_detects_a_stale_lru_entry() {
    let mut cache = cache(2);
    cache.last_used.insert((0, 1));
    session(&mut cache, 0, CONSUMER, 1);
}

#[test]
fn a_session_continues_without_the_cache_only_while_nothing_but_positions_change() {
    let mut cache = cache(1);
    let id = session(&mut cache, 0, CONSUMER, 3);
    let standing = context(cache.open(0, header(id, 1), CONSUMER, Vec::new(), &[])).release().unwrap();
    let resume = |now_ms, epoch, client, partition| {
        standing.clone().resume(now_ms, header(id, epoch), client, &[(key(partition), params(7))])
    };
    assert!(resume(0, 1, CONSUMER, 1).is_none(), "an old epoch");
    assert!(resume(0, 2, FOLLOWER, 1).is_none(), "another kind of client");
    assert!(resume(0, 2, CONSUMER, 3).is_none(), "a new partition");
    assert!(
        resume(EVICTION_MS / 2, 2, CONSUMER, 1).is_none(),
        "the cache must learn that the session is in use"
    );
    let resumed = resume(0, 2, CONSUMER, 1).unwrap();
    assert_eq!(resumed.at(1), (&key(1), &params(7)));
    assert!(resume(0, 3, CONSUMER, 1).is_none(), "a second request at a time");
    assert!(session(&mut cache, 0, FOLLOWER, 1) > 0);
    assert!(resumed.is_closed());
    resumed.release();
    assert!(resume(0, 3, CONSUMER, 1).is_none(), "an evicted session");
}

#[test]
fn a_partition_that_takes_the_index_of_a_forgotten_one_is_named_as_new() {
    let mut cache = cache(1);
    let id = session(&mut cache, 0, CONSUMER, 3);
    let mut next = context(cache.open(0, header(id, 1), CONSUMER, requested(1..3), &[key(0)]));
    let named: Vec<_> = next.take_named().map(|named| (named.index, named.is_new)).collect();
    assert_eq!(named, [(1, false), (0, true)]);
    assert_eq!(next.at(0).0, &key(2));
}
