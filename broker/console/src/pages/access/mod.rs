//! Users, ACLs and quotas.

pub mod acls;
pub mod quotas;
pub mod users;

use crate::view::layout::Page;
use crate::view::tabs;
use crate::visit::Visit;
use maud::{Markup, html};

const PAGES: [(&str, &str); 4] =
    [("Users", users::LIST), ("ACLs", acls::LIST), ("Quotas", quotas::LIST), ("Check", "/access/check")];

fn frame(visit: &Visit, body: Markup) -> Page {
    Page::new(
        "Access",
        html! {
            (tabs("Access", &PAGES.map(|(title, path)| (title, path.to_owned(), path == visit.path)))) (body)
        },
    )
}

/// The name of a principal of the type `User`.
fn user_of(principal: &str) -> &str {
    principal.strip_prefix("User:").unwrap_or_default()
}
