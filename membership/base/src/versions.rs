//! Protocol version ranges, for interoperability between adjacent releases.

use std::fmt;

use serde::{Deserialize, Serialize};

/// The cluster protocol: ring frames and everything sent over the ring.
///
/// See `CONTRIBUTING.md` for how to change a message and when to raise these numbers.
pub const PROTOCOL: Versions = Versions::new(10, 14);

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
