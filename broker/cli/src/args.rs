//! Arguments that several commands share.

use crate::output::note;
use clap::{Args, ValueEnum};
use ottla_client::{Admin, Client, ClientError, ClientOptions, DelayListener, MetadataState};
use std::path::PathBuf;
use std::time::Duration;

#[derive(Debug, Args)]
pub(crate) struct ConnectArgs {
    /// Comma-separated list of bootstrap brokers.
    #[arg(
        short,
        long,
        visible_alias = "bootstrap-server",
        env = "OTTLA_BOOTSTRAP",
        default_value = "127.0.0.1:9092",
        value_name = "HOST:PORT",
        help_heading = "Connection"
    )]
    pub(crate) bootstrap: String,
    /// Seconds to wait for a response from a broker.
    #[arg(long, default_value_t = 30, value_name = "SECONDS", value_parser = time_span(), help_heading = "Connection")]
    request_timeout: u64,
    /// File with Kafka client properties: security.protocol, ssl.* and sasl.*.
    #[arg(long, env = "OTTLA_COMMAND_CONFIG", value_name = "FILE", help_heading = "Connection")]
    pub(crate) command_config: Option<PathBuf>,
}

impl ConnectArgs {
    pub(crate) async fn connect(&self) -> Result<Client, ClientError> {
        self.connect_with(Duration::MAX, DelayListener(Some(crate::progress::report_delay))).await
    }

    /// Connects for a command that shows metadata, and warns if the metadata may be stale.
    pub(crate) async fn admin(&self) -> Result<Admin, ClientError> {
        Ok(self.checked_admin().await?.0)
    }

    /// Like [`Self::admin`], but fails immediately if the cluster has no active controller.
    pub(crate) async fn admin_with_quorum(&self) -> anyhow::Result<Admin> {
        match self.checked_admin().await? {
            (_, MetadataState::NoQuorum(_)) => {
                anyhow::bail!("the cluster has no active controller; start the missing brokers")
            }
            (admin, _) => Ok(admin),
        }
    }

    async fn checked_admin(&self) -> Result<(Admin, MetadataState), ClientError> {
        let admin = Admin::new(self.connect().await?);
        // Apache Kafka cannot be checked.
        let state = admin.check_metadata().await.unwrap_or(MetadataState::Current);
        if let MetadataState::NoQuorum(reason) | MetadataState::Unconfirmed(reason) = &state {
            note!("warning: the metadata may be stale: {reason}");
        }
        Ok((admin, state))
    }

    /// Connects with a timeout of at most `limit`.
    pub(crate) async fn connect_with(
        &self,
        limit: Duration,
        on_delay: DelayListener,
    ) -> Result<Client, ClientError> {
        let timeout = Duration::from_secs(self.request_timeout.max(1)).min(limit);
        let configured = self.command_config.as_deref().map(crate::command_config::load).transpose();
        let configured = configured.map_err(|error| ClientError::Misuse(format!("{error:#}")))?;
        let options = ClientOptions {
            client_id: "ottla-cli".to_owned(),
            connect_timeout: timeout.min(Duration::from_secs(10)),
            request_timeout: timeout,
            retry_timeout: timeout,
            on_delay,
            ..configured.unwrap_or_default()
        };
        Client::connect(&self.bootstrap, options).await.map_err(|error| match error {
            // A broker that accepts the connection and then hangs is unreachable too.
            ClientError::TimedOut { .. } => ClientError::NoBroker { tried: vec![error.to_string()] },
            error => error,
        })
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Output {
    /// Human-readable text and tables.
    Text,
    /// JSON for use in scripts.
    Json,
}

#[derive(Debug, Args)]
pub(crate) struct OutputArgs {
    /// Format of the output.
    #[arg(short, long, value_enum, default_value_t = Output::Text)]
    pub(crate) output: Output,
}

impl OutputArgs {
    pub(crate) fn is_json(&self) -> bool {
        self.output == Output::Json
    }
}

/// Parses a number of seconds or milliseconds that can be added to the current time without overflow.
pub(crate) fn time_span() -> clap::builder::RangedU64ValueParser {
    clap::value_parser!(u64).range(..=1_000_000_000_000)
}

/// Parses a `key=value` argument.
pub(crate) fn key_value(text: &str) -> Result<(String, String), String> {
    match text.split_once('=') {
        Some((key, value)) if !key.trim().is_empty() => Ok((key.trim().to_owned(), value.to_owned())),
        _ => Err("must be of the form key=value".to_owned()),
    }
}
