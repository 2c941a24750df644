//! Names the options of the JVM that have no effect, and refuses a request for revocation checks that would have none.
//!
//! No message has the value of an option, which may be a password.

use super::jaas_file::LOGIN_CONFIG;
use super::java_options::{JavaOption, JavaOptions};
use super::{BrokerConfig, ConfigErrors, ConfigProblem, JwksEndpoint, OAuthConfig, Origin};
use ottla_security::tls::REVOCATION_LISTS;
use ottla_text::read_text;

const CHECK_REVOCATION: &str = "com.sun.net.ssl.checkRevocation";
const TRUST_STORE: &str = "javax.net.ssl.trustStore";

/// The beginnings of options, and what takes their place. The first match applies.
const REPLACEMENTS: &[(&[&str], &str)] = &[
    (
        &[
            "-Dcom.sun.net.ssl.checkRevocation",
            "-Dcom.sun.security.enableCRLDP",
            "-Dcom.sun.security.ocsp",
            "-Docsp.",
        ],
        "a listener that verifies certificates takes revocation lists from ottla.tls.crl.location, and fetches none",
    ),
    (&["-Djavax.net.ssl.trustStore"], "set ssl.truststore.location"),
    (&["-Djavax.net.ssl.keyStore"], "set ssl.keystore.location"),
    (
        &["-Djdk.tls.client.protocols", "-Djdk.tls.server.protocols", "-Dhttps.protocols"],
        "set ssl.enabled.protocols",
    ),
    (
        &["-Djdk.tls.client.cipherSuites", "-Djdk.tls.server.cipherSuites", "-Dhttps.cipherSuites"],
        "set ssl.cipher.suites",
    ),
    (
        &[
            "-Djava.security.properties",
            "-Djdk.tls.",
            "-Djdk.certpath.",
            "-Djdk.security.",
            "-Dcom.redhat.fips",
        ],
        "ssl.enabled.protocols, ssl.cipher.suites and ottla.tls.crl.location restrict TLS; see docs/security/tls.md",
    ),
    (
        &["-Dhttp.proxyUser", "-Dhttp.proxyPassword", "-Dhttps.proxyUser", "-Dhttps.proxyPassword"],
        "set ottla.oauthbearer.jwks.proxy.credentials",
    ),
    (
        &["-Dhttp.proxy", "-Dhttps.proxy", "-Dhttp.nonProxy", "-DsocksProxy", "-Djava.net.useSystemProxies"],
        "set HTTPS_PROXY, or ottla.oauthbearer.jwks.proxy.url for the JWKS endpoint alone",
    ),
    (
        &["-Dorg.apache.kafka.sasl.oauthbearer.allowed."],
        "the JWKS endpoint cannot be changed while the broker runs",
    ),
    (
        &["-Dorg.apache.kafka.allowed.login", "-Dorg.apache.kafka.disallowed.login", "-Djava.security.krb5."],
        "sasl.enabled.mechanisms selects among PLAIN, SCRAM and OAUTHBEARER",
    ),
    (
        &["-Djava.security.manager", "-Djava.security.policy"],
        "confine the process with its container or with systemd",
    ),
    (&["-Dcom.sun.management.", "-Djava.rmi.", "-javaagent"], "ottla.http.listener serves the metrics"),
    (
        &["-Dlog4j", "-Dkafka.logs.dir", "-Djavax.net.debug"],
        "set ottla.log.level, and ottla.audit.log.file for the audit log",
    ),
    (
        &["-Xm", "-XX:MaxRAM"],
        "the budgets follow the memory limit of the process; see docs/reference/limits.md",
    ),
];

impl JavaOption {
    /// The option without its value. `None` for a word that is no option, because it may be a part of a value.
    fn name(&self) -> Option<&str> {
        let separators: &[char] = if self.text.starts_with("-XX:") { &['='] } else { &['=', ':'] };
        self.text.split(separators).next().filter(|name| name.starts_with('-'))
    }

