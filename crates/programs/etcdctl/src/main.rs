//! `etcdctl`: the command-line client.
//!
//! Messages, output formats and exit codes match Go's `etcdctl` 3.7. `command` has one file per
//! command, `print` formats responses, `members` finds every member, and `global` reads the global
//! flags.
//!
//! # Minor differences from Go etcd
//!
//! | case | Go 3.7 | oxetcd |
//! |---|---|---|
//! | `make-mirror` or `check` when a cluster is unreachable at the start | can wait indefinitely | exits with code 2 |
//! | a negative lease ID | is written with a sign, as in `lease revoke -- -00000000000001f` | may also be given as `ffffffffffffffe1`, the form in exported keys, audit lines and oxetcd's own commands |
//! | a put of `check` | has no timeout | fails after 30 s |
//! | `check datascale` over TLS | needs `https://` and `--cert`; ignores `--cacert` for `/metrics` | uses the same TLS flags as for gRPC |
//! | an interrupted `check datascale` | leaves its keys | deletes them |
//! | `txn` with an unknown operator | panics | prints an error, with the same exit code |
//! | an unknown subcommand of one of Go's groups | prints the help, and exits with 0 | also prints an error |
//! | surplus arguments, or a variable with an invalid value | ignored | ignored with a warning; `put` refuses them |
//! | an unclosed quote in `txn` or `watch -i` | is dropped | is an error |
//! | an unquoted typographic quote, dash or no-break space in `txn` or `watch -i` | is a part of the word | is an error |
//! | a `txn` script with a byte order mark, also in UTF-16 | is an error | runs |
//! | progress bars | always drawn | drawn only on a terminal |
//! | completion scripts | call the hidden command `__complete` | are static; for scripts saved from Go, `__complete` offers commands and flag names |
//! | `--endpoints` names some, but not all, of `ETCDCTL_ENDPOINTS`, with or without their schemes | fails as a conflict | uses those |
//! | `make-mirror --rev` with `--prefix` and no `--dest-prefix` | removes the prefix | keeps it, as without `--rev` |
//! | the first copy of `make-mirror` | puts one key at a time, and exits if the source is compacted | writes batches, and goes on after a compaction |
//! | a password prompt | goes to standard output, and reads only standard input | goes to standard error or the terminal; reads the terminal if standard input has data |
//! | `elect --listen`, or the `Observe` RPC, lags by several leaders | skips to the current one | reports each |
//! | `user`, `role` or `txn` with `--command-timeout` or its variable | ignores it | applies it to each request; without it there is no timeout, as in Go |
//! | `member list` or `--cluster` with endpoints of separate clusters | uses any one of them | also warns |
//! | `compaction` at the revision that a restore has compacted | fails | succeeds |
//! | no endpoint serves a waiting command | is silent | logs `still waiting` once, with the cause |
//! | standard input of `put` or `txn`, or a line of `watch -i` | has no limit | at most 64 MiB, or `--max-request-bytes` if that is larger |
//! | a failed RPC | also prints a JSON log line, such as `retrying of unary invoker failed` | prints only the error |

mod argify;
mod command;
mod context;
mod discovery;
mod global;
mod hints;
mod member_id;
mod members;
mod metrics;
mod print;
mod restored;
mod split;
mod times;
mod waiting;

use cli::failure;
use std::process::ExitCode;

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    client::use_proxy_variables();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let outcome = match runtime {
        Ok(runtime) => {
            let outcome = runtime.block_on(command::run(std::env::args_os().skip(1).collect()));
            // A thread that is blocked on standard input must not delay the exit.
            runtime.shutdown_background();
            outcome
        }
        Err(error) => Err(failure::Failure::new(failure::ERROR, error)),
    };

    match outcome {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) => failure.report(),
    }
}
