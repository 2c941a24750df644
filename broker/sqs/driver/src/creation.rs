//! CreateQueue, DeleteQueue and PurgeQueue.
//!
//! A creation writes the settings first, and a deletion removes them last. A topic without the setting
//! [`ottla_queues_core::CREATED`] on its queue is therefore somebody else's, and is neither adopted nor deleted.

use crate::settings::store;
use crate::visit::{Visit, failure};
use ottla_admin::queue::{DeleteError, delete_group};
use ottla_client::{Admin, GroupDescription, JobQuery, NewTopic};
use ottla_metadata::{ConfigResource, Image};
use ottla_protocol::ApiKey;
use ottla_queues_core::{creation_of, declared_topics, groups_with};
use ottla_sqs_core::attributes::{self, Changes};
use ottla_sqs_core::request::{CreateQueue, Done, OfQueue};
use ottla_sqs_core::{Code, Error, Result, names, outgoing, tags};
use ottla_types::acl::{Operation, Resource};
use ottla_types::jobs::{JobState, Verb};
use ottla_types::share::{ACCEPTS_DEAD_LETTERS, QUEUE_TOPIC_DEFAULT, TOPICS};
use ottla_types::{ErrorCode, is_internal_topic};
use serde_json::{Value, json};

/// A batch of the largest messages also has their ids and other headers.
const MAX_BATCH_BYTES: usize = outgoing::MAX_BYTES + (64 << 10);

fn was_created_here(image: &Image, name: &str) -> bool {
    creation_of(image, name).is_some()
}

fn refusal(what: &str, error: &ottla_client::ApiError) -> Error {
    Error::of_broker(error.code, format!("Cannot {what} the queue's topic: {error}"))
}

/// Another request may have created the topic just now.
async fn create_topic(admin: &Admin, name: &str, validate_only: bool) -> Result<()> {
    let (key, value) = QUEUE_TOPIC_DEFAULT;
    let configs = vec![
        (key.to_owned(), value.to_owned()),
        ("max.message.bytes".to_owned(), MAX_BATCH_BYTES.to_string()),
        // A redrive policy outlasts its dead-letter queue, which may be this one.
        (ACCEPTS_DEAD_LETTERS.to_owned(), "true".to_owned()),
    ];
    let topic = NewTopic { name: name.to_owned(), partitions: Some(1), configs, ..NewTopic::default() };
    match admin.create_topics(&[topic], validate_only).await.map_err(failure)?.pop() {
        Some((_, Err(error))) if error.code != ErrorCode::TopicAlreadyExists => {
            Err(refusal("create", &error))
        }
        _ => Ok(()),
    }
}

/// Returns `None` if there is no such group.
async fn find_group(admin: &Admin, name: &str) -> Result<Option<GroupDescription>> {
    match admin.describe_group(name).await {
        Err(error) if error.code() == Some(ErrorCode::GroupIdNotFound) => Ok(None),
        found => found.map(Some).map_err(failure),
    }
}

async fn delete_topic(admin: &Admin, name: &String) -> Result<()> {
    if find_group(admin, name).await?.is_some_and(|group| !group.members.is_empty()) {
        return Err(Code::UnsupportedOperation.because("The queue has Kafka consumers. Stop them first."));
    }
    // Otherwise the group might report the topic's last jobs to its dead-letter queue as removed unfinished.
    store(admin, name, attributes::no_redrive_policy(), false).await?;
    match admin.delete_topics(std::slice::from_ref(name)).await.map_err(failure)?.pop() {
        Some((_, Err(error))) if error.code != ErrorCode::UnknownTopicOrPartition => {
            Err(refusal("delete", &error))
        }
        _ => Ok(()),
    }
}

