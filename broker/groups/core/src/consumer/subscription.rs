//! Resolves regular expression subscriptions and hashes the metadata of subscribed topics.

use super::draft::Draft;
use super::request::TopicFilter;
use super::state::Group;
use crate::context::{HandlerContext, Refusal};
use crate::records::{Record, RegexValue};
use crate::topics::Topics;
use ottla_coordinator_core::{Alphabet, Pattern, PatternError};
use ottla_types::TimestampMs;
use std::collections::BTreeSet;
use std::hash::Hasher;
use std::sync::Arc;

/// The minimum interval between re-evaluations of expressions after topics have changed.
const REGEX_MIN_REFRESH_MS: TimestampMs = 10_000;

/// The member whose heartbeat refreshes its expression.
#[derive(Debug, Clone, Copy)]
pub(super) struct Requester<'a> {
    pub(super) regex: Option<&'a str>,
    pub(super) visible: TopicFilter<'a>,
}

fn resolve(
    ctx: &HandlerContext<'_>,
    regex: &str,
    visible: TopicFilter<'_>,
) -> Result<RegexValue, PatternError> {
    let mut pattern = Pattern::compile(regex, Alphabet::Ascii)?;
    let mut topics = Vec::new();
    for name in ctx.topics.names() {
        // The ACL is checked first, or a refusal of the pattern would reveal something about a hidden topic.
        if visible.0(&name) && pattern.matches(&name)? {
            topics.push(name);
        }
    }
    Ok(RegexValue { topics, version: ctx.topics.version(), timestamp_ms: ctx.at.wall_ms })
}

/// Deletes the expressions that no member uses, and returns the others.
pub(super) fn prune_regexes(draft: &mut Draft<'_>) -> BTreeSet<Arc<str>> {
    let used: BTreeSet<Arc<str>> = draft.group().subscribed.regexes().cloned().collect();
    let unused = draft.group().regexes.keys().filter(|regex| !used.contains(*regex));
    for regex in unused.cloned().collect::<Vec<_>>() {
        let tombstone = draft.group().regex_tombstone(&regex);
        draft.push(tombstone);
    }
    used
}

/// Deletes unused expressions, and resolves that of the requester if it is new or outdated. Returns true if all
/// expressions are up to date with the topic metadata. Those of other members wait for their own heartbeats,
/// which bounds the work of a request and confines a refusal to the members that caused it.
///
/// As in Kafka, the whole group shares the matches, which are limited to the topics visible to one member.
///
/// # Errors
/// `INVALID_REGULAR_EXPRESSION` if the requester's expression is malformed or too expensive.
pub(super) fn refresh_regexes(
    draft: &mut Draft<'_>,
    ctx: &HandlerContext<'_>,
    requester: Requester<'_>,
) -> Result<bool, Refusal> {
    let used = prune_regexes(draft);
    let (mut due, none_waits) = due_regexes(draft.group(), ctx, used);
    let own = requester.regex.and_then(|regex| due.take(regex));
    let current = none_waits && due.is_empty();
    let Some(regex) = own else { return Ok(current) };
    let value = resolve(ctx, &regex, requester.visible).map_err(|error| {
        Refusal::new(error.code(), format!("SubscribedTopicRegex `{regex:.200}` is {error}."))
    })?;
    let is_unchanged = |known: &RegexValue| known.topics == value.topics && !is_expired(known, ctx);
    // Until the whole group is up to date, only a record keeps the next heartbeat from repeating this work.
    if !(current && draft.group().regexes.get(&regex).is_some_and(is_unchanged)) {
        draft.push(Record::Regex { group: Arc::clone(&draft.group().id), regex, value: Some(value) });
    }
    Ok(current)
}

/// The expressions to resolve now, and whether all others are up to date.
fn due_regexes(
    group: &Group,
    ctx: &HandlerContext<'_>,
    used: BTreeSet<Arc<str>>,
) -> (BTreeSet<Arc<str>>, bool) {
    let mut current = true;
    let is_due = |regex: &Arc<str>| {
        let Some(known) = group.regexes.get(regex) else { return true };
        if ctx.topics.version() <= known.version {
            return is_expired(known, ctx);
        }
        let since_check_ms = ctx.at.wall_ms.saturating_sub(known.timestamp_ms.max(group.checked_at_ms));
        let must_wait = (0..REGEX_MIN_REFRESH_MS).contains(&since_check_ms);
        current &= !must_wait;
        !must_wait
    };
    (used.into_iter().filter(is_due).collect(), current)
}

fn is_expired(known: &RegexValue, ctx: &HandlerContext<'_>) -> bool {
    let interval_ms = TimestampMs::from(ctx.settings.broker.group_consumer_regex_refresh_interval_ms);
    ctx.at.wall_ms.saturating_sub(known.timestamp_ms) >= interval_ms
}

/// Hashes the ids, names, partition counts and racks of the subscribed topics (KIP-1101). Returns 0 if none
/// of them exists.
pub(super) fn metadata_hash(group: &Group, topics: &dyn Topics) -> i64 {
    let mut hash = Fnv::default();
    let mut any = false;
    for topic in group.subscribed_topics().into_iter().filter_map(|name| topics.by_name(name)) {
        any = true;
        hash.add(topic.id.0.as_bytes());
        hash.add(topic.name.as_bytes());
        hash.add(&topic.partitions.to_be_bytes());
        for (partition, racks) in topic.racks.iter().enumerate() {
            let mut racks: Vec<_> = racks.iter().collect();
            racks.sort_unstable();
            hash.add(&partition.to_be_bytes());
            racks.iter().for_each(|rack| hash.add(rack.as_bytes()));
        }
    }
    if any { hash.finish() } else { 0 }
}

/// An FNV-1a hasher. The hash is persisted, so every broker must compute the same value.
#[derive(Default)]
struct Fnv(fnv::FnvHasher);

impl Fnv {
    fn add(&mut self, bytes: &[u8]) {
        // The length prefix keeps field boundaries unambiguous.
        self.0.write(&bytes.len().to_be_bytes());
        self.0.write(bytes);
    }

    /// Never 0, which means "not computed".
    fn finish(&self) -> i64 {
        self.0.finish().max(1).cast_signed()
    }
}
