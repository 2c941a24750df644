//! Takes a request through the checks, in their order, to its page or change.

use crate::error::{Error, Result};
use crate::gaps::cut_off_warning;
use crate::http::location::Location;
use crate::http::response::{self, Response};
use crate::http::{Connection, RECEIVE_TIMEOUT, assets, guard};
use crate::login::{self, Identity};
use crate::pages::needs;
use crate::params::{Params, url};
use crate::view::layout::{self, Page};
use crate::visit::Visit;
use crate::{App, pages, records};
use bytes::Bytes;
use http_body_util::{BodyExt, Limited};
use hyper::body::Incoming;
use hyper::http::request::Parts;
use hyper::{Method, Request, StatusCode};
use ottla_admin::escape;
use ottla_client::Admin;
use serde_json::json;
use std::rc::Rc;
use std::time::Duration;
use tokio::time::timeout;

const MAX_LOGIN_BYTES: usize = 8 << 10;
const MAX_FORM_BYTES: usize = 3 << 20;
const PAGE_TIMEOUT: Duration = Duration::from_secs(20);
const CHANGE_TIMEOUT: Duration = Duration::from_secs(60);

pub async fn respond(app: &Rc<App>, connection: &Connection, request: Request<Incoming>) -> Response {
    let (request, body) = request.into_parts();
    let refusal =
        |error: Error| response::bytes(error.status, "text/plain; charset=utf-8", error.message + "\n");
    let hosts = &app.gateway.config.hosts;
    if let Err(error) = guard::check_host(&request, hosts, connection.local) {
        return refusal(error);
    }
    let location = Location::of(&request);
    // The assets are public, and a page needs its script to show why its other requests are refused.
    if guard::is_read(&request)
        && let Some(asset) = assets::respond(&request, location.path)
    {
        return asset;
    }
    if let Err(error) = guard::check_origin(&request, hosts, connection.local) {
        return refusal(error);
    }
    let params = Params::of_query(request.uri.query().unwrap_or_default());
    let result = match request.method {
        Method::GET | Method::HEAD => get(app, connection, &request, &location, params).await,
        Method::POST => post(app, connection, &request, &location, params, body).await,
        _ => Err(Error::new(StatusCode::METHOD_NOT_ALLOWED, "Use GET or POST.")),
    };
    result
        .map_err(|error| needs::explain(location.path, error))
        .unwrap_or_else(|error| response::json(error.status, &json!({"error": escape::line(&error.message)})))
}

async fn visit(app: &Rc<App>, who: Identity, path: &str, params: Params) -> Result<Visit> {
    params.check_lengths(path)?;
    let client = app.client_of(&who).await?;
    let _turn =
        [client.requests.clone().acquire_owned().await.ok(), app.requests.clone().acquire_owned().await.ok()];
    Ok(Visit {
        app: app.clone(),
        who,
        // A link that began with two slashes would name a host.
        path: format!("/{}", path.trim_start_matches('/')),
        params,
        client,
        missing: Default::default(),
        omissions: Default::default(),
        rights: Default::default(),
        _turn,
    })
}

async fn get(
    app: &Rc<App>,
    connection: &Connection,
    request: &Parts,
    location: &Location<'_>,
    params: Params,
) -> Result<Response> {
    let path = location.path;
    let redirect = |target: &str| Ok(response::redirect(&format!("{}{target}", location.root)));
    let who = match (&pages::segments(path)[..], login::identify(&app.gateway, connection, request).await) {
        (["login"], None) => {
            return Ok(response::html(
                StatusCode::OK,
                login::page(&app.gateway.config.logins, request, &location.root, &params),
            ));
        }
        (["login"], Some(_)) => return redirect(login::destination(&params)),
        (["topics", topic, "search"], who) => {
            return Ok(records::stream(app, who.ok_or_else(Error::logged_out)?, topic, params));
        }
        (_, None) => return redirect(&url("/login", &[("next", &params.url(path, &[]))])),
        (_, Some(who)) => who,
    };
    let render = async {
        let visit = visit(app, who.clone(), path, params).await?;
        match pages::segments(path)[..] {
            ["topics", topic, "download"] => return pages::record::download(&visit, topic).await,
            ["topics", topic, "export"] => return records::export::start(&visit, topic).await,
            _ => {}
        }
        let page = pages::show(&visit).await?.with_warnings(&visit.warnings());
        Ok(response::html(StatusCode::OK, layout::render(app, &who, location, page)))
    };
    let late = |_| {
        Err(Error::unavailable(
            "The brokers took too long. Run `ottla cluster health`, and check your quotas.",
        ))
    };
    let rendered = timeout(PAGE_TIMEOUT, render).await.unwrap_or_else(late);
    Ok(rendered.unwrap_or_else(|error| {
        let error = needs::explain(path, error);
        let page = Page::of_error(&error).with_warnings(cut_off_warning(&app.gateway).as_slice());
        response::html(error.status, layout::render(app, &who, location, page))
    }))
}

async fn post(
    app: &Rc<App>,
    connection: &Connection,
    request: &Parts,
    location: &Location<'_>,
    mut params: Params,
    body: Incoming,
) -> Result<Response> {
    let (app, path) = (app.clone(), location.path.to_owned());
    if path == "/login" {
        params.add_json(&receive(body, MAX_LOGIN_BYTES).await?)?;
        return login::log_in(&app.gateway, connection.peer, request, &params).await;
    } else if path == "/logout" {
        return Ok(login::log_out(&app.gateway, request).await);
    }
    let who = login::identify(&app.gateway, connection, request).await.ok_or_else(Error::logged_out)?;
    pages::refuse_if_read_only(&app)?;
    // A change of several steps is finished even if the browser leaves.
    let change = tokio::task::spawn_local(timeout(CHANGE_TIMEOUT, async move {
        let mut visit = visit(&app, who, &path, params).await?;
        visit.params.add_json(&receive(body, MAX_FORM_BYTES).await?)?;
        visit.params.check_lengths(&path)?;
        Admin::confirmed(visit.admin().client().clone()).await?;
        pages::change(&visit).await
    }));
    let Ok(Ok(done)) = change.await else {
        return Err(Error::unavailable(
            "The brokers took too long. Check whether the change was made before you repeat it.",
        ));
    };
    done.map(|done| {
        response::json(
            StatusCode::OK,
            &json!({"location": done.location, "notice": escape::line(&done.notice)}),
        )
    })
}

async fn receive(body: Incoming, max_bytes: usize) -> Result<Bytes> {
    match timeout(RECEIVE_TIMEOUT, Limited::new(body, max_bytes).collect()).await {
        Ok(Ok(body)) => Ok(body.to_bytes()),
        Ok(Err(_)) => Err(Error::new(
            StatusCode::PAYLOAD_TOO_LARGE,
            format!("A form may have at most {} KiB.", max_bytes >> 10),
        )),
        Err(_) => Err(Error::new(StatusCode::REQUEST_TIMEOUT, "The form arrived too slowly.")),
    }
}
