//! Forms and their fields. A script sends the forms that change something, as JSON.

use crate::pages::needs;
use crate::params::Params;
use crate::visit::Visit;
use maud::{Markup, html};

/// Names belong in the query of `action`, because a hidden field would alter their line breaks.
pub fn change(action: &str, fields: Markup, buttons: Markup) -> Markup {
    html! {
        form.card method="post" action=(action) {
            (fields) p.notice.bad role="alert" hidden {} div.buttons { (buttons) }
        }
    }
}

/// A form that reloads its page with the effect of what was entered. It keeps the parameters in `kept`.
pub fn preview(params: &Params, kept: &[&str], fields: Markup, label: &str) -> Markup {
    html! {
        form.card {
            (hidden(params, kept)) input type="hidden" name="preview" value="on";
            (fields)
            div.buttons { button { (label) } }
        }
    }
}

pub fn hidden(params: &Params, names: &[&str]) -> Markup {
    html! {
        @for name in names.iter().filter(|name| !params.text(name).is_empty()) {
            input type="hidden" name=(name) value=(params.text(name));
        }
    }
}

pub fn submit(label: &str, back: &str) -> Markup {
    html! { button.primary { (label) } a.button href=(back) { "Cancel" } }
}

pub fn destroy(label: &str, back: &str) -> Markup {
    html! { button.danger { (label) } a.button href=(back) { "Cancel" } }
}

/// A link to the form of a change, unless the console is read-only or the user lacks the permission.
pub fn link(visit: &Visit, label: &str, href: &str) -> Markup {
    html! { @if is_offered(visit, href) { a.button href=(href) { (label) } } }
}

pub fn is_offered(visit: &Visit, change: &str) -> bool {
    visit.may_change() && !needs::is_denied(visit, change)
}

pub fn input(label: &str, name: &str, value: &str, hint: &str) -> Markup {
    html! {
        label {
            (label)
            input name=(name) value=(value) placeholder=(hint)
                autocomplete="off" autocapitalize="none" spellcheck="false";
        }
    }
}

pub fn textarea(label: &str, name: &str, value: &str, hint: &str) -> Markup {
    // Browsers drop the first line break.
    html! { label { (label) textarea name=(name) placeholder=(hint) spellcheck="false" { "\n" (value) } } }
}

/// Each option has a value and a title.
pub fn select<'a>(
    label: &str,
    name: &str,
    selected: &str,
    options: impl IntoIterator<Item = (&'a str, &'a str)>,
) -> Markup {
    html! {
        label {
            (label) select name=(name) aria-label=(label) {
                @for (value, title) in options {
                    option value=(value) selected[value == selected] { (title) }
                }
            }
        }
    }
}

pub fn checkbox(label: &str, name: &str, is_checked: bool) -> Markup {
    html! { label.check { input type="checkbox" name=(name) checked[is_checked]; (label) } }
}
