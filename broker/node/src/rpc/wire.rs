//! The bodies of Ottla's own inter-broker requests.
//!
//! Raft messages are opaque bytes. Handshakes and controller calls are JSON, whose unknown fields are
//! ignored, so that adjacent versions can run together; field and variant names are therefore part of the
//! protocol. The cluster id in a request keeps brokers of other clusters out.

use crate::network::RepeatLimit;
use bytes::{Buf, BufMut, Bytes, BytesMut};
use ottla_controller::{Reply, Request, balance};
use ottla_metadata::NodeId;
use ottla_metadata::diagnostics::quote;
use ottla_metadata::quorum::QuorumStatus;
use ottla_metadata::recovery::LogSummary;
use ottla_types::{ApiError, BrokerId, ErrorCode, Uuid};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// Asks a broker for its identity and, during the founding election, for its vote.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Handshake {
    pub from: BrokerId,
    /// `None` while the sender's data directory is empty.
    pub cluster_id: Option<String>,
    /// The token of the sender's candidacy in the founding election.
    pub candidate: Option<Uuid>,
    /// The sender requests the vote for that candidacy.
    pub wants_grant: bool,
    /// The sender's address, if it is the active controller. An empty node whose seeds are empty too joins it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub controller_address: Option<String>,
    /// The connection may have a certificate that the sender does not use yet.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_trial: bool,
}

impl Handshake {
    /// The handshake of a broker that is not a candidate.
    pub fn new(from: BrokerId, cluster_id: Option<&str>) -> Self {
        Self {
            from,
            cluster_id: cluster_id.map(str::to_owned),
            candidate: None,
            wants_grant: false,
            controller_address: None,
            is_trial: false,
        }
    }
}

/// A broker's identity and its view of the cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct HandshakeResponse {
    pub node: BrokerId,
    /// `None` while the responder belongs to no cluster.
    pub cluster_id: Option<String>,
    /// The token of the responder's own candidacy.
    pub candidate: Option<Uuid>,
    /// The requester holds the responder's vote.
    pub granted: bool,
    /// The quorum leader, if the responder knows one.
    pub leader: Option<BrokerId>,
    /// The responder's address book.
    pub addresses: BTreeMap<BrokerId, String>,
    /// Absent in the responses of earlier builds.
    #[serde(default)]
    pub process: Option<Process>,
}

/// The process that responds to a handshake.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Process {
    /// Distinguishes two processes with the same broker id.
    pub id: Uuid,
    /// The advertised address of the quorum's listener; `None` if the process has none.
    pub address: Option<String>,
    /// `None` until the metadata log is open.
    pub log: Option<LogSummary>,
    /// Larger Raft messages are to be sent in [pieces](super::pieces) of this size.
    pub piece_bytes: usize,
    /// Always true. Without it, a follower of 0.5.0 would open only one fetch session.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub serves_streams: bool,
    /// The process has received a stop signal.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_stopping: bool,
    /// The name of the quorum's listener, unless that is the inter-broker listener.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub controller_listener: Option<String>,
    /// The inter-broker addresses that the process knows, if the quorum has other ones.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub inter_broker_addresses: BTreeMap<BrokerId, String>,
}

/// Asks for the Raft messages to a node that accepts no connections; see [`super::mailboxes`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PollRequest {
    pub cluster_id: String,
    pub node: NodeId,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub probe: Option<ProbeTarget>,
}

/// How a controller checks that a broker whose polls have ended still runs.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProbeTarget {
    /// The broker's inter-broker address. A dedicated controller does not know which listener that is.
    pub address: String,
    /// The time that the broker took to open its connection and log in.
    pub connect_ms: u64,
}

/// An operation that only the quorum leader can perform.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub enum ControllerCall {
    Control(Box<Request>),
    QuorumStatus,
    Balance(Box<balance::Call>),
}

/// A [`ControllerCall`] forwarded to another broker.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct ForwardedRequest {
    pub cluster_id: String,
    #[serde(rename = "question")]
    pub call: ControllerCall,
}

