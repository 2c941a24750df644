//! Lists and sets the quotas of users, client ids and addresses.

use crate::error::{Error, Result, only};
use crate::pages::size;
use crate::params::{Params, url};
use crate::view::format::number;
use crate::view::layout::Page;
use crate::view::list::{Column, List};
use crate::view::{empty, form, managed_badge, name};
use crate::visit::{Done, Visit};
use maud::html;
use ottla_access::gateway::Listing;
use ottla_admin::input;
use ottla_client::QuotaChange;
use ottla_client::activity::ManagedKind;
use ottla_types::quota::{EntityName, QuotaEntity, QuotaKey};
use std::collections::BTreeMap;

pub const LIST: &str = "/access/quotas";
const FORM: &str = "/access/quotas/set";
const DEFAULT: &str = "<default>";
/// The meaning of each of [`QuotaKey::ALL`].
const LABELS: [&str; 5] = [
    "Produced bytes per second",
    "Fetched bytes per second",
    "Percent of a thread",
    "Partition changes per second",
    "New connections per second",
];

/// The entity as text, the entity, and its limits.
type Row = (String, QuotaEntity, BTreeMap<QuotaKey, f64>);

const COLUMNS: [Column<Row>; 3] =
    [Column::Text("Applies to", |row| &row.0), Column::Plain("Limits"), Column::Plain("")];

/// A User resource sets only the quota of the user as a whole.
fn sole_user(entity: &QuotaEntity) -> &str {
    entity
        .user
        .as_ref()
        .filter(|_| entity.client_id.is_none())
        .and_then(EntityName::as_nullable)
        .unwrap_or_default()
}

pub async fn list(visit: &Visit) -> Result<Page> {
    size::require(visit, Listing::Users)?;
    let rows = visit
        .admin()
        .describe_client_quotas()
        .await?
        .into_iter()
        .map(|(entity, limits)| (entity.to_string(), entity, limits));
    let list = List::new(visit, &COLUMNS, rows.collect());
    let managed = visit
        .managed(ManagedKind::User, list.rows.iter().map(|row| sole_user(&row.1).to_owned()).collect())
        .await?;
    let body = html! {
        (list.filter("Filter quotas", html! {}))
        (list.table(empty(
            "No quotas yet",
            "A quota keeps one client from using up a broker.",
        ), |(title, entity, limits)| html! {
            @let resource = managed.get(sole_user(entity));
            td { (name(title)) (managed_badge(resource)) }
            td { @for (
                key,
                label,
            ) in QuotaKey::ALL.iter().zip(LABELS) { @if let Some(limit) = limits.get(key) {
                div {
                    span.muted { (label) ": " }
                    @if limit.fract() == 0.0 { (number(*limit as u64)) }
                    @else { (limit) }
                }
            } } }
            td.number {
                @if resource.is_none() {
                    (form::link(
                        visit,
                        "Change",
                        &url(FORM, &[("id", &serde_json::json!(entity).to_string())]),
                    ))
                }
            }
        }))
    };
    Ok(super::frame(visit, body).with_actions(form::link(visit, "New quota", FORM)))
}

/// The entity that the URL names; `None` for a new quota.
fn selected(params: &Params) -> Result<Option<QuotaEntity>> {
    params
        .has("id")
        .then(|| serde_json::from_str(params.text("id")).map_err(|_| params.invalid("id")))
        .transpose()
}

pub async fn set_form(visit: &Visit) -> Result<Page> {
    size::require(visit, Listing::Users)?;
    let (entity, all) = (selected(&visit.params)?, visit.admin().describe_client_quotas().await?);
    let limit = |key| {
        entity.as_ref().and_then(|it| all.get(it)?.get(key)).map(ToString::to_string).unwrap_or_default()
    };
    let fields = html! {
        @if let Some(entity) = &entity {
            p { "The limits of " b { (name(&entity.to_string())) } ". Clear a field to remove its limit." }
        }
        @else {
            p.muted {
                "Name a user, a client id, both, or an address. "
                code { (DEFAULT) }
                " stands for each that has no quota of its own."
            }
            div.pair {
                (form::input("User", "user", "", ""))
                (form::input("Client id", "client_id", "", ""))
                (form::input("IP address", "ip", "", ""))
            }
        }
        div.pair {
            @for (key, label) in QuotaKey::ALL.iter().zip(LABELS) {
                (form::input(label, key.name(), &limit(key), "No limit"))
            }
        }
    };
    Ok(Page::new("Set a quota", form::change(&visit.url(&[]), fields, form::submit("Save", LIST)))
        .under("Access", LIST))
}

pub async fn set(visit: &Visit) -> Result<Done> {
    let (params, existing) = (&visit.params, selected(&visit.params)?);
    let part = |name, parse: fn(&str) -> std::result::Result<String, String>| {
        params.parsed(name, |text| match text.trim() {
            DEFAULT => Ok(EntityName::from_nullable(None)),
            text => parse(text).map(|name| EntityName::from_nullable(Some(&name))),
        })
    };
    let entity = match existing.clone() {
        Some(entity) => entity,
        None => QuotaEntity {
            user: part("user", input::user)?,
            client_id: part("client_id", |text| Ok(text.to_owned()))?,
            ip: part("ip", |text| input::address(text).map(|address| address.to_string()))?,
        },
    };
    visit.refuse_managed(ManagedKind::User, sole_user(&entity)).await?;
    let present = visit.admin().describe_client_quotas().await?.remove(&entity).unwrap_or_default();
    if existing.is_none() && !present.is_empty() {
        return Err(Error::conflict(format!(
            "There is a quota for {entity} already. Change it in the list."
        )));
    }
    let notice = format!("Saved the quota of {entity}.");
    let mut values = QuotaKey::ALL
        .into_iter()
        .map(|key| Ok((key, params.parsed(key.name(), |text| input::quota(key, text))?)))
        .collect::<Result<BTreeMap<_, _>>>()?;
    values.retain(|key, limit| limit.is_some() || present.contains_key(key));
    if values.is_empty() {
        return Err(Error::invalid("Enter at least one limit."));
    }
    only(
        "the quota was not saved",
        visit.admin().alter_client_quotas(&[QuotaChange { entity, values }], false).await?,
    )?;
    Ok(Done::new(LIST, notice))
}
