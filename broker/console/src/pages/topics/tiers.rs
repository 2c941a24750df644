//! What a tiered topic has on the disks and in the bucket, as its leaders describe it.

use crate::error::Result;
use crate::view::format::{count, timestamp};
use crate::view::{Tone, notice, section, table};
use crate::visit::Visit;
use maud::{Markup, html};
use ottla_admin::text;
use ottla_client::tier::TieredPartition;
use ottla_client::{PartitionDescription, TopicDescription};
use std::collections::BTreeMap;

type Cell = fn(&TieredPartition) -> Option<String>;

const COLUMNS: [(&str, Cell); 6] = [
    ("#Offsets in the bucket", |led| Some(offsets(led.log_start_offset, led.tiered_end_offset?))),
    ("#In the bucket", |led| led.remote_bytes.map(text::bytes)),
    ("#Offsets on disk", |led| Some(offsets(led.local_start_offset, led.high_watermark))),
    ("#On disk", |led| Some(text::bytes(led.local_bytes))),
    ("#To upload", |led| led.pending_bytes.map(text::bytes)),
    ("#Uploaded until (UTC)", |led| led.complete_until.map(timestamp)),
];

fn offsets(start: i64, end: i64) -> String {
    if start < end { format!("{start}–{}", end - 1) } else { "none".to_owned() }
}

fn offloaded_offsets(led: &TieredPartition) -> u64 {
    led.local_start_offset.saturating_sub(led.log_start_offset).max(0).unsigned_abs()
}

/// An estimate of the bytes that are only in the bucket.
fn offloaded_bytes(led: &TieredPartition) -> Option<u64> {
    if offloaded_offsets(led) == 0 {
        return Some(0);
    }
    let bytes_in_both = led.local_bytes.saturating_sub(led.pending_bytes?);
    Some(led.remote_bytes?.saturating_sub(bytes_in_both))
}

/// Every partition of the topic, with `None` if its leader has not described it.
pub struct Tiers(BTreeMap<i32, Option<TieredPartition>>);

impl Tiers {
    /// Returns `None` unless a broker says that the topic is tiered.
    pub async fn read(visit: &Visit, topic: &TopicDescription) -> Result<Option<Self>> {
        let describe = async |id| visit.admin().tiered_partitions(id, Some(&topic.name)).await;
        let answers = visit.ask_brokers(describe).await?;
        let mut described = BTreeMap::new();
        for (broker, partitions) in answers {
            described.extend(partitions.into_iter().map(|led| ((broker, led.partition), led)));
        }
        if described.is_empty() {
            return Ok(None);
        }
        let at_leaders = topic
            .partitions
            .iter()
            .map(|partition| (partition.index, described.remove(&(partition.leader, partition.index))));
        Ok(Some(Self(at_leaders.collect())))
    }

    /// Unknown if the value of any partition is.
    fn sum(&self, value_of: fn(&TieredPartition) -> Option<u64>) -> Option<u64> {
        self.0.values().try_fold(0_u64, |sum, led| Some(sum.saturating_add(value_of(led.as_ref()?)?)))
    }

    /// The sizes on disk and in the bucket, in words.
    pub fn sizes(&self) -> [String; 2] {
        [
            ("on disk", self.sum(|led| Some(led.local_bytes))),
            ("in the bucket", self.sum(|led| led.remote_bytes)),
        ]
        .map(|(place, bytes)| {
            format!("{} {place}", bytes.map_or_else(|| "unknown size".to_owned(), text::bytes))
        })
    }

    /// Says how much a search may have to download.
    pub fn search_notice(&self) -> Markup {
        let amount = match self.sum(|led| Some(offloaded_offsets(led))).zip(self.sum(offloaded_bytes)) {
            Some((0, _)) => return html! {},
            Some((offsets, bytes)) => format!("about {} ({})", text::bytes(bytes), count(offsets, "offset")),
            None => "an unknown amount".to_owned(),
        };
        let advice = "A search or an export downloads the part that it reaches.";
        notice(Tone::Neutral, &format!("Of this topic, {amount} is only in the bucket. {advice}"))
    }

    pub fn section(&self, shown: &[PartitionDescription]) -> Markup {
        let mut headings = vec!["Partition"];
        headings.extend(COLUMNS.map(|(heading, _)| heading));
        let rows = html! { @for partition in shown { tr {
            td { "Partition " (partition.index) }
            @for (_, cell) in COLUMNS {
                td.number { @match self.0.get(&partition.index).and_then(Option::as_ref).and_then(cell) {
                    Some(value) => { (value) }
                    None => { span.muted { "unknown" } }
                } }
            }
        } } };
        section("Tiers", table(&headings, rows))
    }
}
