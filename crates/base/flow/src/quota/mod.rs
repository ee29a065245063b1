//! Quotas on key prefixes. A [`Table`] finds the quotas of a key, a [`Charge`] is what a request
//! takes from one of them, and the [`Gate`] admits, delays or refuses the request. The caller
//! supplies the stored use and the time.

mod charge;
mod gate;
mod recent;
mod table;

pub use charge::{Charge, ExecutedPuts, PutKeys, RecordSizes, Stored, Value, charges, put_keys};
pub use gate::{Gate, Limit, Refusal, Ticket, WAIT_MAX};
pub use table::{Limits, Quota, Table};

#[cfg(test)]
#[path = "quota_test.rs"]
mod tests;
