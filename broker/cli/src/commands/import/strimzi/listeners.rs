//! Converts the listeners of a Kafka. One whose login cannot be converted is left out instead of opened.

use ottla_strimzi::manifest::{Converted, Manifest, compact, missing};
use serde_json::{Value, json};

/// Only an open, internal listener can share this port with the brokers.
const BROKER_PORT: i64 = 9092;
const HTTP_PORT: i64 = 9644;

/// Metadata in the templates of a Kafka or its pools, which may be what keeps an address private.
pub(super) struct Templates {
    pub annotate_services: bool,
    pub mark_routes: bool,
}

pub(super) fn convert(kafka: &mut Manifest, templates: &Templates) -> Converted<Vec<Value>> {
    let mut listeners = Vec::new();
    for at in kafka.items("/spec/kafka/listeners")? {
        listeners.extend(listener(kafka, &at, templates)?);
    }
    if listeners.is_empty() {
        return Err(
            "no listener can be converted; add one with the authentication tls or scram-sha-512".to_owned()
        );
    }
    let taken: Vec<_> = listeners.iter().filter_map(|listener| listener["port"].as_i64()).collect();
    let free = (BROKER_PORT + 1..HTTP_PORT).filter(|port| !taken.contains(port));
    for (listener, port) in listeners.iter_mut().filter(|listener| has_reserved_port(listener)).zip(free) {
        kafka.note(format!(
            "listener {} moves from the reserved port {} to {port}",
            listener["name"], listener["port"]
        ));
        listener["port"] = port.into();
    }
    for listener in listeners.iter_mut().filter(|it| it["name"] == "plaintext" && it["port"] != BROKER_PORT) {
        kafka.note("listener \"plaintext\" is renamed to \"cleartext\", because that name is reserved");
        listener["name"] = "cleartext".into();
    }
    Ok(listeners)
}

fn has_reserved_port(listener: &Value) -> bool {
    let is_open = listener["type"] == "Internal"
        && listener["tls"] == false
        && listener["authentication"]["type"] == "none";
    listener["port"] == HTTP_PORT || listener["port"] == BROKER_PORT && !is_open
}

fn listener(kafka: &mut Manifest, at: &str, templates: &Templates) -> Converted<Option<Value>> {
    let of = |field: &str| format!("{at}/{field}");
    let Some(authentication) = authentication(kafka, &of("authentication"))? else {
        kafka.omit(at, "its authentication has no automatic equivalent; see docs/kubernetes/listeners.md");
        return Ok(None);
    };
    let kind = kind(kafka, at, templates)?;
    let mut listener = json!({
        "name": kafka.required(&of("name"))?,
        "port": kafka.integer(&of("port"), 1024..=65_535)?.ok_or_else(|| missing(&of("port")))?,
        "type": kind,
        "tls": kafka.flag(&of("tls"))?.ok_or_else(|| missing(&of("tls")))?,
        "authentication": authentication,
        "networkPolicyPeers": kafka.take(&of("networkPolicyPeers")),
    });
    let names_sources = listener["networkPolicyPeers"].as_array().is_some_and(|peers| !peers.is_empty());
    if authentication["type"] == "none" && !names_sources {
        kafka.note(format!(
            "listener {} has no login and admits every source, as with Strimzi; narrow its networkPolicyPeers",
            listener["name"]
        ));
        listener["networkPolicyPeers"] = json!([{"namespaceSelector": {}}, {"ipBlock": {"cidr": "0.0.0.0/0"}}, {"ipBlock": {"cidr": "::/0"}}]);
    }
    if matches!(kind, "NodePort" | "LoadBalancer") {
        listener["externalTrafficPolicy"] = kafka.text(&of("configuration/externalTrafficPolicy"))?.into();
    }
    if kind == "LoadBalancer" {
        listener["className"] = kafka.text(&of("configuration/class"))?.into();
        listener["loadBalancerSourceRanges"] = kafka.take(&of("configuration/loadBalancerSourceRanges"));
    }
    for field in ["bootstrap", "brokers", "hostTemplate", "advertisedHostTemplate"] {
        kafka.omit(&of(&format!("configuration/{field}")), "the running cluster still uses its addresses");
    }
    kafka.omit(
        &of("configuration/brokerCertChainAndKey"),
        "set certificateSecretName to a certificate for the new addresses",
    );
    Ok(Some(compact(listener)))
}

fn kind(kafka: &mut Manifest, listener: &str, templates: &Templates) -> Converted<&'static str> {
    let at = format!("{listener}/type");
    let configuration = kafka.peek(listener)["configuration"].to_string().to_lowercase();
    let is_annotated = configuration.contains("annotations");
    let why = match kafka.required(&at)?.as_str() {
        "internal" => return Ok("Internal"),
        "nodeport" => return Ok("NodePort"),
        "loadbalancer" if !is_annotated && !templates.annotate_services => return Ok("LoadBalancer"),
        "loadbalancer" => "without its annotations, a LoadBalancer could be public",
        "route" if !is_annotated && !configuration.contains("labels") && !templates.mark_routes => {
            return Ok("Route");
        }
        "route" => "without its labels and annotations, a Route could be public",
        "ingress" | "tlsroute" => "an Ingress or TLSRoute needs new host names",
        _ => "Ottla has no such type",
    };
    kafka.omit(&at, &format!("{why}, so the listener is Internal"));
    Ok("Internal")
}

/// Returns `None` if there is no equivalent.
fn authentication(kafka: &mut Manifest, at: &str) -> Converted<Option<Value>> {
    if kafka.peek(at).is_null() {
        return Ok(Some(json!({"type": "none"})));
    }
    Ok(match kafka.required(&format!("{at}/type"))?.as_str() {
        "scram-sha-512" => Some(json!({"type": "scram"})),
        "tls" => Some(json!({"type": "tls"})),
        _ => None,
    })
}
