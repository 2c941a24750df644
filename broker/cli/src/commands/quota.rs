//! `ottla quota`: client quotas of users, client ids and IP addresses.

use crate::args::{ConnectArgs, OutputArgs, key_value};
use crate::output::{self, Table, note};
use anyhow::{Context, bail};
use clap::{Args, Subcommand};
use ottla_admin::input;
use ottla_client::{Admin, ClientQuotas, QuotaChange};
use ottla_types::quota::{EntityName, QuotaEntity, QuotaKey};
use serde_json::{Map, Value, json};
use std::collections::BTreeMap;

const EXAMPLES: &str = "\
Examples:
  ottla quota set --user alice producer_byte_rate=1MiB consumer_byte_rate=2MiB
  ottla quota set --default-user request_percentage=50     for each user without such a quota
  ottla quota set --user alice --client-id backfill producer_byte_rate=102400
  ottla quota set --default-ip connection_creation_rate=20
  ottla quota list --user alice
  ottla quota remove --user alice producer_byte_rate";

#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct QuotaArgs {
    #[command(subcommand)]
    command: QuotaCommand,
}

#[derive(Debug, Subcommand)]
enum QuotaCommand {
    /// Show all quotas, or those of the entities that include the given user, client id or address.
    List {
        #[command(flatten)]
        entity: EntityArgs,
        #[command(flatten)]
        output: OutputArgs,
        #[command(flatten)]
        connect: ConnectArgs,
    },
    /// Set quotas of an entity.
    Set {
        /// producer_byte_rate, consumer_byte_rate, request_percentage or controller_mutation_rate, and for an
        /// address connection_creation_rate.
        #[arg(required = true, value_name = "KEY=VALUE", value_parser = limit)]
        limits: Vec<(QuotaKey, f64)>,
        #[command(flatten)]
        alter: AlterArgs,
    },
    /// Remove quotas of an entity.
    Remove {
        /// The quotas to remove; all of them if omitted.
        #[arg(value_name = "KEY", value_parser = key)]
        keys: Vec<QuotaKey>,
        #[command(flatten)]
        alter: AlterArgs,
    },
}

#[derive(Debug, Args)]
struct AlterArgs {
    /// Validate the change without applying it.
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    entity: EntityArgs,
    #[command(flatten)]
    connect: ConnectArgs,
}

#[derive(Debug, Args)]
struct EntityArgs {
    /// A user.
    #[arg(long, value_name = "NAME", value_parser = input::user, conflicts_with = "default_user", help_heading = "Entity")]
    user: Option<String>,
    /// Each user that has no quota of its own.
    #[arg(long, help_heading = "Entity")]
    default_user: bool,
    /// A client id, alone or together with a user.
    #[arg(long, value_name = "ID", conflicts_with = "default_client_id", help_heading = "Entity")]
    client_id: Option<String>,
    /// Each client id that has no quota of its own.
    #[arg(long, help_heading = "Entity")]
    default_client_id: bool,
    /// An IPv4 or IPv6 address.
    #[arg(long, value_name = "ADDRESS", value_parser = input::address, conflicts_with = "default_ip", help_heading = "Entity")]
    ip: Option<std::net::IpAddr>,
    /// Each address that has no quota of its own.
    #[arg(long, help_heading = "Entity")]
    default_ip: bool,
}

impl EntityArgs {
    fn entity(&self) -> QuotaEntity {
        let part = |name: Option<&str>, is_default: bool| {
            (name.is_some() || is_default).then(|| EntityName::from_nullable(name))
        };
        QuotaEntity {
            user: part(self.user.as_deref(), self.default_user),
            client_id: part(self.client_id.as_deref(), self.default_client_id),
            ip: part(self.ip.map(|ip| ip.to_string()).as_deref(), self.default_ip),
        }
    }
}

