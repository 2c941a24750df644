//! Finds the reasons why clients cannot connect to a listener although its brokers run.

use super::{Plan, Step};
use crate::cluster::{ListenerCheck, ListenerType};
use crate::listeners::{ListenerAddresses, RouteState, SecretMount};
use crate::names;
use crate::observed::Observed;
use crate::status::RefusalReason;
use kube::ResourceExt;
use std::collections::BTreeMap;

/// A fault of one listener.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ListenerFault {
    pub listener: String,
    /// The first broker that is affected, or `None` if the whole listener is.
    pub broker: Option<i32>,
    /// The reason of the condition `Stalled`, or `None` while another controller has yet to act.
    pub reason: Option<RefusalReason>,
    /// The cause, followed by its remedy.
    cause: String,
}

impl ListenerFault {
    fn new(
        client: &ListenerAddresses,
        broker: Option<i32>,
        reason: Option<RefusalReason>,
        cause: String,
    ) -> Self {
        Self { listener: client.listener.name.clone(), broker, reason, cause }
    }

    #[must_use]
    pub fn message(&self) -> String {
        format!("listener {}: {}", self.listener, self.cause)
    }

    pub(super) fn is_in_certificate_of(&self, listener: &str) -> bool {
        self.listener == listener && self.reason == Some(RefusalReason::InvalidCertificate)
    }
}

pub(super) fn find(observed: &Observed<'_>, plan: &Plan) -> Vec<ListenerFault> {
    if observed.cluster.spec.hibernate {
        return Vec::new();
    }
    let each = plan.listeners.clients.iter().flat_map(|client| {
        [
            certificate(observed, plan, client),
            trust_store(observed, client),
            revocation_lists(observed, client),
            route(observed, client),
        ]
    });
    each.flatten().chain(shared_address(observed, plan)).collect()
}

fn certificate(observed: &Observed<'_>, plan: &Plan, client: &ListenerAddresses) -> Option<ListenerFault> {
    let (view, listener) = (observed.certificates.as_ref()?, &client.listener);
    let mount = SecretMount::keystore(observed.cluster, listener)?;
    let secret = view.mounted.get(&mount.secret).filter(|secret| secret.identity.is_some())?;
    let is_renewal = |step: &Step| matches!(step, Step::AdvanceCa(_) | Step::IssueBrokerCertificate { .. });
    let remedy = if listener.certificate_secret_name.is_some() {
        "correct the Secret"
    } else if mount.secret != names::broker_tls(&observed.cluster.name_any()) {
        "check the Certificate and its issuer"
    } else if plan.steps.iter().any(is_renewal) {
        return None;
    } else {
        "check the cluster CA, and that spec.paused is not set"
    };
    let fault = |broker, cause: String| {
        let cause = format!("Secret {}: {cause}; {remedy}", mount.secret);
        ListenerFault::new(client, broker, Some(RefusalReason::InvalidCertificate), cause)
    };
    match secret.server(observed.now) {
        Err(cause) => Some(fault(None, cause)),
        // Names that a managed certificate lacks are being added.
        Ok(_) if listener.certificate_secret_name.is_none() => None,
        Ok(_) if listener.skip_checks.contains(&ListenerCheck::CertificateNames) => None,
        Ok(server) => client.endpoints(observed).into_iter().find_map(|(broker, host, _)| {
            Some(fault(broker, server.verify(Some(host), observed.now).err()?))
        }),
    }
}

/// Checks the CAs with which brokers verify client certificates or the identity provider.
fn trust_store(observed: &Observed<'_>, client: &ListenerAddresses) -> Option<ListenerFault> {
    let authentication = &client.listener.authentication;
    let name = authentication
        .ca_secret_name
        .as_ref()
        .or_else(|| authentication.oauth.as_ref()?.ca_secret_name.as_ref())?;
    let secret = observed.certificates.as_ref()?.mounted.get(name).filter(|it| !it.ca_pem.is_empty())?;
    let cause = format!("Secret {name}: {}; correct the Secret", secret.check_trusted(observed.now).err()?);
    Some(ListenerFault::new(client, None, Some(RefusalReason::InvalidCertificate), cause))
}

