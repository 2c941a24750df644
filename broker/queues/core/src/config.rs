//! The settings of a share-partition, from its group, its topic and the brokers.

use super::log::RecordInfo;
use super::{Filter, Selector};
use ottla_metadata::{ConfigResource, ConfigResourceKind, ConfigSource, Image, StaticSettings, feature};
use ottla_types::settings::group;
use ottla_types::share::{
    BACKOFF, DEAD_LETTER_COPY, DEAD_LETTER_QUEUE, DEAD_LETTER_TOPIC, DELIVERY_LIMIT, FILTER,
    GROUP_HEADER_ENABLE, JOB_RULES, KEY_ORDER, LOCK_DURATION, MAX_BACKOFF, PAUSED, TOPICS, topic_names,
};
use ottla_types::{BrokerId, TimestampMs, topic_key};
use std::sync::Arc;

/// When CreateQueue has made the queue, which tells it from an earlier one of its name.
pub const CREATED: &str = "ottla.sqs.created.seconds";
pub const FIFO_SUFFIX: &str = ".fifo";
/// A retry's time is rounded up to this fraction of its delay, so that neighbouring records share one range.
const BACKOFF_STEPS: i64 = 32;
/// The bounds of [`Config::max_ranges`]. A coordinator of 0.5.0 expects the lower one.
const RANGES: (usize, usize) = (16_384, 200_000);
/// The state of a share-partition must fit into one request, in which a range and its note take up to this size.
const SENT_RANGE_BYTES: usize = 256;

/// The value of `share.auto.offset.reset`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OffsetReset {
    Earliest,
    Latest,
    ByDuration { ms: i64 },
}

impl OffsetReset {
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        match text.trim().to_ascii_lowercase().as_str() {
            "earliest" => Some(Self::Earliest),
            "latest" => Some(Self::Latest),
            other => duration_ms(other.strip_prefix("by_duration:p")?).map(|ms| Self::ByDuration { ms }),
        }
    }
}

/// Parses the rest of Java's `PnDTnHnMn.nS`, in lower case.
fn duration_ms(text: &str) -> Option<i64> {
    let (days, time) = text.split_once('t').unwrap_or((text, ""));
    let mut total = None;
    for (mut rest, units) in [(days, &[('d', 864e5)][..]), (time, &[('h', 36e5), ('m', 6e4), ('s', 1e3)])] {
        for (unit, ms) in units {
            if let Some((number, after)) = rest.split_once(*unit) {
                *total.get_or_insert(0.0) +=
                    ms * number.parse::<f64>().ok().filter(|it| it.is_finite() && *it >= 0.0)?;
                rest = after;
            }
        }
        rest.is_empty().then_some(())?;
    }
    total.map(|ms: f64| ms as i64)
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Config {
    pub offset_reset: OffsetReset,
    pub is_read_committed: bool,
    pub lock_duration_ms: i32,
    pub may_renew: bool,
    pub delivery_limit: i16,
    /// Limits the acquired records, however far apart they are.
    pub max_locks: i64,
    pub backoff_ms: i64,
    pub max_backoff_ms: i64,
    pub ttl_ms: Option<i64>,
    pub dead_letter_topic: Option<String>,
    pub copies_dead_letters: bool,
    pub expires_to_dead_letters: bool,
    pub reads_delay_headers: bool,
    pub reads_ttl_headers: bool,
    pub selector: Arc<Selector>,
    pub has_job_rules: bool,
    pub is_paused: bool,
    pub is_ordered: bool,
    /// The group's settings name the topic, which only a principal that may read it can do.
    pub is_declared: bool,
    /// The cluster's `share.version` lets the state have notes and details.
    pub has_notes: bool,
    /// No new records are taken at this many unfinished ranges, and no further keys at this many runs of a key.
    pub max_ranges: usize,
}

/// The topics to which a group subscribes through its settings.
pub fn declared_topics<'a>(image: &'a Image, group_id: &str) -> impl Iterator<Item = &'a str> + use<'a> {
    let list = image.config(&ConfigResource::group(group_id)).and_then(|own| own.get(TOPICS));
    topic_names(list.map_or("", String::as_str))
}

