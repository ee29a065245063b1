//! Compares the HPACK decoder with an independent one.

use http2::hpack::{Decoder, Error};
use http2::{Meaning, block};
use loona_hpack::decoder::DecoderError;

use crate::features::Features;
use crate::input::Input;

/// A copy of its field, which shows whether a meaning stays with the right table entry.
struct Copied(Vec<u8>, Vec<u8>);

impl Meaning for Copied {
    fn parse(name: &[u8], value: &[u8]) -> Self {
        Self(name.to_vec(), value.to_vec())
    }
}

pub(super) fn seeds() -> Vec<Vec<u8>> {
    let input = |blocks: &[&[u8]]| -> Vec<u8> {
        blocks.iter().flat_map(|block| [&[block.len() as u8], *block].concat()).collect()
    };
    let large = [&[0x40, 100][..], &[b'n'; 100], &[0x7f, 3], &[b'v'; 130]].concat();
    let churn = [0x7e, 1, b'x'].repeat(40);
    vec![
        // RFC 7541, appendix C.4.
        input(&[
            b"\x82\x86\x84\x41\x8c\xf1\xe3\xc2\xe5\xf2\x3a\x6b\xa0\xab\x90\xf4\xff",
            b"\x82\x86\x84\xbe\x58\x86\xa8\xeb\x10\x64\x9c\xbf",
            b"\x82\x87\x85\xbf\x40\x88\x25\xa8\x49\xe9\x5b\xa9\x7d\x7f\x01v",
        ]),
        input(&[&(0x81..=0xbd).collect::<Vec<u8>>(), block::GRPC_HEADERS, block::GRPC_OK]),
        input(&[&large, &churn, b"\xbe\xd0", &churn, b"\x3f\xe1\x01\xbe", b"\x20\x3f\xe1\x1f\x82"]),
        // Huffman codes of 13, 23, 28 and 30 bits.
        input(&[b"\x14\x82\xff\xc7", b"\x04\x83\xff\xff\xb1", b"\x04\x84\xff\xff\xfe\x2f"]),
        input(&[b"\x44\x84\xff\xff\xff\xf3", b"\xbe"]),
    ]
}

/// The input is a sequence of blocks, each with its length in one byte.
pub(super) fn blocks(input: &[u8]) -> u64 {
    let (mut input, mut features) = (Input::new(input), Features::default());
    let (mut decoder, mut reference) = (Decoder::<Copied>::default(), loona_hpack::Decoder::new());
    reference.set_max_allowed_table_size(4096);
    let (mut count, mut total) = (0, 0);
    while !input.is_empty() {
        let (block, mut expected) = (input.bytes(), Vec::new());
        let verdict = reference.decode_with_cb(block, |name, value| {
            expected.push((name.into_owned(), value.into_owned()));
        });
        // The reference refuses a block of size updates alone, which is valid.
        let is_valid = matches!(verdict, Ok(()) | Err(DecoderError::SizeUpdateAtEnd));
        match decoder.decode(block, usize::MAX) {
            Ok(size) => total += size,
            Err(Error::TooLarge) => panic!("there is no limit"),
            Err(Error::Invalid(reason)) => {
                // The reference does not enforce that size updates come first.
                let is_late_update = reason.ends_with("follows a field") && !expected.is_empty();
                assert!(!is_valid || is_late_update, "only the reference accepts: {reason}");
                features.text(reason);
                break;
            }
        }
        assert!(is_valid, "only the reference refuses: {verdict:?}");
        let found = decoder.fields().map(|field| {
            assert_eq!((field.name, field.value), (&field.meaning.0[..], &field.meaning.1[..]));
            (field.name.to_vec(), field.value.to_vec())
        });
        assert_eq!(found.collect::<Vec<_>>(), expected);
        check_encoder(&expected);
        count += 1;
    }
    features.size(count);
    features.size(total);
    features.number()
}

fn check_encoder(fields: &[(Vec<u8>, Vec<u8>)]) {
    let mut encoded = Vec::new();
    fields.iter().for_each(|(name, value)| block::field(&mut encoded, name, value));
    assert_eq!(loona_hpack::Decoder::new().decode(&encoded).expect("a valid block"), fields);
}
