//! Gets of a user other than root, with whichever kind of token the server issues.

use anyhow::Result;
use proto::etcdserverpb::RangeRequest;

use super::calls;
use super::clients::{self, Operations};
use crate::Arguments;
use crate::report::Report;
use crate::wire::{Method, Pool, Sender};

const USER: &str = "app";
const KEY: &str = "app/key";
const VALUE_BYTES: usize = 256;

struct Gets;

impl Operations for Gets {
    fn start(&mut self, sender: &mut Sender, client: usize, _: u64) {
        sender.call(Method::Range, client, &RangeRequest { key: KEY.into(), ..Default::default() });
    }
}

/// Enables authentication, and measures `--total` gets.
pub fn measure(arguments: &Arguments, pool: &mut Pool) -> Result<Report> {
    calls::call(pool, Method::Put, &calls::put(KEY.to_owned(), vec![b'v'; VALUE_BYTES].into()))?;
    calls::add_user(pool, USER, USER)?;
    let token = calls::enable_auth(pool, USER)?;
    for connection in 1..arguments.connections() {
        pool.sender(connection).set_token(&token);
    }
    clients::measure(arguments, pool, Gets)
}
