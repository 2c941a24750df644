//! `ottla broker` runs a broker until it receives a stop signal.

pub(crate) mod check;
mod secure;
mod volumes;

use clap::Args;
use ottla_node::config::{BrokerConfig, Sources};
use std::path::PathBuf;

const EXAMPLES: &str = "\
Examples:
  ottla broker                                        127.0.0.1:9092, data in ./ottla-data
  ottla broker --secure                               the same with TLS, ACLs and a generated user
  ottla broker --listen 0.0.0.0:9092 --data-dir /var/lib/ottla
  ottla broker --config server.properties             read a Kafka configuration file
  ottla broker --set num.partitions=6 --set log.retention.hours=24

Flags (--set) override environment variables (OTTLA_LOG_RETENTION_HOURS=24), which override the file.
Run `ottla config keys` to list all settings.";

#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct BrokerArgs {
    /// Configuration file in Kafka's server.properties format.
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// The same as --config, in the place where kafka-server-start takes it.
    #[arg(value_name = "FILE", conflicts_with = "config")]
    file: Option<PathBuf>,
    /// Without --config, read the first of these files that exists (comma-separated).
    #[arg(long, value_name = "FILES", value_delimiter = ',')]
    default_config: Vec<PathBuf>,
    /// Require TLS and SCRAM, enforce ACLs, and write an administrator's client files to the data directory.
    #[arg(long)]
    secure: bool,
    /// Override a broker setting. Can be repeated.
    #[arg(long = "set", visible_alias = "override", value_name = "KEY=VALUE")]
    settings: Vec<String>,
    /// Set a value that the file, the environment and the other flags override. Can be repeated.
    #[arg(long = "default", value_name = "KEY=VALUE")]
    defaults: Vec<String>,
    /// In a container, default to the first of these data directories that is on a mounted volume.
    #[arg(long, value_name = "DIR", value_delimiter = ',')]
    default_volumes: Vec<String>,
    /// Comma-separated list of data directories (log.dirs).
    #[arg(long, value_name = "DIR")]
    data_dir: Option<String>,
    /// Address for client connections, as host:port or NAME://host:port (listeners).
    #[arg(long, value_name = "HOST:PORT")]
    listen: Option<String>,
    /// Address of the metrics and health endpoints, or `none` to disable them.
    #[arg(long, value_name = "HOST:PORT")]
    http: Option<String>,
    /// Address of the web console, or `none` to disable it.
    #[arg(long, value_name = "HOST:PORT")]
    console: Option<String>,
    /// Address of the SQS API, such as localhost:9324 (ottla.sqs.listener).
    #[arg(long, value_name = "HOST:PORT")]
    sqs: Option<String>,
    /// ID of this broker (node.id).
    #[arg(long, value_name = "ID")]
    node_id: Option<u32>,
    /// Format of the log messages on stderr.
    #[arg(long, value_parser = ["text", "json"])]
    log_format: Option<String>,
    /// Log level (error, warn, info, debug, trace) or a filter such as info,ottla_server::network=debug.
    #[arg(long, value_name = "LEVEL")]
    log_level: Option<String>,
}

impl BrokerArgs {
    fn sources(mut self) -> Sources {
        self.defaults.extend(volumes::default_setting(&self.default_volumes));
        let mut sources = Sources {
            defaults: self.defaults.clone(),
            ..Sources::of_process(self.config_file(), flags(self))
        };
        // This variable configures the client commands and is not a broker setting.
        sources.variables.retain(|(name, _)| name != "OTTLA_BOOTSTRAP");
        sources
    }

    fn config_file(&self) -> Option<PathBuf> {
        self.config
            .iter()
            .chain(&self.file)
            .chain(self.default_config.iter().filter(|path| path.exists()))
            .next()
            .cloned()
    }

    /// The configuration for a command that opens no listener, and so needs none of the files of `--secure`.
    pub(crate) fn offline_config(self) -> anyhow::Result<BrokerConfig> {
        Ok(BrokerConfig::load(&Self { secure: false, ..self }.sources())?)
    }
}

pub(crate) fn run(args: BrokerArgs) -> anyhow::Result<()> {
    ottla_node::file_modes::close_new_files();
    let (is_secure, sources) = (args.secure, args.sources());
    // The check adds the problems that a start would meet only after these were fixed.
    let load = || BrokerConfig::load(&sources).map_err(|_| ottla_server::check(&sources).errors);
    ottla_server::run(
        if is_secure { secure::configure(sources.clone())? } else { load()? },
        Some(ottla_server::Extensions { console: ottla_console::start, sqs: ottla_sqs::start }),
    )?;
    Ok(())
}

/// Converts the flags to settings. The last value of a key wins, so `--set` overrides the shorthand flags.
fn flags(args: BrokerArgs) -> Vec<String> {
    let protocol = if args.secure { "SASL_SSL" } else { "PLAINTEXT" };
    let listeners = args.listen.map(|listen| {
        let named =
            |one: &str| if one.contains("://") { one.to_owned() } else { format!("{protocol}://{one}") };
        listen.split(',').map(|one| named(one.trim())).collect::<Vec<_>>().join(",")
    });
    let optional = |address: String| if address == "none" { String::new() } else { address };
    let short = [
        ("log.dirs", args.data_dir),
        ("listeners", listeners),
        ("ottla.http.listener", args.http.map(optional)),
        ("ottla.console.listener", args.console.map(optional)),
        ("ottla.sqs.listener", args.sqs.map(optional)),
        ("node.id", args.node_id.map(|id| id.to_string())),
        ("ottla.log.format", args.log_format),
        ("ottla.log.level", args.log_level),
    ];
    let short = short.into_iter().filter_map(|(key, value)| Some(format!("{key}={}", value?)));
    short.chain(args.settings).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::Parser;

    #[derive(Parser)]
    struct Wrapper {
        #[command(flatten)]
        args: BrokerArgs,
    }

    #[test]
    fn shorthand_flags_become_settings_that_set_overrides() {
        let line = ["broker", "--listen", "0.0.0.0:1,INNER://a:2", "--http", "none", "--set", "log.dirs=/b"];
        let args = Wrapper::parse_from(line.into_iter().chain(["--data-dir", "/a"])).args;
        let expected = [
            "log.dirs=/a",
            "listeners=PLAINTEXT://0.0.0.0:1,INNER://a:2",
            "ottla.http.listener=",
            "log.dirs=/b",
        ];
        assert_eq!(flags(args), expected);
    }
}
