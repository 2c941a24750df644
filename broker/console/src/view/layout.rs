//! The frame around every page: navigation, title and the user.

use super::{Tone, badge, empty, name, notice};
use crate::App;
use crate::error::Error;
use crate::http::assets::DIRECTORY;
use crate::http::location::Location;
use crate::login::Identity;
use maud::{DOCTYPE, Markup, html};
use ottla_admin::escape;
use ottla_types::security::Principal;

/// The title, the path and the icon of each part of the console.
const SECTIONS: [(&str, &str, &str); 7] = [
    ("Overview", "/", "M1.5 8.5h3l2-5.5 3 10 2-4.5h3"),
    ("Topics", "/topics", "M2 3.5h12M2 8h8M2 12.5h10"),
    ("Groups", "/groups", "M2 8h12M6 8c3 0 2-5 5-5h3M6 8c3 0 2 5 5 5h3"),
    ("Brokers", "/brokers", "M2 2.5h12v4.5H2zM2 9h12v4.5H2zM4.5 4.75h1M4.5 11.25h1"),
    ("Mirrors", "/mirrors", "M8 1.5v13M5.5 4v8h-4zM10.5 4v8h4z"),
    ("Transactions", "/transactions", "M4.5 2.5H2v11h2.5M11.5 2.5H14v11h-2.5M5.5 8.2l1.8 1.8 3.2-4"),
    ("Access", "/access", "M3 7h10v7H3zM5.2 7V4.8a2.8 2.8 0 0 1 5.6 0V7"),
];

#[derive(Default)]
pub struct Page {
    pub title: String,
    /// The title and the URL of the page that this one belongs to.
    pub parent: Option<(String, String)>,
    pub actions: Markup,
    pub body: Markup,
    /// The browser reloads the contents every few seconds.
    pub is_live: bool,
}

impl Page {
    pub fn new(title: &str, body: Markup) -> Self {
        Self { title: title.to_owned(), body, ..Self::default() }
    }

    pub fn live(self) -> Self {
        Self { is_live: true, ..self }
    }

    pub fn under(self, title: &str, url: &str) -> Self {
        Self { parent: Some((title.to_owned(), url.to_owned())), ..self }
    }

    pub fn with_actions(self, actions: Markup) -> Self {
        Self { actions, ..self }
    }

    pub fn of_error(error: &Error) -> Self {
        let is_live = error.status.is_server_error();
        let title = if is_live { "This page keeps trying" } else { "This page cannot be shown" };
        Self { is_live, ..Self::new(error.title(), html! { div #error { (empty(title, &error.message)) } }) }
    }

    pub fn with_warnings(self, warnings: &[String]) -> Self {
        let text = warnings.join(" ");
        // The element is always there, so that a refresh finds the others in their places.
        Self {
            body: html! {
                div hidden[text.is_empty()] { @if !text.is_empty() { (notice(Tone::Warning, &text)) } }
                (self.body)
            },
            ..self
        }
    }
}

pub fn brand(root: &str) -> Markup {
    html! {
        a.brand href="/" { img src={ (root) (*DIRECTORY) "/icon.svg" } alt="" width="26" height="26"; "Ottla" }
    }
}

pub fn document(root: &str, title: &str, body: Markup) -> Markup {
    html! {
        (DOCTYPE)
        html lang="en" {
            head {
                meta charset="utf-8";
                meta name="viewport" content="width=device-width, initial-scale=1";
                title { (escape::line(title)) " · Ottla" }
                link rel="icon" href={ (root) (*DIRECTORY) "/icon.svg" };
                link rel="stylesheet" href={ (root) (*DIRECTORY) "/base.css" };
                link rel="stylesheet" href={ (root) (*DIRECTORY) "/data.css" };
                script type="module" src={ (root) (*DIRECTORY) "/console.js" } {}
            }
            body { (body) }
        }
    }
}

pub fn render(app: &App, who: &Identity, location: &Location<'_>, page: Page) -> Markup {
    let path = if location.path == "/new-topic" { "/topics" } else { location.path };
    let is_current = |href: &str| if href == "/" { path == href } else { path.starts_with(href) };
    document(
        &location.root,
        &page.title,
        html! {
            a.skip href="#main" { "Skip to the content" }
            header.sidebar {
                (brand(&location.root))
                nav aria-label="Sections" {
                    @for (title, href, icon) in SECTIONS {
                        a href=(href) aria-current=[is_current(href).then_some("page")] {
                            svg viewBox="0 0 16 16" aria-hidden="true" { path d=(icon) {} }
                            (title)
                        }
                    }
                }
                (account(app, who))
            }
            div.content {
                p #offline .notice.bad role="alert" hidden {}
                p #done .notice.good role="status" hidden {}
                main #main tabindex="-1" data-live[page.is_live] {
                    div.heading {
                        div {
                            @if let Some((title, href)) = &page.parent {
                                a.parent href=(href) { (name(title)) }
                            }
                            h1 { (name(&page.title)) }
                        }
                        div.buttons { (page.actions) }
                    }
                    (page.body)
                }
            }
        },
    )
}

fn account(app: &App, who: &Identity) -> Markup {
    let gateway = &app.gateway;
    html! {
        div.account {
            @if gateway.config.is_read_only { (badge(Tone::Warning, "Read-only")) }
            @if who.principal != *Principal::anonymous() { strong { (name(who.principal.name())) } }
            @if who.token.is_some() { form method="post" action="/logout" { button { "Log out" } } }
            small title={ "Cluster " (gateway.cluster_id()) } {
                "Broker " (gateway.broker_id()) " · " (env!("CARGO_PKG_VERSION"))
            }
        }
    }
}
