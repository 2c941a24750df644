//! Reads letters, and the records that they refer to, by offset.

use crate::{Admin, ClientError, Consumer, ConsumerOptions, FetchedRecord, Isolation, Start};
use ottla_types::{ErrorCode, TopicPartition};
use std::ops::Range;

/// The records of one fetch, and the offsets that it covered.
#[derive(Debug)]
pub(super) struct Page {
    pub(super) offsets: Range<i64>,
    pub(super) records: Vec<FetchedRecord>,
}

/// `offset` must be below the end of the partition.
pub(super) async fn page(admin: &Admin, at: &TopicPartition, offset: i64) -> Result<Page, ClientError> {
    let mut consumer = Consumer::new(admin.client.clone(), ConsumerOptions::default());
    consumer.assign(&at.topic, at.partition, Start::Offset(offset)).await?;
    let after = admin.client.options().retry_timeout;
    let fetched = consumer.poll(after).await?.ok_or_else(|| ClientError::TimedOut {
        address: format!("the leader of {at}"),
        what: format!("a fetch at offset {offset}"),
        after,
    })?;
    let end = consumer.positions().next().map_or(offset, |(_, _, next)| next);
    Ok(Page { offsets: offset..end, records: fetched.records })
}

/// Keeps the last page, because consecutive letters often refer to neighbouring records.
#[derive(Debug, Default)]
pub(super) struct Originals(Option<(TopicPartition, Page)>);

impl Originals {
    /// Returns `None` if the record or its topic has been deleted.
    pub(super) async fn get(
        &mut self,
        admin: &Admin,
        at: &TopicPartition,
        offset: i64,
    ) -> Result<Option<FetchedRecord>, ClientError> {
        if !self.0.as_ref().is_some_and(|(cached, page)| cached == at && page.offsets.contains(&offset)) {
            self.0 = match admin.log_range(at, Isolation::ReadUncommitted).await {
                Ok(log) if log.contains(&offset) => Some((at.clone(), page(admin, at, offset).await?)),
                Err(error) if error.code() != Some(ErrorCode::UnknownTopicOrPartition) => return Err(error),
                _ => None,
            };
        }
        Ok(self.0.as_ref().and_then(|(_, Page { records, .. })| {
            records.get(records.binary_search_by_key(&offset, |record| record.offset).ok()?).cloned()
        }))
    }
}
