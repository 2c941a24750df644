//! `ottla cluster features` shows and changes the cluster's feature levels (KIP-584).

use crate::args::{ConnectArgs, OutputArgs, key_value};
use crate::output::{self, Table};
use clap::Args;
use ottla_client::Admin;
use serde_json::json;

#[derive(Debug, Args)]
pub(crate) struct FeaturesArgs {
    /// Raise a feature to this level, as in transaction.version=2. Can be repeated.
    #[arg(long, value_name = "NAME=LEVEL", value_parser = level, conflicts_with = "output")]
    set: Vec<(String, i16)>,
    /// Allow --set to lower a level.
    #[arg(long, requires = "set")]
    downgrade: bool,
    #[command(flatten)]
    output: OutputArgs,
    #[command(flatten)]
    connect: ConnectArgs,
}

fn level(text: &str) -> Result<(String, i16), String> {
    let (name, level) = key_value(text)?;
    match level.parse() {
        Ok(level @ 0..) => Ok((name, level)),
        _ => Err("the level must be a number from 0 to 32767".to_owned()),
    }
}

pub(super) async fn run(args: FeaturesArgs) -> anyhow::Result<()> {
    if args.set.is_empty() {
        return list(&args.connect.admin().await?, &args.output).await;
    }
    let admin = Admin::confirmed(args.connect.connect().await?).await?;
    admin.update_features(&args.set, args.downgrade).await?;
    Ok(args.set.iter().try_for_each(|(name, level)| output::line(&format!("{name}: level {level}")))?)
}

async fn list(admin: &Admin, args: &OutputArgs) -> anyhow::Result<()> {
    let features = admin.describe_features().await?;
    if args.is_json() {
        let list = features.iter().map(|feature| {
            json!({"feature": feature.name, "level": feature.finalized,
                "min_supported": feature.supported.start(), "max_supported": feature.supported.end()})
        });
        return Ok(output::json(&list.collect())?);
    }
    let mut table = Table::new(&["FEATURE", "LEVEL", "SUPPORTED"]);
    for feature in features {
        let supported = format!("{} to {}", feature.supported.start(), feature.supported.end());
        table.row(vec![feature.name, feature.finalized.to_string(), supported]);
    }
    Ok(table.print()?)
}