/// The queue whose messages are the group's dead jobs: the one that an SQS redrive policy names, or the one that
/// CreateQueue has made with the dead-letter topic.
#[must_use]
pub fn dead_letter_queue<'a>(image: &'a Image, group_id: &str) -> Option<&'a str> {
    let own = image.config(&ConfigResource::group(group_id))?;
    let topic = own.get(DEAD_LETTER_TOPIC)?.trim();
    let named = own.get(DEAD_LETTER_QUEUE).map(String::as_str);
    let mut queues = named.into_iter().chain(creation_of(image, topic).map(|_| topic));
    queues.find(|queue| declared_topics(image, queue).any(|name| name == topic))
}

#[must_use]
pub fn creation_of<'a>(image: &'a Image, group_id: &str) -> Option<&'a str> {
    image.config(&ConfigResource::group(group_id))?.get(CREATED).map(String::as_str)
}

fn is_on(image: &Image, group_id: &str, key: &str) -> bool {
    let own = image.config(&ConfigResource::group(group_id)).and_then(|own| own.get(key));
    own.is_some_and(|value| value.trim().eq_ignore_ascii_case("true"))
}

#[must_use]
pub fn is_paused(image: &Image, group_id: &str) -> bool {
    is_on(image, group_id, PAUSED)
}

/// Whether SQS clients see the group as a FIFO queue.
#[must_use]
pub fn is_fifo(image: &Image, group_id: &str) -> bool {
    group_id.ends_with(FIFO_SUFFIX) && is_on(image, group_id, KEY_ORDER)
}

/// The groups that have their own value of a setting.
pub fn groups_with<'a>(image: &'a Image, key: &'a str) -> impl Iterator<Item = &'a str> {
    let groups = image.configs().range(ConfigResource::group("")..);
    groups
        .take_while(|(resource, _)| resource.kind == ConfigResourceKind::Group)
        .filter(move |(_, own)| own.get(key).is_some_and(|value| !value.trim().is_empty()))
        .map(|(resource, _)| resource.name.as_str())
}

/// The group's own value, else that of the brokers, else the default. A number that the brokers have not set is
/// clamped to their bounds, which may have changed since it was validated.
#[must_use]
pub fn group_value(image: &Image, file: &StaticSettings, group_id: &str, key: &str) -> String {
    debug_assert!(group::lookup(key).is_some(), "no group setting has the key {key}");
    let Some(found) = image.group_setting(group_id, key, BrokerId::NONE, file).into_iter().next() else {
        return String::new();
    };
    let bound = |key: Option<&str>| image.broker_value(key?, BrokerId::NONE, file)?.trim().parse().ok();
    match (found.source, found.value.trim().parse::<i64>(), group::bounds(key).map(bound)) {
        (ConfigSource::Group | ConfigSource::Default, Ok(number), [Some(min), Some(max)]) => {
            number.min(max).max(min).to_string()
        }
        _ => found.value.trim().to_owned(),
    }
}

