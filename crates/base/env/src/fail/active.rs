//! The fail point registry of the running process.
//!
//! Invariant: while the guard from [`without_panics`] is held, no fail point terminates the
//! process.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock};

use types::locked;

use super::terms::{Effect, Terms, Value};
use super::{POINTS, Takes};
use crate::rng::RealRng;

/// Why a fail point operation failed. The messages match gofail's.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Failure {
    /// No fail point has that name.
    NoExist,
    /// The fail point is not enabled.
    Disabled,
    /// The terms cannot be parsed.
    BadParse,
    /// A list of fail points cannot be parsed; holds the invalid item.
    BadList(String),
}

impl std::fmt::Display for Failure {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::NoExist => f.write_str("failpoint: failpoint does not exist"),
            Self::Disabled => f.write_str("failpoint: failpoint is disabled"),
            Self::BadParse => f.write_str("failpoint: could not parse terms"),
            Self::BadList(part) => write!(f, "bad failpoint {part:?}"),
        }
    }
}

impl std::error::Error for Failure {}

struct Point {
    /// Whether the point is enabled. Checked first, because it needs no lock.
    armed: AtomicBool,
    config: Mutex<Option<Arc<Config>>>,
}

struct Config {
    terms: Mutex<Terms>,
    /// Serializes the execution of these terms, including their sleeps. Terms that are set later
    /// have their own lock and do not wait for this one.
    executing: Mutex<()>,
}

static ACTIVE: [Point; POINTS.len()] =
    [const { Point { armed: AtomicBool::new(false), config: Mutex::new(None) } }; POINTS.len()];

/// A hook that terminates the process; receives the panic message.
pub type PanicAction = fn(&str);

/// A hook that runs a closure which may block its thread.
pub type Blocking = fn(&mut dyn FnMut());

static ON_PANIC: OnceLock<PanicAction> = OnceLock::new();
static BLOCKING: OnceLock<Blocking> = OnceLock::new();
static NO_PANICS: Mutex<()> = Mutex::new(());

fn find(name: &str) -> Result<&'static Point, Failure> {
    let at = POINTS.iter().position(|(known, _)| *known == name).ok_or(Failure::NoExist)?;
    Ok(&ACTIVE[at])
}

/// Enables a fail point with the given terms.
///
/// # Errors
/// [`Failure::NoExist`], [`Failure::BadParse`].
pub fn enable(name: &str, terms: &str) -> Result<(), Failure> {
    let point = find(name)?;
    let Some(parsed) = Terms::parse(terms) else {
        println!("failed to enable \"{name}={terms}\" ({})", Failure::BadParse);
        return Err(Failure::BadParse);
    };
    *locked(&point.config) =
        Some(Arc::new(Config { terms: Mutex::new(parsed), executing: Mutex::new(()) }));
    point.armed.store(true, Ordering::Release);
    Ok(())
}

/// Parses a list of fail points: `name=terms;name=terms`.
///
/// # Errors
/// [`Failure::BadList`] for the first invalid item.
pub fn parse_list(list: &str) -> Result<Vec<(&str, &str)>, Failure> {
    let parts = list.split(';').filter(|part| !part.is_empty());
    parts
        .map(|part| match part.split_once('=') {
            Some((name, terms)) if !terms.contains('=') => Ok((name, terms)),
            _ => Err(Failure::BadList(part.to_owned())),
        })
        .collect()
}

/// Disables a fail point.
///
/// # Errors
/// [`Failure::NoExist`], [`Failure::Disabled`].
pub fn disable(name: &str) -> Result<(), Failure> {
    let point = find(name)?;
    point.armed.store(false, Ordering::Release);
    locked(&point.config).take().map(drop).ok_or(Failure::Disabled)
}

/// Returns a fail point's terms and how many times they have been executed.
///
/// # Errors
/// As [`disable`].
pub fn status(name: &str) -> Result<(String, u64), Failure> {
    let config = locked(&find(name)?.config).clone().ok_or(Failure::Disabled)?;
    let terms = locked(&config.terms);
    Ok((terms.text().to_owned(), terms.count()))
}

/// Lists all fail points with their terms, which are empty for a disabled point.
#[must_use]
pub fn list() -> Vec<(&'static str, String)> {
    let terms_of = |name: &str| status(name).map_or_else(|_| String::new(), |(text, _)| text);
    POINTS.iter().map(|(name, _)| (*name, terms_of(name))).collect()
}

/// Sets the hook that a `panic` term calls before it unwinds its thread. Needed in a process whose
/// other threads would otherwise keep running.
pub fn on_panic(action: PanicAction) {
    // A later caller would set the same hook.
    let _ = ON_PANIC.set(action);
}

/// Sets the hook that wraps the execution of terms. Needed when tasks share threads, so that a
/// `sleep` blocks only the task that reached the fail point.
pub fn block_by(blocking: Blocking) {
    // A later caller would set the same hook.
    let _ = BLOCKING.set(blocking);
}

/// Prevents fail points from terminating the process while the guard is held.
pub fn without_panics() -> MutexGuard<'static, ()> {
    locked(&NO_PANICS)
}

