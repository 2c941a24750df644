//! Starts, runs, lists and cancels message move tasks. A task is a worker with the rights of its user: it receives a
//! message, sends it and then deletes it, so a failure can repeat a message and cannot lose one.

use crate::directory::sources_of;
use crate::receive::MAX_BYTES;
use crate::send::new_id;
use crate::settings::store;
use crate::visit::Visit;
use ottla_controller::{AlterConfig, AlterOp, Reply, Request};
use ottla_metadata::ConfigResource;
use ottla_protocol::ApiKey;
use ottla_queues_core::{LeaseAction, LeaseLimits, dead_letter_queue};
use ottla_records::RecordRef;
use ottla_sqs_core::move_task::{self, REPORT_INTERVAL_MS, Status, Task};
use ottla_sqs_core::outgoing::Job;
use ottla_sqs_core::received::letter_header;
use ottla_sqs_core::request::{CancelMove, ListMoves, MAX_BATCH_ENTRIES, StartMove, within};
use ottla_sqs_core::{Code, Error, Queue, Receipt, Result, names};
use ottla_types::acl::{Operation, Resource};
use ottla_types::{ApiError, ErrorCode};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep_until};

/// The messages that a task holds when its broker dies are visible again after this time.
const LEASE_MS: i64 = 60_000;
/// A task passes over this many messages that it cannot move, and then fails.
const MAX_PASSED: usize = 1_000;

fn not_found(error: Error) -> Error {
    match error.code {
        Code::QueueDoesNotExist => {
            Code::ResourceNotFoundException.because("The queue that the ARN names does not exist.")
        }
        _ => error,
    }
}

impl Visit {
    pub async fn start_move(&self, request: StartMove) -> Result<Value> {
        let (source, image) =
            self.current_queue(names::of_arn(&request.source_arn)?).await.map_err(not_found)?;
        self.authorize_queue(ApiKey::ShareFetch, Operation::Read, &source)?;
        self.authorize(
            ApiKey::IncrementalAlterConfigs,
            Operation::AlterConfigs,
            Resource::group(&source.name),
        )?;
        let per_second =
            within("MaxNumberOfMessagesPerSecond", request.max_number_of_messages_per_second, 1..=500)?;
        if sources_of(&image, &source.name).next().is_none() {
            return Err(Code::InvalidParameterValue
                .because("Source queue must be configured as a Dead Letter Queue."));
        }
        let destination = request
            .destination_arn
            .as_deref()
            .filter(|arn| !arn.is_empty())
            .map(names::of_arn)
            .transpose()?;
        if let Some(name) = destination {
            let target = self.queue(name).await.map_err(not_found)?;
            self.authorize(ApiKey::Produce, Operation::Write, Resource::topic(&target.target()?.name))?;
            if target.name == source.name || target.is_fifo != source.is_fifo {
                return Err(Error::invalid(
                    "DestinationArn",
                    name,
                    "It must be another queue of the same type.",
                ));
            }
        }
        if Task::of(&image, &source.name, self.now()).is_some_and(|task| task.is_active()) {
            return Err(
                Code::InvalidParameterValue.because("There is already a task running for this source queue.")
            );
        }
        let mut task = Task {
            id: new_id(),
            status: Status::Running,
            failure: None,
            destination: destination.map(str::to_owned),
            per_second,
            to_move: self.counts(&source).await?.available,
            moved: 0,
            started_ms: self.now(),
            reported_ms: 0,
        };
        self.report(&source, &mut task).await?;
        let handle = task.handle(&source.name);
        ottla_runtime::spawn(Mover { visit: self.clone(), source, task, passed: Vec::new() }.run());
        Ok(json!({"TaskHandle": handle}))
    }

