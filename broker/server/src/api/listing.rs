//! Bounds the responses that can be far larger than their requests, while they are built.
//!
//! A listing of state takes a fraction of the memory of that state, so large listings take turns.
//! A response about many groups instead stops growing when memory is short, and the client asks again.

use super::Context;
use super::row::IntoResponse;
use kafka_protocol::protocol::Encodable;
use ottla_metadata::memory::{Charge, Claimant, Use};
use ottla_node::network::Response;
use ottla_node::process::{blocking, memory};
use ottla_protocol::ApiKey;
use ottla_types::ErrorCode;
use std::time::Duration;
use tokio::sync::SemaphorePermit;
use tokio::time::Instant;

/// A response that takes less memory is always built at once.
const SMALL_BYTES: usize = 1 << 20;
/// A listing waits this long for earlier responses to be read. After that, it displaces them.
const MAX_WAIT: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(10);
/// The ratio of the memory for building a response to its encoded size.
const EXPANSION: usize = 6;
/// The memory for building the entry of one topic or partition.
pub(super) const ENTRY_BYTES: usize = 256;

/// The right to build a large listing.
struct Turn<'a> {
    _permit: SemaphorePermit<'a>,
    _charge: Charge,
}

/// Returns `None` for a small listing.
async fn take_turn(context: &Context, bytes: usize) -> Option<Turn<'_>> {
    if bytes < SMALL_BYTES {
        return None;
    }
    let deadline = Instant::now() + MAX_WAIT;
    let permit = context.broker.admission.listing.acquire().await.ok()?;
    let ledger = &context.broker.config.memory.ledger;
    let encoded_bytes = (bytes / 3).min(ledger.minimum_bytes(Use::Responses) / 2);
    while !ledger.fits(Use::Responses, Claimant::New, encoded_bytes) && Instant::now() < deadline {
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    Some(Turn { _permit: permit, _charge: ledger.charge(Use::Responses, bytes) })
}

/// The size of a response that can wait to be read without displacing all others.
pub(super) fn max_encoded_bytes(context: &Context) -> usize {
    const MAX_BYTES: usize = 1 << 30;
    let ledger = &context.broker.config.memory.ledger;
    let limit_bytes = ledger.limit_of(Use::Responses, Claimant::New);
    (limit_bytes / 4 * 3).min(ledger.minimum_bytes(Use::Responses)).min(MAX_BYTES)
}

/// Builds and encodes a response that takes up to `bytes` meanwhile.
pub(super) async fn sized<Kind>(
    context: &Context,
    bytes: usize,
    build: impl Future<Output: IntoResponse<Kind>>,
) -> Response {
    let turn = take_turn(context, bytes).await;
    let mut build = std::pin::pin!(build);
    let body = std::future::poll_fn(|cx| blocking::run_if(turn.is_some(), || build.as_mut().poll(cx))).await;
    let response = body.into_response(context);
    if matches!(&response, Response::Parts(parts) if parts.iter().any(|part| part.len() > SMALL_BYTES as u64))
    {
        // The next listing may run on another thread, which could not reuse this memory.
        memory::release_freed();
    }
    response
}

/// Like [`sized`], for a request that may list all state of its kind.
pub(super) async fn whole<Kind>(
    context: &Context,
    build: impl Future<Output: IntoResponse<Kind>>,
) -> Response {
    let used = |of| context.broker.config.memory.ledger.used_bytes(of);
    let bytes = match context.key {
        ApiKey::ListGroups => Use::GROUPS.map(used).iter().sum::<usize>() / 4,
        ApiKey::ListTransactions => used(Use::Transactions) / 3,
        ApiKey::DescribeProducers => used(Use::Producers) / 4,
        ApiKey::DescribeAcls => used(Use::Acls) / 3,
        ApiKey::DescribeClientQuotas | ApiKey::DescribeUserScramCredentials => used(Use::Users) / 5,
        ApiKey::ListConfigResources => used(Use::Settings) / 3 + context.image().topics().len() * ENTRY_BYTES,
        ApiKey::DescribeLogDirs => context.image().replica_count(context.broker.id()) * 2 * ENTRY_BYTES,
        ApiKey::ListPartitionReassignments => context.image().reassigning().len() * ENTRY_BYTES,
        key => unreachable!("{key} lists no state"),
    };
    sized(context, bytes, build).await
}

/// Describes each of `groups`. Once memory is short, the remaining ones get an error that admin clients retry.
pub(super) async fn each_group<'a, Group, Entry: Encodable, Described: Future<Output = Entry>>(
    context: &Context,
    groups: &'a [Group],
    describe: impl Fn(&'a Group) -> Described,
    refuse: impl Fn(&Group, i16) -> Entry,
) -> Vec<Entry> {
    if let [group] = groups {
        return vec![describe(group).await];
    }
    let ledger = &context.broker.config.memory.ledger;
    let mut charge = ledger.charge(Use::Responses, 0);
    let mut entries = Vec::with_capacity(groups.len());
    for group in groups {
        if charge.bytes() > SMALL_BYTES && !ledger.fits(Use::Responses, Claimant::New, 0) {
            ledger.count_refusal(Use::Responses);
            break;
        }
        let entry = describe(group).await;
        // An entry that cannot be encoded fails the whole response later.
        charge.set(charge.bytes() + EXPANSION * entry.compute_size(context.version).unwrap_or(0));
        entries.push(entry);
    }
    let refused = &groups[entries.len()..];
    entries.extend(refused.iter().map(|group| refuse(group, ErrorCode::CoordinatorLoadInProgress.code())));
    entries
}
