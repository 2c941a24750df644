//! Parses a Protobuf schema and its imports.

mod built_in;
mod descriptor;
mod encode;
mod layout;
mod lower;
mod options;
mod standard_json;
mod syntax;
mod tokens;

pub(crate) use encode::Writer;
pub(crate) use layout::layout;
pub(crate) use syntax::imports;

use crate::{Result, Source, brief};
use base64::prelude::{BASE64_STANDARD, Engine};
use descriptor::File;
use lower::Rules;
use prost::Message;
use prost_reflect::{DescriptorPool, FileDescriptor};
use std::collections::BTreeSet;

/// No import can have this name.
const MAIN_FILE: &str = "(schema)";

pub(crate) struct Parsed {
    /// The file whose messages a record names by their indexes.
    file: FileDescriptor,
    rules: Rules,
}

pub(crate) fn parse(source: &Source) -> Result<Parsed> {
    let (pool, rules, begun, missing) = Default::default();
    let mut loader = Loader { source, pool, rules, begun, missing };
    let loaded = loader.add(MAIN_FILE, &source.text);
    let main = loaded.and_then(|()| Ok(loader.pool.get_file_by_name(MAIN_FILE).ok_or("it is empty")?));
    let file =
        main.and_then(|main| loader.indexed_file(main)).map_err(|error| match loader.missing.as_slice() {
            [] => format!("the Protobuf schema is invalid: {error}"),
            missing => format!("the Protobuf schema lacks its import {}: {error}", missing.join(", ")),
        })?;
    Ok(Parsed { file, rules: loader.rules })
}

struct Loader<'a> {
    source: &'a Source,
    pool: DescriptorPool,
    rules: Rules,
    begun: BTreeSet<String>,
    missing: Vec<String>,
}

impl Loader<'_> {
    /// Some serializers register a descriptor in base64 instead of a text.
    fn add(&mut self, name: &str, text: &str) -> Result<()> {
        let mut file = match BASE64_STANDARD.decode(text.trim()) {
            Ok(bytes) => File::decode(bytes.as_slice()).map_err(brief)?,
            Err(_) => syntax::parse(text)?,
        };
        self.import_all(&file.imports)?;
        self.import_reexports(&mut file);
        name.clone_into(&mut file.name);
        self.rules.lower(&mut file)?;
        let bytes = file.encode_to_vec();
        drop(file);
        self.pool.decode_file_descriptor_proto(bytes.as_slice()).map_err(brief)
    }

    fn import_all(&mut self, names: &[String]) -> Result<()> {
        for name in names {
            if self.begun.insert(name.clone()) {
                self.import(name).map_err(|error| brief(format!("{name}: {error}")))?;
            }
        }
        Ok(())
    }

    /// The library follows only the first step of a chain of `import public`.
    fn import_reexports(&self, file: &mut File) {
        let mut visible = BTreeSet::from_iter(file.imports.clone());
        let mut unvisited =
            Vec::from_iter(visible.iter().filter_map(|name| self.pool.get_file_by_name(name)));
        while let Some(imported) = unvisited.pop() {
            for reexported in imported.public_dependencies() {
                if visible.insert(reexported.name().to_owned()) {
                    file.imports.push(reexported.name().to_owned());
                    unvisited.push(reexported);
                }
            }
        }
    }

    /// An unknown import counts as empty, because many define only options. A type from it is then an error.
    fn import(&mut self, name: &str) -> Result<()> {
        if let Some(file) = DescriptorPool::global().get_file_by_name(name) {
            self.import_all(&file.file_descriptor_proto().dependency)?;
            return self.pool.add_file_descriptor_proto(file.file_descriptor_proto().clone()).map_err(brief);
        }
        let text = self.source.reference(name).map(str::to_owned).or_else(|| built_in::text(name));
        if text.is_none() {
            self.missing.push(name.to_owned());
        }
        self.add(name, &text.unwrap_or_default())
    }

    /// To Confluent's clients, a file without messages and with one `import public` stands for the imported file.
    fn indexed_file(&self, main: FileDescriptor) -> Result<FileDescriptor> {
        let imports = Vec::from_iter(main.public_dependencies());
        match imports.as_slice() {
            [imported] if main.messages().len() == 0 => {
                let is_missing = self.missing.iter().any(|name| name == imported.name());
                if is_missing {
                    Err("it has no message".to_owned())
                } else {
                    self.indexed_file(imported.clone())
                }
            }
            _ => Ok(main),
        }
    }
}

/// Returns the position of a message among full names. The package may be left out if that is unambiguous.
pub(crate) fn find_message(names: &[&str], wanted: &str) -> Result<usize> {
    let suffix = format!(".{wanted}");
    let mut similar = names.iter().enumerate().filter(|(_, name)| name.ends_with(&suffix));
    match (names.iter().position(|name| *name == wanted), similar.next(), similar.next()) {
        (Some(position), ..) | (None, Some((position, _)), None) => Ok(position),
        (None, Some((_, first)), Some((_, second))) => {
            Err(format!("the message {wanted} can be {first} or {second}"))
        }
        (None, None, _) => {
            let own =
                names.iter().copied().filter(|name| !name.starts_with("google.") && !name.ends_with("Entry"));
            Err(brief(format!("the schema has no message {wanted}, but {}", Vec::from_iter(own).join(", "))))
        }
    }
}
