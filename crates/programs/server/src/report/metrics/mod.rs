//! The metrics and debug variables that describe the process rather than a part of the member.

mod go_compat;
mod process;
mod variables;

use config::Config;
use telemetry::Registry;

pub use process::{open_files, register as register_process_metrics};
pub use variables::debug_variables;

/// Creates the registry of an instance. Must be called in the runtime that serves clients.
pub fn registry(config: &Config) -> Registry {
    let registry = Registry::new();
    process::register(&registry);
    go_compat::register(&registry);
    let features = registry.gauges(
        "etcd_server_feature_enabled",
        "Whether a feature is enabled. 1 if so, 0 otherwise.",
        &["name", "stage"],
    );
    for (name, stage, on) in config.feature_gates.with_stages() {
        features.with(&[name, stage]).set(f64::from(u8::from(on)));
    }
    registry
}
