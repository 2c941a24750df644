//! The list of the groups that this broker coordinates, which all viewers and the graphs share.
//!
//! The list, the number of offsets whose lag is measured, and each response are bounded by fractions of the memory
//! limit. Groups with members come first, and abandoned ones last. A response counts what it lacks.

use super::Monitor;
use super::topic_lag::{FilledPartitions, TopicLag};
use ottla_groups::QueueLags;
use ottla_groups::positions::{Position, least_positions, positions};
use ottla_groups_core::coordinator::{GroupSummary, GroupType};
use ottla_metadata::Image;
use ottla_metadata::memory::{Charge, Use};
use ottla_node::process::blocking;
use ottla_protocol::cluster_admin::activity::{Activity, GroupActivity};
use ottla_queues_core::is_paused;
use std::cmp::Reverse;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// The list and the measurement each take at most this fraction of the memory limit,
const LIST_DIVISOR: usize = 32;
/// and the responses of all brokers to one viewer this one,
const RESPONSES_DIVISOR: usize = 128;
/// unless that leaves a broker less than this.
const LEAST_RESPONSE_BYTES: usize = 128 << 10;
const ROW_BYTES: usize = 128;
const ROW_TOPIC_BYTES: usize = size_of::<TopicLag>();
/// The memory for measuring the lag at one position.
const POSITION_BYTES: usize = 256;
const RESPONSE_ROW_BYTES: usize = 256;
const RESPONSE_TOPIC_BYTES: usize = 64;
/// A list that took at least this much memory to build is reused for as long as a page takes to refresh.
const LARGE_BYTES: usize = 1 << 20;
const LARGE_MAX_AGE: Duration = Duration::from_secs(5);

#[derive(Debug)]
pub struct GroupList {
    /// Groups with members first, and then by descending lag.
    pub(super) rows: Vec<Row>,
    left_out: usize,
    /// The most that one response may take.
    response_bytes: usize,
    /// It may serve the requests that have arrived until then.
    current_until: Instant,
    _charge: Charge,
}

#[derive(Debug)]
pub(super) struct Row {
    pub id: Arc<str>,
    kind: GroupType,
    state: &'static str,
    members: usize,
    pub lags: Vec<TopicLag>,
    is_measured: bool,
}

/// Selects the groups of a response.
pub struct Selection<'a> {
    pub topic: Option<&'a str>,
    pub text: &'a str,
    pub sees_group: &'a dyn Fn(&str) -> bool,
    pub sees_topic: &'a dyn Fn(&str) -> bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Importance {
    Running,
    Stopped,
    Abandoned,
}

impl Importance {
    fn of(group: &GroupSummary<'_>) -> Self {
        if group.members > 0 {
            Self::Running
        } else if group.is_abandoned() {
            Self::Abandoned
        } else {
            Self::Stopped
        }
    }
}

/// A list before its lags are measured.
#[derive(Default)]
struct Draft {
    max_bytes: usize,
    rows: Vec<Row>,
    row_bytes: usize,
    left_out: usize,
    positions: Vec<Position>,
    /// The index of each measured row, with its part of `positions`.
    measured: Vec<(usize, Range<usize>)>,
}

impl Draft {
    fn add(&mut self, image: &Image, group: &GroupSummary<'_>) {
        let subscribed = group.subscription().map(Vec::from_iter);
        let mut topics =
            subscribed.unwrap_or_else(|| group.offsets.iter().flat_map(|all| all.keys()).collect());
        topics.retain(|name| image.topic_id(name).is_some());
        let of_queue = group.queue_topics(image);
        let bytes = ROW_BYTES + (topics.len() + of_queue.len()) * ROW_TOPIC_BYTES;
        if self.row_bytes + bytes > self.max_bytes {
            self.left_out += 1;
            return;
        }
        self.row_bytes += bytes;
        let room = (self.max_bytes / POSITION_BYTES).saturating_sub(self.positions.len());
        let is_measured = least_positions(image, group) <= room;
        // A new coordinator has no sample of a queue for some seconds.
        let mut lags: Vec<_> = of_queue.into_iter().cloned().map(TopicLag::unmeasured).collect();
        if is_measured {
            let start = self.positions.len();
            self.positions.extend(positions(image, group).into_iter().filter(|position| !position.is_left));
            self.measured.push((self.rows.len(), start..self.positions.len()));
        } else {
            lags.extend(topics.into_iter().cloned().map(TopicLag::unmeasured));
        }
        let GroupSummary { group_type: kind, state, members, .. } = *group;
        let is_paused = kind == GroupType::Share && is_paused(image, group.group_id);
        let state = if is_paused { "Paused" } else { state };
        self.rows.push(Row { id: group.group_id.clone(), kind, state, members, lags, is_measured });
    }

    const fn memory_bytes(&self) -> usize {
        self.row_bytes + self.positions.len() * POSITION_BYTES
    }
}

impl Row {
    fn rank(&self) -> Reverse<(bool, u64)> {
        let lag = self.lags.iter().filter_map(|lag| lag.records).fold(0, u64::saturating_add);
        Reverse((self.members > 0, lag))
    }

    /// `text` is in lower case.
    fn contains(&self, text: &str) -> bool {
        let kind = if self.kind == GroupType::Share { "queue" } else { self.kind.name() };
        text.is_empty()
            || [&self.id, kind, self.state].iter().any(|field| field.to_lowercase().contains(text))
    }

