//! A metric that can increase and decrease.

use super::shard::add_float;
use super::text::Writer;
use super::{Metric, Sealed};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// A metric that can increase and decrease. Clones share the value.
#[derive(Clone, Default)]
pub struct Gauge {
    bits: Arc<AtomicU64>,
}

impl Gauge {
    /// An unregistered gauge, at zero.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Sets the value.
    pub fn set(&self, value: f64) {
        self.bits.store(value.to_bits(), Ordering::Relaxed);
    }

    /// Adds one.
    pub fn inc(&self) {
        self.add(1.0);
    }

    /// Subtracts one.
    pub fn dec(&self) {
        self.add(-1.0);
    }

    /// Adds `value`, which may be negative.
    pub fn add(&self, value: f64) {
        add_float(&self.bits, value);
    }

    /// The current value.
    #[must_use]
    pub fn value(&self) -> f64 {
        f64::from_bits(self.bits.load(Ordering::Relaxed))
    }
}

impl Metric for Gauge {}

impl Sealed for Gauge {
    fn write(&self, writer: &mut Writer<'_>, name: &str, labels: &str) {
        writer.sample(name, labels, self.value());
    }
}
