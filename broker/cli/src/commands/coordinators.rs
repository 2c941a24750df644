//! Tells whether a list that was gathered from all coordinators can be whole.

use crate::output;
use anyhow::ensure;
use ottla_client::Admin;

/// Fails if partitions of the internal `topic` have no leader, because no broker lists their `items`. The topic may
/// not exist yet, or be hidden from the caller.
pub(crate) async fn ensure_all_answered(admin: &Admin, topic: &str, items: &str) -> anyhow::Result<()> {
    let described = admin.describe_topics(&[topic.to_owned()]).await?;
    let partitions = described.iter().flat_map(|(_, topic)| topic).flat_map(|topic| &topic.partitions);
    let leaderless = partitions.filter(|partition| partition.leader < 0).count();
    ensure!(
        leaderless == 0,
        "the list lacks the {items} in {} of {topic} without a leader; see `ottla cluster health`",
        output::count(leaderless, "partition")
    );
    Ok(())
}
