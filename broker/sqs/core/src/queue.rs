//! A declared queue as the SQS API sees it in one image of the metadata.

use crate::attributes::{CONTENT_DEDUPLICATION, DEDUPLICATION_SCOPE, DELAY, MAX_MESSAGE_BYTES, RECEIVE_WAIT};
use crate::{Code, Result};
use ottla_metadata::{Image, StaticSettings};
use ottla_queues_core::repeats::Scope;
use ottla_queues_core::{Filter, Selector, declared_topics, group_value, is_fifo};
use ottla_types::share::{FILTER, LOCK_DURATION, MAX_IN_FLIGHT, VISIBILITY_TIMEOUT};
use ottla_types::{TopicId, TopicIdPartition};
use std::sync::Arc;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Topic {
    pub name: String,
    /// `None` if the topic does not exist.
    pub id: Option<TopicId>,
    pub partitions: i32,
}

impl Topic {
    pub fn partition_ids(&self) -> impl Iterator<Item = TopicIdPartition> + use<> {
        let partitions = self.partitions;
        self.id.into_iter().flat_map(move |topic_id| {
            (0..partitions).map(move |partition| TopicIdPartition { topic_id, partition })
        })
    }
}

#[derive(Debug)]
pub struct Queue {
    pub name: Arc<str>,
    /// There is at least one.
    pub topics: Vec<Topic>,
    pub partitions: Vec<TopicIdPartition>,
    pub is_fifo: bool,
    pub deduplicates_content: bool,
    pub deduplication_scope: Scope,
    pub visibility_seconds: i64,
    pub delay_seconds: i64,
    pub wait_seconds: i64,
    pub max_message_bytes: usize,
    pub limits_in_flight: bool,
    /// `None` without a filter.
    pub selector: Option<Selector>,
}

impl Queue {
    /// Returns `None` unless a queue of this name is declared.
    #[must_use]
    pub fn resolve(image: &Image, file: &StaticSettings, name: &str) -> Option<Self> {
        let topics = declared_topics(image, name).map(|name| {
            let found = image.topic_by_name(name);
            let partitions = found.map_or(0, |topic| topic.partitions.len() as i32);
            Topic { name: name.to_owned(), id: found.map(|topic| topic.id), partitions }
        });
        let mut topics: Vec<_> = topics.collect();
        topics.sort_by(|a, b| a.name.cmp(&b.name));
        topics.dedup();
        topics.first()?;
        let partitions: Vec<_> = topics.iter().flat_map(Topic::partition_ids).collect();
        let text = |key| group_value(image, file, name, key);
        let number = |key| text(key).parse::<i64>().unwrap_or_default();
        let flag = |key| text(key).eq_ignore_ascii_case("true");
        // Each partition knows only its own ids, and a group is in one partition.
        let is_per_group =
            partitions.len() > 1 || text(DEDUPLICATION_SCOPE).eq_ignore_ascii_case("messageGroup");
        let filter = Some(text(FILTER))
            .filter(|filter| !filter.is_empty())
            .and_then(|filter| Filter::parse(&filter).ok());
        Some(Self {
            name: name.into(),
            topics,
            partitions,
            is_fifo: is_fifo(image, name),
            deduplicates_content: flag(CONTENT_DEDUPLICATION),
            deduplication_scope: if is_per_group { Scope::Key } else { Scope::Partition },
            visibility_seconds: match number(VISIBILITY_TIMEOUT) {
                ..0 => (number(LOCK_DURATION) + 999) / 1000,
                seconds => seconds,
            },
            delay_seconds: number(DELAY),
            wait_seconds: number(RECEIVE_WAIT),
            max_message_bytes: number(MAX_MESSAGE_BYTES) as usize,
            limits_in_flight: number(MAX_IN_FLIGHT) > 0,
            selector: filter.map(|filter| Selector { filter, ..Selector::default() }),
        })
    }

    /// The topic that takes the queue's new messages.
    pub fn target(&self) -> Result<&Topic> {
        match &self.topics[..] {
            [only] => Ok(only),
            several => several.iter().find(|topic| topic.name == *self.name).ok_or_else(|| {
                Code::UnsupportedOperation
                    .because("The queue reads several topics, and none has the queue's name.")
            }),
        }
    }
}
