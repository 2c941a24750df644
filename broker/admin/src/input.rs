//! Parses the sizes, settings, principals and addresses that people type. Times are in [`crate::time`].

use crate::{text, time};
use ottla_types::acl::{Acl, PatternType, ResourceType, WILDCARD};
use ottla_types::quota::QuotaKey;
use ottla_types::security::Principal;
use std::net::IpAddr;

const USER_PREFIX: &str = "User:";
/// A retention below this many milliseconds or bytes empties a topic, and was probably meant in a larger unit.
const MIN_BARE_RETENTION: i64 = 1_000;

/// Parses a number of bytes, with a decimal or a binary unit if it has one.
pub fn size(text: &str) -> Result<u64, String> {
    let text = text.trim();
    // A comma could separate thousands or decimals, and `Mb` could mean bits.
    let is_ambiguous = text.contains(',') || text.ends_with('b') && text.contains(char::is_uppercase);
    let bytes = parse_size::parse_size(text).ok().filter(|_| !is_ambiguous);
    bytes.ok_or_else(|| "must be a size such as 1048576, 500 MB or 2 GiB".to_owned())
}

/// Parses bytes per second.
pub fn rate(text: &str) -> Result<u64, String> {
    match size(text.trim().trim_end_matches("/s"))? {
        0 => Err("must be more than 0".to_owned()),
        bytes => Ok(bytes),
    }
}

pub fn quota(key: QuotaKey, text: &str) -> Result<f64, String> {
    match (text.trim().parse(), key) {
        (Ok(number), _) => Ok(number),
        (_, QuotaKey::ProducerByteRate | QuotaKey::ConsumerByteRate) => rate(text).map(|bytes| bytes as f64),
        _ => Err("must be a number".to_owned()),
    }
}

enum Unit {
    Milliseconds,
    Bytes,
}

fn unit_of(key: &str) -> Option<Unit> {
    match key.rsplit('.').next()? {
        "ms" => Some(Unit::Milliseconds),
        "bytes" => Some(Unit::Bytes),
        _ => None,
    }
}

/// Turns the value of a setting into what a broker takes. A duration or a size may have a unit.
pub fn setting(key: &str, value: &str) -> Result<String, String> {
    let (text, Some(unit)) = (value.trim(), unit_of(key)) else { return Ok(value.to_owned()) };
    let is_retention = key.strip_prefix("log.").unwrap_or(key).starts_with("retention.");
    let converted = match (text.parse::<i64>(), unit) {
        (Ok(number @ 1..MIN_BARE_RETENTION), unit) if is_retention => Err(match unit {
            Unit::Milliseconds => format!("would delete nearly all records; write {number}d or {number}ms"),
            Unit::Bytes => format!("would delete nearly all records; write {number}GB or {number}B"),
        }),
        (Ok(_), _) => Ok(text.to_owned()),
        (_, _) if text.is_empty() => Ok(String::new()),
        (_, Unit::Milliseconds) => time::parse_duration(text).map(|ms| ms.to_string()),
        (_, Unit::Bytes) => size(text).map(|bytes| bytes.to_string()),
    };
    converted.map_err(|reason| format!("{key}={text:.80} {reason}"))
}

/// What the value of a duration or a size means, if its number does not show that.
#[must_use]
pub fn meaning(key: &str, value: &str) -> Option<String> {
    const DAY_MS: u64 = 86_400_000;
    let unit = unit_of(key)?;
    if value == "-1" && key.contains("retention.") {
        return Some("no limit".to_owned());
    }
    Some(match (value.parse::<u64>().ok().filter(|number| (1_000..1 << 60).contains(number))?, unit) {
        (ms, Unit::Milliseconds) if ms % DAY_MS == 0 => text::count((ms / DAY_MS) as usize, "day"),
        (ms, Unit::Milliseconds) => time::format_duration(ms),
        (bytes, Unit::Bytes) => text::bytes(bytes),
    })
}

/// Parses the name of a user, with or without `User:`. The name itself may have colons.
pub fn user(text: &str) -> Result<String, String> {
    let text = text.trim();
    let name = match text.split_at_checked(USER_PREFIX.len()) {
        Some((USER_PREFIX, name)) => name.trim_start(),
        Some((prefix, name)) if prefix.eq_ignore_ascii_case(USER_PREFIX) => {
            return Err(format!(
                "must be written {USER_PREFIX}{name:.80}, or {USER_PREFIX}{text:.80} for that name"
            ));
        }
        _ => text,
    };
    if name.is_empty() { Err("must name a user".to_owned()) } else { Ok(name.to_owned()) }
}

/// Parses a user as [`user`] does, or a principal of another type, such as `Group:admins`.
pub fn principal(text: &str) -> Result<Principal, String> {
    match text.trim().split_once(':') {
        Some((kind, _)) if !kind.eq_ignore_ascii_case("User") => {
            text.trim().parse().map_err(|error| format!("{error}"))
        }
        _ => user(text).map(|name| Principal::user(&name)),
    }
}

/// Parses the address of one client. [`ottla_types::acl::HostPattern`] also takes networks.
pub fn address(text: &str) -> Result<IpAddr, String> {
    let parsed = text.trim().parse::<IpAddr>().map(|address| address.to_canonical());
    parsed.map_err(|_| "must be one IP address, such as 10.0.0.7, without a port".to_owned())
}

