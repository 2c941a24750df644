//! Encoding and decoding of request bodies. One struct per API covers all versions.

use crate::api::{ApiKey, generated_version};
use crate::codec::Field;
use crate::wire::{Reader, WireError};
use bytes::{Bytes, BytesMut};
use kafka_protocol::messages as m;
use kafka_protocol::protocol::{Decodable, Encodable};

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum DecodeError {
    #[error("{key} version {version} is not supported")]
    UnsupportedVersion { key: ApiKey, version: i16 },
    #[error("malformed {key} request of version {version}: {reason}")]
    Malformed { key: ApiKey, version: i16, reason: String },
}

impl DecodeError {
    /// The error code for the response, if one can be sent.
    #[must_use]
    pub fn code(&self) -> ottla_types::ErrorCode {
        match self {
            DecodeError::UnsupportedVersion { .. } => ottla_types::ErrorCode::UnsupportedVersion,
            DecodeError::Malformed { .. } => ottla_types::ErrorCode::InvalidRequest,
        }
    }
}

/// A request sets a field that the chosen version does not have.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("a {key} request cannot be encoded in version {version}: {reason}")]
pub struct RequestEncodeError {
    pub key: ApiKey,
    pub version: i16,
    pub reason: String,
}

macro_rules! bodies {
    ($($name:ident($type:ty) $(, extended from $from:literal)?;)*) => {
        /// The decoded body of a request for a served API.
        #[derive(Debug, Clone, PartialEq)]
        #[allow(clippy::large_enum_variant, reason = "matched and taken apart at once, never stored")]
        pub enum RequestBody {
            $($name($type),)*
        }

        $(impl From<$type> for RequestBody {
            fn from(request: $type) -> Self {
                RequestBody::$name(request)
            }
        })*

        impl RequestBody {
            #[must_use]
            pub fn key(&self) -> ApiKey {
                match self {
                    $(RequestBody::$name(_) => ApiKey::$name,)*
                }
            }
        }

        fn decode_body(key: ApiKey, version: i16, body: &mut Bytes) -> Option<anyhow::Result<RequestBody>> {
            Some(match key {
                $(
                    $(ApiKey::$name if version >= $from => decode_extended(body, version).map(RequestBody::$name),)?
                    ApiKey::$name => bodies!(@decode $name, $type, body, version).map(RequestBody::$name),
                )*
                _ => return None,
            })
        }

        fn encode_body(body: &RequestBody, version: i16, out: &mut BytesMut) -> anyhow::Result<()> {
            match body {
                $(
                    $(RequestBody::$name(request) if version >= $from => request.write_to(out, version, true),)?
                    RequestBody::$name(request) => bodies!(@encode $name, request, out, version),
                )*
            }
            Ok(())
        }
    };
    (@decode Produce, $type:ty, $($rest:tt)*) => { bodies!(@decode WriteTxnMarkers, $type, $($rest)*) };
    (@decode WriteTxnMarkers, $type:ty, $body:ident, $version:ident) => {
        <$type>::decode(std::mem::take($body), $version).map_err(anyhow::Error::from)
    };
    (@decode $name:ident, $type:ty, $body:ident, $version:ident) => {
        <$type>::decode($body, generated_version(ApiKey::$name, $version))
    };
    (@encode Produce, $($rest:tt)*) => { bodies!(@encode WriteTxnMarkers, $($rest)*) };
    (@encode WriteTxnMarkers, $request:ident, $out:ident, $version:ident) => { $request.encode($out, $version) };
    (@encode $name:ident, $request:ident, $out:ident, $version:ident) => {
        $request.encode($out, generated_version(ApiKey::$name, $version))?
    };
}

include!("generated/bodies.rs");

fn decode_extended<T: Field>(body: &mut Bytes, version: i16) -> anyhow::Result<T> {
    let mut reader = Reader::new(std::mem::take(body), true);
    let request = T::read(&mut reader, version)?;
    *body = reader.into_rest();
    Ok(request)
}

