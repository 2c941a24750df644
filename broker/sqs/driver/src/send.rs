//! SendMessage and SendMessageBatch.

use crate::visit::Visit;
use futures::future::join_all;
use ottla_protocol::ApiKey;
use ottla_queues_core::repeats::Placed;
use ottla_sqs_core::outgoing::{self, Job, MAX_BYTES, Sent, batch_of};
use ottla_sqs_core::request::{Batch, BatchResult, Message};
use ottla_sqs_core::{Code, Error, Queue, Result};
use ottla_types::acl::{Operation, Resource};
use ottla_types::quota::QuotaKey;
use ottla_types::{TopicIdPartition, Uuid};
use std::collections::BTreeMap;

/// A UUID of version 4, which unlike [`ottla_types::random_uuid`] needs no system call.
pub fn new_id() -> Uuid {
    const FIXED_BITS: u128 = 0xf << 76 | 0b11 << 62;
    Uuid::from_u128(rand::random::<u128>() & !FIXED_BITS | 4 << 76 | 0b10 << 62)
}

impl Visit {
    pub async fn send(&self, message: Message) -> Result<Sent> {
        let queue = self.queue_at(&message.queue_url).await?;
        self.send_messages(&queue, vec![message]).await?.pop().expect("each message has a result")
    }

    pub async fn send_batch(&self, batch: Batch<Message>) -> Result<BatchResult<Sent>> {
        let queue = self.queue_at(&batch.queue_url).await?;
        let ids = batch.ids(|message| &message.id)?;
        let bytes: usize = batch.entries.iter().map(outgoing::size_of).sum();
        if bytes > MAX_BYTES {
            let message = format!(
                "Batch requests cannot be longer than {MAX_BYTES} bytes. You have sent {bytes} bytes."
            );
            return Err(Code::BatchRequestTooLong.because(message));
        }
        BatchResult::new(ids, self.send_messages(&queue, batch.entries).await?)
    }

    async fn send_messages(&self, queue: &Queue, messages: Vec<Message>) -> Result<Vec<Result<Sent>>> {
        self.admit_send(queue).await?;
        let now = self.now();
        let checked: Vec<_> =
            messages.into_iter().map(|message| Job::of_message(message, queue, new_id(), now)).collect();
        let jobs: Vec<_> = checked.iter().flatten().map(|(job, _)| job).collect();
        let mut places = self.append(queue, &jobs).await?.into_iter();
        let results = checked.into_iter().map(|checked| {
            let (_, sent) = checked?;
            Ok(sent.at(places.next().expect("each job has a result")?, queue))
        });
        Ok(results.collect())
    }

    pub async fn admit_send(&self, queue: &Queue) -> Result<()> {
        self.authorize(ApiKey::Produce, Operation::Write, Resource::topic(&queue.target()?.name))?;
        self.keep_quota(QuotaKey::ProducerByteRate).await?;
        self.service.pass_write_gate().await;
        Ok(())
    }

    /// Returns a result for each job. A key selects the partition as it does for Kafka's Java client.
    pub async fn append(&self, queue: &Queue, jobs: &[&Job]) -> Result<Vec<Result<Placed>>> {
        let topic = queue.target()?;
        let topic_id = topic.id.ok_or_else(Error::no_queue)?;
        let id = |partition| TopicIdPartition { topic_id, partition };
        let any = {
            let (image, first) =
                (self.service.entrance.metadata.peek(), rand::random_range(0..topic.partitions));
            let is_led = |index: &i32| {
                image.partition(id(*index)).is_some_and(|partition| !partition.leader.is_none())
            };
            (first..topic.partitions).chain(0..first).find(is_led).unwrap_or(first)
        };
        let mut by_partition = BTreeMap::<_, Vec<_>>::new();
        for (index, job) in jobs.iter().enumerate() {
            let of_key =
                job.key.as_ref().map(|key| ottla_client::by_key(key, topic.partitions as usize) as i32);
            by_partition.entry(of_key.unwrap_or(any)).or_default().push(index);
        }
        let sends = by_partition.iter().map(|(partition, indexes)| async move {
            let batch = batch_of(indexes.iter().map(|index| jobs[*index]), self.now())?;
            self.charge(QuotaKey::ProducerByteRate, batch.bytes.len());
            let scope = queue.is_fifo.then_some(queue.deduplication_scope);
            Ok::<_, Error>(self.service.queues.send(id(*partition), batch.bytes, scope).await?)
        });
        let mut results = BTreeMap::new();
        for (indexes, sent) in by_partition.values().zip(join_all(Vec::from_iter(sends)).await) {
            for (position, index) in indexes.iter().enumerate() {
                results.insert(index, sent.as_ref().map(|places| places[position]).map_err(Error::clone));
            }
        }
        Ok(results.into_values().collect())
    }
}
