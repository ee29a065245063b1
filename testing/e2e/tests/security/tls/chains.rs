//! Presents the same generated client chains to Go etcd and to oxetcd.

use env::{Rng, SeededRng};

use super::support::forge::Chain;
use super::support::member::{Member, go_etcd, oxetcd};
use super::support::raw::RawClient;
use super::support::{Pki, VERSIONS};
use super::variants::{VARIANTS, Variant, Verdict};

const RANDOM_CHAINS: usize = 300;

/// Every variant alone, then random combinations of two to four.
fn plans(seed: u64) -> Vec<Vec<&'static Variant>> {
    let mut rng = SeededRng::new(seed);
    let mut below = |bound: usize| rng.below(bound as u64) as usize;
    let (harmless, faults): (Vec<_>, Vec<_>) =
        VARIANTS.iter().partition(|variant| variant.verdict == Verdict::Accepted);
    let mut plans: Vec<_> = VARIANTS.iter().map(|variant| vec![variant]).collect();
    for _ in 0..RANDOM_CHAINS {
        let count = 2 + below(3);
        let mut pick = || {
            let pool = if below(4) == 0 { &faults } else { &harmless };
            pool[below(pool.len())]
        };
        plans.push((0..count).map(|_| pick()).collect());
    }
    plans
}

#[tokio::test]
#[ignore = "long run"]
async fn oxetcd_admits_no_client_that_go_refuses() {
    let seed = std::env::var("OXETCD_SEED").map_or(1, |seed| seed.parse().unwrap());
    let (pki, plans) = (Pki::new(), plans(seed));
    let mut bundle = pki.read("ca.crt");
    let mut clients = Vec::new();
    for (id, plan) in plans.iter().enumerate() {
        let mut chain = Chain::new(id);
        plan.iter().for_each(|variant| (variant.apply)(&mut chain));
        let (client, trusted) = chain.build();
        bundle += &trusted;
        clients.push(RawClient { version: VERSIONS[id % 2], ..client });
    }
    let bundle = pki.write("bundle.crt", bundle);
    let [go, oxetcd] = [("go", go_etcd()), ("oxetcd", oxetcd())].map(|(name, program)| {
        Member::secured(&pki, name, program)
            .file("trusted-ca-file", &bundle)
            .flag("--client-cert-auth")
    });
    let _servers = [go.start(), oxetcd.start()];

    // Indexed by whether Go admits, then by whether oxetcd admits.
    let mut counts = [[0; 2]; 2];
    let mut faults = Vec::new();
    for (plan, client) in plans.iter().zip(&clients) {
        let admitted = tokio::join!(client.is_served(go.port()), client.is_served(oxetcd.port()));
        let may_be_stricter = plan.iter().any(|it| matches!(it.verdict, Verdict::Stricter(_)));
        let is_expected = match (plan.as_slice(), admitted) {
            (_, (false, true)) => false,
            (_, (true, false)) => may_be_stricter,
            ([single], (_, is_admitted)) => is_admitted == (single.verdict == Verdict::Accepted),
            _ => true,
        };
        if !is_expected {
            let names: Vec<_> = plan.iter().map(|variant| variant.name).collect();
            faults.push(format!("(Go, oxetcd) admit {admitted:?}: {names:?}"));
        }
        counts[usize::from(admitted.0)][usize::from(admitted.1)] += 1;
    }
    let [[neither, only_oxetcd], [only_go, both]] = counts;
    println!(
        "seed {seed}, {} chains: admitted by both {both}, by neither {neither}, \
         by Go only {only_go}, by oxetcd only {only_oxetcd}",
        plans.len()
    );
    assert!(faults.is_empty(), "{faults:#?}");
    assert!(both >= plans.len() / 3 && neither >= plans.len() / 3, "the chains are one-sided");
}
