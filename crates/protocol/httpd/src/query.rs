//! Parses the query string of a URL.

/// The percent-decoded names and values, in order.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Query(Vec<(String, String)>);

impl Query {
    /// Parses the text after the question mark. A malformed escape is kept as it is.
    pub(crate) fn parse(query: &str) -> Self {
        Self(form_urlencoded::parse(query.as_bytes()).into_owned().collect())
    }

    /// The first value of a name.
    pub(crate) fn first(&self, name: &str) -> Option<&str> {
        self.all(name).next()
    }

    /// All values of a name.
    pub(crate) fn all(&self, name: &str) -> impl Iterator<Item = &str> {
        self.0.iter().filter(move |(known, _)| known == name).map(|(_, value)| value.as_str())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_and_values_are_percent_decoded() {
        let query = Query::parse("exclude=NOSPACE&verbose&exclude=a%20b+c%zz&&x=%");
        let excluded: Vec<&str> = query.all("exclude").collect();
        assert_eq!(excluded, ["NOSPACE", "a b c%zz"]);
        assert_eq!(query.first("verbose"), Some(""));
        assert_eq!(query.first("x"), Some("%"));
        assert_eq!(query.first("none"), None);
    }

    #[test]
    fn semicolons_and_invalid_utf8_stay_inside_their_value() {
        let query = Query::parse("a=1;b=2&c=%ff&d=%2B%26%2541%+1");
        assert_eq!(query.first("a"), Some("1;b=2"));
        assert_eq!(query.first("b"), None);
        assert_eq!(query.first("c"), Some("\u{fffd}"));
        assert_eq!(query.first("d"), Some("+&%41% 1"));
    }
}
