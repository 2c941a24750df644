//! Parses the text of a `.proto` file of any syntax or edition into its descriptor.
//!
//! It accepts what protoc accepts. It does not check what has no effect on records, such as services and most options.

use super::descriptor::{
    EDITIONS, Enum, EnumOptions, Field, FieldOptions, File, FileOptions, Label, Message, MessageOptions,
    Oneof, Symbol, Type,
};
use super::options::Options;
use super::tokens::Tokens;
use crate::Result;
use ottla_decode::protobuf::camel_case;

/// The limit of protoc.
const MAX_DEPTH: usize = 32;
const LABELS: [(&str, Label); 3] =
    [("optional", Label::Optional), ("required", Label::Required), ("repeated", Label::Repeated)];

pub(super) fn parse(text: &str) -> Result<File> {
    let mut parser = Parser { tokens: Tokens::new(text), needs_labels: true, depth: 0 };
    let mut file = File::default();
    parser.heading(&mut file)?;
    parser.declarations(&mut file)?;
    Ok(file)
}

/// The paths that a text imports, even if it is invalid. This builds no descriptors, so a broker may call it.
pub(crate) fn imports(text: &str) -> Vec<String> {
    let mut tokens = Tokens::new(text);
    let mut paths = Vec::new();
    while tokens.any(|token| token == "import") {
        _ = tokens.accept("public") || tokens.accept("weak");
        if tokens.quoted().is_some() {
            paths.extend(tokens.string());
        }
    }
    paths
}

struct Parser<'a> {
    tokens: Tokens<'a>,
    /// True in proto2.
    needs_labels: bool,
    depth: usize,
}

