//! SaslHandshake and SaslAuthenticate on a connection that has nothing to authenticate.
//!
//! [`ottla_access::authentication`] answers them on SASL listeners until the session is open.

use kafka_protocol::messages::{SaslAuthenticateResponse, SaslHandshakeResponse};
use ottla_protocol::StrBytes;
use ottla_types::ErrorCode;

pub fn handshake() -> SaslHandshakeResponse {
    SaslHandshakeResponse::default().with_error_code(ErrorCode::IllegalSaslState.code())
}

pub fn authenticate() -> SaslAuthenticateResponse {
    let message = "The connection is already authenticated, or its listener does not use SASL";
    SaslAuthenticateResponse::default()
        .with_error_code(ErrorCode::IllegalSaslState.code())
        .with_error_message(Some(StrBytes::from_static_str(message)))
}
