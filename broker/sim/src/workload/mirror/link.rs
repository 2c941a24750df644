//! The administrator's requests for one mirrored topic. Any of them may time out and still take effect, so
//! each is repeated until the committed metadata shows its result.

use super::Stage;
use crate::invariants::mirrors::copy::is_prefix;
use crate::invariants::mirrors::ledger::Ledger;
use crate::network::Site;
use crate::workload::session::sleep_ms;
use ottla_client::NewTopic;
use ottla_types::mirror::{ExistingTopics, MirrorAction, MirrorState, Properties};

pub const MIRROR: &str = "peer";

#[derive(Clone)]
pub struct Link {
    pub stage: Stage,
    /// The site of the copy.
    pub site: Site,
    pub topic: &'static str,
}

impl Link {
    pub fn topics(&self) -> Vec<String> {
        vec![self.topic.to_owned()]
    }

    pub fn opposite(&self) -> Self {
        Self { site: self.site.other(), ..self.clone() }
    }

    /// Visits the copy and the source of each partition.
    pub fn map<T>(&self, mut visit: impl FnMut(&mut Ledger, &Ledger) -> T) -> Vec<T> {
        let targets = self.stage.targets(self.site.other(), self.topic);
        targets.iter().map(|target| self.stage.sides(self.site, target, &mut visit)).collect()
    }

    pub fn all(&self, holds: impl FnMut(&mut Ledger, &Ledger) -> bool) -> bool {
        !self.map(holds).contains(&false)
    }

    pub fn is_in(&self, states: &[MirrorState]) -> bool {
        self.all(|copy, _| copy.state.is_some_and(|state| states.contains(&state)))
    }

    /// Sends the action once, and returns whether it was confirmed. The ledgers check what a consent discards.
    pub async fn send(&self, action: MirrorAction) -> bool {
        let admin = self.stage.admin(self.site).await;
        let mut result = admin.alter_mirror(MIRROR, action.clone()).await;
        let refusal = result.as_ref().err().map(ToString::to_string).unwrap_or_default();
        // A former primary can have deleted records that its successor still has.
        if refusal.contains("has unfinished records") {
            self.reposition().await;
        }
        if let Some((_, rest)) = refusal.split_once("--discard ") {
            let token = rest.split(' ').next().map(str::to_owned);
            result = admin.alter_mirror_with_consent(MIRROR, action.clone(), token).await;
        }
        tracing::info!(site = ?self.site, ?action, ?result, "administrator");
        result.is_ok()
    }

    /// Repeats the action until all partitions are in one of the states.
    pub async fn alter(&self, action: MirrorAction, states: &[MirrorState]) {
        let work = async {
            while !self.is_in(states) {
                self.send(action.clone()).await;
                sleep_ms(if self.is_in(states) { 0 } else { 300 }).await;
            }
        };
        self.stage.step(&format!("{action:?} at {:?}", self.site), work).await;
    }

    pub async fn create_source_topic(&self, partitions: i32, replicas: i16, configs: Vec<(String, String)>) {
        let topics = [NewTopic {
            name: self.topic.to_owned(),
            partitions: Some(partitions),
            replication_factor: Some(replicas),
            assignments: Vec::new(),
            configs,
        }];
        let work = async {
            while self.stage.targets(self.site.other(), self.topic).is_empty() {
                sleep_ms(300).await;
                let _ = self.stage.admin(self.site.other()).await.create_topics(&topics, false).await;
            }
        };
        self.stage.step("a new topic", work).await;
    }

    pub fn settings(&self) -> Properties {
        let source = self.stage.session(self.site.other());
        let servers = (1..=self.stage.brokers).map(|id| source.address(id)).collect::<Vec<_>>().join(",");
        let settings = [
            ("bootstrap.servers", &*servers),
            ("request.timeout.ms", "2000"),
            ("replication.factor", "3"),
            ("topic.properties.exclude", "flush.messages"),
        ];
        Properties(settings.map(|(key, value)| (key.to_owned(), value.to_owned())).into())
    }

    pub async fn create_mirror(&self) {
        let work = async {
            while !self.send(MirrorAction::Create { config: self.settings() }).await {
                sleep_ms(300).await;
            }
        };
        self.stage.step("a new mirror", work).await;
    }

    pub async fn start(&self, topics: &[&str]) {
        let topics = topics.iter().map(ToString::to_string).collect();
        self.alter(MirrorAction::Start { topics, existing: ExistingTopics::Keep }, &[MirrorState::Mirroring])
            .await;
    }

    /// Waits until the copy has all that the source has now, and nothing else.
    pub async fn catch_up(&self) {
        let ends = self.map(|_, source| source.end());
        let has_caught_up = || {
            let mut ends = ends.iter();
            self.all(|copy, source| Some(&copy.end()) >= ends.next() && is_prefix(copy, source))
        };
        let work = async {
            while !has_caught_up() {
                self.undo_late_pause().await;
                sleep_ms(50).await;
            }
        };
        self.stage.step(&format!("the copy at {:?} to reach {ends:?}", self.site), work).await;
        self.map(|copy, _| copy.may_truncate = false);
    }

    /// A request to pause that has timed out may arrive after the one to resume.
    pub async fn undo_late_pause(&self) {
        if self.is_in(&[MirrorState::Paused]) {
            self.send(MirrorAction::Resume { topics: self.topics() }).await;
        }
    }
}
