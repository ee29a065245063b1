//! Fuzz targets, each a plain function of bytes, for every decoder and every stateful core, and a
//! driver that needs nothing outside this workspace.
//!
//! `cargo run --profile=simulator -p fuzz -- TARGET --seconds 60` runs one target, `--all` runs all
//! in turn and `--list` names them. A finding is written to a file, which `--replay FILE` runs
//! again. Inputs are mutations of a corpus that starts with the output of oxetcd's encoders and
//! grows by inputs with a new feature signature ([`features`]). A fault is a panic, an input that
//! takes longer than a second, or more than 64 MiB allocated at once. Where possible, targets
//! compare with a model or check an encode/decode round trip.
//!
//! With `--guided`, libFuzzer generates the inputs, using code coverage ([`guided`]).
//!
//! WebSockets and discovery by SRV records have no target. Store hashes are compared with the
//! model's here, and with Go etcd's in the tests of `harness`.
//!
//! No code in this crate is part of the server, and no target uses a separately running server.

pub mod engine;
pub mod features;
pub mod guided;
pub mod input;
pub mod measure;
pub mod mutate;
pub mod target;
pub mod targets;
