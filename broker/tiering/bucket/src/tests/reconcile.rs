use super::*;
use crate::reconcile::{LocalLog, common_end, fit, foreign_offsets};

fn log(epochs: &[(i32, Offset)], start_offset: Offset, end_offset: Offset) -> LocalLog {
    LocalLog {
        history: history(epochs, end_offset),
        start_offset,
        local_start_offset: start_offset,
        is_attached: true,
    }
}

#[test]
fn an_empty_manifest_deletes_only_records_that_its_author_can_have_seen() {
    for (later_epoch_start, expected_start) in [(10, 10), (12, 10), (4, 2)] {
        let mut manifest = Manifest::default();
        manifest.number = 1;
        manifest.restart_at(10);
        let log = log(&[(0, 2), (1, later_epoch_start)], 2, 20);
        let matching_end = common_end(&manifest, &log);
        let start = run(fit(&mut manifest, &log, matching_end, true, Place::new().pages()));
        assert_eq!((start, manifest.end_offset), (Ok(expected_start), expected_start));
    }
}

#[test]
fn records_are_foreign_unless_the_log_has_them_or_has_deleted_them() {
    let mut manifest = Manifest::default();
    extend(&mut manifest, 1);
    let logs = [
        (log(&[(0, 0), (1, 10)], 0, 20), None),
        (log(&[(0, 0)], 0, 4), Some(4..10)),
        (log(&[(0, 0), (1, 6)], 0, 20), Some(6..10)),
        (log(&[(1, 10)], 10, 20), None),
    ];
    for (log, expected) in logs {
        assert_eq!(foreign_offsets(&manifest, &log, common_end(&manifest, &log)), expected, "{log:?}");
    }
}
