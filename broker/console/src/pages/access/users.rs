//! The users that have a password or an ACL, and the changes of their passwords.

use super::{acls, user_of};
use crate::error::{Error, Result};
use crate::pages::size;
use crate::params::url;
use crate::view::format::count;
use crate::view::layout::Page;
use crate::view::list::{Column, List};
use crate::view::{Tone, empty, form, managed_badge, name, notice};
use crate::visit::{Done, Visit};
use maud::html;
use ottla_access::gateway::Listing;
use ottla_admin::users::{self, mechanisms_of};
use ottla_client::activity::ManagedKind;
use ottla_client::{Password, ScramChange};
use ottla_types::scram::ScramMechanism;
use std::collections::BTreeMap;

pub const LIST: &str = "/access";

/// The name, with the mechanisms and the number of ACLs.
type Row = (String, (Vec<&'static str>, u64));

const COLUMNS: [Column<Row>; 4] = [
    Column::Text("User", |row| &row.0),
    Column::Plain("Password"),
    Column::Number("ACLs", |row| Some(row.1.1)),
    Column::Plain(""),
];

pub async fn list(visit: &Visit) -> Result<Page> {
    size::require(visit, Listing::Users)?;
    let stored = visit.admin().describe_scram_users(&[]).await?.into_iter();
    let mut rows: BTreeMap<_, _> = stored
        .map(|(user, all)| (user, (Vec::from_iter(all.iter().map(|it| it.mechanism.name())), 0)))
        .collect();
    for user in acls::all(visit)
        .await?
        .iter()
        .flatten()
        .map(|acl| user_of(&acl.principal))
        .filter(|user| !["", "*"].contains(user))
    {
        rows.entry(user.to_owned()).or_default().1 += 1;
    }
    let list = List::new(visit, &COLUMNS, rows.into_iter().collect());
    let managed =
        visit.managed(ManagedKind::User, list.rows.iter().map(|row| row.0.clone()).collect()).await?;
    let body = html! {
        (list.filter("Filter users", html! {}))
        (list.table(empty(
            "No users yet",
            "Clients of a listener with SASL log in as users. To try that, start `ottla broker --secure`.",
        ), |(user, (mechanisms, acls))| html! {
            td { (name(user)) (managed_badge(managed.get(user))) }
            td {
                @if mechanisms.is_empty() { span.muted { "None stored" } } @else { (mechanisms.join(", ")) }
            }
            td.number {
                @if *acls == 0 { span.muted { "None" } }
                @else {
                    a href=(url(acls::LIST, &[("principal", &format!("User:{user}"))])) { (count(*acls, "ACL")) }
                }
            }
            td.number { @if !mechanisms.is_empty() && !managed.contains_key(user) {
                (form::link(visit, "Set password", &url("/access/password", &[("id", user)]))) " "
                (form::link(visit, "Delete", &url("/access/delete", &[("id", user)])))
            } }
        }))
        @if !list.rows.is_empty() { p.muted { "The users in " code { "super.users" } " need no ACLs." } }
    };
    Ok(super::frame(visit, body).with_actions(form::link(visit, "New user", "/access/password")))
}

/// The user that the URL names, and the mechanisms of their password.
async fn existing(visit: &Visit) -> Result<(&str, Vec<ScramMechanism>)> {
    let user = visit.params.text("id");
    visit.refuse_managed(ManagedKind::User, user).await?;
    let mechanisms = mechanisms_of(visit.admin(), user).await?;
    if mechanisms.is_empty() {
        Err(Error::not_found("No user of this name has a password."))
    } else {
        Ok((user, mechanisms))
    }
}

/// Without `id`, the form creates a user.
pub async fn password_form(visit: &Visit) -> Result<Page> {
    let is_new = !visit.params.has("id");
    let fields = html! {
        @if is_new { (form::input("Name", "name", "", "alice")) } @else {
            p {
                "Clients of "
                b { (name(existing(visit).await?.0)) }
                " need the new password when they next connect. The user's console sessions end."
            }
        }
        label { "Password" input name="password" type="password" autocomplete="new-password" required; }
    };
    let body = form::change(
        &visit.url(&[]),
        fields,
        form::submit(if is_new { "Create" } else { "Set password" }, LIST),
    );
    Ok(Page::new(if is_new { "New user" } else { "Set a password" }, body).under("Access", LIST))
}

pub async fn set_password(visit: &Visit) -> Result<Done> {
    let params = &visit.params;
    params.required::<String>("password")?;
    let (user, mechanisms) = if params.has("id") {
        existing(visit).await.map(|(user, mechanisms)| (user.to_owned(), mechanisms))?
    } else {
        (new_name(visit).await?, ScramMechanism::ALL.to_vec())
    };
    users::set_password(visit.admin(), &user, &Password::new(params.text("password")), &mechanisms, None)
        .await?;
    Ok(Done::new(LIST, format!("Stored the password of {user}.")))
}

async fn new_name(visit: &Visit) -> Result<String> {
    let user = visit
        .params
        .parsed("name", ottla_admin::input::user)?
        .ok_or_else(|| Error::invalid("Enter the name."))?;
    visit.refuse_managed(ManagedKind::User, &user).await?;
    if mechanisms_of(visit.admin(), &user).await?.is_empty() {
        Ok(user)
    } else {
        Err(Error::conflict("This user exists already."))
    }
}

pub async fn delete_form(visit: &Visit) -> Result<Page> {
    let (user, _) = existing(visit).await?;
    let effect = html! {
        p {
            b { (name(user)) }
            " can no longer log in with a password. ACLs and quotas remain, and so do open connections until "
            code { "ottla user disconnect" }
            "."
        }
        @if user == visit.who.principal.name() {
            (notice(Tone::Bad, "This is your own user. You will be logged out, and cannot log in again."))
        }
    };
    Ok(Page::new("Delete the user", form::change(&visit.url(&[]), effect, form::destroy("Delete", LIST)))
        .under("Access", LIST))
}

pub async fn delete(visit: &Visit) -> Result<Done> {
    let (user, mechanisms) = existing(visit).await?;
    users::change_each(visit.admin(), &mechanisms, |mechanism| ScramChange::delete(user, mechanism)).await?;
    Ok(Done::new(LIST, format!("Deleted the user {user}.")))
}
