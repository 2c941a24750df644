//! Encoding of response frames into a single, exactly sized buffer.

use crate::api::{ApiKey, generated_version, served};
use crate::frame::LENGTH_BYTES;
use crate::header::{put_response_header, response_header_bytes};
use bytes::{BufMut, Bytes, BytesMut};
use kafka_protocol::messages::ApiVersionsResponse;
use kafka_protocol::messages::api_versions_response::ApiVersion;
use kafka_protocol::protocol::{Encodable, Message, StrBytes};
use ottla_types::ErrorCode;

/// Uniform access to the error codes and the throttle time of responses.
pub trait ResponseBody: Encodable + Message + Clone {
    /// Visits every error code in the response, including success.
    fn each_code(&self, visit: &mut dyn FnMut(i16));

    /// Sets the field, if the response has one. Versions that predate the field omit it when they are encoded.
    fn set_throttle_time_ms(&mut self, _throttle_time_ms: i32) {}
}

/// A response, or an entry of one, with `error_code` and `error_message` fields.
pub trait ErrorFields {
    fn set_error(&mut self, code: ErrorCode, message: Option<StrBytes>);
}

macro_rules! error_fields {
    ($type:ty) => {
        impl $crate::ErrorFields for $type {
            fn set_error(&mut self, code: ottla_types::ErrorCode, message: Option<$crate::StrBytes>) {
                (self.error_code, self.error_message) = (code.code(), message);
            }
        }
    };
}
pub(crate) use error_fields;

/// A response could not be encoded. This indicates a bug, such as setting a non-ignorable field that the
/// version does not have.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("a {key} response cannot be encoded in version {version}: {reason}")]
pub struct EncodeError {
    pub key: ApiKey,
    pub version: i16,
    pub reason: String,
}

/// Encodes a response frame, including the length prefix and the header.
///
/// # Errors
///
/// Fails if `body` sets a field that `version` does not have, or exceeds 2 GiB.
pub fn encode_response<T: Encodable + Message>(
    key: ApiKey,
    version: i16,
    correlation_id: i32,
    body: &T,
) -> Result<Bytes, EncodeError> {
    let fail = |reason: String| EncodeError { key, version, reason };
    let generated = version.min(T::VERSIONS.max.max(generated_version(key, version)));
    let body_bytes = body.compute_size(generated).map_err(|error| fail(error.to_string()))?;
    let mut out = frame_with_header(key, version, correlation_id, body_bytes).map_err(fail)?;
    body.encode(&mut out, generated).map_err(|error| fail(error.to_string()))?;
    Ok(out.freeze())
}

/// Frames an already encoded response of one of Ottla's own APIs, whose header is the same in all versions.
pub fn encode_raw_response(key: ApiKey, correlation_id: i32, body: &[u8]) -> Result<Bytes, EncodeError> {
    let mut out = frame_with_header(key, 0, correlation_id, body.len()).map_err(|reason| EncodeError {
        key,
        version: 0,
        reason,
    })?;
    out.put_slice(body);
    Ok(out.freeze())
}

/// Starts a frame for a body of exactly `body_bytes`.
pub(crate) fn frame_with_header(
    key: ApiKey,
    version: i16,
    correlation_id: i32,
    body_bytes: usize,
) -> Result<BytesMut, String> {
    let frame_bytes = response_header_bytes(key, version) + body_bytes;
    let length =
        i32::try_from(frame_bytes).map_err(|_| format!("a frame of {frame_bytes} bytes exceeds 2 GiB"))?;
    let mut out = BytesMut::with_capacity(LENGTH_BYTES + frame_bytes);
    out.put_i32(length);
    put_response_header(&mut out, key, version, correlation_id);
    Ok(out)
}

/// An ApiVersions response that lists the advertised APIs. The caller adds the features and encodes it in the
/// version chosen by [`negotiate_api_versions`].
#[must_use]
pub fn api_versions_response(error: ErrorCode) -> ApiVersionsResponse {
    let keys = served().map(|api| {
        ApiVersion::default().with_api_key(api.key.code()).with_min_version(api.min).with_max_version(api.max)
    });
    ApiVersionsResponse::default().with_error_code(error.code()).with_api_keys(keys.collect())
}

/// The response version and error code for an ApiVersions request. An unknown version gets
/// `UNSUPPORTED_VERSION` in version 0 (KIP-511), and its body must not be decoded.
#[must_use]
pub fn negotiate_api_versions(version: i16) -> (i16, ErrorCode) {
    let api = ApiKey::ApiVersions.api();
    if (api.min..=api.max).contains(&version) {
        (version, ErrorCode::None)
    } else {
        (0, ErrorCode::UnsupportedVersion)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::header::decode_response_header;
    use kafka_protocol::messages::MetadataResponse;
    use kafka_protocol::protocol::Decodable;

    #[test]
    fn a_frame_has_its_length_in_front() {
        let body = MetadataResponse::default().with_controller_id(7.into());
        for version in 0..=13 {
            let body = if version == 0 { MetadataResponse::default() } else { body.clone() };
            let frame = encode_response(ApiKey::Metadata, version, 42, &body).unwrap();
            let length = i32::from_be_bytes(frame[..4].try_into().unwrap());
            assert_eq!(length as usize, frame.len() - 4);
            let (id, mut rest) = decode_response_header(frame.slice(4..), ApiKey::Metadata, version).unwrap();
            assert_eq!(id, 42);
            assert_eq!(MetadataResponse::decode(&mut rest, version).unwrap().brokers, body.brokers);
            assert!(rest.is_empty());
        }
    }

    #[test]
    fn a_too_new_api_versions_request_is_answered_in_version_0() {
        assert_eq!(negotiate_api_versions(6), (0, ErrorCode::UnsupportedVersion));
        assert_eq!(negotiate_api_versions(5), (5, ErrorCode::None));
        let body = api_versions_response(ErrorCode::UnsupportedVersion);
        let frame = encode_response(ApiKey::ApiVersions, 0, 1, &body).unwrap();
        let (_, mut rest) = decode_response_header(frame.slice(4..), ApiKey::ApiVersions, 0).unwrap();
        let read = ApiVersionsResponse::decode(&mut rest, 0).unwrap();
        assert_eq!(read.error_code, 35);
        assert!(read.api_keys.iter().any(|api| api.api_key == 18 && api.max_version == 5));
    }
}
