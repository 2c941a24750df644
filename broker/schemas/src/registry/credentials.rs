//! The login and the TLS settings for a registry.

use crate::files::read_text;
use crate::{Result, brief};
use base64::prelude::{BASE64_STANDARD, Engine};
use hyper::header::HeaderValue;
use ottla_security::tls::TlsSettings;
use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::Arc;

const FILES: [&str; 6] = ["username", "password", "token", "ca.crt", "tls.crt", "tls.key"];

/// Where the credentials come from.
#[derive(Clone)]
pub enum Access {
    Anonymous,
    Given(Credentials),
    /// Has files with the names that Secrets of Kubernetes use.
    Directory(PathBuf),
}

#[derive(Clone)]
pub struct Credentials {
    pub(super) authorization: Option<HeaderValue>,
    pub(super) tls: Arc<TlsSettings>,
}

impl Credentials {
    /// `user_info` is `USER:PASSWORD`, and `ssl` looks up Kafka's `ssl.*` properties.
    pub fn new(
        user_info: Option<&str>,
        token: Option<&str>,
        ssl: &dyn Fn(&'static str) -> Option<String>,
    ) -> Result<Self> {
        let authorization = match (user_info, token) {
            (None, None) => None,
            (Some(login), None) if login.contains(':') => {
                Some(format!("Basic {}", BASE64_STANDARD.encode(login)))
            }
            (Some(_), None) => return Err("the login must be USER:PASSWORD".to_owned()),
            (None, Some(token)) => Some(format!("Bearer {token}")),
            (Some(_), Some(_)) => return Err("only one of a password and a token may be set".to_owned()),
        };
        Ok(Self {
            authorization: authorization
                .map(HeaderValue::try_from)
                .transpose()
                .map_err(|_| "the token must be one line")?,
            tls: Arc::new(TlsSettings::parse(ssl).map_err(brief)?),
        })
    }
}

impl Access {
    pub(super) fn read(self) -> Result<Credentials> {
        match self {
            Self::Anonymous => Credentials::new(None, None, &|_| None),
            Self::Given(credentials) => Ok(credentials),
            Self::Directory(directory) => of_directory(&directory),
        }
    }
}

fn of_directory(directory: &Path) -> Result<Credentials> {
    let mut files = BTreeMap::new();
    for name in FILES {
        match read_text(&directory.join(name)) {
            Ok(text) => _ = files.insert(name, text.trim_end_matches(['\r', '\n']).to_owned()),
            Err(error) if error.kind() == ErrorKind::NotFound => {}
            Err(error) => return Err(format!("cannot read {name} in {}: {error}", directory.display())),
        }
    }
    if files.is_empty() {
        return Err(format!("{} has none of the files {}", directory.display(), FILES.join(", ")));
    }
    for [first, second] in [["username", "password"], ["tls.crt", "tls.key"]] {
        if files.contains_key(first) != files.contains_key(second) {
            return Err(format!("{} must have both {first} and {second}", directory.display()));
        }
    }
    let user_info =
        files.get("username").zip(files.get("password")).map(|(user, password)| format!("{user}:{password}"));
    // The line break keeps an empty file from counting as unset, which would trust the system's CAs.
    let pem = |name| files.get(name).map(|text| format!("{text}\n"));
    Credentials::new(user_info.as_deref(), files.get("token").map(String::as_str), &|key| match key {
        "ssl.truststore.certificates" => pem("ca.crt"),
        "ssl.keystore.certificate.chain" => pem("tls.crt"),
        "ssl.keystore.key" => pem("tls.key"),
        _ => None,
    })
}
