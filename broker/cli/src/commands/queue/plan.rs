//! Creates the missing topics of a queue and changes its settings, after the brokers have validated all of it.

use super::current::{Queue, Settings, dead_letter_topic_of, topics_of};
use super::options::QueueOptions;
use crate::output::{self, note};
use anyhow::{Context, ensure};
use ottla_client::{Admin, AlterOp, ConfigEntry, ConfigResource, NewTopic, TopicDescription};
use ottla_types::share::{
    ACCEPTS_DEAD_LETTERS, DEAD_LETTER_TOPIC, QUEUE_TOPIC_DEFAULT, TOPICS, UNFINISHED_BYTES,
};
use ottla_types::{ErrorCode, tier};

const MAX_MESSAGE_BYTES: &str = "max.message.bytes";
const MAX_DELAY: &str = QUEUE_TOPIC_DEFAULT.0;

#[derive(Default)]
pub(super) struct Plan {
    pub(super) new_topics: Vec<NewTopic>,
    /// The number of partitions with jobs, in new and existing topics.
    pub(super) partitions: usize,
    /// The existing topics that would ignore a job's delay, although nobody has chosen that.
    without_delays: Vec<String>,
    /// What the existing topics lack.
    notes: Vec<String>,
    /// The highest limit among existing topics that have raised it. Letters need it too, to hold their copies.
    max_message_bytes: Option<i32>,
    /// The cluster has several brokers, and the user has not chosen the replicas.
    could_replicate: bool,
}

impl Plan {
    /// Plans the topics that `settings` name.
    pub(super) async fn new(
        admin: &Admin,
        settings: &Settings,
        options: &QueueOptions,
    ) -> anyhow::Result<Self> {
        let partitions = options.partitions;
        let mut plan = Self::default();
        let topics = topics_of(settings);
        for name in &topics {
            if let Some(topic) = find_topic(admin, name).await? {
                plan.inspect(admin, &topic, partitions).await;
            } else {
                let count = partitions.unwrap_or(1);
                plan.partitions += count as usize;
                plan.new_topics.push(new_topic(name, count, &[QUEUE_TOPIC_DEFAULT]));
            }
        }
        if let Some(name) = dead_letter_topic_of(settings) {
            ensure!(
                !topics.contains(name),
                "topic {name:?} cannot hold both the jobs and their dead letters"
            );
            if find_topic(admin, name).await?.is_none() {
                let mut topic = new_topic(name, 1, &[(ACCEPTS_DEAD_LETTERS, "true")]);
                if let Some(bytes) = plan.max_message_bytes {
                    topic.configs.push((MAX_MESSAGE_BYTES.to_owned(), bytes.to_string()));
                }
                plan.new_topics.push(topic);
            }
        }
        for topic in &mut plan.new_topics {
            topic.replication_factor = options.replication_factor;
        }
        let uses_existing = topics.iter().any(|name| plan.new_topics.iter().all(|topic| topic.name != *name));
        if options.replication_factor.is_some() && (uses_existing || plan.new_topics.is_empty()) {
            plan.notes.push("existing topics keep their replicas; see `ottla topic alter`".to_owned());
        }
        plan.could_replicate = options.replication_factor.is_none()
            && admin.client().refresh(Some(&[])).await?.brokers.len() > 1;
        Ok(plan)
    }

    async fn inspect(&mut self, admin: &Admin, topic: &TopicDescription, wanted_partitions: Option<i32>) {
        let name = &topic.name;
        let partitions = topic.partitions.len();
        self.partitions += partitions;
        if wanted_partitions.is_some_and(|wanted| wanted as usize != partitions) {
            self.notes.push(format!("topic {name:?} keeps its {}", output::count(partitions, "partition")));
        }
        match admin.describe_configs(&ConfigResource::topic(name), None, false).await {
            Ok(mut entries) => {
                if takes_delays(&entries) {
                    self.without_delays.push(name.clone());
                    entries.retain(|entry| entry.key != MAX_DELAY);
                }
                self.notes.extend(entries.iter().filter_map(|entry| shortcoming(name, entry)));
                let limit = entries.iter().find(|entry| entry.key == MAX_MESSAGE_BYTES);
                self.max_message_bytes = self.max_message_bytes.max(limit.and_then(raised_value));
            }
            Err(error) => self.notes.push(format!("topic {name:?} was not checked: {error}")),
        }
    }

    /// Creates the topics, and then makes all `changes` in one request.
    pub(super) async fn execute(&self, queue: &Queue, changes: Settings) -> anyhow::Result<()> {
        self.create_topics(&queue.admin, true).await?;
        if !changes.is_empty() {
            self.validate(queue, &changes).await?;
        }
        self.create_topics(&queue.admin, false).await?;
        self.allow_delays(&queue.admin).await;
        if !changes.is_empty() {
            queue
                .set(changes)
                .await
                .context("the topics exist, but the settings failed; repeat the command")?;
        }
        for text in &self.notes {
            note!("note: {text}");
        }
        Ok(())
    }

