//! The metrics of one server: handles that record values, and the registry that renders them.
//!
//! Handles are cheap to clone and lock-free. Labelled families lock only to look up a child, so hot
//! paths keep the child.

mod counter;
mod gauge;
mod histogram;
mod labelled;
mod registry;
mod shard;
mod text;

pub use counter::Counter;
pub use gauge::Gauge;
pub use histogram::{Histogram, exponential_buckets};
pub use labelled::{CHILDREN_MAX, Labelled};
pub use registry::{Kind, Registry, Samples};
pub use text::go_float;

use text::Writer;

/// A metric type that a family can hold: [`Counter`], [`Gauge`] or [`Histogram`].
pub trait Metric: Clone + Send + Sync + 'static + Sealed {}

/// Prevents other crates from implementing [`Metric`].
pub trait Sealed {
    /// Writes the samples of one metric; `labels` is the text between the braces.
    #[doc(hidden)]
    fn write(&self, writer: &mut Writer<'_>, name: &str, labels: &str);
}
