//! Reads the variables with which each cloud's own tools are configured, and keeps their secrets out of messages.

use super::Options;
use std::collections::BTreeMap;
use std::fmt;
use std::path::Path;

const PREFIXES: [&str; 3] = ["AWS_", "GOOGLE_", "AZURE_"];
const SECRET_WORDS: [&str; 3] = ["KEY", "SECRET", "TOKEN"];
/// A shorter value would also match ordinary words.
const MIN_SECRET_CHARS: usize = 6;
const MAX_FILE_BYTES: usize = 1 << 20;
const MAX_MESSAGE_CHARS: usize = 600;

#[derive(PartialEq, Eq)]
pub(super) struct Credentials {
    pub environment: BTreeMap<String, String>,
    /// The files of the credentials directory. They override the variables of the same names.
    pub files: BTreeMap<String, String>,
    pub ca_pem: Option<String>,
}

impl fmt::Debug for Credentials {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.debug_list().entries(self.environment.keys().chain(self.files.keys())).finish()
    }
}

impl Credentials {
    pub fn read(options: &Options) -> Result<Self, String> {
        let variables = std::env::vars_os()
            .filter_map(|(name, value)| name.into_string().ok().zip(value.into_string().ok()));
        Ok(Self {
            environment: variables.filter(|(name, value)| is_variable(name) && !value.is_empty()).collect(),
            files: options.credentials_dir.as_deref().map(read_dir).transpose()?.unwrap_or_default(),
            ca_pem: options.ca_file.as_deref().map(read_file).transpose()?,
        })
    }

    /// Removes the known secrets, and the queries of URLs, which can hold signatures and tokens.
    pub fn redact(&self, message: &str) -> String {
        let mut message = message.to_owned();
        for (name, value) in self.environment.iter().chain(&self.files) {
            if value.len() >= MIN_SECRET_CHARS && SECRET_WORDS.iter().any(|word| name.contains(word)) {
                message = message.replace(value, "[hidden]");
            }
        }
        let words: Vec<&str> = message
            .split_whitespace()
            .map(|word| word.split_once('?').map_or(word, |(path, _)| path))
            .collect();
        words.join(" ").chars().take(MAX_MESSAGE_CHARS).collect()
    }
}

fn is_variable(name: &str) -> bool {
    PREFIXES.iter().any(|prefix| name.starts_with(prefix))
}

fn read_dir(dir: &Path) -> Result<BTreeMap<String, String>, String> {
    let unreadable = |error: std::io::Error| format!("cannot read {}: {error}", dir.display());
    let mut files = BTreeMap::new();
    for entry in std::fs::read_dir(dir).map_err(unreadable)? {
        let entry = entry.map_err(unreadable)?;
        let name = entry.file_name().to_string_lossy().to_ascii_uppercase();
        if is_variable(&name) {
            files.insert(name, read_file(&entry.path())?);
        }
    }
    if files.is_empty() {
        return Err(format!(
            "{} has no file that is named like a variable, such as AWS_ACCESS_KEY_ID",
            dir.display()
        ));
    }
    Ok(files)
}

fn read_file(path: &Path) -> Result<String, String> {
    let text = ottla_text::read(path, MAX_FILE_BYTES);
    Ok(text.map_err(|error| format!("cannot read {}: {error}", path.display()))?.trim().to_owned())
}
