//! Deletes a queue: first its declaration, then its group, and then its other settings.
//!
//! What has become of its dead jobs stays with the dead-letter topic, so a new queue of this name repeats no letter.

use ottla_client::{Admin, AlterOp, ClientError, ConfigResource};
use ottla_types::ErrorCode;
use ottla_types::share::TOPICS;
use std::time::{Duration, Instant};

/// The time in which a group's coordinator learns of new settings.
pub const SETTINGS_DELAY: Duration = Duration::from_secs(5);
pub const POLL_INTERVAL: Duration = Duration::from_millis(50);

#[derive(Debug)]
pub enum DeleteError {
    /// The queue is as it was.
    Refused(ClientError),
    /// After a lost response the group may be gone, and declaring it again would repeat all of its jobs.
    Unconfirmed(ClientError),
    /// The group exists, and its declaration could not be restored for the second reason.
    Undeclared(ClientError, Box<ClientError>),
}

impl DeleteError {
    #[must_use]
    pub fn into_cause(self) -> ClientError {
        let (Self::Refused(cause) | Self::Unconfirmed(cause) | Self::Undeclared(cause, _)) = self;
        cause
    }
}

/// Sets the settings of a group that have a value, and deletes the others.
pub async fn change_settings(
    admin: &Admin,
    group: &str,
    settings: impl IntoIterator<Item = (String, Option<String>)>,
    validate_only: bool,
) -> Result<(), ClientError> {
    let changes = settings.into_iter().map(|(key, value)| (key, value.map_or(AlterOp::Delete, AlterOp::Set)));
    admin.alter_configs(&ConfigResource::group(group), &Vec::from_iter(changes), validate_only).await
}

/// Does the first two steps. `topics` is the value of the declaration, if the group has one.
pub async fn delete_group(admin: &Admin, group: &str, topics: Option<&str>) -> Result<(), DeleteError> {
    let declare = |topics: Option<&str>| {
        change_settings(admin, group, [(TOPICS.to_owned(), topics.map(str::to_owned))], false)
    };
    if topics.is_some() {
        declare(None).await.map_err(DeleteError::Refused)?;
    }
    match delete_undeclared(admin, group).await {
        Ok(()) => Ok(()),
        Err(error) if error.is_retriable() => Err(DeleteError::Unconfirmed(error)),
        Err(error) if topics.is_none() => Err(DeleteError::Refused(error)),
        Err(error) => Err(match declare(topics).await {
            Ok(()) => DeleteError::Refused(error),
            Err(second) => DeleteError::Undeclared(error, Box::new(second)),
        }),
    }
}

async fn delete_undeclared(admin: &Admin, group: &str) -> Result<(), ClientError> {
    let deadline = Instant::now() + SETTINGS_DELAY;
    while let Err(error) = admin.delete_group(group).await {
        match error.code() {
            Some(ErrorCode::GroupIdNotFound) => break,
            Some(ErrorCode::GroupSubscribedToTopic) if Instant::now() < deadline => {
                tokio::time::sleep(POLL_INTERVAL).await;
            }
            _ => return Err(error),
        }
    }
    Ok(())
}
