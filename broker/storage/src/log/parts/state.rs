//! The lifecycle of a log.

/// Only an open log serves requests. All other states are final.
#[derive(Debug)]
pub(crate) enum LogState {
    Open,
    Closed,
    /// The log was deleted, moved or set aside.
    Detached(&'static str),
    /// Files are damaged or missing, or a failed operation left them out of step with memory.
    Corrupt(String),
}

impl LogState {
    /// Leaves `Open`. Later transitions are ignored, so that the first cause is the one reported.
    pub fn transition_to(&mut self, next: Self) {
        if matches!(self, Self::Open) {
            *self = next;
        }
    }

    pub fn offline_reason(&self) -> Option<&str> {
        match self {
            Self::Open => None,
            Self::Closed => Some("the log is closed"),
            Self::Detached(reason) => Some(reason),
            Self::Corrupt(reason) => Some(reason),
        }
    }
}
