//! Resolves `${name:VARIABLE}` placeholders in the configuration file (KIP-421, KIP-887).
//!
//! As in Kafka, `config.providers` lists the names, and `config.providers.<name>.class` selects the provider.
//! Only the provider for environment variables exists.

use super::error::ConfigProblem;
use super::properties::Property;

const PROVIDERS: &str = "config.providers";
const ENVIRONMENT_PROVIDER: &str = "org.apache.kafka.common.config.provider.EnvVarConfigProvider";

/// Removes the providers' own settings and fills in the placeholders. An error is returned with its line.
pub(super) fn resolve(
    mut properties: Vec<Property>,
    variables: &[(String, String)],
) -> Result<Vec<Property>, (usize, ConfigProblem)> {
    let Some(list) = take(&mut properties, PROVIDERS) else { return Ok(properties) };
    for name in list.value.split(',').map(str::trim).filter(|name| !name.is_empty()) {
        let class = format!("{PROVIDERS}.{name}.class");
        if take(&mut properties, &class).is_none_or(|class| class.value != ENVIRONMENT_PROVIDER) {
            let reason = format!("{class} must be {ENVIRONMENT_PROVIDER}, which is the only provider");
            return Err((list.line, ConfigProblem::bad_value(PROVIDERS, &list.value, reason)));
        }
        for property in &mut properties {
            property.value = substitute(&property.value, name, variables).map_err(|variable| {
                let placeholder = format!("${{{name}:{variable}}}");
                (
                    property.line,
                    ConfigProblem::bad_value(&property.key, &placeholder, "the variable is not set"),
                )
            })?;
        }
    }
    Ok(properties)
}

/// Removes all occurrences of a key and returns the last.
fn take(properties: &mut Vec<Property>, key: &str) -> Option<Property> {
    properties.extract_if(.., |property| property.key == key).last()
}

/// Fails with the name of a variable that is not set.
fn substitute(value: &str, provider: &str, variables: &[(String, String)]) -> Result<String, String> {
    let opening = format!("${{{provider}:");
    let (mut resolved, mut rest) = (String::new(), value);
    while let Some((before, after)) = rest.split_once(&opening)
        && let Some((variable, after)) = after.split_once('}')
    {
        let (_, value) = variables.iter().find(|(name, _)| name == variable).ok_or(variable)?;
        resolved.extend([before, value]);
        rest = after;
    }
    Ok(resolved + rest)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::properties::parse_properties;

    fn values(class: &str, lines: &str) -> Result<Vec<String>, String> {
        let text = format!("config.providers=env\nconfig.providers.env.class={class}\n{lines}");
        let variables = [("IP".to_owned(), "10.0.0.1".to_owned())];
        match resolve(parse_properties(&text).unwrap(), &variables) {
            Ok(properties) => Ok(properties.into_iter().map(|property| property.value).collect()),
            Err((line, problem)) => Err(format!("{line}: {problem}")),
        }
    }

    #[test]
    fn placeholders_of_the_listed_providers_are_replaced() {
        let resolved =
            values(ENVIRONMENT_PROVIDER, "a=A://${env:IP}:1,B://${env:IP}:2\nb=${other:IP} ${env:IP");
        assert_eq!(resolved.unwrap(), ["A://10.0.0.1:1,B://10.0.0.1:2", "${other:IP} ${env:IP"]);
    }

    #[test]
    fn a_missing_variable_or_an_unknown_provider_stops_the_start() {
        let error = values(ENVIRONMENT_PROVIDER, "a=secret ${env:NONE}").unwrap_err();
        assert_eq!(error, "3: a=${env:NONE}: the variable is not set");
        assert!(values("com.example.Vault", "").unwrap_err().contains("the only provider"));
    }
}