impl Visit {
    /// Asking for an existing queue needs no permission to create one, since workers do that as they start.
    pub async fn create_queue(&self, request: CreateQueue) -> Result<Value> {
        let (name, wanted) = (request.queue_name.as_str(), request.attributes.unwrap_or_default());
        if name.is_empty() {
            return Err(Error::missing("QueueName"));
        }
        self.require_visible(name, self.find(name).as_deref())?;
        let image = self.current_image().await?;
        let settings = self.settings(&image);
        if let Some(queue) = ottla_sqs_core::Queue::resolve(&image, settings.file, name) {
            if let Some(attribute) =
                settings.difference(&queue, &settings.changes(name, queue.is_fifo, &wanted)?)
            {
                let message = format!(
                    "A queue already exists with the same name and a different value for attribute {attribute}"
                );
                return Err(Code::QueueNameExists.because(message));
            }
            if queue.partitions.is_empty() {
                create_topic(&self.admin().await?.admin, &queue.target()?.name, false).await?;
            }
        } else {
            let is_fifo = attributes::asks_for_fifo(&wanted);
            names::check_new(name, is_fifo)?;
            let mut changes = attributes::of_new_queue(name, is_fifo, self.now() / 1000);
            changes.extend(settings.changes(name, is_fifo, &wanted)?);
            changes.insert(tags::SETTING, tags::encode(&request.tags.unwrap_or_default())?);
            self.declare(&image, name, changes).await?;
        }
        Ok(json!({"QueueUrl": self.url_of(name)}))
    }

    async fn declare(&self, image: &Image, name: &str, changes: Changes) -> Result<()> {
        if was_created_here(image, name) {
            return Err(Code::QueueDeletedRecently
                .because("The queue's deletion is unfinished. Wait, or repeat DeleteQueue."));
        }
        let taken = |by: &str| {
            Code::QueueNameExists
                .because(format!("{by} has this name. To make a queue of it, run `ottla queue create`."))
        };
        if image.topic_id(name).is_some() || is_internal_topic(name) {
            return Err(taken("A topic"));
        }
        let user = self.admin().await?;
        let admin = &user.admin;
        self.authorize(ApiKey::IncrementalAlterConfigs, Operation::AlterConfigs, Resource::group(name))?;
        if find_group(admin, name).await?.is_some_and(|group| group.kind != "share") {
            return Err(Code::QueueNameExists.because("A consumer group has this name."));
        }
        create_topic(admin, name, true).await?;
        self.admit_letters(admin, image, &changes).await?;
        store(admin, name, changes, false).await?;
        create_topic(admin, name, false).await
    }

    pub async fn delete_queue(&self, request: OfQueue) -> Result<Done> {
        let name = &names::of_url(&request.queue_url)?;
        self.require_visible(name, self.find(name).as_deref())?;
        let image = self.current_image().await?;
        let own = image.config(&ConfigResource::group(name)).cloned().unwrap_or_default();
        let declaration =
            own.get(TOPICS).map(String::as_str).filter(|_| declared_topics(&image, name).next().is_some());
        if declaration.is_none() && !was_created_here(&image, name) {
            return Err(Error::no_queue());
        }
        let is_shared = groups_with(&image, TOPICS)
            .any(|other| other != name && declared_topics(&image, other).any(|topic| topic == name));
        let deletes_topic = was_created_here(&image, name) && !is_shared && image.topic_id(name).is_some();
        self.authorize(ApiKey::DeleteGroups, Operation::Delete, Resource::group(name))?;
        self.authorize(ApiKey::IncrementalAlterConfigs, Operation::AlterConfigs, Resource::group(name))?;
        if deletes_topic {
            self.authorize(ApiKey::DeleteTopics, Operation::Delete, Resource::topic(name))?;
        }
        let user = self.admin().await?;
        // The topic goes first. That needs no room on a full disk, and frees some for the group's coordinator.
        if deletes_topic {
            delete_topic(&user.admin, name).await?;
        }
        delete_group(&user.admin, name, declaration)
            .await
            .map_err(DeleteError::into_cause)
            .map_err(failure)?;
        let deletions = Vec::from_iter(own.into_keys().map(|key| (key, None)));
        ottla_admin::queue::change_settings(&user.admin, name, deletions, false).await.map_err(failure)?;
        Ok(Done {})
    }

    pub async fn purge_queue(&self, request: OfQueue) -> Result<Done> {
        let queue = self.queue_at(&request.queue_url).await?;
        self.authorize(ApiKey::ClusterAdmin, Operation::Delete, Resource::group(&queue.name))?;
        self.authorize_queue(ApiKey::ClusterAdmin, Operation::Describe, &queue)?;
        // A pass would leave out the partitions in which a new queue has no state yet.
        self.counts(&queue).await?;
        let user = self.admin().await?;
        let query = JobQuery::of_all(&queue.name, JobState::Due, Verb::Purge);
        let mut pass = user.admin.jobs(query).await.map_err(failure)?;
        pass.ends_leases = true;
        while pass.advance().await.map_err(failure)?.is_some() {}
        Ok(Done {})
    }
}
