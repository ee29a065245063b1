//! The forms of requests in which S3 services differ. A refusal selects the next form.

use super::error::{Refusal, element};

/// The checksum of an upload. The signature covers the content already, but Object Lock requires one.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Checksum {
    #[default]
    None,
    Md5,
    Sha256,
}

/// What the service has shown to need.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Dialect {
    pub checksum: Checksum,
    /// Replaces `AWS_REGION`.
    pub region: Option<String>,
    /// The bucket's name belongs in the host name, and not in the path.
    pub is_virtual_hosted: bool,
    pub lacks_bulk_delete: bool,
    pub lacks_ranges: bool,
    pub lacks_start_after: bool,
}

/// The requests that have more than one form.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Request {
    Upload,
    Delete,
    Range,
    StartAfter,
    Other,
}

impl Dialect {
    /// The dialect to try after a refusal, if there is one. `region` is from the response's header.
    pub fn after(&self, request: Request, refusal: &Refusal, region: Option<&str>) -> Option<Self> {
        let mut next = self.clone();
        let Refusal { status, text } = refusal;
        let lowercase = text.to_lowercase();
        let says = |words: &[&str]| words.iter().any(|word| lowercase.contains(word));

        // The region becomes part of a host name, so a response must not put anything else there.
        let is_name = |it: &&str| {
            !it.is_empty() && it.bytes().all(|it| it.is_ascii_alphanumeric() || it == b'-')
        };
        let region = region.or_else(|| element(text, "Region")).filter(is_name);

        if says(&["region", "redirect"]) && region.is_some() && region != self.region.as_deref() {
            next.region = region.map(str::to_owned);
        } else if says(&[
            "secondleveldomainforbidden",
            "pathstyledomainforbidden",
            "virtualhostdomainrequired",
        ]) {
            next.is_virtual_hosted = true;
        } else if request == Request::Upload
            && matches!(status, Some(400 | 403 | 501))
            && says(&["md5", "checksum", "object lock", "notimplemented"])
            && !says(&["baddigest", "signaturedoesnotmatch"])
        {
            // Services require or reject different checksums, so each is tried in turn.
            next.checksum = match self.checksum {
                Checksum::Md5 => Checksum::Sha256,
                Checksum::Sha256 => Checksum::None,
                Checksum::None => Checksum::Md5,
            };
        } else if request == Request::Delete {
            next.lacks_bulk_delete |= matches!(status, Some(400..=405 | 501));
        } else if request == Request::StartAfter {
            next.lacks_start_after |= matches!(status, Some(400 | 501));
        } else if request == Request::Range {
            next.lacks_ranges |=
                matches!(status, Some(416 | 501)) || says(&["non-partial", "content-range"]);
        }

        (next != *self).then_some(next)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn after(status: u16, text: &str) -> Option<Dialect> {
        let refusal = Refusal { status: Some(status), text: text.to_owned() };
        Dialect::default().after(Request::Upload, &refusal, None)
    }

    #[test]
    fn only_a_refusal_of_the_form_changes_it() {
        assert!(after(403, "<Code>SecondLevelDomainForbidden</Code>").unwrap().is_virtual_hosted);
        assert_eq!(after(400, "<Region>eu-1</Region>").unwrap().region.unwrap(), "eu-1");
        assert_eq!(after(400, "<Region>other.example/</Region>"), None);
        assert_eq!(after(400, "<Code>BadDigest</Code>The Content-MD5 did not match"), None);
        assert_eq!(after(403, "<Code>AccessDenied</Code>"), None);
    }
}