/// The result of a [`ControllerCall`].
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub enum CallResult {
    Control(Box<Reply>),
    Status(QuorumStatus),
    Balance(Box<Result<balance::Outcome, ApiError>>),

    /// The call was rejected, or its outcome is unknown.
    Failed(ErrorCode),
}

/// The response to a [`ForwardedRequest`].
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct ForwardedResponse {
    #[serde(rename = "said")]
    pub result: CallResult,
    /// A metadata offset at which the effects of the call are visible.
    pub offset: u64,
    /// The quorum leader, if the responder knows one.
    pub leader: Option<BrokerId>,
}

/// Replaces the response to a request whose sender lacks the ClusterAction permission.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NotAuthorized {
    /// The principal under which the responder knows the sender.
    pub unauthorized_principal: String,
}

impl NotAuthorized {
    /// Logs the refusal if `response` is one, and returns whether it is.
    pub fn report(response: &[u8], peer: &str) -> bool {
        static LIMIT: RepeatLimit = RepeatLimit::new();
        let Ok(Self { unauthorized_principal }) = from_json(response) else { return false };
        if let Some(suppressed) = LIMIT.pass(peer) {
            tracing::error!(
                target: super::LOG_TARGET,
                suppressed,
                "{peer} does not authorize this broker: add its principal {} to super.users on every broker",
                quote(&unauthorized_principal)
            );
        }
        true
    }
}

/// Prefixes a Raft message with the cluster id.
pub fn encode_quorum_message(cluster_id: &str, message: &[u8]) -> Bytes {
    let mut out = BytesMut::with_capacity(1 + cluster_id.len() + message.len());
    out.put_u8(u8::try_from(cluster_id.len()).unwrap_or(u8::MAX));
    out.put_slice(cluster_id.as_bytes());
    out.put_slice(message);
    out.freeze()
}

/// Strips the prefix; `None` if the body is malformed or belongs to another cluster.
pub fn decode_quorum_message(mut body: Bytes, cluster_id: &str) -> Option<Bytes> {
    let length = usize::from(body.try_get_u8().ok()?);
    if length > body.len() {
        return None;
    }
    let named = body.split_to(length);
    (named == cluster_id.as_bytes()).then_some(body)
}

pub fn encode_wake_fetch(follower: BrokerId) -> Bytes {
    Bytes::copy_from_slice(&follower.0.to_be_bytes())
}

/// Returns the follower whose pending fetch is to be completed.
pub fn decode_wake_fetch(body: &[u8]) -> Option<BrokerId> {
    body.try_into().ok().map(i32::from_be_bytes).map(BrokerId)
}

pub fn to_json(body: &impl Serialize) -> Bytes {
    match serde_json::to_vec(body) {
        Ok(bytes) => bytes.into(),
        Err(error) => unreachable!("plain data always serializes: {error}"),
    }
}

pub fn from_json<T: for<'a> Deserialize<'a>>(body: &[u8]) -> Result<T, serde_json::Error> {
    serde_json::from_slice(body)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_quorum_message_from_another_cluster_is_rejected() {
        let sent = encode_quorum_message("ours", b"vote");
        assert_eq!(decode_quorum_message(sent.clone(), "ours"), Some(Bytes::from_static(b"vote")));
        assert_eq!(decode_quorum_message(sent, "theirs"), None);
        assert_eq!(decode_quorum_message(Bytes::from_static(&[200, 1]), "ours"), None);
    }

    #[test]
    fn a_request_round_trips_and_unknown_fields_are_ignored() {
        let request = ForwardedRequest {
            cluster_id: "c".to_owned(),
            call: ControllerCall::Control(Box::new(Request::DescribeSessions)),
        };
        assert_eq!(from_json::<ForwardedRequest>(&to_json(&request)).unwrap(), request);
        let newer = br#"{"from":1,"cluster_id":null,"candidate":null,"wants_grant":false,"mood":"good"}"#;
        assert_eq!(from_json::<Handshake>(newer).unwrap().from, BrokerId(1));
    }
}
