//! An index that was deleted or damaged while its log was closed is rebuilt, and no other is.

use super::*;

/// Four segments with overlapping transactions, of which all but the second have an abort marker.
fn overlapping_transactions(seed: u64) -> (SimDisk, Log) {
    let (disk, mut log) = create(seed);
    write(&mut log, 8);
    transaction(&mut log, Abort);
    log.roll(NOW).unwrap();
    transaction(&mut log, Commit);
    write(&mut log, 9);
    log.roll(NOW).unwrap();
    transaction(&mut log, Abort);
    end(&mut log, 8, Abort);
    log.roll(NOW).unwrap();
    end(&mut log, 9, Abort);
    write(&mut log, 8);
    transaction(&mut log, Abort);
    checkpoint(&mut log);
    (disk, log)
}

fn remove(disk: &SimDisk, names: &[String]) {
    names.iter().for_each(|name| disk.remove_file(&Path::new(DIR).join(name)).unwrap());
    disk.sync_dir(Path::new(DIR)).unwrap();
}

fn transaction_indexes(disk: &SimDisk) -> Vec<Vec<u8>> {
    let read = |name: &String| disk.read_all(&Path::new(DIR).join(name)).unwrap();
    files(disk, ".txnindex").iter().map(read).collect()
}

#[test]
fn deleted_transaction_indexes_are_rebuilt_exactly() {
    for deleted in [0..1, 1..2, 2..3, 0..3] {
        let (disk, _) = overlapping_transactions(1);
        let before = transaction_indexes(&disk);
        remove(&disk, &files(&disk, ".txnindex")[deleted.clone()]);
        assert_eq!(aborted(&mut restart(&disk)), [1, 6, 0, 5, 11], "{deleted:?}");
        assert_eq!(transaction_indexes(&disk), before, "{deleted:?}");
    }
}

#[test]
fn an_index_that_changes_while_its_log_is_open_never_hides_an_abort() {
    const TRANSACTIONS: i64 = 150;
    for position in (0..TRANSACTIONS as u64 * 34).step_by(29) {
        let (disk, mut log) = create(1);
        let all: Vec<_> = (0..TRANSACTIONS).map(|_| transaction(&mut log, Abort)).collect();
        checkpoint(&mut log);
        let path = Path::new(DIR).join(&files(&disk, ".txnindex")[0]);
        let before = disk.read_all(&path).unwrap();
        disk.flip_bit(&path, position, 4).unwrap();
        for &offset in all.iter().rev() {
            let Ok(listed) = log.aborted_transactions(offset, offset + 1) else { break };
            assert_eq!(
                listed.iter().map(|it| (it.producer_id.0, it.first_offset)).collect::<Vec<_>>(),
                [(7, offset)]
            );
        }
        // The first two bytes of an entry are its version, which has no meaning.
        assert!(log.damage().is_some() || position % 34 < 2, "byte {position}");
        assert_eq!(aborted(&mut restart(&disk)), all);
        assert!(disk.read_all(&path).unwrap() == before || position % 34 < 2);
    }
}

#[test]
fn an_interrupted_rebuild_is_repeated() {
    for loses_power in [false, true] {
        common::for_each_crash_point(0, 1, |at| {
            let (disk, log) = overlapping_transactions(1);
            let recovery = Recovery { recovery_point: log.recovery_point(), ..Recovery::default() };
            disk.sync_volume(Path::new(DIR)).unwrap();
            remove(&disk, &files(&disk, "index"));
            disk.crash_at(at);
            let _ = open(&disk, recovery);
            let stopped = disk.has_stopped();
            if loses_power {
                disk.crash_machine()
            } else {
                disk.crash_process()
            }
            assert_eq!(aborted(&mut open(&disk, recovery).unwrap()), [1, 6, 0, 5, 11], "operation {at}");
            stopped
        });
    }
}

#[test]
fn only_segments_with_a_transaction_index_have_checksums_and_missing_ones_are_added() {
    let (disk, _) = overlapping_transactions(1);
    let checksums = files(&disk, ".ottla_aborted");
    assert_eq!(checksums.len(), 3);
    remove(&disk, &checksums);
    restart(&disk);
    assert_eq!(files(&disk, ".ottla_aborted"), checksums);
}

fn edit(disk: &SimDisk, name: &str, change: impl FnOnce(&mut Vec<u8>)) {
    let path = Path::new(DIR).join(name);
    let mut bytes = disk.read_all(&path).unwrap();
    change(&mut bytes);
    let file = disk.create(&path).unwrap();
    ottla_storage::write_all_at(&*file, &bytes, 0).unwrap();
    file.sync_data().unwrap();
}

/// Makes the first batch unreadable, so that a log which is scanned fails to open.
fn forbid_scan(disk: &SimDisk) {
    edit(disk, &files(disk, ".log")[0], |bytes| bytes[..61].fill(0xff));
}

fn after_reboot(log: &Log) -> Recovery {
    Recovery { recovery_point: log.recovery_point(), ..Recovery::default() }
}

const DAMAGES: [fn(&mut Vec<u8>); 6] = [
    Vec::clear,
    |bytes| bytes.truncate(bytes.len() - 34),
    |bytes| bytes.truncate(bytes.len() - 1),
    |bytes| bytes.fill(0),
    // This changes a producer id, so the entry remains plausible.
    |bytes| bytes[9] ^= 1,
    |bytes| bytes.extend([0x80; 34]),
];

