//! `snapshot keep`.

use backup::newest;
use backup::store::Remote;
use cli::failure::Failure;
use cli::{Arguments, Spec, flags};
use env::{Clock as _, RealClock};
use offline::error::{Result, failure};

use super::arguments::{self, TIMELINE};

/// Declares the command and its flags.
pub fn spec() -> Spec {
    Spec {
        name: "keep",
        arguments: "<url>",
        summary: "Records which timeline of a continuous backup is the cluster's history",
        details: "Records that --timeline is the cluster's history. An automatic restore then \
                  ignores the other timelines, and its members stop reporting them, unless a \
                  cluster writes to them again. No object is removed.",
        examples: &["etcdutl snapshot keep file:///var/backups/etcd --timeline=1-19c1362a5c0e3f1"],
        flags: flags![TIMELINE],
        ..Spec::default()
    }
}

/// Runs the command.
pub fn run(arguments: &Arguments) -> Result<()> {
    let url = match &arguments.positional[..] {
        [url] if arguments.changed(TIMELINE) => url,
        _ => {
            let message = "snapshot keep requires exactly one argument and --timeline";
            return Err(Failure::arguments(message));
        }
    };

    let source = arguments::source_at(url)?;
    let kept = arguments::catalogs(&source, arguments)?.swap_remove(0);
    let store = Remote::new(source.location.clone(), Box::new(|| None))?;
    let others = newest::keep(&store, kept.timeline, RealClock::new().wall().unix_millis())
        .map_err(|error| {
            failure(format!("cannot keep a timeline of {}: {error}", source.location))
        })?;

    let mut lines = vec![format!("Kept {}.\n", newest::describe(&kept))];
    lines.extend(others.iter().map(|it| format!("Set aside {}.\n", newest::describe(it))));
    cli::write_out(lines.concat().as_bytes())
}
