//! `ottla user` manages the SCRAM credentials and the access keys with which users log in.

mod access_key;
mod disconnect;

use crate::args::{ConnectArgs, OutputArgs};
use crate::exit::failed_change;
use crate::output::{self, Table, note};
use anyhow::{anyhow, bail, ensure};
use clap::{Args, Subcommand};
use ottla_admin::users::{self, apply, mechanisms_of};
use ottla_client::{Admin, Mechanism, Password, ScramChange};
use ottla_types::scram::ScramMechanism;
use serde_json::json;
use std::io::Write;
use std::path::{Path, PathBuf};

const EXAMPLES: &str = "\
Examples:
  ottla user create alice                                 generate a password and print it
  ottla user create alice --password-file alice.txt
  printenv PASSWORD | ottla user set-password alice --password-file -
  ottla user access-key alice > alice.env                 a key for the SQS API
  ottla user list
  ottla user delete alice && ottla user disconnect alice

Passwords are never given as arguments, which other users of the machine can see.";

#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct UserArgs {
    #[command(subcommand)]
    command: UserCommand,
}

#[derive(Debug, Subcommand)]
enum UserCommand {
    /// Create a user with a password.
    Create(PasswordArgs),
    /// Replace the password of a user.
    SetPassword(PasswordArgs),
    /// Create the key with which a user signs SQS requests, and print the variables for an SDK.
    AccessKey(access_key::AccessKeyArgs),
    /// List users with their mechanisms.
    #[command(visible_alias = "ls")]
    List(ListArgs),
    /// Delete the credentials of users. Their ACLs, quotas and open connections remain.
    #[command(visible_alias = "rm")]
    Delete(DeleteArgs),
    /// Close the connections of a user on all brokers. Revoke the credential first, or the user logs in again.
    Disconnect(disconnect::DisconnectArgs),
}

#[derive(Debug, Args)]
struct PasswordArgs {
    /// Name of the user.
    #[arg(value_parser = ottla_admin::input::user)]
    user: String,
    /// Read the password from this file, or from stdin if it is `-`. By default, one is generated and printed.
    #[arg(long, value_name = "FILE")]
    password_file: Option<PathBuf>,
    /// SCRAM-SHA-256 or SCRAM-SHA-512. By default, both for a new user and the present ones otherwise.
    #[arg(long, value_parser = scram_mechanism)]
    mechanism: Option<ScramMechanism>,
    /// Iterations of the password hash, from 4096 to 16384. By default, the present number or 4096.
    #[arg(long, value_parser = iterations)]
    iterations: Option<u32>,
    #[command(flatten)]
    connect: ConnectArgs,
}

#[derive(Debug, Args)]
struct ListArgs {
    #[command(flatten)]
    output: OutputArgs,
    #[command(flatten)]
    connect: ConnectArgs,
}

#[derive(Debug, Args)]
struct DeleteArgs {
    /// Names of the users.
    #[arg(required = true, value_name = "USER", value_parser = ottla_admin::input::user)]
    users: Vec<String>,
    /// Delete only the credential for SCRAM-SHA-256 or SCRAM-SHA-512.
    #[arg(long, value_parser = scram_mechanism)]
    mechanism: Option<ScramMechanism>,
    #[command(flatten)]
    connect: ConnectArgs,
}

pub(crate) async fn run(args: UserArgs) -> anyhow::Result<()> {
    match args.command {
        UserCommand::Create(args) => create(args).await,
        UserCommand::SetPassword(args) => set_password(args).await,
        UserCommand::AccessKey(args) => access_key::run(args).await,
        UserCommand::List(args) => list(args).await,
        UserCommand::Delete(args) => delete(args).await,
        UserCommand::Disconnect(args) => disconnect::run(args).await,
    }
}

async fn create(args: PasswordArgs) -> anyhow::Result<()> {
    let (admin, user) = (Admin::confirmed(args.connect.connect().await?).await?, &args.user);
    let exists = !mechanisms_of(&admin, user).await?.is_empty();
    ensure!(!exists, "user {user} already exists; use `ottla user set-password` to change the password");
    store_password(&admin, &args, ScramMechanism::ALL.to_vec()).await?;
    note!("created user {user}");
    Ok(())
}