    fn warning(&self) -> Option<String> {
        let name = self.name()?;
        let known =
            REPLACEMENTS.iter().find(|(starts, _)| starts.iter().any(|start| name.starts_with(start)));
        let advice = known.map_or("Ottla does not run on Java", |(_, advice)| advice);
        Some(format!("{name} is set (environment variable {}) and has no effect; {advice}", self.variable))
    }
}

impl JavaOptions {
    fn revocation_request(&self) -> Option<&JavaOption> {
        let is_true = self.property(CHECK_REVOCATION).is_some_and(|value| value.eq_ignore_ascii_case("true"));
        self.find(CHECK_REVOCATION).filter(|_| is_true)
    }

    /// The warnings for a command that connects with TLS, about the options that would restrict Kafka's tools.
    pub fn client_warnings(&self, has_truststore: bool) -> Vec<String> {
        let revocation = self.revocation_request().map(|option| {
            format!(
                "-D{CHECK_REVOCATION} in {} has no effect; only brokers check revocation lists",
                option.variable
            )
        });
        let truststore = self.find(TRUST_STORE).filter(|_| !has_truststore);
        revocation.into_iter().chain(truststore.and_then(JavaOption::warning)).collect()
    }
}

impl BrokerConfig {
    pub(super) fn check_java_options(&self, errors: &mut ConfigErrors) {
        let options = JavaOptions::read(&self.settings.providers);
        let Some(request) = options.revocation_request() else { return };
        let unprotected = self.verifying_uses().filter(|(_, config)| !config.settings.has_revocation_lists());
        let names: Vec<&str> = unprotected.map(|(name, _)| name).collect();
        if !names.is_empty() {
            let reason = format!(
                "listener {} would admit revoked certificates; put the revocation lists into a file, and name it in \
                 {REVOCATION_LISTS}",
                names.join(" and ")
            );
            let origin = Origin::Environment { variable: request.variable.to_owned() };
            errors
                .push(ConfigProblem::bad_value(&format!("-D{CHECK_REVOCATION}"), "true", reason).at(&origin));
        }
    }

    pub(super) fn java_warnings(&self) -> Vec<String> {
        let options = JavaOptions::read(&self.settings.providers);
        let providers: Vec<&OAuthConfig> =
            self.sasl.listeners.values().flat_map(|listener| &listener.oauth).collect();
        let configured = self.settings.explicit_value("ottla.sasl.jaas.file");
        // A JAAS file that is needed and cannot be read is an error of its own.
        let jaas =
            options.jaas_path(configured).and_then(|path| read_text(path.as_ref()).ok()).unwrap_or_default();
        let is_applied = |name: &str| match name {
            LOGIN_CONFIG => true,
            CHECK_REVOCATION => {
                options.revocation_request().is_none() || self.verifying_uses().next().is_some()
            }
            _ => {
                providers.iter().any(|provider| provider.java_properties.contains(&name))
                    || jaas.contains(&format!("${{{name}}}"))
            }
        };
        let idle =
            options.all.iter().filter(|option| !option.property().is_some_and(|(name, _)| is_applied(name)));
        let mut warnings: Vec<String> = idle.filter_map(JavaOption::warning).collect();
        warnings.extend(options.unreadable.iter().map(|(variable, reason)| {
            format!("the options in a file that {variable} names have no effect: {reason}")
        }));
        let fetches_keys =
            providers.iter().any(|provider| matches!(provider.endpoint, JwksEndpoint::Https { .. }));
        if fetches_keys && options.revocation_request().is_some() {
            warnings
                .push(format!("-D{CHECK_REVOCATION} has no effect on the certificate of the JWKS endpoint"));
        }
        let trusts_system = self.verifying_uses().any(|(_, config)| !config.settings.has_truststore());
        if trusts_system && options.find(TRUST_STORE).is_some() && is_applied(TRUST_STORE) {
            let warning =
                "-Djavax.net.ssl.trustStore has no effect between brokers; set ssl.truststore.location";
            warnings.push(warning.to_owned());
        }
        warnings
    }
}
