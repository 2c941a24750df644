//! The web console: pages that are rendered on the broker, and a search through records.
//!
//! Invariants:
//! - The console reaches the cluster only through clients that act as its user; see [`Gateway`].
//! - All its work is done on one thread of low priority, so that a search cannot delay producers.
//! - Text enters a page only through templates that escape it.
//! - A GET request changes nothing.

// A panic would abort the broker.
#![cfg_attr(
    not(test),
    deny(clippy::indexing_slicing, clippy::string_slice, clippy::expect_used, clippy::panic)
)]

mod clients;
mod error;
mod gaps;
mod http;
mod login;
mod pages;
mod params;
mod records;
mod router;
mod schemas;
mod view;
mod visit;

use ottla_access::gateway::Gateway;
use std::rc::Rc;
use std::sync::Arc;
use tokio::sync::{Mutex, Semaphore};

/// Further requests wait, because the page of a large cluster takes megabytes to build.
const CONCURRENT_REQUESTS: usize = 10;

struct App {
    gateway: Arc<Gateway>,
    clients: clients::Clients,
    schemas: schemas::Schemas,
    searches: records::Slots,
    requests: Arc<Semaphore>,
    /// Held while a large page is built.
    large_page: Mutex<()>,
}

/// Serves the console until the process ends.
pub fn start(listener: std::net::TcpListener, gateway: Arc<Gateway>) -> std::io::Result<()> {
    let serve = move || {
        lower_priority();
        ottla_runtime::Pool::exclude_this_thread();
        let runtime =
            tokio::runtime::Builder::new_current_thread().enable_all().max_blocking_threads(4).build()?;
        let (clients, searches, large_page) = Default::default();
        let app = Rc::new(App {
            schemas: schemas::Schemas::new(gateway.clone()),
            gateway,
            clients,
            searches,
            large_page,
            requests: Semaphore::new(CONCURRENT_REQUESTS).into(),
        });
        tokio::task::LocalSet::new().block_on(&runtime, http::serve(listener, app))
    };
    let thread = std::thread::Builder::new().name("ottla-console".to_owned());
    thread.spawn(|| serve().inspect_err(|error| tracing::error!(%error, "cannot run the console"))).map(drop)
}

/// Only on Linux does each thread have its own priority.
fn lower_priority() {
    #[cfg(target_os = "linux")]
    // SAFETY: the call takes no pointer, and a failure leaves the priority as it is.
    unsafe {
        libc::nice(10);
    }
}
