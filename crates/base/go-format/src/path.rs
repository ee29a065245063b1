//! Slash-separated paths, as Go's `path` package and `http.ServeMux` treat them.

/// Makes a path absolute and removes its empty, `.` and `..` segments, like `path.Join("/", path)`.
#[must_use]
pub fn clean(path: &str) -> String {
    let mut kept = Vec::new();
    for segment in path.split('/') {
        match segment {
            "" | "." => {}
            ".." => {
                kept.pop();
            }
            name => kept.push(name),
        }
    }
    format!("/{}", kept.join("/"))
}

/// Where `ServeMux` redirects a request: the [`clean`] path, with the trailing slash kept. `None`
/// if that is `path` itself.
#[must_use]
pub fn redirect(path: &str) -> Option<String> {
    let mut target = clean(path);
    if path.ends_with('/') && target != "/" {
        target.push('/');
    }
    (target != path).then_some(target)
}

/// The first route that matches `path`. A route that ends in `/` is a prefix.
#[must_use]
pub fn find_route<'a>(routes: &[&'a str], path: &str) -> Option<&'a str> {
    let is_match =
        |route: &&str| path == *route || (route.ends_with('/') && path.starts_with(route));
    routes.iter().copied().find(is_match)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_redirect_keeps_the_trailing_slash() {
        for (path, cleaned, target) in [
            ("", "/", Some("/")),
            ("/", "/", None),
            ("/a/", "/a", None),
            ("a//./b/", "/a/b", Some("/a/b/")),
            ("/a/../../b", "/b", Some("/b")),
            ("/a/../", "/", Some("/")),
        ] {
            assert_eq!(clean(path), cleaned);
            assert_eq!(redirect(path).as_deref(), target, "{path}");
        }
    }

    #[test]
    fn only_a_route_with_a_trailing_slash_is_a_prefix() {
        let found =
            ["/a", "/a/x", "/b", "/b/", "/b/x"].map(|path| find_route(&["/a", "/b/"], path));
        assert_eq!(found, [Some("/a"), None, None, Some("/b/"), Some("/b/")]);
    }
}
