//! Distinguished names: a certificate's subject and issuer.

use std::fmt;

use super::der::{Reader, SEQUENCE, SET};

/// A distinguished name. Chains are linked by `raw`, byte for byte.
pub struct Name {
    pub raw: Vec<u8>,
    /// The last common name attribute, as in Go; empty without one.
    pub common_name: String,
    /// The well-known attributes, as `CN=a`, in encoded order.
    attributes: Vec<String>,
}

impl Name {
    pub fn read(reader: &mut Reader<'_>) -> Option<Self> {
        let raw = reader.element(SEQUENCE)?;
        let sets = Reader(raw).sequence()?.all(|sets| {
            Reader(sets.content(SET)?).all(|set| {
                let mut attribute = set.sequence()?;
                let oid = attribute.oid()?;
                let (tag, value) = attribute.any()?;
                Some((label(oid), decode_string(tag, value)?))
            })
        })?;

        let mut name =
            Self { raw: raw.to_vec(), common_name: String::new(), attributes: Vec::new() };
        for (label, value) in sets.into_iter().flatten() {
            let Some(label) = label else { continue };
            name.attributes.push(format!("{label}={value}"));
            if label == "CN" {
                name.common_name = value;
            }
        }
        Some(name)
    }
}

impl fmt::Display for Name {
    /// Most specific attribute first, as in RFC 4514.
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let attributes: Vec<&str> = self.attributes.iter().rev().map(String::as_str).collect();
        formatter.write_str(&attributes.join(","))
    }
}

/// The short name of a well-known attribute type, which is under 2.5.4.
fn label(oid: &[u8]) -> Option<&'static str> {
    Some(match oid.strip_prefix(&[0x55, 4])? {
        [3] => "CN",
        [5] => "SERIALNUMBER",
        [6] => "C",
        [7] => "L",
        [8] => "ST",
        [10] => "O",
        [11] => "OU",
        _ => return None,
    })
}

fn decode_string(tag: u8, bytes: &[u8]) -> Option<String> {
    const UTF8: u8 = 12;
    const NUMERIC: u8 = 18;
    const PRINTABLE: u8 = 19;
    const TELETEX: u8 = 20;
    const IA5: u8 = 22;
    const BMP: u8 = 30;
    let latin1_if = |is_allowed: fn(&u8) -> bool| {
        bytes.iter().all(is_allowed).then(|| bytes.iter().copied().map(char::from).collect())
    };

    match tag {
        UTF8 => String::from_utf8(bytes.to_vec()).ok(),
        NUMERIC => latin1_if(|byte| byte.is_ascii_digit() || *byte == b' '),
        // `*` and `&` are not printable by the standard, but occur in real certificates.
        PRINTABLE => {
            latin1_if(|byte| byte.is_ascii_alphanumeric() || b" '()+,-./:=?*&".contains(byte))
        }
        TELETEX => latin1_if(|_| true),
        IA5 => latin1_if(u8::is_ascii),
        BMP => {
            let (units, []) = bytes.as_chunks::<2>() else { return None };
            let units = units.strip_suffix(&[[0, 0]]).unwrap_or(units);
            let decode = |&unit| match u16::from_be_bytes(unit) {
                0xfdd0..=0xfdef | 0xfffe..=0xffff => None,
                point => char::from_u32(point.into()),
            };
            units.iter().map(decode).collect()
        }
        _ => None,
    }
}