impl AlterArgs {
    async fn connect(&self) -> anyhow::Result<(Admin, QuotaEntity)> {
        let entity = self.entity.entity();
        if entity == QuotaEntity::default() {
            bail!("name the entity with --user, --client-id, --ip or one of their defaults");
        }
        Ok((Admin::confirmed(self.connect.connect().await?).await?, entity))
    }

    async fn apply(&self, admin: &Admin, change: QuotaChange, verb: &str) -> anyhow::Result<()> {
        let what = format!("{} of {}", output::count(change.values.len(), "quota"), change.entity);
        for result in admin.alter_client_quotas(&[change], self.dry_run).await? {
            result.with_context(|| what.clone())?;
        }
        let would = if self.dry_run { "would be " } else { "" };
        Ok(output::line(&format!("{what} {would}{verb}"))?)
    }
}

pub(crate) async fn run(args: QuotaArgs) -> anyhow::Result<()> {
    match args.command {
        QuotaCommand::List { entity, output, connect } => {
            let wanted = entity.entity();
            let mut quotas = connect.admin().await?.describe_client_quotas().await?;
            quotas.retain(|entity, _| wanted.parts().all(|part| entity.parts().any(|own| own == part)));
            if output.is_json() { Ok(output::json(&as_json(&quotas))?) } else { print(&quotas) }
        }
        QuotaCommand::Set { limits, alter } => {
            let (admin, entity) = alter.connect().await?;
            let values = limits.into_iter().map(|(key, value)| (key, Some(value))).collect();
            alter.apply(&admin, QuotaChange { entity, values }, "set").await
        }
        QuotaCommand::Remove { keys, alter } => remove(keys, &alter).await,
    }
}

async fn remove(mut keys: Vec<QuotaKey>, alter: &AlterArgs) -> anyhow::Result<()> {
    let (admin, entity) = alter.connect().await?;
    let existing = admin.describe_client_quotas().await?.remove(&entity);
    let existing = existing.with_context(|| format!("{entity} has no quotas"))?;
    if let Some(key) = keys.iter().find(|key| !existing.contains_key(key)) {
        bail!("{entity} has no {key} quota");
    }
    if keys.is_empty() {
        keys.extend(existing.keys());
    }
    let values: BTreeMap<_, _> = keys.into_iter().map(|key| (key, None)).collect();
    alter.apply(&admin, QuotaChange { entity, values }, "removed").await
}

fn print(quotas: &ClientQuotas) -> anyhow::Result<()> {
    if quotas.is_empty() {
        note!("no quotas");
        return Ok(());
    }
    let cell = |name: &Option<EntityName>| {
        name.as_ref().map_or("-", |name| name.as_nullable().unwrap_or("<default>")).to_owned()
    };
    let mut table = Table::new(&["USER", "CLIENT-ID", "IP", "QUOTA", "VALUE"]);
    for (QuotaEntity { user, client_id, ip }, values) in quotas {
        for (key, value) in values {
            table.row(vec![cell(user), cell(client_id), cell(ip), key.to_string(), value.to_string()]);
        }
    }
    Ok(table.print()?)
}

/// As on the wire, a null name denotes the default entity.
fn as_json(quotas: &ClientQuotas) -> Value {
    let entries = quotas.iter().map(|(entity, values)| {
        let entity: Map<_, _> = entity
            .parts()
            .map(|(entity_type, name)| (entity_type.to_owned(), json!(name.as_nullable())))
            .collect();
        let values: Map<_, _> = values.iter().map(|(key, value)| (key.to_string(), json!(value))).collect();
        json!({"entity": entity, "quotas": values})
    });
    entries.collect()
}

fn key(name: &str) -> Result<QuotaKey, String> {
    QuotaKey::from_name(name)
        .ok_or_else(|| format!("the quota keys are {}", QuotaKey::ALL.map(QuotaKey::name).join(", ")))
}

fn limit(text: &str) -> Result<(QuotaKey, f64), String> {
    let (name, value) = key_value(text)?;
    let key = key(&name)?;
    Ok((key, input::quota(key, &value).map_err(|reason| format!("the value {reason}"))?))
}
