//! Changes in the membership of consumer groups.

use super::{Examples, Message, quote};
use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

/// The groups that are named for one kind of event between two calls of [`GroupEvents::drain`].
const NAMED_GROUPS: usize = 10;

/// Identifies a group member to an administrator.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MemberName {
    /// The member id, as `kafka-consumer-groups` shows it.
    pub id: Arc<str>,
    pub client_id: Arc<str>,
    /// The address in Kafka's notation, with a leading slash.
    pub client_host: Arc<str>,
}

impl fmt::Display for MemberName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{} (client {} at {})",
            quote(&self.id),
            quote(&self.client_id),
            self.client_host.trim_start_matches('/')
        )
    }
}

/// The cause of a rebalance, or its end.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum GroupEventKind {
    /// The member sent no heartbeat within its session timeout.
    SessionExpired,
    /// The member did not rejoin, sync or revoke partitions within its rebalance timeout.
    RebalanceTimedOut,
    /// The member is new to the group.
    Joined,
    /// The member changed its subscription, or the leader of a classic group asked for a rebalance.
    Rejoined,
    /// The member left, or an administrator removed it.
    Left,
    /// The leader's assignment for a classic group is stored.
    Stabilized,
}

/// One event of one member.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GroupEvent {
    pub group: Arc<str>,
    pub kind: GroupEventKind,
    pub member: MemberName,
}

/// Collects events until they are logged.
#[derive(Debug, Default)]
pub struct GroupEvents {
    by_kind: BTreeMap<GroupEventKind, BTreeMap<Arc<str>, Examples>>,
    omitted: usize,
}

impl GroupEvents {
    /// Records an event, or only counts it if too many groups have one of its kind.
    pub fn record(&mut self, GroupEvent { group, kind, member }: GroupEvent) {
        let groups = self.by_kind.entry(kind).or_default();
        if groups.len() < NAMED_GROUPS || groups.contains_key(&group) {
            groups.entry(group).or_default().add(|| member.to_string());
        } else {
            self.omitted += 1;
        }
    }

    /// Returns the messages for everything recorded since the last call.
    pub fn drain(&mut self) -> Vec<Message> {
        let Self { by_kind, omitted } = std::mem::take(self);
        let named = by_kind
            .iter()
            .flat_map(|(kind, groups)| groups.iter().map(|(group, members)| message(*kind, group, members)));
        let rest = (omitted > 0).then(|| Message {
            is_warning: false,
            text: format!("{omitted} rebalance events of other groups are not shown"),
        });
        named.chain(rest).collect()
    }
}

fn message(kind: GroupEventKind, group: &str, members: &Examples) -> Message {
    let (is_warning, what) = match kind {
        GroupEventKind::SessionExpired => {
            (true, "removed after a session timeout; check the client's process and network")
        }
        GroupEventKind::RebalanceTimedOut => (
            true,
            "removed after a rebalance timeout; check that the client polls within max.poll.interval.ms",
        ),
        GroupEventKind::Joined => (false, "joined"),
        GroupEventKind::Rejoined => (false, "asked for a new assignment"),
        GroupEventKind::Left => (false, "left"),
        GroupEventKind::Stabilized => (false, "assigned the partitions, and the group is stable"),
    };
    Message { is_warning, text: format!("rebalance of group {}: member {members} {what}", quote(group)) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flood_of_joins_is_counted_and_does_not_hide_an_expiry() {
        let member = MemberName {
            id: "m\nWARN".into(),
            client_id: "c".repeat(30_000).into(),
            client_host: "/h".into(),
        };
        let mut events = GroupEvents::default();
        for index in 0..10_000 {
            events.record(GroupEvent {
                group: (index % 100).to_string().into(),
                kind: GroupEventKind::Joined,
                member: member.clone(),
            });
        }
        events.record(GroupEvent { group: "billing".into(), kind: GroupEventKind::SessionExpired, member });
        let messages = events.drain();
        assert_eq!(messages.len(), NAMED_GROUPS + 2);
        assert!(messages[0].is_warning && messages[0].text.contains("billing"));
        assert!(messages[1].text.ends_with("and 97 more joined"));
        assert!(messages.iter().all(|message| message.text.len() < 1000 && !message.text.contains('\n')));
        assert_eq!(events.drain(), []);
    }
}
