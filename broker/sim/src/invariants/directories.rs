//! A replica lives in one log directory, the controller knows which, and a move between two loses nothing.

use crate::history::History;
use crate::scenario::LOG_DIRS;
use ottla_storage::{Disk, Log, MetaProperties, names};
use ottla_types::BrokerId;
use std::path::Path;

/// The copy that replaces a log has the same offsets, and is at least as durable.
pub fn move_loses_nothing(old: &Log, new: &Log) {
    let offsets = |log: &Log| log.log_start_offset()..log.log_end_offset();
    assert_eq!(offsets(old), offsets(new), "a move changed the offsets of {}", old.partition());
    assert!(
        new.flushed_offset() >= old.flushed_offset(),
        "{} was flushed up to {} before its move, and only up to {} after it",
        old.partition(),
        old.flushed_offset(),
        new.flushed_offset()
    );
}

/// No other working directory has a log that the next start could take for the current one.
pub fn log_is_unique(log: &Log, replica: &str) {
    let paths = LOG_DIRS.map(|dir| Path::new(dir).join(log.partition().to_string()));
    let found: Vec<_> = paths.iter().filter(|path| log.log_dir().disk().list(path).is_ok()).collect();
    assert_eq!(found, [log.dir()], "{replica} is not in exactly one directory");
}

/// Checks that the broker has finished its moves, and that the metadata has the directory of each replica.
///
/// # Errors
/// Describes the first log that has not settled.
pub fn check_settled(history: &History, broker: BrokerId, disk: &dyn Disk) -> Result<(), String> {
    for entry in LOG_DIRS.iter().flat_map(|dir| disk.list(dir.as_ref()).unwrap_or_default()) {
        if entry.name.ends_with(names::FUTURE_DIR) {
            return Err(format!("broker {broker} has not finished the move to {}", entry.name));
        }
        if entry.name.ends_with(names::MOVED_DIR) {
            return Err(format!("broker {broker} has neither deleted nor set aside {}", entry.name));
        }
    }
    for (&id, log) in &history.brokers[&broker].logs {
        let dir = log.lock().log_dir().path().to_owned();
        let stored = MetaProperties::read(disk, &dir).ok().flatten().and_then(Result::ok);
        let assigned = history.image.partition(id).map(|partition| partition.directory(broker));
        if assigned != stored.map(|stored| stored.directory_id) {
            let (name, dir) = (history.name(id), dir.display());
            return Err(format!("the metadata does not have {name} on broker {broker} in {dir}"));
        }
    }
    Ok(())
}
