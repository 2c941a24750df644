//! Carries a large Raft message, such as a snapshot, in pieces that each fit one request.
//!
//! A piece is a `PeerQuorum` body of a zero byte, the length of the whole body (u64), the piece's position (u64)
//! and its bytes. Pieces are sent in order on one connection, and only to a peer whose handshake asks for them.

use bytes::{Buf, Bytes};
use std::collections::BTreeMap;

/// A body up to this size is sent whole, without asking the peer for its limit.
pub const MIN_PIECE_BYTES: usize = 2 << 10;
pub const MAX_PIECE_BYTES: usize = 128 << 10;
/// A whole body starts with the length of the cluster id, which is never zero.
const MARKER: u8 = 0;

pub fn split(body: &[u8], piece_bytes: usize) -> impl Iterator<Item = Vec<u8>> {
    let piece_bytes = piece_bytes.clamp(MIN_PIECE_BYTES, MAX_PIECE_BYTES);
    let total = (body.len() as u64).to_be_bytes();
    let positions = (0u64..).step_by(piece_bytes);
    body.chunks(piece_bytes)
        .zip(positions)
        .map(move |(bytes, at)| [&[MARKER][..], &total, &at.to_be_bytes(), bytes].concat())
}

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum PieceError {
    #[error("a piece does not continue the previous one")]
    Malformed,
    #[error("a message of {0} bytes does not fit into half of this broker's memory limit; raise the limit")]
    TooLarge(u64),
}

/// The incomplete messages of all connections.
#[derive(Debug)]
pub struct Assembler {
    partial: BTreeMap<u64, Vec<u8>>,
    /// Bounds the sum of their lengths.
    max_bytes: u64,
}

impl Assembler {
    pub fn new(max_bytes: u64) -> Self {
        Self { partial: BTreeMap::new(), max_bytes }
    }

    /// Returns the whole body once it has arrived. After an error the connection must be closed.
    pub fn receive(&mut self, connection: u64, mut body: Bytes) -> Result<Option<Bytes>, PieceError> {
        let mut partial = self.partial.remove(&connection).unwrap_or_default();
        if body.first() != Some(&MARKER) {
            return Ok(Some(body));
        }
        body.advance(1);
        let (total, position) =
            body.try_get_u64().ok().zip(body.try_get_u64().ok()).ok_or(PieceError::Malformed)?;
        let end = (partial.len() + body.len()) as u64;
        if position != partial.len() as u64 || end > total {
            return Err(PieceError::Malformed);
        }
        let held: u64 = self.partial.values().map(|other| other.len() as u64).sum();
        if total.saturating_add(held) > self.max_bytes {
            return Err(PieceError::TooLarge(total));
        }
        partial.extend_from_slice(&body);
        if end == total {
            return Ok(Some(partial.into()));
        }
        self.partial.insert(connection, partial);
        Ok(None)
    }

    pub fn connection_closed(&mut self, connection: u64) {
        self.partial.remove(&connection);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pieces_are_joined_in_order_and_within_the_limit() {
        let body: Vec<u8> = (0..5_000).map(|at| (at % 251) as u8).collect();
        let pieces: Vec<Bytes> = split(&body, 0).map(Bytes::from).collect();
        let mut assembler = Assembler::new(6_000);
        assert_eq!(assembler.receive(1, pieces[0].clone()), Ok(None));
        assert_eq!(assembler.receive(2, pieces[0].clone()), Err(PieceError::TooLarge(5_000)));
        assert_eq!(assembler.receive(2, pieces[1].clone()), Err(PieceError::Malformed));
        assert_eq!(assembler.receive(2, pieces[0].slice(..9)), Err(PieceError::Malformed));
        assert_eq!(assembler.receive(1, pieces[1].clone()), Ok(None));
        assert_eq!(assembler.receive(1, pieces[2].clone()), Ok(Some(body.into())));
        assert!(assembler.partial.is_empty());
    }
}
