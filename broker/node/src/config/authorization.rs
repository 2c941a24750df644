//! The settings of the authorizer and the audit log.

use super::broker::LogFormat;
use super::error::ConfigError;
use super::settings::RawSettings;
use ottla_metadata::authorizer::Authorizer;
use ottla_types::broker_key;
use std::path::PathBuf;

const STANDARD_AUTHORIZER: &str = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";
/// The authorizer of clusters with ZooKeeper, which has the same rules.
const ACL_AUTHORIZER: &str = "kafka.security.authorizer.AclAuthorizer";

/// The destination and the limits of the audit log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AuditConfig {
    /// `None` leaves the audit lines in the broker's log.
    pub file: Option<PathBuf>,
    /// The size at which the file is rotated.
    pub file_bytes: u64,
    pub file_format: LogFormat,
    /// The limit on logged decisions for one client; 0 disables it.
    pub lines_per_second: u32,
}

impl AuditConfig {
    pub(super) fn parse(settings: &RawSettings) -> Self {
        let file: String = settings.get(broker_key!("ottla.audit.log.file"));
        Self {
            file: (!file.is_empty()).then(|| file.into()),
            file_bytes: settings.get(broker_key!("ottla.audit.log.file.bytes")),
            file_format: LogFormat::parse(settings.text("ottla.audit.log.file.format")),
            lines_per_second: settings.get(broker_key!("ottla.audit.log.lines.per.second")),
        }
    }
}

/// Returns `None` if authorization is off. Any other class is an error, because its policy is unknown.
pub(super) fn authorizer(settings: &RawSettings) -> Result<Option<Authorizer>, ConfigError> {
    const CLASS: &str = "authorizer.class.name";
    const SUPER_USERS: &str = "super.users";
    let super_users = Authorizer::parse_super_users(settings.text(SUPER_USERS))
        .map_err(|error| settings.problem(SUPER_USERS, format!("{error}; separate principals with ;")))?;
    let allows_if_no_acl = settings.get(broker_key!("allow.everyone.if.no.acl.found"));
    match settings.text(CLASS).trim() {
        "" => Ok(None),
        STANDARD_AUTHORIZER | ACL_AUTHORIZER => Ok(Some(Authorizer { super_users, allows_if_no_acl })),
        _ => Err(settings.problem(CLASS, format!("the only supported authorizer is {STANDARD_AUTHORIZER}"))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Sources;
    use ottla_types::security::Principal;

    fn parse(flags: &[&str]) -> Result<Option<Authorizer>, String> {
        let sources =
            Sources { flags: flags.iter().map(ToString::to_string).collect(), ..Sources::default() };
        authorizer(&RawSettings::load(&sources).unwrap()).map_err(|error| error.to_string())
    }

    #[test]
    fn super_users_are_separated_by_semicolons() {
        let class = format!("authorizer.class.name={STANDARD_AUTHORIZER}");
        let parsed = parse(&[&class, "super.users=User:CN=a,O=b; User:c;"]).unwrap().unwrap();
        assert_eq!(parsed.super_users, [Principal::user("CN=a,O=b"), Principal::user("c")].into());
        assert!(!parsed.allows_if_no_acl);
        assert!(parse(&[&class, "super.users=admin"]).unwrap_err().contains("Type:name"));
    }

    #[test]
    fn an_unknown_authorizer_stops_the_start() {
        assert_eq!(parse(&[]), Ok(None));
        assert!(parse(&["authorizer.class.name=com.example.Opa"]).unwrap_err().contains(STANDARD_AUTHORIZER));
    }
}
