//! The ports of the console and the SQS API. Each has its own Service, and presents the brokers' own certificate.

use super::ClusterSpec;
use crate::names;

/// A port on which every broker serves HTTP or HTTPS.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct WebPort {
    /// The field of the spec, and the listener name under which brokers read the TLS settings.
    pub name: &'static str,
    pub number: i32,
    pub uses_tls: bool,
    /// The prefix of the broker settings that the operator derives from the field.
    pub settings: &'static str,
}

impl WebPort {
    pub const CONSOLE: Self =
        Self { name: "console", number: names::CONSOLE_PORT, uses_tls: true, settings: "ottla.console." };
    const SQS: Self =
        Self { name: "sqs", number: names::SQS_PORT, uses_tls: false, settings: "ottla.sqs.listener" };
    pub const NAMES: [&'static str; 2] = [Self::CONSOLE.name, Self::SQS.name];

    #[must_use]
    pub const fn scheme(self) -> &'static str {
        if self.uses_tls { "https" } else { "http" }
    }

    /// The name of the port in pods and Services. Proxies read the protocol from the prefix.
    #[must_use]
    pub fn port_name(self) -> String {
        format!("{}-{}", self.scheme(), self.name)
    }
}

impl ClusterSpec {
    /// The ports that the spec turns on.
    pub fn web_ports(&self) -> impl Iterator<Item = WebPort> + use<> {
        self.console.as_ref().map(|_| WebPort::CONSOLE).into_iter().chain(self.sqs_port())
    }

    #[must_use]
    pub fn sqs_port(&self) -> Option<WebPort> {
        let has_tls = self.client_listeners().iter().any(|listener| listener.tls);
        Some(WebPort { uses_tls: self.sqs.as_ref()?.tls.unwrap_or(has_tls), ..WebPort::SQS })
    }
}
