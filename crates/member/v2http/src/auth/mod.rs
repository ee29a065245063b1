//! v2 auth: users, roles and permissions, kept in the v2 store. It shares nothing with v3 auth.

mod access;
mod handlers;
mod model;
mod store;

pub(crate) use access::{Access, Principal};
pub(crate) use handlers::{serve_enable, serve_role, serve_roles, serve_user, serve_users};
pub(crate) use model::KeyUse;
pub(crate) use store::AuthStore;
