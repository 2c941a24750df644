use super::run;
use crate::backup::Subject;
use crate::manifest::Author;
use crate::roll_call::{self, RollCall};
use crate::{Bucket, MemoryBucket};
use ottla_types::BrokerId;

fn call(bucket: &MemoryBucket) -> RollCall {
    run(RollCall::begin(bucket, "root", vec![BrokerId(1), BrokerId(2)])).unwrap()
}

fn write(bucket: &MemoryBucket, subject: &Subject, sequence: u64) {
    run(subject.store(bucket, Author { owner: 1, leader_epoch: 0 }, sequence, &())).unwrap();
}

#[test]
fn two_callers_share_a_call_and_its_answer() {
    let bucket = MemoryBucket::default();
    let calls = [call(&bucket), call(&bucket)];
    let answers = || calls.each_ref().map(|call| run(call.is_answered(&bucket)).unwrap());
    assert_eq!(answers(), [false, false]);
    run(bucket.delete(vec![roll_call::name("root")])).unwrap();
    assert_eq!(answers(), [true, true]);
}

#[test]
fn only_a_write_after_the_call_is_a_sign_of_life() {
    for subject in [Subject::checkpoints("root"), Subject::progress("root", BrokerId(2))] {
        let bucket = MemoryBucket::default();
        write(&bucket, &subject, 1);
        let call = call(&bucket);
        assert_eq!(run(call.is_answered(&bucket)), Ok(false));
        write(&bucket, &subject, 2);
        assert_eq!(run(call.is_answered(&bucket)), Ok(true));
    }
}

#[test]
fn the_next_report_is_expected_at_the_last_pace_and_within_a_minute() {
    let wait_ms = |times: &[u64], now| {
        let bucket = MemoryBucket::default();
        for time in times {
            write(&bucket, &Subject::progress("root", BrokerId(2)), *time);
        }
        call(&bucket).next_reports_in_ms(now)
    };
    assert_eq!(wait_ms(&[], 0), 0);
    assert_eq!(wait_ms(&[0, 7_000, 9_000], 9_500), 1_500);
    assert_eq!(wait_ms(&[9_000], 29_000), 40_000);
    assert_eq!(wait_ms(&[0, 3_600_000], 3_660_000), 0);
    // The clock of the caller is behind.
    assert_eq!(wait_ms(&[0, 3_600_000], 0), 60_000);
}
