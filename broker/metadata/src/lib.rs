//! The metadata of a cluster, the quorum that replicates it, and the rules that need nothing else.
//!
//! Nothing here reads a clock, a file, a socket or a random number: time and seeds are arguments, and effects are
//! returned as data. The same holds for `ottla-controller` and for the `core` crate of each feature.

pub mod authorizer;
pub mod diagnostics;
pub mod memory;
pub mod placement;
pub mod quorum;
pub mod quota;
pub mod recovery;
mod state;
pub mod tolerance;

pub use state::*;
