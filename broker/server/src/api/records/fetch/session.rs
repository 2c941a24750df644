//! Takes the session of a request from its connection or from the cache, and returns it.

use super::request::{FetchRequest, TOPIC_IDS_FROM};
use crate::api::Context;
use ottla_replication::replicas::read::Reader;
use ottla_replication_core::fetch_session::{Context as Session, FetchClient, Kind, NO_SESSION, OpenResult};
use ottla_types::ErrorCode;

/// A session that serves a request. It is closed if the request is cancelled.
pub(super) struct OpenSession<'a> {
    context: &'a Context,
    session: Option<Session>,
}

impl<'a> OpenSession<'a> {
    /// Moves the partitions of `request` into its session.
    pub fn open(context: &'a Context, request: &mut FetchRequest, reader: Reader) -> Result<Self, ErrorCode> {
        let client = FetchClient {
            uses_topic_ids: context.version >= TOPIC_IDS_FROM,
            is_follower: matches!(reader, Reader::Follower { .. }),
        };
        let now_ms = context.broker.clock.recent_ms();
        let partitions = std::mem::take(&mut request.partitions);
        let forgotten = std::mem::take(&mut request.forgotten);
        let standing = context.fetch_session.lock().take().filter(|_| forgotten.is_empty());
        let session = match standing
            .and_then(|standing| standing.resume(now_ms, request.header, client, &partitions))
        {
            Some(resumed) => resumed,
            None if request.header.is_full() && request.header.id == NO_SESSION => {
                Session::full(request.header, client, partitions.into_vec())
            }
            None => {
                let mut cache = context.broker.fetch_sessions.lock();
                match cache.open(now_ms, request.header, client, partitions.into_vec(), &forgotten) {
                    OpenResult::Context(session) => session,
                    OpenResult::Refused(error) => return Err(error),
                }
            }
        };
        Ok(Self { context, session: Some(session) })
    }

    pub fn get(&mut self) -> &mut Session {
        self.session.as_mut().expect("the session is taken only at the end")
    }

    /// Returns the session id for the response.
    pub fn finish(mut self) -> i32 {
        let session = self.session.take().expect("the session is taken only at the end");
        let standing = if let Kind::Full { .. } = session.kind() {
            let mut cache = self.context.broker.fetch_sessions.lock();
            let id = cache.finish(self.context.broker.clock.recent_ms(), session);
            cache.standing(id)
        } else {
            session.release()
        };
        standing.map_or(NO_SESSION, |standing| self.context.fetch_session.lock().insert(standing).id())
    }
}

impl Drop for OpenSession<'_> {
    fn drop(&mut self) {
        if let Some(session) = self.session.take() {
            self.context.broker.fetch_sessions.lock().abandon(session);
        }
    }
}
