//! Wrapper scripts that start a program.

use std::path::{Path, PathBuf};
use std::process::Command;

/// Writes a shell script that is immediately executable, and returns its path.
pub fn script(path: &Path, text: &str) -> PathBuf {
    // Write from a separate process. A file cannot be executed while it is open for writing, and
    // any child that this process has forked but not yet exec'd would hold it open.
    let mut command = Command::new("sh");
    command.args(["-c", "cat > \"$0\" && chmod +x \"$0\""]).arg(path);
    assert_eq!(harness::finish_with_input(command, text).code, 0);
    path.to_owned()
}

/// Compiles C source into `library`, and returns the variable that loads it into a program.
pub fn preload_library(source: &str, library: &Path) -> (String, String) {
    let mut command = Command::new("cc");
    command.args(["-shared", "-fPIC", "-xc", "-", "-o"]).arg(library);
    let built = harness::finish_with_input(command, source);
    assert_eq!(built.code, 0, "{}", built.err());
    ("LD_PRELOAD".to_owned(), library.display().to_string())
}

/// The prefix of a shell command that subjects its program to file permissions. It is empty for an
/// unprivileged user, and drops all capabilities for root.
pub fn without_capabilities() -> &'static str {
    if rustix::process::geteuid().is_root() {
        "setpriv --bounding-set=-all --inh-caps=-all --ambient-caps=-all"
    } else {
        ""
    }
}
