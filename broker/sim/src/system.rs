//! Replaces the C library's clock, entropy and thread creation for this process.
//!
//! `Instant`, `SystemTime`, Tokio's timers and `select!`, `HashMap` ordering, UUIDs and `rand` all end in these
//! three functions, so the broker and its dependencies are deterministic without being changed.

use rand::rngs::SmallRng;
use rand::{Rng, SeedableRng};
use std::cell::{Cell, RefCell};
use std::ffi::{c_int, c_uint, c_void};
use std::pin::Pin;
use std::task::{Context, Poll};

/// The wall clock at the start of a run: 2026-01-01T00:00:00Z.
pub const START_WALL_MS: i64 = 1_767_225_600_000;

thread_local! {
    /// Absent in the parent process, which keeps the real clock and entropy.
    static ENTROPY: RefCell<Option<SmallRng>> = const { RefCell::new(None) };
    static NOW_MS: Cell<u64> = const { Cell::new(0) };
    static CLOCK: Cell<Option<HostClock>> = const { Cell::new(None) };
}

/// How the clocks of one host deviate from simulated time.
#[derive(Debug, Clone, Copy, Default)]
pub struct HostClock {
    pub drift_ppm: i64,
    pub wall_offset_ms: i64,
}

impl HostClock {
    /// Makes this the clock that the process reads.
    pub fn enter(self) {
        CLOCK.set(Some(self));
    }

    pub fn wall_ms(self) -> i64 {
        self.read_ns(libc::CLOCK_REALTIME) / 1_000_000
    }

    fn read_ns(self, id: libc::clockid_t) -> i64 {
        // The monotonic clock starts at a day of uptime, so that durations can be subtracted from it.
        let origin_ms =
            if id == libc::CLOCK_REALTIME { START_WALL_MS + self.wall_offset_ms } else { 86_400_000 };
        origin_ms * 1_000_000 + now_ms() as i64 * (1_000_000 + self.drift_ppm)
    }
}

/// Switches to simulated time and entropy. Must precede the first `HashMap` and the first random number.
pub fn virtualize(seed: u64) {
    ENTROPY.set(Some(SmallRng::seed_from_u64(seed)));
    HostClock::default().enter();
}

/// Simulated milliseconds since the start of the run.
pub fn now_ms() -> u64 {
    NOW_MS.get()
}

/// Advances simulated time by one millisecond, the resolution of Tokio's timers.
pub fn tick() {
    NOW_MS.set(now_ms() + 1);
}

#[unsafe(no_mangle)]
extern "C" fn clock_gettime(id: libc::clockid_t, out: *mut libc::timespec) -> c_int {
    // SAFETY: the caller passes a writable `timespec`, as clock_gettime(2) requires.
    unsafe {
        let Some(clock) = CLOCK.get() else {
            return libc::syscall(libc::SYS_clock_gettime, id, out) as c_int;
        };
        let ns = clock.read_ns(id);
        out.write(libc::timespec { tv_sec: ns / 1_000_000_000, tv_nsec: ns % 1_000_000_000 });
    }
    0
}

#[unsafe(no_mangle)]
extern "C" fn getrandom(buffer: *mut u8, length: usize, flags: c_uint) -> isize {
    // SAFETY: the caller passes `length` writable bytes, as getrandom(2) requires.
    ENTROPY.with_borrow_mut(|entropy| unsafe {
        let Some(entropy) = entropy else {
            return libc::syscall(libc::SYS_getrandom, buffer, length, flags) as isize;
        };
        (0..length).for_each(|index| buffer.add(index).write(entropy.next_u32() as u8));
        length as isize
    })
}

/// Storage then does its parallel work on the calling thread, and any other use of a thread fails the run.
#[unsafe(no_mangle)]
extern "C" fn pthread_create(_: *mut c_void, _: *const c_void, _: *const c_void, _: *mut c_void) -> c_int {
    libc::EAGAIN
}

/// Lets Tokio spawn a future that is not `Send`.
pub struct OnOnlyThread(pub Pin<Box<dyn Future<Output = ()>>>);

// SAFETY: `pthread_create` refuses every thread, so there is no other one to which it could be sent.
unsafe impl Send for OnOnlyThread {}

impl Future for OnOnlyThread {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        self.0.as_mut().poll(context)
    }
}
