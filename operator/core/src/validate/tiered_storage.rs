//! Refuses a `spec.tieredStorage` with which no broker would start. No error repeats a value, which may have a login.

use super::{FieldError, metadata};
use crate::cluster::ClusterSpec;
use ottla_types::tier::{BucketUrl, Cloud, check_endpoint, is_name};

const MANAGED: [&str; 7] = [
    "ottla.tier.allow.http",
    "ottla.tier.ca.file",
    "ottla.tier.credentials.dir",
    "ottla.tier.endpoint",
    "ottla.tier.region",
    "ottla.tier.restore.pending",
    "ottla.tier.url",
];

pub(super) fn is_managed(spec: &ClusterSpec, key: &str) -> bool {
    let is_on = spec.config.get(key).is_some_and(|value| value.trim().eq_ignore_ascii_case("true"));
    let contradicts = key == "remote.log.storage.system.enable" && spec.tiered_storage.is_some() && !is_on;
    contradicts || MANAGED.contains(&key)
}

pub(super) fn check(spec: &ClusterSpec) -> Vec<FieldError> {
    let Some(tier) = &spec.tiered_storage else { return Vec::new() };
    let mut errors = Vec::new();
    let mut report = |field: &str, reason: &str| {
        errors.push(FieldError { field: format!("spec.tieredStorage.{field}"), reason: reason.to_owned() });
    };
    match BucketUrl::parse(&tier.url) {
        Err(reason) => report("url", reason),
        Ok(BucketUrl::Directory(_)) => report("url", "must name a bucket, because pods share no directory"),
        Ok(BucketUrl::Cloud { cloud: Cloud::Azure { account: None }, .. }) => {
            report("url", "must be az://CONTAINER@ACCOUNT/PREFIX")
        }
        Ok(BucketUrl::Cloud { cloud, .. }) if cloud != Cloud::S3 && tier.region.is_some() => {
            report("region", "applies only to S3")
        }
        Ok(BucketUrl::Cloud { .. }) => {}
    }
    if let Some(endpoint) = &tier.endpoint {
        if let Err(reason) = check_endpoint(endpoint, true) {
            report("endpoint", reason);
        } else if check_endpoint(endpoint, tier.allow_http).is_err() {
            report("endpoint", "must use HTTPS, unless allowHttp is true");
        }
    }
    if !tier.region.as_deref().is_none_or(is_name) {
        report("region", "must be a name such as eu-west-1");
    }
    for key in tier.service_account_annotations.keys() {
        if let Some(reason) = metadata::key_error(key) {
            report(&format!("serviceAccountAnnotations[{key}]"), reason);
        }
    }
    if let Some(reason) = metadata::size_error(&tier.service_account_annotations) {
        report("serviceAccountAnnotations", reason);
    }
    errors
}

#[cfg(test)]
mod tests {
    use crate::cluster::Cluster;
    use serde_json::{Value, json};

    fn errors(spec: Value) -> String {
        let cluster = Cluster::new("a", serde_json::from_value(spec).unwrap());
        crate::validate::cluster(&cluster).iter().map(ToString::to_string).collect()
    }

    #[test]
    fn a_bucket_that_cannot_work_is_refused_without_its_values() {
        for (tier, expected) in [
            (json!({"url": "s3://me:hunter2@b"}), "url: may have only"),
            (json!({"url": "file:///b"}), "url: must name a bucket"),
            (json!({"url": "az://b"}), "CONTAINER@ACCOUNT"),
            (json!({"url": "gs://b", "region": "eu"}), "only to S3"),
            (json!({"url": "s3://b", "region": "$(POD_NAME)"}), "region: must be a name"),
            (json!({"url": "s3://b", "endpoint": "http://h"}), "allowHttp"),
            (json!({"url": "s3://b", "endpoint": "https://me:hunter2@h"}), "endpoint: must be"),
            (json!({"url": "s3://b", "serviceAccountAnnotations": {"a b": ""}}), "the key must be"),
        ] {
            let found = errors(json!({"tieredStorage": tier}));
            assert!(found.contains(expected) && !found.contains("hunter2"), "{found}");
        }
    }

    #[test]
    fn the_config_may_tune_tiering_but_not_contradict_the_field() {
        let tier = json!({"url": "s3://b", "endpoint": "http://h", "allowHttp": true});
        let with = |key: &str, value: &str| errors(json!({"tieredStorage": tier, "config": {key: value}}));
        assert_eq!(with("ottla.tier.upload.interval.ms", "1000"), "");
        assert_eq!(with("remote.log.storage.system.enable", "true"), "");
        assert!(with("remote.log.storage.system.enable", "false").contains("from spec.tieredStorage"));
        assert!(with("ottla.tier.url", "s3://c").contains("from spec.tieredStorage"));
    }
}
