//! Finds and reads the JAAS file that Java takes from the system property `java.security.auth.login.config`.

use super::JavaOptions;
use super::providers::{Providers, substitute};
use ottla_security::sasl::Password;
use ottla_security::sasl::jaas::JaasConfig;
use ottla_security::sasl::oauth::file_path;
use ottla_text::read_text;
use std::collections::BTreeMap;

pub(super) const LOGIN_CONFIG: &str = "java.security.auth.login.config";

impl JavaOptions {
    /// The path in `configured`, or else that in the options.
    pub(super) fn jaas_path<'a>(&'a self, configured: Option<&'a str>) -> Option<&'a str> {
        let of_java = || Some(self.property(LOGIN_CONFIG)?.trim_start_matches('='));
        let path = configured.filter(|path| !path.is_empty()).or_else(of_java)?;
        Some(file_path(path).unwrap_or(path))
    }
}

pub struct JaasFile<'a> {
    path: String,
    java: JavaOptions,
    sections: BTreeMap<String, Vec<JaasConfig>>,
    providers: &'a Providers,
}

impl<'a> JaasFile<'a> {
    /// Reads `configured`, or else the file that the Java options name, if they name one.
    pub fn find(configured: Option<&'a str>, providers: &'a Providers) -> Result<Option<Self>, String> {
        let java = JavaOptions::read(providers);
        let Some(path) = java.jaas_path(configured).map(str::to_owned) else { return Ok(None) };
        let text = read_text(path.as_ref())?;
        let sections = JaasConfig::parse_file(&text).map_err(|error| format!("{path}: {error}"))?;
        Ok(Some(Self { path, java, sections, providers }))
    }

    /// The login modules of the first of `names` that the file has, with system properties and placeholders
    /// filled in.
    pub fn section(&self, names: &[&str]) -> Result<Vec<JaasConfig>, String> {
        let Self { path, java, sections, providers } = self;
        let found = names.iter().find_map(|name| sections.get(*name)).cloned();
        let mut modules = found.ok_or_else(|| format!("{path} has no section {}", names.join(" or ")))?;
        for value in modules.iter_mut().flat_map(JaasConfig::values_mut) {
            let expanded = substitute(value.expose(), |name| Ok(java.property(name).map(str::to_owned)))?;
            let refused = |reason| format!("{path}: an option, after -D properties were filled in: {reason}");
            *value = Password::new(providers.resolve(&expanded, true).map_err(refused)?);
        }
        Ok(modules)
    }
}
