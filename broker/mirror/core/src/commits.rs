//! Tells a group that has moved here from one that has committed here by mistake, and continues at the source.

use ottla_groups_core::coordinator::{CopiedOffsets, LocalCommit};
use ottla_types::Offset;
use std::collections::BTreeMap;

/// The local commits of one group, each with the source's offset when it was first seen.
#[derive(Debug, Default)]
pub struct LocalCommits(BTreeMap<LocalCommit, Option<Offset>>);

impl LocalCommits {
    /// Returns "lower" or "higher" if such a commit hides the progress of the group at the source.
    pub fn conflict(&mut self, commits: Vec<LocalCommit>, source: &CopiedOffsets) -> Option<&'static str> {
        let theirs = |commit: &LocalCommit| source.get(&commit.id).map(|it| it.0);
        self.0 =
            commits.into_iter().map(|it| (it, self.0.get(&it).copied().unwrap_or(theirs(&it)))).collect();
        self.0.iter().find_map(|(commit, first)| match theirs(commit)? {
            offset if offset > commit.offset => Some("lower"),
            offset => (offset < commit.offset && Some(offset) != *first).then_some("higher"),
        })
    }
}
