//! Certificate policies: the four extensions, and their validation along a path (RFC 5280, 6.1).
//!
//! etcd accepts any policy, so it only matters whether the RFC's policy tree is empty. The
//! policies that its deepest level expects decide that, so no tree is built.

use std::collections::BTreeSet;

use super::der::{INTEGER, Reader, primitive};

/// 2.5.29.32.0.
const ANY_POLICY: &[u8] = &[0x55, 29, 32, 0];

/// The policy extensions of one certificate. Each count is the number of further certificates
/// that are exempt from its rule.
#[derive(Default)]
pub struct Policies {
    oids: BTreeSet<Vec<u8>>,
    /// The issuer's policy, and the subject's equivalent.
    mappings: Vec<[Vec<u8>; 2]>,
    require_explicit: Option<u64>,
    inhibit_mapping: Option<u64>,
    inhibit_any: Option<u64>,
}

impl Policies {
    pub fn add_oids(&mut self, mut value: Reader<'_>) -> Option<()> {
        let oids = value.sequence()?.all(|list| list.sequence()?.oid())?;
        for oid in oids {
            let is_duplicate = !self.oids.insert(oid.to_vec());
            if is_duplicate {
                return None;
            }
        }
        Some(())
    }

    pub fn add_mappings(&mut self, mut value: Reader<'_>) -> Option<()> {
        self.mappings = value.sequence()?.all(|list| {
            let mut pair = list.sequence()?;
            Some([pair.oid()?.to_vec(), pair.oid()?.to_vec()])
        })?;
        Some(())
    }

    pub fn add_constraints(&mut self, mut value: Reader<'_>) -> Option<()> {
        let mut fields = value.sequence()?;
        for (number, count) in [(0, &mut self.require_explicit), (1, &mut self.inhibit_mapping)] {
            if fields.next_is(primitive(number)) {
                *count = Some(fields.unsigned(primitive(number))?);
            }
        }
        Some(())
    }

    pub fn add_inhibit_any(&mut self, mut value: Reader<'_>) -> Option<()> {
        self.inhibit_any = Some(value.unsigned(INTEGER)?);
        Some(())
    }

    /// The policies that stay valid through this certificate, of those that its issuer expects.
    fn select<'a>(&'a self, expected: &BTreeSet<&'a [u8]>, allows_any: bool) -> BTreeSet<&'a [u8]> {
        let named = self.oids.iter().map(Vec::as_slice).filter(|oid| *oid != ANY_POLICY);
        let mut valid: BTreeSet<_> =
            named.filter(|oid| expected.contains(oid) || expected.contains(ANY_POLICY)).collect();
        if allows_any && self.oids.contains(ANY_POLICY) {
            valid.extend(expected);
        }
        valid
    }

    /// Replaces each mapped policy by its equivalents, or drops it if mapping is inhibited.
    fn map<'a>(&'a self, valid: &mut BTreeSet<&'a [u8]>, allows_mapping: bool) {
        let used: Vec<_> =
            self.mappings.iter().filter(|[from, _]| valid.contains(&**from)).collect();
        for [from, _] in &used {
            valid.remove(&**from);
        }
        if allows_mapping {
            valid.extend(used.into_iter().map(|[_, to]| to.as_slice()));
        }
    }
}

/// Whether a path needs no policy or has a valid one. `intermediates` go from the root's child to
/// the leaf's issuer, each with whether it is self-issued.
pub fn are_valid<'a>(
    intermediates: impl Iterator<Item = (&'a Policies, bool)>,
    leaf: &'a Policies,
) -> bool {
    let mut expected = BTreeSet::from([ANY_POLICY]);
    // The RFC's `explicit_policy`, `policy_mapping` and `inhibit_anyPolicy`.
    let [mut explicit, mut mapping, mut any] = [u64::MAX; 3];
    for (ca, is_self_issued) in intermediates {
        if ca.mappings.iter().flatten().any(|oid| oid == ANY_POLICY) {
            return false;
        }
        expected = ca.select(&expected, any > 0 || is_self_issued);
        ca.map(&mut expected, mapping > 0);

        let count_down = |count: u64, limit: Option<u64>| {
            count.saturating_sub(u64::from(!is_self_issued)).min(limit.unwrap_or(u64::MAX))
        };
        explicit = count_down(explicit, ca.require_explicit);
        mapping = count_down(mapping, ca.inhibit_mapping);
        any = count_down(any, ca.inhibit_any);
    }

    // The leaf counts too.
    let is_required = explicit <= 1 || leaf.require_explicit == Some(0);
    !is_required || !leaf.select(&expected, any > 0).is_empty()
}
