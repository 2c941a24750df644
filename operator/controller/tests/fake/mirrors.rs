//! The mirrors of the fake brokers. The source of the mirror `old` has the topic `t`.

use ottla_client::mirror::{MirrorAction, MirrorConfig, MirrorStatus, is_secret};
use serde_json::{from_value, json};
use std::collections::BTreeMap;

#[derive(Default)]
pub struct FakeMirrors {
    pub all: BTreeMap<String, MirrorStatus>,
    pub config: Option<MirrorConfig>,
    /// Every request that needs the source remains unanswered.
    pub source_hangs: bool,
    /// A move takes 12 s, and then reports that it waits.
    pub source_is_slow: bool,
}

impl FakeMirrors {
    pub fn alter(&mut self, name: String, action: MirrorAction) {
        let mirror = self
            .all
            .entry(name.clone())
            .or_insert(MirrorStatus { name: name.clone(), ..MirrorStatus::default() });
        match action {
            MirrorAction::Create { config } | MirrorAction::Update { config } => {
                self.config = MirrorConfig::parse(&config).ok();
                let shown =
                    |(key, value): (String, String)| (key.clone(), (!is_secret(&key)).then_some(value));
                mirror.config = config.0.into_iter().map(shown).collect();
            }
            MirrorAction::Start { topics, .. } => {
                mirror.started.extend(topics);
                let topic = if name == "old" { "t" } else { "other" };
                mirror.topics = from_value(json!([{"name": topic, "partitions": [{"lag_ms": 0}]}])).unwrap();
            }
            MirrorAction::Pause { .. } => mirror.is_paused = true,
            MirrorAction::Delete {} => _ = self.all.remove(&name),
            other => panic!("unexpected {other:?}"),
        }
    }
}
