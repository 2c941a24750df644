//! Parses a Protobuf schema and its imports.

mod built_in;
mod encode;
mod layout;

pub(crate) use encode::{choose, encode, has_maps, write_indexes};
pub(crate) use layout::layout;

use crate::{Result, Source, brief};
use base64::prelude::{BASE64_STANDARD, Engine};
use prost::Message;
use prost_reflect::prost_types::{
    DescriptorProto, EnumDescriptorProto, FileDescriptorProto, UninterpretedOption,
};
use prost_reflect::{DescriptorPool, FileDescriptor};
use std::collections::BTreeSet;

/// No import can have this name.
const MAIN_FILE: &str = "(schema)";
/// The other options do not change how a record is written.
const NEEDED_OPTIONS: [&str; 3] = ["packed", "map_entry", "allow_alias"];

pub(crate) fn parse(source: &Source) -> Result<FileDescriptor> {
    let mut loader =
        Loader { source, pool: DescriptorPool::new(), begun: BTreeSet::new(), missing: Vec::new() };
    let loaded = parse_file(MAIN_FILE, &source.text).and_then(|file| loader.add(MAIN_FILE, file));
    let file = loaded.and_then(|()| Ok(loader.pool.get_file_by_name(MAIN_FILE).ok_or("it is empty")?));
    file.map_err(|error| match loader.missing.as_slice() {
        [] => format!("the Protobuf schema is invalid: {error}"),
        missing => format!("the Protobuf schema lacks its import {}: {error}", missing.join(", ")),
    })
}

/// Some serializers register a descriptor in base64 instead of a text.
fn parse_file(name: &str, text: &str) -> Result<FileDescriptorProto> {
    const EDITIONS: &str = "editions are not supported, only proto2 and proto3";
    let has_edition = || text.lines().any(|line| line.starts_with("edition"));
    let file = match BASE64_STANDARD.decode(text.trim()) {
        Ok(bytes) => FileDescriptorProto::decode(bytes.as_slice()).map_err(brief)?,
        Err(_) => {
            let parsed = protox_parse::parse(name, text);
            let mut file =
                parsed.map_err(|error| if has_edition() { brief(EDITIONS) } else { brief(error) })?;
            file.message_type.iter_mut().for_each(put_maps_last);
            file
        }
    };
    if file.syntax() == "editions" { Err(EDITIONS.to_owned()) } else { Ok(file) }
}

/// Confluent's Java client numbers only the nested messages that a text declares.
fn put_maps_last(message: &mut DescriptorProto) {
    message
        .nested_type
        .sort_by_key(|nested| nested.options.as_ref().is_some_and(|options| options.map_entry()));
    message.nested_type.iter_mut().for_each(put_maps_last);
}

struct Loader<'a> {
    source: &'a Source,
    pool: DescriptorPool,
    begun: BTreeSet<String>,
    missing: Vec<String>,
}

impl Loader<'_> {
    fn add(&mut self, name: &str, mut file: FileDescriptorProto) -> Result<()> {
        for import in &file.dependency {
            if self.begun.insert(import.clone()) {
                let imported = self.open(import)?;
                self.add(import, imported)?;
            }
        }
        file.name = Some(name.to_owned());
        file.options = None;
        file.source_code_info = None;
        file.service.clear();
        file.extension.clear();
        file.message_type.iter_mut().for_each(strip_message);
        file.enum_type.iter_mut().for_each(strip_enum);
        self.pool.add_file_descriptor_proto(file).map_err(brief)
    }

    /// An unknown import counts as empty, because many define only options. A type from it is then an error.
    fn open(&mut self, name: &str) -> Result<FileDescriptorProto> {
        if let Some(file) = DescriptorPool::global().get_file_by_name(name) {
            return Ok(file.file_descriptor_proto().clone());
        }
        match self.source.reference(name).map(str::to_owned).or_else(|| built_in::text(name)) {
            Some(text) => parse_file(name, &text).map_err(|error| format!("{name}: {error}")),
            None => {
                self.missing.push(name.to_owned());
                Ok(FileDescriptorProto::default())
            }
        }
    }
}

fn is_needed(option: &UninterpretedOption) -> bool {
    matches!(option.name.as_slice(), [name] if !name.is_extension && NEEDED_OPTIONS.contains(&name.name_part.as_str()))
}

fn strip_message(message: &mut DescriptorProto) {
    if let Some(options) = &mut message.options {
        options.uninterpreted_option.retain(is_needed);
    }
    for options in message.field.iter_mut().flat_map(|field| &mut field.options) {
        options.uninterpreted_option.retain(is_needed);
    }
    message.extension.clear();
    message.extension_range.clear();
    message.oneof_decl.iter_mut().for_each(|oneof| oneof.options = None);
    message.nested_type.iter_mut().for_each(strip_message);
    message.enum_type.iter_mut().for_each(strip_enum);
}

fn strip_enum(symbols: &mut EnumDescriptorProto) {
    if let Some(options) = &mut symbols.options {
        options.uninterpreted_option.retain(is_needed);
    }
    symbols.value.iter_mut().for_each(|symbol| symbol.options = None);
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
