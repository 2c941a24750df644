//! Counts the records that new settings of a topic would put beyond its retention.

use crate::text::count;
use crate::time;
use ottla_client::activity::Query;
use ottla_client::{Admin, AlterOp, ClientError, ConfigEntry, ConfigResource, Isolation, OffsetSpec};
use ottla_types::TopicPartition;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

const KEYS: [&str; 3] = ["cleanup.policy", "retention.ms", "retention.bytes"];

/// The counts are of offsets, and so include markers and the gaps of compaction.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Expiry {
    /// The leaders would delete these at their next check.
    deleted: u64,
    /// These are beyond the retention too, by their timestamps and their mean size, but the leaders would keep them.
    kept: u64,
    total: u64,
    /// A leader cannot tell what it would keep, so `deleted` has all that is beyond the retention there.
    is_estimate: bool,
    /// The topic is compacted from now on. What that deletes depends on the keys, and is not counted.
    begins_compaction: bool,
}

impl Expiry {
    /// Whether the change costs records, now or soon.
    #[must_use]
    pub const fn loses_records(self) -> bool {
        self.deleted > 0 || self.kept > 0 || self.begins_compaction
    }
}

impl fmt::Display for Expiry {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let bound = if self.is_estimate { "up to about " } else { "" };
        let total = count(self.total as usize, "record");
        if self.begins_compaction {
            write!(formatter, "compaction deletes each record whose key has a later one; apart from that, ")?;
        }
        match (self.deleted, self.kept) {
            (0, 0) => return write!(formatter, "none of the topic's {total} is beyond the new retention"),
            (0, _) => write!(formatter, "this deletes none of the topic's {total} yet")?,
            (deleted, _) => {
                write!(formatter, "this deletes {bound}{deleted} of the topic's {total} for good")?
            }
        }
        match self.kept {
            0 => Ok(()),
            kept => write!(
                formatter,
                "; about {kept} will follow later, because retention deletes only whole segments, counts from the \
                 arrival of a record, and spares unfinished jobs. To delete records now, trim or empty the topic"
            ),
        }
    }
}

fn value_after<'a>(entry: &'a ConfigEntry, changes: &'a [(String, AlterOp)]) -> Option<&'a str> {
    match changes.iter().find(|(key, _)| *key == entry.key) {
        Some((_, AlterOp::Set(value))) => Some(value),
        Some(_) if entry.is_set() => entry.synonyms.get(1)?.value.as_deref(),
        _ => entry.value.as_deref(),
    }
}

/// The factor from a broker's default to milliseconds, if the topic returns to that.
fn inherited_unit_ms(entry: &ConfigEntry, changes: &[(String, AlterOp)]) -> i64 {
    let is_deleted = changes.iter().any(|(key, change)| *key == entry.key && *change == AlterOp::Delete);
    match entry
        .synonyms
        .get(1)
        .filter(|_| is_deleted && entry.is_set())
        .and_then(|it| it.key.rsplit('.').next())
    {
        Some("hours") => 3_600_000,
        Some("minutes") => 60_000,
        _ => 1,
    }
}

