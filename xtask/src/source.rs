//! Just enough Rust parsing to check source files: blanking comments and literals, and finding the
//! test module.
//!
//! Invariant: [`blank`] preserves line breaks, so line numbers stay valid.

/// The text with comments and string and character literals replaced by spaces.
pub fn blank(text: &str) -> String {
    let mut scanner = Scanner { rest: text, out: String::with_capacity(text.len()) };
    while let Some(next) = scanner.rest.chars().next() {
        scanner.step(next);
    }
    scanner.out
}

struct Scanner<'a> {
    rest: &'a str,
    out: String,
}

impl Scanner<'_> {
    fn step(&mut self, next: char) {
        if self.rest.starts_with("//") {
            let end = self.rest.find('\n').unwrap_or(self.rest.len());
            self.hide(end);
        } else if self.rest.starts_with("/*") {
            self.hide(block_comment(self.rest));
        } else if let Some(length) = self.raw_string() {
            self.hide(length);
        } else if next == '"' {
            self.hide(string(self.rest));
        } else if let Some(length) = character(self.rest) {
            self.hide(length);
        } else {
            self.out.push(next);
            self.rest = &self.rest[next.len_utf8()..];
        }
    }

    fn hide(&mut self, length: usize) {
        let (hidden, rest) = self.rest.split_at(length);
        self.out.extend(hidden.chars().map(|c| if c == '\n' { '\n' } else { ' ' }));
        self.rest = rest;
    }

    /// The length of a raw string that starts here: `r"..."`, `br#"..."#`.
    fn raw_string(&self) -> Option<usize> {
        let inside_word = self.out.chars().next_back().is_some_and(is_word);
        let prefix = if self.rest.starts_with("br") || self.rest.starts_with("cr") { 2 } else { 1 };
        if inside_word || !self.rest[..prefix.min(self.rest.len())].ends_with('r') {
            return None;
        }
        let after = &self.rest[prefix..];
        let hashes = after.len() - after.trim_start_matches('#').len();
        let body = after[hashes..].strip_prefix('"')?;
        let end = format!("\"{}", "#".repeat(hashes));
        let closing = body.find(&end).map_or(body.len(), |position| position + end.len());
        Some(prefix + hashes + 1 + closing)
    }
}

fn is_word(character: char) -> bool {
    character.is_alphanumeric() || character == '_'
}

fn block_comment(text: &str) -> usize {
    let mut depth = 0_usize;
    let mut position = 0;
    while position < text.len() {
        let rest = &text[position..];
        if rest.starts_with("/*") {
            depth += 1;
            position += 2;
        } else if rest.starts_with("*/") {
            depth -= 1;
            position += 2;
            if depth == 0 {
                return position;
            }
        } else {
            position += rest.chars().next().map_or(1, char::len_utf8);
        }
    }
    text.len()
}

fn string(text: &str) -> usize {
    let mut escaped = false;
    for (position, character) in text.char_indices().skip(1) {
        match character {
            _ if escaped => escaped = false,
            '\\' => escaped = true,
            '"' => return position + 1,
            _ => {}
        }
    }
    text.len()
}

/// The length of a character literal that starts here; `None` for lifetimes and everything else.
fn character(text: &str) -> Option<usize> {
    let inner = text.strip_prefix('\'')?;
    let first = inner.chars().next()?;
    if first == '\\' {
        let after = 1 + inner[1..].chars().next()?.len_utf8();
        let closing = inner[after..].find('\'')?;
        return Some(1 + after + closing + 1);
    }
    inner[first.len_utf8()..].starts_with('\'').then_some(first.len_utf8() + 2)
}

/// The number of lines before the inline test module, or of all lines if there is none. A test module
/// in another file does not count, since production code may follow its declaration.
pub fn production_lines(text: &str) -> usize {
    let lines: Vec<&str> = text.lines().map(str::trim).collect();
    let starts = |position: &usize| {
        let item = lines[*position..].iter().find(|line| !line.starts_with("#["));
        let is_inline_module =
            item.is_some_and(|item| item.contains("mod ") && item.ends_with('{'));
        lines[*position] == "#[cfg(test)]" && is_inline_module
    };
    (0..lines.len()).find(starts).unwrap_or(lines.len())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn blank_hides_comments_and_literals_and_keeps_lines() {
        let cases = [
            ("a // b\nc", "a     \nc"),
            ("a /* b /* c */ \n d */ e", "a              \n      e"),
            ("x(\"a\\\"b\") y", "x(      ) y"),
            ("r#\"a\"b\"# z", "         z"),
            ("br\"ab\" z", "       z"),
            ("var\"s\" z", "var    z"),
            ("'a' 'b: '\\'' '\\u{1}' &'a x", "    'b:              &'a x"),
            ("'\"' + 'é'", "    +    "),
        ];
        for (text, expected) in cases {
            assert_eq!(blank(text), expected, "{text}");
        }
    }

    #[test]
    fn production_lines_exclude_the_test_module() {
        for item in ["use a;", "mod a_test;"] {
            let tests = "#[cfg(test)]\n#[allow(x)]\nmod tests {\n}\n";
            let file = format!("//! x\n#[cfg(test)]\n{item}\nfn f() {{}}\n{tests}");
            assert_eq!(production_lines(&file), 4);
        }
        assert_eq!(production_lines("a\nb\n"), 2);
    }
}