async fn set_password(args: PasswordArgs) -> anyhow::Result<()> {
    let (admin, user) = (Admin::confirmed(args.connect.connect().await?).await?, &args.user);
    let present = mechanisms_of(&admin, user).await?;
    ensure!(!present.is_empty(), "no such user: {user}; use `ottla user create`");
    store_password(&admin, &args, present).await?;
    note!("changed the password of user {user}");
    Ok(())
}

async fn store_password(
    admin: &Admin,
    args: &PasswordArgs,
    default: Vec<ScramMechanism>,
) -> anyhow::Result<()> {
    let password = args.password_file.as_deref().map_or_else(|| Ok(Password::generate()), read_password)?;
    let present = mechanisms_of(admin, &args.user).await?;
    let mechanisms = args.mechanism.map_or(default, |only| vec![only]);
    users::set_password(admin, &args.user, &password, &mechanisms, args.iterations)
        .await
        .map_err(failed_change)?;
    for other in present.iter().filter(|other| !mechanisms.contains(other)) {
        note!("warning: the old password stays valid for {other}");
    }
    if args.password_file.is_none() {
        // This is the only copy, so a closed pipe is a failure.
        writeln!(std::io::stdout(), "{}", password.expose()).map_err(|error| {
            anyhow!("cannot print the new password: {error}; run `ottla user set-password`")
        })?;
    }
    Ok(())
}

/// Drops line breaks and empty lines. Blanks are part of the password.
fn read_password(path: &Path) -> anyhow::Result<Password> {
    let mut lines = crate::input::read_lines(path)?;
    lines.retain(|line| !line.is_empty());
    match &lines[..] {
        [password] => Ok(Password::new(password.as_str())),
        _ => bail!("the password must be a single line that is not empty"),
    }
}

async fn list(args: ListArgs) -> anyhow::Result<()> {
    let admin = args.connect.admin().await?;
    let mut rows = Vec::new();
    for (user, credentials) in admin.describe_scram_users(&[]).await? {
        rows.extend(
            credentials.iter().map(|info| (user.clone(), info.mechanism.name(), Some(info.iterations))),
        );
    }
    rows.extend(admin.access_keys().await?.into_keys().map(|user| (user, "access key", None)));
    rows.sort();
    if args.output.is_json() {
        let list = rows
            .iter()
            .map(|(user, mechanism, iterations)| json!({"user": user, "mechanism": mechanism, "iterations": iterations}));
        return Ok(output::json(&list.collect())?);
    }
    if rows.is_empty() {
        note!("no users");
        return Ok(());
    }
    let mut table = Table::new(&["USER", "MECHANISM", "ITERATIONS"]);
    for (user, mechanism, iterations) in rows {
        table.row(vec![user, mechanism.to_owned(), output::or_dash(iterations)]);
    }
    Ok(table.print()?)
}

async fn delete(args: DeleteArgs) -> anyhow::Result<()> {
    let admin = Admin::confirmed(args.connect.connect().await?).await?;
    for user in &args.users {
        let present = mechanisms_of(&admin, user).await?;
        let has_key = args.mechanism.is_none() && admin.access_keys().await?.contains_key(user);
        ensure!(has_key || !present.is_empty(), "no such user: {user}");
        if has_key {
            admin.set_access_key(user, None).await?;
            note!("deleted the access key of user {user}");
        }
        for mechanism in args.mechanism.map_or(present, |only| vec![only]) {
            apply(&admin, ScramChange::delete(user, mechanism)).await?;
            note!("deleted the {mechanism} credential of user {user}");
        }
    }
    Ok(())
}

fn scram_mechanism(name: &str) -> Result<ScramMechanism, &'static str> {
    match name.to_ascii_uppercase().parse() {
        Ok(Mechanism::Scram(mechanism)) => Ok(mechanism),
        _ => Err("must be SCRAM-SHA-256 or SCRAM-SHA-512"),
    }
}

fn iterations(text: &str) -> Result<u32, &'static str> {
    text.parse()
        .ok()
        .filter(|count| ottla_types::scram::ITERATIONS.contains(count))
        .ok_or("must be from 4096 to 16384")
}
