//! Checks JSON against a JSON Schema.

use crate::source::Reference;
use crate::{Result, Source, brief, json_input};
use bigdecimal::Zero;
use boon::{Compiler, Draft, ErrorKind, SchemaIndex, Schemas, UrlLoader, ValidationError};
use serde_json::{Number, Value};
use std::error::Error;

const ROOT_URL: &str = "schema:///";

/// Replaces the library's loader, which would read any file that a `$ref` names.
struct References(Vec<Reference>);

impl UrlLoader for References {
    /// The library has resolved the name of a reference against the `$id` of the schema.
    fn load(&self, url: &str) -> std::result::Result<Value, Box<dyn Error>> {
        let is_named = |reference: &&Reference| {
            let base = url.strip_suffix(reference.name.trim_start_matches(['.', '/']).trim_end_matches('#'));
            base.is_some_and(|base| base.is_empty() || base.ends_with('/'))
        };
        let reference = self.0.iter().filter(is_named).max_by_key(|reference| reference.name.len());
        Ok(serde_json::from_str(&reference.ok_or("it is not among the references of the schema")?.text)?)
    }
}

pub(crate) struct Validator {
    schemas: Schemas,
    root: SchemaIndex,
}

impl Validator {
    pub fn new(source: &Source) -> Result<Self> {
        let invalid = |error: String| format!("the JSON Schema is invalid: {error}");
        let mut compiler = Compiler::new();
        // This is the default of Confluent's serializers.
        compiler.set_default_draft(Draft::V7);
        compiler.use_loader(Box::new(References(source.references.clone())));
        let document = json_input::parse(&source.text).map_err(invalid)?;
        let mut schemas = Schemas::new();
        compiler.add_resource(ROOT_URL, document).map_err(brief).map_err(invalid)?;
        let root = compiler.compile(ROOT_URL, &mut schemas).map_err(brief).map_err(invalid)?;
        Ok(Self { schemas, root })
    }

    pub fn check(&self, json: &str) -> Result<()> {
        let value = json_input::parse(json)?;
        let Err(error) = self.schemas.validate(&value, self.root) else { return Ok(()) };
        if is_from_rounding(&error) {
            return Ok(());
        }
        Err(brief(error.causes.iter().find(|cause| !is_from_rounding(cause)).unwrap_or(&error).to_string()))
    }
}

/// The library divides floats, and so finds that 19.99 is no multiple of 0.01.
fn is_from_rounding(error: &ValidationError<'_, '_>) -> bool {
    match &error.kind {
        ErrorKind::MultipleOf { got, want } => {
            let exact = |number: &Number| json_input::decimal(&number.to_string()).ok();
            exact(got)
                .zip(exact(want))
                .is_some_and(|(number, step)| !step.is_zero() && (number % step).is_zero())
        }
        ErrorKind::AnyOf | ErrorKind::OneOf(None) => error.causes.iter().any(is_from_rounding),
        _ => !error.causes.is_empty() && error.causes.iter().all(is_from_rounding),
    }
}