/// Decodes a request body. Trailing bytes are ignored, as in Kafka.
///
/// # Errors
///
/// Fails for an unsupported version or malformed input.
pub fn decode_request(key: ApiKey, version: i16, mut body: Bytes) -> Result<RequestBody, DecodeError> {
    let api = key.api();
    let unsupported = DecodeError::UnsupportedVersion { key, version };
    let oldest = if key == ApiKey::Produce { 3 } else { api.min };
    if version < oldest || version > api.max {
        return Err(unsupported);
    }
    let malformed = |reason: String| DecodeError::Malformed { key, version, reason };
    let refused = |error: WireError| malformed(error.to_string());
    if key != ApiKey::Produce {
        body = crate::schema::check(key, version, &body).map_err(refused)?.repaired.unwrap_or(body);
    }
    decode_body(key, version, &mut body).ok_or(unsupported)?.map_err(|error| malformed(error.to_string()))
}

/// Encodes a request body, without header or length prefix.
pub fn encode_request(
    body: &RequestBody,
    version: i16,
    out: &mut BytesMut,
) -> Result<(), RequestEncodeError> {
    let key = body.key();
    let fail = |reason: String| RequestEncodeError { key, version, reason };
    if lacks_topic_id(body, version) {
        return Err(fail("a topic has no id".to_owned()));
    }
    encode_body(body, version, out).map_err(|error| fail(error.to_string()))
}

/// These requests name topics by id from version 10, in which a name would be dropped.
fn lacks_topic_id(body: &RequestBody, version: i16) -> bool {
    match (body, version) {
        (RequestBody::OffsetCommit(request), 10..) => {
            request.topics.iter().any(|topic| topic.topic_id.is_nil())
        }
        (RequestBody::OffsetFetch(request), 10..) => request
            .groups
            .iter()
            .flat_map(|group| &group.topics)
            .flatten()
            .any(|topic| topic.topic_id.is_nil()),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::TABLE;
    use proptest::prelude::*;

    #[test]
    fn an_add_raft_voter_request_of_version_1_has_one_more_flag_than_version_0() {
        let request = RequestBody::from(m::AddRaftVoterRequest::default().with_voter_id(7));
        let [old, new] = [0, 1].map(|version| {
            let mut out = BytesMut::new();
            encode_request(&request, version, &mut out).unwrap();
            out.freeze()
        });
        assert_eq!(new, [&old[..old.len() - 1], &[1, 0]].concat());
        assert_eq!(decode_request(ApiKey::AddRaftVoter, 1, new), Ok(request));
    }

    #[test]
    fn every_version_of_every_api_can_be_read() {
        for api in crate::api::served() {
            let min = if api.key == ApiKey::Produce { 3 } else { api.min };
            for version in min..=api.max {
                let error = decode_body(api.key, version, &mut Bytes::new()).unwrap().err();
                assert!(!format!("{error:?}").contains("version not supported"), "{} {version}", api.name);
            }
        }
    }

    #[test]
    fn old_produce_versions_are_rejected_although_advertised() {
        let refused = DecodeError::UnsupportedVersion { key: ApiKey::Produce, version: 2 };
        assert_eq!(decode_request(ApiKey::Produce, 2, Bytes::new()), Err(refused));
    }

    proptest! {
        /// If schema and codec disagreed, a malicious length could bypass the check.
        #[test]
        fn the_schema_of_a_request_ends_where_its_codec_ends(
            mut bytes in proptest::collection::vec(0..4u8, 0..200),
        ) {
            bytes.resize(400, 0);
            for api in TABLE.iter().filter(|api| !matches!(api.key, ApiKey::Produce | ApiKey::WriteTxnMarkers)) {
                for version in api.min..=api.max {
                    let mut body = Bytes::from(bytes.clone());
                    let Ok(checked) = crate::schema::check(api.key, version, &body) else { continue };
                    let (left, None) = (checked.trailing_bytes, checked.repaired) else { continue };
                    if let Some(Ok(read)) = decode_body(api.key, version, &mut body) {
                        prop_assert_eq!(left, body.len(), "{:?}", read);
                    }
                }
            }
        }

        #[test]
        fn any_bytes_are_a_request_or_an_error(row in 0..TABLE.len(), version in 0..14i16, bytes: Vec<u8>) {
            let _ = decode_request(TABLE[row].key, version, Bytes::from(bytes));
        }
    }
}
