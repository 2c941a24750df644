//! Turns the Raft library's `Ready` into effects, and defers those that depend on a disk write.

use super::{PendingWrite, Quorum};
use crate::NodeId;
use crate::quorum::codec::{self, CodecError};
use crate::quorum::effect::{
    Committed, Effect, Leadership, Payload, Persist, Snapshot, StoredEntry, StoredSnapshot,
};
use crate::quorum::{history, message};
use raft::StateRole;
use raft::eraftpb::{self, Entry};

impl Quorum {
    /// Reports that the pending write has failed and will be retried. Until it succeeds, the node drops new entries
    /// and its own messages, which would otherwise accumulate. It still learns of new leaders.
    pub fn stall(&mut self) {
        self.is_stalled = self.persisting.is_some();
    }

    /// Reports that the [`Effect::Persist`] with this number is durable.
    pub fn persisted(&mut self, number: u64) {
        let Some(done) = self.persisting.take_if(|waiting| waiting.number == number) else {
            panic!("write {number} is not pending");
        };
        self.is_stalled = false;
        self.raft.on_persist_ready(done.ready);
        // An installed snapshot counts as applied. Otherwise the library would look for the entries that it
        // replaced when this node campaigns.
        if self.raft.raft.raft_log.applied < self.applied {
            self.raft.advance_apply_to(self.applied);
        }
        self.outbox.extend(done.deferred);
        self.after_event();
    }

    /// Returns the pending effects, in execution order.
    ///
    /// # Errors
    /// If a committed entry cannot be decoded, which is fatal.
    pub fn drain(&mut self) -> Result<Vec<Effect>, CodecError> {
        while self.persisting.is_none() && self.raft.has_ready() {
            self.handle_ready()?;
        }
        self.report_leadership();
        self.check();
        Ok(std::mem::take(&mut self.outbox))
    }

    fn handle_ready(&mut self) -> Result<(), CodecError> {
        let mut ready = self.raft.ready();
        self.report_leadership();
        // A leader may replicate entries in parallel with its own disk write (Raft thesis, section 10.2.1).
        // A sole voter leads before its term is durable, though, and would use that term again after a crash.
        let mut held = ready.take_messages();
        if std::mem::replace(&mut self.stored_term, self.raft.raft.term) == self.raft.raft.term {
            self.send_all(std::mem::take(&mut held));
        }
        let committed = ready.take_committed_entries();
        let commits_members = committed.iter().any(changes_members);
        self.apply(committed)?;
        // Votes and acknowledgements must not be sent before the state that they promise is durable.
        held.extend(ready.take_persisted_messages());

        let mut persist = Persist { must_sync: ready.must_sync() || commits_members, ..Persist::default() };
        let mut deferred = Vec::new();
        if !ready.snapshot().is_empty() {
            let snapshot = self.install(ready.snapshot());
            let bytes = codec::snapshot_to_bytes(
                &snapshot.membership,
                snapshot.data.clone(),
                self.history.up_to(snapshot.index),
            );
            persist.snapshot = Some(StoredSnapshot { index: snapshot.index, term: snapshot.term, bytes });
            deferred.push(Effect::ApplySnapshot(snapshot));
        }
        self.raft.mut_store().append(ready.entries());
        persist.entries = ready.entries().iter().map(stored_entry).collect();
        // The commit index normally needs no write, because the leader resends it. A committed configuration
        // must survive a restart, though: too few of the previous voters may remain to elect a leader.
        let appends_members = ready.entries().iter().any(changes_members);
        if persist.must_sync && (ready.hs().is_some() || appends_members || commits_members) {
            persist.hard_state = Some(codec::hard_state_to_bytes(self.node, &self.raft.raft.hard_state()));
        }

        let number = ready.number();
        self.raft.advance_append_async(ready);
        if persist.must_sync {
            self.next_number += 1;
            persist.number = self.next_number;
            let before = self.outbox.len();
            self.send_all(held);
            deferred.extend(self.outbox.drain(before..));
            self.persisting = Some(PendingWrite { number: persist.number, ready: number, deferred });
            self.outbox.push(Effect::Persist(persist));
        } else {
            self.raft.on_persist_ready(number);
            self.send_all(held);
        }
        Ok(())
    }

    fn send_all(&mut self, messages: Vec<eraftpb::Message>) {
        for message in messages {
            if message.get_msg_type() == eraftpb::MessageType::MsgSnapshot {
                self.snapshots_sent.insert(message.to, 0);
            }
            let to = NodeId(message.to);
            self.outbox
                .push(Effect::Send { to, bytes: message::to_bytes(message, Some(self.history.recent())) });
        }
    }

    fn apply(&mut self, entries: Vec<Entry>) -> Result<(), CodecError> {
        let Some(last) = entries.last().map(|entry| entry.index) else { return Ok(()) };
        let mut committed = Vec::with_capacity(entries.len());
        for entry in entries {
            committed.push(self.commit(entry)?);
        }
        self.applied = last;
        self.raft.advance_apply_to(last);
        self.outbox.push(Effect::Apply(committed));
        Ok(())
    }

    fn commit(&mut self, entry: Entry) -> Result<Committed, CodecError> {
        let (index, term) = (entry.index, entry.term);
        let payload = match entry.get_entry_type() {
            eraftpb::EntryType::EntryNormal if !history::has_data(&entry) => Payload::Empty,
            eraftpb::EntryType::EntryNormal => Payload::Data(entry.data),
            _ => {
                if let Some(recovered) = self.raft.store().recovered_membership(index) {
                    let payload = recovered.map_or(Payload::Empty, Payload::Membership);
                    return Ok(Committed { index, term, payload });
                }
                let change = codec::conf_change_from_entry(&entry)?;
                // Every node rejects an invalid change, such as removing the last voter, in the same way.
                match self.raft.apply_conf_change(&change) {
                    Ok(members) => {
                        let membership = codec::membership(&members);
                        self.raft.mut_store().set_membership(index, members);
                        Payload::Membership(membership)
                    }
                    Err(_) => Payload::Empty,
                }
            }
        };
        Ok(Committed { index, term, payload })
    }

    fn install(&mut self, snapshot: &eraftpb::Snapshot) -> Snapshot {
        let metadata = snapshot.get_metadata();
        let members = metadata.get_conf_state().clone();
        let membership = codec::membership(&members);
        let data = snapshot.data.clone();
        self.raft.mut_store().install(metadata.index, metadata.term, members, data.clone());
        self.applied = metadata.index;
        Snapshot { index: metadata.index, term: metadata.term, membership, data }
    }

    fn report_leadership(&mut self) {
        let raft = &self.raft.raft;
        let leader = (raft.leader_id != 0).then_some(NodeId(raft.leader_id));
        let now = Leadership { leader, term: raft.term, am_leader: raft.state == StateRole::Leader };
        if now != self.leadership {
            self.leadership = now;
            self.outbox.push(Effect::Leadership(now));
        }
    }
}

fn changes_members(entry: &Entry) -> bool {
    entry.get_entry_type() != eraftpb::EntryType::EntryNormal
}

fn stored_entry(entry: &Entry) -> StoredEntry {
    StoredEntry { index: entry.index, term: entry.term, bytes: codec::entry_to_bytes(entry) }
}
