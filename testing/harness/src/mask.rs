//! Makes the output of two servers comparable by replacing server-specific values with
//! placeholders.
//!
//! Invariant: ids keep their identity. The n-th id of a run becomes `<id n>` wherever it appears,
//! in hexadecimal or decimal, so both outputs must still refer to the same objects.

use std::collections::BTreeMap;

/// An optional mask, for values that are comparable in the output of other commands.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Mask {
    /// Hashes of data that includes server-specific values.
    Hash,
    /// Remaining lease TTLs.
    Ttl,
    /// Raft indexes, sizes and versions in the comma-separated lines of `endpoint status`.
    Status,
    /// The order of members. They are sorted by id, which depends on when they were added.
    Members,
    /// The order of lines: the client logs from several threads.
    Unordered,
    /// All but the first line of standard error, for commands that crash the client.
    Crash,
}

impl Mask {
    /// Looks up a mask by the name that sequences use.
    #[must_use]
    pub fn named(name: &str) -> Option<Self> {
        match name {
            "hash" => Some(Self::Hash),
            "ttl" => Some(Self::Ttl),
            "status" => Some(Self::Status),
            "members" => Some(Self::Members),
            "unordered" => Some(Self::Unordered),
            "crash" => Some(Self::Crash),
            _ => None,
        }
    }
}

/// Table columns, JSON fields and `fields`-format fields that are always masked: times, sizes,
/// versions and raft indexes.
const ALWAYS: [&str; 15] = [
    "TOOK",
    "VERSION",
    "DB SIZE",
    "DBSIZE",
    "DBSIZEINUSE",
    "IN USE",
    "PERCENTAGE NOT IN USE",
    "RAFT INDEX",
    "RAFTINDEX",
    "RAFT APPLIED INDEX",
    "RAFTAPPLIEDINDEX",
    "TOTAL SIZE",
    "TOTALSIZE",
    "SIZE",
    "TS",
];

/// The counterpart of [`ALWAYS`] for an optional mask.
fn fields_of(mask: Mask) -> &'static [&'static str] {
    match mask {
        Mask::Hash => &["HASH", "TOTAL KEYS", "TOTALKEY", "KEYS"],
        Mask::Ttl => &["TTL"],
        Mask::Status | Mask::Members | Mask::Unordered | Mask::Crash => &[],
    }
}

/// The masking state of one run, including the ids seen so far.
#[derive(Clone, Debug, Default)]
pub struct Masks {
    ids: BTreeMap<u64, usize>,
    /// Strings that differ between runs, with their placeholders.
    texts: Vec<(String, String)>,
}

impl Masks {
    /// Registers a string, such as a directory path, to be replaced wherever it appears.
    pub fn replace(&mut self, text: &str, by: &str) {
        self.texts.push((text.to_owned(), by.to_owned()));
    }

    /// Applies the default masks and the `requested` ones to `text`.
    pub fn apply(&mut self, text: &str, requested: &[Mask]) -> String {
        let mut text = text.to_owned();
        for (from, to) in &self.texts {
            text = text.replace(from, to);
        }
        let mut names = ALWAYS.to_vec();
        names.extend(requested.iter().flat_map(|mask| fields_of(*mask)));
        let text = mask_table(&text, &names);
        let text = mask_fields(&text, &names);
        let text = mask_phrases(&text, requested);
        let text = mask_lists(&text, requested);
        let text = mask_times(&text);
        let text = self.mask_encoded_ids(&text);
        let text = self.mask_ids(&text);
        mask_order(&text, requested)
    }

    /// Decodes and masks base64 strings that contain ids, such as lock keys.
    fn mask_encoded_ids(&mut self, text: &str) -> String {
        let quoted = text.split('"').enumerate().map(|(position, piece)| {
            let inside = position % 2 == 1 && piece.len() >= 16;
            let plain = inside.then(|| base64(piece)).flatten();
            match plain.filter(|plain| words(plain).iter().any(|word| !ids(word).is_empty())) {
                Some(plain) => format!("base64({})", self.mask_ids(&plain)),
                None => piece.to_owned(),
            }
        });
        quoted.collect::<Vec<_>>().join("\"")
    }

    /// Replaces 64-bit ids, in hexadecimal (13 to 16 digits) or decimal (13 to 20).
    fn mask_ids(&mut self, text: &str) -> String {
        let mut out = String::with_capacity(text.len());
        for word in words(text) {
            if word.starts_with("0xc0") {
                // The client prints the address of one of its own objects.
                out.push_str("<pointer>");
                continue;
            }
            match self.number(word) {
                Some(number) => {
                    // Hexadecimal ids are padded to sixteen columns.
                    out.truncate(out.trim_end_matches(' ').len() + usize::from(out.ends_with(' ')));
                    out.push_str(&format!("<id {number}>"));
                }
                None => out.push_str(word),
            }
        }
        out
    }

