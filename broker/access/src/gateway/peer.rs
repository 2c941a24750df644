//! PeerConsole (key 10009): the calls with which a broker's console reaches the other brokers.
//!
//! The calls use connections of their own. A refusal closes the connection, and on a shared link that would look
//! like a failure of the broker.

use super::Entrance;
use super::sessions::{Digest, Session, Sessions};
use futures::future::join_all;
use ottla_client::{ClientError, ClientOptions, Connection};
use ottla_node::network::ConnectionInfo;
use ottla_node::network::delegation::{CONSOLE, SQS};
use ottla_node::rpc::wire;
use ottla_protocol::ApiKey;
use ottla_types::security::Principal;
use serde::{Deserialize, Serialize};
use std::net::SocketAddr;
use std::time::Duration;

pub const MAX_REQUEST_BYTES: usize = 64 << 10;
const BROADCAST_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Debug, Serialize, Deserialize)]
pub struct Request {
    pub cluster_id: String,
    pub call: Call,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Call {
    /// All later requests of this connection are those of a user.
    Delegate {
        user: String,
        address: SocketAddr,
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        is_sqs: bool,
    },
    StoreSession(Session),
    FindSession(Digest),
}

#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Reply {
    Delegated,
    Session(Option<Session>),
    Starting,
}

pub fn serve(call: Call, sessions: Option<&Sessions>, connection: &ConnectionInfo) -> Reply {
    let Some(sessions) = sessions else { return Reply::Starting };
    match call {
        Call::Delegate { user, address, is_sqs } => {
            connection.delegate_to(if is_sqs { SQS } else { CONSOLE }, &Principal::user(&user), address);
            Reply::Delegated
        }
        Call::StoreSession(session) => {
            sessions.store(session);
            Reply::Session(None)
        }
        Call::FindSession(id) => Reply::Session(sessions.find(&id)),
    }
}

impl Entrance {
    /// Connects with this broker's own credentials, and makes one call.
    pub(super) async fn call(
        &self,
        address: &str,
        options: &ClientOptions,
        call: Call,
    ) -> Result<(Connection, Reply), ClientError> {
        let (key, options) = (ApiKey::PeerConsole, self.peers.data.connector.secure(options));
        let body = wire::to_json(&Request { cluster_id: self.cluster_id().to_owned(), call });
        let connection = Connection::open_raw(address, &options).await?;
        let reply = connection.exchange_raw(key, 0, &body, options.connect_timeout).await?;
        let address = address.to_owned();
        let refused =
            |_| ClientError::Closed { address, reason: Some("it does not accept this broker".to_owned()) };
        Ok((connection, wire::from_json(&reply).map_err(refused)?))
    }

    /// Returns the replies of the other brokers that respond in time.
    pub(super) async fn broadcast(&self, call: Call) -> Vec<Reply> {
        let (mut others, options) = (self.peers.data.addresses().of_registered(), ClientOptions::default());
        others.remove(&self.broker.node_id);
        let calls = others.values().map(|address| {
            tokio::time::timeout(BROADCAST_TIMEOUT, self.call(address, &options, call.clone()))
        });
        join_all(calls).await.into_iter().flatten().flatten().map(|(_, reply)| reply).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_calls_keep_their_encoding() {
        let digest = format!("{:?}", [7; 32]).replace(' ', "");
        for call in [
            r#"{"delegate":{"user":"alice","address":"192.0.2.1:5"}}"#.to_owned(),
            format!(r#"{{"find_session":{digest}}}"#),
            format!(
                r#"{{"store_session":{{"id":{digest},"user":"alice","proof":{digest},"expires_ms":9,"has_ended":false}}}}"#
            ),
        ] {
            let body = format!(r#"{{"cluster_id":"c","call":{call}}}"#);
            assert_eq!(wire::to_json(&wire::from_json::<Request>(body.as_bytes()).unwrap()), body);
        }
        assert_eq!(
            wire::to_json(&[Reply::Delegated, Reply::Session(None), Reply::Starting]),
            r#"["delegated",{"session":null},"starting"]"#
        );
    }
}
