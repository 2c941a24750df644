//! The space that moved replicas may take on a broker.

use ottla_types::BrokerId;

/// The share of a volume's free space that a drain may take. Producers need the rest meanwhile.
const MAX_PERCENT_OF_FREE: u64 = 90;

/// The bytes that a drain or a scale-up may copy to a broker.
#[must_use]
pub const fn scaling_room(free_bytes: u64) -> u64 {
    free_bytes / 100 * MAX_PERCENT_OF_FREE
}

/// # Errors
/// With a message for the user, if a broker cannot take the `incoming_bytes` of a drain or a scale-up.
pub fn check_room(broker: BrokerId, incoming_bytes: u64, free_bytes: u64) -> Result<(), String> {
    let room = scaling_room(free_bytes);
    if incoming_bytes <= room {
        return Ok(());
    }
    Err(format!(
        "broker {broker} would receive {} MiB, but has room for {} MiB; add storage or brokers",
        incoming_bytes >> 20,
        room >> 20
    ))
}
