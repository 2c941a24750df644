//! Encodes a DescribeConfigs response one result at a time. The results are six times as large before they are
//! encoded, and tools ask for all topics at once.

use crate::frame::LENGTH_BYTES;
use crate::response::frame_with_header;
use crate::wire::put_unsigned_varint;
use crate::{ApiKey, EncodeError};
use bytes::{BufMut, Bytes};
use kafka_protocol::messages::describe_configs_response::DescribeConfigsResult;
use kafka_protocol::protocol::Encodable;

const KEY: ApiKey = ApiKey::DescribeConfigs;

/// Encodes a frame with one result for each of `resources`. `describe` also gets the size of the frame so far.
/// `throttle_time_ms` is called last, because the work counts towards the client's quota.
pub fn encode<Resource>(
    version: i16,
    correlation_id: i32,
    resources: &[Resource],
    mut describe: impl FnMut(&Resource, usize) -> DescribeConfigsResult,
    throttle_time_ms: impl FnOnce() -> i32,
) -> Result<Bytes, EncodeError> {
    let fail = |reason: String| EncodeError { key: KEY, version, reason };
    let mut out = frame_with_header(KEY, version, correlation_id, 0).map_err(fail)?;
    let throttle_position = out.len();
    out.put_i32(0);
    let count = u32::try_from(resources.len()).map_err(|error| fail(error.to_string()))?;
    let is_flexible = KEY.is_flexible(version);
    if is_flexible {
        put_unsigned_varint(&mut out, count + 1);
    } else {
        out.put_u32(count);
    }
    for resource in resources {
        describe(resource, out.len()).encode(&mut out, version).map_err(|error| fail(error.to_string()))?;
    }
    if is_flexible {
        let tagged_fields = 0;
        put_unsigned_varint(&mut out, tagged_fields);
    }
    let length = i32::try_from(out.len() - LENGTH_BYTES).map_err(|error| fail(error.to_string()))?;
    (&mut out[..]).put_i32(length);
    (&mut out[throttle_position..]).put_i32(throttle_time_ms());
    Ok(out.freeze())
}

#[cfg(test)]
mod tests {
    use super::*;
    use kafka_protocol::messages::DescribeConfigsResponse;

    #[test]
    fn the_frame_equals_that_of_the_whole_response() {
        let results: Vec<_> =
            (0..200).map(|code| DescribeConfigsResult::default().with_error_code(code)).collect();
        let whole = DescribeConfigsResponse::default().with_throttle_time_ms(9).with_results(results.clone());
        for version in KEY.api().min..=KEY.api().max {
            let frame = encode(version, 7, &results, |result, _| result.clone(), || 9).unwrap();
            assert_eq!(frame, crate::encode_response(KEY, version, 7, &whole).unwrap());
        }
    }
}
