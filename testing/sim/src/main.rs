//! The `sim` command. For one seed it prints the trace. For several it prints a summary and the
//! last trace lines of each failure. With planted bugs compiled in, it can search for them.

mod arguments;

use std::process::ExitCode;

use sim::{Lines, Minimized, Scenario, Summary, print_line, run_with};

use crate::arguments::{Arguments, USAGE};

fn main() -> ExitCode {
    if std::env::args().any(|word| word == "--help") {
        print_line(format_args!("{USAGE}"));
        return ExitCode::SUCCESS;
    }
    let arguments = match Arguments::read(std::env::args().skip(1)) {
        Ok(arguments) => arguments,
        Err(text) => {
            eprintln!("{text}\n{USAGE}");
            return ExitCode::from(2);
        }
    };
    if let Err(text) = check_bug_names(&arguments).and_then(|()| create_page(&arguments)) {
        eprintln!("{text}");
        return ExitCode::from(2);
    }
    let passed = match &arguments.hunt {
        Some(name) => hunt(name, &arguments),
        None => {
            plant(arguments.plant.as_deref());
            run_seeds(&arguments)
        }
    };
    ExitCode::from(u8::from(!passed))
}

/// Checks that the named bugs exist and that this build includes them.
fn check_bug_names(arguments: &Arguments) -> Result<(), String> {
    let hunted = arguments.hunt.iter().filter(|name| *name != "all");
    for name in arguments.plant.iter().chain(hunted) {
        if !env::planted::BUGS.iter().any(|bug| bug.name == name) {
            return Err(format!("there is no planted bug {name}"));
        }
    }
    let are_requested = arguments.plant.is_some() || arguments.hunt.is_some();
    if are_requested && !cfg!(feature = "planted-bugs") {
        return Err("this build has no planted bugs: --features planted-bugs".to_owned());
    }
    Ok(())
}

/// Checks that the page is writable before the run starts.
fn create_page(arguments: &Arguments) -> Result<(), String> {
    let Some(path) = &arguments.page else { return Ok(()) };
    std::fs::write(path, "").map_err(|error| format!("{path} cannot be written: {error}"))
}

/// Returns whether all seeds passed.
fn run_seeds(arguments: &Arguments) -> bool {
    let Arguments { seeds, jobs, .. } = *arguments;
    let seed = arguments.scenario.seed;
    if let Some(selection) = &arguments.starts {
        let tried = sim::try_starts(selection, seed, jobs);
        print_line(format_args!("{tried}"));
        return tried.failures.is_empty();
    }
    if seeds > 1 {
        let summary = Summary::of(seed..seed + seeds, jobs);
        print_line(format_args!("{}", summary.to_string().trim_end()));
        return summary.failed.is_empty();
    }
    let minimized = arguments.minimize.and_then(|runs| minimize(&arguments.scenario, runs));
    let scenario = minimized.as_ref().map_or(&arguments.scenario, |minimized| &minimized.scenario);
    let (plan, schedule) = scenario.plan();
    print_line(format_args!("{plan:#?}"));
    let lines = if arguments.page.is_some() { Lines::Last(usize::MAX) } else { Lines::Printed };
    let mut outcome = run_with(&plan, &schedule, lines);
    for (name, count) in outcome.counts.named().into_iter().chain(outcome.counts.coverage()) {
        print_line(format_args!("{count:>12} {name}"));
    }
    if let Some(path) = &arguments.page {
        if let Err(error) = std::fs::write(path, sim::page(&outcome)) {
            eprintln!("{path} cannot be written: {error}");
            return false;
        }
        outcome.lines.clear();
    }
    print_line(format_args!("{outcome}"));
    if let Some(minimized) = &minimized {
        print_line(format_args!("{} runs, {} faults remain", minimized.runs, schedule.len()));
        schedule.iter().for_each(|event| print_line(format_args!("{event:?}")));
        print_line(format_args!(
            "reproduce with: {}",
            command(&minimized.scenario, arguments.plant.as_deref())
        ));
    }
    outcome.violations.is_empty()
}

fn minimize(scenario: &Scenario, runs: u32) -> Option<Minimized> {
    // Any attempt may panic. Only the final run prints its panic.
    std::panic::set_hook(Box::new(|_| {}));
    let minimized = sim::minimize(scenario.clone(), runs);
    let _ = std::panic::take_hook();
    if minimized.is_none() {
        print_line(format_args!("no failure to minimize"));
    }
    minimized
}

/// The command line that reproduces a scenario.
fn command(scenario: &Scenario, planted: Option<&str>) -> String {
    let run = "cargo run --profile=simulator -p sim";
    match planted {
        Some(bug) => format!("{run} --features planted-bugs -- --plant {bug} {scenario}"),
        None => format!("{run} -- {scenario}"),
    }
}

/// Returns whether the named bug, or every bug for `all`, was found.
#[cfg(feature = "planted-bugs")]
fn hunt(name: &str, arguments: &Arguments) -> bool {
    // Panics count as detections and need not be printed.
    std::panic::set_hook(Box::new(|_| {}));
    let limit = std::time::Duration::from_secs(arguments.seconds);
    let mut missed = 0;
    for bug in env::planted::BUGS.iter().filter(|bug| name == "all" || bug.name == name) {
        let hunt = sim::hunt(bug.name, arguments.scenario.seed, limit, arguments.jobs);
        let (took, tries) = (hunt.took.as_secs_f64(), hunt.tries);
        missed += usize::from(hunt.found.is_none());
        let found = hunt.found.map_or("NOT FOUND".to_owned(), |(by, message)| {
            let message: String = message.chars().take(100).collect();
            format!("{by}: {}", message.replace('\n', " "))
        });
        print_line(format_args!("{:<32} {took:>6.1} s {tries:>5} tries  {found}", bug.name));
    }
    print_line(format_args!("{missed} not found"));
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
