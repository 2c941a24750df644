//! Resolves regular expression subscriptions and hashes the metadata of subscribed topics.

use super::draft::Draft;
use super::request::TopicFilter;
use super::state::Group;
use crate::coordinator::re2::{self, Alphabet, MAX_PATTERN_BYTES};
use crate::group::context::{HandlerContext, Refusal};
use crate::group::records::{Record, RegexValue};
use crate::group::topics::Topics;
use ottla_types::{ErrorCode, TimestampMs};
use regex::Regex;
use std::collections::BTreeSet;
use std::sync::Arc;

/// The minimum interval between re-evaluations of expressions after topics have changed.
const REGEX_MIN_REFRESH_MS: TimestampMs = 10_000;

/// Compiles an RE2 expression that matches entire topic names, or fails with `INVALID_REGULAR_EXPRESSION`.
pub(super) fn compile(regex: &str) -> Result<Regex, Refusal> {
    let refuse = |message: String| Refusal::new(ErrorCode::InvalidRegularExpression, message);
    if regex.len() > MAX_PATTERN_BYTES {
        return Err(refuse(format!("SubscribedTopicRegex is longer than {MAX_PATTERN_BYTES} bytes.")));
    }
    re2::compile(regex, Alphabet::Ascii).map_err(|error| {
        refuse(format!("SubscribedTopicRegex `{regex}` is not a valid regular expression: {error}."))
    })
}

fn resolve(ctx: &HandlerContext<'_>, regex: &str, visible: TopicFilter<'_>) -> Result<RegexValue, Refusal> {
    let compiled = compile(regex)?;
    let mut topics = ctx.topics.names();
    topics.retain(|name| compiled.is_match(name) && visible.0(name));
    Ok(RegexValue { topics, version: ctx.topics.version(), timestamp_ms: ctx.at.wall_ms })
}

/// Deletes the expressions that no member uses, and returns the others.
pub(super) fn prune_regexes(draft: &mut Draft<'_>) -> BTreeSet<Arc<str>> {
    let metadata = draft.group().members.values().map(|member| &member.metadata);
    let used: BTreeSet<Arc<str>> =
        metadata.filter_map(|metadata| metadata.subscribed_regex.clone()).collect();
    let unused = draft.group().regexes.keys().filter(|regex| !used.contains(*regex));
    for regex in unused.cloned().collect::<Vec<_>>() {
        let tombstone = draft.group().regex_tombstone(&regex);
        draft.push(tombstone);
    }
    used
}

/// Resolves new and outdated expressions and deletes unused ones. Returns true if all expressions are up to
/// date with the topic metadata.
///
/// As in Kafka, the whole group shares the matches, which are limited to the topics `visible` to one member.
pub(super) fn refresh_regexes(
    draft: &mut Draft<'_>,
    ctx: &HandlerContext<'_>,
    visible: TopicFilter<'_>,
) -> Result<bool, Refusal> {
    let used = prune_regexes(draft);
    let interval_ms = TimestampMs::from(ctx.settings.broker.group_consumer_regex_refresh_interval_ms);
    let mut current = true;
    for regex in used {
        let group = Arc::clone(&draft.group().id);
        if let Some(known) = draft.group().regexes.get(&regex) {
            let age_ms = ctx.at.wall_ms.saturating_sub(known.timestamp_ms);
            let since_check_ms =
                ctx.at.wall_ms.saturating_sub(known.timestamp_ms.max(draft.group().checked_at_ms));
            let changed = ctx.topics.version() > known.version;
            if changed && (0..REGEX_MIN_REFRESH_MS).contains(&since_check_ms) {
                current = false;
                continue;
            }
            if !changed && age_ms < interval_ms {
                continue;
            }
            let value = resolve(ctx, &regex, visible)?;
            if value.topics == known.topics && age_ms < interval_ms {
                continue;
            }
            draft.push(Record::Regex { group, regex, value: Some(value) });
        } else {
            let value = resolve(ctx, &regex, visible)?;
            draft.push(Record::Regex { group, regex, value: Some(value) });
        }
    }
    Ok(current)
}

/// Hashes the ids, names, partition counts and racks of the subscribed topics (KIP-1101). Returns 0 if none
/// of them exists.
pub(super) fn metadata_hash(group: &Group, topics: &dyn Topics) -> i64 {
    let mut hash = Fnv::new();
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
struct Fnv(u64);

impl Fnv {
    const fn new() -> Self {
        Self(0xcbf2_9ce4_8422_2325)
    }

    fn add(&mut self, bytes: &[u8]) {
        // The length prefix keeps field boundaries unambiguous.
        for byte in bytes.len().to_be_bytes().iter().chain(bytes) {
            self.0 = (self.0 ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3);
        }
    }

    /// Never 0, which means "not computed".
    const fn finish(&self) -> i64 {
        if self.0 == 0 { 1 } else { self.0.cast_signed() }
    }
}
