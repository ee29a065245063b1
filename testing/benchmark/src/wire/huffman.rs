//! HPACK's Huffman code (RFC 7541, appendix B) for printable ASCII, the alphabet of gRPC headers.

use anyhow::{Result, ensure};

/// The symbols by code length. The code is canonical: it counts upward in this order.
const SYMBOLS: [(u32, &[u8]); 11] = [
    (5, b"012aceiost"),
    (6, b" %-./3456789=A_bdfghlmnpru"),
    (7, b":BCDEFGHIJKLMNOPQRSTUVWYjkqvwxyz"),
    (8, b"&*,;XZ"),
    (10, b"!\"()?"),
    (11, b"'+|"),
    (12, b"#>"),
    (13, b"\0$@[]~"),
    (14, b"^}"),
    (15, b"<`{"),
    (19, b"\\"),
];

/// The code and its length in bits, by symbol. The length is 0 for an unsupported symbol.
static CODES: [(u32, u32); 256] = {
    let mut codes = [(0, 0); 256];
    let (mut code, mut previous_bits, mut group) = (0, 0, 0);
    while group < SYMBOLS.len() {
        let (bits, symbols) = SYMBOLS[group];
        code <<= bits - previous_bits;
        let mut at = 0;
        while at < symbols.len() {
            codes[symbols[at] as usize] = (code, bits);
            code += 1;
            at += 1;
        }
        previous_bits = bits;
        group += 1;
    }
    codes
};

/// Encodes `text`; `None` if it is not printable ASCII.
pub fn encode(text: &[u8]) -> Option<Vec<u8>> {
    let mut out = Vec::with_capacity(text.len());
    let (mut pending, mut pending_bits) = (0_u32, 0);
    for symbol in text {
        let (code, bits) = Some(CODES[usize::from(*symbol)]).filter(|(_, bits)| *bits > 0)?;
        pending = (pending << bits) | code;
        pending_bits += bits;
        while pending_bits >= 8 {
            pending_bits -= 8;
            out.push((pending >> pending_bits) as u8);
        }
    }
    if pending_bits > 0 {
        out.push((pending << (8 - pending_bits)) as u8 | (0xff >> pending_bits));
    }
    Some(out)
}

/// Decodes `bytes`, and fails if the text is not printable ASCII.
pub fn decode(bytes: &[u8]) -> Result<Vec<u8>> {
    let mut text = Vec::new();
    let (mut code, mut bits, mut group) = (0_u32, 0, 0);
    for bit in bytes.iter().flat_map(|byte| (0..8).rev().map(move |at| (byte >> at) & 1)) {
        ensure!(group < SYMBOLS.len(), "a response header is not printable ASCII");
        code = (code << 1) | u32::from(bit);
        bits += 1;
        let (group_bits, symbols) = SYMBOLS[group];
        if bits == group_bits {
            let first = CODES[usize::from(symbols[0])].0;
            group += 1;
            if let Some(symbol) = symbols.get((code - first) as usize) {
                text.push(*symbol);
                (code, bits, group) = (0, 0, 0);
            }
        }
    }
    ensure!(bits < 8 && code == (1 << bits) - 1, "a response header has invalid padding");
    Ok(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn codes_match_rfc_7541() {
        let encoded = [0xf1, 0xe3, 0xc2, 0xe5, 0xf2, 0x3a, 0x6b, 0xa0, 0xab, 0x90, 0xf4, 0xff];
        assert_eq!(encode(b"www.example.com").unwrap(), encoded);
        assert_eq!(CODES[usize::from(b'\\')], (0x7fff0, 19));
    }

    #[test]
    fn printable_ascii_round_trips_and_other_text_is_refused() {
        let text: Vec<u8> = (b' '..=b'~').collect();
        assert_eq!(decode(&encode(&text).unwrap()).unwrap(), text);
        assert_eq!(encode("é".as_bytes()), None);
        assert!(decode(&[0xff; 4]).is_err());
    }
}
