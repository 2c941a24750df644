//! Compiles an Avro schema into its layout.

mod encode;
mod neighbors;

pub(crate) use encode::encode;
pub(crate) use neighbors::with_types_beside;

use crate::{Result, Source, brief, json_input};
use apache_avro::schema::{FixedSchema, InnerDecimalSchema, RecordSchema, Schema, UuidSchema};
use apache_avro::{AvroResult, validator};
use ottla_decode::avro::{Clock, Layout, Meaning, Member, Node, Unit};
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// The attribute under which the library does not check a default.
const UNCHECKED_DEFAULT: &str = "ottla.default";

/// Registries hold schemas with names that the specification forbids, such as a namespace with a hyphen.
struct AnyName;

impl validator::SchemaNameValidator for AnyName {
    fn validate(&self, full_name: &str) -> AvroResult<usize> {
        Ok(full_name.rfind('.').map_or(0, |dot| dot + 1))
    }
}

impl validator::SchemaNamespaceValidator for AnyName {
    fn validate(&self, _: &str) -> AvroResult<()> {
        Ok(())
    }
}

impl validator::RecordFieldNameValidator for AnyName {
    fn validate(&self, _: &str) -> AvroResult<()> {
        Ok(())
    }
}

impl validator::EnumSymbolNameValidator for AnyName {
    fn validate(&self, _: &str) -> AvroResult<()> {
        Ok(())
    }
}

pub(crate) fn compile(source: &Source) -> Result<Layout> {
    let compiled = parse(source).and_then(|all| {
        let mut compiler = Compiler::default();
        let root = compiler.fields(&all)?.pop().ok_or("it is empty")?.node;
        Ok(Layout { nodes: compiler.nodes, root })
    });
    compiled.map_err(|error| format!("the Avro schema is invalid: {error}"))
}

/// The references and then the schema become the fields of one record, in which each sees all types before it.
fn parse(source: &Source) -> Result<RecordSchema> {
    // These fail only if they are set already.
    _ = validator::set_schema_name_validator(Box::new(AnyName));
    _ = validator::set_schema_namespace_validator(Box::new(AnyName));
    _ = validator::set_record_field_name_validator(Box::new(AnyName));
    _ = validator::set_enum_symbol_name_validator(Box::new(AnyName));
    let mut fields = Vec::new();
    for text in source.references.iter().map(|reference| &reference.text).chain([&source.text]) {
        let mut schema = json_input::parse(&without_comments(text))?;
        relax(&mut schema);
        fields.push(Value::from_iter([("name", format!("f{}", fields.len()).into()), ("type", schema)]));
    }
    let all =
        Value::from_iter([("type", json!("record")), ("name", json!("__all")), ("fields", fields.into())]);
    match Schema::parse(all).map_err(brief)? {
        Schema::Record(record) => Ok(record),
        _ => Err("it is not a schema".to_owned()),
    }
}

/// Avro's Java library accepts comments, so files often begin with a licence. The lines keep their numbers.
fn without_comments(text: &str) -> String {
    let mut json = String::new();
    let mut is_in_string = false;
    let mut letters = text.chars();
    while let Some(letter) = letters.next() {
        let rest = letters.as_str();
        let comment = match (is_in_string, letter, rest.chars().next()) {
            (false, '/', Some('/')) => rest.split_at_checked(rest.find('\n').unwrap_or(rest.len())),
            (false, '/', Some('*')) => rest.split_once("*/"),
            _ => None,
        };
        if let Some((comment, after)) = comment {
            json.extend(comment.matches('\n'));
            letters = after.chars();
            continue;
        }
        json.push(letter);
        is_in_string ^= letter == '"';
        if letter == '\\' {
            json.extend(letters.next());
        }
    }
    json
}

/// Hides what the library would refuse, although it does not change how records are written. Wrong defaults are common.
fn relax(schema: &mut Value) {
    match schema {
        Value::Array(items) => items.iter_mut().for_each(relax),
        Value::Object(attributes) => {
            if attributes.contains_key("fields") && attributes.get("type").is_some_and(|name| name == "error")
            {
                attributes.insert("type".to_owned(), "record".into());
            }
            attributes.remove("doc");
            attributes.remove("aliases");
            if let Some(default) = attributes.remove("default") {
                attributes.insert(UNCHECKED_DEFAULT.to_owned(), default);
            }
            for name in ["type", "fields", "items", "values"] {
                attributes.get_mut(name).into_iter().for_each(relax);
            }
        }
        _ => {}
    }
}

#[derive(Default)]
struct Compiler {
    nodes: Vec<Node>,
    named: BTreeMap<String, usize>,
}

