//! A consumer group with a handler's new records applied, before they are appended.

use super::state::Group;
use crate::context::HandlerContext;
use crate::records::Record;
use ottla_metadata::diagnostics::GroupEventKind;
use std::borrow::Cow;

/// Collects records and applies them to a copy-on-write view of the group, so a heartbeat that changes
/// nothing copies nothing. The copy shares unchanged members with the original.
pub(crate) struct Draft<'a> {
    group: Cow<'a, Group>,
    pub(crate) records: Vec<Record>,
}

impl<'a> Draft<'a> {
    pub(crate) const fn of(group: &'a Group) -> Self {
        Self { group: Cow::Borrowed(group), records: Vec::new() }
    }

    pub(crate) fn of_new(group: Group) -> Self {
        Self { group: Cow::Owned(group), records: Vec::new() }
    }

    pub(crate) fn group(&self) -> &Group {
        &self.group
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
