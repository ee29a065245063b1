//! Output of one key-value.

use go_format::{hex_escape, quote};
use proto::mvccpb::KeyValue;

use crate::json::Object;
use crate::{Hex, Output, header};

/// Writes a key and its value, each on a line.
pub fn pair(kv: &KeyValue, out: &mut Output) {
    bytes(&kv.key, out);
    bytes(&kv.value, out);
}

/// Writes bytes as a line.
pub fn bytes(bytes: &[u8], out: &mut Output) {
    match out.hex {
        Hex::On => {
            let escapes: Vec<[u8; 4]> = bytes.iter().copied().map(hex_escape).collect();
            out.line(escapes.as_flattened());
        }
        Hex::Off => out.line(bytes),
    }
}

/// A key-value as a JSON object.
pub fn kv_json(kv: &KeyValue) -> String {
    Object::new()
        .bytes("key", &kv.key)
        .number("create_revision", kv.create_revision)
        .number("mod_revision", kv.mod_revision)
        .number("version", kv.version)
        .bytes("value", &kv.value)
        .number("lease", kv.lease)
        .finish()
}

/// Writes a key-value in the `fields` format, with `prefix` before each name.
pub fn kv_lines(prefix: &str, kv: &KeyValue, out: &mut Output) {
    out.field(&format!("{prefix}Key"), quote(&kv.key));
    out.field(&format!("{prefix}CreateRevision"), kv.create_revision);
    out.field(&format!("{prefix}ModRevision"), kv.mod_revision);
    out.field(&format!("{prefix}Version"), kv.version);
    out.field(&format!("{prefix}Value"), quote(&kv.value));
    header::lease_line(&format!("{prefix}Lease"), kv.lease, out);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hexadecimal_output_allocates_nothing_for_each_byte() {
        let value: Vec<u8> = (0..=u8::MAX).collect();
        let mut out = Output::new(Hex::On);
        let allocations = allocation_counter::measure(|| bytes(&value, &mut out)).count_total;
        assert!(allocations <= 3, "{allocations}");

        let expected: String = value.iter().map(|byte| format!("\\x{byte:02x}")).collect();
        assert_eq!(out.bytes, format!("{expected}\n").as_bytes());
    }
}
