//! Reads PKCS12 stores (RFC 7292).
//!
//! The library does all decryption, but takes only DER and one password. A store in BER, as Bouncy Castle writes
//! it, or one whose key has a password of its own, is passed to it part by part.

use super::ber::{FIELD_0, OCTETS, SEQUENCE, Value, der};
use super::names::{Name, is_self_issued};
use super::signature;
use super::stores::{Entries, KeyEntry};
use crate::certificates;
use p12_keystore::error::Error;
use p12_keystore::{CertificateBag, Pkcs12Archive, PrivateKeyBag};
use rustls::pki_types::CertificateDer;

const VERSION_3: &[u8] = b"\x02\x01\x03";
const DATA_OID: &[u8] = b"\x06\x09\x2a\x86\x48\x86\xf7\x0d\x01\x07\x01";
const SHROUDED_KEY_OID: &[u8] = b"\x06\x0b\x2a\x86\x48\x86\xf7\x0d\x01\x0c\x0a\x01\x02";

pub(super) fn read(bytes: &[u8], password: &str, key_password: Option<&str>) -> Result<Entries, String> {
    const UNREADABLE: &str = "the content is not PEM, JKS or a readable PKCS12 store";
    let store = Value::parse(bytes).and_then(Value::to_der).ok_or(UNREADABLE)?;
    // The library verifies the MAC before it reads any part.
    let (mut archive, has_locked_key) = match Pkcs12Archive::from_pkcs12(&store, password) {
        Ok(archive) => (archive, false),
        Err(Error::MacError(_)) if password.is_empty() => {
            return Err("the password of the PKCS12 store is missing; if it has none, give it one".to_owned());
        }
        Err(Error::MacError(_)) => return Err("the password of the PKCS12 store is wrong".to_owned()),
        Err(Error::UnsupportedEncryptionScheme) => {
            return Err("the PKCS12 store uses an unsupported algorithm, such as RC4 or RC2-128; \
                        convert it with keytool -importkeystore"
                .to_owned());
        }
        Err(error) => {
            read_parts(&store, password, key_password).ok_or_else(|| format!("{UNREADABLE} ({error})"))?
        }
    };
    archive.keys.sort_by(|a, b| a.friendly_name.cmp(&b.friendly_name));
    let keys = archive.keys.iter().filter_map(|key| key_entry(key, &archive.certs)).collect();
    // Java trusts the marked certificates and the leaf of each key. OpenSSL before 3.2 marks none.
    let is_marked = |bag: &CertificateBag| bag.trusted || bag.local_key_id.is_some();
    let has_marks = archive.certs.iter().any(is_marked);
    let trusted = archive.certs.iter().filter(|bag| !has_marks || is_marked(bag)).map(certificate).collect();
    Ok(Entries { keys, has_locked_key, trusted })
}

/// Also returns whether there is a key that neither password decrypts.
fn read_parts(store: &[u8], password: &str, key_password: Option<&str>) -> Option<(Pkcs12Archive, bool)> {
    let (mut whole, mut has_locked_key) = (Pkcs12Archive::default(), false);
    let mut add = |part: Pkcs12Archive| {
        whole.keys.extend(part.keys);
        whole.certs.extend(part.certs);
    };
    for safe in items_of(Value::parse(store)?.child(1)?)? {
        let value = Value::parse(&safe)?;
        if !value.content.starts_with(DATA_OID) {
            add(open_safe(&safe, password)?);
            continue;
        }
        for bag in items_of(value)? {
            let safe = data_of(&bag);
            match key_password.into_iter().chain([password]).find_map(|password| open_safe(&safe, password)) {
                Some(part) => add(part),
                None if Value::parse(&bag)?.content.starts_with(SHROUDED_KEY_OID) => has_locked_key = true,
                None => return None,
            }
        }
    }
    Some((whole, has_locked_key))
}

/// The items of the list in an unencrypted ContentInfo, as DER.
fn items_of(content_info: Value<'_>) -> Option<Vec<Vec<u8>>> {
    let list = Value::parse(content_info.child(1)?.child(0)?.content)?;
    list.children()?.into_iter().map(Value::to_der).collect()
}

/// An unencrypted ContentInfo with a list of one item.
fn data_of(item: &[u8]) -> Vec<u8> {
    der(SEQUENCE, &[DATA_OID, &der(FIELD_0, &der(OCTETS, &der(SEQUENCE, item)))].concat())
}

fn open_safe(safe: &[u8], password: &str) -> Option<Pkcs12Archive> {
    Pkcs12Archive::from_pkcs12(&der(SEQUENCE, &[VERSION_3, &data_of(safe)].concat()), password).ok()
}

/// Decrypts a PKCS#8 key. Unlike the PKCS#8 library, this has the 3DES scheme that Java has long required.
pub(super) fn decrypt_key(encrypted: &[u8], password: &str) -> Option<Vec<u8>> {
    let bag = der(SEQUENCE, &[SHROUDED_KEY_OID, &der(FIELD_0, encrypted)].concat());
    Some(open_safe(&data_of(&bag), password)?.keys.first()?.key.as_der().to_vec())
}

fn key_entry(key: &PrivateKeyBag, bags: &[CertificateBag]) -> Option<KeyEntry> {
    let id: Option<&[u8]> = key.local_key_id.as_ref().map(AsRef::as_ref);
    let by_id = bags.iter().find(|bag| id.is_some() && bag.local_key_id.as_deref() == id);
    let mut last = by_id.or_else(|| bags.iter().find(|bag| bag.friendly_name == key.friendly_name))?;
    let mut chain = vec![certificate(last)];
    while let Some(issuer) = issuer_of(last, bags)
        && !chain.contains(&certificate(issuer))
    {
        chain.push(certificate(issuer));
        last = issuer;
    }
    Some(KeyEntry { key: key.key.as_der().to_vec(), chain })
}

/// The format does not order its certificates, and a renewed CA has the name of its predecessor. One whose signature
/// cannot be verified here is still sent if there is no other, because the peer may support its algorithm.
fn issuer_of<'a>(bag: &CertificateBag, bags: &'a [CertificateBag]) -> Option<&'a CertificateBag> {
    let issued = certificates::parse(bag.cert.as_der()).ok()?;
    if is_self_issued(&issued) && signature::check(&issued, &issued).is_ok() {
        return None;
    }
    let wanted = Name::of(issued.issuer());
    let candidates = bags.iter().filter_map(|candidate| {
        let issuer = certificates::parse(candidate.cert.as_der()).ok()?;
        if Name::of(issuer.subject()) != wanted {
            return None;
        }
        let has_signed = signature::check(&issued, &issuer).is_ok();
        // A cross-signed certificate also leads to the root that it stands for.
        let is_cross_signed = !is_self_issued(&issuer);
        Some(((has_signed, !candidate.trusted, is_cross_signed, issuer.validity().not_after), candidate))
    });
    candidates.max_by_key(|(merits, _)| *merits).map(|(_, candidate)| candidate)
}

fn certificate(bag: &CertificateBag) -> CertificateDer<'static> {
    bag.cert.as_der().to_vec().into()
}
