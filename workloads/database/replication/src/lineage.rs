//! Compares a follower's log with that of its outside primary.
//!
//! Two sites that are apart number their timelines independently. So two timelines are the same only if they also
//! begin at the same offset, and not even then if each site has begun one there.

use crate::{History, Position};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Lineage {
    /// Nothing shows that the follower has log that the primary lacks.
    #[default]
    Compatible,
    /// The primary has yet to be asked.
    Unknown,
    /// The logs differ from this offset on.
    Forked { at: u64 },
    /// The same, but a rewind would not find that offset.
    Ambiguous { at: u64 },
}

/// The end of a log, and the history of its last timeline.
type Branch<'a> = (Position, &'a History);

impl Lineage {
    /// `begun_here` are the timelines on which the follower's own database has had a primary.
    pub fn of(
        (own_end, own): Branch<'_>,
        (their_end, theirs): Branch<'_>,
        begun_here: &[u32],
    ) -> Lineage {
        let own = own.then(own_end);
        let theirs = theirs.then(their_end);

        // A long history has lost its oldest entries.
        let first = own.ancestors()[0].timeline.max(theirs.ancestors()[0].timeline);
        let [own, theirs] = [&own, &theirs]
            .map(|log| log.ancestors().iter().skip_while(move |end| end.timeline < first));

        let mut at = 0;
        for (ours, other) in own.zip(theirs) {
            if ours.timeline != other.timeline {
                break;
            }
            // A primary has begun its last timeline itself.
            if *other == their_end && begun_here.contains(&other.timeline) {
                return Lineage::Ambiguous { at };
            }

            at = ours.offset.min(other.offset);
            if *ours == own_end && (at == own_end.offset || *other == their_end) {
                return Lineage::Compatible;
            }
            if ours.offset != other.offset {
                break;
            }
        }

        // Log that came from elsewhere is not given up for a primary that may be a former one.
        let may_be_stale =
            their_end.timeline <= own_end.timeline && !begun_here.contains(&own_end.timeline);
        if at == 0 || may_be_stale {
            Lineage::Compatible
        } else if their_end.timeline == own_end.timeline {
            Lineage::Ambiguous { at }
        } else {
            Lineage::Forked { at }
        }
    }

    pub fn diverges_at(self) -> Option<u64> {
        match self {
            Lineage::Forked { at } | Lineage::Ambiguous { at } => Some(at),
            Lineage::Compatible | Lineage::Unknown => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each log is the end of timeline 1, 2, and so on.
    fn compare(own: &[u64], theirs: &[u64], begun_here: &[u32]) -> Lineage {
        let [own, theirs] = [own, theirs].map(|ends| {
            let mut ends: Vec<Position> =
                (1..).zip(ends).map(|(timeline, &offset)| Position { timeline, offset }).collect();
            (ends.pop().unwrap(), History::new(ends))
        });
        Lineage::of((own.0, &own.1), (theirs.0, &theirs.1), begun_here)
    }

    #[test]
    fn a_follower_that_lags_or_has_swapped_sites_is_compatible() {
        assert_eq!(compare(&[10, 15], &[10, 20], &[]), Lineage::Compatible);
        assert_eq!(compare(&[10, 20], &[10, 20, 30], &[2]), Lineage::Compatible);
    }

    #[test]
    fn a_fork_is_found_whichever_site_has_the_higher_number() {
        assert_eq!(compare(&[10, 25], &[10, 20, 30], &[2]), Lineage::Forked { at: 20 });
        assert_eq!(compare(&[10, 20, 30], &[10, 50], &[3]), Lineage::Forked { at: 20 });
        assert_eq!(compare(&[10, 25, 30], &[10, 20, 40, 50], &[2, 3]), Lineage::Forked { at: 20 });
    }

    #[test]
    fn a_number_that_both_sites_have_used_cannot_be_rewound() {
        assert_eq!(compare(&[10, 25, 30], &[10, 20, 40], &[2, 3]), Lineage::Ambiguous { at: 20 });
        assert_eq!(compare(&[10, 20, 30], &[10, 20, 40], &[2, 3]), Lineage::Ambiguous { at: 20 });
        assert_eq!(
            compare(&[10, 20, 30, 35], &[10, 20, 40], &[2, 3, 4]),
            Lineage::Ambiguous { at: 20 }
        );
    }

    #[test]
    fn a_former_primary_of_the_other_site_causes_no_rewind() {
        assert_eq!(compare(&[10, 20, 30], &[10, 50], &[]), Lineage::Compatible);
    }
}
