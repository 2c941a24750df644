//! The audit log lines and the metrics of authentications.
//!
//! Every failure is logged, within the rate limit of the audit log. Clients reconnect and re-authenticate all the
//! time, so a success is logged at info level only once a minute for each principal and address.

use super::listener::SaslListener;
use ottla_node::authorization::AuditLog;
use ottla_node::metrics::Exposition;
use ottla_node::network::{ConnectionInfo, RepeatLimit};
use ottla_security::sasl::Mechanism;
use ottla_types::security::AUDIT_TARGET;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

/// Longer user names are cut short in the log, because an unauthenticated client chooses them.
pub(super) const USER_BYTES: usize = 200;
const REASON_BYTES: usize = 1000;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum AttemptResult {
    Authenticated,
    Failed,
    Reauthenticated,
    ReauthenticationFailed,
    /// A request arrived after the session had ended.
    Expired,
}

impl AttemptResult {
    const ALL: [Self; 5] = [
        Self::Authenticated,
        Self::Failed,
        Self::Reauthenticated,
        Self::ReauthenticationFailed,
        Self::Expired,
    ];

    fn label(self) -> &'static str {
        match self {
            Self::Authenticated => "success",
            Self::Failed => "failure",
            Self::Reauthenticated => "reauthentication_success",
            Self::ReauthenticationFailed => "reauthentication_failure",
            Self::Expired => "session_expired",
        }
    }
}

/// The counters of one listener. The mechanism is `None` for a failure outside of an exchange.
pub(super) struct AttemptCounters(BTreeMap<(Option<Mechanism>, AttemptResult), AtomicU64>);

impl AttemptCounters {
    pub fn new(mechanisms: impl Iterator<Item = Mechanism>) -> Self {
        let keys =
            mechanisms.flat_map(|mechanism| AttemptResult::ALL.map(|outcome| (Some(mechanism), outcome)));
        Self(keys.chain([(None, AttemptResult::Failed)]).map(|key| (key, AtomicU64::new(0))).collect())
    }
}

/// The subject of an audit line.
pub(super) struct Attempt<'a> {
    pub audit: &'a AuditLog,
    pub listener: &'a SaslListener,
    pub connection: &'a ConnectionInfo,
    pub mechanism: Option<Mechanism>,
}

impl Attempt<'_> {
    pub fn succeeded(&self, outcome: AttemptResult) {
        static LIMIT: RepeatLimit = RepeatLimit::new();
        self.count(outcome);
        let (host, listener, mechanism) =
            (self.connection.peer.ip(), &*self.listener.name, label(self.mechanism));
        let principal = self.connection.principal().as_str();
        if let Some(suppressed) = LIMIT.pass((host, listener, mechanism, principal)) {
            tracing::info!(target: AUDIT_TARGET, principal, %host, listener, mechanism, suppressed, "authenticated");
        } else {
            tracing::debug!(target: AUDIT_TARGET, principal, %host, listener, mechanism, "authenticated");
        }
    }

    /// Records the connection's first failure. `user` defaults to the name that the client has claimed.
    pub fn failed(&self, user: Option<&str>, reason: &str) {
        let is_renewal = self.established_user().is_some();
        let outcome = if is_renewal { AttemptResult::ReauthenticationFailed } else { AttemptResult::Failed };
        self.failed_with(outcome, user, reason);
    }

    pub fn failed_with(&self, outcome: AttemptResult, user: Option<&str>, reason: &str) {
        let established = self.established_user();
        let Some(mut login) = self.connection.login().map(Mutex::lock) else { return };
        if std::mem::replace(&mut login.has_failed, true) {
            return;
        }
        let user = user.or(login.user.as_deref()).or(established);
        self.count(outcome);
        let Some(suppressed) = self.audit.pass_login(self.connection) else { return };
        tracing::info!(
            target: AUDIT_TARGET,
            user = user.map(|user| &user[..user.floor_char_boundary(USER_BYTES)]),
            host = %self.connection.peer.ip(),
            listener = self.listener.name,
            mechanism = label(self.mechanism),
            reason,
            suppressed = (suppressed > 0).then_some(suppressed),
            "authentication failed"
        );
    }

    fn established_user(&self) -> Option<&str> {
        self.connection.session()?.lock().established().map(|_| self.connection.principal().name())
    }

    fn count(&self, outcome: AttemptResult) {
        if let Some(counter) = self.listener.outcomes.0.get(&(self.mechanism, outcome)) {
            counter.fetch_add(1, Relaxed);
        }
    }
}

pub(super) fn certificate_refused(audit: &AuditLog, connection: &ConnectionInfo, reason: &str) {
    let Some(suppressed) = audit.pass_login(connection) else { return };
    tracing::info!(
        target: AUDIT_TARGET,
        host = %connection.peer.ip(),
        listener = &*connection.listener,
        mechanism = "SSL",
        reason = &reason[..reason.floor_char_boundary(REASON_BYTES)],
        suppressed,
        "authentication failed: TLS handshake failed"
    );
}

fn label(mechanism: Option<Mechanism>) -> &'static str {
    mechanism.map_or("none", Mechanism::name)
}

pub(super) fn write_metrics(listeners: &[Arc<SaslListener>], out: &mut Exposition) {
    const AUTHENTICATIONS: &str = "ottla_sasl_authentications_total";
    const JWKS_FAILURES: &str = "ottla_sasl_jwks_refresh_failures_total";
    out.family(AUTHENTICATIONS, "counter", "SASL authentications and expired sessions, by result.");
    for listener in listeners {
        for ((mechanism, outcome), count) in &listener.outcomes.0 {
            let labels = [
                ("listener", &*listener.name),
                ("mechanism", label(*mechanism)),
                ("result", outcome.label()),
            ];
            out.sample(AUTHENTICATIONS, &labels, count.load(Relaxed));
        }
    }
    out.family(JWKS_FAILURES, "counter", "Failed attempts to fetch the signing keys of OAUTHBEARER.");
    for listener in listeners {
        if let Some(jwks) = &listener.jwks {
            out.sample(JWKS_FAILURES, &[("listener", &listener.name)], jwks.failures());
        }
    }
}