    /// The number that replaces a word, if the word is an id.
    fn number(&mut self, word: &str) -> Option<usize> {
        let ids = Some(ids(word)).filter(|ids| !ids.is_empty())?;
        let known = ids.iter().find_map(|id| self.ids.get(id).copied());
        let number = known.unwrap_or_else(|| self.ids.values().max().map_or(1, |last| last + 1));
        self.ids.extend(ids.into_iter().map(|id| (id, number)));
        Some(number)
    }
}

/// Masks columns in the comma-separated `simple` output of `endpoint status`, `endpoint hashkv` and
/// `snapshot status`.
fn mask_lists(text: &str, requested: &[Mask]) -> String {
    let mut lines: Vec<String> = text.split('\n').map(str::to_owned).collect();
    for line in &mut lines {
        let mut pieces: Vec<&str> = line.split(", ").collect();
        let hidden: &[usize] = match pieces.len() {
            // 3.7 prints more columns than 3.5.
            16.. if requested.contains(&Mask::Status) => &[2, 4, 5, 6, 11, 12],
            9.. if requested.contains(&Mask::Status) => &[2, 3, 7, 8],
            4 if requested.contains(&Mask::Hash) => &[0, 2, 3],
            2 | 3 if requested.contains(&Mask::Hash) => &[1],
            _ => continue,
        };
        for position in hidden {
            pieces[*position] = "<masked>";
        }
        *line = pieces.join(", ");
    }
    lines.join("\n")
}

/// Sorts members or lines lexicographically.
fn mask_order(text: &str, requested: &[Mask]) -> String {
    let mut text = text.to_owned();
    if requested.contains(&Mask::Members) {
        text = text.split('\n').map(sort_members).collect::<Vec<_>>().join("\n");
    }
    if requested.contains(&Mask::Members) || requested.contains(&Mask::Unordered) {
        text = sorted(&text, "\n");
    }
    text
}

/// Sorts the members in a JSON line, or in the environment variables that `member add` prints.
fn sort_members(line: &str) -> String {
    if let Some(list) = line.strip_prefix("ETCD_INITIAL_CLUSTER=\"") {
        return format!("ETCD_INITIAL_CLUSTER=\"{}\"", sorted(list.trim_end_matches('"'), ","));
    }
    let Some((head, list)) = line.split_once("\"members\":[{") else {
        return line.to_owned();
    };
    let (list, tail) = list.split_once("}]").unwrap_or((list, ""));
    format!("{head}\"members\":[{{{}}}]{tail}", sorted(list, "},{"))
}

fn sorted(text: &str, separator: &str) -> String {
    let mut pieces: Vec<&str> = text.split(separator).collect();
    pieces.sort_unstable();
    pieces.join(separator)
}

/// Masks times such as `2026-11-24T02:50:18.779112Z`.
fn mask_times(text: &str) -> String {
    let shape = b"0000-00-00T00:00:00";
    let is_time = |bytes: &[u8]| {
        bytes.len() > shape.len()
            && shape.iter().zip(bytes).all(|(shape, byte)| match shape {
                b'0' => byte.is_ascii_digit(),
                other => other == byte,
            })
    };
    let mut out = String::with_capacity(text.len());
    let mut rest = text;
    while let Some(first) = rest.chars().next() {
        if is_time(rest.as_bytes()) {
            let after = &rest[shape.len()..];
            let fraction = |c: char| !c.is_ascii_digit() && !matches!(c, '.' | 'Z' | '+' | '-');
            rest = &after[after.find(fraction).unwrap_or(after.len())..];
            out.push_str("<time>");
        } else {
            out.push(first);
            rest = &rest[first.len_utf8()..];
        }
    }
    out
}

/// Splits text into alternating runs of ASCII alphanumerics and other characters.
fn words(text: &str) -> Vec<&str> {
    let mut pieces = Vec::new();
    let mut rest = text;
    while let Some(first) = rest.chars().next() {
        let is_word = first.is_ascii_alphanumeric();
        let end = rest.find(|c: char| c.is_ascii_alphanumeric() != is_word).unwrap_or(rest.len());
        let (piece, after) = rest.split_at(end);
        pieces.push(piece);
        rest = after;
    }
    pieces
}

/// The ids that a word can stand for. About one random id in a thousand has a form that is valid in
/// both bases.
fn ids(word: &str) -> Vec<u64> {
    let is_id = word.len() >= 13
        && word.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'))
        && word.bytes().any(|byte| byte.is_ascii_digit());
    let bases = [10, 16].into_iter().filter(|base| is_id && (*base == 10 || word.len() <= 16));
    bases.filter_map(|base| u64::from_str_radix(word, base).ok()).collect()
}