    fn describe(&self, selection: &Selection<'_>) -> GroupActivity {
        let wanted = self.lags.iter().filter(|lag| selection.topic.is_none_or(|topic| *lag.topic == *topic));
        let (visible, hidden): (Vec<_>, Vec<_>) = wanted.partition(|lag| (selection.sees_topic)(&lag.topic));
        let lacking_offsets = visible.iter().filter(|lag| lag.lacks_offsets);
        GroupActivity {
            id: self.id.to_string(),
            kind: self.kind.name().to_owned(),
            state: self.state.to_owned(),
            members: self.members,
            lags: visible.iter().map(|lag| (lag.topic.to_string(), lag.records)).collect(),
            topics_lacking_offsets: lacking_offsets.map(|lag| lag.topic.to_string()).collect(),
            has_hidden_topics: !hidden.is_empty(),
        }
    }
}

impl GroupList {
    pub fn select(&self, selection: &Selection<'_>) -> Activity {
        if selection.topic.is_some_and(|topic| !(selection.sees_topic)(topic)) {
            return Activity::default();
        }
        let text = selection.text.trim().to_lowercase();
        let reads_topic =
            |row: &Row| selection.topic.is_none_or(|topic| row.lags.iter().any(|lag| *lag.topic == *topic));
        let selected =
            |row: &&Row| reads_topic(row) && row.contains(&text) && (selection.sees_group)(&row.id);
        let mut activity = Activity { groups_left_out: self.left_out, ..Activity::default() };
        let mut bytes = 0;
        for row in self.rows.iter().filter(selected) {
            if bytes >= self.response_bytes {
                activity.groups_left_out += 1;
                continue;
            }
            let group = row.describe(selection);
            let topics = group.lags.iter().map(|(topic, _)| topic).chain(&group.topics_lacking_offsets);
            let topics = topics.map(|topic| RESPONSE_TOPIC_BYTES + topic.len());
            bytes += RESPONSE_ROW_BYTES + group.id.len() + topics.sum::<usize>();
            activity.groups_unmeasured += usize::from(!row.is_measured);
            activity.groups.push(group);
        }
        activity
    }
}

impl Monitor {
    /// Callers that wait for the same list share it.
    pub async fn groups(&self) -> Arc<GroupList> {
        let asked_at = Instant::now();
        let mut last = self.group_list.lock().await;
        if let Some(list) = last.as_ref().filter(|list| asked_at < list.current_until) {
            return list.clone();
        }
        // The old list is freed before the new one is built.
        *last = None;
        last.insert(Arc::new(self.list_groups().await)).clone()
    }

    /// Frees a list that no later request can use.
    pub(super) fn forget_groups(&self) {
        if let Ok(mut last) = self.group_list.try_lock() {
            last.take_if(|list| list.current_until <= Instant::now());
        }
    }

    async fn list_groups(&self) -> GroupList {
        let began_at = Instant::now();
        let image = self.lag.metadata.image();
        let mut charge = self.ledger.charge(Use::Reports, 0);
        let mut draft = Draft { max_bytes: self.ledger.limit_bytes() / LIST_DIVISOR, ..Draft::default() };
        let has_many =
            Use::GROUPS.map(|of| self.ledger.used_bytes(of)).iter().sum::<usize>() >= 8 * LARGE_BYTES;
        for importance in [Importance::Running, Importance::Stopped, Importance::Abandoned] {
            for shard in self.groups.leased_shards() {
                let inspected = shard.inspect(|machine| {
                    let groups = machine.observe().filter(|group| Importance::of(group) == importance);
                    blocking::run_if(has_many, || groups.for_each(|group| draft.add(&image, &group)));
                });
                // A shard that was just unloaded is reported by its new coordinator.
                _ = inspected.await;
                charge.set(draft.memory_bytes());
            }
        }
        let is_large = draft.memory_bytes() >= LARGE_BYTES;
        let (left_out, row_bytes) = (draft.left_out, draft.row_bytes);
        let rows = self.measure(draft).await;
        charge.set(row_bytes);
        let response_bytes =
            self.ledger.limit_bytes() / RESPONSES_DIVISOR / image.data_brokers().count().max(1);
        GroupList {
            rows,
            left_out,
            response_bytes: response_bytes.max(LEAST_RESPONSE_BYTES),
            current_until: if is_large { Instant::now() + LARGE_MAX_AGE } else { began_at },
            _charge: charge,
        }
    }

    async fn measure(&self, draft: Draft) -> Vec<Row> {
        let Draft { mut rows, positions, measured, .. } = draft;
        let of_groups = measured.iter().map(|(_, range)| &positions[range.clone()]).collect();
        let (lags, filled) =
            tokio::join!(biased; self.lag.measure(&positions), FilledPartitions::find(&self.lag, of_groups));
        for (index, range) in measured {
            let mut lags = lags[range.clone()].iter().map(|(lag, _)| *lag);
            for of_topic in positions[range].chunk_by(|a, b| a.topic == b.topic) {
                let partitions = lags.by_ref().take(of_topic.len()).chain(filled.left_out_by(of_topic));
                rows[index].lags.push(TopicLag::of(of_topic[0].topic.clone(), &Vec::from_iter(partitions)));
            }
        }
        rows.sort_unstable_by(|a, b| a.id.cmp(&b.id));
        // A group whose members have come or gone meanwhile was listed twice.
        rows.dedup_by(|a, b| a.id == b.id);
        let polled = self.queues.polled_groups();
        rows.iter_mut().for_each(|row| row.members += usize::from(polled.contains(&row.id)));
        for ((group, topic), partitions) in self.queues.lags() {
            let Ok(index) = rows.binary_search_by(|row| row.id.cmp(&group)) else { continue };
            if let Some(lag) = rows[index].lags.iter_mut().find(|lag| lag.topic == topic) {
                *lag = TopicLag::of(topic, &partitions);
            }
        }
        rows.sort_by_cached_key(Row::rank);
        rows.shrink_to_fit();
        rows
    }
}
