//! `ottla acl check` runs the broker's authorizer on a copy of the cluster's ACLs.

use super::selection::ResourceArgs;
use crate::args::ConnectArgs;
use crate::output;
use anyhow::bail;
use clap::Args;
use ottla_admin::access::{Policy, Verdict};
use ottla_admin::input;
use ottla_types::acl::Operation;
use ottla_types::security::Principal;
use std::net::IpAddr;

#[derive(Debug, Args)]
pub(crate) struct CheckArgs {
    /// The principal of the client, such as `User:alice`.
    #[arg(long, value_parser = input::principal)]
    principal: Principal,
    #[command(flatten)]
    resources: ResourceArgs,
    /// Comma-separated operations; by default, all that apply to the resource.
    #[arg(long, value_delimiter = ',')]
    operation: Vec<Operation>,
    /// The IP address of the client. By default, the check covers every address.
    #[arg(long, value_name = "IP", value_parser = input::address)]
    host: Option<IpAddr>,
    #[command(flatten)]
    connect: ConnectArgs,
}

pub(super) async fn run(args: CheckArgs) -> anyhow::Result<()> {
    let resources = args.resources.resources();
    if resources.is_empty() {
        bail!("name a resource with --topic, --group, --transactional-id or --cluster");
    }
    let admin = args.connect.admin().await?;
    let policy = Policy::read(&admin).await?;
    let mut is_denied = false;
    for resource in resources {
        let operations =
            if args.operation.is_empty() { resource.resource_type.operations() } else { &args.operation };
        for &operation in operations {
            let verdict = policy.decide(&args.principal, args.host, operation, resource);
            is_denied |= !matches!(verdict, Verdict::Allowed(_));
            output::line(&format!("{operation} on {resource}: {} ({verdict})", verdict.name()))?;
        }
    }
    if is_denied && !args.operation.is_empty() {
        bail!("{} is not authorized", args.principal);
    }
    Ok(())
}
