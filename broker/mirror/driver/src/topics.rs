//! Finds the source's topics that a mirror selects, and has the controller create or update their copies.

use super::link::{Link, source_error};
use super::reports::{BrokerReport, Question};
use ottla_client::mirror::{CopiedSettings, Patterns, Source, SourceMetadata, SourceTopic, TopicOrigin};
use ottla_controller::{CreateTopic, MirrorCommand, SyncedTopic};
use ottla_metadata::Image;
use ottla_metadata::record::MirrorTopic;
use ottla_mirror_core::{SharedHistory, same_defaults};
use ottla_types::ApiError;
use std::collections::{BTreeMap, BTreeSet};

const TOPICS_PER_REQUEST: usize = 100;

/// The source at one moment.
#[derive(Debug)]
pub(super) struct Survey {
    pub source: Source,
    pub metadata: SourceMetadata,
    /// The topics that the source has mirrored from this cluster.
    pub origins: BTreeMap<String, TopicOrigin>,
}

/// The topics to submit, each with the history that it shares if it is writable here.
pub(super) type Selection = BTreeMap<String, Option<SharedHistory>>;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Scope {
    /// The topics that are new or have grown.
    New,
    /// Those, even if the mirror is dormant.
    Start,
    /// Also all that are copied, for their settings.
    All,
}

impl Survey {
    pub fn topics(&self) -> impl Iterator<Item = (&String, &SourceTopic)> {
        self.metadata.topics.iter().filter_map(|(name, topic)| Some((name, topic.as_ref().ok()?)))
    }

    /// True if the source has mirrored a topic back since `ours` began, also into a topic that it created anew.
    pub fn has_reversed(&self, name: &str, ours: &MirrorTopic) -> bool {
        let is_new = self.metadata.topic(name).is_ok_and(|it| !ours.may_have_source(it.id));
        self.origins
            .get(name)
            .is_some_and(|it| it.source_topic_id == ours.id() && (is_new || it.generation > ours.generation))
    }

    pub fn is_mirrored_back(&self, topic: &str) -> bool {
        self.origins.get(topic).is_some_and(|origin| origin.stops.is_none())
    }
}

impl Link {
    pub async fn survey(&self, topics: Option<&[String]>) -> Result<Survey, ApiError> {
        let (source, metadata) = self.open(topics).await?;
        let mut origins = source.origins().await.map_err(source_error)?;
        origins.retain(|it| it.source_cluster_id == self.broker.metadata.image().cluster_id());
        Ok(Survey {
            source,
            metadata,
            origins: origins.into_iter().map(|it| (it.name.clone(), it)).collect(),
        })
    }

