//! Lists, adds and removes ACLs, and explains what they allow.

use super::user_of;
use crate::error::{Error, Result, only};
use crate::pages::size;
use crate::params::{Params, url};
use crate::view::layout::Page;
use crate::view::list::{Column, List};
use crate::view::{Tone, badge, empty, form, format, managed_badge, name, notice, table};
use crate::visit::{Done, Visit};
use maud::{Markup, html};
use ottla_access::gateway::Listing;
use ottla_admin::access::{Policy, Verdict};
use ottla_admin::input;
use ottla_client::activity::ManagedKind;
use ottla_types::ErrorCode;
use ottla_types::acl::{
    Acl, AclFilter, CLUSTER_NAME, HostPattern, Operation, PatternType, Permission, Resource, ResourceType,
    WILDCARD,
};
use ottla_types::security::Principal;

pub const LIST: &str = "/access/acls";

const COLUMNS: [Column<Acl>; 7] = [
    Column::Text("Principal", |acl| &acl.principal),
    Column::Text("Permission", |acl| acl.permission.name()),
    Column::Text("Operation", |acl| acl.operation.name()),
    Column::Text("Type", |acl| acl.resource_type.name()),
    Column::Text("Resource", |acl| &acl.resource_name),
    Column::Text("Host", |acl| &acl.host),
    Column::Plain(""),
];

/// Returns `None` if the cluster has no authorizer.
pub async fn all(visit: &Visit) -> Result<Option<Vec<Acl>>> {
    size::require(visit, Listing::Acls)?;
    match visit.admin().describe_acls(&AclFilter::default()).await {
        Err(error) if error.code() == Some(ErrorCode::SecurityDisabled) => Ok(None),
        acls => Ok(Some(acls?)),
    }
}

fn without_authorizer(visit: &Visit) -> Page {
    super::frame(
        visit,
        empty(
            "Every client may do everything",
            "ACLs need `authorizer.class.name`. To try them, start `ottla broker --secure`.",
        ),
    )
}

pub async fn list(visit: &Visit) -> Result<Page> {
    let Some(mut acls) = all(visit).await? else { return Ok(without_authorizer(visit)) };
    let principal = visit.params.text("principal");
    acls.retain(|acl| principal.is_empty() || acl.principal == principal);
    let list = List::new(visit, &COLUMNS, acls);
    let users = list.rows.iter().map(|acl| format::shortened(user_of(&acl.principal), 300));
    let managed = visit.managed(ManagedKind::User, users.collect()).await?;
    let body = html! {
        @if !principal.is_empty() { p { "The ACLs of " b { (name(principal)) } ". " a href=(LIST) { "Show all" } } }
        (list.filter("Filter ACLs", form::hidden(&visit.params, &["principal"])))
        (list.table(empty(
            "No ACLs yet",
            "Add one to give a user access to a topic or a group.",
        ), |acl| html! {
            @let resource = managed.get(user_of(&acl.principal));
            td { (name(&acl.principal)) (managed_badge(resource)) }
            td {
                (badge(
                    if acl.permission == Permission::Allow { Tone::Good } else { Tone::Bad },
                    acl.permission.name(),
                ))
            }
            td { (acl.operation) } td { (acl.resource_type) }
            td {
                (name(&acl.resource_name))
                @if acl.pattern_type == PatternType::Prefixed { " " (badge(Tone::Neutral, "Prefix")) }
            }
            td { (name(&acl.host)) }
            td.number {
                @if resource.is_none() { (form::link(visit, "Remove", &acl_url("/access/acls/remove", acl))) }
            }
        }))
    };
    Ok(super::frame(visit, body).with_actions(form::link(visit, "Add an ACL", "/access/acls/add")))
}

fn acl_url(path: &str, acl: &Acl) -> String {
    url(path, &[("acl", &serde_json::json!(acl).to_string())])
}

/// The exact ACL of a URL, unless the operator manages its user.
async fn selected(visit: &Visit) -> Result<Acl> {
    let acl: Acl = serde_json::from_str(visit.params.text("acl")).map_err(|_| visit.params.invalid("acl"))?;
    visit.refuse_managed(ManagedKind::User, user_of(&acl.principal)).await?;
    Ok(acl)
}

fn choice<'a>(
    params: &Params,
    label: &str,
    name: &str,
    options: impl IntoIterator<Item = &'a str>,
) -> Markup {
    form::select(label, name, params.text(name), options.into_iter().map(|it| (it, it)))
}

fn subject_fields(params: &Params) -> Markup {
    let field = |label, name, hint| form::input(label, name, params.text(name), hint);
    html! {
        div.pair { (field("User", "user", "alice")) (field("IP address", "host", "Any")) }
        div.pair {
            (choice(params, "Type", "type", ["Topic", "Group", "TransactionalId", "Cluster"]))
            (field("Resource", "resource", "orders"))
        }
    }
}