/// Returns `None` if the changes do not concern the retention.
pub async fn preview(
    admin: &Admin,
    topic: &str,
    changes: &[(String, AlterOp)],
) -> Result<Option<Expiry>, ClientError> {
    if !changes.iter().any(|(key, _)| KEYS.contains(&key.as_str())) {
        return Ok(None);
    }
    let entries =
        admin.describe_configs(&ConfigResource::topic(topic), Some(&KEYS.map(str::to_owned)), true).await?;
    let unknown = |key| ClientError::Misuse(format!("the broker does not disclose {key}"));
    let entry = |key| entries.iter().find(|entry| entry.key == key).ok_or_else(|| unknown(key));
    let value = |key| value_after(entry(key)?, changes).ok_or_else(|| unknown(key));
    let deletes = value(KEYS[0])?.contains("delete");
    let limit = |key| {
        let number = value(key)?.trim().parse::<i64>().map_err(|_| unknown(key))?;
        Ok::<_, ClientError>(Some(number).filter(|number| deletes && *number >= 0))
    };
    let unit_ms = inherited_unit_ms(entry(KEYS[1])?, changes);
    let max_age_ms = limit(KEYS[1])?.map(|age| age.saturating_mul(unit_ms));
    // Any other setting might change what the leaders keep.
    let asks_leaders = changes.iter().all(|(key, _)| KEYS.contains(&key.as_str()));
    let expiry = count_expired(admin, topic, max_age_ms, limit(KEYS[2])?, asks_leaders).await?;
    let was_compacted = entry(KEYS[0])?.value.as_deref().is_some_and(|policy| policy.contains("compact"));
    Ok(Some(Expiry { begins_compaction: value(KEYS[0])?.contains("compact") && !was_compacted, ..expiry }))
}

async fn count_expired(
    admin: &Admin,
    topic: &str,
    max_age_ms: Option<i64>,
    max_bytes: Option<i64>,
    asks_leaders: bool,
) -> Result<Expiry, ClientError> {
    let (mut partitions, mut leaders) = (Vec::new(), BTreeSet::new());
    for (name, described) in admin.describe_topics(&[topic.to_owned()]).await? {
        for partition in described.map_err(|error| ClientError::refused(&name, error))?.partitions {
            partitions.push(TopicPartition::new(topic, partition.index));
            leaders.insert(partition.leader);
        }
    }
    let logs = admin.log_ranges(&partitions, Isolation::ReadUncommitted).await?;
    let mut first_kept = BTreeMap::new();
    if let Some(age_ms) = max_age_ms {
        let since = OffsetSpec::Timestamp(time::now_ms().saturating_sub(age_ms).max(0));
        first_kept = admin.offsets(&partitions, since, Isolation::ReadUncommitted).await?;
    }
    let mut sizes = BTreeMap::new();
    for &leader in leaders.iter().filter(|_| max_bytes.is_some()) {
        let activity = admin.activity(leader, Query::Topics { name: Some(topic.to_owned()) }).await?;
        sizes.extend(activity.topics.into_iter().flat_map(|topic| topic.partition_bytes));
    }
    let mut retained_from = BTreeMap::new();
    let (ms, bytes) = (max_age_ms.unwrap_or(-1), max_bytes.unwrap_or(-1));
    for &leader in leaders.iter().filter(|_| asks_leaders) {
        // Without an answer, its partitions get the estimate.
        let answer = admin.activity(leader, Query::Retention { topic: topic.to_owned(), ms, bytes }).await;
        retained_from.extend(answer.into_iter().flat_map(|activity| activity.retained_from));
    }
    let mut expiry = Expiry::default();
    for (at, log) in logs {
        let records = (log.end - log.start).max(0).unsigned_abs();
        let before = |offset: &i64| (offset - log.start).max(0).unsigned_abs().min(records);
        let too_old = match first_kept.get(&at) {
            None => 0,
            Some(-1) => records,
            Some(offset) => before(offset),
        };
        let mut too_many = 0;
        if let Some(max_bytes) = max_bytes {
            let moved = || ClientError::Misuse(format!("{at} has changed its leader; try again"));
            let bytes = *sizes.get(&at.partition).ok_or_else(moved)?;
            let surplus = bytes.saturating_sub(max_bytes.unsigned_abs());
            too_many = (u128::from(records) * u128::from(surplus) / u128::from(bytes.max(1))) as u64;
        }
        let (beyond, known) = (too_old.max(too_many), retained_from.get(&at.partition).map(before));
        let deleted = known.unwrap_or(beyond);
        expiry.is_estimate |= known.is_none() && beyond > 0;
        expiry.deleted += deleted;
        expiry.kept += beyond.saturating_sub(deleted);
        expiry.total += records;
    }
    Ok(expiry)
}
