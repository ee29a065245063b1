//! The `sim` command. For one seed it prints the trace. For several it prints a summary and the
//! last trace lines of each failure. With planted bugs compiled in, it can search for them.

mod arguments;

use std::process::ExitCode;

use sim::{Lines, Minimized, Part, Sum, run_with, say};

use crate::arguments::{Arguments, USAGE};

fn main() -> ExitCode {
    if std::env::args().any(|word| word == "--help") {
        say(format_args!("{USAGE}"));
        return ExitCode::SUCCESS;
    }
    let arguments = match Arguments::read(std::env::args().skip(1)) {
        Ok(arguments) => arguments,
        Err(text) => {
            eprintln!("{text}\n{USAGE}");
            return ExitCode::from(2);
        }
    };
    if let Err(text) = are_known(&arguments).and_then(|()| make_page(&arguments)) {
        eprintln!("{text}");
        return ExitCode::from(2);
    }
    let is_well = match &arguments.hunt {
        Some(name) => hunt(name, &arguments),
        None => {
            plant(arguments.plant.as_deref());
            run_seeds(&arguments)
        }
    };
    ExitCode::from(u8::from(!is_well))
}

/// Checks that the named bugs exist and that this build includes them.
fn are_known(arguments: &Arguments) -> Result<(), String> {
    let hunted = arguments.hunt.iter().filter(|name| *name != "all");
    for name in arguments.plant.iter().chain(hunted) {
        if !env::planted::BUGS.iter().any(|bug| bug.name == name) {
            return Err(format!("there is no planted bug {name}"));
        }
    }
    let are_asked_for = arguments.plant.is_some() || arguments.hunt.is_some();
    if are_asked_for && !cfg!(feature = "planted-bugs") {
        return Err("this build has no planted bugs: --features planted-bugs".to_owned());
    }
    Ok(())
}

/// Checks that the page is writable before the run starts.
fn make_page(arguments: &Arguments) -> Result<(), String> {
    let Some(path) = &arguments.page else { return Ok(()) };
    std::fs::write(path, "").map_err(|error| format!("{path} cannot be written: {error}"))
}

/// Returns whether all seeds passed.
fn run_seeds(arguments: &Arguments) -> bool {
    let Arguments { seeds, jobs, .. } = *arguments;
    let seed = arguments.part.seed;
    if seeds > 1 {
        let sum = Sum::of(seed..seed + seeds, jobs);
        say(format_args!("{}", sum.to_string().trim_end()));
        return sum.wrong.is_empty();
    }
    let least = arguments.minimize.and_then(|runs| minimize(&arguments.part, runs));
    let part = least.as_ref().map_or(&arguments.part, |least| &least.part);
    let (plan, strikes) = part.plan();
    say(format_args!("{plan:#?}"));
    let lines = if arguments.page.is_some() { Lines::Last(usize::MAX) } else { Lines::Printed };
    let mut outcome = run_with(&plan, &strikes, lines);
    for (name, count) in outcome.counts.named().into_iter().chain(outcome.counts.marks()) {
        say(format_args!("{count:>12} {name}"));
    }
    if let Some(path) = &arguments.page {
        if let Err(error) = std::fs::write(path, sim::page(&outcome)) {
            eprintln!("{path} cannot be written: {error}");
            return false;
        }
        outcome.lines.clear();
    }
    say(format_args!("{outcome}"));
    if let Some(least) = &least {
        say(format_args!("{} runs, {} faults are left", least.runs, strikes.len()));
        strikes.iter().for_each(|strike| say(format_args!("{strike:?}")));
        say(format_args!("again: {}", command(&least.part, arguments.plant.as_deref())));
    }
    outcome.wrong.is_empty()
}

fn minimize(part: &Part, runs: u32) -> Option<Minimized> {
    // Any attempt may panic. Only the final run prints its panic.
    std::panic::set_hook(Box::new(|_| {}));
    let least = sim::minimize(part.clone(), runs);
    let _ = std::panic::take_hook();
    if least.is_none() {
        say(format_args!("nothing goes wrong"));
    }
    least
}

/// The command line that reproduces a scenario.
fn command(part: &Part, planted: Option<&str>) -> String {
    let run = "cargo run --profile=simulator -p sim";
    match planted {
        Some(bug) => format!("{run} --features planted-bugs -- --plant {bug} {part}"),
        None => format!("{run} -- {part}"),
    }
}

/// Returns whether the named bug, or every bug for `all`, was found.
#[cfg(feature = "planted-bugs")]
fn hunt(name: &str, arguments: &Arguments) -> bool {
    // Panics count as detections and need not be printed.
    std::panic::set_hook(Box::new(|_| {}));
    let most = std::time::Duration::from_secs(arguments.seconds);
    let mut missed = 0;
    for bug in env::planted::BUGS.iter().filter(|bug| name == "all" || bug.name == name) {
        let hunt = sim::hunt(bug.name, arguments.part.seed, most, arguments.jobs);
        let (took, tries) = (hunt.took.as_secs_f64(), hunt.tries);
        missed += usize::from(hunt.found.is_none());
        let found = hunt.found.map_or("NOT FOUND".to_owned(), |(by, what)| {
            let what: String = what.chars().take(100).collect();
            format!("{by}: {}", what.replace('\n', " "))
        });
        say(format_args!("{:<32} {took:>6.1} s {tries:>5} tries  {found}", bug.name));
    }
    say(format_args!("{missed} not found"));
    missed == 0
}

#[cfg(not(feature = "planted-bugs"))]
fn hunt(_: &str, _: &Arguments) -> bool {
    false
}

#[cfg(feature = "planted-bugs")]
fn plant(name: Option<&str>) {
    if let Some(name) = name {
        env::planted::plant(Some(name));
    }
}

#[cfg(not(feature = "planted-bugs"))]
fn plant(_: Option<&str>) {}
