//! Invalid arguments and environment variables are rejected, not misinterpreted.

use std::process::Command;

#[test]
fn a_number_that_is_none_ends_a_test_with_its_name() {
    // The variable is set in a child process, because this one runs other tests too.
    if std::env::var_os("OXETCD_ASKED").is_some() {
        let number = sim::number("OXETCD_ASKED", 1);
        println!("it is taken for {number}");
        return;
    }
    let mut again = Command::new(std::env::current_exe().expect("the test is a program"));
    let output = again.env("OXETCD_ASKED", "15O").output().expect("it runs");
    let said = String::from_utf8_lossy(&output.stdout).into_owned();
    let said = said + &String::from_utf8_lossy(&output.stderr);
    assert!(!output.status.success() && said.contains("OXETCD_ASKED=\"15O\""), "{said}");
    assert_eq!(sim::number("OXETCD_ASKED", 7), 7);
}

#[test]
fn unknown_arguments_and_bugs_end_the_program_with_2() {
    for arguments in [
        &["--hunt", "no-such-bug"][..],
        &["--seed", "1", "--plant", "no-such-bug"],
        &["--seed", "1", "--without", "nobody"],
        &["--seed", "1O"],
        &["--seeds", "3"],
        &["--seed", "1", "--minimize", "many"],
    ] {
        let output = Command::new(env!("CARGO_BIN_EXE_sim")).args(arguments).output();
        let code = output.expect("the program runs").status.code();
        assert_eq!(code, Some(2), "{arguments:?}");
    }
}
