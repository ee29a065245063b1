//! Lists a range of a bucket's keys, also on services that ignore `start-after` or do not sort.

use std::sync::Mutex;

use object_store::list::{PaginatedListOptions, PaginatedListStore as _};
use object_store::path::Path;
use types::locked;

use super::Bucket;
use super::client::Client;
use super::dialect::Request;
use crate::store::Query;
use crate::store::backend::{Call, Listing, Page, Pages};

/// A page with fewer names may be sorted by chance.
const SORTED_NAMES_MIN: usize = 100;

/// A listing in progress.
pub struct Reader<'a> {
    pub bucket: &'a Bucket,
    pub query: &'a Query,
    pub of: Listing,
    /// The token of the next page; `None` for the first.
    pub token: Mutex<Option<String>>,
}

impl Pages for Reader<'_> {
    fn next_page(&self) -> Call<'_, Page> {
        Box::pin(async move {
            let client = self.bucket.client()?;
            let prefix = format!("{}/", self.bucket.key(&self.query.folder)?);
            let page_token = locked(&self.token).clone();
            let mut options = PaginatedListOptions { page_token, ..Default::default() };
            if self.of == Listing::Folders {
                options.delimiter = Some("/".into());
            }
            if options.page_token.is_none() && !client.dialect.lacks_start_after {
                options.offset = self.query.after.as_ref().map(|name| format!("{prefix}{name}"));
            }

            let request =
                if options.offset.is_some() { Request::StartAfter } else { Request::Other };
            let page = client.s3.list_paginated(Some(&prefix), options).await;
            let page = page.map_err(|error| self.bucket.failed(&client, request, error))?;

            let entry =
                |key: &Path, size| Some((key.as_ref().strip_prefix(&prefix)?.to_owned(), size));
            let objects = page.result.objects;
            let folders = page.result.common_prefixes;
            let entries: Vec<_> = match self.of {
                Listing::Objects => {
                    objects.iter().filter_map(|it| entry(&it.location, it.size)).collect()
                }
                Listing::Folders => folders.iter().filter_map(|it| entry(it, 0)).collect(),
            };

            let token = page.page_token.filter(|token| !token.is_empty());
            let has_passed = self.query.before.as_deref().is_some_and(|end| passes(&entries, end));
            let is_last = token.is_none() || has_passed;
            *locked(&self.token) = token;
            Ok(Page { entries, is_last })
        })
    }
}

/// Whether a complete listing of the keys that start with `key` lacks it. False if that fails.
pub async fn is_unlisted(client: &Client, key: &Path) -> bool {
    let options = PaginatedListOptions::default();
    let Ok(page) = client.s3.list_paginated(Some(key.as_ref()), options).await else {
        return false;
    };
    let is_complete = page.page_token.is_none_or(|token| token.is_empty());
    is_complete && page.result.objects.iter().all(|object| object.location != *key)
}

/// Whether a page shows that the later pages have no name before `end`.
fn passes(page: &[(String, u64)], end: &str) -> bool {
    let is_sorted = page.len() >= SORTED_NAMES_MIN && page.is_sorted();
    is_sorted && page.last().is_some_and(|(name, _)| name.as_str() >= end)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn listing_stops_early_only_if_the_service_sorts() {
        let mut page: Vec<_> = (100..300).map(|number| (number.to_string(), 0)).collect();
        assert!(passes(&page, "299"));
        assert!(!passes(&page, "300"));
        assert!(!passes(&page[198..], "299"));
        page.swap(0, 1);
        assert!(!passes(&page, "299"));
    }
}
