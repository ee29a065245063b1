//! Decides which unknown names a transaction may have.
//!
//! Go drops every unknown name. In a transaction that removes or changes the guard, so a write that
//! should have failed succeeds. Here a name is dropped only if that changes nothing.

/// The messages that make up a transaction's guard.
const GUARD_MESSAGES: [&str; 2] = ["etcdserverpb.TxnRequest", "etcdserverpb.Compare"];

/// What dropping an unknown enum name does to a comparison.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Effect {
    None,
    /// None if the comparison is with zero. A key's version is zero exactly if its revisions are.
    UnlessZero,
    Changes,
}

/// Whether unknown names matter in the message with this full name.
pub(super) fn is_guard(message: &str) -> bool {
    GUARD_MESSAGES.contains(&message)
}

/// Whether a JSON value is the default of some type, so that the field could as well be absent.
pub(super) fn is_default(value: &str) -> bool {
    let is_empty = |open, close| {
        let inner = value.strip_prefix(open).and_then(|rest| rest.strip_suffix(close));
        inner.is_some_and(|inner| inner.trim_ascii().is_empty())
    };
    matches!(value, "null" | "false" | "0" | "\"0\"" | "\"\"")
        || is_empty('[', ']')
        || is_empty('{', '}')
}

/// The effect of an unknown `name` in a comparison's `field`, which then is `EQUAL` or `VERSION`.
pub(super) fn of_enum_name(field: &str, name: &str) -> Effect {
    match (field, name.to_ascii_lowercase().as_str()) {
        (_, "" | "0")
        | ("result", "equal" | "equals" | "eq" | "=" | "==")
        | ("target", "version") => Effect::None,
        ("target", "create" | "create_revision" | "mod" | "mod_revision") => Effect::UnlessZero,
        _ => Effect::Changes,
    }
}
