//! Completes the schema of an `.avsc` file with types from the other `.avsc` files in its directory.
//!
//! Each file is taken apart into flat definitions, in which every named type is only a full name. The result has each
//! definition at its first use, so the files may use each other in any order, and in cycles.

use super::without_comments;
use crate::files::read_text;
use crate::source::{MAX_SOURCE_BYTES, TOO_LARGE};
use crate::{Result, brief, json_input};
use serde_json::Value;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::rc::Rc;

const PRIMITIVES: [&str; 8] = ["null", "boolean", "int", "long", "float", "double", "bytes", "string"];
/// Bounds the recursion, which runs in a broker. The parser of the result allows no more.
const MAX_DEPTH: usize = 128;

/// Returns a text that needs no other file as it is, and leaves its mistakes to the compiler.
pub(crate) fn with_types_beside(path: &Path, text: String) -> Result<String> {
    let Some(main) = File::parse(path, &text).ok().filter(File::lacks_types) else { return Ok(text) };
    let main = Rc::new(main);
    let mut linker = Linker { main: main.clone(), parsed: BTreeMap::new(), used: BTreeMap::new() };
    let mut schema = main.root.clone();
    linker.expand(&mut schema, &main, 0)?;
    Some(schema.to_string()).filter(|text| text.len() <= MAX_SOURCE_BYTES).ok_or_else(|| TOO_LARGE.to_owned())
}

/// The places within a schema at which other schemas stand.
fn children(schema: &mut Value) -> Vec<&mut Value> {
    let key = match schema.get("type").and_then(Value::as_str) {
        Some("record" | "error") => "fields",
        Some("array") => "items",
        Some("map") => "values",
        Some("enum" | "fixed") => return Vec::new(),
        _ => "type",
    };
    match schema {
        Value::Array(branches) => branches.iter_mut().collect(),
        Value::Object(attributes) => match (key, attributes.get_mut(key)) {
            ("fields", Some(Value::Array(fields))) => {
                fields.iter_mut().filter_map(|field| field.get_mut("type")).collect()
            }
            (_, child) => Vec::from_iter(child),
        },
        _ => Vec::new(),
    }
}

/// A full name always has a dot, which is first if there is no namespace.
fn full_name(name: &str, namespace: &str) -> String {
    if name.contains('.') { name.to_owned() } else { format!("{namespace}.{name}") }
}

fn defined_name(schema: &Value, namespace: &str) -> Option<String> {
    let kind = schema.get("type")?.as_str()?;
    let name =
        schema.get("name")?.as_str().filter(|_| matches!(kind, "record" | "error" | "enum" | "fixed"))?;
    Some(full_name(name, schema.get("namespace").and_then(Value::as_str).unwrap_or(namespace)))
}

struct File {
    path: PathBuf,
    root: Value,
    definitions: BTreeMap<String, Value>,
    used_names: Vec<String>,
}

impl File {
    fn parse(path: &Path, text: &str) -> Result<Self> {
        let mut root = json_input::parse(&without_comments(text))?;
        let (definitions, used_names) = Default::default();
        let mut file = Self { path: path.to_owned(), root: Value::Null, definitions, used_names };
        file.flatten(&mut root, "")?;
        Ok(Self { root, ..file })
    }

    fn flatten(&mut self, schema: &mut Value, namespace: &str) -> Result<()> {
        if let Value::String(name) = schema
            && !PRIMITIVES.contains(&name.as_str())
        {
            *name = full_name(name, namespace);
            self.used_names.push(name.clone());
        }
        let name = defined_name(schema, namespace);
        let namespace =
            name.as_ref().and_then(|name| name.rsplit_once('.')).map_or(namespace, |(own, _)| own);
        children(schema).into_iter().try_for_each(|child| self.flatten(child, namespace))?;
        let (Some(name), Value::Object(attributes)) = (name, &mut *schema) else { return Ok(()) };
        attributes.insert("name".to_owned(), name.as_str().into());
        attributes.remove("namespace");
        attributes.remove("doc");
        let fields = attributes.get_mut("fields").and_then(Value::as_array_mut).into_iter().flatten();
        fields.filter_map(Value::as_object_mut).for_each(|field| _ = field.remove("doc"));
        let definition = std::mem::replace(schema, name.as_str().into());
        match self.definitions.insert(name.clone(), definition) {
            Some(_) => Err(format!("it defines {} twice", name.trim_start_matches('.'))),
            None => Ok(()),
        }
    }

