//! Connection counts per listener.

use prometheus::{IntCounterVec, IntGaugeVec, Registry, opts};

use crate::network::CloseReason;

#[derive(Debug)]
pub(super) struct ConnectionMetrics {
    open: IntGaugeVec,
    opened: IntCounterVec,
    closed: IntCounterVec,
}

impl ConnectionMetrics {
    pub(super) fn register(registry: &Registry) -> prometheus::Result<Self> {
        let open = opts!("ottla_connections", "Open client connections.");
        let opened = opts!("ottla_connections_opened_total", "Client connections accepted.");
        let closed = opts!("ottla_connections_closed_total", "Client connections closed, by reason.");
        Ok(Self {
            open: prometheus::register_int_gauge_vec_with_registry!(open, &["listener"], registry)?,
            opened: prometheus::register_int_counter_vec_with_registry!(opened, &["listener"], registry)?,
            closed: prometheus::register_int_counter_vec_with_registry!(
                closed,
                &["listener", "reason"],
                registry
            )?,
        })
    }

    pub(super) fn opened(&self, listener: &str) {
        self.open.with_label_values(&[listener]).inc();
        self.opened.with_label_values(&[listener]).inc();
    }

    pub(super) fn closed(&self, listener: &str, reason: CloseReason) {
        self.open.with_label_values(&[listener]).dec();
        self.closed.with_label_values(&[listener, reason.name()]).inc();
    }
}
