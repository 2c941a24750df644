//! The state transitions of one transactional id, as pure functions (Kafka's `TransactionCoordinator`).
//!
//! A reply can be lost after its record was written, so every operation also handles its own repetition.
//! Requests are checked in a fixed order: the id, an unfinished transaction, the producer id, the epoch and
//! the state (KAFKA-18464, KAFKA-18660).

use super::request::{Operation, Reply, Request, Response};
use super::state::{State, Transaction};
use ottla_types::{
    ErrorCode, LeaderEpoch, ProducerEpoch, ProducerId, ProducerIdAndEpoch, TimestampMs, TopicPartition,
    TransactionVersion,
};

/// Only markers carry this epoch. No client receives it, so that every client can be fenced.
const FENCING_EPOCH: ProducerEpoch = ProducerEpoch(i16::MAX);

/// The state to store, if it changes, and the response to send once it is committed.
#[derive(Debug)]
pub(super) struct Decision {
    pub next: Option<Transaction>,
    pub response: Response,
}

impl Decision {
    const fn unchanged(response: Response) -> Self {
        Self { next: None, response }
    }

    const fn accept(next: Transaction) -> Self {
        Self { response: Ok(Reply::Producer(next.next_producer())), next: Some(next) }
    }

    const fn needs_producer_id() -> Self {
        Self::unchanged(Ok(Reply::NeedsProducerId))
    }
}

pub(super) fn decide(
    current: Option<&Transaction>,
    request: &Request,
    unclean_epoch: LeaderEpoch,
    now: TimestampMs,
) -> Decision {
    let predates_loss = current.is_some_and(|it| it.unclean_epoch < unclean_epoch);
    let decided = match (current, &request.operation) {
        (None, Operation::Init { timeout_ms }) => {
            Ok(initialize(None, request, *timeout_ms, unclean_epoch, now))
        }
        (None, _) => Err(ErrorCode::InvalidProducerIdMapping),
        (Some(current), _) if current.state.is_prepared() => Err(ErrorCode::ConcurrentTransactions),
        (Some(current), Operation::Init { timeout_ms }) => {
            reinitialize(current, request, *timeout_ms, unclean_epoch, now)
        }
        (Some(current), Operation::Add { partitions, version }) => {
            check_owner(current, request.producer).and_then(|()| {
                match (predates_loss && !has_added(current, partitions), version.bumps_epoch()) {
                    (false, _) => Ok(add(current, partitions, *version, now)),
                    // A commit would include records of a forgotten transaction. Both errors lead to a new producer id.
                    (true, true) => Err(ErrorCode::TransactionAbortable),
                    (true, false) => Err(ErrorCode::InvalidProducerIdMapping),
                }
            })
        }
        (Some(current), Operation::Verify { partitions }) => {
            check_owner(current, request.producer).map(|()| {
                Decision::unchanged(Ok(Reply::Verified(
                    partitions.iter().map(|it| current.contains(it)).collect(),
                )))
            })
        }
        (Some(current), Operation::End { is_commit, version }) if version.bumps_epoch() => {
            end_with_bump(current, request, *is_commit, unclean_epoch, now)
        }
        // This may be the commit of a forgotten transaction, which looks like a repetition of the last known one.
        (Some(current), Operation::End { is_commit: true, .. })
            if predates_loss && current.state != State::Ongoing =>
        {
            Err(ErrorCode::ProducerFenced)
        }
        (Some(current), Operation::End { is_commit, .. }) => {
            check_owner(current, request.producer).and_then(|()| end_without_bump(current, *is_commit, now))
        }
    };
    decided.unwrap_or_else(|error| Decision::unchanged(Err(error)))
}

fn check_owner(current: &Transaction, producer: ProducerIdAndEpoch) -> Result<(), ErrorCode> {
    if producer.id != current.producer.id {
        Err(ErrorCode::InvalidProducerIdMapping)
    } else if producer.epoch != current.producer.epoch || producer.epoch == FENCING_EPOCH {
        Err(ErrorCode::ProducerFenced)
    } else {
        Ok(())
    }
}

