//! The dimensions of a start, and their combinations.

use std::collections::BTreeSet;
use std::fmt;

/// How the cluster came about, which decides its members' flags.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum Shape {
    Sole,
    /// Three members with `--initial-cluster`.
    Static,
    /// The same, with `--join`.
    Join,
    /// Two members joined the first, which has kept its flags.
    Grown,
    /// The same, but the first has `--join` by now.
    GrownJoin,
}

/// A cluster's flags.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct Cluster {
    pub shape: Shape,
    /// `--restore-from-backup=auto`; otherwise the flag is not set.
    pub is_auto: bool,
}

impl Cluster {
    /// The server refuses `auto` for several initial members without `--join`.
    pub fn all() -> impl Iterator<Item = Self> {
        let shapes = [Shape::Sole, Shape::Static, Shape::Join, Shape::Grown, Shape::GrownJoin];
        let all = shapes
            .into_iter()
            .flat_map(|shape| [false, true].map(|is_auto| Self { shape, is_auto }));
        all.filter(|it| !(it.shape == Shape::Static && it.is_auto))
    }

    pub fn size(self) -> usize {
        if self.shape == Shape::Sole { 1 } else { 3 }
    }

    /// The members from this one on are interchangeable. The first may differ in its flags, in an ID
    /// that a restore repeats, or in being the one that restores.
    fn first_alike(self) -> usize {
        usize::from(self.is_auto || !matches!(self.shape, Shape::Static | Shape::Join))
    }
}

/// What a member finds in its data directory.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum Directory {
    Current,
    Empty,
    Older,
    /// Restored to the older copy's point, as one of all members, with the original token.
    SameToken,
    /// The same with a new token.
    NewToken,
}

impl Directory {
    const ALL: [Self; 5] =
        [Self::Current, Self::Empty, Self::Older, Self::SameToken, Self::NewToken];
    const LETTERS: [char; 5] = ['c', 'e', 'o', 's', 'n'];

    pub const fn is_restored(self) -> bool {
        matches!(self, Self::SameToken | Self::NewToken)
    }
}

/// One start of a stopped cluster. `Display` gives its name.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct Case {
    pub cluster: Cluster,
    /// Each member's directory, and whether it starts only once the others have settled.
    pub members: Vec<(Directory, bool)>,
    /// Whether the current directories come back afterwards.
    pub comes_back: bool,
}

impl Case {
    /// All cases, including those that only swap interchangeable members.
    pub fn all() -> Vec<Self> {
        let mut all = Vec::new();
        for cluster in Cluster::all() {
            let size = cluster.size() as u32;
            for digits in 0..10_usize.pow(size) {
                let digits = (0..size).map(|place| digits / 10_usize.pow(place) % 10);
                let members: Vec<_> =
                    digits.map(|it| (Directory::ALL[it / 2], it % 2 == 1)).collect();
                all.extend([false, true].map(|comes_back| Self {
                    cluster,
                    members: members.clone(),
                    comes_back,
                }));
            }
        }
        all.retain(|it| it.members.iter().any(|(_, is_late)| !is_late));
        all.retain(|it| !it.comes_back || it.wrong_kinds() > 0);
        all
    }

    /// Whether this case stands for those that swap its interchangeable members.
    pub fn is_canonical(&self) -> bool {
        self.members[self.cluster.first_alike()..].is_sorted()
    }

    /// The number of kinds of wrong directories.
    pub fn wrong_kinds(&self) -> usize {
        let kinds = self.members.iter().map(|it| it.0).filter(|it| *it != Directory::Current);
        kinds.collect::<BTreeSet<_>>().len()
    }

    /// Whether a quorum starts on these kinds of directories.
    pub fn has_quorum_of(&self, kinds: &[Directory]) -> bool {
        self.members.iter().filter(|it| kinds.contains(&it.0)).count() > self.members.len() / 2
    }
}

impl fmt::Display for Case {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let shape = ["sole", "static", "join", "grown", "grown-join"][self.cluster.shape as usize];
        let flag = if self.cluster.is_auto { "auto" } else { "unset" };
        let kinds: String =
            self.members.iter().map(|it| Directory::LETTERS[it.0 as usize]).collect();
        let first = |is_late| 1 + self.members.iter().take_while(|it| it.1 != is_late).count();
        let order = match self.members.iter().filter(|it| it.1).count() {
            0 => "together".to_owned(),
            1 => format!("late{}", first(true)),
            _ => format!("early{}", first(false)),
        };
        write!(
            f,
            "{shape}/{flag}/{kinds}/{order}/{}",
            if self.comes_back { "back" } else { "stay" }
        )
    }
}
