//! The operator's HTTP endpoints: `/metrics`, `/livez` and `/readyz`.

use crate::context::Context;
use hyper::{Method, StatusCode};
use ottla_observability::http::{self, HttpResponse, text};
use std::future::ready;
use std::sync::Arc;
use tokio::net::TcpListener;

/// Serves the endpoints until the future is dropped.
pub async fn serve(listener: TcpListener, context: Arc<Context>) {
    http::serve(listener, move |request, _| {
        let problems = context.health.problems();
        context.metrics.is_ready.set(problems.is_empty().into());
        ready(respond(request.method(), request.uri().path(), &problems, &|| context.metrics.text()))
    })
    .await;
}

fn respond(method: &Method, path: &str, problems: &[String], metrics: &dyn Fn() -> String) -> HttpResponse {
    match (method, path) {
        (&Method::GET, "/metrics") => http::metrics(metrics()),
        (&Method::GET, "/readyz") if !problems.is_empty() => {
            text(StatusCode::SERVICE_UNAVAILABLE, problems.join("\n") + "\n")
        }
        // A standby replica that is waiting for the Lease counts as ready.
        (&Method::GET, "/livez" | "/readyz") => text(StatusCode::OK, "ok\n"),
        (_, "/metrics" | "/livez" | "/readyz") => {
            text(StatusCode::METHOD_NOT_ALLOWED, "method not allowed\n")
        }
        _ => text(StatusCode::NOT_FOUND, "not found; try /metrics, /livez or /readyz\n"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_are_answered() {
        let status =
            |method: Method, path: &str| respond(&method, path, &[], &|| "m 1\n".to_owned()).status();
        assert_eq!(status(Method::GET, "/metrics"), StatusCode::OK);
        assert_eq!(status(Method::GET, "/readyz"), StatusCode::OK);
        let unready = |path| respond(&Method::GET, path, &["no watch".to_owned()], &String::new).status();
        assert_eq!(
            [unready("/readyz"), unready("/livez")],
            [StatusCode::SERVICE_UNAVAILABLE, StatusCode::OK]
        );
        assert_eq!(status(Method::POST, "/metrics"), StatusCode::METHOD_NOT_ALLOWED);
        assert_eq!(status(Method::GET, "/"), StatusCode::NOT_FOUND);
    }
}
