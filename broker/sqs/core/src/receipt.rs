//! A receipt handle names one delivery of a job. It holds all that any broker needs, so none stores it.
//!
//! Its checksum covers the queue's name, so a damaged handle or that of another queue changes no job. It is no secret:
//! whoever may use it could also receive the job.

use crate::{Code, Result};
use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine};
use ottla_records::crc32c_parts;
use ottla_types::{LeaderEpoch, Offset, TimestampMs, TopicId, TopicIdPartition, Uuid};

/// Workers keep their receipts through an upgrade.
const VERSION: u8 = 1;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Receipt {
    pub id: TopicIdPartition,
    pub offset: Offset,
    pub count: i16,
    pub created_ms: TimestampMs,
    pub leader_epoch: LeaderEpoch,
}

fn take<const N: usize>(bytes: &mut &[u8]) -> Option<[u8; N]> {
    bytes.split_off(..N)?.try_into().ok()
}

impl Receipt {
    #[must_use]
    pub fn encode(&self, queue: &str) -> String {
        let mut bytes = [
            &[VERSION][..],
            self.id.topic_id.0.as_bytes(),
            &self.id.partition.to_be_bytes(),
            &self.offset.to_be_bytes(),
            &self.count.to_be_bytes(),
            &self.created_ms.to_be_bytes(),
            &self.leader_epoch.0.to_be_bytes(),
        ]
        .concat();
        bytes.extend(crc32c_parts(&[&bytes, queue.as_bytes()]).to_be_bytes());
        BASE64_URL_SAFE_NO_PAD.encode(bytes)
    }

    pub fn decode(handle: &str, queue: &str) -> Result<Self> {
        let read = || {
            let bytes = BASE64_URL_SAFE_NO_PAD.decode(handle).ok()?;
            let rest = &mut bytes.strip_prefix(&[VERSION])?;
            let topic_id = TopicId(Uuid::from_bytes(take(rest)?));
            let receipt = Self {
                id: TopicIdPartition { topic_id, partition: i32::from_be_bytes(take(rest)?) },
                offset: i64::from_be_bytes(take(rest)?),
                count: i16::from_be_bytes(take(rest)?),
                created_ms: i64::from_be_bytes(take(rest)?),
                leader_epoch: LeaderEpoch(i32::from_be_bytes(take(rest)?)),
            };
            (receipt.offset >= 0 && receipt.count > 0 && receipt.encode(queue) == handle).then_some(receipt)
        };
        read().ok_or_else(|| {
            Code::ReceiptHandleIsInvalid
                .because(format!("The receipt handle \"{handle:.200}\" is not valid for this queue."))
        })
    }
}
