//! The place at which an interrupted pass of the scrub continues. It is only a hint, so it is never synced.

use ottla_storage::{Disk, Durability, names, replace_file, stored};
use ottla_types::Offset;
use std::cmp::Ordering;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// The pass has verified everything before this place. The default is the start of a pass.
#[derive(Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub(super) struct Position {
    pub topic: String,
    pub partition: i32,
    pub offset: Offset,
}

impl Position {
    /// The offset from which the pass has yet to verify a partition; `None` if it has finished the partition.
    pub fn start_in(&self, topic: &str, partition: i32) -> Option<Offset> {
        match (topic, partition).cmp(&(&self.topic, self.partition)) {
            Ordering::Less => None,
            Ordering::Equal => Some(self.offset),
            Ordering::Greater => Some(0),
        }
    }
}

#[derive(Debug)]
pub(super) struct PositionFile {
    disk: Arc<dyn Disk>,
    path: PathBuf,
}

impl PositionFile {
    pub fn new(disk: Arc<dyn Disk>, dir: &Path) -> Self {
        Self { disk, path: dir.join(names::SCRUB_POSITION) }
    }

    pub fn load(&self) -> Position {
        match stored::read(&*self.disk, &self.path, |bytes| serde_json::from_slice(bytes)) {
            Ok(position) => position.unwrap_or_default(),
            Err(error) => {
                tracing::info!(%error, "the scrub begins a new pass");
                Position::default()
            }
        }
    }

    pub fn store(&self, position: &Position) {
        let content = serde_json::to_vec(position).expect("a position has no maps");
        // A full or failed directory is reported by its logs.
        if let Err(error) = replace_file(&*self.disk, &self.path, &content, Durability::Cached) {
            tracing::debug!(%error, "cannot store the position of the scrub");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pass_continues_behind_its_position_even_if_that_topic_is_gone() {
        let position = Position { topic: "m".into(), partition: 2, offset: 70 };
        let partitions = [("a", 9), ("m", 1), ("m", 2), ("m", 10), ("z", 0)];
        let starts = partitions.map(|(topic, partition)| position.start_in(topic, partition));
        assert_eq!(starts, [None, None, Some(70), Some(0), Some(0)]);
        assert_eq!(Position::default().start_in("-", 0), Some(0));
    }

    #[test]
    fn a_damaged_position_begins_a_new_pass() {
        let dir = tempfile::tempdir().unwrap();
        let file = PositionFile::new(Arc::new(ottla_storage::FsDisk), dir.path());
        let position = Position { topic: "m".into(), partition: 2, offset: 70 };
        file.store(&position);
        assert_eq!(file.load(), position);
        std::fs::write(&file.path, "").unwrap();
        assert_eq!(file.load(), Position::default());
    }
}
