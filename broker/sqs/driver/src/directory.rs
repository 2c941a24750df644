//! Finds and lists queues.

use crate::visit::Visit;
use ottla_metadata::Image;
use ottla_protocol::ApiKey;
use ottla_queues_core::{dead_letter_queue, groups_with};
use ottla_sqs_core::request::{GetQueueUrl, List, within};
use ottla_sqs_core::{Code, Error, Queue, Result, names};
use ottla_types::acl::{Operation, Resource};
use ottla_types::share::TOPICS;
use parking_lot::Mutex;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::sync::Arc;

const MAX_RESULTS: i64 = 1_000;

/// The queues that were used since the metadata has reached an offset.
pub type Known = Mutex<(u64, BTreeMap<Arc<str>, Arc<Queue>>)>;

impl Visit {
    /// Returns an image with every change that any broker has acknowledged.
    pub async fn current_image(&self) -> Result<Arc<Image>> {
        if !self.service.queues.confirm_metadata().await {
            return Err(Code::ServiceUnavailable
                .because("The cluster has no controller, or this broker is cut off from it."));
        }
        Ok(self.service.entrance.metadata.image())
    }

    /// Looks only at this broker's metadata, and checks no permission.
    pub fn find(&self, name: &str) -> Option<Arc<Queue>> {
        let (entrance, image) = (&self.service.entrance, self.service.entrance.metadata.peek());
        let (offset, queues) = &mut *self.service.known.lock();
        if std::mem::replace(offset, image.offset()) != image.offset() {
            queues.clear();
        }
        if let Some(queue) = queues.get(name) {
            return Some(queue.clone());
        }
        let queue = Arc::new(Queue::resolve(&image, &entrance.broker.static_settings, name)?);
        queues.insert(queue.name.clone(), queue.clone());
        Some(queue)
    }

    /// Fails unless the user may know whether the queue exists.
    pub fn require_visible(&self, name: &str, queue: Option<&Queue>) -> Result<()> {
        if self.may_see(name, queue) {
            return Ok(());
        }
        let advice =
            "A sender needs Write on the queue's topic, and a worker Read on its group and its topics.";
        self.authorize(ApiKey::Metadata, Operation::Describe, Resource::group(name))
            .map_err(|error| error.code.because(format!("{} {advice}", error.message)))
    }

    /// A queue that seems to lack itself or its topics may just have been created through another broker.
    pub async fn queue(&self, name: &str) -> Result<Arc<Queue>> {
        let mut queue = self.find(name);
        self.require_visible(name, queue.as_deref())?;
        if queue.as_ref().is_none_or(|queue| queue.partitions.is_empty()) {
            Box::pin(self.current_image()).await?;
            queue = self.find(name);
        }
        let queue = queue.ok_or_else(Error::no_queue)?;
        if queue.partitions.is_empty() {
            return Err(
                Code::QueueDoesNotExist.because("The queue's topic does not exist. CreateQueue creates it.")
            );
        }
        Ok(queue)
    }

    pub async fn queue_at(&self, url: &str) -> Result<Arc<Queue>> {
        self.queue(&names::of_url(url)?).await
    }

    /// Like [`Self::queue`], with the latest settings.
    pub async fn current_queue(&self, name: &str) -> Result<(Arc<Queue>, Arc<Image>)> {
        self.require_visible(name, self.find(name).as_deref())?;
        let image = self.current_image().await?;
        Ok((self.queue(name).await?, image))
    }

    pub async fn queue_url(&self, request: GetQueueUrl) -> Result<Value> {
        if request.queue_name.is_empty() {
            return Err(Error::missing("QueueName"));
        }
        Ok(json!({"QueueUrl": self.url_of(&self.queue(&request.queue_name).await?.name)}))
    }

    pub async fn list_queues(&self, request: List) -> Result<Value> {
        let image = self.current_image().await?;
        let prefix = request.queue_name_prefix.as_deref().unwrap_or_default();
        let mut page = self.page(
            &request,
            "QueueUrls",
            groups_with(&image, TOPICS).filter(|name| name.starts_with(prefix)),
        )?;
        page.as_object_mut().into_iter().for_each(|members| members.retain(|_, value| *value != json!([])));
        Ok(page)
    }

    pub async fn list_sources(&self, request: List) -> Result<Value> {
        let (queue, image) = self.current_queue(&names::of_url(&request.queue_url)?).await?;
        self.page(&request, "queueUrls", sources_of(&image, &queue.name))
    }

    /// The names ascend, and a token is the last name of a page.
    fn page<'a>(&self, request: &List, member: &str, names: impl Iterator<Item = &'a str>) -> Result<Value> {
        let limit = within("MaxResults", request.max_results, 1..=MAX_RESULTS)?;
        let is_listed = |name: &&str| {
            self.find(name)
                .is_some_and(|queue| !queue.partitions.is_empty() && self.may_see(name, Some(&queue)))
        };
        let mut rest =
            names.skip_while(|name| Some(*name) <= request.next_token.as_deref()).filter(is_listed);
        let page: Vec<_> = rest.by_ref().take(limit.unwrap_or(MAX_RESULTS) as usize).collect();
        let mut result = json!({member: Vec::from_iter(page.iter().map(|name| self.url_of(name)))});
        if limit.is_some() && rest.next().is_some() {
            result["NextToken"] = json!(page.last());
        }
        Ok(result)
    }
}

/// The queues whose redrive policy names this one.
pub fn sources_of<'a>(image: &'a Image, queue: &'a str) -> impl Iterator<Item = &'a str> {
    groups_with(image, TOPICS).filter(move |name| dead_letter_queue(image, name) == Some(queue))
}
