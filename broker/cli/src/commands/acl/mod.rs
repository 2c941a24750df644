//! `ottla acl` lists, adds, removes and checks ACLs.

mod check;
mod selection;

use crate::args::{ConnectArgs, OutputArgs};
use crate::output::{self, Table};
use anyhow::{anyhow, bail};
use clap::{Args, Subcommand};
use ottla_client::Admin;
use ottla_types::acl::{Acl, AclFilter, PatternFilter};
use ottla_types::security::Principal;
use selection::{EntryArgs, ResourceArgs};
use std::collections::BTreeSet;

const EXAMPLES: &str = "\
Examples:
  ottla acl add --principal User:shop --producer --topic orders
  ottla acl add --principal User:billing --consumer --topic orders --group billing
  ottla acl add --principal User:audit --operation read --topic logs. --prefixed
  ottla acl list --topic orders
  ottla acl check --principal User:shop --operation write --topic orders
  ottla acl remove --principal User:shop --all";

#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct AclArgs {
    #[command(subcommand)]
    command: AclCommand,
}

#[derive(Debug, Subcommand)]
enum AclCommand {
    /// List all ACLs, or those of a principal, or those that cover a resource.
    #[command(visible_alias = "ls")]
    List(ListArgs),
    /// Allow or deny operations.
    Add(AddArgs),
    /// Remove the ACLs that `add` creates with the same flags.
    #[command(visible_alias = "rm")]
    Remove(RemoveArgs),
    /// Show whether a principal may perform an operation, and which rule decides.
    Check(check::CheckArgs),
}

#[derive(Debug, Args)]
struct ListArgs {
    /// List only the ACLs that name this principal.
    #[arg(long, value_parser = ottla_admin::input::principal)]
    principal: Option<Principal>,
    #[command(flatten)]
    resources: ResourceArgs,
    #[command(flatten)]
    output: OutputArgs,
    #[command(flatten)]
    connect: ConnectArgs,
}

#[derive(Debug, Args)]
struct AddArgs {
    #[command(flatten)]
    entry: EntryArgs,
    #[command(flatten)]
    connect: ConnectArgs,
}

#[derive(Debug, Args)]
// Kafka's tools can store a host that is no address.
#[command(mut_arg("host", |arg| arg.value_parser(clap::value_parser!(String))))]
// They can also store a principal that `add` would correct.
#[command(mut_arg("principal", |arg| arg.value_parser(stored_principal)))]
struct RemoveArgs {
    #[command(flatten)]
    entry: EntryArgs,
    /// Remove every Allow and Deny of the principals, on the named resources or on all.
    #[arg(long, conflicts_with_all = ["operation", "producer", "consumer", "deny", "host"])]
    all: bool,
    #[command(flatten)]
    connect: ConnectArgs,
}

fn stored_principal(text: &str) -> Result<Principal, String> {
    text.parse().or_else(|_| ottla_admin::input::principal(text))
}

pub(crate) async fn run(args: AclArgs) -> anyhow::Result<()> {
    match args.command {
        AclCommand::List(args) => list(args).await,
        AclCommand::Add(args) => add(args).await,
        AclCommand::Remove(args) => remove(args).await,
        AclCommand::Check(args) => check::run(args).await,
    }
}

async fn list(args: ListArgs) -> anyhow::Result<()> {
    let admin = args.connect.admin().await?;
    let principal = args.principal.map(|principal| principal.to_string());
    let mut acls = BTreeSet::new();
    for filter in
        args.resources.filters(AclFilter { principal, pattern: PatternFilter::Match, ..AclFilter::default() })
    {
        acls.extend(admin.describe_acls(&filter).await?);
    }
    if args.output.is_json() {
        return Ok(output::json(&serde_json::to_value(acls)?)?);
    }
    let mut table = Table::new(&["PRINCIPAL", "PERMISSION", "OPERATION", "TYPE", "PATTERN", "NAME", "HOST"]);
    for Acl { principal, resource_type, pattern_type, resource_name, host, operation, permission } in &acls {
        let cells = [
            principal,
            permission.name(),
            operation.name(),
            resource_type.name(),
            pattern_type.name(),
            resource_name,
            host,
        ];
        table.row(cells.map(str::to_owned).into());
    }
    Ok(table.print()?)
}

async fn add(args: AddArgs) -> anyhow::Result<()> {
    let acls = args.entry.acls().map_err(|error| anyhow!(error))?;
    acls.iter().try_for_each(ottla_admin::input::check_new_acl).map_err(|error| anyhow!(error))?;
    let results = Admin::confirmed(args.connect.connect().await?).await?.create_acls(&acls).await?;
    let mut failed = BTreeSet::new();
    for (acl, result) in acls.iter().zip(results) {
        match result {
            Ok(()) => output::line(&format!("added: {acl}"))?,
            Err(error) => drop(failed.insert(error.to_string())),
        }
    }
    fail_if_any(failed)
}

async fn remove(args: RemoveArgs) -> anyhow::Result<()> {
    let filters = if args.all {
        args.entry.broad_filters()
    } else {
        args.entry.acls().map_err(|error| anyhow!(error))?.into_iter().map(AclFilter::from).collect()
    };
    let (mut removed, mut failed) = (BTreeSet::new(), BTreeSet::new());
    for result in Admin::confirmed(args.connect.connect().await?).await?.delete_acls(&filters).await? {
        match result {
            Ok(acls) => removed.extend(acls),
            Err(error) => drop(failed.insert(error.to_string())),
        }
    }
    for acl in &removed {
        output::line(&format!("removed: {acl}"))?;
    }
    if removed.is_empty() && failed.is_empty() {
        bail!("no ACL matches; see `ottla acl list`");
    }
    fail_if_any(failed)
}

fn fail_if_any(errors: BTreeSet<String>) -> anyhow::Result<()> {
    if errors.is_empty() { Ok(()) } else { Err(anyhow!(Vec::from_iter(errors).join("\n       "))) }
}
