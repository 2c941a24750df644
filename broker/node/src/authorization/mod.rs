//! Applies the [`Authorizer`] to the requests of a connection, and records its decisions.
//!
//! Without an authorizer every check is a single comparison, and nothing is counted.

mod audit;

pub use audit::{AuditLog, Intent};

use crate::config::BrokerConfig;
use crate::metrics::Metrics;
use crate::network::ConnectionInfo;
use ottla_metadata::Acls;
use ottla_metadata::authorizer::{Authorizer, Requester, Rule};
use ottla_protocol::ApiKey;
use ottla_types::acl::{Acl, Operation, Resource, ResourceType, WILDCARD};
use ottla_types::broker_key;
use prometheus::{IntCounterVec, Opts};
use std::sync::Arc;

/// The sender of a request.
#[derive(Debug, Clone, Copy)]
pub struct Caller<'a> {
    pub connection: &'a ConnectionInfo,
    pub api: ApiKey,
    pub client_id: &'a str,
}

impl<'a> Caller<'a> {
    fn requester(self) -> Requester<'a> {
        Requester { principal: self.connection.principal(), host: self.connection.peer.ip() }
    }
}

/// An operation on a resource, and the reason for checking it.
#[derive(Debug, Clone, Copy)]
pub struct Action<'a> {
    pub operation: Operation,
    pub resource: Resource<'a>,
    pub intent: Intent,
}

/// The broker's authorizer, if it has one, and its audit log.
#[derive(Debug)]
pub struct Authorization {
    authorizer: Option<Authorizer>,
    pub audit: AuditLog,
    denials: IntCounterVec,
}

impl Authorization {
    /// Registers the metrics of authorization and of the audit log.
    pub fn new(config: &BrokerConfig, metrics: &Metrics) -> Arc<Self> {
        if config.authorizer.is_none()
            && !config.settings.get::<String>(broker_key!("super.users")).is_empty()
        {
            tracing::warn!(
                "super.users is set, but every request is allowed because authorizer.class.name is not"
            );
        }
        let help = "Operations that the authorizer denied.";
        let denials = IntCounterVec::new(
            Opts::new("ottla_authorization_denials_total", help),
            &["resource_type", "operation"],
        );
        let denials = denials.expect("the metric's name and labels are valid");
        metrics.registry().register(Box::new(denials.clone())).expect("the metric's name is unique");
        Arc::new(Self {
            authorizer: config.authorizer.clone(),
            audit: AuditLog::new(config, metrics),
            denials,
        })
    }

    pub fn is_enabled(&self) -> bool {
        self.authorizer.is_some()
    }

    /// Decides and records an action. `acls` is `None` until the broker has caught up with the metadata.
    pub fn allows(&self, acls: Option<&Acls>, caller: Caller<'_>, action: Action<'_>) -> bool {
        self.authorizer.as_ref().is_none_or(|authorizer| {
            let rule = authorizer.authorize(acls, caller.requester(), action.operation, action.resource);
            self.record(caller, action, rule)
        })
    }

    /// Decides and records whether `operation` is allowed on at least one topic.
    pub fn allows_any_topic(&self, acls: &Acls, caller: Caller<'_>, operation: Operation) -> bool {
        self.authorizer.as_ref().is_none_or(|authorizer| {
            let rule = authorizer.authorize_any(acls, caller.requester(), operation, ResourceType::Topic);
            let action =
                Action { operation, resource: Resource::topic(WILDCARD), intent: Intent::Alternative };
            self.record(caller, action, rule)
        })
    }

    fn record(&self, caller: Caller<'_>, action: Action<'_>, rule: Rule<'_>) -> bool {
        if !rule.allows() && action.intent == Intent::Required {
            self.denials
                .with_label_values(&[action.resource.resource_type.name(), action.operation.name()])
                .inc();
        }
        self.audit.decision(caller, action, rule);
        rule.allows()
    }
}

/// Names the ACLs that match no client.
pub fn warn_of_idle_acls(acls: &Acls) {
    const LOGGED_ACLS: usize = 100;
    for acl in acls.ineffective().iter().take(LOGGED_ACLS) {
        warn_of_ineffective_acl(acl);
    }
}

pub fn warn_of_ineffective_acl(acl: &Acl) {
    tracing::warn!(
        acl = acl.to_string(),
        "an ACL has no effect, because its host is no IP address or network"
    );
}
