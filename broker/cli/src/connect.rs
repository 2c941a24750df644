//! The options that name a cluster and a login, and the connection to it.
//!
//! An option takes precedence over a variable. A profile is never mixed with the variables of another cluster.

use crate::command_config;
use crate::output::note;
use crate::profile::Profile;
use anyhow::{Context, ensure};
use clap::error::ErrorKind;
use clap::parser::ValueSource;
use clap::{ArgMatches, Args, Command, FromArgMatches};
use ottla_client::{Admin, Client, ClientError, ClientOptions, DelayListener, MetadataState};
use std::path::PathBuf;
use std::time::Duration;

const DEFAULT_BOOTSTRAP: &str = "127.0.0.1:9092";
const MIN_TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Debug, Args)]
struct Given {
    /// Comma-separated list of bootstrap brokers [default: bootstrap.servers of the profile or of --command-config,
    /// or 127.0.0.1:9092].
    #[arg(
        short,
        long,
        visible_alias = "bootstrap-server",
        env = "OTTLA_BOOTSTRAP",
        value_name = "HOST:PORT",
        help_heading = "Connection"
    )]
    bootstrap: Option<String>,
    /// Time to wait for a response from a broker, in seconds or with a unit.
    #[arg(long, default_value = "30s", value_name = "DURATION", value_parser = crate::args::seconds,
        help_heading = "Connection")]
    request_timeout: Duration,
    /// File with the properties of Kafka's Java client or of librdkafka: bootstrap.servers, security.protocol, ssl.*
    /// and sasl.*.
    #[arg(long, env = "OTTLA_COMMAND_CONFIG", value_name = "FILE", help_heading = "Connection")]
    command_config: Option<PathBuf>,
    /// Use the address and the login that `ottla profile create` has saved under this name.
    #[arg(long, env = "OTTLA_PROFILE", value_name = "NAME", help_heading = "Connection")]
    profile: Option<String>,
}

#[derive(Debug)]
pub(crate) struct ConnectArgs {
    bootstrap: Option<String>,
    request_timeout: Duration,
    /// The file of the option or of the profile.
    pub(crate) command_config: Option<PathBuf>,
    is_profile: bool,
}

/// The derived parser cannot tell an option from a variable.
impl FromArgMatches for ConnectArgs {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let is_option = |id: &str| matches.value_source(id) == Some(ValueSource::CommandLine);
        Self::choose(Given::from_arg_matches(matches)?, is_option)
            .map_err(|error| clap::Error::raw(ErrorKind::ValueValidation, format!("{error:#}")))
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        Self::from_arg_matches(matches).map(|parsed| *self = parsed)
    }
}

impl Args for ConnectArgs {
    fn augment_args(command: Command) -> Command {
        Given::augment_args(command)
    }

    fn augment_args_for_update(command: Command) -> Command {
        Given::augment_args_for_update(command)
    }
}

impl ConnectArgs {
    fn choose(given: Given, is_option: impl Fn(&str) -> bool) -> anyhow::Result<Self> {
        let Given { bootstrap, request_timeout, command_config, profile } = given;
        let applies =
            |name: &String| is_option("profile") || !name.is_empty() && !is_option("command_config");
        let Some(name) = profile.filter(applies) else {
            return Ok(Self { bootstrap, request_timeout, command_config, is_profile: false });
        };
        ensure!(!is_option("command_config"), "--profile cannot be used with --command-config");
        let has_variable = command_config.is_some() || bootstrap.is_some() && !is_option("bootstrap");
        ensure!(
            is_option("profile") || !has_variable,
            "OTTLA_PROFILE cannot be used with OTTLA_BOOTSTRAP or OTTLA_COMMAND_CONFIG; unset one, or pass --profile"
        );
        let profile = Profile::named(&name)?;
        profile.check()?;
        let bootstrap = bootstrap.filter(|_| is_option("bootstrap"));
        Ok(Self { bootstrap, request_timeout, command_config: Some(profile.path), is_profile: true })
    }

    pub(crate) fn bootstrap(&self) -> anyhow::Result<String> {
        let (None, Some(path)) = (&self.bootstrap, &self.command_config) else {
            return Ok(self.bootstrap.as_deref().unwrap_or(DEFAULT_BOOTSTRAP).to_owned());
        };
        let default = (!self.is_profile).then(|| DEFAULT_BOOTSTRAP.to_owned());
        let address = command_config::bootstrap_servers(path)?.or(default);
        address.with_context(|| format!("{} must set bootstrap.servers", path.display()))
    }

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
        let state = match admin.if_offered(admin.check_metadata()).await {
            Ok(state) => state.unwrap_or(MetadataState::Current),
            Err(error) => MetadataState::Unconfirmed(error.to_string()),
        };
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
        let timeout = self.request_timeout.max(MIN_TIMEOUT).min(limit);
        let misuse = |error: anyhow::Error| ClientError::Misuse(format!("{error:#}"));
        let configured =
            self.command_config.as_deref().map(command_config::load).transpose().map_err(misuse)?;
        let options = ClientOptions {
            client_id: "ottla-cli".to_owned(),
            connect_timeout: timeout.min(Duration::from_secs(10)),
            request_timeout: timeout,
            retry_timeout: timeout,
            on_delay,
            ..configured.unwrap_or_default()
        };
        Client::connect(&self.bootstrap().map_err(misuse)?, options).await.map_err(|error| match error {
            // A broker that accepts the connection and then hangs is unreachable too.
            ClientError::TimedOut { .. } => ClientError::NoBroker { tried: vec![error.to_string()] },
            error => error,
        })
    }
}
