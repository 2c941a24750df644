//! Chooses the partition of a key as the topic's other producers do.

use super::{MAX_RECORD_BYTES, ProduceArgs};
use crate::output::note;
use anyhow::{Context, bail};
use clap::ValueEnum;
use ottla_admin::partitioner::{Basis, Doubt, KeyHash, KeySource, Partitioner};
use ottla_client::{Admin, Client, OutgoingRecord};
use ottla_decode::Side;
use ottla_schemas::ID_MARK;
use ottla_types::ErrorCode;
use std::sync::Once;

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(super) enum PartitionerArg {
    /// Follow the newest records of the topic.
    Auto,
    /// The hash of Kafka's Java client.
    Murmur2,
    /// The hash of librdkafka.
    Crc32,
    /// The hash of Sarama.
    Fnv1a,
}

pub(super) struct Placement {
    partitioner: Partitioner,
    /// `None` if no keys were sampled for a comparison.
    key_source: Option<KeySource>,
    has_one_partition: bool,
    first_guess: Once,
    first_doubt: Once,
}

impl Placement {
    /// Returns `None` if the producer's own choice is the right one.
    pub(super) async fn choose(client: &Client, args: &ProduceArgs) -> anyhow::Result<Option<Self>> {
        let deletes_keys = (args.tombstone || args.null.is_some()) && args.partition.is_none();
        let key_source = match (&args.key_schema, args.schemas.file(Side::Key)) {
            (None, None) => KeySource::Bytes,
            (Some(name), _) if !name.starts_with(ID_MARK) => KeySource::Subject,
            _ => KeySource::Schema,
        };
        let hash = match args.partitioner {
            Some(PartitionerArg::Crc32) => Some(KeyHash::Crc32),
            Some(PartitionerArg::Fnv1a) => Some(KeyHash::Fnv1a),
            Some(PartitionerArg::Auto) => None,
            None if deletes_keys || key_source != KeySource::Bytes => None,
            None | Some(PartitionerArg::Murmur2) => return Ok(None),
        };
        let admin = Admin::new(client.clone());
        let described = admin.describe_topics(std::slice::from_ref(&args.topic)).await?.pop();
        let topic = match described.context("the broker did not describe the topic")? {
            (_, Ok(topic)) => topic,
            // The producer may create the topic, which then has no keys to follow.
            (_, Err(error)) if hash.is_none() && error.code == ErrorCode::UnknownTopicOrPartition => {
                return Ok(None);
            }
            (name, Err(error)) => bail!("{name}: {error}"),
        };
        let partitioner = match hash {
            Some(_) => Partitioner::new(topic.partitions.len(), hash),
            None => Partitioner::learn(&admin, &topic, MAX_RECORD_BYTES).await,
        };
        Ok(Some(Self {
            partitioner,
            key_source: hash.is_none().then_some(key_source),
            has_one_partition: topic.partitions.len() == 1,
            first_guess: Once::new(),
            first_doubt: Once::new(),
        }))
    }

    pub(super) fn place(&self, record: &mut OutgoingRecord) -> anyhow::Result<()> {
        let Some(key) = &record.key else { return Ok(()) };
        match self.key_source.and_then(|source| self.partitioner.doubt(key, source, record.value.is_none())) {
            Some(Doubt::Refusal(reason)) => bail!(reason),
            Some(Doubt::Warning(reason)) => self.first_doubt.call_once(|| note!("warning: {reason}")),
            None => {}
        }
        if record.partition.is_some() || self.has_one_partition {
            return Ok(());
        }
        let (partition, basis) = self.partitioner.partition_of(key);
        if basis == Basis::Default {
            self.first_guess.call_once(|| note!("warning: {basis}; see --partitioner and --partition"));
        }
        record.partition = Some(partition);
        Ok(())
    }
}
