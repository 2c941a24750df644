//! The log directories vouch for the previous process only if they have all of its writes.

use crate::common::{Machine, for_each_crash_point};
use crate::durability::{append, end_of, log_of, lose_power, machine};
use ottla_storage::{Disk, Durability, LogDirs, PreviousRun, names, replace_file};
use ottla_types::BrokerEpoch;
use std::path::Path;

const KILLED: PreviousRun = PreviousRun { epoch: BrokerEpoch(7), was_killed: true };
const STOPPED: PreviousRun = PreviousRun { was_killed: false, ..KILLED };

/// A registered process with an unsynced record in each of two directories.
fn running(seed: u64) -> (Machine, LogDirs) {
    let machine = machine(seed).with_disks(&["/a", "/b"]);
    let dirs = machine.start();
    dirs.record_registration(KILLED.epoch);
    for partition in 0..2 {
        append(&log_of(&dirs, partition).unwrap(), 5_000).unwrap();
    }
    (machine, dirs)
}

#[test]
fn a_shutdown_is_trusted_after_a_power_loss_only_with_all_its_records() {
    for seed in 0..3 {
        for_each_crash_point(0, 1, |at| {
            let (mut machine, dirs) = running(seed);
            machine.disk.crash_at(at);
            dirs.shutdown(1);
            let was_interrupted = machine.disk.has_stopped();
            lose_power(&mut machine);
            let dirs = machine.start();
            if !was_interrupted || dirs.previous_run().is_some() {
                assert_eq!(dirs.previous_run(), Some(STOPPED));
                assert_eq!([0, 1].map(|partition| end_of(&dirs, partition)), [Some(1); 2], "{seed} {at}");
            }
            was_interrupted
        });
    }
}

#[test]
fn an_append_during_the_last_sync_leaves_the_shutdown_clean() {
    let (mut machine, dirs) = running(0);
    let [first, second] = [0, 1].map(|partition| log_of(&dirs, partition).unwrap());
    std::thread::scope(|scope| {
        // The shutdown plans the sync of the first log, and then waits for the second.
        let _held = second.lock();
        scope.spawn(|| dirs.shutdown(1));
        while first.lock().unflushed_since().is_some() {
            std::thread::yield_now();
        }
        append(&first, 5_000).unwrap();
    });
    lose_power(&mut machine);
    let dirs = machine.start();
    assert_eq!(dirs.previous_run(), Some(STOPPED));
    assert_eq!(end_of(&dirs, 0), Some(2));
}

#[test]
fn a_shutdown_counts_until_the_next_registration() {
    let (mut machine, dirs) = running(0);
    dirs.shutdown(1);
    for _ in 0..2 {
        lose_power(&mut machine);
        assert_eq!(machine.start().previous_run(), Some(STOPPED));
    }
    machine.start().record_registration(BrokerEpoch(8));
    assert_eq!(machine.start().previous_run(), Some(PreviousRun { epoch: BrokerEpoch(8), ..KILLED }));
}

#[test]
fn a_killed_process_is_trusted_on_its_own_volume_and_never_on_a_snapshot() {
    let (mut machine, _dirs) = running(0);
    machine.dirs.iter().for_each(|dir| _ = machine.disk.sync_volume(dir).unwrap());
    let snapshot = machine.disk.snapshot();
    machine.disk.crash_process();
    assert_eq!(machine.start().previous_run(), Some(KILLED));
    machine.disk = snapshot;
    assert_eq!([(); 2].map(|()| machine.start().previous_run()), [None; 2]);
}

#[test]
fn one_directory_of_an_earlier_run_discredits_all() {
    let (machine, dirs) = running(0);
    dirs.shutdown(1);
    drop(dirs);
    machine.disk.remove_file(&Path::new("/b").join(names::REGISTRATION)).unwrap();
    replace_file(&machine.disk, &Path::new("/b").join(names::SYNCED), b"6\n", Durability::Synced).unwrap();
    assert_eq!(machine.start().previous_run(), None);
}
