//! Limits the rate of new connections per address, per listener and per broker (KIP-612).

use super::ClientUsage;
use crate::network::Acceptance;
use ottla_metadata::Image;
use ottla_metadata::quota::Rate;
use ottla_types::quota::QuotaKey;
use ottla_types::settings::broker::CONNECTION_RATE;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

/// The rates that [`CONNECTION_RATE`] limits, by the key of the setting with or without a listener prefix.
pub(super) type ListenerRates = BTreeMap<String, Rate>;

impl ClientUsage {
    /// Counts a new connection and decides on it. No delay is longer than one sample.
    pub fn accept(&self, listener: &str, address: IpAddr) -> Acceptance {
        let image = self.metadata.image();
        let is_exempt = self.is_reserved_for_brokers(listener);
        if !is_exempt && let Some(delay) = self.address_delay(&image, address) {
            return Acceptance::CloseAfter(delay);
        }
        let own_key = format!("listener.name.{}.{CONNECTION_RATE}", listener.to_ascii_lowercase());
        let broker_ms = if is_exempt { 0 } else { self.listener_delay_ms(&image, CONNECTION_RATE) };
        match broker_ms.max(self.listener_delay_ms(&image, &own_key)) {
            0 => Acceptance::Serve,
            delay_ms => {
                self.metrics.listeners.count(delay_ms);
                Acceptance::ServeAfter(Duration::from_millis(delay_ms))
            }
        }
    }

    /// As in Kafka, the inter-broker listener is exempt only if clients have another one.
    fn is_reserved_for_brokers(&self, listener: &str) -> bool {
        self.config.serves_peers(listener)
            && (self.config.advertised_listeners.len() > 1 || listener != self.config.inter_broker_listener)
    }

    fn address_delay(&self, image: &Image, address: IpAddr) -> Option<Duration> {
        let (key, limit) = (QuotaKey::ConnectionCreationRate, image.client_quotas().of_address(address)?);
        let delay_ms = self
            .measure(key, &limit, |rate, now_ms| rate.try_record(now_ms, self.window, limit.value, 1.0))
            .min(self.window.sample_ms);
        self.report_throttle(key, &limit, delay_ms);
        (delay_ms > 0).then(|| Duration::from_millis(delay_ms))
    }

    fn listener_delay_ms(&self, image: &Image, key: &str) -> u64 {
        let value = image.broker_value(key, self.config.node_id, &self.config.static_settings);
        // An environment variable spells the name of a listener differently.
        let value = value
            .or_else(|| self.config.static_settings.get(self.config.settings.configured_key(key)?).cloned());
        let limit = value.and_then(|value| value.trim().parse::<u32>().ok());
        // The default of the setting is the largest integer, which means unlimited.
        let Some(per_second) = limit.filter(|limit| *limit < i32::MAX.unsigned_abs()) else { return 0 };
        let mut rates = self.listeners.lock();
        let rate = rates.entry(key.to_owned()).or_default();
        rate.record(self.clock.now_ms(), self.window, per_second.into(), 1.0).min(self.window.sample_ms)
    }
}
