//! Converts a KafkaUser to a User that exists beside it, and leaves the credentials in Strimzi's Secret.

use crate::output::shell_word;
use ottla_strimzi::manifest::{Converted, Manifest};
use serde_json::{Value, json};

pub(super) fn convert(user: &mut Manifest, kafka: &Value) -> Converted<Value> {
    let mut spec = ottla_strimzi::user::convert(user)?;
    let prefix = kafka["spec"]["entityOperator"]["userOperator"]["secretPrefix"].as_str().unwrap_or_default();
    let secret = ottla_strimzi::user::secret_name(user, prefix);
    if spec["authentication"] == json!({"type": "tls"}) {
        user.note(format!("only Strimzi renews its certificate. {}", keep_secret(user, &secret)));
        spec["authentication"]["type"] = "tls-external".into();
    } else if spec["authentication"] == json!({"type": "scram-sha-512"}) {
        user.note(format!("its password stays in Strimzi's Secret. {}", keep_secret(user, &secret)));
        spec["authentication"]["passwordFrom"] = json!({"name": secret, "key": "password"});
    }
    note_super_user(user, kafka);
    spec["secretName"] = format!("{}-ottla", user.name()).into();
    Ok(spec)
}

pub(super) fn note_super_user(user: &mut Manifest, kafka: &Value) {
    let has_certificate =
        user.peek("/spec/authentication/type").as_str().is_some_and(|it| it.starts_with("tls"));
    let prefix = if has_certificate { "CN=" } else { "" };
    let super_users = kafka["spec"]["kafka"]["authorization"]["superUsers"].as_array();
    if super_users.is_some_and(|all| all.contains(&format!("{prefix}{}", user.name()).into())) {
        user.note(
            "a User cannot be a super user; give it spec.acls, and remove it from the Cluster's superUsers",
        );
    }
}

/// A running User Operator restores the owner reference, and deletes the Secret even without one.
fn keep_secret(user: &Manifest, secret: &str) -> String {
    let namespace =
        user.namespace().map(|name| format!(" -n {}", shell_word(name, "NAMESPACE"))).unwrap_or_default();
    let (secret, patch) = (shell_word(secret, "SECRET"), json!({"metadata": {"ownerReferences": null}}));
    format!(
        "Before you delete the KafkaUser, stop the User Operator and run:\n\
         kubectl{namespace} patch secret {secret} --type=merge -p '{patch}'"
    )
}