    /// The broker reports in its own name, so that a task can tell that its user has lost a permission.
    async fn report(&self, source: &Queue, task: &mut Task) -> Result<()> {
        task.reported_ms = self.now();
        let change = AlterConfig {
            key: move_task::SETTING.to_owned(),
            op: AlterOp::Set,
            value: Some(json!(task).to_string()),
        };
        let resources = vec![(ConfigResource::group(&*source.name), vec![change])];
        let request =
            Request::IncrementalAlterConfigs { resources, validate_only: false, compared: Vec::new() };
        match self.service.entrance.metadata.submit(request).await.map_err(ApiError::from)? {
            Reply::AlterConfigs(results) => Ok(results.into_iter().try_for_each(|(_, result)| result)?),
            _ => Err(ApiError::from(ErrorCode::UnknownServerError).into()),
        }
    }

    pub async fn list_moves(&self, request: ListMoves) -> Result<Value> {
        let (source, image) =
            self.current_queue(names::of_arn(&request.source_arn)?).await.map_err(not_found)?;
        self.authorize_queue(ApiKey::DescribeShareGroupOffsets, Operation::Describe, &source)?;
        within("MaxResults", request.max_results, 1..=10)?;
        let task = Task::of(&image, &source.name, self.now());
        Ok(json!({"Results": Vec::from_iter(task.map(|task| task.describe(&source.name, &self.region)))}))
    }

    pub async fn cancel_move(&self, request: CancelMove) -> Result<Value> {
        let (id, name) = move_task::parse_handle(&request.task_handle)?;
        let (_, image) = self.current_queue(&name).await.map_err(not_found)?;
        let task = Task::of(&image, &name, self.now()).filter(|task| task.id == id && task.is_active());
        let task = task.ok_or_else(|| Code::ResourceNotFoundException.because("No such task is running."))?;
        let changes = [(move_task::CANCELLED, Some(id.to_string()))].into();
        store(&self.admin().await?.admin, &name, changes, false).await?;
        Ok(json!({"ApproximateNumberOfMessagesMoved": task.moved}))
    }
}

struct Mover {
    visit: Visit,
    source: Arc<Queue>,
    task: Task,
    /// The messages that cannot be moved. They stay hidden while the task runs.
    passed: Vec<Receipt>,
}

impl Mover {
    async fn run(mut self) {
        // The broker waits for the last report before it stops.
        let _running = self.visit.service.stopping.subscribe();
        let ending = self.move_all().await;
        self.release_from(0).await;
        self.task.failure = ending.as_ref().err().map(|error| error.message.clone()).or(self.task.failure);
        self.task.status = match ending {
            Ok(Status::Completed) if self.task.failure.is_some() => Status::Failed,
            ending => ending.unwrap_or(Status::Failed),
        };
        if self.stored_status().is_some()
            && let Err(error) = self.visit.report(&self.source, &mut self.task).await
        {
            tracing::warn!(
                queue = &*self.source.name,
                "cannot report the end of a message move task: {}",
                error.message
            );
        }
    }

    /// Makes the passed messages from this one on visible again. Otherwise their leases end by themselves.
    async fn release_from(&mut self, first: usize) {
        let undone =
            Vec::from_iter(self.passed.drain(first..).map(|receipt| Ok((receipt, LeaseAction::Undo))));
        _ = self.visit.change(&self.source, undone).await;
    }

    /// Returns `None` if another task has replaced this one, or the queue is deleted.
    fn stored_status(&self) -> Option<Status> {
        let stored =
            Task::of(&self.visit.service.entrance.metadata.image(), &self.source.name, self.task.started_ms);
        stored.filter(|stored| stored.id == self.task.id).map(|stored| stored.status)
    }

