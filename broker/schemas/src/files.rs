//! Reads schemas from files.

use crate::encoder::ONLY_PROTOBUF;
use crate::source::{Language, MAX_SOURCE_BYTES, Reference};
use crate::worker::Worker;
use crate::{Result, Source, avro, protobuf};
use ottla_decode::{Schema, SchemaFile, Side};
use std::io::{self};
use std::path::{Path, PathBuf};

/// A schema file, and the Protobuf message in it unless that is the first.
#[derive(Debug, Clone)]
pub struct Choice {
    pub path: PathBuf,
    pub message: Option<String>,
}

impl Choice {
    /// Finds `TOPIC-value.avsc`, `TOPIC-key.proto`, `TOPIC-value.MESSAGE.proto` and the like.
    pub fn in_directory(directory: &Path, topic: &str, side: Side) -> Result<Option<Self>> {
        let unreadable = |error: io::Error| format!("cannot read {}: {error}", directory.display());
        let subject = side.subject(topic);
        let mut found = Vec::new();
        for entry in std::fs::read_dir(directory).map_err(unreadable)? {
            let path = entry.map_err(unreadable)?.path();
            let stem = path.file_stem().unwrap_or_default().to_string_lossy();
            let Some(rest) = stem.strip_prefix(&subject).filter(|_| language(&path).is_some()) else {
                continue;
            };
            // With a hyphen, the rest belongs to the name of another topic.
            let message = rest.strip_prefix('.').filter(|message| !message.contains('-')).map(str::to_owned);
            if rest.is_empty() || message.is_some() {
                found.push(Self { path, message });
            }
        }
        if found.len() > 1 {
            return Err(format!("{} has several files for {subject}", directory.display()));
        }
        Ok(found.pop())
    }

    /// Looks for the imports of Protobuf in the file's directory, and then in those above it. Looks for the
    /// types that an Avro schema lacks in the files beside it.
    pub fn read(&self) -> Result<Source> {
        let unreadable = |path: &Path, error: io::Error| format!("cannot read {}: {error}", path.display());
        let language =
            language(&self.path).ok_or("the name of a schema file must end in .avsc, .proto or .json")?;
        let path = std::path::absolute(&self.path).map_err(|error| unreadable(&self.path, error))?;
        let mut text = read_text(&path).map_err(|error| unreadable(&path, error))?;
        if language == Language::Avro {
            text = avro::with_types_beside(&path, text)
                .map_err(|error| format!("{}: {error}", path.display()))?;
        }
        let mut unread = if language == Language::Protobuf { imports(&text) } else { Vec::new() };
        let mut source = Source { language, text, references: Vec::new() };
        while let Some(name) = unread.pop() {
            let found =
                path.ancestors().skip(1).map(|directory| directory.join(&name)).find(|it| it.is_file());
            if let Some(import) = found.filter(|_| source.reference(&name).is_none()) {
                let text = read_text(&import).map_err(|error| unreadable(&import, error))?;
                unread.extend(imports(&text));
                source.add(Reference { name, text })?;
            }
        }
        Ok(source)
    }

    pub async fn compile(&self, worker: Worker) -> Result<SchemaFile> {
        let schema = worker
            .compile(self.read()?)
            .await
            .map_err(|error| format!("{}: {error}", self.path.display()))?;
        let message = match (&schema, &self.message) {
            (_, None) => None,
            (Schema::Protobuf(layout), Some(wanted)) => {
                let names = Vec::from_iter(layout.messages.iter().map(|message| message.name.as_str()));
                Some(protobuf::find_message(&names, wanted)?)
            }
            (_, Some(_)) => return Err(ONLY_PROTOBUF.to_owned()),
        };
        Ok(SchemaFile { schema, message })
    }
}

fn language(path: &Path) -> Option<Language> {
    match path.extension()?.to_ascii_lowercase().to_str()? {
        "avsc" => Some(Language::Avro),
        "proto" => Some(Language::Protobuf),
        "json" => Some(Language::Json),
        _ => None,
    }
}

/// Like protoc, this follows no absolute path, and none that leads upwards.
fn imports(text: &str) -> Vec<String> {
    let mut paths = protobuf::imports(text);
    paths.retain(|path| !path.starts_with('/') && !path.contains(".."));
    paths
}

pub(crate) fn read_text(path: &Path) -> io::Result<String> {
    ottla_text::read(path, MAX_SOURCE_BYTES)
}
