//! Takes BER values apart, and writes them as DER.

use x509_parser::asn1_rs::{Any, FromBer};

pub(super) const OCTETS: u8 = 0x04;
pub(super) const SEQUENCE: u8 = 0x30;
/// The tag `[0]` of a constructed value.
pub(super) const FIELD_0: u8 = 0xa0;
const CONSTRUCTED: u8 = 0x20;
const MAX_DEPTH: usize = 32;

#[derive(Clone, Copy)]
pub(super) struct Value<'a> {
    tag: u8,
    pub content: &'a [u8],
}

impl<'a> Value<'a> {
    /// The first value in `bytes`.
    pub fn parse(bytes: &'a [u8]) -> Option<Self> {
        Some(Self::split(bytes)?.0)
    }

    fn split(bytes: &'a [u8]) -> Option<(Self, &'a [u8])> {
        let (rest, any) = Any::from_ber(bytes).ok()?;
        Some((Self { tag: *bytes.first()?, content: any.data }, rest))
    }

    pub fn children(self) -> Option<Vec<Self>> {
        let (mut children, mut rest) = (Vec::new(), self.content);
        while !rest.is_empty() {
            let (child, after) = Self::split(rest)?;
            children.push(child);
            rest = after;
        }
        Some(children)
    }

    pub fn child(self, index: usize) -> Option<Self> {
        self.children()?.get(index).copied()
    }

    /// Gives every value a definite length, and joins the pieces of octet strings.
    pub fn to_der(self) -> Option<Vec<u8>> {
        self.convert(MAX_DEPTH)
    }

    fn convert(self, depth: usize) -> Option<Vec<u8>> {
        if self.tag & CONSTRUCTED == 0 || self.tag == OCTETS | CONSTRUCTED {
            return self.joined();
        }
        let convert = |(index, child): (usize, Self)| match (index, child.tag) {
            // In PKCS12, this is the ciphertext of an EncryptedContentInfo: an octet string with an implicit tag.
            (2, FIELD_0) => child.joined().or_else(|| child.convert(depth.checked_sub(1)?)),
            _ => child.convert(depth.checked_sub(1)?),
        };
        let children: Option<Vec<_>> = self.children()?.into_iter().enumerate().map(convert).collect();
        Some(der(self.tag, &children?.concat()))
    }

    fn joined(self) -> Option<Vec<u8>> {
        if self.tag & CONSTRUCTED == 0 {
            return Some(der(self.tag, self.content));
        }
        let pieces = self.children()?.into_iter().map(|piece| (piece.tag == OCTETS).then_some(piece.content));
        Some(der(self.tag & !CONSTRUCTED, &pieces.collect::<Option<Vec<_>>>()?.concat()))
    }
}

pub(super) fn der(tag: u8, content: &[u8]) -> Vec<u8> {
    let length = content.len().to_be_bytes();
    let length = &length[content.len().leading_zeros() as usize / 8..];
    match content.len() {
        short @ ..0x80 => [&[tag, short as u8], content].concat(),
        _ => [&[tag, 0x80 | length.len() as u8], length, content].concat(),
    }
}
