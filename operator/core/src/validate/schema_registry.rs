//! Refuses a `spec.schemaRegistry` that no broker could use.

use super::FieldError;
use crate::cluster::ClusterSpec;
use ottla_types::schema_registry::parse_urls;

pub(super) fn check(spec: &ClusterSpec) -> Option<FieldError> {
    let invalid =
        |field: &str, reason: &str| Some(FieldError { field: field.to_owned(), reason: reason.to_owned() });
    let registry = spec.schema_registry.as_ref()?;
    if let Err(reason) = parse_urls(&registry.url) {
        return invalid("spec.schemaRegistry.url", reason);
    }
    if registry.url.contains("https://") != registry.ca_secret_name.is_some() {
        return invalid("spec.schemaRegistry.caSecretName", "must be set for an https URL, and only for one");
    }
    let key = spec.config.keys().find(|key| key.starts_with("ottla.schema.registry."))?;
    invalid(&format!("spec.config[{key}]"), "the operator derives this from spec.schemaRegistry")
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    #[test]
    fn a_registry_that_cannot_work_is_refused() {
        let refused = |registry, config| {
            let spec = serde_json::from_value(json!({"schemaRegistry": registry, "config": config})).unwrap();
            super::check(&spec).map(|error| error.field).unwrap_or_default()
        };
        assert_eq!(
            refused(json!({"url": "https://a", "caSecretName": "ca"}), json!({"ottla.schema.dir": "/s"})),
            ""
        );
        assert_eq!(refused(json!({"url": "http://a:b"}), json!({})), "spec.schemaRegistry.url");
        assert_eq!(refused(json!({"url": "https://a"}), json!({})), "spec.schemaRegistry.caSecretName");
        let twice = refused(json!({"url": "http://a"}), json!({"ottla.schema.registry.url": "http://b"}));
        assert_eq!(twice, "spec.config[ottla.schema.registry.url]");
    }
}
