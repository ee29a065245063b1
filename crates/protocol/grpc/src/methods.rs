//! Finds the method that a request's path names.

use proto::error::{Code, Status};
use service::Method;

/// The method with exactly this path.
pub(crate) fn at_path(path: &[u8]) -> Option<Method> {
    Method::ALL.iter().copied().find(|method| method.path().as_bytes() == path)
}

/// # Errors
/// grpc-go's status for an unknown service or method.
pub(crate) fn named(service: &str, name: &str) -> Result<Method, Status> {
    let mut siblings = Method::ALL.iter().filter(|method| method.service() == service).peekable();
    if siblings.peek().is_none() {
        return Err(Status::new(Code::Unimplemented, format!("unknown service {service}")));
    }
    siblings.find(|method| method.name() == name).copied().ok_or_else(|| {
        Status::new(Code::Unimplemented, format!("unknown method {name} for service {service}"))
    })
}

/// `package.Service` and `Method` of `/package.Service/Method`; the first slash may be missing, as
/// in Go.
pub(crate) fn names(path: &str) -> Result<(&str, &str), Status> {
    let malformed = || Status::new(Code::Unimplemented, format!("malformed method name: {path:?}"));
    path.strip_prefix('/').unwrap_or(path).rsplit_once('/').ok_or_else(malformed)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_name_a_service_and_a_method() {
        for (path, expected) in [
            ("/etcdserverpb.KV/Range", Some(("etcdserverpb.KV", "Range"))),
            ("//etcdserverpb.KV/Range", Some(("/etcdserverpb.KV", "Range"))),
            ("/a/", Some(("a", ""))),
            ("/a/b/c", Some(("a/b", "c"))),
            ("/a", None),
            ("/", None),
            ("", None),
        ] {
            assert_eq!(names(path).ok(), expected, "{path}");
        }
    }

    #[test]
    fn every_method_is_found_by_its_path_and_by_its_names() {
        for &method in Method::ALL {
            assert_eq!(at_path(method.path().as_bytes()), Some(method));
            let (service, name) = names(method.path()).unwrap();
            assert_eq!(named(service, name), Ok(method));
        }
    }
}
