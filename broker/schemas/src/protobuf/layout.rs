//! Flattens the descriptors of a Protobuf schema into its layout.

use super::Parsed;
use super::lower::Rules;
use crate::Result;
use ottla_decode::protobuf::{Count, Field, Kind, Layout, Message, WellKnown};
use prost_reflect::{EnumDescriptor, FieldDescriptor, MessageDescriptor};

/// All types of a schema, sorted by name.
struct Types<'a> {
    rules: &'a Rules,
    messages: Vec<MessageDescriptor>,
    enums: Vec<EnumDescriptor>,
}

pub(crate) fn layout(Parsed { file, rules }: &Parsed) -> Result<Layout> {
    let pool = file.parent_pool();
    let mut types =
        Types { rules, messages: pool.all_messages().collect(), enums: pool.all_enums().collect() };
    types.messages.sort_by(|left, right| left.full_name().cmp(right.full_name()));
    types.enums.sort_by(|left, right| left.full_name().cmp(right.full_name()));
    Ok(Layout {
        messages: types.messages.iter().map(|message| types.message(message)).collect::<Result<_>>()?,
        enums: types.enums.iter().map(symbols).collect(),
        top_level: file.messages().map(|message| types.position(&message)).collect::<Result<_>>()?,
    })
}

/// Of several names for one number, the first in the schema stays first.
fn symbols(descriptor: &EnumDescriptor) -> Vec<(i32, String)> {
    let declared = descriptor.enum_descriptor_proto().value.iter();
    let mut symbols = Vec::from_iter(declared.map(|symbol| (symbol.number(), symbol.name().to_owned())));
    symbols.sort_by_key(|(number, _)| *number);
    symbols
}

fn position_in<T>(sorted: &[T], wanted: &T, name: fn(&T) -> &str) -> Result<usize> {
    sorted.binary_search_by_key(&name(wanted), name).map_err(|_| format!("{} is not defined", name(wanted)))
}

impl Types<'_> {
    fn position(&self, message: &MessageDescriptor) -> Result<usize> {
        position_in(&self.messages, message, MessageDescriptor::full_name)
    }

    fn message(&self, message: &MessageDescriptor) -> Result<Message> {
        let mut fields: Vec<Field> =
            message.fields().map(|field| self.field(&field)).collect::<Result<_>>()?;
        fields.sort_by_key(|field| field.number);
        Ok(Message {
            name: message.full_name().to_owned(),
            fields,
            nested: message.child_messages().map(|child| self.position(&child)).collect::<Result<_>>()?,
            is_map_entry: message.is_map_entry(),
            well_known: WellKnown::of(message.full_name()),
        })
    }

    fn field(&self, field: &FieldDescriptor) -> Result<Field> {
        let declared = field.field_descriptor_proto();
        let count = match declared.oneof_index {
            Some(index) if !declared.proto3_optional() => Count::OneOf(index),
            _ if field.is_map() => Count::Map,
            _ if field.is_list() => Count::List,
            _ if self.rules.has_presence(field) => Count::Optional,
            _ => Count::One,
        };
        Ok(Field { name: field.name().to_owned(), number: field.number(), kind: self.kind(field)?, count })
    }

    fn kind(&self, field: &FieldDescriptor) -> Result<Kind> {
        use prost_reflect::Kind as Declared;
        Ok(match field.kind() {
            Declared::Double => Kind::Double,
            Declared::Float => Kind::Float,
            Declared::Int32 => Kind::Int32,
            Declared::Int64 => Kind::Int64,
            Declared::Uint32 => Kind::Uint32,
            Declared::Uint64 => Kind::Uint64,
            Declared::Sint32 => Kind::Sint32,
            Declared::Sint64 => Kind::Sint64,
            Declared::Fixed32 => Kind::Fixed32,
            Declared::Fixed64 => Kind::Fixed64,
            Declared::Sfixed32 => Kind::Sfixed32,
            Declared::Sfixed64 => Kind::Sfixed64,
            Declared::Bool => Kind::Bool,
            Declared::String => Kind::String,
            Declared::Bytes => Kind::Bytes,
            Declared::Message(message) => Kind::Message(self.position(&message)?),
            Declared::Enum(symbols) => {
                Kind::Enum(position_in(&self.enums, &symbols, EnumDescriptor::full_name)?)
            }
        })
    }
}
