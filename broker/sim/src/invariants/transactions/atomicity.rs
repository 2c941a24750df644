//! A transaction has one outcome for all its records and its offset, even if its producer never learns it. It
//! commits only at the request of a producer that was not fenced, with every record once and in order.

use crate::records::{Record, RecordId, TransactionNumber};
use ottla_records::control::Marker;
use ottla_types::{Offset, TopicIdPartition};
use std::collections::BTreeMap;
use std::ops::Range;

/// One process that runs under a member's transactional id.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct InstanceId {
    pub member: usize,
    /// The number of instances of the member that were initialized before this one.
    pub generation: u32,
}

#[derive(Debug)]
struct Transaction {
    instance: InstanceId,
    /// The input offsets whose output the transaction writes. Their end is the offset that it commits.
    input: Range<Offset>,
    /// The number of records for each partition.
    output: BTreeMap<TopicIdPartition, u32>,
    commit_request: CommitRequest,
    /// Known from the first successful EndTxn response or committed marker.
    outcome: Option<Marker>,
    /// The partitions in which all its records are committed.
    committed_in: Vec<TopicIdPartition>,
}

#[derive(Debug, PartialEq, Eq)]
enum CommitRequest {
    NotSent,
    Sent,
    /// The successor of the producer had already been initialized.
    SentByZombie,
}

#[derive(Debug, Default)]
struct Member {
    initialized_instances: u32,
    /// The end of the input of its last committed transaction.
    offset: Offset,
}

/// The requests of the transactional producers, and their outcomes.
#[derive(Debug, Default)]
pub struct Transactions {
    all: Vec<Transaction>,
    members: BTreeMap<usize, Member>,
}

impl Transactions {
    /// Records that InitProducerId has succeeded for a new instance, which fences all earlier ones.
    pub fn initialize(&mut self, member: usize) -> InstanceId {
        let initialized = &mut self.members.entry(member).or_default().initialized_instances;
        *initialized += 1;
        InstanceId { member, generation: *initialized - 1 }
    }

    fn is_fenced(&self, instance: InstanceId) -> bool {
        instance.generation + 1 < self.members[&instance.member].initialized_instances
    }

    pub fn begin(&mut self, instance: InstanceId, input: Range<Offset>) -> TransactionNumber {
        self.all.push(Transaction {
            instance,
            input,
            output: BTreeMap::new(),
            commit_request: CommitRequest::NotSent,
            outcome: None,
            committed_in: Vec::new(),
        });
        self.all.len() as TransactionNumber - 1
    }

    /// Adds `count` records for the partition to the transaction, and returns their indexes.
    pub fn add_output(&mut self, number: TransactionNumber, id: TopicIdPartition, count: u32) -> Range<u32> {
        let total = self.all[number as usize].output.entry(id).or_default();
        *total += count;
        *total - count..*total
    }

    pub fn request_commit(&mut self, number: TransactionNumber) {
        let is_fenced = self.is_fenced(self.all[number as usize].instance);
        self.all[number as usize].commit_request =
            if is_fenced { CommitRequest::SentByZombie } else { CommitRequest::Sent };
    }

    /// Records the outcome that a response or a marker has revealed.
    pub fn resolve(&mut self, number: TransactionNumber, outcome: Marker) {
        let transaction = &mut self.all[number as usize];
        if let Some(known) = transaction.outcome.replace(outcome) {
            return assert!(known == outcome, "transaction {number} is both committed and aborted");
        }
        if outcome == Marker::Abort {
            return;
        }
        match transaction.commit_request {
            CommitRequest::NotSent => panic!("transaction {number} was committed without a request"),
            CommitRequest::SentByZombie => panic!("a fenced producer committed transaction {number}"),
            CommitRequest::Sent => {}
        }
        let member = self.members.entry(transaction.instance.member).or_default();
        assert_eq!(transaction.input.start, member.offset, "transaction {number} repeats or skips input");
        member.offset = transaction.input.end;
    }

    /// Checks the records that a committed marker ends in one partition.
    pub fn observe_marker(&mut self, id: TopicIdPartition, records: &[Record], outcome: Marker) {
        let Some(RecordId::Transactional { producer_id, transaction: number, .. }) =
            records.first().map(|record| record.id)
        else {
            return;
        };
        self.resolve(number, outcome);
        for (index, record) in (0..).zip(records) {
            let is_of_transaction =
                matches!(record.id, RecordId::Transactional { transaction, .. } if transaction == number);
            assert!(
                is_of_transaction,
                "transaction {number} was left open, and ends together with {record:?}"
            );
            assert!(
                outcome == Marker::Abort
                    || record.id == RecordId::Transactional { producer_id, transaction: number, index },
                "a record of a committed transaction is duplicated, missing or out of order: {record:?}"
            );
        }
        let transaction = &mut self.all[number as usize];
        if outcome == Marker::Commit {
            assert!(
                records.len() == transaction.output[&id] as usize && !transaction.committed_in.contains(&id),
                "transaction {number} is committed in part or twice: {records:?}"
            );
            transaction.committed_in.push(id);
        }
    }

    /// A stable offset, fetched between two transactions, is the one that the last committed transaction sent.
    pub fn check_fetched_offset(&self, instance: InstanceId, offset: Offset) {
        assert!(
            self.is_fenced(instance) || offset == self.members[&instance.member].offset,
            "{instance:?} fetched offset {offset}, but its committed output ends at {}",
            self.members[&instance.member].offset
        );
    }

    /// After all transactions have ended, each committed one is in all its partitions that still `exist`.
    pub fn committed_are_whole(&self, exists: impl Fn(TopicIdPartition) -> bool) {
        for transaction in self.all.iter().filter(|transaction| transaction.outcome == Some(Marker::Commit)) {
            let is_whole =
                transaction.output.keys().all(|id| transaction.committed_in.contains(id) || !exists(*id));
            assert!(is_whole, "a committed transaction is missing from a partition: {transaction:?}");
        }
    }

    /// The member that began a transaction, and the offset that it sends.
    pub fn input_end(&self, number: TransactionNumber) -> (usize, Offset) {
        let transaction = &self.all[number as usize];
        (transaction.instance.member, transaction.input.end)
    }

    /// Whether a recent transaction is committed, but has some of its markers still to come.
    pub fn has_unmarked_commit(&self) -> bool {
        let mut recent = self.all.iter().rev().take(10);
        recent.any(|it| it.outcome == Some(Marker::Commit) && it.committed_in.len() < it.output.len())
    }

    pub fn count(&self, outcome: Marker) -> usize {
        self.all.iter().filter(|transaction| transaction.outcome == Some(outcome)).count()
    }
}
