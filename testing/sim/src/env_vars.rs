//! Numeric test parameters from environment variables.

/// The variable's value, or `default` if it is unset.
///
/// # Panics
/// If the value is not a number, so that a typo cannot turn a long run into a short one.
#[must_use]
pub fn number(variable: &str, default: u64) -> u64 {
    let Some(text) = std::env::var_os(variable) else { return default };
    let number = text.to_str().and_then(|text| text.parse().ok());
    number.unwrap_or_else(|| panic!("{variable}={text:?} is not a number"))
}

/// Like [`number`], for a count of things to run.
///
/// # Panics
/// If the value is not a number, or is 0: an empty run would pass without testing anything.
#[must_use]
pub fn count(variable: &str, default: u64) -> u64 {
    let count = number(variable, default);
    assert!(count > 0, "{variable}=0 would test nothing");
    count
}