#[test]
fn damaged_transaction_indexes_are_rebuilt_exactly() {
    for (kind, damage) in DAMAGES.into_iter().enumerate() {
        for (segment, trust_written) in (0..3).flat_map(|segment| [(segment, false), (segment, true)]) {
            let (disk, log) = overlapping_transactions(1);
            let recovery = Recovery { trust_written, ..after_reboot(&log) };
            let before = transaction_indexes(&disk);
            edit(&disk, &files(&disk, ".txnindex")[segment], damage);
            let case = format!("damage {kind} in index {segment}, {recovery:?}");
            assert_eq!(aborted(&mut open(&disk, recovery).unwrap()), [1, 6, 0, 5, 11], "{case}");
            assert_eq!(transaction_indexes(&disk), before, "{case}");
            forbid_scan(&disk);
            assert_eq!(aborted(&mut restart(&disk)), [1, 6, 0, 5, 11], "{case}");
        }
    }
}

#[test]
fn the_loss_of_entries_that_were_never_synced_is_detected_after_a_shutdown() {
    for kept in [0, 63, 64, 65, 129] {
        let (disk, mut log) = create(1);
        let expected: Vec<_> = (0..130).map(|_| transaction(&mut log, Abort)).collect();
        log.close().unwrap();
        edit(&disk, &files(&disk, ".txnindex")[0], |bytes| bytes.truncate(kept * 34));
        assert_eq!(aborted(&mut restart(&disk)), expected, "{kept} entries");
    }
}

#[test]
fn a_damaged_index_is_not_accepted_after_an_interrupted_rebuild() {
    for seed in 0..8 {
        common::for_each_crash_point(0, 1, |at| {
            let (disk, mut log) = create(seed);
            let expected = [transaction(&mut log, Abort), transaction(&mut log, Abort)];
            checkpoint(&mut log);
            edit(&disk, &files(&disk, ".txnindex")[0], |bytes| bytes.truncate(34));
            disk.crash_at(at);
            let _ = open(&disk, after_reboot(&log));
            let stopped = disk.has_stopped();
            disk.crash_machine();
            let mut log = open(&disk, after_reboot(&log)).unwrap();
            assert_eq!(aborted(&mut log), expected, "seed {seed}, operation {at}");
            stopped
        });
    }
}

#[test]
fn the_empty_files_of_an_earlier_version_get_their_checksums_without_a_scan() {
    let (disk, _) = overlapping_transactions(1);
    let names = files(&disk, ".ottla_aborted");
    let read = || names.iter().map(|name| disk.read_all(&Path::new(DIR).join(name)).unwrap()).collect();
    let before: Vec<_> = read();
    assert!(before.iter().all(|checksums| !checksums.is_empty()));
    names.iter().for_each(|name| edit(&disk, name, Vec::clear));
    forbid_scan(&disk);
    assert_eq!(aborted(&mut restart(&disk)), [1, 6, 0, 5, 11]);
    assert_eq!(read(), before);
}

#[test]
fn an_empty_file_of_an_earlier_version_still_exposes_a_deleted_index() {
    let (disk, _) = overlapping_transactions(1);
    files(&disk, ".ottla_aborted").iter().for_each(|name| edit(&disk, name, Vec::clear));
    remove(&disk, &files(&disk, ".txnindex"));
    assert_eq!(aborted(&mut restart(&disk)), [1, 6, 0, 5, 11]);
}

#[test]
fn a_rebuild_that_finds_other_entries_is_not_repeated() {
    let (disk, mut log) = overlapping_transactions(1);
    log.delete_records_before(3).unwrap();
    log.apply_retention(log.log_end_offset(), NOW).unwrap();
    remove(&disk, &files(&disk, ".txnindex"));
    assert_eq!(aborted(&mut restart(&disk)), [6, 5, 11]);
    forbid_scan(&disk);
    assert_eq!(aborted(&mut restart(&disk)), [6, 5, 11]);
}

#[test]
fn a_crash_during_appends_and_truncation_causes_no_scan() {
    for (seed, trust_written) in (0..8).map(|seed| (seed, seed == 0)) {
        common::for_each_crash_point(0, 1, |at| {
            let (disk, mut log) = overlapping_transactions(seed);
            let recovery = Recovery { trust_written, ..after_reboot(&log) };
            forbid_scan(&disk);
            // The loss of the snapshot would cause a scan too.
            disk.sync_volume(Path::new(DIR)).unwrap();
            transaction(&mut log, Abort);
            disk.crash_at(at);
            let _ = log.truncate_to(recovery.recovery_point, NOW);
            let _ = log.append_as_leader(&[common::marker(8, Abort, NOW)], LeaderEpoch(0), NOW);
            let stopped = disk.has_stopped();
            if trust_written {
                disk.crash_process()
            } else {
                disk.crash_machine()
            }
            let mut log = open(&disk, recovery).unwrap();
            assert!(aborted(&mut log).starts_with(&[1, 6, 0, 5, 11]), "seed {seed}, operation {at}");
            stopped
        });
    }
}
