//! Plans the objects of the listeners, and holds new pods back until they would find everything they need.

use super::{Operation, OperationKind, Plan, Step, WaitReason, certificates};
use crate::objects::ExternalObjects;
use crate::observed::Observed;
use crate::status::RefusalReason;
use kube::ResourceExt;

pub(super) fn plan(observed: &Observed<'_>, plan: &mut Plan) {
    let cluster = observed.cluster;
    plan.external = ExternalObjects::new(cluster, &plan.listeners.brokers, &observed.services);
    for (name, service) in &observed.services {
        if !plan.external.needs(name, service) {
            plan.steps.push(Step::DeleteService { name: name.clone(), uid: service.uid.clone() });
        }
    }
    // A Service whose type changes is deleted now, and created again by the next reconciliation.
    let is_free =
        |name: &String, kind| observed.services.get(name).is_none_or(|service| service.kind == kind);
    plan.external
        .services
        .retain(|service| is_free(&service.name_any(), crate::objects::listener_type(service)));
    let certificate =
        certificates::provide(observed, plan).map(|message| (WaitReason::CertificatePending, message));
    let address =
        plan.listeners.pending(&cluster.name_any()).map(|message| (WaitReason::AddressPending, message));
    let refused =
        plan.listener_faults.iter().find(|fault| fault.reason == Some(RefusalReason::InvalidCertificate));
    let refused = refused.map(|fault| (WaitReason::CertificatePending, fault.message()));
    let Some((wait, message)) = address.or(certificate).or(refused) else { return };
    plan.holds_pods = true;
    if !cluster.spec.hibernate {
        plan.report(Operation::new(OperationKind::ListenerSetup, None, Some(wait), message, 0));
    }
}

/// Routes hold no pod back, because a proxy may refuse a route until its backend runs.
pub(super) fn await_routes(plan: &mut Plan) {
    if let Some(pending) = plan.listener_faults.iter().find(|fault| fault.reason.is_none()) {
        let wait = Some(WaitReason::AddressPending);
        plan.report(Operation::new(OperationKind::ListenerSetup, pending.broker, wait, pending.message(), 0));
    }
}

/// Keeps the rollout in progress between the rolling restarts that enable TLS between the brokers.
pub(super) fn await_tls_mode(observed: &Observed<'_>, plan: &mut Plan) {
    let mode = plan.listeners.inter_broker.mode;
    let target = mode.target(&observed.cluster.spec);
    if mode != target && !observed.cluster.spec.hibernate {
        let message =
            format!("all brokers must be ready before inter-broker TLS can change to {}", target.as_str());
        plan.report(Operation::new(OperationKind::Roll, None, Some(WaitReason::BrokerNotBack), message, 0));
    }
}
