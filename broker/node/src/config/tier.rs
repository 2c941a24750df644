//! The settings of tiered storage. They are static, so that no request can send records to another bucket.

use super::broker::non_empty;
use super::error::{ConfigError, ConfigProblem, HIDDEN};
use super::settings::RawSettings;
use ottla_bucket::store::Options;
use ottla_types::broker_key;
use ottla_types::tier::{BucketUrl, Cloud, check_endpoint, is_name};
use std::path::PathBuf;

const URL: &str = "ottla.tier.url";
const ENDPOINT: &str = "ottla.tier.endpoint";
const REGION: &str = "ottla.tier.region";
const CREDENTIALS: &str = "ottla.tier.credentials.dir";
const CA_FILE: &str = "ottla.tier.ca.file";
pub(super) const RESTORE: &str = "ottla.tier.restore.pending";
pub(super) const KAFKA_SWITCH: &str = "remote.log.storage.system.enable";

/// Returns `None` without a bucket.
pub(super) fn parse(settings: &RawSettings, log_dirs: &[PathBuf]) -> Result<Option<Options>, ConfigError> {
    let value = |key| non_empty(settings.explicit_value(key));
    // A mistaken value may have a login or a token.
    let malformed = |key, reason| ConfigProblem::bad_value(key, HIDDEN, reason).at(settings.origin(key));
    let url = value(URL)
        .map(|text| BucketUrl::parse(&text))
        .transpose()
        .map_err(|reason| malformed(URL, reason))?;
    let allows_http = settings.get(broker_key!("ottla.tier.allow.http"));
    if let Some(endpoint) = value(ENDPOINT) {
        check_endpoint(&endpoint, true).map_err(|reason| malformed(ENDPOINT, reason))?;
        check_endpoint(&endpoint, allows_http)
            .map_err(|_| settings.problem(ENDPOINT, "needs HTTPS, or ottla.tier.allow.http=true"))?;
    }
    let unused: &[&str] = match url {
        None | Some(BucketUrl::Directory(_)) => &[ENDPOINT, REGION, CREDENTIALS, CA_FILE],
        Some(BucketUrl::Cloud { cloud: Cloud::S3, .. }) => &[],
        Some(BucketUrl::Cloud { .. }) => &[REGION],
    };
    if let Some(key) = unused.iter().find(|key| value(key).is_some()) {
        return Err(settings.problem(key, format!("needs an {URL} of a store to which it applies")));
    }
    if value(REGION).is_some_and(|region| !is_name(&region)) {
        return Err(settings.problem(REGION, "must be a name such as eu-west-1"));
    }
    let Some(url) = url else {
        return if settings.get(broker_key!(RESTORE)) {
            Err(settings.problem(RESTORE, format!("needs {URL}")))
        } else {
            Ok(None)
        };
    };
    if settings.get_explicit(broker_key!(KAFKA_SWITCH)) == Some(false) {
        return Err(settings.problem(KAFKA_SWITCH, format!("contradicts {URL}")));
    }
    if let BucketUrl::Directory(path) = &url
        && log_dirs.iter().flat_map(std::path::absolute).any(|dir| PathBuf::from(path).starts_with(dir))
    {
        return Err(settings.problem(URL, "must be outside of log.dirs"));
    }
    let options = Options {
        url,
        endpoint: value(ENDPOINT),
        region: value(REGION),
        allows_http,
        credentials_dir: value(CREDENTIALS).map(PathBuf::from),
        ca_file: value(CA_FILE).map(PathBuf::from),
    };
    options.check().map_err(|reason| settings.problem(URL, format!("cannot be used: {reason}")))?;
    Ok(Some(options))
}
