//! Converts a KafkaUser to the spec of a User with the same principal and credentials.

use super::foreign_label;
use crate::commands::import::manifest::{Converted, Manifest, compact, missing, scalar};
use crate::output::shell_word;
use ottla_types::acl::{Operation, ResourceType};
use serde_json::{Value, json};
use std::net::IpAddr;

/// The length of `spec.acls` that the CRD allows.
const MAX_RULES: usize = 200;

pub(super) fn convert(user: &mut Manifest, kafka: &Value) -> Converted<Value> {
    let authentication = authentication(user, kafka)?;
    let prefix = if authentication["type"] == "tls-external" { "CN=" } else { "" };
    let super_users = kafka["spec"]["kafka"]["authorization"]["superUsers"].as_array();
    if super_users.is_some_and(|all| all.contains(&format!("{prefix}{}", user.name()).into())) {
        user.note(
            "a User cannot be a super user; give it spec.acls, and remove it from the Cluster's superUsers",
        );
    }
    user.choice("/spec/authorization/type", &[("simple", ())])?;
    let mut acls = Vec::new();
    for at in user.items("/spec/authorization/acls")? {
        acls.extend(rule(user, &at)?);
    }
    if acls.len() > MAX_RULES {
        return Err(format!("a User has at most {MAX_RULES} ACL rules; combine them with prefixes"));
    }
    let template = json!({
        "labels": user.strings("/spec/template/secret/metadata/labels", foreign_label)?,
        "annotations": user.strings("/spec/template/secret/metadata/annotations", foreign_label)?,
    });
    Ok(json!({
        "authentication": authentication,
        "acls": Some(acls).filter(|acls| !acls.is_empty()),
        "quotas": quotas(user),
        "secretName": format!("{}-ottla", user.name()),
        "secretTemplate": compact(template),
    }))
}

fn authentication(user: &mut Manifest, kafka: &Value) -> Converted<Value> {
    if user.peek("/spec/authentication").is_null() {
        return Ok(Value::Null);
    }
    let prefix = kafka["spec"]["entityOperator"]["userOperator"]["secretPrefix"].as_str().unwrap_or_default();
    let secret =
        user.peek("/status/secret").as_str().map_or(format!("{prefix}{}", user.name()), str::to_owned);
    let own = "/spec/authentication/password/valueFrom/secretKeyRef";
    let (name, key) = match user.required("/spec/authentication/type")?.as_str() {
        "tls-external" => return Ok(json!({"type": "tls-external"})),
        "tls" => {
            user.note(format!("only Strimzi renews its certificate. {}", keep_secret(user, &secret)));
            return Ok(json!({"type": "tls-external"}));
        }
        "scram-sha-512" if user.peek(own).is_null() => {
            user.note(format!("its password stays in Strimzi's Secret. {}", keep_secret(user, &secret)));
            (secret, "password".to_owned())
        }
        "scram-sha-512" => (user.required(&format!("{own}/name"))?, user.required(&format!("{own}/key"))?),
        _ => {
            return Err("spec.authentication.type must be one of tls, tls-external, scram-sha-512".to_owned());
        }
    };
    Ok(json!({"type": "scram-sha-512", "passwordFrom": {"name": name, "key": key}}))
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

/// Returns `None` for a rule that has no effect in Kafka, and that a User would refuse.
fn rule(user: &mut Manifest, at: &str) -> Converted<Option<Value>> {
    use ResourceType::{Cluster, Group, Topic, TransactionalId};
    let of = |field| format!("{at}/{field}");
    let kinds =
        [("topic", Topic), ("group", Group), ("cluster", Cluster), ("transactionalId", TransactionalId)];
    let resource = user.choice(&of("resource/type"), &kinds)?.ok_or_else(|| missing(&of("resource/type")))?;
    let (operations, host) =
        (operations(user, at, resource)?, user.text(&of("host"))?.filter(|host| host != "*"));
    if host.as_ref().is_some_and(|host| host.parse::<IpAddr>().is_err()) {
        user.omit(at, "its host is not an IP address, and so matches no client");
        return Ok(None);
    }
    let permission = user.choice(&of("type"), &[("allow", None), ("deny", Some("Deny"))])?;
    let mut rule = json!({"resource": resource, "operations": operations, "host": host, "type": permission});
    if resource != Cluster {
        let patterns = [("literal", None), ("prefix", Some("Prefixed"))];
        rule["name"] = user.required(&of("resource/name"))?.into();
        rule["patternType"] = json!(user.choice(&of("resource/patternType"), &patterns)?);
    }
    Ok((!operations.is_empty()).then(|| compact(rule)))
}

fn operations(user: &mut Manifest, rule: &str, resource: ResourceType) -> Converted<Vec<Operation>> {
    let mut places = user.items(&format!("{rule}/operations"))?;
    if places.is_empty() {
        places.push(format!("{rule}/operation"));
    }
    let choices: Vec<_> = Operation::VALUES.iter().map(|operation| (operation.name(), *operation)).collect();
    let mut operations = Vec::new();
    for at in places {
        let operation = user.choice(&at, &choices)?.ok_or_else(|| missing(&format!("{rule}/operations")))?;
        if operation != Operation::All && !resource.operations().contains(&operation) {
            user.omit(&at, &format!("{operation} is not an operation on a {resource}"));
        } else if !operations.contains(&operation) {
            operations.push(operation);
        }
    }
    Ok(operations)
}

fn quotas(user: &mut Manifest) -> Value {
    let mut quotas = Value::Null;
    for key in ["producerByteRate", "consumerByteRate", "requestPercentage", "controllerMutationRate"] {
        let at = format!("/spec/quotas/{key}");
        match scalar(&user.take(&at)).and_then(|text| text.parse::<serde_json::Number>().ok()) {
            Some(number) if number.as_f64() > Some(0.0) => quotas[key] = number.into(),
            _ => user.omit(&at, "it must be a number above 0"),
        }
    }
    quotas
}
