//! Reads a request, verifies its signature, passes it to its action and encodes the result.

use crate::Service;
use crate::listener::Connection;
use crate::visit::{Visit, access_secret};
use bytes::Bytes;
use http_body_util::Full;
use hyper::body::{Body, Incoming};
use hyper::header::{CONTENT_TYPE, ORIGIN};
use hyper::http::request::Parts;
use hyper::{Method, Request, Response};
use ottla_metadata::feature::{LEASES, SHARE_VERSION};
use ottla_node::network::RepeatLimit;
use ottla_security::access_key;
use ottla_sqs_core::request::parse;
use ottla_sqs_core::signature::Signature;
use ottla_sqs_core::{Code, Error, Result, query};
use ottla_types::security::{AccessSecret, Principal};
use serde::Serialize;
use serde_json::json;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::timeout;

/// JSON can take six bytes for each byte of a message.
const MAX_BODY_BYTES: usize = 7 << 20;
/// A body of this size is part of its connection's memory.
const SMALL_BODY_BYTES: usize = 4 << 10;
const BODY_TIMEOUT: Duration = Duration::from_secs(20);
const TARGET: &str = "x-amz-target";

/// How a response is encoded.
struct Encoder {
    /// The query protocol answers in XML.
    is_query: bool,
    action: String,
    request_id: String,
}

/// An encoded result, with the memory that it holds until it is sent.
struct Answer(Vec<u8>, #[expect(dead_code, reason = "it is only held")] Option<OwnedSemaphorePermit>);

impl AsRef<[u8]> for Answer {
    fn as_ref(&self) -> &[u8] {
        &self.0
    }
}

impl Encoder {
    fn encode(&self, result: impl Serialize) -> Result<Answer> {
        let encoded = match self.is_query {
            true => serde_json::to_value(result)
                .map(|it| query::response(&self.action, &it, &self.request_id).into_bytes()),
            false => serde_json::to_vec(&result),
        };
        encoded
            .map(|bytes| Answer(bytes, None))
            .map_err(|error| Code::InternalFailure.because(error.to_string()))
    }

    fn encode_error(&self, error: &Error) -> Answer {
        let json = || json!({"__type": format!("com.amazonaws.sqs#{}", error.code.name()), "message": error.message});
        Answer(
            if self.is_query { query::error(error, &self.request_id) } else { json().to_string() }
                .into_bytes(),
            None,
        )
    }
}

fn header<'a>(request: &'a Parts, name: &str) -> Option<&'a str> {
    request.headers.get(name)?.to_str().ok()
}

pub async fn respond(
    service: &Arc<Service>,
    connection: &Connection,
    request: Request<Incoming>,
) -> Response<Full<Bytes>> {
    static LIMIT: RepeatLimit = RepeatLimit::new();
    let is_query = !request.headers().contains_key(TARGET);
    let mut encoder =
        Encoder { is_query, action: String::new(), request_id: crate::send::new_id().to_string() };
    let result = serve(service, connection, request, &mut encoder).await;
    let mut response = Response::builder()
        .header(CONTENT_TYPE, if is_query { "text/xml" } else { "application/x-amz-json-1.0" })
        .header("x-amzn-requestid", &encoder.request_id);
    let answer = match result {
        Ok(answer) => answer,
        Err(error) => {
            let code = error.code;
            if !code.is_senders_fault()
                && let Some(suppressed) = LIMIT.pass(&encoder.action)
            {
                let (peer, action) = (connection.http.peer, &encoder.action);
                tracing::warn!(%peer, action, suppressed, "an SQS request has failed: {}", error.message);
            }
            let query_error = format!("{};{}", code.query_code(), code.fault());
            response = response.status(code.status()).header("x-amzn-query-error", query_error);
            encoder.encode_error(&error)
        }
    };
    response.body(Full::new(Bytes::from_owner(answer))).expect("the status and the headers are valid")
}

async fn serve(
    service: &Arc<Service>,
    connection: &Connection,
    request: Request<Incoming>,
    encoder: &mut Encoder,
) -> Result<Answer> {
    let (parts, body) = request.into_parts();
    // A browser adds this header to every POST, also to that of a page whose name resolves to this broker.
    if parts.headers.contains_key(ORIGIN) {
        return Err(Code::AccessDeniedException.because("The SQS listener refuses requests from web pages."));
    }
    if parts.method != Method::POST {
        return Err(Code::UnsupportedOperation
            .because("This is Ottla's SQS listener, which takes only POST requests."));
    }
    let needs_login = service.entrance.broker.sqs.as_ref().is_none_or(|config| config.needs_login);
    let key = if needs_login { Some(Box::pin(find_key(service, connection, &parts)).await?) } else { None };
    let (mut body, memory) = read_body(service, body).await?;
    let principal = match &key {
        Some((user, secret)) => Box::pin(log_in(service, connection, &parts, &body, user, secret)).await?,
        None => Principal::anonymous().clone(),
    };
    if service.entrance.metadata.peek().feature(SHARE_VERSION) < LEASES {
        let message = format!("The SQS API needs {SHARE_VERSION} {LEASES}; see docs/operate/upgrade.md.");
        return Err(Code::UnsupportedOperation.because(message));
    }
    match header(&parts, TARGET) {
        Some(target) => target.strip_prefix("AmazonSQS.").unwrap_or(target).clone_into(&mut encoder.action),
        None => {
            let form = if body.is_empty() { parts.uri.query().unwrap_or_default().as_bytes() } else { &body };
            let (action, json) = query::to_json(form, parts.uri.path())?;
            (encoder.action, body) = (action, json.into());
        }
    }
    let visit = Visit::new(service, &principal, key.map(|(_, secret)| secret), connection.http.peer, parts)?;
    visit.metered(dispatch(&visit, encoder, body, memory)).await
}

