//! A letter returns its job at most once, and stays while that job needs it. No other queue notices an administrator.

use super::{Verdict, deliverable};
use crate::coverage::Path;
use crate::history::{History, PartitionHistory};
use crate::records::{Record, RecordId};
use ottla_queues_core::{Transfer, Update};
use ottla_types::{Offset, TimestampMs, TopicIdPartition};
use std::collections::{BTreeMap, BTreeSet};

/// What the administrator has done to the jobs of one partition.
#[derive(Debug, Default)]
pub struct Managed {
    /// The delayed jobs that a request may have made due, or cancelled.
    pub hastened: BTreeSet<Offset>,
    pub cancelled: BTreeSet<Offset>,
    /// A purge may have dropped the jobs before this offset.
    pub purged_end: Offset,
    /// The letters that have returned each job, or whose transfers are open.
    letters: BTreeMap<Offset, BTreeSet<(TopicIdPartition, Offset)>>,
    /// The confirmed accepts and rejections of each returned job.
    ends: BTreeMap<Offset, usize>,
    /// The returned jobs that no worker has seen since.
    undelivered: BTreeSet<Offset>,
    /// The letters that the committed state still reads, by their jobs.
    in_use: BTreeMap<Offset, (TopicIdPartition, Offset)>,
    /// The committed answers to transfers.
    receipts: BTreeMap<(TopicIdPartition, TimestampMs), bool>,
    /// The transfers from this partition, if it has letters.
    open: Vec<Transfer>,
}

impl Managed {
    pub fn has_returned(&self, offset: Offset) -> bool {
        self.letters.contains_key(&offset)
    }

    pub fn may_be_dropped(&self, offset: Offset) -> bool {
        offset < self.purged_end || self.cancelled.contains(&offset)
    }

    pub fn is_busy(&self) -> bool {
        !self.open.is_empty() || !self.in_use.is_empty()
    }
}

/// Checks a committed write of the dead jobs in the dead-letter partition `id`.
pub(super) fn observe_letters(history: &mut History, id: TopicIdPartition, update: &Update) {
    let in_use = history.partitions.values().flat_map(|partition| partition.queue.managed.in_use.values());
    for (_, letter) in in_use.filter(|(of, _)| *of == id) {
        assert!(
            update.start_offset <= *letter,
            "retention may delete letter {letter} of a returned job: {update:?}"
        );
    }
    let Some(details) = &update.details else { return };
    let before = std::mem::replace(&mut history.partition(id).queue.managed.open, details.transfers.clone());
    for ended in before.iter().filter(|transfer| !details.transfers.contains(transfer)) {
        let managed = &mut history.partition(ended.to).queue.managed;
        let is_taken = managed.receipts.get(&(id, ended.at_ms));
        if !is_taken.unwrap_or_else(|| panic!("a transfer has ended without a stored answer: {ended:?}")) {
            for job in &ended.jobs {
                managed.letters.entry(job.offset).or_default().remove(&(id, job.letter_offset));
                managed.undelivered.remove(&job.offset);
            }
        }
    }
    for begun in details.transfers.iter().filter(|transfer| !before.contains(transfer)) {
        for job in &begun.jobs {
            let (letter, _) = history.partitions[&id].committed[job.letter_offset as usize];
            let names_job = |named| named == (begun.to.partition, job.offset);
            assert!(
                matches!(letter.id, RecordId::DeadLetter(letter) if names_job((letter.partition, letter.offset))),
                "{job:?} returns from the wrong letter: {letter:?}"
            );
            let managed = &mut history.partition(begun.to).queue.managed;
            let is_first = managed.letters.entry(job.offset).or_default().insert((id, job.letter_offset));
            assert!(is_first, "a letter returns its job twice: {job:?}");
            managed.undelivered.insert(job.offset);
        }
    }
}

/// Follows a committed write of a share-partition.
pub(super) fn observe_jobs(managed: &mut Managed, update: &Update, is_snapshot: bool) {
    if is_snapshot {
        managed.in_use.clear();
    }
    for (offset, note) in
        update.notes.iter().flat_map(|(offsets, note)| offsets.clone().map(move |at| (at, note)))
    {
        match note.letter {
            Some(letter) => _ = managed.in_use.insert(offset, (letter.id, offset + letter.shift)),
            None => _ = managed.in_use.remove(&offset),
        }
    }
    let receipts = update.details.iter().flat_map(|details| &details.receipts);
    managed.receipts.extend(receipts.map(|receipt| ((receipt.from, receipt.at_ms), receipt.is_taken)));
}

/// Checks a committed write of the second queue, which has no workers.
pub(super) fn bystander_is_untouched(partition: &PartitionHistory, update: &Update) {
    let finished = (0..update.start_offset).find_map(|offset| deliverable(partition, offset));
    assert!(
        finished.is_none() && update.notes.is_empty() && update.dead == 0,
        "a queue has changed without workers or an administrator: {update:?}"
    );
}

/// A returned job has the key and the value of its record.
pub(super) fn delivered(history: &mut History, id: TopicIdPartition, job: Record) {
    let partition = history.partition(id);
    // The job returns in no transaction, so the two numbers in its value read as those of a plain producer.
    let content = |id| match id {
        RecordId::Transactional { transaction, index, .. } => {
            RecordId::Produced { producer: transaction, sequence: index }
        }
        other => other,
    };
    let original = deliverable(partition, job.offset).map(|record| (content(record.id), record.key));
    assert!(original == Some((job.id, job.key)), "{job:?} has returned in place of {original:?}");
    partition.queue.managed.undelivered.remove(&job.offset);
    history.coverage.count(Path::DeliveredAfterReturn);
}

/// Each accept and each rejection ends one of a job's lives. That of the first life may be confirmed this late.
pub(super) fn confirmed(managed: &mut Managed, offset: Offset, verdict: Verdict, first_life_has_ended: bool) {
    let ends = managed.ends.entry(offset).or_insert(usize::from(first_life_has_ended));
    *ends += usize::from(verdict != Verdict::Release);
    let letters = &managed.letters[&offset];
    assert!(
        *ends <= 1 + letters.len(),
        "offset {offset} has ended {ends} times, after returns from {letters:?}"
    );
}

/// A worker may have crashed with a job before it saw it, so the job may also have died again.
pub(super) fn all_were_delivered(partition: &PartitionHistory, name: &str) {
    let queue = &partition.queue;
    let has_died_again = |offset| queue.letters.get(offset) > Some(&queue.managed.letters[offset].len());
    let lost = queue
        .managed
        .undelivered
        .iter()
        .find(|offset| !queue.managed.may_be_dropped(**offset) && !has_died_again(offset));
    assert!(lost.is_none(), "the retried job {lost:?} of {name} was never delivered");
}
