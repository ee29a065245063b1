//! Samples the stacks of the whole process on `SIGPROF`, one profile at a time.

use std::io;
use std::sync::mpsc::{Receiver, RecvTimeoutError, sync_channel};
use std::sync::{Mutex, TryLockError};
use std::time::Duration;

use pprof::{Frames, ProfilerGuardBuilder};
use procfs_core::FromRead as _;
use procfs_core::process::Stat;

use super::encode::{Builder, Frame};

/// Samples per second of CPU time, as in Go. It is also the unit of the times in `/proc`.
const HERTZ: i32 = 100;
/// Unwinding from a signal handler can deadlock in these libraries, so their samples are skipped.
const NOT_UNWOUND: [&str; 4] = ["libc.", "libgcc", "libpthread", "vdso"];
/// The function that stands for the skipped samples, which include all system calls.
const SKIPPED: &str = "[kernel and C library]";

/// Held during a profile: the timer and the signal belong to the process.
static PROFILING: Mutex<()> = Mutex::new(());

/// Profiles for `duration` or until the future is dropped, and returns the gzipped profile.
pub(super) async fn profile(duration: Duration) -> io::Result<Vec<u8>> {
    // Nothing is sent: dropping this future disconnects the channel, which ends the sampling.
    let (_cancel_on_drop, canceled) = sync_channel(0);
    tokio::task::spawn_blocking(move || sample(duration, &canceled)).await?
}

fn sample(duration: Duration, canceled: &Receiver<()>) -> io::Result<Vec<u8>> {
    let _profiling = match PROFILING.try_lock() {
        Ok(guard) => guard,
        Err(TryLockError::Poisoned(poisoned)) => poisoned.into_inner(),
        Err(TryLockError::WouldBlock) => {
            return Err(io::Error::other("cpu profiling already in use"));
        }
    };

    let profiler = ProfilerGuardBuilder::default().frequency(HERTZ).blocklist(&NOT_UNWOUND).build();
    let profiler = profiler.map_err(|error| {
        let folder = std::env::temp_dir();
        io::Error::other(format!("{error}; the profiler must be able to write to {folder:?}"))
    })?;

    let ticks_before = cpu_ticks();
    if canceled.recv_timeout(duration) != Err(RecvTimeoutError::Timeout) {
        return Err(io::ErrorKind::Interrupted.into());
    }
    let ticks = cpu_ticks().zip(ticks_before).map_or(0, |(after, before)| after - before);
    let report = profiler.report().build().map_err(io::Error::other)?;
    // Stops the timer and its signals before the profile is encoded.
    drop(profiler);

    let mut profile = Builder::new(Duration::from_secs(1) / HERTZ.unsigned_abs());
    let mut skipped = ticks;
    for (frames, &count) in &report.data {
        profile.add(stack(frames), &frames.thread_name, count as i64);
        skipped -= count as i64;
    }
    if skipped > 0 {
        profile.add([Frame { function: SKIPPED.to_owned(), ..Frame::default() }], "", skipped);
    }
    profile.finish(report.timing.start_time, report.timing.duration)
}

/// The calls of a sample from the innermost, without those of the profiler itself.
fn stack(frames: &Frames) -> impl Iterator<Item = Frame> {
    let frames = frames.frames.iter().flatten().map(|symbol| Frame {
        function: symbol.name(),
        file: symbol.filename.as_ref().map(|path| path.display().to_string()).unwrap_or_default(),
        line: symbol.lineno(),
    });
    frames.skip_while(|frame| {
        let path = frame.function.trim_start_matches('<');
        path.starts_with("backtrace::") || path.starts_with("pprof::")
    })
}

/// The user and system time of the process, in hundredths of a second.
fn cpu_ticks() -> Option<i64> {
    let stat = env::os::read_kernel_file("/proc/self/stat")?;
    let stat = Stat::from_read(stat.as_bytes()).ok()?;
    Some((stat.utime + stat.stime).cast_signed())
}
