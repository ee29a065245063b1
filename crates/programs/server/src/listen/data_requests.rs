//! The requests for which a member that is out of service looks dead.

use service::Method;

/// Whether `path` is that of a data request or a login, in gRPC, the JSON gateway or the v2 API.
///
/// Operators need logins too, but a client stays with the member at which it has logged in.
pub fn is_data_path(path: &[u8]) -> bool {
    let is_data = |method| method == Method::Authenticate || !api::is_for_operators(method);
    path.starts_with(b"/v2/") || str::from_utf8(path).ok().and_then(method_at).is_some_and(is_data)
}

fn method_at(path: &str) -> Option<Method> {
    let Some(rest) = path.strip_prefix("/v3/").or_else(|| path.strip_prefix("/v3beta/")) else {
        return Method::ALL.iter().copied().find(|method| method.path() == path);
    };
    let mut routes = json_gateway::ROUTES.iter();
    routes.find(|route| route.path.strip_prefix("/v3/") == Some(rest)).map(|route| route.method)
}
