//! Parses the options that change how records are written, and skips all others.

use super::descriptor::Features;
use super::tokens::Tokens;
use crate::Result;

/// The options of any one declaration.
#[derive(Default)]
pub(super) struct Options {
    pub features: Option<Features>,
    pub packed: Option<bool>,
    pub json_name: Option<String>,
    pub is_map_entry: bool,
}

impl Options {
    /// Reads what follows the keyword `option`.
    pub fn statement(&mut self, tokens: &mut Tokens<'_>) -> Result<()> {
        self.assignment(tokens)?;
        tokens.expect(";")
    }

    /// Reads a list in square brackets, if one follows.
    pub fn of_list(tokens: &mut Tokens<'_>) -> Result<Self> {
        let mut options = Self::default();
        if tokens.accept("[") {
            options.assignment(tokens)?;
            while tokens.accept(",") {
                options.assignment(tokens)?;
            }
            tokens.expect("]")?;
        }
        Ok(options)
    }

    fn assignment(&mut self, tokens: &mut Tokens<'_>) -> Result<()> {
        let mut name = *tokens;
        tokens.skip_until(&["=", ";"])?;
        tokens.expect("=")?;
        match (name.next().unwrap_or_default(), name.next().unwrap_or_default()) {
            ("packed", "=") => self.packed = Some(boolean(tokens)?),
            ("map_entry", "=") => self.is_map_entry = boolean(tokens)?,
            ("json_name", "=") => self.json_name = Some(tokens.string()?),
            ("features", "=") => self.feature_set(tokens)?,
            ("features", ".") if self.feature(name.ahead(0), tokens)? => {}
            _ => skip_value(tokens)?,
        }
        Ok(())
    }

    /// Reads `{ field_presence: IMPLICIT }`.
    fn feature_set(&mut self, tokens: &mut Tokens<'_>) -> Result<()> {
        tokens.expect("{")?;
        while !tokens.accept("}") {
            let name = tokens.ahead(0);
            tokens.skip_one()?;
            if tokens.accept(":") {
                self.feature(name, tokens)?;
            }
        }
        Ok(())
    }

    /// Reads the value and returns true, unless the feature makes no difference to records.
    fn feature(&mut self, name: &str, tokens: &mut Tokens<'_>) -> Result<bool> {
        let Some((feature, values)) = self.features.get_or_insert_default().named(name) else {
            return Ok(false);
        };
        let mut numbered = (1_i32..).zip(values);
        let found =
            numbered.find(|(number, value)| tokens.accept(value) || tokens.accept(&number.to_string()));
        let (number, _) = found.ok_or_else(|| tokens.expected(&values.join(" or ")))?;
        *feature = Some(number);
        Ok(true)
    }
}

fn boolean(tokens: &mut Tokens<'_>) -> Result<bool> {
    let value = tokens.ahead(0).parse().map_err(|_| tokens.expected("true or false"))?;
    tokens.next();
    Ok(value)
}

/// A missing semicolon must not hide the field that follows, so a second `=` ends the value.
fn skip_value(tokens: &mut Tokens<'_>) -> Result<()> {
    tokens.skip_until(&[";", ",", "]", "=", "{"])?;
    if tokens.ahead(0) == "{" { tokens.skip_one() } else { Ok(()) }
}
