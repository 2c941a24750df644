//! The path of every page and change. A change is a POST request to the path of the form that shows its effect.

mod access;
mod balance;
mod brokers;
mod groups;
mod mirrors;
pub mod needs;
mod overview;
mod produce;
pub mod record;
mod record_fields;
mod size;
mod tolerance;
mod topics;
mod transactions;

use crate::App;
use crate::error::{Error, Result};
use crate::view::layout::Page;
use crate::visit::{Done, Visit};
use access::{acls, quotas, users};
use futures::FutureExt;
use futures::future::{LocalBoxFuture, ready};
use hyper::StatusCode;

type Handler<'a, T> = LocalBoxFuture<'a, Result<T>>;

pub fn segments(path: &str) -> Vec<&str> {
    path.split('/').filter(|segment| !segment.is_empty()).collect()
}

pub fn refuse_if_read_only(app: &App) -> Result<()> {
    let refusal = || {
        Error::new(
            StatusCode::FORBIDDEN,
            "The console is read-only, because ottla.console.read.only is set. Use the CLI.",
        )
    };
    if app.gateway.config.is_read_only { Err(refusal()) } else { Ok(()) }
}

pub async fn show(visit: &Visit) -> Result<Page> {
    needs::look_up(visit).await;
    let _turn = size::take_turn(visit).await;
    let page = page(visit).await?;
    if needs::is_denied(visit, &visit.path) { Err(needs::denial()) } else { Ok(page) }
}

fn page(visit: &Visit) -> Handler<'_, Page> {
    match segments(&visit.path)[..] {
        [] => overview::page(visit).boxed_local(),
        ["topics"] => topics::list::page(visit).boxed_local(),
        ["topics", topic] => topics::records(visit, topic).boxed_local(),
        ["topics", topic, "record"] => record::page(visit, topic).boxed_local(),
        ["topics", topic, "traffic"] => topics::traffic(visit, topic).boxed_local(),
        ["topics", topic, "partitions"] => topics::partitions::page(visit, topic).boxed_local(),
        ["topics", topic, "settings"] => topics::settings::page(visit, topic).boxed_local(),
        ["groups"] => groups::list(visit).boxed_local(),
        ["groups", "show"] => groups::lag::page(visit).boxed_local(),
        ["groups", "members"] => groups::members(visit).boxed_local(),
        ["groups", "jobs"] => groups::jobs::page(visit).boxed_local(),
        ["brokers"] => brokers::list(visit).boxed_local(),
        ["brokers", id] => brokers::page(visit, id).boxed_local(),
        ["balance"] => balance::page(visit).boxed_local(),
        ["mirrors"] => mirrors::list(visit).boxed_local(),
        ["mirrors", "show"] => mirrors::page(visit).boxed_local(),
        ["transactions"] => transactions::list(visit).boxed_local(),
        ["access"] => users::list(visit).boxed_local(),
        ["access", "acls"] => acls::list(visit).boxed_local(),
        ["access", "check"] => acls::check(visit).boxed_local(),
        ["access", "quotas"] => quotas::list(visit).boxed_local(),
        _ => match form(visit).and_then(|(page, _)| refuse_if_read_only(&visit.app).map(|()| page)) {
            Ok(page) => page,
            Err(error) => ready(Err(error)).boxed_local(),
        },
    }
}

pub async fn change(visit: &Visit) -> Result<Done> {
    form(visit)?.1.await
}

/// The page of a form and its change, of which the caller runs one.
fn form(visit: &Visit) -> Result<(Handler<'_, Page>, Handler<'_, Done>)> {
    use groups::{delivery, job_changes, reset};
    use topics::{lifecycle, settings};
    macro_rules! both {
        ($page:path, $change:path $(, $topic:ident)?) => {
            Ok(($page(visit $(, $topic)?).boxed_local(), $change(visit $(, $topic)?).boxed_local()))
        };
    }
    match segments(&visit.path)[..] {
        ["new-topic"] => both!(lifecycle::create_form, lifecycle::create),
        ["topics", topic, "grow"] => both!(lifecycle::grow_form, lifecycle::grow, topic),
        ["topics", topic, "empty"] => both!(lifecycle::empty_form, lifecycle::empty, topic),
        ["topics", topic, "delete"] => both!(lifecycle::delete_form, lifecycle::delete, topic),
        ["topics", topic, "setting"] => both!(settings::change_form, settings::change, topic),
        ["topics", topic, "produce"] => both!(produce::produce_form, produce::produce, topic),
        ["topics", topic, "resend"] => both!(produce::resend_form, produce::resend, topic),
        ["groups", "reset"] => both!(reset::reset_form, reset::reset),
        ["groups", "delete"] => both!(groups::delete_form, groups::delete),
        ["groups", "pause"] => both!(delivery::pause_form, delivery::pause),
        ["groups", "limit"] => both!(delivery::limit_form, delivery::limit),
        ["groups", "filter"] => both!(delivery::filter_form, delivery::filter),
        ["groups", change @ "retry"] => both!(job_changes::change_form, job_changes::change, change),
        ["groups", change @ "discard"] => both!(job_changes::change_form, job_changes::change, change),
        ["groups", change @ "run"] => both!(job_changes::change_form, job_changes::change, change),
        ["groups", change @ "cancel"] => both!(job_changes::change_form, job_changes::change, change),
        ["groups", change @ "purge"] => both!(job_changes::change_form, job_changes::change, change),
        ["balance", "approve"] => both!(balance::page, balance::approve),
        ["transactions", "terminate"] => both!(transactions::terminate_form, transactions::terminate),
        ["transactions", "abort"] => both!(transactions::abort_form, transactions::abort),
        ["access", "password"] => both!(users::password_form, users::set_password),
        ["access", "delete"] => both!(users::delete_form, users::delete),
        ["access", "acls", "add"] => both!(acls::add_form, acls::add),
        ["access", "acls", "remove"] => both!(acls::remove_form, acls::remove),
        ["access", "quotas", "set"] => both!(quotas::set_form, quotas::set),
        _ => {
            Err(Error::not_found("The console has no page at this address. Choose a section from the menu."))
        }
    }
}
