//! Tests of real server processes, by subject.
//!
//! These variables make a run longer:
//!
//! | module | variable | sets |
//! |---|---|---|
//! | `api::sequences` | `OXETCD_SEQUENCES=1000` | the request sequences that are compared with the reference |
//! | `api::v2::sequences` | `OXETCD_V2_SEQUENCES=200` | the same for the v2 API |
//! | `api::bad_streams` | `OXETCD_FLOOD=100000` | the size of the floods during which other clients must be served |
//! | `api::bad_endpoints` | `OXETCD_SLOW=5000` | the number of slow connections |
//! | `operations::memory` | `OXETCD_MEMORY_PERCENT=100` | the loads under which a member must stay below 512 MiB |
//! | `operations::restore` | `OXETCD_BACKUP_KILLS=10` | the leader kills during a continuous backup; three random revisions are restored for each |
//! | `operations::doctor` | `OXETCD_STOP_STATES=100 OXETCD_STOP_WIDTH=4` | the states in which `--before-stop` is checked by a real restart, and how many run at once |
//! | `operations::doctor` | `OXETCD_NUMBER_SLIPS=1000` | every wrong number that the restart loop must refuse or survive |
//! | `startup::check_config` | `OXETCD_CHECK_STRIDE=1` | every command line for which `--check-config` must agree with a start |
//! | `startup::flags` | `OXETCD_FLAG_STRIDE=1` | every generated command line, instead of a sample |
//! | `storage::kill_rounds` | `OXETCD_KILL_ROUNDS=200` | the kills that acknowledged writes must survive |
//! | `storage::kill_rounds` | `OXETCD_POWER_CUTS=50` | the power cuts for each file system, on a loop device |
//! | `storage::corruption`, `storage::golden` | `OXETCD_DAMAGE=all`, `OXETCD_GOLDEN=all` | every case |
//! | `cluster::elections`, `third_party::kubernetes` | `OXETCD_LEADER_KILLS=20` | the leader kills that the watches of Go's `etcdctl` and of kube-apiserver must survive |
//! | `cluster::mixed` | `OXETCD_MIXED=older` | four mixtures with Go 3.5.1, from a third party's PyPI wheel that is pinned by hash |
//! | `cluster::mixed` | `OXETCD_MIXED_PAUSE_MS=5` | the pause of each client between two calls; 5 is the default |
//! | `cluster::swap` | `OXETCD_SWAP_CYCLES=20` | the cycles of swaps between Go and oxetcd under load |
//! | `cluster::catchup` | `OXETCD_CATCHUP_ENTRIES`, `OXETCD_CATCHUP_MIB` | the missed entries and the database's size |
#![allow(clippy::unwrap_used, reason = "a panic is how a test fails")]

mod api;
mod cluster;
mod operations;
mod security;
mod startup;
mod storage;
mod third_party;
