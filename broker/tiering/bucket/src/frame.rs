//! The envelope of everything but records: a magic text with the version, a CRC-32C, and a protobuf message.

use crate::{Bucket, TierError};
use bytes::Bytes;
use ottla_records::crc32c;
use prost::Message;

const MAGIC: &[u8] = b"ottla tier 1\n";

pub(crate) fn encode(message: &impl Message) -> Bytes {
    let body = message.encode_to_vec();
    [MAGIC, &crc32c(&body).to_be_bytes(), &body].concat().into()
}

pub(crate) fn decode<M: Message + Default>(name: &str, framed: &Bytes) -> Result<M, TierError> {
    let parts = framed.strip_prefix(MAGIC).and_then(<[u8]>::split_first_chunk);
    let (checksum, body) = parts.ok_or_else(|| TierError::damaged(name, "has an unknown format"))?;
    if u32::from_be_bytes(*checksum) != crc32c(body) {
        return Err(TierError::damaged(name, "has a wrong checksum"));
    }
    M::decode(framed.slice_ref(body)).map_err(|_| TierError::damaged(name, "is malformed"))
}

/// Reads an object that must exist.
pub(crate) async fn load<M: Message + Default>(
    bucket: &dyn Bucket,
    name: &str,
    max_bytes: usize,
) -> Result<M, TierError> {
    let framed = bucket.get(name, None, max_bytes).await.map_err(|error| TierError::of_read(name, error))?;
    decode(name, &framed)
}
