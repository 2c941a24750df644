//! The value of `sasl.jaas.config`: `<login module> <flag> <option>=<value> ...;` (KIP-85).

use super::{Mechanism, Password};
use std::collections::BTreeMap;
use std::iter::Peekable;
use std::str::Chars;

const CONTROL_FLAGS: [&str; 4] = ["required", "requisite", "sufficient", "optional"];

/// One login module with its options. Every value is treated as a secret.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct JaasConfig {
    login_module: String,
    options: BTreeMap<String, Password>,
}

/// A syntax error. The messages quote nothing, because any part of a malformed value may be a password.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum JaasError {
    #[error("expected a login module followed by a control flag such as `required`")]
    LoginModule,
    #[error("expected options of the form name=\"value\", followed by a semicolon")]
    Option,
    #[error("a quoted value has no closing quote")]
    UnclosedQuote,
    #[error("expected a single login module, but text follows the semicolon")]
    TrailingText,
}

impl JaasConfig {
    pub fn parse(text: &str) -> Result<Self, JaasError> {
        let mut tokens = Tokens(text.chars().peekable());
        let (Some(Token::Text(login_module)), Some(Token::Text(flag))) = (tokens.next()?, tokens.next()?)
        else {
            return Err(JaasError::LoginModule);
        };
        if !CONTROL_FLAGS.iter().any(|known| known.eq_ignore_ascii_case(&flag)) {
            return Err(JaasError::LoginModule);
        }
        let mut options = BTreeMap::new();
        loop {
            match (tokens.next()?, tokens.next()?, tokens.next()?) {
                (Some(Token::Text(name)), Some(Token::Equals), Some(Token::Text(value))) => {
                    options.insert(name, Password::new(value));
                }
                (Some(Token::Semicolon), None, _) => return Ok(Self { login_module, options }),
                (Some(Token::Semicolon), ..) => return Err(JaasError::TrailingText),
                _ => return Err(JaasError::Option),
            }
        }
    }

    /// True if the login module is Kafka's own for `mechanism`.
    #[must_use]
    pub fn is_for(&self, mechanism: Mechanism) -> bool {
        self.login_module == mechanism.login_module()
    }

    #[must_use]
    pub fn option(&self, name: &str) -> Option<&str> {
        self.options.get(name).map(Password::expose)
    }

    /// The users of PLAIN, from the options `user_<name>="<password>"`.
    pub fn users(&self) -> impl Iterator<Item = (&str, &Password)> {
        self.options.iter().filter_map(|(name, password)| Some((name.strip_prefix("user_")?, password)))
    }
}

/// Formats the value that logs a client in with a password.
#[must_use]
pub fn format(mechanism: Mechanism, user: &str, password: &Password) -> String {
    let escape = |text: &str| {
        text.replace('\\', "\\\\").replace('"', "\\\"").replace('\n', "\\n").replace('\r', "\\r")
    };
    let (user, password) = (escape(user), escape(password.expose()));
    format!("{} required username=\"{user}\" password=\"{password}\";", mechanism.login_module())
}

enum Token {
    Text(String),
    Equals,
    Semicolon,
}

struct Tokens<'a>(Peekable<Chars<'a>>);

impl Tokens<'_> {
    fn next(&mut self) -> Result<Option<Token>, JaasError> {
        let Some(first) = self.0.find(|c| !c.is_whitespace()) else { return Ok(None) };
        Ok(Some(match first {
            '=' => Token::Equals,
            ';' => Token::Semicolon,
            '"' | '\'' => Token::Text(self.quoted(first)?),
            _ => {
                let rest =
                    std::iter::from_fn(|| self.0.next_if(|c| !c.is_whitespace() && !"=;\"'".contains(*c)));
                Token::Text(std::iter::once(first).chain(rest).collect())
            }
        }))
    }

    fn quoted(&mut self, quote: char) -> Result<String, JaasError> {
        let mut text = String::new();
        loop {
            text.push(match self.0.next().ok_or(JaasError::UnclosedQuote)? {
                '\\' => match self.0.next().ok_or(JaasError::UnclosedQuote)? {
                    'n' => '\n',
                    'r' => '\r',
                    't' => '\t',
                    other => other,
                },
                end if end == quote => return Ok(text),
                other => other,
            });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn options_may_be_quoted_or_bare() {
        let text = "org.apache.kafka.common.security.plain.PlainLoginModule REQUIRED\n username=admin \
                    user_alice = \"a; b=\\\"c\" user_bob-2='x\"y' ; ";
        let config = JaasConfig::parse(text).unwrap();
        assert!(config.is_for(Mechanism::Plain) && !config.is_for(Mechanism::OAuthBearer));
        assert_eq!(config.option("username"), Some("admin"));
        let users: Vec<_> = config.users().map(|(name, password)| (name, password.expose())).collect();
        assert_eq!(users, [("alice", "a; b=\"c"), ("bob-2", "x\"y")]);
        assert!(!format!("{config:?}").contains("admin"));
    }

    #[test]
    fn malformed_values_are_rejected() {
        for (text, error) in [
            ("", JaasError::LoginModule),
            ("Module a=b;", JaasError::LoginModule),
            ("Module required a=b", JaasError::Option),
            ("Module required a;", JaasError::Option),
            ("Module required a=\"b;", JaasError::UnclosedQuote),
            ("Module required; Other required;", JaasError::TrailingText),
        ] {
            assert_eq!(JaasConfig::parse(text), Err(error), "{text}");
        }
    }

    #[test]
    fn a_formatted_login_is_parsed_back() {
        let password = Password::new("\\ \" ; \n ü");
        let config = JaasConfig::parse(&format(Mechanism::Plain, "a\"b", &password)).unwrap();
        assert_eq!(config.option("username"), Some("a\"b"));
        assert_eq!(config.option("password"), Some(password.expose()));
    }
}
