//! The attributes and the tags of a queue.

use crate::visit::{Visit, failure};
use futures::future::try_join_all;
use ottla_admin::queue::change_settings;
use ottla_client::{Admin, AlterOp, ConfigResource};
use ottla_metadata::Image;
use ottla_protocol::ApiKey;
use ottla_queues_core::dead_letter::{self, Unusable};
use ottla_queues_core::{ShareKey, group_value};
use ottla_sqs_core::attributes::{Changes, MODIFIED, Selection, Settings};
use ottla_sqs_core::request::{Done, GetAttributes, OfQueue, SetAttributes, Tag, Texts, Untag};
use ottla_sqs_core::{Error, Queue, Result, names, tags};
use ottla_types::acl::{Operation, Resource};
use ottla_types::share::{ACCEPTS_DEAD_LETTERS, DEAD_LETTER_TOPIC, RecordCounts};
use ottla_types::{ApiError, ErrorCode, TopicIdPartition};
use serde_json::{Value, json};

const CONCURRENT_COUNTS: usize = 100;

/// Some SDKs cannot read an empty map, which SQS leaves out.
fn unless_empty(member: &str, texts: Texts) -> Value {
    if texts.is_empty() { json!({}) } else { json!({member: texts}) }
}

pub async fn store(admin: &Admin, queue: &str, changes: Changes, validate_only: bool) -> Result<()> {
    let changes: Vec<_> = changes.into_iter().map(|(key, value)| (key.to_owned(), value)).collect();
    change_settings(admin, queue, changes, validate_only).await.map_err(failure)
}

impl Visit {
    pub fn settings<'a>(&'a self, image: &'a Image) -> Settings<'a> {
        Settings { image, file: &self.service.entrance.broker.static_settings }
    }

    pub async fn get_attributes(&self, request: GetAttributes) -> Result<Value> {
        let (queue, image) = self.current_queue(&names::of_url(&request.queue_url)?).await?;
        self.authorize_queue(ApiKey::DescribeShareGroupOffsets, Operation::Describe, &queue)?;
        let selection = Selection::new(request.attribute_names.unwrap_or_default())?;
        let counts = if selection.needs_counts() { Some(self.counts(&queue).await?) } else { None };
        let mut attributes = self.settings(&image).attributes(&queue, &self.region, counts);
        attributes.retain(|name, _| selection.has(name));
        Ok(unless_empty("Attributes", attributes))
    }

    pub async fn counts(&self, queue: &Queue) -> Result<RecordCounts> {
        let mut total = RecordCounts::default();
        for some in queue.partitions.chunks(CONCURRENT_COUNTS) {
            let all = try_join_all(Vec::from_iter(some.iter().map(|id| self.count(queue, *id)))).await?;
            all.iter().for_each(|counts| total.add(counts));
        }
        Ok(total)
    }

    /// Waits for the state of a new queue.
    async fn count(&self, queue: &Queue, id: TopicIdPartition) -> Result<RecordCounts> {
        let (queues, key) = (&self.service.queues, ShareKey::of_jobs(queue.name.clone(), id));
        let mut retries = queues.retries();
        loop {
            let code = match queues.describe(&key).await.map(|progress| progress?.counts) {
                Ok(Some(counts)) => return Ok(counts),
                _ if self.find(&queue.name).is_none() => return Err(Error::no_queue()),
                other => other.err().unwrap_or(ErrorCode::CoordinatorLoadInProgress),
            };
            retries.pause_after(ApiError::new(code, "The queue's messages cannot be counted now.")).await?;
        }
    }

    pub async fn set_attributes(&self, request: SetAttributes) -> Result<Done> {
        let (queue, image) = self.current_queue(&names::of_url(&request.queue_url)?).await?;
        self.authorize(
            ApiKey::IncrementalAlterConfigs,
            Operation::AlterConfigs,
            Resource::group(&queue.name),
        )?;
        if request.attributes.is_empty() {
            return Err(Error::missing("Attributes"));
        }
        let mut changes = self.settings(&image).changes(&queue.name, queue.is_fifo, &request.attributes)?;
        changes.insert(MODIFIED, Some((self.now() / 1000).to_string()));
        let user = self.admin().await?;
        self.admit_letters(&user.admin, &image, &changes).await?;
        store(&user.admin, &queue.name, changes, false).await.map(|()| Done {})
    }

    /// Lets the topic of a new dead-letter queue take letters.
    pub async fn admit_letters(&self, admin: &Admin, image: &Image, changes: &Changes) -> Result<()> {
        let Some(Some(topic)) = changes.get(DEAD_LETTER_TOPIC) else { return Ok(()) };
        if dead_letter::check_topic(image, self.settings(image).file, topic) != Err(Unusable::Disabled) {
            return Ok(());
        }
        let change = [(ACCEPTS_DEAD_LETTERS.to_owned(), AlterOp::Set("true".to_owned()))];
        admin.alter_configs(&ConfigResource::topic(topic), &change, false).await.map_err(failure)
    }

    fn tags_of(&self, image: &Image, queue: &Queue) -> Texts {
        tags::parse(&group_value(image, self.settings(image).file, &queue.name, tags::SETTING))
    }

    pub async fn list_tags(&self, request: OfQueue) -> Result<Value> {
        let (queue, image) = self.current_queue(&names::of_url(&request.queue_url)?).await?;
        self.authorize(ApiKey::DescribeShareGroupOffsets, Operation::Describe, Resource::group(&queue.name))?;
        Ok(unless_empty("Tags", self.tags_of(&image, &queue)))
    }

    pub async fn tag(&self, request: Tag) -> Result<Done> {
        if request.tags.is_empty() {
            return Err(Error::missing("Tags"));
        }
        self.change_tags(&request.queue_url, |tags| tags.extend(request.tags)).await
    }

    pub async fn untag(&self, request: Untag) -> Result<Done> {
        if request.tag_keys.is_empty() {
            return Err(Error::missing("TagKeys"));
        }
        self.change_tags(&request.queue_url, |tags| tags.retain(|key, _| !request.tag_keys.contains(key)))
            .await
    }

    async fn change_tags(&self, url: &str, change: impl FnOnce(&mut Texts)) -> Result<Done> {
        let (queue, image) = self.current_queue(&names::of_url(url)?).await?;
        let mut all = self.tags_of(&image, &queue);
        change(&mut all);
        let changes = [(tags::SETTING, tags::encode(&all)?)].into();
        store(&self.admin().await?.admin, &queue.name, changes, false).await.map(|()| Done {})
    }
}
