//! Reads what the cluster has under a queue's name, and changes its settings.

use super::Target;
use crate::commands::group::share::require_share_group;
use anyhow::ensure;
use ottla_admin::queue::change_settings;
use ottla_client::{Admin, ClientError, ConfigEntry, ConfigResource, GroupDescription};
use ottla_types::ErrorCode;
use ottla_types::share::{DEAD_LETTER_TOPIC, JOB_RULES, TOPICS, topic_names};
use std::collections::{BTreeMap, BTreeSet};

/// The values of group settings by their keys.
pub(super) type Settings = BTreeMap<String, String>;

pub(super) fn topics_of(settings: &Settings) -> Vec<String> {
    let names: BTreeSet<_> = settings.get(TOPICS).into_iter().flat_map(|list| topic_names(list)).collect();
    names.into_iter().map(str::to_owned).collect()
}

pub(super) fn dead_letter_topic_of(settings: &Settings) -> Option<&String> {
    settings.get(DEAD_LETTER_TOPIC).filter(|name| !name.is_empty())
}

/// A queue as the command has found it. It need not exist.
pub(super) struct Queue {
    pub(super) admin: Admin,
    pub(super) name: String,
    pub(super) group: Option<GroupDescription>,
    /// The group's own settings, without the defaults.
    pub(super) settings: Settings,
}

impl Queue {
    /// Fails if the name is that of a consumer group.
    pub(super) async fn read(target: Target) -> anyhow::Result<Self> {
        let admin = Admin::confirmed(target.connect.connect().await?).await?;
        let group = match admin.describe_group(&target.name).await {
            Err(error) if error.code() == Some(ErrorCode::GroupIdNotFound) => None,
            described => Some(described?),
        };
        group.iter().try_for_each(require_share_group)?;
        let entries = admin.describe_configs(&ConfigResource::group(&target.name), None, false).await?;
        let overrides = entries.into_iter().filter(ConfigEntry::is_set);
        let settings = overrides.filter_map(|entry| Some((entry.key, entry.value?))).collect();
        Ok(Self { admin, name: target.name, group, settings })
    }

    /// The brokers take settings for any name, so a mistyped one would otherwise look like a success.
    pub(super) async fn existing(target: Target) -> anyhow::Result<Self> {
        let queue = Self::read(target).await?;
        // An interrupted deletion leaves only settings.
        let exists = queue.group.is_some() || queue.is_declared() || queue.settings.contains_key(JOB_RULES);
        ensure!(exists, "there is no queue {:?}; see `ottla queue list`", queue.name);
        Ok(queue)
    }

    pub(super) fn is_declared(&self) -> bool {
        !topics_of(&self.settings).is_empty()
    }

    pub(super) async fn validate(&self, settings: Settings) -> Result<(), ClientError> {
        change_settings(&self.admin, &self.name, assignments(settings), true).await
    }

    pub(super) async fn set(&self, settings: Settings) -> Result<(), ClientError> {
        change_settings(&self.admin, &self.name, assignments(settings), false).await
    }

    pub(super) async fn unset(&self, keys: impl IntoIterator<Item = &str>) -> Result<(), ClientError> {
        change_settings(&self.admin, &self.name, keys.into_iter().map(|key| (key.to_owned(), None)), false)
            .await
    }
}

fn assignments(settings: Settings) -> impl Iterator<Item = (String, Option<String>)> {
    settings.into_iter().map(|(key, value)| (key, Some(value)))
}
