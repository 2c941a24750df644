//! Writes the audit log: authorization decisions, and the changes that clients make.
//!
//! Text that a client chose appears only in fields, which both log formats escape, and is shortened. Decisions
//! are rate limited, because any client can cause them. Changes are never dropped.

use super::{Action, Caller};
use crate::config::BrokerConfig;
use crate::metrics::Metrics;
use crate::network::ConnectionInfo;
use ottla_controller::Changes;
use ottla_metadata::authorizer::Rule;
use ottla_types::security::{AUDIT_TARGET, Principal};
use parking_lot::Mutex;
use prometheus::IntCounter;
use std::hash::{BuildHasher, RandomState};
use std::time::{Duration, Instant};
use tracing::Level;

/// Clients are hashed to this many rate limits, so that one client's flood rarely hides another client.
const RATE_LIMITS: usize = 16;
const NAME_BYTES: usize = 512;
/// A decision counts as one more line for this many bytes that its client chose.
const BYTES_PER_LINE: usize = 256;
const DETAIL_BYTES: usize = 16 << 10;

/// The reason for a check, which determines its log level as in Kafka's `kafka.authorizer.logger`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Intent {
    /// A denial fails the request or a part of it, and is logged at info level.
    Required,
    /// Another permission can stand in for this one, so a denial is logged only at trace level.
    Alternative,
    /// The result only filters a listing or is reported to the client. It is logged at trace level.
    Lookup,
}

/// The writer of the lines with the target [`AUDIT_TARGET`].
#[derive(Debug)]
pub struct AuditLog {
    /// False on an open broker, where every change would be attributed to `User:ANONYMOUS`.
    records_anonymous_changes: bool,
    lines_per_second: u32,
    windows: [[Mutex<Window>; RATE_LIMITS]; 3],
    hasher: RandomState,
    suppressed: IntCounter,
}

/// Each kind of line has its own rate limits, so that it cannot crowd out another.
#[derive(Debug, Clone, Copy)]
enum Kind {
    Verbose,
    Denial,
    Login,
}

/// Counts the lines of one second.
#[derive(Debug, Default)]
struct Window {
    started: Option<Instant>,
    lines: u32,
    suppressed: u64,
}

impl Window {
    /// Returns the number of lines suppressed since the last one, or `None` to suppress this line.
    fn pass(&mut self, now: Instant, limit: u32, weight: u32) -> Option<u64> {
        if self.started.is_none_or(|started| now.duration_since(started) >= Duration::from_secs(1)) {
            (self.started, self.lines) = (Some(now), 0);
        }
        if self.lines >= limit {
            self.suppressed += 1;
            return None;
        }
        self.lines += weight;
        Some(std::mem::take(&mut self.suppressed))
    }
}

fn shorten(text: &str, max_bytes: usize) -> &str {
    &text[..text.floor_char_boundary(max_bytes)]
}

fn weight(caller: Caller<'_>, action: Action<'_>) -> u32 {
    let escaped_bytes = |text| shorten(text, NAME_BYTES).escape_default().count();
    1 + ((escaped_bytes(caller.client_id) + escaped_bytes(action.resource.name)) / BYTES_PER_LINE) as u32
}

/// Writes a line that identifies the caller. `tracing` needs the level as a constant.
macro_rules! audit {
    ($level:expr, $caller:ident, $($rest:tt)*) => {
        tracing::event!(
            target: AUDIT_TARGET,
            $level,
            principal = shorten($caller.connection.principal().as_str(), NAME_BYTES),
            host = %$caller.connection.peer.ip(),
            listener = &*$caller.connection.listener,
            client_id = shorten($caller.client_id, NAME_BYTES),
            api = $caller.api.name(),
            $($rest)*
        )
    };
}