    /// Moves only as many messages as there were, because those that fail again come back.
    async fn move_all(&mut self) -> Result<Status> {
        self.visit.current_image().await?;
        let started = Instant::now();
        while let rest @ 1.. = self.task.to_move - self.task.moved - self.passed.len() as i64 {
            if self.stored_status() != Some(Status::Running) {
                return Ok(Status::Cancelled);
            }
            if self.visit.service.is_stopping() {
                return Err(Code::ServiceUnavailable.because("Its broker has stopped. Start another task."));
            }
            if self.visit.now() >= self.task.reported_ms + REPORT_INTERVAL_MS {
                self.visit.report(&self.source, &mut self.task).await?;
            }
            let passed = self.passed.len();
            let max_records =
                rest.min(MAX_BATCH_ENTRIES as i64).min(self.task.per_second.unwrap_or(i64::MAX));
            match self.move_some(max_records).await {
                Ok(true) if self.passed.len() < MAX_PASSED => {}
                Ok(_) => break,
                // The wait for the quota has taken its time already.
                Err(error) if error.code == Code::RequestThrottled => self.release_from(passed).await,
                Err(error) => return Err(error),
            }
            if let Some(rate) = self.task.per_second {
                sleep_until(started + Duration::from_secs_f64(self.task.moved as f64 / rate as f64)).await;
            }
        }
        Ok(Status::Completed)
    }

    /// Returns false if the dead-letter queue has no visible message.
    async fn move_some(&mut self, max_records: i64) -> Result<bool> {
        let limits = LeaseLimits {
            max_records,
            max_bytes: MAX_BYTES,
            duration_ms: LEASE_MS,
            takes_followers: self.source.is_fifo,
        };
        let Some((delivery, _memory)) = self.visit.poll(&self.source, limits, Duration::ZERO).await? else {
            return Ok(false);
        };
        let routed =
            self.visit.hand_over(delivery, |record, _, receipt| (receipt, self.route(record, &receipt)));
        let mut by_target = BTreeMap::<_, (Arc<Queue>, Vec<_>)>::new();
        for (receipt, route) in routed {
            // A message counts as passed until it is sent, so that the end of the task makes it visible again.
            self.passed.push(receipt);
            match route {
                Ok((target, job)) => by_target
                    .entry(target.name.clone())
                    .or_insert((target, Vec::new()))
                    .1
                    .push((receipt, job)),
                Err(error) => self.task.failure = Some(error.message),
            }
        }
        for (target, messages) in by_target.into_values() {
            // The records may have been compressed.
            let fits = messages.iter().map(|(_, job)| job.size()).sum::<usize>() <= MAX_BYTES;
            for some in messages.chunks(if fits { messages.len() } else { 1 }) {
                self.move_to(&target, some).await?;
            }
        }
        Ok(true)
    }

    async fn move_to(&mut self, target: &Queue, messages: &[(Receipt, Job)]) -> Result<()> {
        self.visit.admit_send(target).await?;
        let results = self.visit.append(target, &Vec::from_iter(messages.iter().map(|(_, job)| job))).await?;
        let sent = messages.iter().zip(&results).filter(|(_, result)| result.is_ok());
        let sent: Vec<_> = sent.map(|((receipt, _), _)| *receipt).collect();
        self.passed.retain(|receipt| !sent.contains(receipt));
        self.task.moved += sent.len() as i64;
        let deletions = Vec::from_iter(sent.into_iter().map(|receipt| Ok((receipt, LeaseAction::Finish))));
        let deleted = self.visit.change(&self.source, deletions).await?;
        for error in
            results.into_iter().filter_map(Result::err).chain(deleted.into_iter().filter_map(Result::err))
        {
            if error.code != Code::InvalidParameterValue {
                return Err(error);
            }
            self.task.failure = Some(error.message);
        }
        Ok(())
    }

    /// Whoever writes a letter chooses its headers, so only a queue that names this one counts as its source.
    fn route(&self, record: &RecordRef<'_>, receipt: &Receipt) -> Result<(Arc<Queue>, Job)> {
        let image = self.visit.service.entrance.metadata.image();
        let origin = letter_header(record, "group")
            .filter(|name| dead_letter_queue(&image, name) == Some(&self.source.name));
        let target = self.task.destination.as_deref().or(origin).and_then(|name| self.visit.find(name));
        let target =
            target.ok_or_else(|| Code::InvalidParameterValue.because("CouldNotDetermineMessageSource"))?;
        let place = format!("{}/{}/{}", receipt.id.topic_id.0, receipt.id.partition, receipt.offset);
        let job = Job::of_moved(record, &target, new_id(), &place)?;
        Ok((target, job))
    }
}
