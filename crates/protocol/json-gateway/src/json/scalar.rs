//! Parses the scalar forms that the protobuf JSON mapping accepts: strings, integers and base64.

use std::borrow::Cow;

use base64::Engine;
use base64::alphabet::{STANDARD, URL_SAFE};
use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};

use super::split::is_number;

/// Decimal digits of `u64::MAX`.
const DIGITS_MAX: usize = 20;

/// The content of a string token. `None` for other tokens and for unpaired surrogates.
pub(super) fn string(token: &str) -> Option<Cow<'_, str>> {
    let content = token.strip_prefix('"')?.strip_suffix('"')?;
    if content.contains('\\') {
        serde_json::from_str::<String>(token).ok().map(Cow::Owned)
    } else {
        Some(Cow::Borrowed(content))
    }
}

/// An integer written as a JSON number or as a string that holds one. A fraction or exponent is
/// accepted if the value is whole (`1.0`, `1e3`). The conversion is exact.
pub(super) fn integer<T: TryFrom<i128>>(token: &str) -> Option<T> {
    let text = string(token).unwrap_or(Cow::Borrowed(token));
    if !is_number(&text) {
        return None;
    }

    let (sign, text) = text.strip_prefix('-').map_or((1, &*text), |rest| (-1, rest));
    let (mantissa, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
    let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));

    let digits = [whole, fraction].concat();
    let significant = digits.trim_end_matches('0');
    if significant.is_empty() {
        return T::try_from(0).ok();
    }

    // The value is `significant` followed by `zeros` zeros. A negative count means a fraction,
    // which fails the conversion.
    let shift = i64::try_from(significant.len()).ok()? - i64::try_from(whole.len()).ok()?;
    let zeros = u32::try_from(exponent.parse::<i64>().ok()?.checked_sub(shift)?).ok()?;
    let significant = significant.trim_start_matches('0');
    if significant.len() + zeros as usize > DIGITS_MAX {
        return None;
    }
    T::try_from(sign * significant.parse::<i128>().ok()? * 10_i128.pow(zeros)).ok()
}

/// Base64 in the standard or the URL-safe alphabet, with or without padding. Like Go, ignores line
/// breaks and unused trailing bits.
pub(super) fn bytes(token: &str) -> Option<Vec<u8>> {
    const LENIENT: GeneralPurposeConfig = GeneralPurposeConfig::new()
        .with_decode_allow_trailing_bits(true)
        .with_decode_padding_mode(DecodePaddingMode::Indifferent);
    const STANDARD_ENGINE: GeneralPurpose = GeneralPurpose::new(&STANDARD, LENIENT);
    const URL_SAFE_ENGINE: GeneralPurpose = GeneralPurpose::new(&URL_SAFE, LENIENT);

    let mut text = string(token)?;
    // Go decides by the length with line breaks whether it expects padding.
    let is_padded = text.len().is_multiple_of(4);
    if text.contains('\n') || text.contains('\r') {
        text = Cow::Owned(text.replace(['\n', '\r'], ""));
    }
    let is_complete = if is_padded { text.len().is_multiple_of(4) } else { !text.ends_with('=') };
    if !is_complete {
        return None;
    }

    let is_url_safe = text.contains('-') || text.contains('_');
    let engine = if is_url_safe { &URL_SAFE_ENGINE } else { &STANDARD_ENGINE };
    engine.decode(text.as_bytes()).ok()
}
