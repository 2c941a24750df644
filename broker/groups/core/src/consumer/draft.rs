//! A consumer group with a handler's new records applied, before they are appended.

use super::state::Group;
use super::subscription::metadata_hash;
use crate::context::HandlerContext;
use crate::records::Record;
use crate::topics::Topics;
use ottla_metadata::diagnostics::GroupEventKind;
use std::borrow::Cow;

/// Collects records and applies them to a copy-on-write view of the group, so a heartbeat that changes
/// nothing copies nothing. The copy shares unchanged members with the original.
pub(crate) struct Draft<'a> {
    group: Cow<'a, Group>,
    original: Option<&'a Group>,
    pub(crate) records: Vec<Record>,
}

impl<'a> Draft<'a> {
    pub(crate) const fn of(group: &'a Group) -> Self {
        Self { group: Cow::Borrowed(group), original: Some(group), records: Vec::new() }
    }

    pub(crate) fn of_new(group: Group) -> Self {
        Self { group: Cow::Owned(group), original: None, records: Vec::new() }
    }

    pub(crate) fn group(&self) -> &Group {
        &self.group
    }

    /// The hash reads every partition, so it is kept if neither the topics nor the subscribed names have changed.
    pub(super) fn metadata_hash(&self, topics: &dyn Topics) -> i64 {
        let is_current = |original: &&Group| {
            original.checked_version == Some(topics.version())
                && original.subscribed_topics() == self.group.subscribed_topics()
        };
        self.original
            .filter(is_current)
            .map_or_else(|| metadata_hash(&self.group, topics), |it| it.metadata_hash)
    }

    /// Reports a membership event, provided that the draft currently contains the member.
    pub(super) fn report(&self, ctx: &mut HandlerContext<'_>, member_id: &str, kind: GroupEventKind) {
        if let Some(member) = self.group.members.get(member_id) {
            ctx.report(&self.group.id, kind, member.name());
        }
    }

    pub(crate) fn push(&mut self, record: Record) {
        self.group.to_mut().apply(&record);
        self.records.push(record);
    }
}
