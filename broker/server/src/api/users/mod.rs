//! The APIs for SCRAM users, and the SASL APIs outside of an authentication.

pub mod alter_user_scram_credentials;
pub mod describe_user_scram_credentials;
pub mod sasl;