/// Whether the sender is the current producer, but has not learnt of its latest epoch bump.
fn missed_bump(current: &Transaction, producer: ProducerIdAndEpoch) -> bool {
    !producer.id.is_none() && producer == current.previous_producer
}

fn bumped(producer: ProducerIdAndEpoch) -> ProducerIdAndEpoch {
    ProducerIdAndEpoch { epoch: ProducerEpoch(producer.epoch.0.saturating_add(1)), ..producer }
}

/// Returns `producer` if a client may use it, and otherwise the first epoch of the request's new id.
fn usable(producer: Option<ProducerIdAndEpoch>, request: &Request) -> Option<ProducerIdAndEpoch> {
    let rotated = request.new_producer_id.map(|id| ProducerIdAndEpoch::new(id.0, 0));
    producer.filter(|producer| producer.epoch != FENCING_EPOCH).or(rotated)
}

fn initialize(
    producer: Option<ProducerIdAndEpoch>,
    request: &Request,
    timeout_ms: i32,
    unclean_epoch: LeaderEpoch,
    now: TimestampMs,
) -> Decision {
    let Some(producer) = usable(producer, request) else { return Decision::needs_producer_id() };
    Decision::accept(Transaction {
        producer,
        previous_producer: request.producer,
        next_producer_id: ProducerId::NONE,
        timeout_ms,
        state: State::Empty,
        partitions: Vec::new(),
        start_ms: -1,
        last_update_ms: now,
        version: TransactionVersion::V0,
        unclean_epoch,
    })
}

/// A new producer claims the id, or the current one recovers from an error with a new epoch (KIP-360).
fn reinitialize(
    current: &Transaction,
    request: &Request,
    timeout_ms: i32,
    unclean_epoch: LeaderEpoch,
    now: TimestampMs,
) -> Result<Decision, ErrorCode> {
    // Any epoch of an id from before a loss of records may have been used, so that id is replaced.
    let kept = (current.unclean_epoch >= unclean_epoch).then_some(current.producer);
    if missed_bump(current, request.producer) {
        return Ok(initialize(kept, request, timeout_ms, unclean_epoch, now));
    }
    // Unlike in Kafka, a fenced producer cannot abort the transaction of its successor this way.
    if !request.producer.id.is_none() && check_owner(current, request.producer).is_err() {
        return Err(ErrorCode::ProducerFenced);
    }
    if current.state == State::Ongoing {
        let next = Some(prepare_with_bump(current, false, request.producer, now));
        return Ok(Decision { next, response: Err(ErrorCode::ConcurrentTransactions) });
    }
    Ok(initialize(kept.map(bumped), request, timeout_ms, unclean_epoch, now))
}

fn has_added(current: &Transaction, partitions: &[TopicPartition]) -> bool {
    current.state == State::Ongoing && partitions.iter().all(|partition| current.contains(partition))
}

fn add(
    current: &Transaction,
    partitions: &[TopicPartition],
    version: TransactionVersion,
    now: TimestampMs,
) -> Decision {
    let is_ongoing = current.state == State::Ongoing;
    if has_added(current, partitions) {
        return Decision::unchanged(Ok(Reply::Producer(current.producer)));
    }
    let mut partitions = [&current.partitions, partitions].concat();
    partitions.sort();
    partitions.dedup();
    Decision::accept(Transaction {
        previous_producer: ProducerIdAndEpoch::NONE,
        state: State::Ongoing,
        partitions,
        start_ms: if is_ongoing { current.start_ms } else { now },
        last_update_ms: now,
        version,
        ..*current
    })
}

