//! Builds responses. Each has the headers that confine a page to its own origin.

use bytes::Bytes;
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt, Full, StreamBody};
use hyper::StatusCode;
use hyper::body::Frame;
use hyper::header::HeaderValue;
use maud::Markup;
use std::convert::Infallible;
use tokio::sync::mpsc;

pub type Response = hyper::Response<UnsyncBoxBody<Bytes, Infallible>>;

const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; img-src 'self'; \
                      form-action 'self'; base-uri 'none'; frame-ancestors 'none'";

pub fn bytes(status: StatusCode, content_type: &str, body: impl Into<Bytes>) -> Response {
    let mut response = Response::new(Full::new(body.into()).boxed_unsync());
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

/// Sends each line of JSON as it arrives, also through nginx.
pub fn lines(mut lines: mpsc::Receiver<Bytes>) -> Response {
    let frames = futures::stream::poll_fn(move |cx| {
        lines.poll_recv(cx).map(|line| line.map(|it| Ok(Frame::data(it))))
    });
    let response =
        bytes(StatusCode::OK, "application/x-ndjson", "").map(|_| StreamBody::new(frames).boxed_unsync());
    with_headers(response, &[("x-accel-buffering", "no")])
}