/// Executes the terms of a fail point; called by [`fail_point!`](crate::fail_point). Returns the
/// text of a `return` term whose value has the type that the point accepts.
///
/// # Panics
/// If the selected term is `panic`.
#[must_use]
pub fn evaluate(point: usize) -> Option<String> {
    let (name, takes) = POINTS[point];
    let point = &ACTIVE[point];
    if !point.armed.load(Ordering::Acquire) {
        return None;
    }

    let config = locked(&point.config).clone()?;
    let mut returned = None;
    let mut run = || returned = execute(name, takes, &config);
    match BLOCKING.get() {
        Some(blocking) => blocking(&mut run),
        None => run(),
    }
    returned
}

fn execute(name: &str, takes: Takes, config: &Config) -> Option<String> {
    let _executing = locked(&config.executing);
    let effect = locked(&config.terms).next(&mut RealRng);
    match effect {
        Effect::Nothing | Effect::Return(Value::None) => {}
        Effect::Return(Value::Unit) if takes == Takes::Nothing => return Some(String::new()),
        Effect::Return(Value::Text(text)) if takes == Takes::Text => return Some(text),
        Effect::Return(value) => {
            println!("failpoint: {name:?} got value {value}, which has the wrong type")
        }
        Effect::Sleep(length) => std::thread::sleep(length),
        Effect::BadSleep(value) => println!("failpoint: ignoring sleep({value}) on {name}"),
        Effect::Panic(value) => trigger_panic(name, &value),
        Effect::Break => println!("failpoint: there is no debugger for the break on {name}"),
        Effect::Print => println!("failpoint print: {name}"),
    }
    None
}

fn trigger_panic(name: &str, value: &Value) {
    let text = match value {
        Value::None => format!("failpoint panic: {name}"),
        value => format!("failpoint panic: {value}"),
    };
    let guard = without_panics();
    if let Some(action) = ON_PANIC.get() {
        action(&text);
    }
    // Unwinding with the guard would poison its lock.
    drop(guard);
    panic!("{text}");
}

#[cfg(test)]
mod tests {
    use std::panic::catch_unwind;
    use std::time::{Duration, Instant};

    use super::*;
    use crate::fail::point;

    fn reach(name: &str) -> Option<String> {
        evaluate(point(name))
    }

    #[test]
    fn fail_point_executes_its_terms_until_disabled() {
        let name = "walBeforeSync";
        assert_eq!(reach(name), None);
        assert_eq!(disable(name), Err(Failure::Disabled));
        enable(name, "1*return()->sleep(30)").unwrap();
        assert_eq!(status(name), Ok(("1*return()->sleep(30)".to_owned(), 0)));
        assert_eq!(reach(name), Some(String::new()));
        let started = Instant::now();
        assert_eq!(reach(name), None);
        assert!(started.elapsed() >= Duration::from_millis(30));
        assert_eq!(status(name).unwrap().1, 2);
        assert!(list().contains(&(name, "1*return()->sleep(30)".to_owned())));
        enable(name, "panic").unwrap();
        let panicked = catch_unwind(|| reach("walBeforeSync")).unwrap_err();
        assert_eq!(panicked.downcast_ref::<String>().unwrap(), "failpoint panic: {}");
        disable(name).unwrap();
        assert_eq!(reach(name), None);
    }

    #[test]
    fn new_terms_do_not_wait_for_a_sleep_of_the_old_ones() {
        let name = "walAfterSync";
        enable(name, "sleep(\"1h\")").unwrap();
        let sleeper = std::thread::spawn(move || reach(name));
        harness::poll::until("the point is reached", || status(name).unwrap().1 > 0);
        enable(name, "return()").unwrap();
        assert_eq!(reach(name), Some(String::new()));
        assert!(!sleeper.is_finished());
        disable(name).unwrap();
    }

    #[test]
    fn return_value_of_the_wrong_type_is_ignored() {
        enable("defragdbFail", "return(\"text\")").unwrap();
        assert_eq!(reach("defragdbFail"), Some("text".to_owned()));
        enable("defragdbFail", "return").unwrap();
        assert_eq!(reach("defragdbFail"), None);
        enable("raftDropHeartbeat", "return(\"text\")").unwrap();
        assert_eq!(reach("raftDropHeartbeat"), None);
        disable("defragdbFail").unwrap();
        disable("raftDropHeartbeat").unwrap();
    }

    #[test]
    fn list_with_an_invalid_item_is_rejected() {
        let read = parse_list(";beforeCommit=off;;afterCommit=1*off;").unwrap();
        assert_eq!(read, [("beforeCommit", "off"), ("afterCommit", "1*off")]);
        let bad = |list| parse_list(list).unwrap_err().to_string();
        assert_eq!(bad("beforeCommit=off;afterCommit"), "bad failpoint \"afterCommit\"");
        assert_eq!(bad("beforeCommit=a=b"), "bad failpoint \"beforeCommit=a=b\"");
        assert_eq!(enable("unknown", "off"), Err(Failure::NoExist));
        assert_eq!(enable("beforeCommit", "what"), Err(Failure::BadParse));
    }
}
