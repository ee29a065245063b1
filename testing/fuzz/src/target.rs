//! The definition of a fuzz target.

/// A decoder or core to fuzz, with its seed inputs.
pub struct Target {
    /// The name on the command line.
    pub name: &'static str,
    /// Runs an input and panics on a bug. Returns the feature signature
    /// ([`Features`](crate::features::Features)).
    pub run: fn(&[u8]) -> u64,
    /// Returns the seed inputs, which reach deep into the code.
    pub seeds: fn() -> Vec<Vec<u8>>,
    /// The dictionary of tokens to insert into inputs.
    pub words: &'static [&'static str],
    /// The number of inputs to run in the crate's tests.
    pub tested: u32,
    /// Substrings of panic messages that are not findings.
    pub ignored_panics: &'static [&'static str],
}

impl Target {
    /// A target without a dictionary or ignored panics.
    #[must_use]
    pub const fn new(
        name: &'static str,
        run: fn(&[u8]) -> u64,
        seeds: fn() -> Vec<Vec<u8>>,
        tested: u32,
    ) -> Self {
        Self { name, run, seeds, words: &[], tested, ignored_panics: &[] }
    }

    /// Sets the dictionary.
    #[must_use]
    pub const fn with_words(self, words: &'static [&'static str]) -> Self {
        Self { words, ..self }
    }

    /// Ignores panics whose message contains one of these substrings.
    #[must_use]
    pub const fn ignoring_panics(self, ignored_panics: &'static [&'static str]) -> Self {
        Self { ignored_panics, ..self }
    }
}

/// Pseudo-random seed inputs for a target that reads its input as choices.
#[must_use]
pub fn choices() -> Vec<Vec<u8>> {
    let mut rng = env::SeededRng::new(1);
    let mut seeds = vec![Vec::new()];
    for length in [16, 64, 200, 600] {
        let mut seed = vec![0; length];
        env::Rng::fill(&mut rng, &mut seed);
        seeds.push(seed);
    }
    seeds
}
