//! Fail point terms, in gofail's syntax (v0.2.0).
//!
//! ```text
//! terms  = term *("->" term)
//! term   = *(float "%" | int "*") action ["(" value ")"]
//! action = "off" | "return" | "sleep" | "panic" | "break" | "print"
//! value  = a quoted text | int | "true" | "false" | nothing
//! ```
//! Each time the fail point is reached, the first term that its modifiers allow is executed. A
//! percentage allows the term at random and needs a decimal point (`50.0%`); a count allows it that
//! many times.
//!
//! This module only parses and selects terms. The caller performs the resulting effect.

use std::time::Duration;

use crate::rng::Rng;
use go_format::{GoDuration, parse_duration};

/// The effect that the caller must perform for one hit of a fail point.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Effect {
    Nothing,
    Return(Value),
    Sleep(Duration),
    /// A `sleep` whose argument is not a valid duration.
    BadSleep(Value),
    Panic(Value),
    Break,
    Print,
}

/// The argument of an action.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Value {
    /// The action is followed by something other than a parenthesis, such as the next term.
    None,
    Unit,
    Text(String),
    Int(i64),
    Bool(bool),
}

impl std::fmt::Display for Value {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::None => f.write_str("<nil>"),
            Self::Unit => f.write_str("{}"),
            Self::Text(text) => f.write_str(text),
            Self::Int(number) => number.fmt(f),
            Self::Bool(flag) => flag.fmt(f),
        }
    }
}

#[derive(Clone, PartialEq, Debug)]
enum Modifier {
    Times(u64),
    /// A probability between 0 and 1.
    Chance(f64),
}

