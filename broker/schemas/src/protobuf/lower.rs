//! Restates a file of any syntax or edition in proto2.
//!
//! The library knows no editions, and in proto3 it refuses names that protoc accepts, such as `_id` beside `id`. What
//! proto2 cannot express is kept beside the descriptors, in [`Rules`].

use super::descriptor::{EDITIONS, Enum, EnumOptions, Features, Field, File, Label, Message, Type};
use crate::Result;
use ottla_decode::protobuf::camel_case;
use prost_reflect::{EnumDescriptor, FieldDescriptor};
use std::collections::BTreeSet;

/// Holds full names.
#[derive(Default)]
pub(super) struct Rules {
    implicit_fields: BTreeSet<String>,
    closed_enums: BTreeSet<String>,
}

impl Rules {
    /// False if the field is not written when it is zero or empty.
    pub fn has_presence(&self, field: &FieldDescriptor) -> bool {
        let is_message = field.kind().as_message().is_some();
        field.supports_presence() && (is_message || !self.implicit_fields.contains(field.full_name()))
    }

    /// True if the enum has no other numbers than those of its symbols.
    pub fn is_closed(&self, symbols: &EnumDescriptor) -> bool {
        self.closed_enums.contains(symbols.full_name())
    }

    pub fn lower(&mut self, file: &mut File) -> Result<()> {
        let none = Features::default();
        let is_known_edition = EDITIONS.iter().any(|(_, number)| *number == file.edition);
        let defaults = match std::mem::take(&mut file.syntax).as_str() {
            "" | "proto2" => {
                Features { enum_type: Features::CLOSED, repeated_field_encoding: Features::EXPANDED, ..none }
            }
            "proto3" => Features { field_presence: Features::IMPLICIT, ..none },
            "editions" if is_known_edition => none,
            "editions" => return Err("its edition is not supported".to_owned()),
            other => return Err(format!("the syntax {other:?} is unknown")),
        };
        let features = defaults.overridden_by(file.options.take().and_then(|options| options.features));
        file.edition = 0;
        file.messages.iter_mut().for_each(|message| self.message(message, &file.package, features));
        file.enums.iter_mut().for_each(|symbols| self.symbols(symbols, &file.package, features));
        Ok(())
    }

    fn symbols(&mut self, symbols: &mut Enum, scope: &str, of_file: Features) {
        let options = symbols.options.replace(EnumOptions { allow_alias: true, features: None });
        if of_file.overridden_by(options.and_then(|options| options.features)).enum_type == Features::CLOSED {
            self.closed_enums.insert(full_name(scope, &symbols.name));
        }
    }

    fn message(&mut self, message: &mut Message, scope: &str, of_file: Features) {
        let scope = full_name(scope, &message.name);
        let is_map_entry = message.is_map_entry();
        let map_entries = message.messages.iter().filter(|nested| nested.is_map_entry());
        let map_entries = BTreeSet::from_iter(map_entries.map(|entry| entry.name.as_str()));
        let own_prefix = format!(".{scope}.");
        for field in &mut message.fields {
            let own = field.options.as_mut().and_then(|options| options.features.take());
            let local_type = field.type_name.strip_prefix(&own_prefix).unwrap_or(&field.type_name);
            // A map is written in the same way under all features.
            if !is_map_entry && !map_entries.contains(local_type) {
                self.field(field, &scope, of_file.overridden_by(own));
            }
        }
        separate_json_names(&mut message.fields);
        message.messages.iter_mut().for_each(|nested| self.message(nested, &scope, of_file));
        message.enums.iter_mut().for_each(|symbols| self.symbols(symbols, &scope, of_file));
    }

    fn field(&mut self, field: &mut Field, scope: &str, features: Features) {
        // If the name turns out to be that of an enum, the library ignores this type.
        if features.message_encoding == Features::DELIMITED && !field.type_name.is_empty() {
            field.set_kind(Type::Group);
        }
        let is_explicit = field.proto3_optional || field.oneof_index.is_some();
        match (field.label(), features.field_presence) {
            (Label::Repeated, _) => {
                let is_packed = features.repeated_field_encoding != Features::EXPANDED;
                field.options.get_or_insert_default().packed.get_or_insert(is_packed);
            }
            (Label::Optional, Features::LEGACY_REQUIRED) => field.set_label(Label::Required),
            (Label::Optional, Features::IMPLICIT) if !is_explicit => {
                self.implicit_fields.insert(full_name(scope, &field.name));
            }
            _ => {}
        }
    }
}

fn full_name(scope: &str, name: &str) -> String {
    if scope.is_empty() { name.to_owned() } else { format!("{scope}.{name}") }
}

/// Records are shown with the names of the schema, so such a name always means its own field. A field keeps its JSON
/// name only if no other field has that name in either form.
fn separate_json_names(fields: &mut [Field]) {
    let mut names = BTreeSet::from_iter(fields.iter().map(|field| field.name.clone()));
    let mut ambiguous = BTreeSet::new();
    for field in fields.iter_mut() {
        let json_name = field.json_name.get_or_insert_with(|| camel_case(&field.name));
        if *json_name != field.name && !names.insert(json_name.clone()) {
            ambiguous.insert(json_name.clone());
        }
    }
    for field in fields {
        if field.json_name.as_ref().is_some_and(|name| ambiguous.contains(name)) {
            field.json_name = Some(field.name.clone());
        }
    }
}
