//! ApiVersions (key 18): supported API versions and cluster features (KIP-35, KIP-511, KIP-584, KIP-1242).

use super::Context;
use kafka_protocol::messages::api_versions_response::{FinalizedFeatureKey, SupportedFeatureKey};
use kafka_protocol::messages::{ApiVersionsRequest, ApiVersionsResponse};
use ottla_metadata::feature;
use ottla_node::network::{Request, Response};
use ottla_protocol::api_versions::IntendedBroker;
use ottla_protocol::response::negotiate_api_versions;
use ottla_protocol::{ApiKey, RequestBody, StrBytes, api_versions_response, decode_request};
use ottla_types::ErrorCode;

const FEATURES_FROM: i16 = 3;
/// Earlier Java clients fail on a supported feature whose lowest level is 0 (KAFKA-17492).
const LEVEL_ZERO_FROM: i16 = 4;
/// Bounds the client's software name and version, which are stored for the connection's lifetime.
const BODY_BYTES: usize = 1024;

/// Responds in version 0 if the request's version is unsupported, so that the client can downgrade.
pub fn negotiate(context: Context, request: &Request) -> Response {
    let (version, error) = negotiate_api_versions(context.version);
    let context = Context { version, ..context };
    if error != ErrorCode::None || version < FEATURES_FROM {
        return context.reply(api_versions_response(error));
    }
    if request.body.len() > BODY_BYTES {
        return Response::Close;
    }
    let Ok(RequestBody::ApiVersions(body)) =
        decode_request(ApiKey::ApiVersions, version, request.body.clone())
    else {
        return Response::Close;
    };
    let Ok(intended) = IntendedBroker::decode(request.body.clone(), version) else { return Response::Close };
    let response = handle(&context, &body);
    match check_intended(&context, &intended) {
        Err(error) if response.error_code == ErrorCode::None.code() => {
            context.reply(ApiVersionsResponse::default().with_error_code(error.code()))
        }
        _ => context.reply(response),
    }
}

/// As in Kafka, a client learns nothing about the broker's identity before its login. It asks again afterwards.
fn check_intended(context: &Context, intended: &IntendedBroker) -> Result<(), ErrorCode> {
    match intended.check(context.image().cluster_id(), context.broker.id()) {
        Err(ErrorCode::RebootstrapRequired) if context.connection.awaits_login() => Ok(()),
        checked => checked,
    }
}

pub fn handle(context: &Context, request: &ApiVersionsRequest) -> ApiVersionsResponse {
    let (name, number) = (&request.client_software_name, &request.client_software_version);
    let is_valid = is_software_name(name) && is_software_name(number);
    if is_valid {
        let _ = context.connection.software.set((name.to_string(), number.to_string()));
    }
    let mut response =
        api_versions_response(if is_valid { ErrorCode::None } else { ErrorCode::InvalidRequest });
    add_features(context, &mut response);
    response
}

/// KIP-511 allows letters, digits, dots and dashes, with a letter or digit at both ends.
fn is_software_name(text: &str) -> bool {
    let is_edge = |c: char| c.is_ascii_alphanumeric();
    text.starts_with(is_edge)
        && text.ends_with(is_edge)
        && text.chars().all(|c| c.is_ascii_alphanumeric() || c == '.' || c == '-')
}

fn add_features(context: &Context, response: &mut ApiVersionsResponse) {
    let image = context.image();
    let level = |value: i32| i16::try_from(value).unwrap_or(i16::MAX);
    response.supported_features = feature::supported()
        .into_iter()
        .filter(|range| range.min > 0 || context.version >= LEVEL_ZERO_FROM)
        .map(|range| {
            SupportedFeatureKey::default()
                .with_name(StrBytes::from_string(range.name))
                .with_min_version(level(range.min))
                .with_max_version(level(range.max))
        })
        .collect();
    response.finalized_features_epoch = i64::try_from(image.offset()).unwrap_or(i64::MAX);
    response.finalized_features = image
        .features()
        .iter()
        .map(|(name, &finalized)| {
            FinalizedFeatureKey::default()
                .with_name(StrBytes::from_string(name.to_string()))
                .with_max_version_level(level(finalized))
                .with_min_version_level(level(finalized))
        })
        .collect();
}