impl AuditLog {
    pub(super) fn new(config: &BrokerConfig, metrics: &Metrics) -> Self {
        let help = "Authorization decisions and failed authentications that the rate limit kept out of the audit log.";
        let suppressed =
            IntCounter::new("ottla_audit_lines_suppressed_total", help).expect("the metric's name is valid");
        metrics.registry().register(Box::new(suppressed.clone())).expect("the metric's name is unique");
        Self {
            records_anonymous_changes: config.authorizer.is_some() || config.audit.file.is_some(),
            lines_per_second: config.audit.lines_per_second,
            windows: Default::default(),
            hasher: RandomState::new(),
            suppressed,
        }
    }

    /// True if allowed operations are logged, so that a cached decision would be missing from the log.
    pub fn records_allowed(&self) -> bool {
        tracing::enabled!(target: AUDIT_TARGET, Level::DEBUG)
    }

    pub fn records_changes_by(&self, principal: &Principal) -> bool {
        self.records_anonymous_changes || principal != Principal::anonymous()
    }

    pub(super) fn decision(&self, caller: Caller<'_>, action: Action<'_>, rule: Rule<'_>) {
        macro_rules! decision {
            ($level:expr) => {
                if tracing::enabled!(target: AUDIT_TARGET, $level)
                    && let kind = if $level == Level::INFO { Kind::Denial } else { Kind::Verbose }
                    && let Some(suppressed) = self.pass(caller.connection, kind, weight(caller, action))
                {
                    audit!(
                        $level,
                        caller,
                        operation = action.operation.name(),
                        resource = shorten(&action.resource.to_string(), NAME_BYTES),
                        rule = shorten(&rule.to_string(), 2 * NAME_BYTES),
                        suppressed = (suppressed > 0).then_some(suppressed),
                        "authorization {}",
                        if rule.allows() { "allowed" } else { "denied" }
                    );
                }
            };
        }
        match (action.intent, rule.allows()) {
            (Intent::Required, false) => decision!(Level::INFO),
            (Intent::Required | Intent::Alternative, true) => decision!(Level::DEBUG),
            (Intent::Alternative, false) | (Intent::Lookup, _) => decision!(Level::TRACE),
        }
    }

    /// Records a change that has taken effect.
    pub fn change(&self, caller: Caller<'_>, action: &'static str, detail: &str) {
        if self.records_changes_by(caller.connection.principal()) {
            audit!(Level::INFO, caller, action, detail = shorten(detail, DETAIL_BYTES), "change applied");
        }
    }

    /// Records changes that may have taken effect, although no result is known. They share one line, because
    /// the controller's limits have not applied to them.
    pub fn unconfirmed_changes(&self, caller: Caller<'_>, changes: &Changes) {
        let (action, items, details) = (changes.action, changes.details.len(), changes.details.join("; "));
        let detail = shorten(&details, DETAIL_BYTES);
        audit!(Level::INFO, caller, action, items, detail, "change requested, outcome unknown");
    }

    /// Returns the number of the client's failed logins that were suppressed since its last line, or `None` to
    /// suppress this one.
    pub fn pass_login(&self, connection: &ConnectionInfo) -> Option<u64> {
        self.pass(connection, Kind::Login, 1)
    }

    fn pass(&self, connection: &ConnectionInfo, kind: Kind, weight: u32) -> Option<u64> {
        if self.lines_per_second == 0 {
            return Some(0);
        }
        let client = self.hasher.hash_one((connection.principal(), connection.peer.ip()));
        let windows = &self.windows[kind as usize];
        let passed =
            windows[client as usize % RATE_LIMITS].lock().pass(Instant::now(), self.lines_per_second, weight);
        if passed.is_none() {
            self.suppressed.inc();
        }
        passed
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_line_of_the_next_second_reports_the_suppressed_ones() {
        let (mut window, start) = (Window::default(), Instant::now());
        assert_eq!([(); 5].map(|()| window.pass(start, 2, 1)), [Some(0), Some(0), None, None, None]);
        let later = start + Duration::from_secs(1);
        assert_eq!([(); 3].map(|()| window.pass(later, 2, 1)), [Some(3), Some(0), None]);
    }
}
