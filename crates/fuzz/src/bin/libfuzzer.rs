//! A target under libFuzzer, as [`fuzz::guided`] builds and starts it.

#![no_main]

use std::cell::RefCell;
use std::path::Path;

use fuzz::engine::{Fault, Judge, catch_panics};
use fuzz::guided::{SUSPECTS, TARGET, keep};

thread_local! {
    static JUDGE: RefCell<Judge> = {
        let name = std::env::var(TARGET).unwrap_or_default();
        RefCell::new(Judge::new(fuzz::targets::named(&name).expect("the driver names a target")))
    };
}

libfuzzer_sys::fuzz_target!(init: begin(), |input: &[u8]| take(input));

fn begin() {
    // libFuzzer's hook would end the process at panics that are excused, too.
    drop(std::panic::take_hook());
    catch_panics();
}

fn take(input: &[u8]) {
    let suspects = JUDGE.with_borrow_mut(|judge| match judge.take(input) {
        Ok(_) => judge.suspects(),
        // Counting edges takes time of its own.
        Err(Fault::Slow(_)) => vec![input.to_vec()],
        Err(fault) => panic!("{fault}"),
    });
    keep(Path::new(SUSPECTS), &suspects).expect("the driver has made the folder");
}
