//! Plans the creation and renewal of certificates, none of which restarts a broker.
//!
//! The brokers' certificate is issued again whenever the CAs that they trust change. A broker that presents
//! it has therefore loaded the current CAs, and a CA replacement takes its next step only when all brokers
//! do.

use super::{Operation, OperationKind, Plan, Step, WaitReason};
use crate::certificates::{Authority, CaKind, CertificatesView};
use crate::cluster::TlsMode;
use crate::listeners::{self, ListenerAddresses, MountedContent, SecretMount};
use crate::observed::Observed;
use crate::status::RefusalReason;
use crate::{names, objects};
use kube::ResourceExt;
use std::collections::{BTreeMap, BTreeSet};

/// Keeps the CAs and the brokers' certificate valid. An invalid spec does not stop this, because the running
/// brokers depend on it.
pub(super) fn renew(observed: &Observed<'_>, plan: &mut Plan) {
    let (cluster, now) = (observed.cluster, observed.now);
    let Some(view) = &observed.certificates else { return };
    let current = view.of_brokers(cluster);
    let present: Option<BTreeSet<String>> = current.map(|(_, leaf)| leaf.names.iter().cloned().collect());
    let hosts = match &present {
        _ if plan.invalid.is_empty() => {
            let mut hosts = required_names(observed, plan, &names::broker_tls(&cluster.name_any()));
            hosts.extend(listeners::internal_names(cluster));
            hosts
        }
        Some(present) => present.clone(),
        None => return,
    };
    let lifetime = cluster.spec.tls.clone().unwrap_or_default().certificate_validity_seconds;
    let is_current = current.zip(view.cluster_ca.as_ref().zip(view.clients_ca.as_ref())).is_some_and(
        |((secret, _), (cluster_ca, clients_ca))| {
            secret.ca_pem == cluster_ca.bundle()
                && secret.clients_ca_pem == clients_ca.bundle()
                && secret.has_matching_key()
                && !cluster_ca.needs_renewal(secret.certificate_pem.as_bytes(), lifetime, now)
        },
    );
    let mut members = observed.members().all().filter(|member| member.is_in_set || member.pod.is_some());
    let is_loaded = is_current && members.all(|member| has_loaded(observed, view, member.id));
    let due = CaKind::ALL.into_iter().filter(|kind| view.can_advance(cluster, *kind, is_loaded, now));
    let mut steps: Vec<Step> = due.map(Step::AdvanceCa).collect();
    if steps.is_empty() {
        steps.extend(view.misowned.iter().copied().map(Step::SetCaOwner));
        let has_cas = view.cluster_ca.is_some() && view.clients_ca.is_some();
        if has_cas && (!is_current || present.as_ref() != Some(&hosts)) {
            steps.push(Step::IssueBrokerCertificate { hosts });
        }
    }
    let problems = CaKind::ALL.into_iter().filter_map(|kind| view.provided_problem(cluster, kind, now));
    plan.refusals.extend(problems.map(|problem| RefusalReason::InvalidCertificate.with(problem)));
    plan.steps.extend(steps);
    refresh_volumes(observed, view, plan);
}

pub(super) fn report_losses(observed: &Observed<'_>, plan: &mut Plan) {
    let Some(view) = &observed.certificates else { return };
    let losses = CaKind::ALL.into_iter().filter_map(|kind| view.loss(observed.cluster, kind, observed.now));
    plan.refusals.extend(losses.map(|loss| RefusalReason::CaLost.with(loss)));
}

/// Plans the objects for clients and cert-manager. Returns what new pods would be missing, if anything.
pub(super) fn provide(observed: &Observed<'_>, plan: &mut Plan) -> Option<String> {
    let cluster = observed.cluster;
    let mounts = &plan.config.secrets;
    let Some(view) = &observed.certificates else {
        return (!mounts.is_empty()).then(|| "the certificates cannot be read".to_owned());
    };
    let requested = names::listener_tls(&cluster.name_any());
    if let Some(issuer) = cluster.spec.tls.as_ref().and_then(|tls| tls.issuer_ref.as_ref())
        && mounts.iter().any(|mount| mount.secret == requested)
    {
        let hosts = required_names(observed, plan, &requested);
        plan.certificate =
            (!hosts.is_empty()).then(|| objects::listener_certificate(cluster, issuer, &hosts));
    }
    plan.ca_bundle = Some(client_bundles(observed, view, plan));
    mounts.iter().find_map(|mount| missing(observed, view, plan, mount))
}

/// Reports the ready brokers that still present a previous certificate.
pub(super) fn await_reload(observed: &Observed<'_>, plan: &mut Plan) {
    let Some(view) = &observed.certificates else { return };
    let behind: Vec<_> =
        view.presented.iter().filter(|(broker, _)| !has_loaded(observed, view, **broker)).collect();
    let Some(&(&broker, presented)) = behind.first() else { return };
    let cause = presented.as_ref().err().map(|error| format!(": {error}")).unwrap_or_default();
    let message = format!("broker {broker} has not loaded the current certificates yet{cause}");
    let wait = Some(WaitReason::CertificateReload);
    plan.report(Operation::new(OperationKind::CertificateRenewal, Some(broker), wait, message, behind.len()));
}