/// Decodes base64; `None` if the input is invalid or does not decode to printable text.
fn base64(text: &str) -> Option<String> {
    let digits = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";
    let (mut bits, mut count) = (0_u32, 0);
    let mut bytes = Vec::new();
    for character in text.trim_end_matches('=').bytes() {
        let digit = digits.iter().position(|digit| *digit == character)?;
        bits = bits << 6 | digit as u32;
        count += 6;
        if count >= 8 {
            count -= 8;
            bytes.push((bits >> count & 0xff) as u8);
        }
    }
    let text = String::from_utf8(bytes).ok()?;
    (!text.contains(char::is_control)).then_some(text)
}

/// Masks table columns and normalizes their widths. 3.5 draws tables with `+` and `|`, and 3.7 with
/// box-drawing characters; the style is kept.
fn mask_table(text: &str, names: &[&str]) -> String {
    let mut masked: Vec<bool> = Vec::new();
    let mut in_table = false;
    let lines = text.split('\n').map(|line| {
        let first = line.chars().next().unwrap_or_default();
        if line.starts_with("+-") || matches!(first, '┌' | '├' | '└') {
            return first.to_string();
        }
        if !matches!(first, '|' | '│') {
            in_table = false;
            return line.to_owned();
        }
        let row = |cells: &[&str]| format!("{first} {} {first}", cells.join(&format!(" {first} ")));
        let cells: Vec<&str> = line.trim_matches(first).split(first).map(str::trim).collect();
        if !in_table {
            in_table = true;
            masked = cells.iter().map(|cell| names.contains(cell)).collect();
            return row(&cells);
        }
        let cells = cells.iter().enumerate().map(|(column, cell)| {
            let hidden = masked.get(column).copied().unwrap_or(false) && !cell.is_empty();
            if hidden { "<masked>" } else { *cell }
        });
        row(&cells.collect::<Vec<_>>())
    });
    lines.collect::<Vec<_>>().join("\n")
}

/// Masks the values of named fields: `"name":value` in JSON, `"Name" : value` in the `fields`
/// format.
fn mask_fields(text: &str, names: &[&str]) -> String {
    let mut out = String::with_capacity(text.len());
    let mut rest = text;
    while let Some(start) = rest.find('"') {
        let (before, after) = rest.split_at(start);
        out.push_str(before);
        let Some((name, value)) = field(after) else {
            out.push('"');
            rest = &after[1..];
            continue;
        };
        let upper = name.to_ascii_uppercase();
        // A key's version is a number and is kept; a server's version is a string.
        let counts = upper == "VERSION" && !value.starts_with('"');
        let head = &after[..after.len() - value.len()];
        if names.contains(&upper.as_str()) && !counts {
            out.push_str(head);
            out.push_str("<masked>");
            rest = &value[value_length(value)..];
        } else {
            out.push_str(head);
            rest = value;
        }
    }
    out.push_str(rest);
    out
}

/// If `text` starts with a quoted name and a colon, returns the name and the text after the colon.
fn field(text: &str) -> Option<(&str, &str)> {
    let (name, rest) = text.strip_prefix('"')?.split_once('"')?;
    let rest = rest.strip_prefix(':').or_else(|| rest.strip_prefix(" : "))?;
    Some((name, rest))
}

/// The length of the quoted string, number or word at the start of `text`.
fn value_length(text: &str) -> usize {
    match text.strip_prefix('"') {
        Some(quoted) => quoted.find('"').map_or(text.len(), |end| end + 2),
        None => text.find([',', '}', ']', '\n', ' ']).unwrap_or(text.len()),
    }
}

/// Masks the values that follow certain phrases, such as `took = `.
fn mask_phrases(text: &str, requested: &[Mask]) -> String {
    let mut phrases = vec![("took = ", [':', '\n'])];
    phrases.push(("Took ", ['.', '\n']));
    phrases.push(("]. took ", [' ', '\n']));
    if requested.contains(&Mask::Ttl) {
        phrases.push(("remaining(", [')', '\n']));
    }
    let mut text = text.to_owned();
    for (phrase, ends) in phrases {
        let mut out = String::with_capacity(text.len());
        let mut pieces = text.split(phrase);
        out.push_str(pieces.next().unwrap_or_default());
        for piece in pieces {
            let end = piece.find(ends).unwrap_or(piece.len());
            out.push_str(phrase);
            out.push_str("<masked>");
            out.push_str(&piece[end..]);
        }
        text = out;
    }
    text
}

#[cfg(test)]
#[path = "mask_test.rs"]
mod tests;
