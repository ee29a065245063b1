//! Warns if the environment has a root password while authentication is off.
//!
//! Bitnami's image enables authentication from that password, so its charts and Compose files rely
//! on it. Their new clusters would otherwise be open without anyone noticing.

use node::Node;

/// Logs the warning if `variable` is set. Only a ready member knows the cluster's auth state.
pub fn warn_if_auth_is_off(variable: Option<&str>, node: &Node) {
    let Some(variable) = variable else { return };
    if !node.view().auth.is_enabled() {
        tracing::warn!(
            "variable-name" = variable,
            hint = "Run `etcdctl auth enable --root-password-file=FILE` once.",
            "the root password in the environment has no effect, and authentication is off"
        );
    }
}