impl Modifier {
    /// Returns whether the term may run. That uses up one of a count, or draws a random number.
    fn admit(&mut self, rng: &mut dyn Rng) -> bool {
        match self {
            Self::Times(0) => false,
            Self::Times(left) => {
                *left -= 1;
                true
            }
            Self::Chance(chance) => {
                // An `f64` has 53 bits of precision.
                let drawn = (rng.next_u64() >> 11) as f64 / (1u64 << 53) as f64;
                drawn <= *chance
            }
        }
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Action {
    Off,
    Return,
    Sleep,
    Panic,
    Break,
    Print,
}

const ACTIONS: [(&str, Action); 6] = [
    ("off", Action::Off),
    ("return", Action::Return),
    ("sleep", Action::Sleep),
    ("panic", Action::Panic),
    ("break", Action::Break),
    ("print", Action::Print),
];

#[derive(Clone, PartialEq, Debug)]
struct Term {
    modifiers: Vec<Modifier>,
    action: Action,
    value: Value,
}

/// The terms of one fail point, and how many times they have been executed.
#[derive(Clone, PartialEq, Debug)]
pub(crate) struct Terms {
    chain: Vec<Term>,
    text: String,
    count: u64,
}

impl Terms {
    /// Parses terms; returns `None` on a syntax error.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let mut chain = Vec::new();
        let mut rest = text;
        while !rest.is_empty() {
            let (term, after) = parse_term(rest)?;
            chain.push(term);
            rest = after;
            if !rest.is_empty() {
                rest = rest.strip_prefix("->")?;
            }
        }
        (!chain.is_empty()).then(|| Self { chain, text: text.to_owned(), count: 0 })
    }

    /// The source text of the terms.
    pub(crate) fn text(&self) -> &str {
        &self.text
    }

    /// How many times a term has been executed.
    pub(crate) const fn count(&self) -> u64 {
        self.count
    }

    /// Selects the effect for one hit of the fail point.
    pub(crate) fn next(&mut self, rng: &mut dyn Rng) -> Effect {
        for term in &mut self.chain {
            // The modifiers after the first refusal keep their counts.
            let is_admitted = term.modifiers.iter_mut().all(|modifier| modifier.admit(rng));
            if is_admitted {
                self.count += 1;
                return term.effect();
            }
        }
        Effect::Nothing
    }
}

impl Term {
    fn effect(&self) -> Effect {
        let value = self.value.clone();
        match self.action {
            Action::Off => Effect::Nothing,
            Action::Return => Effect::Return(value),
            Action::Panic => Effect::Panic(value),
            Action::Break => Effect::Break,
            Action::Print => Effect::Print,
            Action::Sleep => {
                let length = match &value {
                    Value::Int(millis) => {
                        Some(Duration::from_millis(u64::try_from(*millis).unwrap_or(0)))
                    }
                    Value::Text(text) => parse_duration(text).ok().map(GoDuration::or_zero),
                    Value::None | Value::Unit | Value::Bool(_) => None,
                };
                length.map_or(Effect::BadSleep(value), Effect::Sleep)
            }
        }
    }
}

fn parse_term(text: &str) -> Option<(Term, &str)> {
    let (modifiers, rest) = parse_modifiers(text)?;
    let (name, action) = ACTIONS.iter().find(|(name, _)| rest.starts_with(name))?;
    let (value, rest) = parse_value(&rest[name.len()..])?;
    Some((Term { modifiers, action: *action, value }, rest))
}

fn parse_modifiers(text: &str) -> Option<(Vec<Modifier>, &str)> {
    let mut modifiers = Vec::new();
    let mut rest = text;
    while rest.starts_with(|c: char| c.is_ascii_digit()) {
        let end = rest.find(|c: char| c != '.' && !c.is_ascii_digit())?;
        let (number, after) = rest.split_at(end);
        let modifier = if number.contains('.') {
            rest = after.strip_prefix('%')?;
            Modifier::Chance(number.parse::<f64>().ok()? / 100.0)
        } else {
            rest = after.strip_prefix('*')?;
            Modifier::Times(number.parse().ok()?)
        };
        modifiers.push(modifier);
    }
    Some((modifiers, rest))
}

/// Parses an optional value in parentheses; returns `None` if it is unclosed or of no known type.
fn parse_value(text: &str) -> Option<(Value, &str)> {
    if text.is_empty() {
        return Some((Value::Unit, text));
    }

    let Some(inner) = text.strip_prefix('(') else { return Some((Value::None, text)) };
    if let Some(quoted) = inner.strip_prefix('"') {
        let (content, rest) = parse_quoted(quoted)?;
        return Some((Value::Text(content), rest.strip_prefix(')')?));
    }

    let (content, rest) = inner.split_once(')')?;
    let value = match content {
        "" => Value::Unit,
        "true" => Value::Bool(true),
        "false" => Value::Bool(false),
        number => Value::Int(number.parse().ok()?),
    };
    Some((value, rest))
}

/// Returns the unescaped text up to the closing quote, and the input after the quote.
fn parse_quoted(text: &str) -> Option<(String, &str)> {
    let mut content = String::new();
    let mut characters = text.char_indices();
    loop {
        match characters.next()? {
            (at, '"') => return Some((content, &text[at + 1..])),
            (_, '\\') => content.push(match characters.next()?.1 {
                'n' => '\n',
                't' => '\t',
                escaped @ ('"' | '\\') => escaped,
                _ => return None,
            }),
            (_, character) => content.push(character),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rng::SeededRng;

    fn effects(text: &str, count: usize) -> Vec<Effect> {
        let mut terms = Terms::parse(text).unwrap();
        let mut rng = SeededRng::new(1);
        (0..count).map(|_| terms.next(&mut rng)).collect()
    }

    #[test]
    fn term_without_modifiers_is_executed_on_every_hit() {
        let text = |text: &str| Value::Text(text.to_owned());
        let cases = [
            ("off", Effect::Nothing),
            ("return", Effect::Return(Value::Unit)),
            ("return()", Effect::Return(Value::Unit)),
            (r#"return("a \"b\"")"#, Effect::Return(text("a \"b\""))),
            ("return(-5)", Effect::Return(Value::Int(-5))),
            ("return(true)", Effect::Return(Value::Bool(true))),
            ("sleep(20)", Effect::Sleep(Duration::from_millis(20))),
            (r#"sleep("1.5s")"#, Effect::Sleep(Duration::from_millis(1500))),
            (r#"sleep("soon")"#, Effect::BadSleep(text("soon"))),
            ("sleep", Effect::BadSleep(Value::Unit)),
            ("panic", Effect::Panic(Value::Unit)),
            (r#"panic("why")"#, Effect::Panic(text("why"))),
            ("break", Effect::Break),
            ("print", Effect::Print),
        ];
        for (text, effect) in cases {
            assert_eq!(effects(text, 2), [effect.clone(), effect], "{text}");
        }
    }

    #[test]
    fn exhausted_count_falls_through_to_the_next_term() {
        let values: Vec<String> = effects(r#"2*return("a")->1*off->return("b")"#, 5)
            .into_iter()
            .map(|effect| match effect {
                Effect::Return(value) => value.to_string(),
                other => format!("{other:?}"),
            })
            .collect();
        assert_eq!(values, ["a", "a", "Nothing", "b", "b"]);
        let mut terms = Terms::parse("1*return->1*off").unwrap();
        (0..5).for_each(|_| drop(terms.next(&mut SeededRng::new(1))));
        assert_eq!(terms.count(), 2, "only executed terms are counted");
    }

    #[test]
    fn percentage_sets_the_execution_probability() {
        let of =
            |text| effects(text, 2000).iter().filter(|effect| **effect != Effect::Nothing).count();
        assert!((400..600).contains(&of("25.0%return")));
        assert_eq!(of("0.0%return"), 0);
        assert_eq!(of("100.0%return"), 2000);
        assert_eq!(of("50.0%10*return"), 10, "both modifiers must allow the term");
        assert!(of("10*50.0%return") < 10, "modifiers are evaluated in order");
    }

    #[test]
    fn invalid_terms_are_rejected() {
        for text in [
            "",
            "x",
            "5%return",
            "5.0*return",
            "5",
            "5*",
            "return(",
            "return(x)",
            "return(\"a)",
            "off-",
            "off->x",
            "return()off",
            "(1)",
        ] {
            assert_eq!(Terms::parse(text), None, "{text}");
        }
        assert!(Terms::parse("off->").is_some());
    }
}
