//! Keeps the retention that a topic has inherited from the brokers of a lost cluster.
//!
//! The topic gets the inherited value as a setting of its own, unless the new cluster has the same default. A value
//! that the backup lacks is unlimited for a tiered topic, because any guess could delete its history.

use ottla_metadata::{ConfigResource, ConfigSource, Image, StaticSettings, TopicImage};
use ottla_types::{BrokerId, is_internal_topic};
use std::collections::BTreeMap;

const RETENTION_MS: &str = "retention.ms";
const RETENTION_BYTES: &str = "retention.bytes";
/// The topic settings that decide which records are deleted, each with the value that a tiered topic gets if its own is
/// unknown. A tiered topic cannot be compacted, so its policy need not be known.
const KEYS: [(&str, Option<&str>); 3] =
    [(RETENTION_MS, Some("-1")), (RETENTION_BYTES, Some("-1")), ("cleanup.policy", None)];

type Settings = BTreeMap<String, String>;

/// What a topic without settings of its own has on `broker`. The backup of the metadata lacks the broker's `file`.
#[must_use]
pub fn default_retention(image: &Image, broker: BrokerId, file: &StaticSettings) -> Settings {
    let of_key = |(key, _): &(&str, _)| Some(((*key).to_owned(), image.topic_default(key, broker, file)?));
    KEYS.iter().filter_map(of_key).collect()
}

#[derive(Debug)]
struct Inherited {
    key: &'static str,
    /// `None` if the backup lacks the source's default.
    of_source: Option<String>,
    if_unknown: Option<&'static str>,
    /// Each default that may apply in the restored cluster.
    of_target: Vec<String>,
}

/// A setting that a restored topic gets in addition to those that it had.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Added {
    pub key: &'static str,
    pub value: String,
    /// The source had this value.
    pub is_known: bool,
}

#[derive(Debug)]
pub struct KeptRetention(Vec<Inherited>);

impl KeptRetention {
    /// `recorded` is the [`default_retention`] of the source. `file` is that of a broker of the `target`.
    #[must_use]
    pub fn new(backup: &Image, recorded: &Settings, target: &Image, file: &StaticSettings) -> Self {
        let inherited = KEYS.map(|(key, if_unknown)| {
            let synonyms = backup.topic_setting("", key, BrokerId::NONE, &StaticSettings::new());
            let dynamic =
                synonyms.into_iter().find(|synonym| synonym.source == ConfigSource::DynamicDefaultBroker);
            let dynamic = dynamic.map(|synonym| synonym.value);
            // The restore copies a dynamic default, but an operator may put that of the target back.
            let brokers = target.data_brokers().map(|broker| broker.id).chain([BrokerId::NONE]);
            let present = brokers.filter_map(|broker| target.topic_default(key, broker, file));
            let of_target = present.chain(dynamic.clone()).collect();
            Inherited { key, of_source: recorded.get(key).cloned().or(dynamic), if_unknown, of_target }
        });
        Self(inherited.into())
    }

    pub(super) fn additions(&self, backup: &Image, topic: &TopicImage) -> Vec<Added> {
        if is_internal_topic(&topic.name) {
            return Vec::new();
        }
        let own = backup.config(&ConfigResource::topic(&*topic.name));
        let is_tiered = backup.tier_id(topic.id).is_some();
        let addition = |inherited: &Inherited| {
            let value = inherited.of_source.as_deref().or(inherited.if_unknown.filter(|_| is_tiered))?;
            let could_differ = inherited.of_target.iter().any(|default| default != value);
            could_differ.then(|| Added {
                key: inherited.key,
                value: value.to_owned(),
                is_known: inherited.of_source.is_some(),
            })
        };
        let unset = self.0.iter().filter(|inherited| own.is_none_or(|own| !own.contains_key(inherited.key)));
        unset.filter_map(addition).collect()
    }

