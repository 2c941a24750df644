//! One timer for all the deadlines of a task.

use std::pin::Pin;
use std::task::{Context, Poll, Waker};
use std::time::Instant;
use tokio::time::Sleep;

/// Most deadlines are never reached. So the timer stays set when a wait ends early, and costs the next wait nothing
/// unless its deadline is earlier. The task is woken in vain when such a timer expires.
///
/// Several waits may share an alarm if their task polls all of them whenever it is woken.
#[derive(Debug, Default)]
pub struct Alarm {
    timer: Option<Timer>,
    /// The deadline of the timer that expired last.
    passed: Option<Instant>,
}

#[derive(Debug)]
struct Timer {
    sleep: Pin<Box<Sleep>>,
    waker: Waker,
}

impl Alarm {
    /// Is ready once `deadline` has passed.
    pub fn poll_until(&mut self, deadline: Instant, cx: &mut Context<'_>) -> Poll<()> {
        if let Some(expired) = self.timer.take_if(|timer| timer.sleep.is_elapsed()) {
            self.passed = Some(expired.sleep.deadline().into_std());
        }
        if Some(deadline) <= self.passed {
            return Poll::Ready(());
        }
        let wakes_in_time = |timer: &Timer| {
            timer.sleep.deadline().into_std() <= deadline && timer.waker.will_wake(cx.waker())
        };
        if self.timer.as_ref().is_some_and(wakes_in_time) {
            return Poll::Pending;
        }
        let mut sleep = Box::pin(tokio::time::sleep_until(deadline.into()));
        // A timer is not set if Tokio's budget is exhausted, and this one is polled only once.
        if Pin::new(&mut tokio::task::unconstrained(sleep.as_mut())).poll(cx).is_ready() {
            return Poll::Ready(());
        }
        self.timer = Some(Timer { sleep, waker: cx.waker().clone() });
        Poll::Pending
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::future::poll_fn;
    use std::time::Duration;

    #[tokio::test]
    async fn each_wait_ends_at_its_own_deadline_whatever_was_set_before() {
        for abandoned_ms in [1, 3_600_000] {
            let mut alarm = Alarm::default();
            let after = |ms| Instant::now() + Duration::from_millis(ms);
            _ = poll_fn(|cx| Poll::Ready(alarm.poll_until(after(abandoned_ms), cx))).await;
            let mut deadlines = vec![after(30), after(10), after(0), after(20)];
            let all = poll_fn(|cx| {
                for deadline in
                    deadlines.extract_if(.., |deadline| alarm.poll_until(*deadline, cx).is_ready())
                {
                    assert!(Instant::now() >= deadline);
                }
                if deadlines.is_empty() { Poll::Ready(()) } else { Poll::Pending }
            });
            tokio::select! {
                biased;
                () = tokio::time::sleep(Duration::from_secs(60)) => panic!("a wait was not woken"),
                () = all => {}
            }
        }
    }
}
