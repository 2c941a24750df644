//! Request headers (versions 1 and 2) and response headers (0 and 1).

use crate::api::ApiKey;
use crate::wire::{Reader, WireError, lossy_string, put_unsigned_varint};
use bytes::{BufMut, Bytes};
use kafka_protocol::protocol::StrBytes;

/// A request header. The header version is implied by the API key and version.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RequestHeader {
    pub api_key: ApiKey,
    /// Not yet checked against the supported range.
    pub api_version: i16,
    pub correlation_id: i32,
    pub client_id: Option<StrBytes>,
}

/// An undecodable header. No response is possible, so the connection must be closed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum HeaderError {
    #[error(
        "unknown API key {code} (version {version}, correlation id {correlation_id}) from client {client_id:?}"
    )]
    UnknownApi {
        code: i16,
        version: i16,
        correlation_id: i32,
        /// The first 200 characters of the client id; empty if the header has none.
        client_id: String,
    },
    #[error("malformed request header: {0}")]
    Malformed(#[from] WireError),
}

impl RequestHeader {
    /// Splits a frame, without its length prefix, into header and body.
    pub fn decode(frame: Bytes) -> Result<(Self, Bytes), HeaderError> {
        // The client id's length is never compact, not even in version 2.
        let mut reader = Reader::new(frame, false);
        let code = reader.i16()?;
        let api_version = reader.i16()?;
        let correlation_id = reader.i32()?;
        let Some(api_key) = ApiKey::from_code(code) else {
            let client_id = reader
                .raw_string()
                .ok()
                .flatten()
                .map(|id| lossy_string(&id).chars().take(200).collect())
                .unwrap_or_default();
            return Err(HeaderError::UnknownApi { code, version: api_version, correlation_id, client_id });
        };
        let client_id = reader.raw_string()?.as_ref().map(lossy_string);
        let mut rest = reader.into_rest();
        if api_key.request_header_version(api_version) >= 2 {
            let mut tagged = Reader::new(rest, true);
            // The layout of a future version is unknown, so report it as unsupported rather than as
            // malformed.
            if let Err(error) = tagged.skip_tagged_fields()
                && api_version <= api_key.api().max
            {
                return Err(error.into());
            }
            rest = tagged.into_rest();
        }
        Ok((Self { api_key, api_version, correlation_id, client_id }, rest))
    }

    /// Encodes the header, truncating the client id to 32,767 bytes.
    pub fn encode(&self, out: &mut impl BufMut) {
        out.put_i16(self.api_key.code());
        out.put_i16(self.api_version);
        out.put_i32(self.correlation_id);
        match &self.client_id {
            None => out.put_i16(-1),
            Some(id) => {
                let length = i16::try_from(id.len()).unwrap_or(i16::MAX);
                out.put_i16(length);
                out.put_slice(&id.as_bytes()[..length.unsigned_abs().into()]);
            }
        }
        if self.api_key.request_header_version(self.api_version) >= 2 {
            put_unsigned_varint(out, 0);
        }
    }
}

#[must_use]
pub fn response_header_bytes(key: ApiKey, version: i16) -> usize {
    if key.response_header_version(version) >= 1 { 5 } else { 4 }
}

pub fn put_response_header(out: &mut impl BufMut, key: ApiKey, version: i16, correlation_id: i32) {
    out.put_i32(correlation_id);
    if key.response_header_version(version) >= 1 {
        put_unsigned_varint(out, 0);
    }
}

/// Splits a response frame, without its length prefix, into correlation id and body.
pub fn decode_response_header(frame: Bytes, key: ApiKey, version: i16) -> Result<(i32, Bytes), WireError> {
    let mut reader = Reader::new(frame, key.response_header_version(version) >= 1);
    let correlation_id = reader.i32()?;
    reader.skip_tagged_fields()?;
    Ok((correlation_id, reader.into_rest()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::TABLE;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn headers_round_trip(row in 0..TABLE.len(), version in 0..14i16, id: i32, name: Option<String>) {
            let header = RequestHeader {
                api_key: TABLE[row].key,
                api_version: version,
                correlation_id: id,
                client_id: name.map(StrBytes::from_string),
            };
            let mut out = Vec::new();
            header.encode(&mut out);
            out.extend_from_slice(b"body");
            let (read, body) = RequestHeader::decode(Bytes::from(out)).unwrap();
            prop_assert_eq!(read, header);
            prop_assert_eq!(&body[..], b"body");
        }

        #[test]
        fn any_bytes_are_a_header_or_an_error(bytes: Vec<u8>) {
            let _ = RequestHeader::decode(Bytes::from(bytes));
        }
    }

    #[test]
    fn an_unknown_key_is_named_in_the_error() {
        let frame = Bytes::from_static(&[0, 93, 0, 1, 0, 0, 0, 7]);
        let unknown =
            HeaderError::UnknownApi { code: 93, version: 1, correlation_id: 7, client_id: String::new() };
        assert_eq!(RequestHeader::decode(frame), Err(unknown));
    }
}
