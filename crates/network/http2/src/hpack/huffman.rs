//! Decodes HPACK's Huffman code (RFC 7541, appendix B).
//!
//! The code is canonical: codes ascend with their length and then with their symbol, so the lengths
//! define it. Codes of up to 8 bits, which cover letters and digits, take one table lookup.

/// The end-of-string symbol, which must not occur. A prefix of its code, all ones, pads a string.
const EOS: u16 = 256;
const BITS_MAX: usize = 30;

/// The length of each symbol's code.
#[rustfmt::skip]
const LENGTHS: [u8; 257] = [
    13, 23, 28, 28, 28, 28, 28, 28, 28, 24, 30, 28, 28, 30, 28, 28,
    28, 28, 28, 28, 28, 28, 30, 28, 28, 28, 28, 28, 28, 28, 28, 28,
     6, 10, 10, 12, 13,  6,  8, 11, 10, 10,  8, 11,  8,  6,  6,  6,
     5,  5,  5,  6,  6,  6,  6,  6,  6,  6,  7,  8, 15,  6, 12, 10,
    13,  6,  7,  7,  7,  7,  7,  7,  7,  7,  7,  7,  7,  7,  7,  7,
     7,  7,  7,  7,  7,  7,  7,  7,  8,  7,  8, 13, 19, 13, 14,  6,
    15,  5,  6,  5,  6,  5,  6,  6,  6,  5,  7,  7,  6,  6,  6,  5,
     6,  7,  6,  5,  5,  6,  7,  7,  7,  7,  7, 15, 11, 14, 13, 28,
    20, 22, 20, 20, 22, 22, 22, 23, 22, 23, 23, 23, 23, 23, 24, 23,
    24, 24, 22, 23, 24, 23, 23, 23, 23, 21, 22, 23, 22, 23, 23, 24,
    22, 21, 20, 22, 22, 23, 23, 21, 23, 22, 22, 24, 21, 22, 23, 23,
    21, 21, 22, 21, 23, 22, 23, 23, 20, 22, 22, 22, 23, 22, 22, 23,
    26, 26, 20, 19, 22, 23, 22, 25, 26, 26, 26, 27, 27, 26, 24, 25,
    19, 21, 26, 27, 27, 26, 27, 24, 21, 21, 26, 26, 28, 27, 27, 27,
    20, 24, 20, 21, 22, 21, 21, 23, 22, 22, 25, 25, 24, 24, 26, 23,
    26, 27, 26, 26, 27, 27, 27, 27, 27, 28, 27, 27, 27, 27, 27, 26,
    30,
];

struct Tables {
    /// By the next 8 bits: the symbol and the length of its code, or length 0 if it is longer.
    short: [(u8, u8); 256],
    /// The symbols in the order of their codes.
    symbols: [u16; 257],
    /// By length: the first code that is too large to have it, and the number of codes up to there.
    ends: [(u32, u32); BITS_MAX + 1],
}

static TABLES: Tables = {
    let mut tables = Tables { short: [(0, 0); 256], symbols: [0; 257], ends: [(0, 0); 31] };
    let mut code = 0;
    let mut count = 0;
    let mut length = 1;
    while length <= BITS_MAX {
        code <<= 1;
        let mut symbol = 0;
        while symbol < LENGTHS.len() {
            if LENGTHS[symbol] as usize == length {
                let mut suffix = 0;
                while length <= 8 && suffix < 1 << (8 - length) {
                    tables.short[code << (8 - length) | suffix] = (symbol as u8, length as u8);
                    suffix += 1;
                }
                tables.symbols[count] = symbol as u16;
                code = code + 1;
                count = count + 1;
            }
            symbol += 1;
        }
        tables.ends[length] = (code as u32, count as u32);
        length += 1;
    }
    tables
};

/// Appends the decoded `input` to `output`; `None` if it is invalid.
pub(super) fn decode(mut input: &[u8], output: &mut Vec<u8>) -> Option<()> {
    // The highest `count` bits are undecoded input.
    let mut bits = 0_u64;
    let mut count = 0;
    loop {
        while count <= 56
            && let Some(byte) = input.split_off_first()
        {
            bits |= u64::from(*byte) << (56 - count);
            count += 8;
        }
        // Up to seven ones at the end are padding.
        if count < 8 && bits.leading_ones() == count {
            return Some(());
        }

        let (symbol, length) = match TABLES.short[(bits >> 56) as usize] {
            (_, 0) => long_code((bits >> 32) as u32)?,
            (symbol, length) => (symbol, u32::from(length)),
        };
        count = count.checked_sub(length)?;
        bits <<= length;
        output.push(symbol);
    }
}

/// The symbol and the length of the code that `bits` starts with.
fn long_code(bits: u32) -> Option<(u8, u32)> {
    let (symbol, length) = (9..=BITS_MAX).find_map(|length| {
        let code = bits >> (32 - length);
        let (end, count) = TABLES.ends[length];
        (code < end).then(|| (TABLES.symbols[(count - (end - code)) as usize], length))
    })?;
    (symbol != EOS).then_some((symbol as u8, length as u32))
}
