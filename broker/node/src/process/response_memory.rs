//! Charges the responses that the broker receives as a client: as a follower, as a mirror and for the console.

use ottla_client::{Reservation, ResponseMemory};
use ottla_metadata::memory::{Claimant, Ledger, Use};
use std::sync::Arc;

#[derive(Debug)]
struct Account {
    ledger: Arc<Ledger>,
    of: Use,
}

pub fn response_memory(ledger: &Arc<Ledger>, of: Use) -> Arc<dyn ResponseMemory> {
    Arc::new(Account { ledger: ledger.clone(), of })
}

impl ResponseMemory for Account {
    fn try_reserve(&self, bytes: usize) -> Option<Reservation> {
        // Charging comes first, so that two threads cannot both take the last free memory.
        let charge = self.ledger.charge(self.of, bytes);
        // A follower asks for less instead. If it waited, it would hold up every producer.
        let is_granted = self.of == Use::Replication || self.ledger.fits(self.of, Claimant::Running, 0);
        is_granted.then(|| Arc::new(charge) as Reservation)
    }

    fn is_short(&self) -> bool {
        !self.ledger.fits(self.of, Claimant::New, self.ledger.used_bytes(self.of))
    }

    fn report_wait(&self) {
        self.ledger.count_refusal(self.of);
    }
}