    fn lacks_types(&self) -> bool {
        self.used_names.iter().any(|name| !self.definitions.contains_key(name))
    }

    /// True if the type is the whole file, or an element of its list.
    fn is_home_of(&self, name: &str) -> bool {
        self.root == name || self.root.as_array().is_some_and(|all| all.iter().any(|root| root == name))
    }

    fn check_agreement(&self, other: &Self, name: &str) -> Result<()> {
        if self.definitions.get(name) == other.definitions.get(name) {
            return Ok(());
        }
        let [first, second] = [self, other].map(|file| file.path.file_name().unwrap_or_default().display());
        Err(format!("{first} and {second} define {} differently", name.trim_start_matches('.')))
    }
}

struct Linker {
    main: Rc<File>,
    parsed: BTreeMap<PathBuf, Rc<File>>,
    /// The types that the result has so far, each with its file.
    used: BTreeMap<String, Rc<File>>,
}

impl Linker {
    fn expand(&mut self, schema: &mut Value, file: &Rc<File>, depth: usize) -> Result<()> {
        if depth > MAX_DEPTH {
            return Err("its types are nested too deeply".to_owned());
        }
        let mut home = file.clone();
        if let Some(name) = schema.as_str().filter(|name| !PRIMITIVES.contains(name)).map(str::to_owned) {
            let owner =
                [file, &self.main].into_iter().find(|file| file.definitions.contains_key(&name)).cloned();
            if let Some(earlier) = self.used.get(&name) {
                return owner.map_or(Ok(()), |owner| earlier.check_agreement(&owner, &name));
            }
            home = owner.map_or_else(|| self.find(&name), Ok)?;
            *schema = home.definitions.get(&name).cloned().unwrap_or_default();
            self.used.insert(name, home.clone());
        }
        children(schema).into_iter().try_for_each(|child| self.expand(child, &home, depth + 1))
    }

    /// A file of the type's own takes precedence over those that have a copy within another type.
    fn find(&mut self, name: &str) -> Result<Rc<File>> {
        let mut candidates = self.files_that_mention(name.rsplit('.').next().unwrap_or(name))?;
        candidates.retain(|file| file.definitions.contains_key(name));
        if candidates.iter().any(|file| file.is_home_of(name)) {
            candidates.retain(|file| file.is_home_of(name));
        }
        let Some((first, others)) = candidates.split_first() else {
            let name = name.trim_start_matches('.');
            return Err(brief(format!(
                "the Avro schema is invalid: no .avsc file in its directory defines {name}"
            )));
        };
        others.iter().try_for_each(|other| first.check_agreement(other, name))?;
        Ok(first.clone())
    }

    fn files_that_mention(&mut self, name: &str) -> Result<Vec<Rc<File>>> {
        let mentions = [format!("\"{name}\""), format!(".{name}\"")];
        let mut files = Vec::new();
        for path in
            neighbors(&self.main.path).map_err(|error| format!("cannot list its directory: {error}"))?
        {
            if !self.parsed.contains_key(&path) {
                let unreadable = |error: String| format!("cannot read {}: {error}", path.display());
                let text = read_text(&path).map_err(brief).map_err(unreadable)?;
                if mentions.iter().any(|mention| text.contains(mention)) {
                    let file = File::parse(&path, &text).map_err(unreadable)?;
                    self.parsed.insert(path.clone(), Rc::new(file));
                }
            }
            files.extend(self.parsed.get(&path).cloned());
        }
        Ok(files)
    }
}

/// Leaves out hidden files, such as the `._NAME` that macOS adds to archives.
fn neighbors(main: &Path) -> std::io::Result<Vec<PathBuf>> {
    let mut paths = Vec::new();
    for entry in std::fs::read_dir(main.parent().unwrap_or(main))? {
        let entry = entry?;
        let path = entry.path();
        let is_hidden = entry.file_name().as_encoded_bytes().starts_with(b".");
        if path != main
            && !is_hidden
            && path.extension().is_some_and(|suffix| suffix.eq_ignore_ascii_case("avsc"))
            && path.is_file()
        {
            paths.push(path);
        }
    }
    paths.sort();
    Ok(paths)
}
