//! Decodes fetched batches into records.

use super::FetchedRecord;
use bytes::Bytes;
use ottla_records::{AbortedFilter, BatchError, HEADER_BYTES, Record, RecordBatch, split};

#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Decoded {
    pub(crate) records: Vec<FetchedRecord>,
    pub(crate) next_offset: i64,
}

/// Decodes the records from `offset` on, skipping control batches and aborted transactions. Brokers may
/// truncate the last batch; a later fetch returns it whole.
pub(crate) fn records(
    bytes: Bytes,
    offset: i64,
    aborted: Vec<(i64, i64)>,
    max_decompressed_bytes: usize,
) -> Result<Decoded, BatchError> {
    let mut filter = AbortedFilter::new(aborted);
    let mut decoded = Decoded { records: Vec::new(), next_offset: offset };
    let fetched_bytes = bytes.len();
    for batch in split(bytes) {
        let batch = match batch {
            Ok(batch) => batch,
            Err(BatchError::Truncated { .. }) if decoded.next_offset > offset => break,
            Err(BatchError::Truncated { .. }) if fetched_bytes < HEADER_BYTES => break,
            Err(error) => return Err(error),
        };
        let header = batch.header;
        let is_aborted = filter.is_aborted(&header);
        if !is_aborted && !header.is_control() {
            decode_batch(&batch, offset, max_decompressed_bytes, &mut decoded.records)?;
        }
        decoded.next_offset = decoded.next_offset.max(header.next_offset());
    }
    Ok(decoded)
}

fn decode_batch(
    batch: &RecordBatch,
    offset: i64,
    max_decompressed_bytes: usize,
    records: &mut Vec<FetchedRecord>,
) -> Result<(), BatchError> {
    batch.verify_crc()?;
    for record in batch.records(max_decompressed_bytes)? {
        let Record { offset: at, timestamp, key, value, headers } = record?;
        if at >= offset {
            let headers = headers.into_iter().map(|header| (header.key, header.value)).collect();
            records.push(FetchedRecord { offset: at, timestamp, key, value, headers });
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_records::{BuilderOptions, RecordBatchBuilder};

    fn batch(base_offset: i64, values: &[&str], producer: Option<(i64, i16, i32)>) -> Bytes {
        let transactional = producer.is_some();
        let options = BuilderOptions { base_offset, producer, transactional, ..BuilderOptions::default() };
        let mut builder = RecordBatchBuilder::new(options);
        for value in values {
            builder.append(1, None, Some(value.as_bytes()), &[]).unwrap();
        }
        builder.build()
    }

    fn offsets(decoded: &Decoded) -> Vec<i64> {
        decoded.records.iter().map(|record| record.offset).collect()
    }

    #[test]
    fn records_below_the_fetch_offset_are_skipped() {
        let decoded = records(batch(10, &["a", "b", "c"], None), 11, Vec::new(), 1000).unwrap();
        assert_eq!(offsets(&decoded), [11, 12]);
        assert_eq!(decoded.next_offset, 13);
    }

    #[test]
    fn a_cut_off_last_batch_waits_for_the_next_fetch() {
        let mut bytes = batch(0, &["a"], None).to_vec();
        bytes.extend_from_slice(&batch(1, &["b"], None)[..40]);
        let decoded = records(bytes.into(), 0, Vec::new(), 1000).unwrap();
        assert_eq!((offsets(&decoded), decoded.next_offset), (vec![0], 1));
    }

    #[test]
    fn only_aborted_transactions_are_skipped() {
        let mut bytes = batch(0, &["lost"], Some((7, 0, 0))).to_vec();
        bytes.extend_from_slice(&batch(1, &["kept"], Some((8, 0, 0))));
        let decoded = records(bytes.into(), 0, vec![(7, 0)], 1000).unwrap();
        assert_eq!((offsets(&decoded), decoded.next_offset), (vec![1], 2));
    }

    #[test]
    fn a_flipped_bit_is_an_error() {
        let mut bytes = batch(0, &["a"], None).to_vec();
        *bytes.last_mut().unwrap() ^= 1;
        assert!(records(bytes.into(), 0, Vec::new(), 1000).is_err());
    }
}
