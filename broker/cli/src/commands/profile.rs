//! `ottla profile` keeps the addresses and logins of clusters under names.

use crate::args::{ConnectArgs, OutputArgs};
use crate::command_config;
use crate::output::{self, Table, note};
use crate::profile::Profile;
use anyhow::{Context, ensure};
use clap::{Args, Subcommand};
use serde_json::json;

const EXAMPLES: &str = "\
Examples:
  ottla profile create dev        save the options and variables for the connection
  ottla topic list --profile dev  or set OTTLA_PROFILE
  ottla profile list
  ottla profile delete dev";

#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct ProfileArgs {
    #[command(subcommand)]
    command: ProfileCommand,
}

#[derive(Debug, Subcommand)]
enum ProfileCommand {
    /// Try an address and a login, and save them under a name.
    Create {
        /// Name of the new profile.
        name: String,
        #[command(flatten)]
        connect: ConnectArgs,
    },
    /// List the profiles with their addresses and files.
    List(OutputArgs),
    /// Delete a profile.
    Delete {
        /// Name of the profile.
        name: String,
    },
}

pub(crate) async fn run(args: ProfileArgs) -> anyhow::Result<()> {
    match args.command {
        ProfileCommand::Create { name, connect } => create(&Profile::named(&name)?, &connect).await,
        ProfileCommand::List(format) => list(&format),
        ProfileCommand::Delete { name } => {
            Profile::named(&name)?.delete()?;
            Ok(output::line(&format!("deleted profile {name}"))?)
        }
    }
}

async fn create(profile: &Profile, connect: &ConnectArgs) -> anyhow::Result<()> {
    connect.connect().await?;
    let bootstrap = connect.bootstrap()?;
    profile.create(&command_config::portable_copy(connect.command_config.as_deref(), &bootstrap)?)?;
    Ok(output::line(&format!(
        "created profile {} for {bootstrap} in {}",
        profile.name,
        profile.path.display()
    ))?)
}

fn list(format: &OutputArgs) -> anyhow::Result<()> {
    let mut table = Table::new(&["PROFILE", "BOOTSTRAP", "FILE"]);
    let mut objects = Vec::new();
    let mut unusable = 0;
    for profile in Profile::all()? {
        let address = profile.check().and_then(|()| {
            command_config::bootstrap_servers(&profile.path)?.context("bootstrap.servers is not set")
        });
        if let Err(error) = &address {
            note!("warning: profile {}: {error:#}", profile.name);
            unusable += 1;
        }
        let address = address.ok();
        let file = profile.path.display().to_string();
        objects.push(json!({"profile": profile.name, "bootstrap": address, "file": file}));
        table.row(vec![profile.name, output::or_dash(address), file]);
    }
    if format.is_json() {
        output::json(&objects.into())?;
    } else if objects.is_empty() {
        note!("no profiles; see `ottla profile create --help`");
    } else {
        table.print()?;
    }
    ensure!(unusable == 0, "{} cannot be used", output::count(unusable, "profile"));
    Ok(())
}
