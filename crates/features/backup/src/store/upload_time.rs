//! How long an upload may take before it counts as stuck.
//!
//! Neither the library for S3 nor a file system reports the progress of a request. So the timeout
//! follows the speed of the last object, and assumes a very slow link while that is unknown. On Linux,
//! a connection whose data is not acknowledged fails after 30 s regardless (`TCP_USER_TIMEOUT`).

use std::cell::Cell;
use std::time::Duration;

const MIB: f64 = (1 << 20) as f64;
/// The range of the time for one MiB. The longest allows for 10 kB/s, since a log and a full snapshot
/// may share a link of 30 kB/s.
const PER_MIB_MIN: Duration = Duration::from_secs(5);
const PER_MIB_MAX: Duration = Duration::from_secs(100);
/// How many times slower than the last object an upload may be.
const SLOWDOWN_MAX: f64 = 8.0;
/// The time of a smaller object shows the latency, and not the speed.
const MEASURED_BYTES_MIN: u64 = 256 << 10;

/// The time that one client's uploads get for their bytes.
#[derive(Default)]
pub struct UploadTime {
    per_mib: Cell<Option<Duration>>,
}

impl UploadTime {
    /// What `bytes` add to the timeout of a request.
    pub fn allowed(&self, bytes: u64) -> Duration {
        self.per_mib.get().unwrap_or(PER_MIB_MAX).mul_f64(bytes as f64 / MIB)
    }

    /// Records a whole object. Single parts may have gone only to a cache.
    pub fn record(&self, bytes: u64, took: Duration) {
        if bytes >= MEASURED_BYTES_MIN {
            let per_mib = took.mul_f64(SLOWDOWN_MAX * MIB / bytes as f64);
            self.per_mib.set(Some(per_mib.clamp(PER_MIB_MIN, PER_MIB_MAX)));
        }
    }

    /// Forgets the speed after a failure, since the link may have become slower.
    pub fn reset(&self) {
        self.per_mib.set(None);
    }
}
