//! Asks for a schema, and for all that it refers to.

use super::http::{Failure, Servers, Session};
use crate::source::{Language, MAX_REFERENCES, Reference, TOO_LARGE};
use crate::{Source, brief};
use ottla_decode::SchemaId;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde::Deserialize;
use std::collections::BTreeSet;

const ESCAPED_IN_SUBJECT: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.');

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Registered {
    id: Option<u32>,
    schema: String,
    schema_type: Option<Language>,
    references: Option<Vec<Link>>,
}

#[derive(Deserialize)]
struct Link {
    name: String,
    subject: String,
    version: i64,
}

enum Step {
    Fetch(Link),
    /// All that this reference needs has been added.
    Add(Reference),
}

pub(super) async fn by_id(servers: &mut Servers, id: SchemaId) -> Result<Source, Failure> {
    let path = match id {
        SchemaId::Number(id) => format!("/schemas/ids/{id}"),
        SchemaId::Guid(guid) => format!("/schemas/guids/{guid}"),
    };
    let mut session = servers.session().await?;
    let registered = get(&mut session, &path).await?;
    with_references(&mut session, registered).await
}

pub(super) async fn latest(servers: &mut Servers, subject: &str) -> Result<(SchemaId, Source), Failure> {
    let mut session = servers.session().await?;
    let registered = get(&mut session, &version_path(subject, "latest")).await?;
    let id = registered.id.ok_or_else(|| Failure::Refused("the registry names no id".to_owned()))?;
    Ok((SchemaId::Number(id), with_references(&mut session, registered).await?))
}

fn version_path(subject: &str, version: &str) -> String {
    format!("/subjects/{}/versions/{version}", utf8_percent_encode(subject, ESCAPED_IN_SUBJECT))
}

async fn get(session: &mut Session<'_>, path: &str) -> Result<Registered, Failure> {
    let parsed = serde_json::from_slice(&session.get(path).await?);
    parsed
        .map_err(|error| Failure::Refused(format!("the registry's answer is not a schema: {}", brief(error))))
}

async fn with_references(session: &mut Session<'_>, root: Registered) -> Result<Source, Failure> {
    let fetches = |links: Option<Vec<Link>>| links.unwrap_or_default().into_iter().rev().map(Step::Fetch);
    let language = root.schema_type.unwrap_or(Language::Avro);
    let mut source = Source { language, text: root.schema, references: Vec::new() };
    let mut steps = Vec::from_iter(fetches(root.references));
    let mut names = BTreeSet::new();
    while let Some(step) = steps.pop() {
        match step {
            Step::Add(reference) => source.add(reference).map_err(Failure::Unusable)?,
            Step::Fetch(link) if !names.insert(link.name.clone()) => {}
            Step::Fetch(_) if names.len() > MAX_REFERENCES => {
                return Err(Failure::Unusable(TOO_LARGE.to_owned()));
            }
            Step::Fetch(link) => {
                let registered = follow(session, &link).await?;
                steps.push(Step::Add(Reference { name: link.name, text: registered.schema }));
                steps.extend(fetches(registered.references));
            }
        }
    }
    Ok(source)
}

/// Old records still need a version that was deleted softly.
async fn follow(session: &mut Session<'_>, link: &Link) -> Result<Registered, Failure> {
    let version =
        if link.version < 0 { "latest".to_owned() } else { format!("{}?deleted=true", link.version) };
    get(session, &version_path(&link.subject, &version)).await.map_err(|failure| match failure {
        Failure::NotFound => {
            Failure::Unusable(brief(format!("the registry lacks its reference {}", link.subject)))
        }
        failure => failure,
    })
}
