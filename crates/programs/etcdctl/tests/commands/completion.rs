//! `completion`. Only the bash script is executed, since the other shells are rarely installed.

use std::path::Path;

use harness::Folder;

use crate::fixture::{command, etcdctl, run};

#[test]
#[ignore = "needs bash"]
fn bash_completes_commands_flags_and_values() {
    let folder = Folder::new("ctl-completion").unwrap();
    let script = run(command(&etcdctl(), "completion bash")).stdout;
    std::fs::write(folder.path().join("script"), script).unwrap();
    let complete = r#"source ./script; COMP_WORDS=("$@"); COMP_CWORD=$(($# - 1))
        _etcdctl etcdctl "${COMP_WORDS[-1]}" "${COMP_WORDS[-2]}"; echo "${COMPREPLY[*]}""#;
    for (typed, expected) in [
        ("ma", "make-mirror"),
        ("role gr", "grant-permission"),
        ("role grant-permission --fr", "--from-key"),
        ("make-mirror --dest-c", "--dest-cert --dest-cacert"),
        ("endpoint status --cl", "--cluster"),
        ("get --endp", "--endpoints"),
        ("get -w j", "json"),
        ("completion z", "zsh"),
    ] {
        let mut bash = command(Path::new("bash"), "-c");
        bash.args([complete, "bash", "etcdctl"]).args(typed.split(' ')).current_dir(folder.path());
        let finished = run(bash);
        assert_eq!((finished.out().trim(), finished.err().as_str()), (expected, ""), "{typed}");
    }
}

#[test]
fn each_shell_gets_its_script_and_other_arguments_are_refused() {
    for (shell, registration) in [
        ("zsh", "#compdef etcdctl"),
        ("fish", "complete -c etcdctl"),
        ("powershell", "Register-ArgumentCompleter -Native -CommandName 'etcdctl'"),
    ] {
        let script = run(command(&etcdctl(), &format!("completion {shell}"))).out();
        assert!(script.contains(registration) && script.contains("no-dest-prefix"), "{shell}");
    }
    for (arguments, message) in [
        ("", "Error: accepts 1 arg(s), received 0"),
        ("bash zsh", "Error: accepts 1 arg(s), received 2"),
        ("elvish", "Error: invalid argument \"elvish\" for \"etcdctl completion\""),
    ] {
        let refused = run(command(&etcdctl(), &format!("completion {arguments}")));
        assert_eq!((refused.code, refused.err().lines().next()), (1, Some(message)));
    }
}
