//! The startup banner: version, addresses, data directories and an example command.

use std::fmt::Write;
use std::net::SocketAddr;

use ottla_types::security::SecurityProtocol;

use ottla_node::config::BrokerConfig;

#[derive(Debug, Clone)]
pub struct Banner<'a> {
    pub config: &'a BrokerConfig,
    pub cluster_id: &'a str,
    /// The bound address of the HTTP server, if it is enabled.
    pub http: Option<SocketAddr>,
    /// The URL of the console, if it is enabled.
    pub console: Option<&'a str>,
    pub sqs: Option<&'a str>,
}

/// Renders the text to print once the broker is serving.
pub fn banner(banner: &Banner<'_>) -> String {
    let config = banner.config;
    let mut out = format!("Ottla {} is up.\n\n", env!("CARGO_PKG_VERSION"));
    let mut row = |name: &str, value: &str| {
        let _ = writeln!(out, "  {name:<12}{value}");
    };
    let addresses = config.advertised_listeners.iter().map(|endpoint| match endpoint.name.as_str() {
        "PLAINTEXT" => endpoint.address(),
        name => format!("{} ({name})", endpoint.address()),
    });
    if !config.advertised_listeners.is_empty() {
        row("clients", &addresses.collect::<Vec<_>>().join(", "));
    }
    if let Some(endpoint) = config.controller_listener.as_ref().and_then(|it| it.advertised.as_ref()) {
        row("quorum", &endpoint.address());
    }
    if let Some(url) = banner.sqs {
        row("sqs", url);
    }
    if let Some(url) = banner.console {
        row("console", url);
        // The image listens on all addresses, but a published port cannot reach the console's default.
        let has_default_address = config.console.as_ref().is_some_and(|console| !console.is_explicit);
        let is_exposed = banner.http.is_some_and(|http| http.ip().is_unspecified());
        if has_default_address && is_exposed {
            row("", "(local only; for Docker, set OTTLA_CONSOLE_LISTENER=:9480 and OTTLA_CONSOLE_OPEN=true)");
        }
    }
    if let Some(http) = banner.http {
        row("http", &format!("http://{http}  (/metrics, /livez, /readyz)"));
    }
    let dirs: Vec<_> = config.log_dirs.iter().map(|dir| dir.display().to_string()).collect();
    row("data", &dirs.join(", "));
    row("cluster id", banner.cluster_id);
    row("broker id", &config.node_id.to_string());
    if cfg!(debug_assertions) {
        row("build", "unoptimized, and therefore slow; build with --release for real work");
    }
    let is_open = |name| config.protocol_of(name) == SecurityProtocol::Plaintext;
    if let Some(hint) = &config.usage_hint {
        let _ = write!(out, "\n{hint}");
    } else if let Some(first) = config.advertised_listeners.iter().find(|endpoint| is_open(&endpoint.name)) {
        let server = first.address();
        let _ = write!(
            out,
            "\nTry it, with kcat or any Kafka client:\n\n  echo hello | kcat -b {server} -P -t greetings\n  \
             kcat -b {server} -C -t greetings -e\n"
        );
    }
    out
}