fn end_without_bump(current: &Transaction, is_commit: bool, now: TimestampMs) -> Result<Decision, ErrorCode> {
    match (current.state, is_commit) {
        (State::Ongoing, _) => Ok(Decision::accept(Transaction {
            version: TransactionVersion::V0,
            ..prepare(current, is_commit, now)
        })),
        (State::CompleteCommit, true) | (State::CompleteAbort, false) => {
            Ok(Decision::unchanged(Ok(Reply::Producer(current.producer))))
        }
        _ => Err(ErrorCode::InvalidTxnState),
    }
}

fn end_with_bump(
    current: &Transaction,
    request: &Request,
    is_commit: bool,
    unclean_epoch: LeaderEpoch,
    now: TimestampMs,
) -> Result<Decision, ErrorCode> {
    if missed_bump(current, request.producer) {
        return repeat_end(current, request, is_commit, now);
    }
    check_owner(current, request.producer)?;
    // An abort needs no ongoing transaction, because a client cannot know whether a failed write began one.
    if is_commit && current.state != State::Ongoing {
        return Err(ErrorCode::InvalidTxnState);
    }
    let mut next = prepare_with_bump(current, is_commit, request.producer, now);
    if next.producer.epoch == FENCING_EPOCH || current.unclean_epoch < unclean_epoch {
        let Some(id) = request.new_producer_id else { return Ok(Decision::needs_producer_id()) };
        (next.next_producer_id, next.unclean_epoch) = (id, unclean_epoch);
    }
    Ok(Decision::accept(next))
}

/// Answers an EndTxn for a transaction that has already ended, through an earlier attempt or its timeout.
fn repeat_end(
    current: &Transaction,
    request: &Request,
    is_commit: bool,
    now: TimestampMs,
) -> Result<Decision, ErrorCode> {
    match (current.state, is_commit) {
        (State::CompleteCommit, true) | (State::CompleteAbort, false) => {}
        (State::CompleteCommit, false) => return Err(ErrorCode::InvalidTxnState),
        // Kafka Streams survives this error after a timeout, but not INVALID_TXN_STATE (KAFKA-20785).
        _ => return Err(ErrorCode::ProducerFenced),
    }
    Ok(match usable(Some(current.producer), request) {
        None => Decision::needs_producer_id(),
        Some(producer) if producer == current.producer => Decision::unchanged(Ok(Reply::Producer(producer))),
        Some(producer) => Decision::accept(Transaction { producer, last_update_ms: now, ..current.clone() }),
    })
}

fn prepare(current: &Transaction, is_commit: bool, now: TimestampMs) -> Transaction {
    Transaction {
        state: if is_commit { State::PrepareCommit } else { State::PrepareAbort },
        start_ms: if current.state == State::Ongoing { current.start_ms } else { now },
        last_update_ms: now,
        ..current.clone()
    }
}

/// The markers get a new epoch, so that partition leaders reject the transaction's late writes.
fn prepare_with_bump(
    current: &Transaction,
    is_commit: bool,
    previous_producer: ProducerIdAndEpoch,
    now: TimestampMs,
) -> Transaction {
    Transaction {
        producer: bumped(current.producer),
        previous_producer,
        version: TransactionVersion::V2,
        ..prepare(current, is_commit, now)
    }
}

/// Aborts an ongoing transaction after its timeout. The producer may recover with its old epoch (KIP-588).
pub(super) fn time_out(current: &Transaction, now: TimestampMs) -> Transaction {
    prepare_with_bump(current, false, current.producer, now)
}

/// Completes a prepared transaction once all its markers are written.
pub(super) fn complete(current: &Transaction, now: TimestampMs) -> Transaction {
    Transaction {
        producer: current.next_producer(),
        next_producer_id: ProducerId::NONE,
        state: if current.state == State::PrepareCommit {
            State::CompleteCommit
        } else {
            State::CompleteAbort
        },
        partitions: Vec::new(),
        last_update_ms: now,
        ..*current
    }
}