/// Refuses the name of an ACL's resource if it is a list or a pattern, which would match nothing.
pub fn check_resource(resource_type: ResourceType, name: &str) -> Result<(), String> {
    let fits_topic = |character: char| character.is_ascii_alphanumeric() || "._-".contains(character);
    let is_list =
        name.contains(", ") || resource_type == ResourceType::Topic && !name.chars().all(fits_topic);
    match name {
        WILDCARD => Ok(()),
        _ if name.ends_with(WILDCARD) => {
            Err(format!("{name:.80} would be taken literally; leave out the * and make the name a prefix"))
        }
        _ if is_list => {
            Err(format!("\"{name:.80}\" is not the name of one {resource_type}; give each its own ACL"))
        }
        _ => Ok(()),
    }
}

/// Refuses an ACL that would match no client, and so would deny nothing.
pub fn check_new_acl(acl: &Acl) -> Result<(), String> {
    check_resource(acl.resource_type, &acl.resource_name)?;
    if acl.pattern_type == PatternType::Prefixed && acl.resource_name == WILDCARD {
        return Err("* would be taken literally as a prefix; for all names, make it no prefix".to_owned());
    }
    check_client(&acl.principal, &acl.host)
}

fn check_client(principal: &str, host: &str) -> Result<(), String> {
    match principal.strip_prefix(USER_PREFIX) {
        None => {
            Err(format!("{principal:.80} matches nobody, because each client logs in as {USER_PREFIX}NAME"))
        }
        // The name of a certificate has commas too.
        Some(name) if name.contains(',') && !name.contains('=') => {
            Err(format!("\"{name:.80}\" is not the name of one user; give each its own ACL"))
        }
        _ if address(host).is_ok_and(|address| address.is_unspecified()) => {
            Err(format!("no client has the address {host}; leave it out for all addresses"))
        }
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_have_decimal_and_binary_units() {
        for (text, bytes) in
            [("1024", 1024), (" 2 GiB", 2 << 30), ("2Gi", 2 << 30), ("1.5MB", 1_500_000), ("7 kb", 7_000)]
        {
            assert_eq!(size(text), Ok(bytes), "{text}");
        }
        for text in ["", "1,5 GB", "1,000", "100 Mb", "-1", "2 GB 3", "much", "99999999 EB"] {
            assert!(size(text).is_err(), "{text}");
        }
        assert_eq!(quota(QuotaKey::ProducerByteRate, "1 MiB/s"), Ok(1_048_576.0));
        assert!(quota(QuotaKey::RequestPercentage, "1k").is_err());
    }

    #[test]
    fn a_setting_takes_the_unit_of_its_key() {
        for (key, text, value) in [
            ("retention.ms", "3d", "259200000"),
            ("retention.ms", " -1 ", "-1"),
            ("retention.ms", "7ms", "7"),
            ("retention.bytes", "2 GiB", "2147483648"),
            ("segment.ms", "7", "7"),
            ("ottla.share.filter", " a=3d", " a=3d"),
        ] {
            assert_eq!(setting(key, text).as_deref(), Ok(value));
        }
        for (key, text) in [
            ("retention.ms", "7"),
            ("log.retention.bytes", "10"),
            ("retention.ms", "2GB"),
            ("segment.bytes", "3d"),
        ] {
            assert!(setting(key, text).is_err(), "{key}={text}");
        }
        assert_eq!(meaning("retention.ms", "259200000").unwrap(), "3 days");
        assert_eq!(meaning("retention.bytes", "-1").unwrap(), "no limit");
    }

    #[test]
    fn a_user_is_the_same_with_and_without_its_prefix() {
        for text in ["alice", " User:alice ", "User: alice"] {
            assert_eq!(
                (user(text).unwrap().as_str(), principal(text).unwrap().as_str()),
                ("alice", "User:alice")
            );
        }
        assert_eq!(user("system:serviceaccount:a").unwrap(), "system:serviceaccount:a");
        assert_eq!(user("User:User:a").unwrap(), "User:a");
        assert_eq!(principal("Group:admins").unwrap().as_str(), "Group:admins");
        for text in ["", "User:", "user:alice"] {
            assert!(user(text).is_err() && principal(text).is_err(), "{text}");
        }
    }

    #[test]
    fn a_new_acl_matches_some_client() {
        for (principal, host) in
            [("User:a,b", "*"), ("Users:a", "*"), ("User:a", "0.0.0.0"), ("User:a", "::")]
        {
            assert!(check_client(principal, host).is_err(), "{principal} {host}");
        }
        assert_eq!(check_client("User:CN=a,O=b", "0.0.0.0/0"), Ok(()));
    }

    #[test]
    fn a_list_or_a_pattern_is_no_resource() {
        for name in ["orders, payroll", "orders,payroll", "orders payroll", "orders*"] {
            assert!(check_resource(ResourceType::Topic, name).is_err(), "{name}");
        }
        assert!(check_resource(ResourceType::Group, "a, b").is_err());
        assert_eq!(
            [check_resource(ResourceType::Group, "my group"), check_resource(ResourceType::Topic, "*")],
            [Ok(()), Ok(())]
        );
    }
}