fn subject(params: &Params) -> Result<(Principal, ResourceType, String)> {
    let user = params.parsed("user", input::user)?.ok_or_else(|| Error::invalid("Enter the user."))?;
    let resource_type = params.required("type")?;
    let resource = if resource_type == ResourceType::Cluster && !params.has("resource") {
        CLUSTER_NAME.to_owned()
    } else {
        params.required("resource")?
    };
    input::check_resource(resource_type, &resource).map_err(|reason| Error::invalid(reason + "."))?;
    Ok((Principal::user(&user), resource_type, resource))
}

fn entered(params: &Params) -> Result<Acl> {
    let ((principal, resource_type, resource_name), operation) =
        (subject(params)?, params.required("operation")?);
    if operation != Operation::All && !resource_type.operations().contains(&operation) {
        return Err(Error::invalid(format!("{operation} does not apply to the type {resource_type}.")));
    }
    let pattern_type = if params.is_on("prefix") { PatternType::Prefixed } else { PatternType::Literal };
    let as_host = |text: &str| {
        text.trim().parse::<HostPattern>().map(|_| text.trim().to_owned()).map_err(|error| error.to_string())
    };
    let (principal, host) =
        (principal.to_string(), params.parsed("host", as_host)?.unwrap_or(WILDCARD.to_owned()));
    let acl = Acl {
        principal,
        resource_type,
        pattern_type,
        resource_name,
        host,
        operation,
        permission: params.required("permission")?,
    };
    input::check_new_acl(&acl).map_err(|reason| Error::invalid(reason + "."))?;
    acl.validate().map(|()| acl).map_err(Error::invalid)
}

fn effect(acl: &Acl, is_added: bool) -> Markup {
    html! {
        p { @if is_added { "This adds: " } @else { "This removes: " } b { (name(&acl.to_string())) } }
        @if is_added == (acl.permission == Permission::Deny) {
            (notice(Tone::Warning, "Clients that depend on this access fail at once."))
        }
    }
}

pub async fn add_form(visit: &Visit) -> Result<Page> {
    let params = &visit.params;
    let operations = Operation::VALUES.iter().skip(1).chain([&Operation::All]).map(|it| it.name());
    let fields = html! {
        (subject_fields(params))
        (form::checkbox("The resource is a prefix", "prefix", params.is_on("prefix")))
        div.pair {
            (choice(params, "Permission", "permission", ["Allow", "Deny"]))
            (choice(params, "Operation", "operation", operations))
        }
    };
    let body = html! {
        (form::preview(params, &[], fields, "Preview"))
        @if params.has("preview") { @match entered(params) {
            Ok(acl) => (form::change(
                &acl_url(&visit.path, &acl),
                effect(&acl, true),
                form::submit("Add", LIST),
            )),
            Err(error) => (notice(Tone::Bad, &error.message)),
        } }
    };
    Ok(Page::new("Add an ACL", body).under("Access", LIST))
}

pub async fn add(visit: &Visit) -> Result<Done> {
    only("the ACL was not added", visit.admin().create_acls(&[selected(visit).await?]).await?)?;
    Ok(Done::new(LIST, "Added the ACL."))
}

pub async fn remove_form(visit: &Visit) -> Result<Page> {
    let body =
        form::change(&visit.url(&[]), effect(&selected(visit).await?, false), form::destroy("Remove", LIST));
    Ok(Page::new("Remove an ACL", body).under("Access", LIST))
}

pub async fn remove(visit: &Visit) -> Result<Done> {
    let removed =
        only("the ACL was not removed", visit.admin().delete_acls(&[selected(visit).await?.into()]).await?)?;
    Ok(Done::new(LIST, if removed.is_empty() { "The ACL was removed already." } else { "Removed the ACL." }))
}

pub async fn check(visit: &Visit) -> Result<Page> {
    if all(visit).await?.is_none() {
        return Ok(without_authorizer(visit));
    }
    let decisions = async {
        let (principal, resource_type, resource) = subject(&visit.params)?;
        let is_any = visit.params.text("host").trim() == WILDCARD;
        let host = if is_any { None } else { visit.params.parsed("host", input::address)? };
        let (policy, resource) =
            (Policy::read(visit.admin()).await?, Resource { resource_type, name: &resource });
        Result::Ok(table(
            &["Operation", "Decision", "Reason"],
            html! { @for operation in resource_type.operations() { tr {
                @let verdict = policy.decide(&principal, host, *operation, resource);
                @let tone = match verdict {
                    Verdict::Allowed(_) => Tone::Good,
                    Verdict::Denied(_) => Tone::Bad,
                    Verdict::Depends { .. } => Tone::Warning,
                };
                td { (operation) }
                td { (badge(tone, &format::capitalized(verdict.name()))) }
                td { (name(&verdict.to_string())) }
            } } },
        ))
    };
    let body = html! {
        (form::preview(
            &visit.params,
            &[],
            html! {
                p.muted { "See what a user may do with a resource, and which rule decides." }
                (subject_fields(&visit.params))
            },
            "Check",
        ))
        @if visit.params.has("preview") {
            (decisions.await.unwrap_or_else(|error| notice(Tone::Bad, &error.message)))
        }
    };
    Ok(super::frame(visit, body))
}
