//! A copy of the last small appends to a log, from which followers and consumers are served without a system call.

use crate::log_dir::RecentBudget;
use ottla_types::Offset;
use std::io::IoSlice;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

/// A larger append costs more to copy twice than to send from its file.
const MAX_APPEND_BYTES: usize = 16 << 10;
const MAX_BYTES: usize = 2 * MAX_APPEND_BYTES;

/// Contiguous bytes of one segment.
#[derive(Debug, Default)]
pub(crate) struct RecentBytes {
    segment: Offset,
    position: u64,
    bytes: Vec<u8>,
    /// The budget from which the capacity of `bytes` was taken.
    budget: Option<Arc<RecentBudget>>,
    is_used: bool,
}

impl RecentBytes {
    /// Remembers `slices`, which were written at `position`, if they are small and the budget allows.
    pub fn push(
        &mut self,
        budget: &Arc<RecentBudget>,
        segment: Offset,
        position: u64,
        slices: &[IoSlice<'_>],
    ) {
        let added: usize = slices.iter().map(|slice| slice.len()).sum();
        if added > MAX_APPEND_BYTES {
            return;
        }
        if (self.segment, self.position + self.bytes.len() as u64) != (segment, position) {
            self.bytes.clear();
            (self.segment, self.position) = (segment, position);
        }
        if self.bytes.len() + added > self.bytes.capacity() {
            self.grow(budget, (self.bytes.len() + added).next_power_of_two().min(MAX_BYTES));
        }
        let Some(room) = self.bytes.capacity().checked_sub(added) else { return };
        if self.bytes.len() > room {
            self.position += self.bytes.drain(..self.bytes.len() - room / 2).len() as u64;
        }
        slices.iter().for_each(|slice| self.bytes.extend_from_slice(slice));
        self.is_used = true;
    }

    fn grow(&mut self, budget: &Arc<RecentBudget>, capacity: usize) {
        let more = capacity - self.bytes.capacity();
        let add = |used: usize| Some(used + more).filter(|sum| *sum <= budget.limit_bytes.load(Relaxed));
        if more > 0 && budget.used_bytes.try_update(Relaxed, Relaxed, add).is_ok() {
            self.budget.get_or_insert_with(|| budget.clone());
            self.bytes.reserve_exact(capacity - self.bytes.len());
        }
    }

    pub fn get(&self, segment: Offset, position: u64, bytes: u64) -> Option<&[u8]> {
        let start = position.checked_sub(self.position).filter(|_| segment == self.segment)?;
        self.bytes.get(start as usize..(start + bytes) as usize)
    }

    /// Frees the copy if nothing was added since the previous call, or if the budget has shrunk below its use.
    pub fn release_idle(&mut self) {
        let is_overdrawn = self
            .budget
            .as_ref()
            .is_some_and(|budget| budget.used_bytes.load(Relaxed) > budget.limit_bytes.load(Relaxed));
        if !std::mem::take(&mut self.is_used) || is_overdrawn {
            *self = Self::default();
        }
    }
}

impl Drop for RecentBytes {
    fn drop(&mut self) {
        if let Some(budget) = &self.budget {
            budget.used_bytes.fetch_sub(self.bytes.capacity(), Relaxed);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn the_copy_equals_the_file_and_stays_within_its_budget(
            total in 0..50_000_usize,
            sizes in prop::collection::vec(prop_oneof![9 => 1..3_000_usize, 1 => 1..20_000_usize], 1..40),
        ) {
            let budget = Arc::new(RecentBudget { limit_bytes: total.into(), ..RecentBudget::default() });
            let (mut recent, mut file) = (RecentBytes::default(), Vec::new());
            for (index, size) in sizes.into_iter().enumerate() {
                let (batch, position) = (vec![index as u8; size], file.len() as u64);
                recent.push(&budget, 7, position, &[IoSlice::new(&batch)]);
                file.extend_from_slice(&batch);
                if total >= MAX_BYTES && size <= MAX_APPEND_BYTES {
                    prop_assert_eq!(recent.get(7, position, size as u64), Some(&batch[..]));
                }
                prop_assert_eq!(recent.get(8, position, size as u64), None);
                prop_assert!(file[recent.position as usize..].starts_with(&recent.bytes));
                prop_assert_eq!(budget.used_bytes.load(Relaxed), recent.bytes.capacity());
                prop_assert!(recent.bytes.capacity() <= total);
            }
            recent.release_idle();
            recent.release_idle();
            prop_assert_eq!(budget.used_bytes.load(Relaxed), 0);
        }
    }
}
