//! Reads the primitives of Avro and Protobuf.

/// The error says why a record cannot be read with a schema.
pub(crate) type Result<T> = std::result::Result<T, &'static str>;

const TRUNCATED: &str = "it ends too early";
const MAX_VARINT_BYTES: usize = 10;

/// The bytes that are not read yet.
pub(crate) struct Input<'a>(pub &'a [u8]);

pub(crate) const fn from_zigzag(value: u64) -> i64 {
    (value >> 1).cast_signed() ^ -(value & 1).cast_signed()
}

impl<'a> Input<'a> {
    pub fn take(&mut self, length: impl TryInto<usize>) -> Result<&'a [u8]> {
        let length = length.try_into().map_err(|_| "a length is negative")?;
        self.0.split_off(..length).ok_or(TRUNCATED)
    }

    pub fn array<const N: usize>(&mut self) -> Result<[u8; N]> {
        self.take(N)?.try_into().map_err(|_| TRUNCATED)
    }

    pub fn varint(&mut self) -> Result<u64> {
        let mut value = 0;
        for index in 0..MAX_VARINT_BYTES {
            let [byte] = self.array()?;
            value |= u64::from(byte & 0x7f) << (7 * index);
            if byte < 0x80 {
                return Ok(value);
            }
        }
        Err("a number is too long")
    }

    pub fn zigzag(&mut self) -> Result<i64> {
        self.varint().map(from_zigzag)
    }
}
