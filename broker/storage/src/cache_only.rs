//! Runs a lookup against the page cache alone, so that no lock is held while the disk is read.
//!
//! Within [`attempt`], a [`crate::Disk`] may refuse a read with [`miss`]. The caller releases its locks, loads what
//! was missing, and tries again. A log neither repairs an index nor acts on a disk error during an attempt.

use std::cell::RefCell;
use std::io;

/// A lookup that misses this often waits under its locks instead, because its pages do not stay cached.
const MAX_ATTEMPTS: usize = 64;

/// The reason why an attempt is incomplete.
pub enum Miss {
    /// The function waits for the missing data, and returns whether another attempt can get further.
    Uncached(Box<dyn FnOnce() -> bool>),
    /// The lookup has met an error or a damaged index, and must run outside of an attempt.
    Forbidden,
}

enum Scope {
    Outside,
    Attempting,
    Missed(Miss),
}

thread_local! {
    static SCOPE: RefCell<Scope> = const { RefCell::new(Scope::Outside) };
}

/// Runs `lookup`, whose result is incomplete if it is accompanied by its first miss.
pub fn attempt<R>(lookup: impl FnOnce() -> R) -> (R, Option<Miss>) {
    let outer = SCOPE.replace(Scope::Attempting);
    let result = lookup();
    match SCOPE.replace(outer) {
        Scope::Missed(miss) => (result, Some(miss)),
        Scope::Outside | Scope::Attempting => (result, None),
    }
}

/// Repeats `lookup`, which takes its own locks, until it is complete. Blocks between the attempts.
pub fn retry<R>(mut lookup: impl FnMut() -> R) -> R {
    for _ in 0..MAX_ATTEMPTS {
        let (result, missed) = attempt(&mut lookup);
        let Some(miss) = missed else { return result };
        let Miss::Uncached(load) = miss else { break };
        if !load() {
            break;
        }
    }
    lookup()
}

pub fn is_attempting() -> bool {
    SCOPE.with_borrow(|scope| !matches!(scope, Scope::Outside))
}

/// True if the current attempt has failed, so that its errors mean nothing.
pub fn has_missed() -> bool {
    SCOPE.with_borrow(|scope| matches!(scope, Scope::Missed(_)))
}

/// Fails the current attempt, and returns the error with which to end it.
pub fn miss(load: impl FnOnce() -> bool + 'static) -> io::Error {
    fail(Miss::Uncached(Box::new(load)))
}

fn fail(miss: Miss) -> io::Error {
    SCOPE.with_borrow_mut(|scope| {
        if matches!(scope, Scope::Attempting) {
            *scope = Scope::Missed(miss);
        }
    });
    io::ErrorKind::WouldBlock.into()
}

/// Fails the current attempt, if there is one, ahead of work that must not be interrupted.
pub(crate) fn forbid() -> io::Result<()> {
    if is_attempting() { Err(fail(Miss::Forbidden)) } else { Ok(()) }
}