impl Parser<'_> {
    fn heading(&mut self, file: &mut File) -> Result<()> {
        let is_edition = self.tokens.accept("edition");
        if !is_edition && !self.tokens.accept("syntax") {
            return Ok(());
        }
        self.tokens.expect("=")?;
        file.syntax = self.tokens.string()?;
        if is_edition {
            let year = std::mem::replace(&mut file.syntax, "editions".to_owned());
            let known = EDITIONS.iter().find(|(name, _)| *name == year);
            file.edition = known.ok_or_else(|| format!("the edition {year:?} is not supported"))?.1;
        }
        self.needs_labels = file.syntax == "proto2";
        self.tokens.expect(";")
    }

    fn declarations(&mut self, file: &mut File) -> Result<()> {
        let mut options = Options::default();
        let mut types = Message::default();
        while !self.tokens.ahead(0).is_empty() {
            if self.tokens.accept("import") {
                self.import(file)?;
            } else if self.tokens.accept("package") {
                file.package = self.tokens.dotted_name()?;
                self.tokens.expect(";")?;
            } else if self.tokens.accept("service") {
                self.tokens.name()?;
                self.tokens.skip_one()?;
            } else if !self.declaration(&mut types, &mut options)? {
                return Err(self.tokens.expected("a declaration"));
            }
        }
        file.messages = types.messages;
        file.enums = types.enums;
        file.options = Some(FileOptions { features: options.features });
        Ok(())
    }

    fn import(&mut self, file: &mut File) -> Result<()> {
        let has_only_options = self.tokens.accept("option");
        if !has_only_options && !self.tokens.accept("weak") && self.tokens.accept("public") {
            file.public_imports.push(file.imports.len() as i32);
        }
        let path = self.tokens.string()?;
        if !has_only_options {
            file.imports.push(path);
        }
        self.tokens.expect(";")
    }

    /// Reads a statement that both a file and a message can have. Returns false if another kind follows.
    fn declaration(&mut self, parent: &mut Message, options: &mut Options) -> Result<bool> {
        // `local message = 1;` is a field of the type `local`.
        if matches!(self.tokens.ahead(0), "export" | "local")
            && matches!(self.tokens.ahead(1), "message" | "enum")
            && self.tokens.ahead(2) != "="
        {
            self.tokens.next();
        }
        if self.tokens.accept("message") {
            let name = self.tokens.name()?;
            parent.messages.push(self.message(name)?);
        } else if self.tokens.accept("enum") {
            parent.enums.push(self.symbols()?);
        } else if self.tokens.accept("extend") {
            self.extend(parent)?;
        } else if self.tokens.accept("option") {
            options.statement(&mut self.tokens)?;
        } else {
            return Ok(self.tokens.accept(";"));
        }
        Ok(true)
    }

    fn message(&mut self, name: &str) -> Result<Message> {
        self.depth += 1;
        if self.depth > MAX_DEPTH {
            return Err("its messages are nested too deeply".to_owned());
        }
        let mut message = Message { name: name.to_owned(), ..Message::default() };
        let mut options = Options::default();
        let mut map_entries = Vec::new();
        self.tokens.expect("{")?;
        while !self.tokens.accept("}") {
            if self.tokens.accept("oneof") {
                self.oneof(&mut message)?;
            } else if self.tokens.ahead(0) == "map" && self.tokens.ahead(1) == "<" {
                let (field, entry) = self.map()?;
                message.fields.push(field);
                map_entries.push(entry);
            } else if self.tokens.accept("reserved") || self.tokens.accept("extensions") {
                self.skip_ranges()?;
            } else if !self.declaration(&mut message, &mut options)? {
                let field = self.field(&mut message, None)?;
                message.fields.push(field);
            }
        }
        // Confluent's Java client numbers only the nested messages that a text declares.
        message.messages.extend(map_entries);
        message.options = options.is_map_entry.then_some(MessageOptions { map_entry: true });
        self.depth -= 1;
        Ok(message)
    }

    fn skip_ranges(&mut self) -> Result<()> {
        self.tokens.skip_until(&[";", "=", "{"])?;
        self.tokens.expect(";")
    }

    fn oneof(&mut self, message: &mut Message) -> Result<()> {
        let index = message.oneofs.len() as i32;
        message.oneofs.push(Oneof { name: self.tokens.name()?.to_owned() });
        self.tokens.expect("{")?;
        while !self.tokens.accept("}") {
            if self.tokens.accept("option") {
                Options::default().statement(&mut self.tokens)?;
            } else if !self.tokens.accept(";") {
                let field = self.field(message, Some(index))?;
                message.fields.push(field);
            }
        }
        Ok(())
    }

    /// Extensions are dropped, but a group among them declares a message.
    fn extend(&mut self, parent: &mut Message) -> Result<()> {
        self.tokens.dotted_name()?;
        self.tokens.expect("{")?;
        while !self.tokens.accept("}") {
            if !self.tokens.accept(";") {
                self.field(parent, None)?;
            }
        }
        Ok(())
    }

    /// Adds the message that a group declares to `parent`.
    fn field(&mut self, parent: &mut Message, oneof_index: Option<i32>) -> Result<Field> {
        let label = LABELS.into_iter().find_map(|(word, label)| self.tokens.accept(word).then_some(label));
        if label.is_none() && self.needs_labels && oneof_index.is_none() {
            return Err(self.tokens.expected("optional, required or repeated, as proto2 demands"));
        }
        let mut field = self.field_type()?;
        field.oneof_index = oneof_index;
        field.proto3_optional = label == Some(Label::Optional) && !self.needs_labels;
        field.set_label(label.unwrap_or(Label::Optional));
        self.name_and_number(&mut field)?;
        if field.kind() == Type::Group {
            parent.messages.push(self.message(&field.name)?);
            field.type_name.clone_from(&field.name);
            field.name.make_ascii_lowercase();
        } else {
            self.tokens.expect(";")?;
        }
        Ok(field)
    }

    /// A map is a list of entries, which are messages of their own.
    fn map(&mut self) -> Result<(Field, Message)> {
        let mut pair = Vec::new();
        self.tokens.expect("map")?;
        for (before, name, number) in [("<", "key", 1), (",", "value", 2)] {
            self.tokens.expect(before)?;
            pair.push(Field { name: name.to_owned(), number, ..self.field_type()? });
        }
        self.tokens.expect(">")?;
        let mut field = Field::default();
        self.name_and_number(&mut field)?;
        self.tokens.expect(";")?;
        field.set_label(Label::Repeated);
        field.type_name = camel_case(&format!("_{}_entry", field.name));
        let options = Some(MessageOptions { map_entry: true });
        let entry = Message { name: field.type_name.clone(), fields: pair, options, ..Message::default() };
        Ok((field, entry))
    }

    /// Returns a field that has only its type.
    fn field_type(&mut self) -> Result<Field> {
        let word = self.tokens.ahead(0);
        let kind = Type::from_str_name(&format!("TYPE_{}", word.to_ascii_uppercase()));
        let is_keyword = word == word.to_ascii_lowercase();
        match kind.filter(|kind| is_keyword && !matches!(kind, Type::Message | Type::Enum)) {
            Some(kind) => {
                self.tokens.next();
                Ok(Field { kind: Some(kind.into()), ..Field::default() })
            }
            None => Ok(Field { type_name: self.tokens.dotted_name()?, ..Field::default() }),
        }
    }

    fn name_and_number(&mut self, field: &mut Field) -> Result<()> {
        field.name = self.tokens.name()?.to_owned();
        self.tokens.expect("=")?;
        field.number = self.tokens.integer()?;
        let Options { features, packed, json_name, .. } = Options::of_list(&mut self.tokens)?;
        field.json_name = json_name;
        if features.is_some() || packed.is_some() {
            field.options = Some(FieldOptions { packed, features });
        }
        Ok(())
    }

    fn symbols(&mut self) -> Result<Enum> {
        let name = self.tokens.name()?.to_owned();
        let mut symbols = Vec::new();
        let mut options = Options::default();
        self.tokens.expect("{")?;
        while !self.tokens.accept("}") {
            if self.tokens.accept("option") {
                options.statement(&mut self.tokens)?;
            } else if self.tokens.accept("reserved") {
                self.skip_ranges()?;
            } else if !self.tokens.accept(";") {
                symbols.push(self.symbol()?);
            }
        }
        let options = Some(EnumOptions { features: options.features, ..EnumOptions::default() });
        Ok(Enum { name, symbols, options })
    }

    fn symbol(&mut self) -> Result<Symbol> {
        let name = self.tokens.name()?.to_owned();
        self.tokens.expect("=")?;
        let number = self.tokens.integer()?;
        Options::of_list(&mut self.tokens)?;
        self.tokens.expect(";")?;
        Ok(Symbol { name, number })
    }
}
