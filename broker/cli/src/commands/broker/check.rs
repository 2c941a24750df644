//! `ottla config check` reports the problems of a broker's configuration without starting it.

use super::BrokerArgs;
use crate::args::OutputArgs;
use crate::output;
use anyhow::ensure;
use clap::Args;
use ottla_server::Checked;
use serde_json::json;

const EXAMPLES: &str = "\
Examples:
  ottla config check server.properties

The command reads the same file, variables and flags as `ottla broker`, and exits with 1 on a problem.";

#[derive(Debug, Args)]
#[command(after_help = EXAMPLES, mut_arg("secure", |arg| arg.hide(true)))]
pub(crate) struct CheckArgs {
    #[command(flatten)]
    broker: BrokerArgs,
    #[command(flatten)]
    output: OutputArgs,
}

pub(crate) fn run(args: CheckArgs) -> anyhow::Result<()> {
    ensure!(
        !args.broker.secure,
        "--secure generates its files at the start; check the configuration without it"
    );
    let Checked { config, errors, warnings } = ottla_server::check(&args.broker.sources());
    let is_valid = errors.0.is_empty();
    if args.output.is_json() {
        let entries = config.iter().flat_map(|it| {
            it.settings.explicit().map(|(key, _, origin)| (key, it.settings.shown(key), origin))
        });
        let settings: Vec<_> = entries
            .map(|(key, value, origin)| json!({"key": key, "value": value, "origin": origin.to_string()}))
            .collect();
        let errors: Vec<_> = errors
            .0
            .iter()
            .map(|it| json!({"origin": it.origin.to_string(), "message": it.problem.to_string()}))
            .collect();
        output::json(
            &json!({"valid": is_valid, "errors": errors, "warnings": warnings, "settings": settings}),
        )?;
    } else {
        warnings.iter().try_for_each(|warning| output::line(&format!("warning: {warning}")))?;
        if is_valid {
            output::line("the configuration is valid")?;
        }
    }
    if is_valid { Ok(()) } else { Err(errors.into()) }
}
