//! `ottla cluster upload` and `ottla cluster verify-backup`.

use super::tier::{await_plan, print_plan};
use crate::args::{ConnectArgs, OutputArgs};
use crate::output::{self, note};
use crate::time;
use anyhow::{bail, ensure};
use clap::Args;
use ottla_client::backup::Uploaded;
use ottla_client::tier::{Restore, RestoreMode};
use serde_json::json;
use std::time::Duration;

#[derive(Debug, Args)]
pub(super) struct UploadArgs {
    /// Give up after this time, in seconds or with a unit. The uploads continue.
    #[arg(long, default_value = "600s", value_name = "DURATION", value_parser = crate::args::seconds)]
    wait: Duration,
    #[command(flatten)]
    connect: ConnectArgs,
}

#[derive(Debug, Args)]
pub(super) struct VerifyArgs {
    /// ID of the cluster whose backup is read, instead of this one.
    #[arg(long, value_name = "CLUSTER_ID", allow_hyphen_values = true)]
    source: Option<String>,
    #[command(flatten)]
    connect: ConnectArgs,
    #[command(flatten)]
    output: OutputArgs,
}

pub(super) async fn upload(args: UploadArgs) -> anyhow::Result<()> {
    let admin = args.connect.admin_with_quorum().await?;
    let mut cause = "the uploads".to_owned();
    let uploaded = async {
        loop {
            match admin.upload_all().await? {
                Uploaded::Until(moment) => return anyhow::Ok(moment),
                Uploaded::Waiting(latest) => cause = latest,
            }
            note!("Waiting for {cause}");
        }
    };
    let Ok(moment) = tokio::time::timeout(args.wait, uploaded).await else {
        bail!("the backup is not complete yet, and waits for {cause}");
    };
    Ok(output::line(&format!("A restore returns to {}.", time::format(moment?)))?)
}

pub(super) async fn verify(args: VerifyArgs) -> anyhow::Result<()> {
    let admin = args.connect.admin_with_quorum().await?;
    let plan = await_plan(&admin, Restore::new(args.source, RestoreMode::Verify)).await?;
    let damaged = plan.damaged_partitions;
    if args.output.is_json() {
        output::json(&json!(plan))?;
    } else {
        print_plan(plan)?;
        if damaged == 0 {
            output::line("Every object that a restore needs was read, and is intact.")?;
        }
    }
    ensure!(damaged == 0, "a restore could not bring back {} whole", output::count(damaged, "partition"));
    Ok(())
}
