//! The syntax of SCRAM messages (RFC 5802, section 7).

use base64::Engine;
use base64::prelude::BASE64_STANDARD;

/// The GS2 header of a client without channel binding or an authorization id.
pub(super) const PLAIN_HEADER: &str = "n,,";

/// Bounds the first message, which a broker keeps for an unauthenticated client until the exchange ends.
const CLIENT_FIRST_BYTES: usize = 4096;

pub(super) struct ClientFirst<'a> {
    /// The GS2 header, which the final message repeats.
    pub header: &'a str,
    /// The message after the header.
    pub bare: &'a str,
    pub authorization_id: Option<String>,
    pub user: String,
    pub nonce: &'a str,
    /// The user name is the id of a delegation token (KIP-48).
    pub is_token: bool,
}

impl<'a> ClientFirst<'a> {
    pub fn parse(message: &'a str) -> Option<Self> {
        let (binding, rest) = message.split_once(',').filter(|_| message.len() <= CLIENT_FIRST_BYTES)?;
        let (authorization_id, bare) = rest.split_once(',').filter(|_| matches!(binding, "n" | "y"))?;
        let mut attributes = bare.split(',');
        Some(Self {
            header: message.strip_suffix(bare)?,
            bare,
            authorization_id: match authorization_id {
                "" => None,
                id => Some(unescape(id.strip_prefix("a=")?)?),
            },
            user: unescape(attributes.next()?.strip_prefix("n=")?)?,
            nonce: nonce(attributes.next()?)?,
            is_token: attributes.any(|extension| extension.eq_ignore_ascii_case("tokenauth=true")),
        })
    }
}

pub(super) struct ServerFirst<'a> {
    pub nonce: &'a str,
    pub salt: Vec<u8>,
    pub iterations: u32,
}

impl<'a> ServerFirst<'a> {
    pub fn parse(message: &'a str) -> Option<Self> {
        let mut attributes = message.split(',');
        Some(Self {
            nonce: nonce(attributes.next()?)?,
            salt: decode(attributes.next()?.strip_prefix("s=")?)?,
            iterations: attributes.next()?.strip_prefix("i=")?.parse().ok()?,
        })
    }
}

pub(super) struct ClientFinal<'a> {
    pub without_proof: &'a str,
    pub header: Vec<u8>,
    pub nonce: &'a str,
    pub proof: Vec<u8>,
}

impl<'a> ClientFinal<'a> {
    pub fn parse(message: &'a str) -> Option<Self> {
        let (without_proof, proof) = message.rsplit_once(",p=")?;
        let mut attributes = without_proof.split(',');
        Some(Self {
            without_proof,
            header: decode(attributes.next()?.strip_prefix("c=")?)?,
            nonce: nonce(attributes.next()?)?,
            proof: decode(proof)?,
        })
    }
}

fn nonce(attribute: &str) -> Option<&str> {
    attribute
        .strip_prefix("r=")
        .filter(|nonce| !nonce.is_empty() && nonce.bytes().all(|b| b.is_ascii_graphic()))
}

pub(super) fn escape(name: &str) -> String {
    name.replace('=', "=3D").replace(',', "=2C")
}

fn unescape(escaped: &str) -> Option<String> {
    let name = escaped.replace("=2C", ",").replace("=3D", "=");
    (!name.is_empty() && !name.contains('\0') && escape(&name) == escaped).then_some(name)
}

pub(super) fn encode(bytes: impl AsRef<[u8]>) -> String {
    BASE64_STANDARD.encode(bytes)
}

pub(super) fn decode(text: &str) -> Option<Vec<u8>> {
    BASE64_STANDARD.decode(text).ok()
}
