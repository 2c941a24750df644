//! `ottla user access-key` creates, replaces or deletes the key with which a user signs SQS requests.

use crate::args::ConnectArgs;
use crate::output::note;
use anyhow::{anyhow, ensure};
use clap::Args;
use ottla_client::Admin;
use ottla_security::access_key;
use std::io::Write;

#[derive(Debug, Args)]
pub(super) struct AccessKeyArgs {
    /// Name of the user, who needs no password.
    #[arg(value_parser = ottla_admin::input::user)]
    user: String,
    /// Replace the user's present key, which stops working at once.
    #[arg(long)]
    replace: bool,
    /// Delete the user's key.
    #[arg(long, conflicts_with = "replace")]
    delete: bool,
    #[command(flatten)]
    connect: ConnectArgs,
}

pub(super) async fn run(args: AccessKeyArgs) -> anyhow::Result<()> {
    let (admin, user) = (Admin::confirmed(args.connect.connect().await?).await?, &args.user);
    let exists = admin.access_keys().await?.contains_key(user);
    if args.delete {
        ensure!(exists, "user {user} has no access key");
        admin.set_access_key(user, None).await?;
        note!("deleted the access key of user {user}");
        return Ok(());
    }
    ensure!(!exists || args.replace, "user {user} already has an access key; add --replace for a new one");
    let secret = access_key::generate();
    admin.set_access_key(user, Some(secret.clone())).await?;
    // This is the only copy, so a closed pipe is a failure.
    writeln!(
        std::io::stdout(),
        "AWS_ACCESS_KEY_ID={}\nAWS_SECRET_ACCESS_KEY={}",
        access_key::id_of(user),
        secret.0
    )
    .map_err(|error| anyhow!("cannot print the new key: {error}; repeat the command with --replace"))?;
    note!("{} the access key of user {user}", if exists { "replaced" } else { "created" });
    Ok(())
}
