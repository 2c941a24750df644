//! Samples of handshakes, lag probes and the envelopes of controller calls.

use super::{BROKER, OTHER_BROKER, Sample, TOPIC_ID, sample};
use crate::rpc::progress::{Probe, Progress, ProgressRequest};
use crate::rpc::wire::{
    CallResult, ControllerCall, ForwardedRequest, ForwardedResponse, Handshake, HandshakeResponse,
    NotAuthorized, PollRequest,
};
use ottla_controller::{Reply, Request};
use ottla_metadata::NodeId;
use ottla_metadata::quorum::{Member, QuorumStatus};
use ottla_types::{ErrorCode, Uuid};

pub(super) fn samples() -> Vec<Sample> {
    let candidate = Some(Uuid::from_u128(0xca));
    let voter = HandshakeResponse {
        node: OTHER_BROKER,
        cluster_id: None,
        candidate,
        granted: true,
        leader: None,
        addresses: [].into(),
        process: None,
    };
    let member = HandshakeResponse {
        node: OTHER_BROKER,
        cluster_id: Some("cluster".into()),
        candidate: None,
        granted: false,
        leader: Some(BROKER),
        addresses: [(BROKER, "one:9092".into()), (OTHER_BROKER, "[::1]:9093".into())].into(),
        process: None,
    };
    let node = NodeId(u64::MAX - 1);
    let members = vec![Member { node, is_voter: true, matched: 8, is_recently_active: false }];
    let status = QuorumStatus { leader: Some(node), term: 5, committed: 6, last_index: 7, members };
    let request = |call| ForwardedRequest { cluster_id: "cluster".into(), call };
    let response = |result, leader| ForwardedResponse { result, offset: 9, leader };
    let probes = vec![Probe { topic_id: TOPIC_ID, partition: 4, offset: 50 }];
    let progress =
        |time_ms| Some(Progress { high_watermark: 60, time_ms, is_finished: false, deleted_until: None });
    vec![
        sample("handshake.member", Handshake::new(BROKER, Some("cluster"))),
        sample(
            "handshake.candidate",
            Handshake { candidate, wants_grant: true, ..Handshake::new(BROKER, None) },
        ),
        sample("handshake_response.voter", voter),
        sample("handshake_response.member", member),
        sample("call.control", request(ControllerCall::Control(Box::new(Request::DescribeSessions)))),
        sample("call.quorum_status", request(ControllerCall::QuorumStatus)),
        sample("result.control", response(CallResult::Control(Box::new(Reply::Done)), Some(BROKER))),
        sample("result.status", response(CallResult::Status(status), Some(BROKER))),
        sample("result.failed", response(CallResult::Failed(ErrorCode::NotController), None)),
        sample("not_authorized", NotAuthorized { unauthorized_principal: "User:broker".into() }),
        sample("poll", PollRequest { cluster_id: "cluster".into(), node, probe: None }),
        sample("progress", ProgressRequest { cluster_id: "cluster".into(), probes }),
        sample("progress_response", vec![progress(Some(1_700_000_000_000)), progress(None), None]),
    ]
}
