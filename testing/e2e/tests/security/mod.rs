//! TLS, authorization and access to the repair routes.

mod authorization;
mod repair;
mod revocation;
mod root_user;
mod setup;
mod tls;
