//! Finds and reads the JAAS file that Java takes from the system property `java.security.auth.login.config`.

use super::providers::{Providers, substitute};
use super::read_text;
use ottla_security::sasl::Password;
use ottla_security::sasl::jaas::JaasConfig;
use ottla_security::sasl::oauth::file_path;
use std::collections::BTreeMap;

/// The variables from which Kafka's scripts and the JVM take options, in ascending order of precedence.
const JAVA_OPTIONS: [&str; 3] = ["JAVA_TOOL_OPTIONS", "JDK_JAVA_OPTIONS", "KAFKA_OPTS"];

#[derive(Debug)]
pub struct JaasFile<'a> {
    path: &'a str,
    sections: BTreeMap<String, Vec<JaasConfig>>,
    providers: &'a Providers,
}

impl<'a> JaasFile<'a> {
    /// Reads `configured`, or else the file that the Java options name, if they name one.
    pub fn find(configured: Option<&'a str>, providers: &'a Providers) -> Result<Option<Self>, String> {
        let of_java = system_property("java.security.auth.login.config", providers);
        let Some(path) = configured.or(of_java.map(|path| path.trim_start_matches('='))) else {
            return Ok(None);
        };
        let text = read_text(file_path(path).unwrap_or(path).as_ref())?;
        let sections = JaasConfig::parse_file(&text).map_err(|error| format!("{path}: {error}"))?;
        Ok(Some(Self { path, sections, providers }))
    }

    /// The login modules of the first of `names` that the file has, with system properties and placeholders
    /// filled in.
    pub fn section(&self, names: &[&str]) -> Result<Vec<JaasConfig>, String> {
        let Self { path, sections, providers } = self;
        let found = names.iter().find_map(|name| sections.get(*name)).cloned();
        let mut modules = found.ok_or_else(|| format!("{path} has no section {}", names.join(" or ")))?;
        for value in modules.iter_mut().flat_map(JaasConfig::values_mut) {
            let expanded =
                substitute(value.expose(), |name| Ok(system_property(name, providers).map(str::to_owned)))?;
            let refused = |reason| format!("{path}: an option, after -D properties were filled in: {reason}");
            *value = Password::new(providers.resolve(&expanded, true).map_err(refused)?);
        }
        Ok(modules)
    }
}

fn system_property<'a>(name: &str, providers: &'a Providers) -> Option<&'a str> {
    let options = JAVA_OPTIONS
        .iter()
        .filter_map(|variable| providers.variable(variable))
        .flat_map(str::split_whitespace);
    let value = options.rev().find_map(|option| {
        option.trim_start_matches(['"', '\'']).strip_prefix("-D")?.strip_prefix(name)?.strip_prefix('=')
    })?;
    Some(value.trim_matches(['"', '\'']))
}