fn has_loaded(observed: &Observed<'_>, view: &CertificatesView, broker: i32) -> bool {
    let presented = view.presented.get(&broker).and_then(|presented| presented.as_ref().ok());
    view.of_brokers(observed.cluster).is_some_and(|(_, leaf)| presented == Some(&leaf.fingerprint))
}

/// The names of the listeners and the web ports that present the certificate in `secret`.
fn required_names(observed: &Observed<'_>, plan: &Plan, secret: &str) -> BTreeSet<String> {
    let uses = |client: &&ListenerAddresses| {
        client.listener.certificate_secret_name.is_none()
            && SecretMount::keystore(observed.cluster, &client.listener)
                .is_some_and(|mount| mount.secret == secret)
    };
    let clients = plan.listeners.clients.iter().filter(uses);
    let mut hosts: BTreeSet<String> = clients.flat_map(|client| client.certificate_names(observed)).collect();
    if secret == names::broker_tls(&observed.cluster.name_any()) {
        let ports = observed.cluster.spec.web_ports().filter(|port| port.uses_tls);
        hosts.extend(ports.flat_map(|port| listeners::web::hosts(observed.cluster, port)));
    }
    // Brokers advertise their previous addresses until they restart, and a pod usually returns to its node.
    let is_placed = |broker| observed.pods.get(&broker).is_some_and(|pod| pod.node_ip.is_some());
    let is_changing = !plan.restarts.is_empty()
        || !plan.listeners.brokers.iter().copied().all(is_placed)
        || plan.listeners.pending(&observed.cluster.name_any()).is_some();
    if is_changing {
        let present =
            observed.certificates.as_ref().and_then(|view| view.mounted.get(secret)?.certificate.as_ref());
        hosts.extend(present.into_iter().flat_map(|leaf| leaf.names.clone()));
    }
    hosts
}

fn missing(
    observed: &Observed<'_>,
    view: &CertificatesView,
    plan: &Plan,
    mount: &SecretMount,
) -> Option<String> {
    let (name, secret) = (&mount.secret, view.mounted.get(&mount.secret));
    if let Some(key) = mount.only_key() {
        let is_empty = secret.is_none_or(|secret| match mount.content {
            MountedContent::RevocationLists => secret.revocation_lists.is_empty(),
            MountedContent::Keys | MountedContent::Ca => secret.ca_pem.is_empty(),
        });
        return is_empty.then(|| format!("waiting for {key} in Secret {name}"));
    }
    let Some(leaf) = secret.and_then(|secret| secret.certificate.as_ref()) else {
        return Some(format!("waiting for tls.crt and tls.key in Secret {name}"));
    };
    let host = required_names(observed, plan, name).into_iter().find(|host| !leaf.names.contains(host))?;
    Some(format!("waiting for a certificate for {host} in Secret {name}"))
}

/// The CAs of the certificate that each listener and web port with TLS presents, by the listener's name.
fn client_bundles(observed: &Observed<'_>, view: &CertificatesView, plan: &Plan) -> BTreeMap<String, String> {
    let cluster = observed.cluster;
    let bundle = |(listener, name): (&str, String)| {
        let is_own = name == names::broker_tls(&cluster.name_any());
        let is_refused =
            !is_own && plan.listener_faults.iter().any(|fault| fault.is_in_certificate_of(listener));
        let Some(secret) = view.mounted.get(&name).filter(|it| it.certificate.is_some() && !is_refused)
        else {
            // The brokers may still present their previous certificate, whose CA clients must not lose.
            let published = objects::listener_bundle(&view.published, listener).unwrap_or_default();
            return (listener.to_owned(), published.to_owned());
        };
        let ca = view.cluster_ca.as_ref().filter(|_| is_own);
        let (own, issuers) = (secret.ca_pem.trim(), ca.map(Authority::issuers).unwrap_or_default());
        (listener.to_owned(), if own.is_empty() { issuers } else { format!("{own}\n{issuers}") })
    };
    let listeners = cluster.spec.client_listeners().iter();
    let listeners =
        listeners.filter_map(|it| Some((it.name.as_str(), SecretMount::keystore(cluster, it)?.secret)));
    let ports = cluster.spec.web_ports().filter(|port| port.uses_tls);
    listeners
        .chain(ports.map(|port| (port.name, names::broker_tls(&cluster.name_any()))))
        .map(bundle)
        .collect()
}

/// The kubelet updates a volume when its pod changes, and otherwise only about once a minute.
fn refresh_volumes(observed: &Observed<'_>, view: &CertificatesView, plan: &mut Plan) {
    let contents = view.mounted.values().flat_map(|secret| {
        [secret.certificate_pem.as_bytes(), secret.ca_pem.as_bytes(), &secret.revocation_lists]
    });
    let hash = objects::stable_hash(&contents.collect::<Vec<_>>().concat());
    for pod in observed.pods.values().filter(|pod| pod.inter_broker.mode != TlsMode::Disabled) {
        if pod.is_running && !pod.is_terminating && pod.certificates_hash.as_ref() != Some(&hash) {
            plan.steps.push(Step::RefreshVolumes { pod: pod.name.clone(), hash: hash.clone() });
        }
    }
}
