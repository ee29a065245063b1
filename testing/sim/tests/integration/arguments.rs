//! Invalid arguments and environment variables are rejected, not misinterpreted.

use std::process::Command;

#[test]
fn invalid_number_fails_the_test_and_names_the_variable() {
    // The variable is set in a child process, because this one runs other tests too.
    if std::env::var_os("OXETCD_ASKED").is_some() {
        let number = sim::number("OXETCD_ASKED", 1);
        println!("parsed as {number}");
        return;
    }
    let output = harness::this_test().env("OXETCD_ASKED", "15O").output().expect("the child runs");
    let printed = String::from_utf8_lossy(&output.stdout).into_owned();
    let printed = printed + &String::from_utf8_lossy(&output.stderr);
    assert!(!output.status.success() && printed.contains("OXETCD_ASKED=\"15O\""), "{printed}");
    assert_eq!(sim::number("OXETCD_ASKED", 7), 7);
}

#[test]
fn invalid_arguments_and_unknown_bugs_exit_with_2() {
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
