//! Moves the inter-broker listener from plaintext to mutual TLS, one rolling restart per mode.
//!
//! The mode is read from the pods and their template, so it survives the loss of the status. A mode that
//! depends on the other brokers waits until all are ready in the previous one. Once brokers connect with
//! TLS, they never return to plaintext.

use crate::cluster::{ClusterSpec, Listener, TlsMode};
use crate::observed::Observed;

/// Name of the inter-broker listener in a cluster that was created with plaintext clients on its port.
const SHARED_NAME: &str = "PLAINTEXT";
/// Name of the inter-broker listener otherwise. The name of a client listener cannot contain an underscore.
const DEDICATED_NAME: &str = "INTER_BROKER";
const MODES: [TlsMode; 4] = [TlsMode::Disabled, TlsMode::Allow, TlsMode::Prefer, TlsMode::Require];

/// The inter-broker listener of a pod.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct InterBroker {
    /// Brokers find each other by this name, so it cannot change while any of them runs.
    pub name: &'static str,
    pub mode: TlsMode,
}

impl Default for InterBroker {
    fn default() -> Self {
        Self { name: SHARED_NAME, mode: TlsMode::Disabled }
    }
}

impl InterBroker {
    /// The value of the annotation [`crate::names::INTER_BROKER`], which plaintext pods do not have.
    #[must_use]
    pub fn annotation(self) -> Option<String> {
        (self.mode != TlsMode::Disabled).then(|| format!("{}:{}", self.name, self.mode.as_str()))
    }

    #[must_use]
    pub fn from_annotation(annotation: Option<&str>) -> Self {
        let names = [SHARED_NAME, DEDICATED_NAME].into_iter();
        let mut all = names.flat_map(|name| MODES.map(|mode| Self { name, mode }));
        all.find(|one| one.annotation().as_deref() == annotation).unwrap_or_default()
    }

    /// The listener that the pod template should have now.
    pub(super) fn next(observed: &Observed<'_>) -> Self {
        let spec = &observed.cluster.spec;
        let Some(current) = existing(observed).max_by_key(|one| one.mode) else {
            let mode = TlsMode::Disabled.target(spec);
            return Self { name: if mode == TlsMode::Require { DEDICATED_NAME } else { SHARED_NAME }, mode };
        };
        let target = current.mode.target(spec);
        let replicas = |pool| observed.sets.get(&pool).map_or(spec.replicas_of(pool), |set| set.replicas);
        let mut expected = spec.pool_ids().flat_map(|pool| pool.ids(replicas(pool)));
        let has_reached = observed.pods.values().all(|pod| pod.is_ready && pod.inter_broker == current)
            && expected.all(|broker| observed.pods.contains_key(&broker));
        let mode = match current.mode {
            // A target is at most one mode back, and accepting plaintext again cannot disconnect a broker.
            mode if target <= mode => target,
            _ if has_reached && observed.pods.is_empty() => target,
            // Nor can accepting TLS in addition.
            TlsMode::Disabled => TlsMode::Allow,
            _ if !has_reached => current.mode,
            mode => MODES.into_iter().find(|next| *next > mode).unwrap_or(mode),
        };
        Self { mode, ..current }
    }
}

impl TlsMode {
    /// The value of `ottla.inter.broker.tls.mode`.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Disabled => "disabled",
            Self::Allow => "allow",
            Self::Prefer => "prefer",
            Self::Require => "require",
        }
    }

    /// The mode in which a cluster that is in this mode ends up.
    #[must_use]
    pub fn target(self, spec: &ClusterSpec) -> Self {
        if self <= Self::Allow && !spec.is_secured() {
            // A web port needs only the certificate, and this mode can be left again.
            if spec.needs_certificates() { Self::Allow } else { Self::Disabled }
        } else if spec.client_listeners().iter().any(Listener::shares_inter_broker_port) {
            Self::Prefer
        } else {
            Self::Require
        }
    }
}

/// The lowest mode in which a broker runs or could start.
pub(super) fn lowest_mode(observed: &Observed<'_>) -> Option<TlsMode> {
    existing(observed).map(|one| one.mode).min()
}

fn existing<'a>(observed: &'a Observed<'_>) -> impl Iterator<Item = InterBroker> + 'a {
    let pods = observed.pods.values().map(|pod| pod.inter_broker);
    pods.chain(observed.sets.values().map(|set| set.inter_broker))
}
