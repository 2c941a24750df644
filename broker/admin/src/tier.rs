//! Both tiers of the tiered partitions, as their leaders describe them.

use ottla_client::tier::TieredPartition;
use ottla_client::{Admin, ClientError};
use tokio::task::JoinSet;

#[derive(Debug, Default)]
pub struct Tiers {
    /// Sorted by topic and partition. A partition without a leader is absent.
    pub partitions: Vec<TieredPartition>,
    /// The brokers whose partitions are unknown.
    pub silent: Vec<(i32, ClientError)>,
}

pub async fn describe(admin: &Admin, topic: Option<&str>) -> Result<Tiers, ClientError> {
    let mut asked = JoinSet::new();
    for broker in admin.client().broker_ids().await? {
        let admin = admin.clone();
        let topic = topic.map(str::to_owned);
        asked.spawn(async move { (broker, admin.tiered_partitions(broker, topic.as_deref()).await) });
    }
    let mut tiers = Tiers::default();
    for (broker, answer) in asked.join_all().await {
        match answer {
            Ok(partitions) => tiers.partitions.extend(partitions),
            Err(error) => tiers.silent.push((broker, error)),
        }
    }
    // Just after an election, two brokers can describe a partition. The one with more records is kept.
    tiers.partitions.sort_by(|a, b| {
        (&a.topic, a.partition, b.high_watermark).cmp(&(&b.topic, b.partition, a.high_watermark))
    });
    tiers.partitions.dedup_by(|a, b| a.topic == b.topic && a.partition == b.partition);
    Ok(tiers)
}
