//! Reads letters, and the records that they refer to, by offset.

use crate::consumer::decode;
use crate::reader::{fetch, malformed, refused};
use crate::{Admin, ClientError, FetchedRecord, Isolation};
use ottla_records::{Compression, split};
use ottla_types::limits::DECODED_RECORD_BYTES;
use ottla_types::{ErrorCode, TopicPartition};
use std::collections::BTreeMap;
use std::ops::Range;

const PAGE_BYTES: i32 = 1 << 20;

/// A record with the codec of its batch, without which it might exceed `max.message.bytes`.
#[derive(Debug, Clone)]
pub(super) struct Stored {
    pub(super) record: FetchedRecord,
    pub(super) compression: Compression,
}

/// The records of one fetch, and the offsets that it covered.
#[derive(Debug)]
pub(super) struct Page {
    pub(super) offsets: Range<i64>,
    pub(super) records: Vec<Stored>,
}

/// `offset` must be below the end of the partition.
pub(super) async fn page(admin: &Admin, at: &TopicPartition, offset: i64) -> Result<Page, ClientError> {
    admin.with_retries(|| fetch_page(admin, at, offset)).await
}

async fn fetch_page(admin: &Admin, at: &TopicPartition, offset: i64) -> Result<Page, ClientError> {
    let fetched =
        fetch(&admin.client, at, &(offset..offset + 1), Isolation::ReadUncommitted, PAGE_BYTES).await?;
    let bytes = fetched.records.unwrap_or_default();
    let decoded = decode::records(bytes.clone(), offset, Vec::new(), DECODED_RECORD_BYTES)
        .map_err(|error| malformed(at, &error))?;
    if decoded.next_offset == offset {
        return Err(refused(at, ErrorCode::OffsetNotAvailable));
    }
    let headers = split(bytes).map_while(Result::ok).map(|batch| batch.header);
    let codecs: BTreeMap<_, _> = headers.map(|header| (header.last_offset(), header.compression())).collect();
    let records = decoded.records.into_iter().map(|record| {
        let compression = codecs.range(record.offset..).next().map_or(Compression::None, |(_, codec)| *codec);
        Stored { record, compression }
    });
    Ok(Page { offsets: offset..decoded.next_offset, records: records.collect() })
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
    ) -> Result<Option<Stored>, ClientError> {
        if !self.0.as_ref().is_some_and(|(cached, page)| cached == at && page.offsets.contains(&offset)) {
            self.0 = match admin.log_range(at, Isolation::ReadUncommitted).await {
                Ok(log) if log.contains(&offset) => Some((at.clone(), page(admin, at, offset).await?)),
                Err(error) if error.code() != Some(ErrorCode::UnknownTopicOrPartition) => return Err(error),
                _ => None,
            };
        }
        Ok(self.0.as_ref().and_then(|(_, Page { records, .. })| {
            records.get(records.binary_search_by_key(&offset, |stored| stored.record.offset).ok()?).cloned()
        }))
    }
}
