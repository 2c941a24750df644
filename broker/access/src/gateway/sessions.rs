//! The sessions of the console, of which every broker keeps a copy in memory.
//!
//! Only the browser has a session's token. Brokers store digests, from which no one can derive a token or test a password.

use super::Gateway;
use super::peer::{Call, Reply};
use crate::authentication::console::UserCredentials;
use aws_lc_rs::digest::{Context, SHA256};
use ottla_security::sasl::{FailureReason, Password};
use ottla_types::TimestampMs;
use ottla_types::security::Principal;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::net::SocketAddr;

pub const SESSION_LIFETIME_MS: i64 = 8 * 3_600_000;
const MAX_SESSIONS: usize = 1_024;
const MAX_SESSIONS_OF_USER: usize = 64;

pub type Digest = [u8; 32];

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Session {
    /// The digest of the token.
    id: Digest,
    user: String,
    /// The digest of the token and the user's credentials, so that a new password ends the session.
    proof: Digest,
    expires_ms: TimestampMs,
    /// An ended session is kept, so that a broker that has missed its end cannot bring it back.
    has_ended: bool,
}

fn digest(token: &str, credentials: Option<&UserCredentials>) -> Digest {
    let mut context = Context::new(&SHA256);
    context.update(token.as_bytes());
    credentials.into_iter().flat_map(UserCredentials::secrets).for_each(|secret| context.update(secret));
    context.finish().as_ref().try_into().expect("SHA-256 has 32 bytes")
}

#[derive(Debug, Default)]
pub struct Sessions(Mutex<BTreeMap<Digest, Session>>);

impl Sessions {
    /// At a limit, the oldest session of the same user or else of anyone makes room.
    pub(super) fn store(&self, session: Session) {
        let mut all = self.0.lock();
        if let Some(known) = all.get_mut(&session.id) {
            known.has_ended |= session.has_ended;
            return;
        }
        let has_many = all.values().filter(|it| it.user == session.user).count() >= MAX_SESSIONS_OF_USER;
        let candidates = all
            .values()
            .filter(|it| if has_many { it.user == session.user } else { all.len() >= MAX_SESSIONS });
        if let Some(oldest) = candidates.min_by_key(|it| it.expires_ms).map(|it| it.id) {
            all.remove(&oldest);
        }
        all.insert(session.id, session);
    }

    pub(super) fn find(&self, id: &Digest) -> Option<Session> {
        self.0.lock().get(id).cloned()
    }

    pub fn end_all_of(&self, principal: &Principal) {
        self.0.lock().values_mut().for_each(|session| session.has_ended |= session.user == principal.name());
    }
}

impl Gateway {
    /// Returns the token of a new session.
    pub async fn log_in(
        &self,
        user: &str,
        password: &Password,
        peer: SocketAddr,
    ) -> Result<Password, FailureReason> {
        let credentials = self.credentials_of(user);
        self.authenticator.check_password(user, password, &credentials, peer).await?;
        let token = Password::generate();
        self.publish(Session {
            id: digest(token.expose(), None),
            user: user.to_owned(),
            proof: digest(token.expose(), Some(&credentials)),
            expires_ms: self.clock.wall_ms() + SESSION_LIFETIME_MS,
            has_ended: false,
        })
        .await;
        Ok(token)
    }

    pub async fn log_out(&self, token: &str) {
        if let Some(session) = self.session(token).await {
            self.publish(Session { has_ended: true, ..session }).await;
        }
    }

    /// Returns `None` unless the session is valid now.
    pub async fn principal_of(&self, token: &str) -> Option<Principal> {
        let session =
            self.session(token).await.filter(|it| !it.has_ended && self.clock.wall_ms() < it.expires_ms)?;
        let credentials = self.credentials_of(&session.user);
        let is_proven =
            credentials.secrets().next().is_some() && session.proof == digest(token, Some(&credentials));
        is_proven.then(|| Principal::user(&session.user))
    }

    fn credentials_of(&self, user: &str) -> UserCredentials {
        self.authenticator.credentials_of(user, &self.config.logins)
    }

    async fn publish(&self, session: Session) {
        self.sessions.store(session.clone());
        self.broadcast(Call::StoreSession(session)).await;
    }

    /// A broker that has restarted gets the session from the others.
    async fn session(&self, token: &str) -> Option<Session> {
        let id = digest(token, None);
        if self.sessions.find(&id).is_none() {
            // Anyone can send an unknown token, so one search runs at a time.
            let _turn = self.searching_session.lock().await;
            for reply in self.broadcast(Call::FindSession(id)).await {
                if let Reply::Session(Some(session)) = reply {
                    self.sessions.store(session);
                }
            }
        }
        self.sessions.find(&id)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn session(user: &str, number: u8) -> Session {
        Session {
            id: [number; 32],
            user: user.to_owned(),
            proof: [0; 32],
            expires_ms: number.into(),
            has_ended: false,
        }
    }

    #[test]
    fn a_user_with_many_sessions_loses_only_their_own() {
        let sessions = Sessions::default();
        sessions.store(session("bob", 0));
        (1..=65).for_each(|number| sessions.store(session("alice", number)));
        assert_eq!([0, 1, 2].map(|number| sessions.find(&[number; 32]).is_some()), [true, false, true]);
    }

    #[test]
    fn an_outdated_copy_does_not_revive_a_session() {
        let sessions = Sessions::default();
        sessions.store(session("bob", 0));
        sessions.end_all_of(&Principal::user("bob"));
        sessions.store(session("bob", 0));
        assert!(sessions.find(&[0; 32]).unwrap().has_ended);
    }
}
