//! Picks the endpoint for a connection, by the priorities and weights of RFC 2782.

use dns_srv::Record;
use env::Rng;

/// Beside weighted endpoints, those of weight 0 together get one connection in this many.
const UNWEIGHTED_ODDS: u64 = 100;

/// The endpoints, which callers identify by position, and which of them are active.
pub struct Balancer {
    endpoints: Vec<Endpoint>,
    /// The round-robin position among the endpoints of weight 0.
    pick_number: usize,
}

struct Endpoint {
    priority: u16,
    weight: u64,
    is_active: bool,
}

impl Balancer {
    /// All endpoints start active.
    pub fn new(records: &[Record]) -> Self {
        let endpoint = |record: &Record| Endpoint {
            priority: record.priority,
            weight: record.weight.into(),
            is_active: true,
        };
        Self { endpoints: records.iter().map(endpoint).collect(), pick_number: 0 }
    }

    /// Picks among the active endpoints of the lowest priority, without the `skipped` ones.
    pub fn pick(&mut self, rng: &mut impl Rng, skipped: &[usize]) -> Option<usize> {
        let active = self.endpoints.iter().enumerate().filter(|(_, endpoint)| endpoint.is_active);
        let active = active.filter(|(position, _)| !skipped.contains(position));
        let best = active.clone().map(|(_, endpoint)| endpoint.priority).min()?;
        let (unweighted, weighted): (Vec<_>, Vec<_>) = active
            .filter(|(_, endpoint)| endpoint.priority == best)
            .partition(|(_, endpoint)| endpoint.weight == 0);

        if weighted.is_empty() || (!unweighted.is_empty() && rng.below(UNWEIGHTED_ODDS) == 0) {
            let (position, _) = unweighted[self.pick_number % unweighted.len()];
            self.pick_number = self.pick_number.wrapping_add(1);
            return Some(position);
        }

        // Each weighted endpoint has a chance in proportion to its weight.
        let draw = rng.below(weighted.iter().map(|(_, endpoint)| endpoint.weight).sum());
        let mut sum = 0;
        weighted.into_iter().find_map(|(position, endpoint)| {
            sum += endpoint.weight;
            (draw < sum).then_some(position)
        })
    }

    pub fn active_count(&self) -> usize {
        self.endpoints.iter().filter(|endpoint| endpoint.is_active).count()
    }

    /// Returns whether the endpoint was active before.
    pub fn set_active(&mut self, position: usize, is_active: bool) -> bool {
        std::mem::replace(&mut self.endpoints[position].is_active, is_active)
    }
}

#[cfg(test)]
mod tests {
    use env::SeededRng;

    use super::*;

    fn balancer(endpoints: &[(u16, u16)]) -> Balancer {
        let record =
            |&(priority, weight)| Record { target: String::new(), port: 0, priority, weight };
        Balancer::new(&endpoints.iter().map(record).collect::<Vec<_>>())
    }

    /// How many of 10,000 connections each endpoint gets.
    fn shares(balancer: &mut Balancer) -> Vec<u32> {
        let mut rng = SeededRng::new(1);
        let mut shares = vec![0; balancer.endpoints.len()];
        for position in (0..10_000).filter_map(|_| balancer.pick(&mut rng, &[])) {
            shares[position] += 1;
        }
        shares
    }

    #[test]
    fn a_higher_priority_number_is_used_only_when_the_lower_ones_are_inactive() {
        let mut balancer = balancer(&[(2, 0), (1, 0), (1, 0)]);
        assert_eq!(shares(&mut balancer), [0, 5000, 5000]);
        for (inactive, expected) in [(1, [0, 0, 10_000]), (2, [10_000, 0, 0]), (0, [0, 0, 0])] {
            balancer.set_active(inactive, false);
            assert_eq!(shares(&mut balancer), expected);
        }
        balancer.set_active(1, true);
        assert_eq!(shares(&mut balancer), [0, 10_000, 0]);
    }

    #[test]
    fn connections_are_shared_by_weight() {
        let shares = shares(&mut balancer(&[(1, 3), (1, 1), (1, 0), (2, 100)]));
        let expected = [7200..7650, 2300..2650, 60..140, 0..1];
        assert!(expected.iter().zip(&shares).all(|(range, n)| range.contains(n)), "{shares:?}");
    }
}
