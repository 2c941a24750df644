//! Searches records for a browser, which receives one JSON object on each line.
//!
//! A search ends with its connection, and with the session or the permission of its user.

mod csv;
pub mod export;
mod pace;
mod query;
pub mod reader;
pub mod scan;
mod search;
mod selection;
pub mod view;

use crate::App;
use crate::error::{Error, Result};
use crate::http::response::{self, Response};
use crate::login::Identity;
use crate::params::Params;
use bytes::Bytes;
use hyper::StatusCode;
use ottla_search::Unsearched;
use query::Query;
use reader::Reader;
use search::Search;
use serde_json::json;
use std::cell::{Cell, RefCell};
use std::rc::{Rc, Weak};
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::Instant;

const SEARCHES_OF_USER: usize = 4;
const QUEUED_LINES: usize = 16;
const SEND_TIMEOUT: Duration = Duration::from_secs(30);
const DISCONNECT_TIME: Duration = Duration::from_secs(2);
const SLOW_AFTER: Duration = Duration::from_secs(3);
const SESSION_CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// The users of the running searches.
#[derive(Default)]
pub struct Slots(RefCell<Vec<Weak<Identity>>>);

impl Slots {
    /// The slot is free again when the result is dropped.
    fn take(&self, who: Identity, limit: usize) -> Result<Rc<Identity>> {
        let mut all = self.0.borrow_mut();
        all.retain(|slot| slot.strong_count() > 0);
        let own = all
            .iter()
            .filter_map(Weak::upgrade)
            .filter(|it| it.principal == who.principal && it.peer.ip() == who.peer.ip());
        if own.count() >= SEARCHES_OF_USER || all.len() >= limit {
            let message = format!(
                "A user may run {SEARCHES_OF_USER} searches or live tails at a time, and this broker \
                 {limit}. Stop one, or try again later."
            );
            return Err(Error::new(StatusCode::TOO_MANY_REQUESTS, message));
        }
        let slot = Rc::new(who);
        all.push(Rc::downgrade(&slot));
        Ok(slot)
    }
}

struct Output {
    lines: mpsc::Sender<Bytes>,
    sent_at: Cell<Instant>,
}

impl Output {
    /// These lines also keep a proxy from closing a silent response.
    async fn explain_delays(&self) -> Result<()> {
        loop {
            tokio::time::sleep_until(self.sent_at.get() + SLOW_AFTER).await;
            if self.sent_at.get().elapsed() >= SLOW_AFTER {
                self.send(
                    json!({"delay": "Waiting for a broker. A fetch quota, a slow disk or a slow bucket may be the cause."}),
                )
                .await?;
            }
        }
    }

    async fn send(&self, line: serde_json::Value) -> Result<()> {
        self.sent_at.set(Instant::now());
        let sent = self.lines.send_timeout(format!("{line}\n").into(), SEND_TIMEOUT).await;
        sent.map_err(|_| Error::unavailable("The browser did not keep up. Search again."))
    }
}

/// Every failure is a last line with `error`, because most arise after the status was sent.
pub fn stream(app: &Rc<App>, who: Identity, topic: &str, params: Params) -> Response {
    let (app, topic, (sender, lines)) = (app.clone(), topic.to_owned(), mpsc::channel(QUEUED_LINES));
    tokio::task::spawn_local(async move {
        let output = Output { lines: sender, sent_at: Cell::new(Instant::now()) };
        let search = async {
            let _slot = app.searches.take(who.clone(), app.gateway.memory().console_searches())?;
            params.check_lengths(&topic)?;
            let query = Query::parse(params)?;
            if let Some(reading) = query.reading() {
                output.send(json!({"reading": ottla_admin::escape::line(&reading)})).await?;
            }
            Search {
                reader: Reader::open(&app, &who, &topic, query.partition, query.formats).await?,
                query,
                output: &output,
                unsearched: Unsearched::default(),
            }
            .run()
            .await
        };
        let ended = tokio::select! {
            biased;
            () = output.lines.closed() => Ok(()),
            failed = output.explain_delays() => failed,
            () = session_ended(&app, &who) => Err(Error::logged_out()),
            ended = search => ended,
        };
        if let Err(mut error) = ended {
            // `ottla user disconnect` may close a connection to another broker before it reaches this one.
            if error.status.is_server_error()
                && tokio::time::timeout(DISCONNECT_TIME, session_ended(&app, &who)).await.is_ok()
            {
                error = Error::logged_out();
            }
            _ = output.send(json!({"error": ottla_admin::escape::line(&error.message)})).await;
        }
    });
    response::lines(lines)
}

async fn session_ended(app: &App, who: &Identity) {
    let Some(token) = &who.token else { return std::future::pending().await };
    while app.gateway.principal_of(token.expose()).await.is_some() {
        tokio::time::sleep(SESSION_CHECK_INTERVAL).await;
    }
}
