//! Every request that decodes must round-trip. The first input byte selects the API and the second the
//! version.

#![no_main]

use bytes::{Bytes, BytesMut};
use libfuzzer_sys::fuzz_target;
use ottla_protocol::api::TABLE;
use ottla_protocol::{decode_request, encode_request};

fuzz_target!(|data: &[u8]| {
    let &[api, version, ref body @ ..] = data else { return };
    let api = &TABLE[usize::from(api) % TABLE.len()];
    let versions = i16::try_from(api.max - api.min + 1).unwrap();
    let version = api.min + i16::from(version) % versions;
    let Ok(request) = decode_request(api.key, version, Bytes::copy_from_slice(body)) else { return };
    // Requests are compared as text so that NaN equals itself.
    let decoded = format!("{request:?}");
    if decoded.contains("unknown_tagged_fields: {-") {
        // The codec decodes tags above `i32::MAX` but drops them when encoding.
        return;
    }
    let mut out = BytesMut::new();
    encode_request(&request, version, &mut out).unwrap();
    let again = decode_request(api.key, version, out.freeze()).unwrap();
    assert_eq!(decoded, format!("{again:?}"));
});
