//! Free text of a Cluster must keep its meaning in a broker setting, a URL or a field path.
//!
//! The schema already restricts the names of the Cluster, its listeners and its Secrets, which are the only
//! text in the operator's own URLs and selectors.

use super::FieldError;
use super::listeners::is_dns_name;
use super::metadata::is_label_name;
use crate::cluster::ClusterSpec;
use ottla_types::settings::ottla;

/// A broker's file has every value, and a ConfigMap of at most 1 MiB has the files of all brokers.
const MAX_VALUE_BYTES: usize = 32 << 10;

pub(super) fn check(spec: &ClusterSpec) -> Vec<FieldError> {
    let mut errors = Vec::new();
    let mut report = |field: &str, reason: Option<&str>| {
        errors.extend(reason.map(|it| FieldError { field: format!("spec.{field}"), reason: it.to_owned() }));
    };
    let is_word = |text: &String| text.bytes().all(|byte| byte.is_ascii_graphic());
    report("image", (!spec.image.iter().all(is_word)).then_some("must be ASCII without blanks"));
    report(
        "clusterDomain",
        (!spec.cluster_domain.as_deref().is_none_or(is_dns_name)).then_some("is not a DNS name"),
    );
    report("rack.topologyKey", spec.rack.as_ref().and_then(|rack| label_key(&rack.topology_key)));
    for (key, value) in &spec.config {
        report(&format!("config[{}]", key.escape_debug()), setting(key, value).as_deref());
    }
    for (index, user) in spec.authorization.iter().flat_map(|it| &it.super_users).enumerate() {
        report(&format!("authorization.superUsers[{index}]"), literal(user));
    }
    for listener in spec.client_listeners() {
        let Some(oauth) = &listener.authentication.oauth else { continue };
        let field = |name| format!("listeners[{}].authentication.oauth.{name}", listener.name);
        report(&field("jwksUrl"), literal(&oauth.jwks_url).or_else(|| url(&oauth.jwks_url)));
        report(&field("issuer"), literal(&oauth.issuer));
        report(&field("audience"), oauth.audience.split(',').find_map(|it| literal(it.trim_matches(' '))));
        report(&field("userNameClaim"), oauth.user_name_claim.as_deref().and_then(literal));
    }
    errors
}

/// Brokers trim a value and replace its placeholders. An issuer that ends up empty would match every token.
fn literal(text: &str) -> Option<&'static str> {
    if text.is_empty() || text.trim() != text {
        Some("must not be empty, or begin or end with a blank")
    } else if text.contains(char::is_control) {
        Some("must not contain control characters")
    } else {
        (text.contains("${") || text.contains("$(")).then_some("must not contain a placeholder")
    }
}

fn url(text: &str) -> Option<&'static str> {
    let authority = text.parse::<http::Uri>().ok().and_then(|uri| uri.into_parts().authority);
    let is_valid =
        authority.is_some_and(|it| !it.host().is_empty() && (it == it.host() || it.port().is_some()));
    (!is_valid).then_some("is not a URL with a valid host and port")
}

fn is_name(text: &str) -> bool {
    text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._-".contains(&byte))
}

fn label_key(key: &str) -> Option<&'static str> {
    let (prefix, name) = key.split_once('/').map_or((None, key), |(prefix, name)| (Some(prefix), name));
    let is_valid = prefix.is_none_or(is_dns_name) && is_label_name(name);
    (!is_valid).then_some("is not the key of a label")
}

/// Unknown `ottla.*` keys pass, because the brokers may be newer than the operator. Values may have placeholders.
fn setting(key: &str, value: &str) -> Option<String> {
    if !is_name(key) {
        Some("a key consists of letters, digits, dots, hyphens and underscores".to_owned())
    } else if value.len() > MAX_VALUE_BYTES {
        Some(format!("the value is longer than {MAX_VALUE_BYTES} bytes"))
    } else if value.contains(|it: char| it.is_control() && !matches!(it, '\n' | '\r' | '\t')) {
        Some("the value contains a control character".to_owned())
    } else {
        let known = ottla::lookup(key).filter(|_| !value.contains("${"))?;
        known.violation(value).map(|reason| format!("the value {reason}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    fn oauth(key: &str, value: &str) -> Value {
        let mut oauth = json!({"jwksUrl": "https://idp.example:8443/keys", "issuer": "idp", "audience": "a"});
        oauth[key] = value.into();
        json!({"listeners": [{"name": "a", "port": 9093, "authentication": {"oauth": oauth}}]})
    }

    fn errors(spec: &Value) -> usize {
        check(&serde_json::from_value(spec.clone()).unwrap()).len()
    }

    #[test]
    fn text_that_would_change_its_meaning_is_refused() {
        for spec in [
            oauth("issuer", " "),
            oauth("issuer", "${env:EMPTY}"),
            oauth("audience", ","),
            oauth("userNameClaim", "a\nb"),
            oauth("jwksUrl", "https://:443/keys"),
            oauth("jwksUrl", "https://idp.example:99999/keys"),
            json!({"authorization": {"superUsers": ["User:${env:POD_NAME}"]}}),
            json!({"authorization": {"superUsers": ["User:admin "]}}),
            json!({"config": {"ottla.founding.brokers\u{c}": "1"}}),
            json!({"config": {"ottla.x": "a\u{0}"}}),
            json!({"config": {"ottla.x": "a".repeat(40_000)}}),
            json!({"config": {"ottla.unclean.recovery.timeout.ms": "soon"}}),
            json!({"rack": {"topologyKey": "zone']"}}),
            json!({"image": "ottla:1 "}),
            json!({"clusterDomain": "a".repeat(64)}),
        ] {
            assert_eq!(errors(&spec), 1, "{spec}");
        }
        for spec in [
            oauth("audience", "a, b"),
            oauth("jwksUrl", "https://[fd00::1]/keys?tenant=1"),
            json!({"rack": {}, "authorization": {"superUsers": ["User:CN=Zoë,O=A B"]}}),
            json!({"config": {"ottla.unclean.recovery.timeout.ms": "${env:TIMEOUT}"}}),
        ] {
            assert_eq!(errors(&spec), 0, "{spec}");
        }
    }
}
