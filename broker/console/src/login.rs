//! Identifies the user by a session cookie or a client certificate, and logs users in and out.

use crate::error::{Error, Result};
use crate::http::Connection;
use crate::http::guard::header;
use crate::http::location::is_own_path;
use crate::http::response::{self, Response};
use crate::params::{Params, url};
use crate::view::{form, layout};
use hyper::StatusCode;
use hyper::http::request::Parts;
use maud::{Markup, html};
use ottla_access::gateway::{Gateway, SESSION_LIFETIME_MS};
use ottla_client::Password;
use ottla_node::config::{CONSOLE_MECHANISMS, ConsoleLogins};
use ottla_types::security::Principal;
use serde_json::json;
use std::net::SocketAddr;

const NO_PASSWORDS: &str =
    "No listener of this broker accepts a password alone, so the console accepts none.";

#[derive(Debug, Clone)]
pub struct Identity {
    pub principal: Principal,
    pub peer: SocketAddr,
    /// The token of the session, if the user has logged in with a password.
    pub token: Option<Password>,
}

/// Returns `None` if the user has to log in.
pub async fn identify(gateway: &Gateway, connection: &Connection, request: &Parts) -> Option<Identity> {
    let anonymous = || (!gateway.config.needs_login).then(|| Principal::anonymous().clone());
    let (principal, token) = match connection.certified.clone().or_else(anonymous) {
        Some(principal) => (principal, None),
        None => {
            let token = token(gateway, request)?;
            (gateway.principal_of(token).await?, Some(Password::new(token)))
        }
    };
    Some(Identity { principal, peer: connection.peer, token })
}

/// Browsers share cookies between the ports of a host, so each cluster has its own.
fn cookie_prefix(gateway: &Gateway) -> String {
    format!("ottla-{:08x}=", ottla_records::crc32c(gateway.cluster_id().as_bytes()))
}

fn token<'a>(gateway: &Gateway, request: &'a Parts) -> Option<&'a str> {
    let prefix = cookie_prefix(gateway);
    let cookies = request
        .headers
        .get_all("cookie")
        .into_iter()
        .flat_map(|it| it.as_bytes().split(|byte| *byte == b';'));
    cookies.flat_map(str::from_utf8).find_map(|cookie| cookie.trim().strip_prefix(&prefix))
}

/// The page to show after a login, which must be one of this console.
pub fn destination(params: &Params) -> &str {
    Some(params.text("next")).filter(|next| is_own_path(next)).unwrap_or("/")
}

pub fn page(logins: &ConsoleLogins, request: &Parts, root: &str, params: &Params) -> Markup {
    // A browser withholds the cookie from a link on another site, and sends it when this page asks again.
    let retries = header(request, "sec-fetch-site") == "cross-site";
    layout::document(
        root,
        "Log in",
        html! {
            main.login data-continue=[retries.then(|| destination(params))] {
                (layout::brand(root))
                h1 { "Log in" }
                @if logins.accepts_passwords() {
                    (password_form(params))
                    (certificate_advice(logins))
                } @else {
                    p { (NO_PASSWORDS) }
                    (certificate_advice(logins))
                    p.muted {
                        "To accept the passwords of " code { "ottla user create" } " here, an administrator sets "
                        code { (CONSOLE_MECHANISMS) "=SCRAM-SHA-512" } "."
                    }
                }
            }
        },
    )
}

fn password_form(params: &Params) -> Markup {
    let fields = html! {
        label { "User" input name="user" autocomplete="username" autocapitalize="none" required autofocus; }
        label { "Password" input name="password" type="password" autocomplete="current-password" required; }
    };
    html! {
        (form::change(&url("/login", &[("next", destination(params))]), fields, html! {
            button.primary { "Log in" }
        }))
        p.muted {
            "Use the name and password of a Kafka user. An administrator creates one with "
            code { "ottla user create" }
            "."
        }
        p.muted { "With " code { "--secure" } ", the broker prints at its start where the first password is." }
    }
}

fn certificate_advice(logins: &ConsoleLogins) -> Markup {
    html! {
        @if logins.accepts_certificates {
            p.muted { "To log in with a client certificate, install it in your browser and open this page again." }
        } @else if logins.clients_have_certificates {
            p.muted {
                "To accept the client certificates of this cluster here, an administrator sets "
                code { "ottla.console.tls=true" } " and "
                code { "listener.name.console.ssl.client.auth=required" } "."
            }
        }
    }
}

pub async fn log_in(
    gateway: &Gateway,
    peer: SocketAddr,
    request: &Parts,
    params: &Params,
) -> Result<Response> {
    match gateway.log_in(params.text("user"), &Password::new(params.text("password")), peer).await {
        Ok(token) => Ok(set_cookie(gateway, request, token.expose(), destination(params))),
        Err(_) if !gateway.config.logins.accepts_passwords() => {
            Err(Error::new(StatusCode::UNAUTHORIZED, NO_PASSWORDS))
        }
        Err(reason) if reason.is_transient() => {
            Err(Error::unavailable("This broker is cut off from the controller. Use another one."))
        }
        Err(_) => Err(Error::new(StatusCode::UNAUTHORIZED, "The user name or the password is wrong.")),
    }
}

pub async fn log_out(gateway: &Gateway, request: &Parts) -> Response {
    if let Some(token) = token(gateway, request) {
        gateway.log_out(token).await;
    }
    set_cookie(gateway, request, "", "/login")
}

fn set_cookie(gateway: &Gateway, request: &Parts, token: &str, location: &str) -> Response {
    let seconds = if token.is_empty() { 0 } else { SESSION_LIFETIME_MS / 1000 };
    let secure = if gateway.config.uses_tls || header(request, "origin").starts_with("https:") {
        "; Secure"
    } else {
        ""
    };
    // Without a path, the cookie gets the folder of /login, which other applications behind a proxy do not share.
    let cookie =
        format!("{}{token}; Max-Age={seconds}; HttpOnly; SameSite=Strict{secure}", cookie_prefix(gateway));
    response::with_headers(
        response::json(StatusCode::OK, &json!({"location": location})),
        &[("set-cookie", &cookie)],
    )
}
