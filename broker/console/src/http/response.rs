//! Builds responses. Each has the headers that confine a page to its own origin.

use bytes::Bytes;
use futures::{Stream, TryStreamExt};
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt, Full, StreamBody};
use hyper::StatusCode;
use hyper::body::Frame;
use hyper::header::HeaderValue;
use maud::Markup;
use std::io;
use tokio::sync::mpsc;

pub type Response = hyper::Response<UnsyncBoxBody<Bytes, io::Error>>;

const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; img-src 'self'; \
                      form-action 'self'; base-uri 'none'; frame-ancestors 'none'";

pub fn bytes(status: StatusCode, content_type: &str, body: impl Into<Bytes>) -> Response {
    let mut response = Response::new(Full::new(body.into()).map_err(|never| match never {}).boxed_unsync());
    *response.status_mut() = status;
    let headers = [
        ("content-type", content_type),
        ("content-security-policy", POLICY),
        ("x-content-type-options", "nosniff"),
        ("referrer-policy", "same-origin"),
        ("cross-origin-resource-policy", "same-origin"),
        ("cache-control", "no-store"),
    ];
    with_headers(response, &headers)
}

pub fn with_headers(mut response: Response, headers: &[(&'static str, &str)]) -> Response {
    for (name, value) in headers {
        if let Ok(value) = HeaderValue::from_str(value) {
            response.headers_mut().insert(*name, value);
        }
    }
    response
}

pub fn html(status: StatusCode, page: Markup) -> Response {
    bytes(status, "text/html; charset=utf-8", page.into_string())
}

pub fn json(status: StatusCode, value: &serde_json::Value) -> Response {
    bytes(status, "application/json", format!("{value}\n"))
}

pub fn redirect(location: &str) -> Response {
    with_headers(bytes(StatusCode::SEE_OTHER, "text/plain", ""), &[("location", location)])
}

pub fn attachment(response: Response, file_name: &str) -> Response {
    with_headers(response, &[("content-disposition", &format!("attachment; filename=\"{file_name}\""))])
}

/// Sends each line of JSON as it arrives.
pub fn lines(mut lines: mpsc::Receiver<Bytes>) -> Response {
    streamed(
        "application/x-ndjson",
        futures::stream::poll_fn(move |cx| lines.poll_recv(cx).map(|line| line.map(Ok))),
    )
}

/// Sends the chunks up to a `None`. If the channel closes before that, the response breaks off.
pub fn chunks(content_type: &str, mut chunks: mpsc::Receiver<Option<Bytes>>) -> Response {
    let parts = futures::stream::poll_fn(move |cx| {
        chunks
            .poll_recv(cx)
            .map(|received| received.ok_or_else(|| io::ErrorKind::UnexpectedEof.into()).transpose())
    });
    streamed(content_type, parts)
}

/// The header keeps nginx from holding the parts back.
fn streamed(content_type: &str, parts: impl Stream<Item = io::Result<Bytes>> + Send + 'static) -> Response {
    let body = StreamBody::new(parts.map_ok(Frame::data)).boxed_unsync();
    with_headers(bytes(StatusCode::OK, content_type, "").map(|_| body), &[("x-accel-buffering", "no")])
}
