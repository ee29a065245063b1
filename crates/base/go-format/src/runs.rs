//! Finds the runs of text that need no escapes, which are most of it and can be copied whole.

/// The compiler tests a block of this many bytes with a few vector instructions.
const BLOCK_BYTES: usize = 16;
/// The bytes that are taken character by character, from a block with a special byte on.
const MIXED_BYTES: usize = 2 * BLOCK_BYTES;

/// The length of the whole blocks at the start of `bytes` that have no special byte.
fn plain_blocks_len(bytes: &[u8], is_special: impl Fn(u8) -> bool) -> usize {
    // `any` would stop at each byte to test it, which prevents vectorization.
    let has_special = |block: &[u8; BLOCK_BYTES]| {
        block.iter().fold(false, |found, byte| found | is_special(*byte))
    };
    let (blocks, _) = bytes.as_chunks();
    BLOCK_BYTES * blocks.iter().take_while(|block| !has_special(block)).count()
}

/// Appends `text`. `push` escapes or appends one character, and is called at least for each that
/// has a special byte. `is_special` should not branch.
pub(crate) fn push_runs(
    out: &mut String,
    mut text: &str,
    is_special: impl Fn(u8) -> bool,
    mut push: impl FnMut(&mut String, char),
) {
    while !text.is_empty() {
        let plain_len = plain_blocks_len(text.as_bytes(), &is_special);
        let (plain, rest) = text.split_at(text.floor_char_boundary(plain_len));
        out.push_str(plain);

        // Escapes come in clusters, between which a copy would cost more than single characters.
        let (mixed, rest) = rest.split_at(rest.ceil_char_boundary(MIXED_BYTES));
        for character in mixed.chars() {
            push(out, character);
        }
        text = rest;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_runs_are_copied_whole_wherever_their_blocks_end() {
        for offset in 0..3 * BLOCK_BYTES {
            let plain = "a".repeat(offset) + &"ä✓".repeat(1000);
            let mut out = String::new();
            let mut visited = 0;
            let push = |out: &mut String, character| {
                visited += 1;
                out.push(if character == '?' { '!' } else { character });
            };
            push_runs(&mut out, &format!("{plain}?{plain}?"), |byte| byte == b'?', push);

            assert_eq!(out, format!("{plain}!{plain}!"));
            assert!(visited <= 2 * MIXED_BYTES, "{visited}");
        }
    }
}
