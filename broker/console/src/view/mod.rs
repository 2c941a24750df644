//! The parts from which pages are built.

pub mod form;
pub mod format;
pub mod graph;
pub mod layout;
pub mod list;

use crate::params::url;
use maud::{Markup, Render, html};
use ottla_admin::amount::Amount;
use ottla_admin::escape;

/// The meaning of a colour. The text always says the same.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Tone {
    Neutral,
    Good,
    Warning,
    Bad,
}

impl Render for Tone {
    fn render_to(&self, out: &mut String) {
        out.push_str(match self {
            Self::Neutral => "neutral",
            Self::Good => "good",
            Self::Warning => "warning",
            Self::Bad => "bad",
        });
    }
}

/// A name that a client has chosen, shortened and with its invisible characters spelled out.
pub fn name(text: &str) -> Markup {
    html! {
        bdi.name {
            @if text.is_empty() { i { "(empty)" } } @else { (escape::line(&format::shortened(text, 300))) }
        }
    }
}

/// Shows the parts of a message between backticks as code.
pub fn prose(text: &str) -> Markup {
    html! {
        @for (index, part) in escape::line(text).split('`').enumerate() {
            @if index % 2 == 1 { code { (part) } } @else { (part) }
        }
    }
}

pub fn topic_link(topic: &str) -> Markup {
    html! { a href={ "/topics/" (topic) } { (name(topic)) } }
}

pub fn group_link(id: &str) -> Markup {
    html! { a href=(url("/groups/show", &[("id", id)])) { (name(id)) } }
}

pub fn badge(tone: Tone, text: &str) -> Markup {
    html! { span.badge.(tone) { (text) } }
}

/// Marks a topic or user, given the resource that manages it.
pub fn managed_badge(resource: Option<&String>) -> Markup {
    html! {
        @if let Some(resource) = resource {
            " " span.badge.neutral title={ "Managed by " (resource) } { "Kubernetes" }
        }
    }
}

pub fn notice(tone: Tone, text: &str) -> Markup {
    html! { p.notice.(tone) { (prose(text)) } }
}

pub fn empty(title: &str, advice: &str) -> Markup {
    html! { div.empty { strong { (title) } p { (prose(advice)) } } }
}

pub fn section(title: &str, body: Markup) -> Markup {
    html! { section { h2 { (title) } (body) } }
}

pub fn figures(figures: &[(&str, String)]) -> Markup {
    html! { dl.figures { @for (label, value) in figures { div { dt { (label) } dd { (value) } } } } }
}

/// A heading that begins with `#` is that of a column of numbers.
pub fn table(headings: &[&str], rows: Markup) -> Markup {
    let cells = html! {
        @for heading in headings {
            th.number[heading.starts_with('#')] scope="col" { (heading.trim_start_matches('#')) }
        }
    };
    table_with(cells, rows)
}

fn table_with(headings: Markup, rows: Markup) -> Markup {
    html! { div.table { table { thead { tr { (headings) } } tbody { (rows) } } } }
}

pub fn number_cell(value: Option<impl TryInto<i128>>) -> Markup {
    html! { td.number { (format::or_dash(value.map(format::number))) } }
}

/// `None` stands for a row that has nothing to count.
pub fn amount_cell(amount: Option<Amount>) -> Markup {
    let reason = amount.and_then(Amount::gap).map(|gap| format!("Because {gap}"));
    html! { td.number title=[reason] { (format::or_dash(amount.map(format::amount))) } }
}

/// Links of which one may be the current page.
pub fn tabs(label: &str, links: &[(&str, String, bool)]) -> Markup {
    html! {
        nav.tabs aria-label=(label) {
            @for (title, href, is_current) in links {
                a href=(href) aria-current=[is_current.then_some("page")] { (title) }
            }
        }
    }
}
