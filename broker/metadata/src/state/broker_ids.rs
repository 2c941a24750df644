//! A list of brokers in 16 bytes, which needs no allocation for up to three. Every partition has six such lists.

use ottla_types::BrokerId;
use std::fmt;
use std::ops::Deref;

const INLINE: usize = 3;

#[derive(Clone)]
pub struct BrokerIds(Storage);

#[derive(Clone)]
enum Storage {
    Inline {
        len: u8,
        ids: [BrokerId; INLINE],
    },
    #[expect(clippy::box_collection, reason = "only a thin pointer fits beside the tag")]
    Heap(Box<Vec<BrokerId>>),
}

const _: () = assert!(size_of::<BrokerIds>() == 16);

impl BrokerIds {
    /// Changes the list as a vector.
    pub fn edit(&mut self, change: impl FnOnce(&mut Vec<BrokerId>)) {
        let mut ids = self.to_vec();
        change(&mut ids);
        *self = ids.into();
    }
}

impl Default for BrokerIds {
    fn default() -> Self {
        Vec::new().into()
    }
}

impl From<Vec<BrokerId>> for BrokerIds {
    fn from(list: Vec<BrokerId>) -> Self {
        list.into_iter().collect()
    }
}

impl FromIterator<BrokerId> for BrokerIds {
    fn from_iter<I: IntoIterator<Item = BrokerId>>(list: I) -> Self {
        let mut list = list.into_iter();
        let mut ids = [BrokerId::NONE; INLINE];
        let mut len = 0;
        while let Some(id) = list.next() {
            let Some(slot) = ids.get_mut(usize::from(len)) else {
                return Self(Storage::Heap(Box::new(ids.into_iter().chain([id]).chain(list).collect())));
            };
            *slot = id;
            len += 1;
        }
        Self(Storage::Inline { len, ids })
    }
}

impl Deref for BrokerIds {
    type Target = [BrokerId];

    fn deref(&self) -> &[BrokerId] {
        match &self.0 {
            Storage::Inline { len, ids } => &ids[..usize::from(*len)],
            Storage::Heap(ids) => ids,
        }
    }
}

impl AsRef<[BrokerId]> for BrokerIds {
    fn as_ref(&self) -> &[BrokerId] {
        self
    }
}

impl<'a> IntoIterator for &'a BrokerIds {
    type Item = &'a BrokerId;
    type IntoIter = std::slice::Iter<'a, BrokerId>;

    fn into_iter(self) -> Self::IntoIter {
        self.iter()
    }
}

impl<T: AsRef<[BrokerId]>> PartialEq<T> for BrokerIds {
    fn eq(&self, other: &T) -> bool {
        **self == *other.as_ref()
    }
}

impl Eq for BrokerIds {}

impl fmt::Debug for BrokerIds {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        (**self).fmt(formatter)
    }
}
