//! Reads Java's former key store format: a header, entries with big-endian lengths, and a SHA-1 digest.

use super::ber::Value;
use super::stores::{Entries, KeyEntry};
use aws_lc_rs::digest::{SHA1_FOR_LEGACY_USE_ONLY, SHA1_OUTPUT_LEN, digest};
use rustls::pki_types::CertificateDer;

pub(super) const MAGIC: [u8; 4] = [0xfe, 0xed, 0xfe, 0xed];
/// The format puts these words between the password and the content when it computes the digest.
const DIGEST_WORDS: &[u8] = b"Mighty Aphrodite";
const KEY_ENTRY: usize = 1;
const TRUSTED_ENTRY: usize = 2;

/// As in Java, the digest is not checked without a password, and the certificates can still be read.
pub(super) fn read(bytes: &[u8], password: &str, key_password: Option<&str>) -> Result<Entries, String> {
    const MALFORMED: &str = "the JKS store is malformed or incomplete";
    let (content, expected) = bytes.split_last_chunk::<SHA1_OUTPUT_LEN>().ok_or(MALFORMED)?;
    let entries = Reader(content).entries(key_password.unwrap_or(password)).ok_or(MALFORMED)?;
    if !password.is_empty() && hash(password, &[DIGEST_WORDS, content].concat()) != expected {
        return Err("the password of the JKS store is wrong, or the store is damaged".to_owned());
    }
    Ok(entries)
}

struct Reader<'a>(&'a [u8]);

impl<'a> Reader<'a> {
    fn entries(mut self, key_password: &str) -> Option<Entries> {
        let (_magic, _version) = (self.number(4)?, self.number(4).filter(|version| *version == 2)?);
        let mut entries = Entries::default();
        for _ in 0..self.number(4)? {
            let (kind, _alias, _created) = (self.number(4)?, self.field(2)?, self.0.split_off(..8)?);
            match kind {
                TRUSTED_ENTRY => entries.trusted.push(self.certificate()?),
                KEY_ENTRY => {
                    let key = decrypt(self.field(4)?, key_password);
                    let chain: Vec<_> =
                        (0..self.number(4)?).map(|_| self.certificate()).collect::<Option<_>>()?;
                    entries.trusted.extend(chain.first().cloned());
                    entries.has_locked_key |= key.is_none();
                    entries.keys.extend(key.map(|key| KeyEntry { key, chain }));
                }
                _ => return None,
            }
        }
        Some(entries)
    }

    fn number(&mut self, bytes: usize) -> Option<usize> {
        Some(self.0.split_off(..bytes)?.iter().fold(0, |number, byte| number << 8 | usize::from(*byte)))
    }

    fn field(&mut self, length_bytes: usize) -> Option<&'a [u8]> {
        let length = self.number(length_bytes)?;
        self.0.split_off(..length)
    }

    fn certificate(&mut self) -> Option<CertificateDer<'static>> {
        let _type = self.field(2)?;
        Some(self.field(4)?.to_vec().into())
    }
}

/// The key lies between a salt and its digest, masked with a chain of digests that starts from the salt.
fn decrypt(key_info: &[u8], password: &str) -> Option<Vec<u8>> {
    let (salt, rest) = Value::parse(key_info)?.child(1)?.content.split_first_chunk::<SHA1_OUTPUT_LEN>()?;
    let (masked, expected) = rest.split_last_chunk::<SHA1_OUTPUT_LEN>()?;
    let mask = std::iter::successors(Some(hash(password, salt)), |block| Some(hash(password, block)));
    let key: Vec<u8> = masked.iter().zip(mask.flatten()).map(|(byte, mask)| byte ^ mask).collect();
    (hash(password, &key) == expected).then_some(key)
}

fn hash(password: &str, content: &[u8]) -> Vec<u8> {
    let input: Vec<u8> =
        password.encode_utf16().flat_map(u16::to_be_bytes).chain(content.iter().copied()).collect();
    digest(&SHA1_FOR_LEGACY_USE_ONLY, &input).as_ref().to_vec()
}
