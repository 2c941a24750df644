//! Asks for a schema, and for all that it refers to.
//!
//! Each context of a registry has its own ids and subjects. A subject outside of the default context is written
//! `:.CONTEXT:NAME`. The rules are those of Confluent's `QualifiedSubject` and `AbstractSchemaProvider`.

use super::http::{Failure, Servers, Session};
use crate::source::{Language, MAX_REFERENCES, Reference, TOO_LARGE};
use crate::{Source, brief};
use ottla_decode::SchemaId;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, PercentEncode, utf8_percent_encode};
use serde::Deserialize;
use std::collections::BTreeSet;

const ESCAPED_IN_SUBJECT: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.');

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Registered {
    id: Option<u32>,
    /// Names the context in which the registry has found the schema.
    subject: Option<String>,
    schema: String,
    schema_type: Option<Language>,
    references: Option<Vec<Link>>,
}

impl Registered {
    /// A reference lies in the context of its parent, unless it names one. The first reference is last.
    fn take_references(&mut self) -> Vec<Step> {
        let context = self.subject.as_deref().and_then(context_of).unwrap_or_default();
        let mut links = self.references.take().unwrap_or_default();
        for link in links.iter_mut().filter(|link| context_of(&link.subject).is_none()) {
            link.subject.insert_str(0, context);
        }
        links.into_iter().rev().map(Step::Fetch).collect()
    }
}

/// The beginning of a subject up to its second colon, if it names a context.
fn context_of(subject: &str) -> Option<&str> {
    let (_, name) = subject.strip_prefix(":.")?.split_once(':')?;
    subject.strip_suffix(name)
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

/// The registry looks for a context in which `subject` has this id, and otherwise takes the default context.
pub(super) async fn by_id(servers: &mut Servers, subject: &str, id: SchemaId) -> Result<Source, Failure> {
    let mut session = servers.session().await?;
    let registered = match id {
        SchemaId::Guid(guid) => get(&mut session, &format!("/schemas/guids/{guid}")).await?,
        SchemaId::Number(id) => {
            let path = format!("/schemas/ids/{id}");
            match get(&mut session, &format!("{path}?subject={}", escape(subject))).await {
                // A registry may take the subject for a filter, and a record may use any subject.
                Err(Failure::NotFound) => get(&mut session, &path).await?,
                answer => answer?,
            }
        }
    };
    with_references(&mut session, registered).await
}

pub(super) async fn latest(servers: &mut Servers, subject: &str) -> Result<(SchemaId, Source), Failure> {
    let mut session = servers.session().await?;
    let registered = get_version(&mut session, subject, "latest").await?;
    let id = registered.id.ok_or_else(|| Failure::Refused("the registry names no id".to_owned()))?;
    Ok((SchemaId::Number(id), with_references(&mut session, registered).await?))
}

pub(super) async fn has_subject(servers: &mut Servers, subject: &str) -> Result<bool, Failure> {
    match get_version(&mut servers.session().await?, subject, "latest").await {
        Err(Failure::NotFound) => Ok(false),
        answer => answer.map(|_| true),
    }
}

fn escape(subject: &str) -> PercentEncode<'_> {
    utf8_percent_encode(subject, ESCAPED_IN_SUBJECT)
}

async fn get_version(session: &mut Session<'_>, subject: &str, version: &str) -> Result<Registered, Failure> {
    let mut registered = get(session, &format!("/subjects/{}/versions/{version}", escape(subject))).await?;
    registered.subject.get_or_insert_with(|| subject.to_owned());
    Ok(registered)
}

async fn get(session: &mut Session<'_>, path: &str) -> Result<Registered, Failure> {
    let parsed = serde_json::from_slice(&session.get(path).await?);
    parsed
        .map_err(|error| Failure::Refused(format!("the registry's answer is not a schema: {}", brief(error))))
}

async fn with_references(session: &mut Session<'_>, mut root: Registered) -> Result<Source, Failure> {
    let mut steps = root.take_references();
    let language = root.schema_type.unwrap_or(Language::Avro);
    let mut source = Source { language, text: root.schema, references: Vec::new() };
    let mut names = BTreeSet::new();
    while let Some(step) = steps.pop() {
        match step {
            Step::Add(reference) => source.add(reference).map_err(Failure::Unusable)?,
            Step::Fetch(link) if !names.insert(link.name.clone()) => {}
            Step::Fetch(_) if names.len() > MAX_REFERENCES => {
                return Err(Failure::Unusable(TOO_LARGE.to_owned()));
            }
            Step::Fetch(link) => {
                let mut registered = follow(session, &link).await?;
                let needed = registered.take_references();
                steps.push(Step::Add(Reference { name: link.name, text: registered.schema }));
                steps.extend(needed);
            }
        }
    }
    Ok(source)
}

/// Old records still need a version that was deleted softly.
async fn follow(session: &mut Session<'_>, link: &Link) -> Result<Registered, Failure> {
    let version =
        if link.version < 0 { "latest".to_owned() } else { format!("{}?deleted=true", link.version) };
    get_version(session, &link.subject, &version).await.map_err(|failure| match failure {
        Failure::NotFound => {
            Failure::Unusable(brief(format!("the registry lacks its reference {}", link.subject)))
        }
        failure => failure,
    })
}