    /// A user who may declare a queue need not be allowed to change its topics, so a failure is only reported.
    async fn allow_delays(&self, admin: &Admin) {
        let changes = [(MAX_DELAY.to_owned(), AlterOp::Set(QUEUE_TOPIC_DEFAULT.1.to_owned()))];
        for topic in &self.without_delays {
            if let Err(error) = admin.alter_configs(&ConfigResource::topic(topic), &changes, false).await {
                note!(
                    "note: in topic {topic:?}, producers cannot delay jobs, because {MAX_DELAY} was not set: {error}"
                );
            }
        }
    }

    async fn validate(&self, queue: &Queue, changes: &Settings) -> anyhow::Result<()> {
        let letters = dead_letter_topic_of(changes);
        if self.new_topics.iter().all(|topic| Some(&topic.name) != letters) {
            return Ok(queue.validate(changes.clone()).await?);
        }
        // A declared queue may not name a missing dead-letter topic, so each setting is validated without the other.
        for key in [DEAD_LETTER_TOPIC, TOPICS] {
            let mut partial = changes.clone();
            partial.insert(key.to_owned(), String::new());
            queue.validate(partial).await?;
        }
        Ok(())
    }

    async fn create_topics(&self, admin: &Admin, validate_only: bool) -> anyhow::Result<()> {
        if self.new_topics.is_empty() {
            return Ok(());
        }
        for (name, result) in admin.create_topics(&self.new_topics, validate_only).await? {
            if self.could_replicate
                && !validate_only
                && result.as_ref().is_ok_and(|topic| topic.replication_factor == 1)
            {
                note!(
                    "warning: topic {name:?} has one replica (default.replication.factor), so a failed disk loses \
                     its jobs; see `ottla topic alter --replication-factor`"
                );
            }
            // Several workers may run the same command as they start.
            if !result.as_ref().is_err_and(|error| error.code == ErrorCode::TopicAlreadyExists) {
                result.with_context(|| format!("cannot create topic {name:?}"))?;
            }
        }
        Ok(())
    }

    pub(super) fn print_topics(&self) -> std::io::Result<()> {
        self.new_topics.iter().try_for_each(|topic| {
            let partitions = output::count(topic.partitions.unwrap_or(1) as usize, "partition");
            output::line(&format!("topic {}: created, {partitions}", topic.name))
        })
    }
}

async fn find_topic(admin: &Admin, name: &str) -> anyhow::Result<Option<TopicDescription>> {
    let described = admin.describe_topics(&[name.to_owned()]).await?.pop().map(|(_, result)| result);
    match described.transpose() {
        Err(error) if error.code == ErrorCode::UnknownTopicOrPartition => Ok(None),
        found => found.with_context(|| format!("topic {name:?}")),
    }
}

fn new_topic(name: &str, partitions: i32, settings: &[(&str, &str)]) -> NewTopic {
    let configs = settings.iter().map(|&(key, value)| (key.to_owned(), value.to_owned())).collect();
    NewTopic { name: name.to_owned(), partitions: Some(partitions), configs, ..NewTopic::default() }
}

/// The value of a topic's setting, if it is above the one that the topic would inherit.
fn raised_value(entry: &ConfigEntry) -> Option<i32> {
    let own: i32 = entry.value.as_ref().filter(|_| entry.is_set())?.parse().ok()?;
    let inherited: Option<i32> =
        entry.synonyms.get(1).and_then(|synonym| synonym.value.as_ref()?.parse().ok());
    inherited.is_none_or(|inherited| own > inherited).then_some(own)
}

/// True if an existing topic should get a queue's delays. With them, a tiered topic could outgrow the disks.
fn takes_delays(entries: &[ConfigEntry]) -> bool {
    let is_tiered = |entry: &ConfigEntry| entry.key == tier::ENABLE && entry.value.as_deref() == Some("true");
    entries.iter().any(|entry| entry.key == MAX_DELAY && !entry.is_set()) && !entries.iter().any(is_tiered)
}

/// Explains a setting in which an existing topic is worse for a queue than one that is created for it.
fn shortcoming(topic: &str, entry: &ConfigEntry) -> Option<String> {
    if entry.key == UNFINISHED_BYTES && entry.is_set() && entry.value.as_deref() == Some("0") {
        return Some(format!(
            "in topic {topic:?}, retention can delete unfinished jobs until you run \
             `ottla config delete topic/{topic} {UNFINISHED_BYTES}`"
        ));
    }
    let (key, value) = QUEUE_TOPIC_DEFAULT;
    (entry.key == key && entry.value.as_deref() == Some("0")).then(|| {
        format!("in topic {topic:?}, producers cannot delay jobs until you run `ottla config set topic/{topic} {key}={value}`")
    })
}