    /// The `retention.ms` and the `retention.bytes` of a topic after its restore.
    #[must_use]
    pub fn limits(&self, backup: &Image, topic: &TopicImage) -> (Option<i64>, Option<i64>) {
        let additions = self.additions(backup, topic);
        let limit = |key: &str| {
            let own = backup.config(&ConfigResource::topic(&*topic.name)).and_then(|own| own.get(key));
            let added = additions.iter().find(|added| added.key == key).map(|added| &added.value);
            let inherited = self.0.iter().find(|inherited| inherited.key == key)?.of_target.last();
            own.or(added).or(inherited)?.trim().parse().ok()
        };
        (limit(RETENTION_MS), limit(RETENTION_BYTES))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_metadata::record::{self, TierStage, TopicTier, topic_id_bytes};
    use ottla_types::{TopicId, Uuid};

    const YEAR_MS: i64 = 365 * 86_400_000;
    const WEEK_MS: i64 = 7 * 86_400_000;

    fn settings(pairs: &[(&str, &str)]) -> Settings {
        pairs.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect()
    }

    fn set(image: &mut Image, resource: ConfigResource, key: &str, value: &str) {
        let record = record::Config {
            resource_type: resource.kind.id(),
            resource_name: resource.name,
            key: key.into(),
            value: Some(value.into()),
        };
        image.replay(&record.into()).unwrap();
    }

    /// Has the tiered topic `t`, and the topic `plain`.
    fn source() -> Image {
        let mut image = Image::default();
        let id = |number| TopicId(Uuid::from_slice(&[number; 16]).unwrap());
        for (name, number) in [("t", 1), ("plain", 2)] {
            image
                .replay(&record::Topic { name: name.into(), topic_id: topic_id_bytes(id(number)) }.into())
                .unwrap();
        }
        image.replay(&TopicTier::new(id(1), 1, TierStage::Enabled).into()).unwrap();
        image
    }

    fn kept(source: &Image, old_file: &[(&str, &str)], new_file: &[(&str, &str)]) -> KeptRetention {
        let recorded = default_retention(source, BrokerId(1), &settings(old_file));
        KeptRetention::new(source, &recorded, &Image::default(), &settings(new_file))
    }

    /// The added settings, and the limits.
    fn outcome(kept: &KeptRetention, source: &Image, topic: &str) -> (String, i64, i64) {
        let topic = source.topic_by_name(topic).unwrap();
        let added = Vec::from_iter(
            kept.additions(source, topic).iter().map(|added| format!("{}={}", added.key, added.value)),
        );
        let (ms, bytes) = kept.limits(source, topic);
        (added.join(" "), ms.unwrap(), bytes.unwrap())
    }

    #[test]
    fn a_default_is_added_only_if_the_new_cluster_has_another_one() {
        let source = source();
        let year = [("log.retention.hours", "8760")];
        let short = [("log.retention.minutes", "1"), ("log.retention.bytes", "9")];
        let of = |old: &[_], new: &[_]| outcome(&kept(&source, old, new), &source, "t");
        assert_eq!(of(&year, &year), (String::new(), YEAR_MS, -1));
        assert_eq!(of(&year, &[]), (format!("retention.ms={YEAR_MS}"), YEAR_MS, -1));
        assert_eq!(of(&[], &short), (format!("retention.ms={WEEK_MS} retention.bytes=-1"), WEEK_MS, -1));
        assert_eq!(of(&short, &[]), ("retention.ms=60000 retention.bytes=9".into(), 60_000, 9));
        assert_eq!(of(&[("log.cleanup.policy", "compact")], &[]).0, "cleanup.policy=compact");
    }

    #[test]
    fn a_setting_of_the_topic_stays() {
        let mut source = source();
        set(&mut source, ConfigResource::topic("t"), RETENTION_MS, "5");
        let kept = kept(&source, &[("log.retention.hours", "8760")], &[]);
        assert_eq!(outcome(&kept, &source, "t"), (String::new(), 5, -1));
    }

    #[test]
    fn the_setting_of_a_broker_outlasts_the_dynamic_default_that_is_restored() {
        let mut source = source();
        set(&mut source, ConfigResource::all_brokers(), "log.retention.ms", "5");
        set(&mut source, ConfigResource::broker(BrokerId(1)), "log.retention.ms", &WEEK_MS.to_string());
        assert_eq!(outcome(&kept(&source, &[], &[]), &source, "t").1, WEEK_MS);
    }

    #[test]
    fn a_tiered_topic_keeps_everything_if_its_retention_is_unknown() {
        let mut source = source();
        let file = settings(&[("log.retention.bytes", "9")]);
        let of = |source: &Image, topic| {
            outcome(&KeptRetention::new(source, &Settings::new(), &Image::default(), &file), source, topic)
        };
        assert_eq!(of(&source, "t"), ("retention.ms=-1 retention.bytes=-1".into(), -1, -1));
        assert_eq!(of(&source, "plain"), (String::new(), WEEK_MS, 9));
        set(&mut source, ConfigResource::all_brokers(), "log.retention.ms", "5");
        assert_eq!(of(&source, "t"), ("retention.ms=5 retention.bytes=-1".into(), 5, -1));
    }
}
