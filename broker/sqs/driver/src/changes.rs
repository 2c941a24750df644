//! DeleteMessage and ChangeMessageVisibility, and their batches. Each responds once its change is stored.

use crate::visit::Visit;
use futures::future::join_all;
use ottla_protocol::ApiKey;
use ottla_queues::Lease;
use ottla_queues_core::{LeaseAction, LeaseOutcome, ShareKey};
use ottla_sqs_core::request::{Batch, BatchResult, Change, Done, VISIBILITY_SECONDS, within};
use ottla_sqs_core::{Code, Error, Queue, Receipt, Result};
use ottla_types::acl::Operation;
use std::collections::BTreeMap;

type ActionOf = fn(&Change) -> Result<LeaseAction>;

fn deletion(_: &Change) -> Result<LeaseAction> {
    Ok(LeaseAction::Finish)
}

fn new_timeout(change: &Change) -> Result<LeaseAction> {
    let seconds = within("VisibilityTimeout", change.visibility_timeout, VISIBILITY_SECONDS)?;
    Ok(LeaseAction::EndAfter(1000 * seconds.ok_or_else(|| Error::missing("VisibilityTimeout"))?))
}

fn result_of(action: LeaseAction, outcome: LeaseOutcome) -> Result<Done> {
    match outcome {
        LeaseOutcome::Done => Ok(Done {}),
        _ if action == LeaseAction::Finish => Ok(Done {}),
        LeaseOutcome::Gone => Err(Code::InvalidParameterValue.because(
            "Value for parameter ReceiptHandle is invalid. Reason: Message does not exist or is not available for \
             visibility timeout change.",
        )),
        _ => Err(Code::MessageNotInflight.because("The visibility timeout of this receipt has ended.")),
    }
}

impl Visit {
    pub async fn delete(&self, change: Change) -> Result<Done> {
        self.change_one(change, deletion).await
    }

    pub async fn change_visibility(&self, change: Change) -> Result<Done> {
        self.change_one(change, new_timeout).await
    }

    pub async fn delete_batch(&self, batch: Batch<Change>) -> Result<BatchResult<Done>> {
        self.change_batch(batch, deletion).await
    }

    pub async fn change_visibility_batch(&self, batch: Batch<Change>) -> Result<BatchResult<Done>> {
        self.change_batch(batch, new_timeout).await
    }

    async fn change_one(&self, change: Change, action_of: ActionOf) -> Result<Done> {
        let queue = self.queue_at(&change.queue_url).await?;
        self.change(&queue, vec![read(&change, &queue, action_of)])
            .await?
            .pop()
            .expect("each change has a result")
    }

    async fn change_batch(&self, batch: Batch<Change>, action_of: ActionOf) -> Result<BatchResult<Done>> {
        let queue = self.queue_at(&batch.queue_url).await?;
        let ids = batch.ids(|change| &change.id)?;
        let changes = batch.entries.iter().map(|change| read(change, &queue, action_of)).collect();
        BatchResult::new(ids, self.change(&queue, changes).await?)
    }

    /// Returns a result for each change.
    pub async fn change(
        &self,
        queue: &Queue,
        changes: Vec<Result<(Receipt, LeaseAction)>>,
    ) -> Result<Vec<Result<Done>>> {
        self.authorize_queue(ApiKey::ShareAcknowledge, Operation::Read, queue)?;
        self.service.pass_write_gate().await;
        let mut current = None;
        if changes.iter().flatten().any(|(receipt, _)| !queue.partitions.contains(&receipt.id)) {
            // Another broker may know a new partition, or a new queue of this name.
            let (queue, _) = Box::pin(self.current_queue(&queue.name)).await?;
            self.authorize_queue(ApiKey::ShareAcknowledge, Operation::Read, &queue)?;
            current = Some(queue);
        }
        let queue = current.as_deref().unwrap_or(queue);
        let mut by_partition = BTreeMap::<_, (Vec<_>, Vec<_>)>::new();
        let mut results = Vec::new();
        for (index, change) in changes.into_iter().enumerate() {
            if let Ok((Receipt { id, offset, count, created_ms, leader_epoch }, action)) = change
                && queue.partitions.contains(&id)
            {
                let (indexes, leases) = by_partition.entry(id).or_default();
                indexes.push(index);
                leases.push((Lease { offset, count, created_ms, leader_epoch }, action));
            }
            results.push(change.and_then(|(_, action)| result_of(action, LeaseOutcome::Gone)));
        }
        let calls = by_partition.iter().map(|(id, (_, leases))| async move {
            self.service.queues.change_leases(&ShareKey::of_jobs(queue.name.clone(), *id), leases).await
        });
        for ((indexes, leases), outcomes) in by_partition.values().zip(join_all(Vec::from_iter(calls)).await)
        {
            for (position, (index, (_, action))) in indexes.iter().zip(leases).enumerate() {
                results[*index] = match &outcomes {
                    Ok(outcomes) => result_of(*action, outcomes[position]),
                    Err(error) => Err(error.clone().into()),
                };
            }
        }
        Ok(results)
    }
}

fn read(change: &Change, queue: &Queue, action_of: ActionOf) -> Result<(Receipt, LeaseAction)> {
    if change.receipt_handle.is_empty() {
        return Err(Error::missing("ReceiptHandle"));
    }
    Ok((Receipt::decode(&change.receipt_handle, &queue.name)?, action_of(change)?))
}