fn revocation_lists(observed: &Observed<'_>, client: &ListenerAddresses) -> Option<ListenerFault> {
    let authentication = &client.listener.authentication;
    let name = authentication.crl_secret_name.as_ref()?;
    let fault =
        |cause| Some(ListenerFault::new(client, None, Some(RefusalReason::InvalidCertificate), cause));
    let view = observed.certificates.as_ref()?;
    let secret = view.mounted.get(name).filter(|secret| !secret.revocation_lists.is_empty())?;
    let trusted = match &authentication.ca_secret_name {
        Some(ca) => &view.mounted.get(ca)?.ca_pem,
        None => &view.of_brokers(observed.cluster)?.0.clients_ca_pem,
    };
    fault(format!("Secret {name}: {}; correct the Secret", secret.check_revocation_lists(trusted).err()?))
}

/// Checks the way from outside to the bootstrap Service and to each running broker.
fn route(observed: &Observed<'_>, client: &ListenerAddresses) -> Option<ListenerFault> {
    let listener = &client.listener;
    if !observed.pods.values().any(|pod| pod.is_ready)
        || listener.skip_checks.contains(&ListenerCheck::RouteStatus)
    {
        return None;
    }
    let fault = |broker: Option<i32>| {
        let name = names::listener_service(&observed.cluster.name_any(), &listener.name, broker);
        let service = observed.services.get(&name).cloned().unwrap_or_default();
        let has_address = broker.map_or(client.bootstrap.is_some(), |id| client.brokers.contains_key(&id));
        let (reason, cause) = match (listener.kind, service.route) {
            (ListenerType::TlsRoute, RouteState::Refused(cause)) => {
                let remedy = "check parentRefs, and the Gateway's allowedRoutes, hostname and TLS mode";
                (Some(RefusalReason::RouteRefused), format!("TLSRoute {name}: {cause}; {remedy}"))
            }
            (ListenerType::TlsRoute, RouteState::Pending) => {
                (None, format!("TLSRoute {name} is not accepted yet; check that each of parentRefs exists"))
            }
            (ListenerType::Route, RouteState::Refused(cause)) => {
                (Some(RefusalReason::RouteRefused), format!("Route {name}: {cause}; check its host"))
            }
            (ListenerType::Route, RouteState::Pending) => {
                (None, format!("Route {name} is not admitted yet; check the router"))
            }
            (ListenerType::Ingress, RouteState::Pending) => (
                None,
                format!("Ingress {name} has no address yet; check className and the ingress controller"),
            ),
            _ if !has_address => (None, format!("Service {name} has no address yet; check its Events")),
            _ => return None,
        };
        Some(ListenerFault::new(client, broker, reason, cause))
    };
    // A Gateway may refuse a route while its Service has no endpoint.
    let running = observed
        .members()
        .wanted()
        .filter(|member| member.pod.is_some_and(|pod| pod.is_running && !pod.is_terminating));
    let needed = running
        .filter(|member| !observed.cluster.spec.is_controller_only(member.id))
        .map(|member| Some(member.id));
    std::iter::once(None).chain(needed).filter_map(fault).min_by_key(|fault| fault.reason.is_none())
}

/// Validation sees only the addresses in the spec. Those of nodes and load balancers can coincide too.
fn shared_address(observed: &Observed<'_>, plan: &Plan) -> Option<ListenerFault> {
    let mut users = BTreeMap::new();
    for client in &plan.listeners.clients {
        for (broker, host, port) in client.endpoints(observed) {
            let Some(id) = broker else { continue };
            if let Some((other, of)) = users.insert((host, port), (id, &client.listener.name)) {
                let cause = format!(
                    "broker {id} advertises {host}:{port}, as does broker {other} on listener {of}; give \
                     each its own advertisedHost or advertisedPort"
                );
                return Some(ListenerFault::new(client, broker, Some(RefusalReason::SharedAddress), cause));
            }
        }
    }
    None
}
