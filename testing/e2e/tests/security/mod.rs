//! TLS, authorization and access to the repair routes.

mod authorization;
mod lost_secrets;
mod repair;
mod revocation;
mod root_user;
mod setup;
mod tls;
mod unenforced;
