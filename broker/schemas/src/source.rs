//! The text of a schema, with the schemas to which it refers.

use crate::{Result, avro, protobuf};
use ottla_decode::Schema;
use serde::{Deserialize, Serialize};

/// The size of a schema together with its references.
pub(crate) const MAX_SOURCE_BYTES: usize = 1 << 20;
pub(crate) const MAX_REFERENCES: usize = 200;
pub(crate) const TOO_LARGE: &str = "the schema and its references exceed 1 MiB or 200 files";
const MAX_COMPILED_BYTES: usize = 1 << 20;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "UPPERCASE")]
pub(crate) enum Language {
    Avro,
    Protobuf,
    Json,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Source {
    pub(crate) language: Language,
    pub(crate) text: String,
    /// In Avro, each comes after those that it needs.
    pub(crate) references: Vec<Reference>,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Reference {
    /// The name of a type, the path of an import, or the value of a `$ref`.
    pub name: String,
    pub text: String,
}

impl Source {
    pub(crate) fn reference(&self, name: &str) -> Option<&str> {
        self.references
            .iter()
            .find(|reference| reference.name == name)
            .map(|reference| reference.text.as_str())
    }

    pub(crate) fn add(&mut self, reference: Reference) -> Result<()> {
        self.references.push(reference);
        let bytes: usize = self.references.iter().map(|it| it.name.len() + it.text.len()).sum();
        let fits = self.text.len() + bytes <= MAX_SOURCE_BYTES && self.references.len() <= MAX_REFERENCES;
        if fits { Ok(()) } else { Err(TOO_LARGE.to_owned()) }
    }

    /// Runs the libraries in this process.
    pub(crate) fn compile(&self) -> Result<Schema> {
        let schema = match self.language {
            Language::Avro => Schema::Avro(avro::compile(self)?),
            Language::Protobuf => Schema::Protobuf(protobuf::layout(&protobuf::parse(self)?)?),
            Language::Json => Schema::Json,
        };
        if schema.bytes() > MAX_COMPILED_BYTES {
            return Err("the schema has too many fields".to_owned());
        }
        Ok(schema)
    }
}
