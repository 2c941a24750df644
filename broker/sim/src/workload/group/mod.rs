//! Members of consumer groups. They consume the main topic from the committed offsets, commit, and
//! occasionally leave or crash.

mod classic;
mod consumer;
mod offsets;

use super::session::{CoordinatorType, Session, Target, check, disconnected, sleep_ms};
use crate::history::History;
use crate::invariants::groups::GroupPartition;
use crate::scenario::is_before_recovery;
use crate::system::now_ms;
use kafka_protocol::messages::GroupId;
use kafka_protocol::protocol::StrBytes;
use ottla_client::Connection;
use ottla_types::{ErrorCode, Offset};
use parking_lot::Mutex;
use rand::{random_bool, random_range};
use std::collections::BTreeMap;
use std::sync::Arc;

const REBALANCE_TIMEOUT_MS: i32 = 6_000;

pub struct Group {
    pub id: &'static str,
    is_classic: bool,
    partitions: Mutex<BTreeMap<i32, GroupPartition>>,
}

/// Starts two members of a classic group and two of a KIP-848 group.
pub fn start(session: &Session) -> Vec<Arc<Group>> {
    let groups = [("classic", true), ("consumer", false)]
        .map(|(id, is_classic)| Arc::new(Group { id, is_classic, partitions: Mutex::default() }));
    for group in &groups {
        for is_mortal in [false, true] {
            tokio::spawn(run_member(group.clone(), session.fork(), is_mortal));
        }
    }
    groups.into()
}

impl Group {
    pub fn is_caught_up(&self, history: &mut History) -> bool {
        targets(history).iter().all(|target| {
            let end_offset = history.partition(target.id).committed_end();
            self.with_partition(target.id.partition, |partition| partition.is_consumed_to(end_offset))
        })
    }

    fn with_partition<R>(&self, index: i32, action: impl FnOnce(&mut GroupPartition) -> R) -> R {
        action(self.partitions.lock().entry(index).or_default())
    }

    fn wire_id(&self) -> GroupId {
        GroupId(self.id.into())
    }
}

fn targets(history: &History) -> Vec<Target> {
    Target::main(&history.image)
}

/// Restarts a member again and again. A mortal one may die permanently while its coordinator is unreachable,
/// so that only the session timeout of the next coordinator can remove it.
async fn run_member(group: Arc<Group>, session: Session, is_mortal: bool) {
    let with_probability = |probability| is_before_recovery() && random_bool(probability);
    loop {
        let mut member = Member::new(group.clone(), session.fork());
        while !with_probability(0.02) {
            let began_ms = now_ms();
            let polled = member.poll().await;
            let was_rebalancing = std::mem::take(&mut member.was_held_in_rebalance);
            member.session.record_group_attempt(group.id, began_ms, polled.is_ok() || was_rebalancing);
            if polled == Err(ErrorCode::NetworkException) && is_mortal && with_probability(0.03) {
                return member.revoke_all();
            }
            sleep_ms(random_range(50..400)).await;
        }
        member.revoke_all();
        if let Some(coordinator) = member.coordinator.take().filter(|_| random_bool(0.5)) {
            if group.is_classic {
                member.leave_classic(&coordinator).await
            } else {
                member.leave(&coordinator).await
            }
        }
        sleep_ms(random_range(100..5_000)).await;
    }
}

struct Member {
    group: Arc<Group>,
    session: Session,
    coordinator: Option<Connection>,
    id: StrBytes,
    /// The generation or member epoch; 0 while the member has to join.
    epoch: i32,
    /// The owned partitions, each with its position once the committed offset is known.
    owned: BTreeMap<i32, Option<Offset>>,
    /// The number of partitions that the topic had when this member joined a classic group.
    known_partitions: usize,
    /// The last JoinGroup or SyncGroup failed after a time that suggests a coordinator which waited for other
    /// members, and then stopped or moved. A silent coordinator that dies in that time looks the same.
    was_held_in_rebalance: bool,
}

impl Member {
    fn new(group: Arc<Group>, session: Session) -> Self {
        let id = if group.is_classic { String::new() } else { format!("member-{}", rand::random::<u32>()) };
        Self {
            group,
            session,
            coordinator: None,
            id: id.into(),
            epoch: 0,
            owned: BTreeMap::new(),
            known_partitions: 0,
            was_held_in_rebalance: false,
        }
    }

    /// Sends a heartbeat, then consumes and commits one partition.
    async fn poll(&mut self) -> Result<(), ErrorCode> {
        let coordinator = match self.coordinator.take() {
            Some(coordinator) => coordinator,
            None => self
                .session
                .find_coordinator(CoordinatorType::Group, self.group.id.into())
                .await
                .ok_or(ErrorCode::CoordinatorNotAvailable)?,
        };
        let result = if self.group.is_classic {
            self.heartbeat_classic(&coordinator).await
        } else {
            self.heartbeat(&coordinator).await
        };
        tracing::debug!(member = self.id.as_str(), self.epoch, ?self.owned, ?result, "heartbeat");
        match result {
            Ok(()) => self.consume_and_commit(&coordinator).await?,
            Err(error) if is_refusal(error) => {
                self.revoke_all();
                if error == ErrorCode::UnknownMemberId && self.group.is_classic {
                    self.id = StrBytes::default();
                }
            }
            Err(error) => return Err(error),
        }
        self.coordinator = Some(coordinator);
        Ok(())
    }

    fn owned_partitions(&self) -> Vec<i32> {
        self.owned.keys().copied().collect()
    }

    /// Applies the assignment in the response to a request that was sent at `sent_ms`.
    fn assign(&mut self, partitions: &[i32], sent_ms: u64) {
        for (revoked, _) in self.owned.extract_if(.., |index, _| !partitions.contains(index)) {
            self.group.with_partition(revoked, |partition| partition.release(&self.id));
        }
        for &index in partitions {
            self.group.with_partition(index, |partition| partition.hold(&self.id, self.epoch, sent_ms));
            self.owned.entry(index).or_default();
        }
    }

    fn revoke_all(&mut self) {
        self.assign(&[], now_ms());
        self.epoch = 0;
    }
}

/// Whether the error proves that the coordinator did not apply the request.
fn is_refusal(error: ErrorCode) -> bool {
    use ErrorCode::*;
    matches!(
        error,
        UnknownMemberId
            | IllegalGeneration
            | StaleMemberEpoch
            | FencedMemberEpoch
            | GroupIdNotFound
            | MemberIdRequired
            | RebalanceInProgress
    )
}
