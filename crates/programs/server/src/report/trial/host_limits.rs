//! The host's limits by which a member sizes its budgets, once, at its start.
//!
//! The other facts that it reads only once need no check here:
//!
//! | fact | after a change |
//! |---|---|
//! | the number of cores | surplus threads only wait for their turn |
//! | the listeners' addresses, the default route | `restart-fails`, `member-unreachable` |
//! | the system's root certificates, proxy and S3 variables | `peer-link-broken` or `backup-failing`, once a connection fails |
//! | the configuration file, the token key | `restart-changes-settings` |

use config::Config;

use crate::memory;

/// A smaller loss of memory fits the budgets' headroom. A virtual machine's total can vary by
/// itself.
const MEMORY_LOSS_PERCENT_MIN: u64 = 10;

pub struct HostLimits {
    /// At most `--max-memory-bytes`.
    memory_bytes: u64,
    descriptors: usize,
}

impl HostLimits {
    pub fn read(config: &Config) -> Self {
        let planned = memory::planned_bytes(config.max_memory_bytes);
        let memory_bytes = planned.min(memory::detect_memory());
        Self { memory_bytes, descriptors: httpd::descriptor_limit() }
    }

    /// One sentence for each limit that is lower `now`.
    pub fn lowered_to(&self, now: &Self) -> Vec<String> {
        let mut lowered = Vec::new();
        if now.memory_bytes < self.memory_bytes / 100 * (100 - MEMORY_LOSS_PERCENT_MIN) {
            let [before, after] = [self, now].map(|it| display::size(it.memory_bytes));
            lowered.push(format!("its memory has fallen from {before} to {after}"));
        }
        if now.descriptors < self.descriptors {
            let [before, after] = [self, now].map(|it| it.descriptors);
            lowered.push(format!("its limit on open files has fallen from {before} to {after}"));
        }
        lowered
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_clear_loss_of_memory_is_reported() {
        let limits = |mb: u64| HostLimits { memory_bytes: mb * 1_000_000, descriptors: 1024 };
        let after = |mb| limits(800).lowered_to(&limits(mb)).concat();
        assert_eq!([1600, 800, 760].map(after), [""; 3]);
        assert_eq!(after(400), "its memory has fallen from 800 MB to 400 MB");
    }
}
