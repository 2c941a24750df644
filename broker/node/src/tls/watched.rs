//! Follows the content of a file from poll to poll.
//!
//! Content counts only after two consecutive polls have seen it, so a file that is being written does not.

use ottla_security::tls::{FileContent, TlsError, TlsSettings};

/// The result of one poll of the files that a listener's settings name.
#[derive(Clone)]
pub(super) struct Files {
    pub keystore: FileContent,
    pub truststore: FileContent,
    pub revocation_lists: FileContent,
}

impl Files {
    pub fn read(settings: &TlsSettings) -> Self {
        Self {
            keystore: settings.read_keystore(),
            truststore: settings.read_truststore(),
            revocation_lists: settings.read_revocation_lists(),
        }
    }
}

/// A file, and the value that its settled content decodes to.
pub(super) struct Watched<T> {
    seen: FileContent,
    is_settled: bool,
    /// `None` if the file is not configured.
    decoded: Result<Option<T>, TlsError>,
}

impl<T> Watched<T> {
    pub fn new(seen: FileContent, decode: impl FnOnce(&[u8]) -> Result<T, TlsError>) -> Self {
        let mut watched = Self { seen, is_settled: true, decoded: Ok(None) };
        watched.decode_again(decode);
        watched
    }

    /// Returns true if new content has settled, and was decoded.
    pub fn observe(&mut self, seen: FileContent, decode: impl FnOnce(&[u8]) -> Result<T, TlsError>) -> bool {
        if self.seen != seen {
            self.seen = seen;
            self.is_settled = false;
            return false;
        }
        let was_settled = std::mem::replace(&mut self.is_settled, true);
        if !was_settled {
            self.decode_again(decode);
        }
        !was_settled
    }

    /// Does nothing while the content is not settled.
    pub fn decode_again(&mut self, decode: impl FnOnce(&[u8]) -> Result<T, TlsError>) {
        if self.is_settled {
            self.decoded = match &self.seen {
                Ok(bytes) => bytes.as_deref().map(decode).transpose(),
                Err(error) => Err(error.clone()),
            };
        }
    }

    /// The value of the last content that has settled.
    pub fn value(&self) -> Result<Option<&T>, TlsError> {
        self.decoded.as_ref().map(Option::as_ref).map_err(Clone::clone)
    }

    pub const fn is_settled(&self) -> bool {
        self.is_settled
    }

    pub fn has_content_of(&self, other: &Self) -> bool {
        self.seen == other.seen
    }
}