async fn read_body(service: &Service, body: Incoming) -> Result<(Bytes, Option<OwnedSemaphorePermit>)> {
    let too_large = || {
        Code::InvalidParameterValue.because("The request is too large: a message has at most 1048576 bytes.")
    };
    let bytes =
        body.size_hint().upper().map_or(MAX_BODY_BYTES, |bytes| usize::try_from(bytes).unwrap_or(usize::MAX));
    if bytes > MAX_BODY_BYTES {
        return Err(too_large());
    }
    // The body, its parsed form and the batch exist at the same time.
    let memory =
        if bytes > SMALL_BODY_BYTES { Some(service.requests.reserve(3 * bytes).await?) } else { None };
    match timeout(BODY_TIMEOUT, ottla_http::read_body(body, MAX_BODY_BYTES)).await {
        Ok(Ok(body)) => Ok((body, memory)),
        Ok(Err(error)) if error.is::<http_body_util::LengthLimitError>() => Err(too_large()),
        _ => Err(Code::InvalidParameterValue.because("The body of the request is incomplete.")),
    }
}

/// Refuses what it can before the body takes any memory.
async fn find_key(
    service: &Service,
    connection: &Connection,
    parts: &Parts,
) -> Result<(String, AccessSecret)> {
    let (authenticator, mut user) = (&service.entrance.authenticator, String::new());
    let mut find = || {
        let signature = Signature::of(parts)?;
        user = access_key::user_of(signature.key_id);
        signature.check(parts, service.entrance.clock.wall_ms())?;
        access_secret(service, &user)
    };
    match find() {
        Ok(secret) => Ok((user, secret)),
        Err(error) => {
            authenticator.signature_refused(&user, connection.http.peer, &error.message).await;
            Err(error)
        }
    }
}

async fn log_in(
    service: &Service,
    connection: &Connection,
    parts: &Parts,
    body: &[u8],
    user: &str,
    secret: &AccessSecret,
) -> Result<Principal> {
    let (authenticator, peer) = (&service.entrance.authenticator, connection.http.peer);
    if let Err(error) = Signature::of(parts)?.verify(parts, body, &secret.0) {
        authenticator.signature_refused(user, peer, "the signature does not match").await;
        return Err(error);
    }
    let principal = Principal::user(user);
    if !connection.has_logged_in.swap(true, Relaxed) {
        authenticator.signature_accepted(&principal, peer);
    }
    Ok(principal)
}

async fn dispatch(
    visit: &Visit,
    encoder: &Encoder,
    body: Bytes,
    memory: Option<OwnedSemaphorePermit>,
) -> Result<Answer> {
    // Each action is boxed, so that a waiting poll has only the memory of its own.
    macro_rules! run {
        ($action:ident) => {
            encoder.encode(Box::pin(visit.$action(parse(&body)?)).await?)
        };
    }
    match encoder.action.as_str() {
        "ReceiveMessage" => {
            let request = parse(&body)?;
            drop((body, memory));
            let (messages, mut memory) = Box::pin(visit.receive(request)).await?;
            let Answer(bytes, _) = encoder.encode(messages)?;
            let kept = memory.as_mut().and_then(|all| all.split(bytes.len().min(all.num_permits())));
            Ok(Answer(bytes, kept))
        }
        "SendMessage" => run!(send),
        "SendMessageBatch" => run!(send_batch),
        "DeleteMessage" => run!(delete),
        "DeleteMessageBatch" => run!(delete_batch),
        "ChangeMessageVisibility" => run!(change_visibility),
        "ChangeMessageVisibilityBatch" => run!(change_visibility_batch),
        "CreateQueue" => run!(create_queue),
        "DeleteQueue" => run!(delete_queue),
        "PurgeQueue" => run!(purge_queue),
        "GetQueueUrl" => run!(queue_url),
        "ListQueues" => run!(list_queues),
        "ListDeadLetterSourceQueues" => run!(list_sources),
        "GetQueueAttributes" => run!(get_attributes),
        "SetQueueAttributes" => run!(set_attributes),
        "ListQueueTags" => run!(list_tags),
        "TagQueue" => run!(tag),
        "UntagQueue" => run!(untag),
        "StartMessageMoveTask" => run!(start_move),
        "ListMessageMoveTasks" => run!(list_moves),
        "CancelMessageMoveTask" => run!(cancel_move),
        action @ ("AddPermission" | "RemovePermission") => {
            Err(Code::UnsupportedOperation.because(format!("Ottla does not support {action}; use ACLs.")))
        }
        action => {
            Err(Code::InvalidAction
                .because(format!("The action {action:.100} is not valid for this endpoint.")))
        }
    }
}
