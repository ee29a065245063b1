//! The process's variables in `/debug/vars`, under the names of Go's `expvar`.

use super::process;

/// Fields of Go's heap statistics, which report the process's resident memory.
const HEAP_FIELDS: [&str; 6] = ["Alloc", "TotalAlloc", "Sys", "HeapAlloc", "HeapSys", "HeapInuse"];

/// Fields of Go's runtime statistics that have no equivalent in oxetcd.
#[rustfmt::skip]
const ZERO_FIELDS: [&str; 19] = [
    "Lookups", "Mallocs", "Frees", "HeapIdle", "HeapReleased", "HeapObjects", "StackInuse",
    "StackSys", "MSpanInuse", "MSpanSys", "MCacheInuse", "MCacheSys", "BuckHashSys", "GCSys",
    "OtherSys", "NextGC", "LastGC", "PauseTotalNs", "NumGC",
];

/// Renders the variables as members of a JSON object, sorted by name.
pub fn debug_variables(command_line: &[String]) -> String {
    let line = telemetry::json_strings(command_line.iter().cloned());
    let descriptors = process::descriptors_max();
    let resident = process::resident_bytes().unwrap_or(0.0) as u64;
    let heap = HEAP_FIELDS.iter().map(|name| format!("\"{name}\":{resident}"));
    let zeros = ZERO_FIELDS.iter().map(|name| format!("\"{name}\":0"));
    let memory: Vec<String> = heap.chain(zeros).collect();
    format!(
        "\"cmdline\": {line},\n\"file_descriptor_limit\": {descriptors},\n\"memstats\": {{{}}}",
        memory.join(",")
    )
}
