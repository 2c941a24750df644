//! Control records: the markers that end a transaction in a partition (`EndTransactionMarker`,
//! `ControlRecordType`).

use crate::builder::{BuilderOptions, RecordBatchBuilder};
use crate::error::BatchError;
use crate::record::Record;
use bytes::Bytes;
use ottla_types::{Offset, TimestampMs};

const VERSION: i16 = 0;

/// The outcome of a transaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Marker {
    Abort,
    Commit,
}

/// A decoded record of a control batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ControlRecord {
    EndTransaction {
        marker: Marker,
        coordinator_epoch: i32,
    },
    /// Any other control type, such as a leader change or a snapshot header.
    Other {
        control_type: i16,
    },
}

/// The header fields and coordinator epoch of a marker batch.
#[derive(Debug, Clone, Copy)]
pub struct MarkerOptions {
    pub base_offset: Offset,
    pub leader_epoch: i32,
    pub timestamp: TimestampMs,
    pub producer_id: i64,
    pub producer_epoch: i16,
    pub coordinator_epoch: i32,
}

/// Builds a control batch that contains one transaction marker.
pub fn marker_batch(marker: Marker, options: &MarkerOptions) -> Result<Bytes, BatchError> {
    let control_type: i16 = match marker {
        Marker::Abort => 0,
        Marker::Commit => 1,
    };
    let mut key = [0; 4];
    key[..2].copy_from_slice(&VERSION.to_be_bytes());
    key[2..].copy_from_slice(&control_type.to_be_bytes());
    let mut value = [0; 6];
    value[..2].copy_from_slice(&VERSION.to_be_bytes());
    value[2..].copy_from_slice(&options.coordinator_epoch.to_be_bytes());
    let mut builder = RecordBatchBuilder::new(BuilderOptions {
        base_offset: options.base_offset,
        leader_epoch: options.leader_epoch,
        producer: Some((options.producer_id, options.producer_epoch, -1)),
        transactional: true,
        control: true,
        ..BuilderOptions::default()
    });
    builder.append(options.timestamp, Some(&key), Some(&value), &[])?;
    Ok(builder.build())
}

/// The producer id of a marker that ends the producer state of its partition. No cluster allocates it.
pub const RESET_PRODUCER_ID: i64 = i64::MAX;

/// Builds the marker with which a mirror separates the producers of two clusters below metadata version 6. To a
/// client, it aborts nothing.
pub fn reset_marker(base_offset: Offset, timestamp: TimestampMs) -> Result<crate::RecordBatch, BatchError> {
    let producer_id = RESET_PRODUCER_ID;
    let options = MarkerOptions {
        base_offset,
        leader_epoch: -1,
        timestamp,
        producer_id,
        producer_epoch: 0,
        coordinator_epoch: 0,
    };
    crate::RecordBatch::new(&marker_batch(Marker::Abort, &options)?)
}

/// Decodes a control record, ignoring fields added by later versions. Fails if the key or value is too short
/// or has a negative version.
pub fn parse(record: &Record) -> Result<ControlRecord, BatchError> {
    let invalid = |reason| BatchError::InvalidRecord { index: 0, reason };
    let key = record.key.as_deref().and_then(<[u8]>::first_chunk::<4>);
    let &[v0, v1, t0, t1] = key.ok_or_else(|| invalid("the control record's key is too short"))?;
    if i16::from_be_bytes([v0, v1]) < 0 {
        return Err(invalid("the control record's version is negative"));
    }
    let marker = match i16::from_be_bytes([t0, t1]) {
        0 => Marker::Abort,
        1 => Marker::Commit,
        control_type => return Ok(ControlRecord::Other { control_type }),
    };
    let value = record.value.as_deref().and_then(<[u8]>::first_chunk::<6>);
    let &[v0, v1, e0, e1, e2, e3] = value.ok_or_else(|| invalid("the marker's value is too short"))?;
    if i16::from_be_bytes([v0, v1]) < 0 {
        return Err(invalid("the marker's version is negative"));
    }
    Ok(ControlRecord::EndTransaction { marker, coordinator_epoch: i32::from_be_bytes([e0, e1, e2, e3]) })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn control(key: Option<&'static [u8]>, value: Option<&'static [u8]>) -> Record {
        let share = |bytes: Option<&'static [u8]>| bytes.map(Bytes::from_static);
        Record { offset: 0, timestamp: 0, key: share(key), value: share(value), headers: Vec::new() }
    }

    #[test]
    fn later_versions_and_unknown_types_are_tolerated() {
        let marker = control(Some(&[0, 3, 0, 0, 9, 9]), Some(&[0, 1, 0, 0, 0, 7, 1, 2, 3]));
        let abort = ControlRecord::EndTransaction { marker: Marker::Abort, coordinator_epoch: 7 };
        assert_eq!(parse(&marker), Ok(abort));
        let leader_change = control(Some(&[0, 0, 0, 2]), None);
        assert_eq!(parse(&leader_change), Ok(ControlRecord::Other { control_type: 2 }));
    }

    #[test]
    fn short_fields_and_negative_versions_are_rejected() {
        for (key, value) in [
            (None, None),
            (Some(&[0u8, 0, 0][..]), None),
            (Some(&[0xff, 0xff, 0, 1]), Some(&[0u8, 0, 0, 0, 0, 0][..])),
            (Some(&[0, 0, 0, 1]), Some(&[0, 0, 0, 0, 0])),
            (Some(&[0, 0, 0, 1]), Some(&[0xff, 0, 0, 0, 0, 0])),
            (Some(&[0, 0, 0, 1]), None),
        ] {
            assert!(parse(&control(key, value)).is_err(), "{key:?} {value:?}");
        }
    }
}
