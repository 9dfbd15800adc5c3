//! Protocol version ranges, and the fallbacks with which two consecutive releases form a cluster.

use std::fmt;

use serde::{Deserialize, Serialize};

/// The cluster protocol: ring frames and everything sent over the ring.
///
/// See `manual/src/developers/extending.md` for how to change a message and when to raise these numbers.
pub const PROTOCOL: Versions = Versions::new(17, 18);

/// The previous release, which added the lowest version of [`PROTOCOL`].
const PREVIOUS_RELEASE: &str = "0.6.0";

/// Behaviour that members of the previous release lack. Each constant is a row of the table of fallbacks: it
/// says what the members do until all of them [support](crate::View::supports) the feature.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Feature {
    /// The first version of [`PROTOCOL`] that has the feature.
    pub since: u8,
}

macro_rules! features {
    ($($(#[$fallback:meta])+ $name:ident since $since:literal;)*) => {
        impl Feature {
            $($(#[$fallback])+ pub const $name: Feature = Feature { since: $since };)*

            #[cfg(test)]
            const ALL: &[(&str, Feature)] = &[$((stringify!($name), Feature::$name)),*];
        }
    };
}

// A row is a doc comment with the fallback, followed by `NAME since VERSION;`.
features! {
    /// Fallback for 0.6.0: a node that keeps being paused does not say so, and is evicted at each pause.
    STARVED_NODES since 18;
    /// Fallback for 0.6.0: a change by a user whom ACLs restrict is made on the real CIB, so one that repeats a hidden password is refused.
    HIDDEN_PASSWORDS since 18;
    /// Fallback for 0.6.0: members learn only of each other's failures, and a drill adds nothing to the evidence.
    EVIDENCE since 18;
    /// Fallback for 0.6.0: the files of services are neither compared nor copied, and `resource reload` is refused.
    SERVICE_FILES since 18;
    /// Fallback for 0.6.0: nodes publish no timeouts of monitors, which therefore keep the default.
    MONITOR_TIMEOUTS since 18;
}

/// An inclusive range of supported protocol versions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Versions {
    pub lowest: u8,
    pub highest: u8,
}

impl Versions {
    pub const fn new(lowest: u8, highest: u8) -> Versions {
        Versions { lowest, highest }
    }

    /// The versions both sides support; `None` if there are none. A version-dependent message may be sent if
    /// the `highest` common version has it.
    pub fn common(self, other: Versions) -> Option<Versions> {
        let (lowest, highest) = (self.lowest.max(other.lowest), self.highest.min(other.highest));
        (lowest <= highest).then_some(Versions { lowest, highest })
    }

    /// What to do about a node that announces these versions, none of which this node can use.
    pub fn remedy(self) -> String {
        // A member announces only the versions of its whole ring, so the old release may be another member's.
        if self.highest < PROTOCOL.lowest {
            return format!(
                "That node or a member of its cluster runs a release before {PREVIOUS_RELEASE}: upgrade \
                 all nodes to {PREVIOUS_RELEASE} first, or stop all of them before you start this release"
            );
        }
        "Install the release that the other nodes have, or the next one".to_owned()
    }
}

impl fmt::Display for Versions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Versions { lowest, highest } = self;
        if lowest == highest {
            write!(f, "version {highest}")
        } else {
            write!(f, "versions {lowest} to {highest}")
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_fallback_is_still_needed() {
        for (name, feature) in Feature::ALL {
            assert!(
                feature.since > PROTOCOL.lowest,
                "every supported release has {name}: delete it, with its fallback and that one's tests"
            );
            assert!(feature.since <= PROTOCOL.highest, "no release has {name}");
        }
    }

    #[test]
    fn only_the_previous_release_is_admitted() {
        let changelog = include_str!("../../../CHANGELOG.md");
        let headings = changelog.lines().filter_map(|line| line.strip_prefix("## "));
        let previous = headings.filter_map(|heading| heading.split(' ').next()).nth(1);
        assert_eq!(previous, Some(PREVIOUS_RELEASE));

        let protocols = format!("nodes use protocol {}", PROTOCOL.lowest);
        let section = changelog.split("\n## ").nth(2).unwrap();
        assert!(
            section.contains(&protocols),
            "the lowest version is not that of {PREVIOUS_RELEASE}"
        );
    }

    #[test]
    fn the_remedy_for_an_old_node_names_the_release_in_between() {
        let old = Versions::new(PROTOCOL.lowest - 3, PROTOCOL.lowest - 1);
        assert_eq!(PROTOCOL.common(old), None);
        assert!(old.remedy().contains(&format!("upgrade all nodes to {PREVIOUS_RELEASE} first")));

        let new = Versions::new(PROTOCOL.highest + 1, PROTOCOL.highest + 2);
        assert!(!new.remedy().contains(PREVIOUS_RELEASE));
    }

    #[test]
    fn negotiates_highest_common_version() {
        let [old, new, next] = [(9, 10), (10, 11), (11, 12)].map(|(l, h)| Versions::new(l, h));
        assert_eq!(old.common(new), Some(Versions::new(10, 10)));
        assert_eq!(new.common(next), Some(Versions::new(11, 11)));
        assert_eq!(new.common(new), Some(new));
        assert_eq!(old.common(next), None);
        assert_eq!(next.common(old), None);
    }

    /// The ring relies on this property because it compares members pairwise.
    #[test]
    fn pairwise_overlap_implies_common_version() {
        let ranges = || (0..5).flat_map(|l| (l..5).map(move |h| Versions::new(l, h)));
        for a in ranges() {
            for b in ranges() {
                for c in ranges() {
                    let pairs = [a.common(b), b.common(c), a.common(c)];
                    let all = a.common(b).and_then(|both| both.common(c));
                    assert_eq!(pairs.iter().all(Option::is_some), all.is_some(), "{a} {b} {c}");
                }
            }
        }
    }
}