impl Config {
    #[must_use]
    pub fn resolve(image: &Image, file: &StaticSettings, group_id: &str, topic: &str) -> Self {
        let text = |key| group_value(image, file, group_id, key);
        let number = |key| text(key).parse::<i64>().unwrap_or_default();
        let flag = |key| text(key).eq_ignore_ascii_case("true");
        let max_delay_ms: i64 =
            image.topic_config(topic, topic_key!("ottla.delivery.max.delay.ms"), BrokerId::NONE, file);
        let reads_group_headers: bool =
            image.topic_config(topic, topic_key!(GROUP_HEADER_ENABLE), BrokerId::NONE, file);
        let filter = Filter::parse(&text(FILTER));
        let is_rival =
            |other: &&str| *other != group_id && declared_topics(image, other).any(|name| name == topic);
        let rivals = groups_with(image, TOPICS).take_while(|_| reads_group_headers).filter(is_rival);
        Self {
            has_notes: image.feature(feature::SHARE_VERSION) >= feature::MANAGED_JOBS,
            max_ranges: RANGES.0,
            // A filter that this build cannot read must neither deliver nor skip the wrong records.
            is_paused: is_paused(image, group_id) || filter.is_err(),
            selector: Arc::new(Selector {
                other_queues: rivals.map(|name| name.as_bytes().to_vec()).collect(),
                filter: filter.unwrap_or_default(),
            }),
            has_job_rules: flag(JOB_RULES),
            is_ordered: flag(KEY_ORDER),
            is_declared: declared_topics(image, group_id).any(|name| name == topic),
            offset_reset: OffsetReset::parse(&text("share.auto.offset.reset")).unwrap_or(OffsetReset::Latest),
            is_read_committed: text("share.isolation.level").eq_ignore_ascii_case("read_committed"),
            lock_duration_ms: number(LOCK_DURATION) as i32,
            may_renew: flag("share.renew.acknowledge.enable"),
            delivery_limit: number(DELIVERY_LIMIT) as i16,
            max_locks: number("share.partition.max.record.locks"),
            backoff_ms: number(BACKOFF),
            max_backoff_ms: number(MAX_BACKOFF),
            ttl_ms: Some(number("ottla.share.record.ttl.ms")).filter(|ms| *ms > 0),
            // A group that consumes its own dead letters would otherwise write them forever.
            dead_letter_topic: Some(text(DEAD_LETTER_TOPIC)).filter(|name| !name.is_empty() && name != topic),
            copies_dead_letters: flag(DEAD_LETTER_COPY),
            expires_to_dead_letters: flag("ottla.share.expired.dead.letter.enable"),
            reads_delay_headers: max_delay_ms > 0,
            reads_ttl_headers: image.topic_config(
                topic,
                topic_key!("ottla.delivery.ttl.enable"),
                BrokerId::NONE,
                file,
            ),
        }
    }

    /// Allows as many ranges as fit into a request of this size.
    #[must_use]
    pub fn for_requests_of(self, max_bytes: usize) -> Self {
        let ranges = if self.has_notes { max_bytes / SENT_RANGE_BYTES } else { 0 };
        Self { max_ranges: ranges.clamp(RANGES.0, RANGES.1), ..self }
    }

    pub(super) const fn has_expiry(&self) -> bool {
        self.ttl_ms.is_some() || self.reads_ttl_headers
    }

    /// Whether a record's content decides if it is due.
    pub(super) fn reads_records(&self) -> bool {
        self.has_expiry() || self.reads_delay_headers || self.is_ordered || !self.selector.selects_all()
    }

    /// The last time at which the record may be delivered.
    pub(super) fn expires_at(&self, record: &RecordInfo) -> Option<TimestampMs> {
        let own_ttl_ms = record.ttl_ms.filter(|_| self.reads_ttl_headers);
        let ttl_ms = own_ttl_ms.into_iter().chain(self.ttl_ms).min()?;
        let due_at = record.timestamp.max(record.deliver_at.unwrap_or(-1));
        (due_at >= 0).then(|| due_at.saturating_add(ttl_ms))
    }

    /// The time of the next delivery after `count` failed ones, unless that is at once.
    pub(super) fn retry_at(&self, count: i16, now: TimestampMs) -> Option<TimestampMs> {
        let delay = self.backoff_ms.saturating_mul(1 << (count - 1).clamp(0, 30)).min(self.max_backoff_ms);
        let step = (delay / BACKOFF_STEPS).max(1);
        (delay > 0).then(|| (now + delay) / step * step + step)
    }
}
