//! The rules of a cluster's backup (see `docs/decisions/0074-backup.md`). They read no clock and make no request.

pub mod age;
pub mod moment;
pub mod pace;
pub mod rewrite;
pub mod undeletion;
