//! The parts of `descriptor.proto` that decide how records are written. Decoding a descriptor drops all others.
//!
//! The descriptors of `prost-types` lack editions.

pub(super) use prost_reflect::prost_types::field_descriptor_proto::{Label, Type};

/// The values of `google.protobuf.Edition`, which all have the same defaults for [`Features`].
pub(super) const EDITIONS: [(&str, i32); 3] = [("2023", 1000), ("2024", 1001), ("2026", 1002)];

#[derive(prost::Message)]
pub(super) struct File {
    #[prost(string, tag = "1")]
    pub name: String,
    #[prost(string, tag = "2")]
    pub package: String,
    #[prost(string, repeated, tag = "3")]
    pub imports: Vec<String>,
    #[prost(message, repeated, tag = "4")]
    pub messages: Vec<Message>,
    #[prost(message, repeated, tag = "5")]
    pub enums: Vec<Enum>,
    #[prost(message, optional, tag = "8")]
    pub options: Option<FileOptions>,
    /// Positions in `imports`.
    #[prost(int32, repeated, packed = "false", tag = "10")]
    pub public_imports: Vec<i32>,
    /// Empty means proto2.
    #[prost(string, tag = "12")]
    pub syntax: String,
    #[prost(int32, tag = "14")]
    pub edition: i32,
}

#[derive(prost::Message)]
pub(super) struct Message {
    #[prost(string, tag = "1")]
    pub name: String,
    #[prost(message, repeated, tag = "2")]
    pub fields: Vec<Field>,
    #[prost(message, repeated, tag = "3")]
    pub messages: Vec<Message>,
    #[prost(message, repeated, tag = "4")]
    pub enums: Vec<Enum>,
    #[prost(message, optional, tag = "7")]
    pub options: Option<MessageOptions>,
    #[prost(message, repeated, tag = "8")]
    pub oneofs: Vec<Oneof>,
}

impl Message {
    pub fn is_map_entry(&self) -> bool {
        self.options.as_ref().is_some_and(|options| options.map_entry)
    }
}

#[derive(prost::Message)]
pub(super) struct Field {
    #[prost(string, tag = "1")]
    pub name: String,
    #[prost(int32, tag = "3")]
    pub number: i32,
    #[prost(enumeration = "Label", optional, tag = "4")]
    pub label: Option<i32>,
    /// May be missing if there is a `type_name`.
    #[prost(enumeration = "Type", optional, tag = "5")]
    pub kind: Option<i32>,
    #[prost(string, tag = "6")]
    pub type_name: String,
    #[prost(message, optional, tag = "8")]
    pub options: Option<FieldOptions>,
    #[prost(int32, optional, tag = "9")]
    pub oneof_index: Option<i32>,
    #[prost(string, optional, tag = "10")]
    pub json_name: Option<String>,
    #[prost(bool, tag = "17")]
    pub proto3_optional: bool,
}

#[derive(prost::Message)]
pub(super) struct Oneof {
    #[prost(string, tag = "1")]
    pub name: String,
}

#[derive(prost::Message)]
pub(super) struct Enum {
    #[prost(string, tag = "1")]
    pub name: String,
    #[prost(message, repeated, tag = "2")]
    pub symbols: Vec<Symbol>,
    #[prost(message, optional, tag = "3")]
    pub options: Option<EnumOptions>,
}

#[derive(prost::Message)]
pub(super) struct Symbol {
    #[prost(string, tag = "1")]
    pub name: String,
    #[prost(int32, tag = "2")]
    pub number: i32,
}

#[derive(prost::Message)]
pub(super) struct FileOptions {
    #[prost(message, optional, tag = "50")]
    pub features: Option<Features>,
}

#[derive(prost::Message)]
pub(super) struct MessageOptions {
    #[prost(bool, tag = "7")]
    pub map_entry: bool,
}

#[derive(prost::Message)]
pub(super) struct FieldOptions {
    #[prost(bool, optional, tag = "2")]
    pub packed: Option<bool>,
    #[prost(message, optional, tag = "21")]
    pub features: Option<Features>,
}

#[derive(prost::Message)]
pub(super) struct EnumOptions {
    #[prost(bool, tag = "2")]
    pub allow_alias: bool,
    #[prost(message, optional, tag = "7")]
    pub features: Option<Features>,
}

/// Each is set for a file, or for one field or enum. Messages cannot set them.
#[derive(Clone, Copy, prost::Message)]
pub(super) struct Features {
    #[prost(int32, optional, tag = "1")]
    pub field_presence: Option<i32>,
    #[prost(int32, optional, tag = "2")]
    pub enum_type: Option<i32>,
    #[prost(int32, optional, tag = "3")]
    pub repeated_field_encoding: Option<i32>,
    #[prost(int32, optional, tag = "5")]
    pub message_encoding: Option<i32>,
}

impl Features {
    pub const IMPLICIT: Option<i32> = Some(2);
    pub const LEGACY_REQUIRED: Option<i32> = Some(3);
    pub const CLOSED: Option<i32> = Some(2);
    pub const EXPANDED: Option<i32> = Some(2);
    pub const DELIMITED: Option<i32> = Some(2);

    /// A feature by its name, and the names of its values, which count from 1.
    pub fn named(&mut self, name: &str) -> Option<(&mut Option<i32>, &'static [&'static str])> {
        Some(match name {
            "field_presence" => (&mut self.field_presence, &["EXPLICIT", "IMPLICIT", "LEGACY_REQUIRED"]),
            "enum_type" => (&mut self.enum_type, &["OPEN", "CLOSED"]),
            "repeated_field_encoding" => (&mut self.repeated_field_encoding, &["PACKED", "EXPANDED"]),
            "message_encoding" => (&mut self.message_encoding, &["LENGTH_PREFIXED", "DELIMITED"]),
            _ => return None,
        })
    }

    pub fn overridden_by(self, own: Option<Self>) -> Self {
        let own = own.unwrap_or_default();
        Self {
            field_presence: own.field_presence.or(self.field_presence),
            enum_type: own.enum_type.or(self.enum_type),
            repeated_field_encoding: own.repeated_field_encoding.or(self.repeated_field_encoding),
            message_encoding: own.message_encoding.or(self.message_encoding),
        }
    }
}
