//! The operations that every kind of group has. Each matches all kinds, so that a new one does not compile
//! until it has decided on each of them.

use super::{GroupListing, GroupType};
use crate::consumer_protocol::PROTOCOL_TYPE;
use crate::context::HandlerContext;
use crate::offsets::{FetchGroup, Retention};
use crate::records::Record;
use crate::{CoordinatorConfig, classic, consumer, share};
use ottla_metadata::diagnostics::MemberName;
use ottla_types::ErrorCode;
use std::sync::Arc;

const LARGE_GROUP_MEMBERS: usize = 64;
const LARGE_GROUP_PARTITIONS: usize = 512;

#[derive(Debug)]
pub(crate) enum Group {
    /// Also represents a group that only commits offsets.
    Classic(Box<classic::Group>),
    Consumer(Box<consumer::Group>),
    Share(Box<share::Group>),
}

impl Group {
    pub(super) const fn group_type(&self) -> GroupType {
        match self {
            Self::Classic(_) => GroupType::Classic,
            Self::Consumer(_) => GroupType::Consumer,
            Self::Share(_) => GroupType::Share,
        }
    }

    pub(super) fn state_name(&self) -> &'static str {
        match self {
            Self::Classic(group) => group.state().name(),
            Self::Consumer(group) => group.state().name(),
            Self::Share(group) => group.state_name(),
        }
    }

    pub(super) fn listed(&self, group_id: &Arc<str>) -> GroupListing {
        let protocol_type = match self {
            Self::Classic(group) => Arc::from(group.protocol_type().unwrap_or_default()),
            Self::Consumer(_) => Arc::from(PROTOCOL_TYPE),
            Self::Share(_) => Arc::from(GroupType::Share.name()),
        };
        GroupListing {
            group_id: Arc::clone(group_id),
            protocol_type,
            state: self.state_name(),
            group_type: self.group_type(),
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        match self {
            Self::Classic(group) => group.state() == classic::State::Empty,
            Self::Consumer(group) => group.members().is_empty(),
            Self::Share(group) => group.is_deletable(),
        }
    }

    /// Adds the records that delete the group, excluding its offsets.
    pub(super) fn push_tombstones(&self, ctx: &mut HandlerContext<'_>, group_id: &Arc<str>) {
        match self {
            Self::Classic(_) => ctx.records.push(Record::ClassicGroup(Arc::clone(group_id), None)),
            Self::Consumer(group) => ctx.records.extend(group.tombstones()),
            Self::Share(_) => ctx.records.extend(share::Group::tombstones(group_id)),
        }
    }

    pub(super) fn member_count(&self) -> usize {
        match self {
            Self::Classic(group) => group.members().len(),
            Self::Consumer(group) => group.members().len(),
            Self::Share(group) => group.members.len(),
        }
    }

    pub(super) fn is_subscribed_to(&self, topic: &str) -> bool {
        match self {
            Self::Classic(group) => group.is_subscribed_to(topic),
            Self::Consumer(group) => group.is_subscribed_to(topic),
            Self::Share(_) => false,
        }
    }

    pub(super) fn validate_offset_delete(&self) -> Result<(), ErrorCode> {
        match self {
            Self::Classic(group) => group.validate_offset_delete(),
            Self::Consumer(_) => Ok(()),
            Self::Share(_) => Err(ErrorCode::GroupIdNotFound),
        }
    }

    /// `None` while no offset of the group ages. The progress of a share group never does.
    pub(super) fn retention(&self, config: &CoordinatorConfig) -> Option<Retention> {
        let base = match self {
            Self::Classic(group) => group.expiry_base(),
            Self::Consumer(group) => group.expiry_base(),
            Self::Share(_) => None,
        };
        base.map(|base| Retention { retention_ms: config.offsets_retention_ms, base })
    }

    /// True if the group can be deleted once its last offset has expired.
    pub(super) fn is_deletable(&self) -> bool {
        match self {
            Self::Classic(group) => group.is_abandoned(),
            Self::Consumer(group) => group.members().is_empty(),
            Self::Share(group) => group.is_deletable(),
        }
    }

    pub(super) fn loaded(&mut self, ctx: &mut HandlerContext<'_>, id: &Arc<str>) {
        match self {
            Self::Classic(group) => group.loaded(ctx),
            Self::Consumer(group) => group.loaded(ctx),
            Self::Share(group) => group.loaded(ctx, id),
        }
    }

    pub(super) fn unloaded(&mut self, ctx: &mut HandlerContext<'_>) {
        match self {
            Self::Classic(group) => group.fail_all_deferred(ctx, ErrorCode::NotCoordinator),
            Self::Consumer(_) => {}
            Self::Share(_) => {}
        }
    }

    pub(super) fn memory_bytes(&self) -> usize {
        match self {
            Self::Classic(group) => group.memory_bytes(),
            Self::Consumer(group) => group.memory_bytes(),
            Self::Share(group) => group.memory_bytes(),
        }
    }

    pub(super) fn is_large(&self) -> bool {
        let partitions = match self {
            Self::Classic(_) => 0,
            Self::Consumer(group) => group.owned_partitions(),
            Self::Share(group) => group.state.initialized.values().map(|it| it.len()).sum(),
        };
        partitions >= LARGE_GROUP_PARTITIONS || self.member_count() >= LARGE_GROUP_MEMBERS
    }

    pub(super) fn awaited_members(&self) -> Vec<(MemberName, i32)> {
        match self {
            Self::Classic(group) => group.awaited_members(),
            Self::Consumer(group) => group.awaited_members(),
            Self::Share(_) => Vec::new(),
        }
    }

    pub(super) fn validate_offset_fetch(&self, request: &FetchGroup<'_>) -> Result<(), ErrorCode> {
        match self {
            Self::Classic(_) => Ok(()),
            Self::Consumer(group) => group.validate_fetch(request),
            Self::Share(_) => Ok(()),
        }
    }

    pub(super) fn validate_classic_join(&self) -> Result<(), ErrorCode> {
        match self {
            Self::Classic(_) | Self::Consumer(_) => Ok(()),
            Self::Share(_) => Err(ErrorCode::InconsistentGroupProtocol),
        }
    }
}
