//! `ottla user disconnect` ends the connections that outlive a revoked credential.

use crate::args::ConnectArgs;
use crate::output::{self, count, note};
use anyhow::ensure;
use clap::Args;
use ottla_client::{Admin, ClientError, MetadataState};
use ottla_types::security::Principal;
use std::collections::BTreeMap;
use tokio::task::JoinSet;

#[derive(Debug, Args)]
pub(super) struct DisconnectArgs {
    /// Name of the user, the subject of a token, or the mapped subject of a certificate; `User:` is optional.
    #[arg(value_parser = ottla_admin::input::user)]
    user: String,
    #[command(flatten)]
    connect: ConnectArgs,
}

pub(super) async fn run(args: DisconnectArgs) -> anyhow::Result<()> {
    let admin = Admin::new(args.connect.connect().await?);
    let principal = Principal::user(&args.user);
    let ask = |broker| {
        let (admin, principal) = (admin.clone(), principal.clone());
        async move { (broker, admin.disconnect(broker, principal.as_str()).await) }
    };
    let requests: JoinSet<_> = brokers(&admin).await?.into_iter().map(ask).collect();
    let mut unsure = Vec::new();
    for (broker, result) in BTreeMap::from_iter(requests.join_all().await) {
        if let Ok(done) = &result {
            output::line(&format!("broker {broker}: closed {}", count(done.connections, "connection")))?;
        }
        match result {
            Ok(done) if done.has_current_credentials => continue,
            Ok(_) => note!("broker {broker}: its metadata, signing keys or trust store may be stale"),
            Err(error) => note!("broker {broker}: {error}"),
        }
        unsure.push(broker);
    }
    ensure!(unsure.is_empty(), "{principal} may still have access to broker {}", output::ids(&unsure));
    Ok(())
}

/// Includes the fenced brokers if a controller can name them, because clients may still reach those.
async fn brokers(admin: &Admin) -> Result<Vec<i32>, ClientError> {
    if admin.check_metadata().await? == MetadataState::Current {
        return Ok(admin.cluster_status().await?.brokers.iter().map(|broker| broker.id).collect());
    }
    admin.client().broker_ids().await
}
