//! Ends a broker's session early after its connection broke.
//!
//! A break alone proves little: a firewall or a proxy may have caused it, and a distant broker needs many round
//! trips to authenticate again. The caller therefore probes the suspect's address, and the evidence sets the time:
//!
//! | The address | A heartbeat must arrive within |
//! |---|---|
//! | refuses connections | [`EXITED_TIMEOUT_MS`] of the refusal |
//! | is silent, or closes connections | `suspect_timeout_ms` of the break |
//! | accepts connections | `reconnect_timeout_ms` of the break |

use super::Controller;
use super::config::ControllerConfig;
use ottla_types::{BrokerEpoch, BrokerId};

/// Brokers that are killed together are still fenced together within this time.
const EXITED_TIMEOUT_MS: u64 = 50;

/// The doubt that a broker is running, which its next heartbeat removes.
#[derive(Debug, Clone, Copy)]
pub(super) struct Suspicion {
    since_ms: u64,
    /// When the session ends. Further evidence can only make this earlier.
    pub deadline_ms: u64,
    /// The broker's address has yet to be probed.
    needs_probe: bool,
}

impl Suspicion {
    pub const fn new(now_ms: u64, config: &ControllerConfig) -> Self {
        Self { since_ms: now_ms, deadline_ms: now_ms + config.reconnect_timeout_ms, needs_probe: true }
    }

    fn shorten_to(&mut self, deadline_ms: u64) {
        self.deadline_ms = self.deadline_ms.min(deadline_ms);
    }
}

impl Controller {
    /// Shortens a broker's session after its connection closed.
    pub(super) fn suspect(&mut self, now_ms: u64, id: BrokerId, epoch: BrokerEpoch) {
        if let Some(session) = self.sessions.get_mut(id).filter(|session| session.epoch == epoch) {
            session.suspicion.get_or_insert(Suspicion::new(now_ms, &self.config));
        }
        ottla_types::fail_point!("fence-before-reconnect", self.presume_unreachable(id));
    }

    /// Shortens the sessions that have not had a heartbeat yet.
    pub(super) fn suspect_silent(&mut self, now_ms: u64) {
        for session in self.sessions.values_mut().filter(|session| !session.has_heartbeat) {
            session.suspicion.get_or_insert(Suspicion::new(now_ms, &self.config));
        }
    }

    /// Returns each new suspect once. The caller probes its address, and reports a failure with
    /// [`presume_unreachable`](Self::presume_unreachable).
    pub fn take_suspects_to_probe(&mut self) -> Vec<BrokerId> {
        let mut suspects = Vec::new();
        for (id, session) in self.sessions.iter_mut() {
            let Some(suspicion) = &mut session.suspicion else { continue };
            let needs_probe = std::mem::take(&mut suspicion.needs_probe);
            if needs_probe && self.image.broker(id).is_some_and(|broker| !broker.fenced) {
                suspects.push(id);
            }
        }
        suspects
    }

    /// Stops waiting for a suspect to reconnect. Has no effect if a heartbeat has arrived since the break.
    pub fn presume_unreachable(&mut self, id: BrokerId) {
        if let Some(suspicion) = self.sessions.get_mut(id).and_then(|session| session.suspicion.as_mut()) {
            suspicion.shorten_to(suspicion.since_ms + self.config.suspect_timeout_ms);
        }
    }

    /// Ends a broker's session almost at once, because its port is closed. This also holds after a heartbeat,
    /// which may have been the last one of the process.
    pub fn presume_exited(&mut self, now_ms: u64, id: BrokerId) {
        if let Some(session) = self.sessions.get_mut(id) {
            let suspicion = session.suspicion.get_or_insert(Suspicion::new(now_ms, &self.config));
            suspicion.shorten_to(now_ms + EXITED_TIMEOUT_MS);
            suspicion.needs_probe = false;
        }
    }
}