impl Compiler {
    /// Returns the position of the schema's node.
    fn add(&mut self, schema: &Schema) -> Result<usize> {
        if let Schema::Ref { name } = schema {
            return self
                .named
                .get(&name.fullname(None))
                .copied()
                .ok_or_else(|| format!("{name} is not defined"));
        }
        // The position is taken first, because a record may refer to itself.
        let position = self.nodes.len();
        self.nodes.push(Node::Null);
        self.named.extend(schema.name().map(|name| (name.fullname(None), position)));
        let node = self.node(schema)?;
        self.nodes.splice(position..=position, [node]);
        Ok(position)
    }

    fn node(&mut self, schema: &Schema) -> Result<Node> {
        let bytes =
            |fixed: Option<&FixedSchema>, meaning| Node::Bytes { size: fixed.map(|it| it.size), meaning };
        Ok(match schema {
            Schema::Null => Node::Null,
            Schema::Boolean => Node::Boolean,
            Schema::Int => Node::Int,
            Schema::Long => Node::Long,
            Schema::Float => Node::Float,
            Schema::Double => Node::Double,
            Schema::String => Node::String,
            Schema::Uuid(UuidSchema::String) => bytes(None, Meaning::UuidText),
            Schema::Bytes | Schema::Uuid(UuidSchema::Bytes) => bytes(None, Meaning::Raw),
            Schema::Fixed(fixed) | Schema::Duration(fixed) => bytes(Some(fixed), Meaning::Raw),
            Schema::Uuid(UuidSchema::Fixed(fixed)) => bytes(Some(fixed), Meaning::Uuid),
            Schema::BigDecimal => bytes(None, Meaning::BigDecimal),
            Schema::Decimal(decimal) => {
                let scale = decimal.scale.try_into().map_err(brief)?;
                let meaning = Meaning::Decimal { precision: decimal.precision.get() as u64, scale };
                match &decimal.inner {
                    InnerDecimalSchema::Bytes => bytes(None, meaning),
                    InnerDecimalSchema::Fixed(fixed) => bytes(Some(fixed), meaning),
                }
            }
            Schema::Date => Node::Time(Clock::Date, Unit::Days),
            Schema::TimeMillis => Node::Time(Clock::TimeOfDay, Unit::Millis),
            Schema::TimeMicros => Node::Time(Clock::TimeOfDay, Unit::Micros),
            Schema::TimestampMillis => Node::Time(Clock::Utc, Unit::Millis),
            Schema::TimestampMicros => Node::Time(Clock::Utc, Unit::Micros),
            Schema::TimestampNanos => Node::Time(Clock::Utc, Unit::Nanos),
            Schema::LocalTimestampMillis => Node::Time(Clock::Local, Unit::Millis),
            Schema::LocalTimestampMicros => Node::Time(Clock::Local, Unit::Micros),
            Schema::LocalTimestampNanos => Node::Time(Clock::Local, Unit::Nanos),
            Schema::Enum(symbols) => Node::Enum(symbols.symbols.clone()),
            Schema::Array(array) => Node::Array(self.add(&array.items)?),
            Schema::Map(map) => Node::Map(self.add(&map.types)?),
            Schema::Union(union) => self.union(union.variants())?,
            Schema::Record(record) => Node::Record(self.fields(record)?),
            Schema::Ref { name } => return Err(format!("{name} is not defined")),
        })
    }

    fn union(&mut self, variants: &[Schema]) -> Result<Node> {
        let branch =
            |schema| Ok(Member { name: branch_name(schema), node: self.add(schema)?, default: None });
        let branches: Vec<Member> = variants.iter().map(branch).collect::<Result<_>>()?;
        let is_tagged = branches.iter().filter(|branch| branch.name != "null").count() > 1;
        Ok(Node::Union { branches, is_tagged })
    }

    fn fields(&mut self, record: &RecordSchema) -> Result<Vec<Member>> {
        let fields = record.fields.iter().map(|field| {
            let default = field.custom_attributes.get(UNCHECKED_DEFAULT).map(Value::to_string);
            Ok(Member { name: field.name.clone(), node: self.add(&field.schema)?, default })
        });
        fields.collect()
    }
}

/// The name by which Avro's own JSON encoding tells the branches of a union apart.
fn branch_name(schema: &Schema) -> String {
    if let Some(name) = schema.name() {
        return name.fullname(None);
    }
    let name = match schema {
        Schema::Null => "null",
        Schema::Boolean => "boolean",
        Schema::Int | Schema::Date | Schema::TimeMillis => "int",
        Schema::Float => "float",
        Schema::Double => "double",
        Schema::String | Schema::Uuid(UuidSchema::String) => "string",
        Schema::Bytes | Schema::Decimal(_) | Schema::BigDecimal | Schema::Uuid(_) => "bytes",
        Schema::Array(_) => "array",
        Schema::Map(_) => "map",
        _ => "long",
    };
    name.to_owned()
}