    /// Those of `names` that the mirror would create if the source had them.
    pub fn selected<'a>(&self, image: &Image, names: impl Iterator<Item = &'a String>) -> Vec<&'a String> {
        let Some(mirror) = image.mirrors().get(&self.name) else { return Vec::new() };
        let started = self.started(&mirror.record.started);
        names
            .filter(|name| {
                started.matches(name) && self.config.selects_topic(name) && !mirror.retired.contains(*name)
            })
            .collect()
    }

    fn started(&self, patterns: &[String]) -> Patterns {
        let mut compiled = self.patterns.lock();
        if compiled.0 != patterns {
            // The request that added a pattern has compiled them all.
            *compiled = (patterns.to_vec(), Patterns::new(patterns).unwrap_or_default());
        }
        compiled.1.clone()
    }

    /// Returns the topics to submit, and warnings about others.
    pub fn select(&self, survey: &Survey, scope: Scope) -> (Selection, Vec<String>) {
        let (image, mut selection, mut warnings) =
            (self.broker.metadata.image(), Selection::new(), Vec::new());
        for (topic, copy) in image.topics_of_mirror(&self.name) {
            if copy.record.has_ended()
                && !survey.has_reversed(&topic.name, &copy.record)
                && survey.metadata.topic(&topic.name).is_ok_and(|it| !copy.record.may_have_source(it.id))
            {
                warnings.push(format!("topic {}: the source has another topic of this name; to copy it, delete this one and start it", topic.name));
            }
            let Some(theirs) =
                survey.metadata.topic(&topic.name).ok().filter(|it| copy.record.may_have_source(it.id))
            else {
                continue;
            };
            let has_grown = theirs.leaders.len() > copy.partitions.len();
            if !copy.record.has_ended() && (scope == Scope::All || has_grown) {
                selection.insert(topic.name.to_string(), None);
            } else if has_grown && !survey.has_reversed(&topic.name, &copy.record) {
                warnings
                    .push(format!("topic {}: the source has partitions that were never copied", topic.name));
            }
        }
        warnings.extend(self.retired(&image, survey));
        let names = survey.topics().map(|(name, _)| name).filter(|name| !survey.is_mirrored_back(name));
        let is_dormant = scope != Scope::Start && image.is_mirror_dormant(&self.name);
        for name in self.selected(&image, names) {
            match image.topic_id(name).map(|id| image.mirror_topic(id)) {
                None if is_dormant => {
                    warnings.push(format!("topic {name} exists only at the source; `start` would copy it"))
                }
                None => _ = selection.insert(name.clone(), None),
                Some(Some(copy))
                    if copy.record.mirror == self.name && !survey.has_reversed(name, &copy.record) => {}
                Some(_) if survey.origins.get(name).map(|it| it.source_topic_id) == image.topic_id(name) => {
                    warnings.push(format!(
                        "topic {name} is a copy in neither cluster; name it in `start --topics` to fail back"
                    ));
                }
                Some(_) => {
                    warnings.push(format!("topic {name} is not copied, because it exists in this cluster"))
                }
            }
        }
        (selection, warnings)
    }

    /// Warns of the source's topics whose copies were deleted after a stop, unless all other topics have stopped.
    fn retired(&self, image: &Image, survey: &Survey) -> Vec<String> {
        let mirror = image.mirrors().get(&self.name).filter(|_| !image.has_mirror_ended(&self.name));
        let retired = mirror.into_iter().flat_map(|it| &it.retired).filter(|name| {
            survey.metadata.topic(name).is_ok()
                && !survey.is_mirrored_back(name)
                && self.config.selects_topic(name)
                && image.topic_id(name).is_none()
        });
        retired.map(|name| format!("topic {name} was deleted here after its stop, and has no copy; start it, or add it to topics.exclude")).collect()
    }

    /// An override that a promotion at the source has made of this cluster's default still counts as a default.
    fn inherited(&self, settings: &CopiedSettings, origin: Option<&TopicOrigin>) -> BTreeMap<String, String> {
        let mut inherited = origin.map(|origin| origin.pinned.clone()).unwrap_or_default();
        inherited.retain(|key, value| settings.copied.get(key) == Some(value));
        inherited.extend(settings.inherited.clone());
        inherited
    }

    /// `known` has the keys that the brokers were last asked for, and their responses.
    async fn compare_defaults(
        &self,
        topics: &mut [SyncedTopic],
        known: &mut (BTreeSet<String>, BrokerReport),
    ) {
        let (asked, responses) = known;
        let mut keys: BTreeSet<String> =
            topics.iter().flat_map(|topic| topic.inherited.keys().cloned()).collect();
        if !keys.is_subset(asked) {
            asked.append(&mut keys);
            *responses = self.ask_all(Some(Question::Defaults(asked.clone()))).await;
        }
        let image = self.broker.metadata.image();
        for topic in topics {
            topic.same_defaults = same_defaults(&image, &topic.name, &topic.inherited, &responses.defaults);
        }
    }

    /// Returns warnings about the topics and settings that were left out.
    pub async fn sync(&self, survey: &Survey, mut selection: Selection) -> Result<Vec<String>, ApiError> {
        let (names, mut warnings) = (selection.keys().cloned().collect::<Vec<_>>(), Vec::new());
        let template = CreateTopic {
            replication_factor: self.config.replication_factor,
            ..CreateTopic::with_defaults("")
        };
        let replication_factor = self.broker.metadata.topic_defaults.apply(template).replication_factor;
        let mut defaults = Default::default();
        for chunk in names.chunks(TOPICS_PER_REQUEST) {
            let mut topics = Vec::new();
            for (name, settings) in survey.source.settings(&self.config, chunk).await.map_err(source_error)? {
                let Some((theirs, shared)) = survey.metadata.topic(&name).ok().zip(selection.remove(&name))
                else {
                    continue;
                };
                let unreadable = |error| {
                    warnings.push(format!("topic {name} needs its settings from the source: {error}"))
                };
                let Ok(settings) = settings.map_err(unreadable) else { continue };
                warnings.extend(settings.refused.iter().map(|reason| format!("topic {name}: {reason}")));
                let inherited = self.inherited(&settings, survey.origins.get(&name));
                topics.push(SyncedTopic {
                    same_defaults: Vec::new(),
                    inherited,
                    name,
                    source_topic_id: theirs.id,
                    partitions: theirs.leaders.len() as i32,
                    replication_factor,
                    settings: settings.copied,
                    tombstone_retention_ms: settings.tombstone_retention_ms,
                    shared,
                });
            }
            warnings.extend(
                topics.iter_mut().filter_map(|topic| topic.fit_tiering(&self.broker.metadata.image())),
            );
            self.compare_defaults(&mut topics, &mut defaults).await;
            topics.retain(|topic| !topic.is_applied(&self.broker.metadata.image()));
            if !topics.is_empty() {
                warnings.extend(
                    self.submit(MirrorCommand::Sync { source_cluster_id: self.cluster_id.clone(), topics })
                        .await?,
                );
            }
        }
        Ok(warnings)
    }
}
