//! The durable state of the founding election, kept in the first log directory until the cluster exists.
//!
//! Invariant: a vote is on disk before the candidate learns of it.

use ottla_storage::{Disk, Durability, replace_file, stored};
use ottla_types::{BrokerId, Uuid};
use serde::{Deserialize, Serialize};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

const FILE: &str = "founding.json";

/// A vote for one candidacy of one broker.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Vote {
    pub to: BrokerId,
    /// Identifies the candidacy; a broker draws a new token each time it becomes a candidate.
    pub token: Uuid,
}

#[derive(Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Content {
    grant: Option<Vote>,
    founding: Option<String>,
}

/// The file `founding.json`. A failed write leaves the state in memory unchanged.
#[derive(Debug)]
pub struct VoteFile {
    disk: Arc<dyn Disk>,
    path: PathBuf,
    content: Content,
}

impl VoteFile {
    /// Reads the file if it exists. A malformed file is an error, since ignoring it could mean voting twice.
    pub fn open(disk: Arc<dyn Disk>, dir: &Path) -> io::Result<Self> {
        disk.create_dir_all(dir)?;
        let path = dir.join(FILE);
        let found = stored::read(&*disk, &path, |bytes| serde_json::from_slice::<Content>(bytes));
        let content = found.map_err(io::Error::other)?.unwrap_or_default();
        Ok(Self { disk, path, content })
    }

    pub fn vote(&self) -> Option<Vote> {
        self.content.grant
    }

    /// The id of the new cluster, if this broker has won the election.
    pub fn founding(&self) -> Option<&str> {
        self.content.founding.as_deref()
    }

    /// Casts or withdraws the vote durably.
    pub fn set_vote(&mut self, grant: Option<Vote>) -> io::Result<()> {
        if self.content.grant != grant {
            self.save(Content { grant, founding: self.content.founding.clone() })?;
        }
        Ok(())
    }

    /// Records durably that this broker has won the election.
    pub fn set_founding(&mut self, cluster_id: &str) -> io::Result<()> {
        self.save(Content { grant: self.content.grant, founding: Some(cluster_id.to_owned()) })
    }

    /// Deletes the file, which is obsolete once the broker belongs to a cluster.
    pub fn delete(&mut self) {
        self.content = Content::default();
        if let Err(error) = self.disk.remove_file(&self.path)
            && error.kind() != io::ErrorKind::NotFound
        {
            tracing::warn!(%error, path = %self.path.display(), "cannot delete the founding vote");
        }
    }

    fn save(&mut self, content: Content) -> io::Result<()> {
        let bytes = serde_json::to_vec(&content)?;
        replace_file(&*self.disk, &self.path, &bytes, Durability::Synced).map_err(|error| error.source)?;
        self.content = content;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_storage::FsDisk;

    #[test]
    fn the_state_survives_a_restart_until_it_is_deleted() {
        let dir = tempfile::tempdir().unwrap();
        let grant = Vote { to: BrokerId(3), token: Uuid::from_u128(7) };
        let mut vote_file = VoteFile::open(Arc::new(FsDisk), dir.path()).unwrap();
        vote_file.set_vote(Some(grant)).unwrap();
        vote_file.set_founding("abc").unwrap();
        let mut reopened = VoteFile::open(Arc::new(FsDisk), dir.path()).unwrap();
        assert_eq!((reopened.vote(), reopened.founding()), (Some(grant), Some("abc")));
        reopened.delete();
        assert_eq!(VoteFile::open(Arc::new(FsDisk), dir.path()).unwrap().vote(), None);
    }
}
