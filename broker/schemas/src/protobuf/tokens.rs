//! Splits the text of a `.proto` file into words, quoted strings and single symbols.

use crate::Result;

/// A position in a text. A copy looks ahead.
#[derive(Clone, Copy)]
pub(super) struct Tokens<'a> {
    text: &'a str,
    /// Begins with the next token.
    rest: &'a str,
}

const fn is_in_word(letter: char) -> bool {
    letter.is_ascii_alphanumeric() || letter == '_'
}

/// A comment without an end stays, and is then an unexpected token.
fn without_leading_comments(mut text: &str) -> &str {
    loop {
        text = text.trim_start();
        if text.starts_with("//") {
            text = text.split_once('\n').map_or("", |(_, rest)| rest);
        } else if let Some((_, rest)) = text.strip_prefix("/*").and_then(|comment| comment.split_once("*/")) {
            text = rest;
        } else {
            return text;
        }
    }
}

/// The length of a string with its quotes, or `None` if its line ends first.
fn quoted_length(text: &str, quote: char) -> Option<usize> {
    let mut letters = text.char_indices().skip(1);
    loop {
        match letters.next()? {
            (_, '\n') => return None,
            (_, '\\') => _ = letters.next(),
            (position, letter) if letter == quote => return Some(position + 1),
            _ => {}
        }
    }
}

/// Resolves the escapes that can stand for a letter of a name or a path.
fn unescape(mut rest: &str) -> String {
    let mut text = String::new();
    while let Some((plain, escape)) = rest.split_once('\\') {
        text.push_str(plain);
        let (radix, max_digits, digits) = match escape.split_at_checked(1) {
            Some(("x" | "X", digits)) => (16, 2, digits),
            Some(("u", digits)) => (16, 4, digits),
            _ => (8, 3, escape),
        };
        let length = digits.chars().take(max_digits).take_while(|digit| digit.is_digit(radix)).count();
        let (code, after) = digits.split_at(length);
        let mut literal = escape.chars();
        match u32::from_str_radix(code, radix) {
            Ok(code) => text.extend(char::from_u32(code)),
            Err(_) => text.extend(literal.next()),
        }
        rest = if code.is_empty() { literal.as_str() } else { after };
    }
    text + rest
}

impl<'a> Iterator for Tokens<'a> {
    type Item = &'a str;

    fn next(&mut self) -> Option<&'a str> {
        let length = match self.rest.chars().next()? {
            quote @ ('"' | '\'') => quoted_length(self.rest, quote).unwrap_or(1),
            first if is_in_word(first) => self.rest.find(|next| !is_in_word(next)).unwrap_or(self.rest.len()),
            symbol => symbol.len_utf8(),
        };
        let (token, rest) = self.rest.split_at(length);
        self.rest = without_leading_comments(rest);
        Some(token)
    }
}

impl<'a> Tokens<'a> {
    pub fn new(text: &'a str) -> Self {
        Self { text, rest: without_leading_comments(text.trim_start_matches('\u{feff}')) }
    }

    /// The token after `skipped` others. It is empty at the end of the text.
    pub fn ahead(mut self, skipped: usize) -> &'a str {
        self.nth(skipped).unwrap_or_default()
    }

    /// Consumes the next token if it is this one.
    pub fn accept(&mut self, token: &str) -> bool {
        self.ahead(0) == token && self.next().is_some()
    }

    pub fn expect(&mut self, token: &str) -> Result<()> {
        if self.accept(token) { Ok(()) } else { Err(self.expected(&format!("'{token}'"))) }
    }

    pub fn expected(&self, what: &str) -> String {
        let (read, _) = self.text.split_at(self.text.len() - self.rest.len());
        let line = read.matches('\n').count() + 1;
        match self.ahead(0) {
            "" => format!("line {line}: expected {what}, but the text ends"),
            found => format!("line {line}: expected {what}, but found '{found:.60}'"),
        }
    }

    pub fn name(&mut self) -> Result<&'a str> {
        let name = self.ahead(0);
        if !name.starts_with(|first: char| is_in_word(first) && !first.is_ascii_digit()) {
            return Err(self.expected("a name"));
        }
        self.next();
        Ok(name)
    }

    /// Names with dots between them, and perhaps before them.
    pub fn dotted_name(&mut self) -> Result<String> {
        let mut name = if self.ahead(0) == "." { "" } else { self.name()? }.to_owned();
        while self.accept(".") {
            name.push('.');
            name.push_str(self.name()?);
        }
        Ok(name)
    }

    /// Adjacent strings are one.
    pub fn string(&mut self) -> Result<String> {
        let mut text = None::<String>;
        while let Some(contents) = self.quoted() {
            text.get_or_insert_default().push_str(&unescape(contents));
            self.next();
        }
        text.ok_or_else(|| self.expected("a string"))
    }

    /// The next token without its quotes, if it is a string.
    pub fn quoted(&self) -> Option<&'a str> {
        self.ahead(0).strip_prefix(['"', '\''])?.strip_suffix(['"', '\''])
    }

    pub fn integer(&mut self) -> Result<i32> {
        let sign = if self.accept("-") { -1 } else { 1 };
        let token = self.ahead(0);
        let magnitude = match token.split_at_checked(2) {
            Some(("0x" | "0X", digits)) => i64::from_str_radix(digits, 16),
            _ => i64::from_str_radix(token, if token.starts_with('0') { 8 } else { 10 }),
        };
        let number = magnitude.ok().and_then(|magnitude| i32::try_from(sign * magnitude).ok());
        let number = number.ok_or_else(|| self.expected("an integer of 32 bits"))?;
        self.next();
        Ok(number)
    }

    /// Consumes one token, or a pair of brackets with all between them.
    pub fn skip_one(&mut self) -> Result<()> {
        let mut depth = 0_usize;
        loop {
            match self.ahead(0) {
                "{" | "[" | "(" => depth += 1,
                "}" | "]" | ")" if depth > 0 => depth -= 1,
                "" if depth > 0 => return Err(self.expected("a closing bracket")),
                "" | "}" | "]" | ")" => return Err(self.expected("';'")),
                _ => {}
            }
            self.next();
            if depth == 0 {
                return Ok(());
            }
        }
    }

    /// Stops before the first of these tokens that is outside of brackets.
    pub fn skip_until(&mut self, ends: &[&str]) -> Result<()> {
        while !ends.contains(&self.ahead(0)) {
            self.skip_one()?;
        }
        Ok(())
    }
}
