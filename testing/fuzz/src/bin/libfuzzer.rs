//! The libFuzzer entry point, which [`fuzz::guided`] builds and runs.

#![no_main]

use std::cell::RefCell;
use std::path::Path;

use fuzz::engine::{Executor, Fault, catch_panics};
use fuzz::guided::{SUSPECTS, TARGET, save_inputs};

thread_local! {
    static EXECUTOR: RefCell<Executor> = {
        let name = std::env::var(TARGET).unwrap_or_default();
        RefCell::new(Executor::new(fuzz::targets::named(&name).expect("the driver names a target")))
    };
}

libfuzzer_sys::fuzz_target!(init: begin(), |input: &[u8]| execute(input));

fn begin() {
    // libFuzzer's hook would abort on ignored panics too.
    drop(std::panic::take_hook());
    catch_panics();
}

fn execute(input: &[u8]) {
    let suspects = EXECUTOR.with_borrow_mut(|executor| match executor.execute(input) {
        Ok(_) => executor.suspects(),
        // Instrumentation slows the target down, so a slow input is only a suspect.
        Err(Fault::Slow(_)) => vec![input.to_vec()],
        Err(fault) => panic!("{fault}"),
    });
    save_inputs(Path::new(SUSPECTS), &suspects).expect("the driver created the directory");
}
