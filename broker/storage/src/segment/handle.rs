//! The descriptor of one file of a segment, which stays open between two uses only while descriptors are ample.
//!
//! A file that is already open keeps its descriptor until it is idle. A scan through thousands of old segments
//! therefore does not displace the active ones.

use crate::disk::{Descriptors, Disk, DiskFile};
use std::sync::{Arc, Weak};

#[derive(Debug, Default)]
pub(super) enum Handle {
    #[default]
    Closed,
    Kept(Arc<dyn DiskFile>),
    /// The file closes when its last user drops it. Until then, other users share the descriptor.
    Lent(Weak<dyn DiskFile>),
}

impl Handle {
    /// The handle for a `file` that was just opened on `disk`.
    pub(super) fn of(disk: &dyn Disk, file: &Arc<dyn DiskFile>) -> Self {
        match disk.descriptors() {
            Descriptors::Ample => Self::Kept(Arc::clone(file)),
            Descriptors::Scarce | Descriptors::Exhausted => Self::Lent(Arc::downgrade(file)),
        }
    }

    pub(super) fn get(&self) -> Option<Arc<dyn DiskFile>> {
        match self {
            Self::Closed => None,
            Self::Kept(file) => Some(Arc::clone(file)),
            Self::Lent(file) => file.upgrade(),
        }
    }

    pub(super) const fn is_kept(&self) -> bool {
        matches!(self, Self::Kept(_))
    }

    pub(super) fn is(&self, other: &Arc<dyn DiskFile>) -> bool {
        match self {
            Self::Closed => false,
            Self::Kept(file) => Arc::ptr_eq(file, other),
            Self::Lent(file) => std::ptr::addr_eq(file.as_ptr(), Arc::as_ptr(other)),
        }
    }
}
