//! The enumerations of an ACL, with Kafka's wire codes and the names that `kafka-acls` uses.
//!
//! Kafka's `UNKNOWN` and `ANY` have no variants. A filter expresses `ANY` as `None`.

use super::InvalidAcl;
use crate::ErrorCode;
use std::fmt;
use std::str::FromStr;

/// A name that belongs to no variant of an enumeration.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("unknown {field} {name:?}; expected one of {}", expected.join(", "))]
pub struct UnknownName {
    field: &'static str,
    name: String,
    expected: &'static [&'static str],
}

macro_rules! codes {
    ($($(#[$doc:meta])* $name:ident $field:literal { $($variant:ident = $code:literal,)* })*) => {$(
        $(#[$doc])*
        #[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, serde::Serialize, serde::Deserialize)]
        #[repr(i8)]
        pub enum $name {
            $($variant = $code,)*
        }

        impl $name {
            /// Every variant, in the order of the codes.
            pub const VALUES: &[Self] = &[$(Self::$variant,)*];

            /// The value on the wire and in metadata records.
            #[must_use]
            pub const fn code(self) -> i8 {
                self as i8
            }

            /// Fails for `UNKNOWN`, for `ANY` and for an unassigned code.
            pub const fn from_code(code: i8) -> Result<Self, InvalidAcl> {
                match code {
                    $($code => Ok(Self::$variant),)*
                    _ => Err(InvalidAcl::Code { field: $field, code }),
                }
            }

            #[must_use]
            pub const fn name(self) -> &'static str {
                match self {
                    $(Self::$variant => stringify!($variant),)*
                }
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(self.name())
            }
        }

        /// Ignores case, dashes and underscores, so `DescribeConfigs` and `DESCRIBE_CONFIGS` are the same.
        impl FromStr for $name {
            type Err = UnknownName;

            fn from_str(name: &str) -> Result<Self, UnknownName> {
                let letters = name.replace(['-', '_'], "");
                let found = Self::VALUES.iter().find(|value| value.name().eq_ignore_ascii_case(&letters));
                let expected = &[$(stringify!($variant),)*];
                found.copied().ok_or_else(|| UnknownName { field: $field, name: name.to_owned(), expected })
            }
        }
    )*};
}

codes! {
    /// The kinds of resource that ACLs protect.
    ResourceType "resource type" {
        Topic = 2,
        Group = 3,
        Cluster = 4,
        TransactionalId = 5,
        DelegationToken = 6,
        User = 7,
    }

    /// How the resource name of an ACL is compared (KIP-290).
    PatternType "pattern type" {
        Literal = 3,
        Prefixed = 4,
    }

    /// Kafka's `AclOperation`. `All` appears only in ACLs, where it stands for every other operation.
    Operation "operation" {
        All = 2,
        Read = 3,
        Write = 4,
        Create = 5,
        Delete = 6,
        Alter = 7,
        Describe = 8,
        ClusterAction = 9,
        DescribeConfigs = 10,
        AlterConfigs = 11,
        IdempotentWrite = 12,
        CreateTokens = 13,
        DescribeTokens = 14,
        TwoPhaseCommit = 15,
    }

    /// The effect of an ACL. `Deny` takes precedence.
    Permission "permission type" {
        Deny = 2,
        Allow = 3,
    }
}

impl ResourceType {
    /// The operations that apply to this type, besides `All` (Kafka's `AclEntry.supportedOperations`).
    #[must_use]
    pub const fn operations(self) -> &'static [Operation] {
        use Operation::*;
        match self {
            Self::Topic => &[Read, Write, Create, Delete, Alter, Describe, DescribeConfigs, AlterConfigs],
            Self::Group => &[Read, Delete, Describe, DescribeConfigs, AlterConfigs],
            Self::Cluster => {
                &[Create, Alter, Describe, ClusterAction, DescribeConfigs, AlterConfigs, IdempotentWrite]
            }
            Self::TransactionalId => &[Write, Describe, TwoPhaseCommit],
            Self::DelegationToken => &[Describe],
            Self::User => &[CreateTokens, DescribeTokens],
        }
    }

    /// The error for an operation on a resource of this type that is not authorized.
    #[must_use]
    pub const fn authorization_error(self) -> ErrorCode {
        match self {
            Self::Topic => ErrorCode::TopicAuthorizationFailed,
            Self::Group => ErrorCode::GroupAuthorizationFailed,
            Self::Cluster => ErrorCode::ClusterAuthorizationFailed,
            Self::TransactionalId => ErrorCode::TransactionalIdAuthorizationFailed,
            Self::DelegationToken | Self::User => ErrorCode::DelegationTokenAuthorizationFailed,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_is_read_in_any_of_kafkas_spellings() {
        for name in ["DescribeConfigs", "DESCRIBE_CONFIGS", "describe-configs"] {
            assert_eq!(name.parse(), Ok(Operation::DescribeConfigs));
        }
        let error = "any".parse::<Permission>().unwrap_err();
        assert_eq!(error.to_string(), "unknown permission type \"any\"; expected one of Deny, Allow");
    }
}
