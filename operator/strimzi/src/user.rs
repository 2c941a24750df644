//! Converts a KafkaUser to the spec of a User with the same principal and credentials.

use super::foreign_label;
use crate::manifest::{Converted, Manifest, compact, missing, scalar};
use ottla_types::acl::{Operation, ResourceType};
use serde_json::{Value, json};
use std::net::IpAddr;

/// The length of `spec.acls` that the CRD allows.
const MAX_RULES: usize = 200;

pub fn convert(user: &mut Manifest) -> Converted<Value> {
    let authentication = authentication(user)?;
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
        "secretTemplate": compact(template),
    }))
}

fn authentication(user: &mut Manifest) -> Converted<Value> {
    if user.peek("/spec/authentication").is_null() {
        return Ok(Value::Null);
    }
    let method = user.required("/spec/authentication/type")?;
    let source = "/spec/authentication/password/valueFrom/secretKeyRef";
    match method.as_str() {
        "scram-sha-512" if !user.peek(source).is_null() => {
            let name = user.required(&format!("{source}/name"))?;
            let key = user.required(&format!("{source}/key"))?;
            Ok(json!({"type": method, "passwordFrom": {"name": name, "key": key}}))
        }
        "scram-sha-512" | "tls" | "tls-external" => Ok(json!({"type": method})),
        _ => Err("spec.authentication.type must be one of tls, tls-external, scram-sha-512".to_owned()),
    }
}

/// The name of the Secret that Strimzi has created for a user, or would create.
pub fn secret_name(user: &Manifest, prefix: &str) -> String {
    user.peek("/status/secret").as_str().map_or(format!("{prefix}{}", user.name()), str::to_owned)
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
    // Only newer versions of Kafka match networks, so a rule for one is kept where that allows less.
    let denies_network = |host: &str| host.contains('/') && user.peek(&of("type")) == "deny";
    if host.as_ref().is_some_and(|host| host.parse::<IpAddr>().is_err() && !denies_network(host)) {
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
