//! The durable state of a database.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::str::FromStr;

use crate::Position;

/// The version of the text format.
const FORMAT: u32 = 1;
const STAMPS_MAX: usize = 8;

/// The standbys that commits wait for.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Quorum {
    /// The standbys whose acknowledgements count.
    pub voters: BTreeSet<String>,
    /// The number of acknowledgements that a commit needs. If it exceeds the number of voters, commits block.
    pub copies: u32,
}

impl Quorum {
    /// Stands for a server's setting that no member has made, or that is not yet in effect.
    pub fn unknown() -> Quorum {
        Quorum { copies: u32::MAX, ..Quorum::default() }
    }

    /// Blocks all commits.
    pub fn closed() -> Quorum {
        Quorum { voters: BTreeSet::new(), copies: 1 }
    }

    /// Whether both quorums have the same effect on a server. Voters are irrelevant if no copy is required.
    pub(crate) fn acts_like(&self, other: &Quorum) -> bool {
        self.copies == other.copies && (self.copies == 0 || self.voters == other.voters)
    }
}

/// Identifies the primary and the nodes that have its acknowledged commits.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Record {
    /// Increases with each change.
    pub serial: u64,
    /// Unique identifier of the database.
    pub system: String,
    /// The latest timeline. Its primary may have failed before it began.
    pub timeline: u32,
    /// The primary of that timeline.
    pub primary: String,
    /// The node that is being promoted. Standbys stop streaming while this is set.
    pub candidate: Option<String>,
    /// The fork point of the timeline. The commits of earlier timelines end there.
    pub floor: Position,
    /// Every commit of this timeline is stored on this quorum of standbys.
    pub quorum: Quorum,
    /// A voter may be promoted even if it may lack commits.
    pub is_async: bool,
    /// The record was restored from a member's copy, because the cluster's was lost or replaced with an older
    /// one. Other members may have a newer one.
    pub is_restored: bool,
    /// The former primary reported the floor as the end of its log, so no member should have more of it.
    pub is_sealed: bool,
    /// The latest timeline whose promotion was allowed to lose commits, or 0.
    pub waived: u32,
    /// An arbitrary number for each recent timeline. It tells two timelines apart that have the same number,
    /// because all nodes that knew of the first one were absent or reverted.
    pub stamps: BTreeMap<u32, u32>,
    /// The databases that restores have replaced with this one, the latest first.
    pub replaces: Vec<String>,
    /// The serial that the primary last wrote as the primary, or 0. Release 0.2.0 drops it.
    pub primary_serial: u64,
}

impl Record {
    /// The nodes whose copies count for a commit of the latest timeline.
    pub(crate) fn primary_and_voters(&self) -> impl Iterator<Item = &String> {
        [&self.primary].into_iter().chain(&self.quorum.voters)
    }

    /// The recorded number of copies, as far as the recorded nodes that are not abandoned can give it to `primary`.
    /// Strict commits would otherwise wait for ever.
    pub(crate) fn attainable_copies(&self, primary: &str, abandoned: &BTreeSet<String>) -> u32 {
        if !self.primary_and_voters().any(|node| abandoned.contains(node)) {
            return self.quorum.copies;
        }
        let left =
            self.primary_and_voters().filter(|node| *node != primary && !abandoned.contains(*node));
        self.quorum.copies.min(u32::try_from(left.count()).unwrap_or(u32::MAX))
    }

    /// Whether this is the first record of a database that has followed an outside primary. Its `primary` has not
    /// written the timeline, so other members may have more of it.
    pub(crate) fn is_from_outside(&self) -> bool {
        self.is_async && !self.has_been_elected()
    }

    /// Whether an election has recorded the timeline.
    pub(crate) fn has_been_elected(&self) -> bool {
        self.floor != Position::default()
    }

    /// Whether this is a later record of the same history as `other`.
    pub(crate) fn supersedes(&self, other: &Record) -> bool {
        if self.replaces.contains(&other.system) {
            return true;
        }
        self.system == other.system
            && (self.timeline, self.serial) > (other.timeline, other.serial)
            && !self.contradicts(other)
    }

    /// Whether each record stems from a promotion that the other one does not know.
    pub(crate) fn contradicts(&self, other: &Record) -> bool {
        if self.system != other.system {
            return false;
        }
        if self.timeline == other.timeline && self.primary != other.primary {
            return true;
        }

        // Old stamps are dropped, and release 0.1 drops all of them.
        let common = self.timeline.min(other.timeline);
        let reaches_back = |record: &Record| record.stamps.range(..=common).next().is_some();
        reaches_back(self)
            && reaches_back(other)
            && self.stamps.get(&common) != other.stamps.get(&common)
    }

    /// The stamps for the record of a new timeline.
    pub(crate) fn stamps_with(&self, timeline: u32, stamp: u32) -> BTreeMap<u32, u32> {
        let mut stamps = self.stamps.clone();
        stamps.insert(timeline, stamp);
        while stamps.len() > STAMPS_MAX {
            stamps.pop_first();
        }
        stamps
    }

    /// Whether a node's name can be part of a record.
    pub fn accepts_name(name: &str) -> bool {
        !name.is_empty() && !name.contains(|c: char| c.is_whitespace() || ",'\"".contains(c))
    }
}

impl fmt::Display for Record {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Record { serial, system, timeline, primary, floor, quorum, .. } = self;
        let voters = Vec::from_iter(quorum.voters.iter().map(String::as_str)).join(",");
        write!(
            f,
            "format={FORMAT} serial={serial} system={system} timeline={timeline} primary={primary} \
             floor={floor} voters={voters} copies={}",
            quorum.copies
        )?;
        if let Some(node) = &self.candidate {
            write!(f, " candidate={node}")?;
        }
        if self.waived > 0 {
            write!(f, " waived={}", self.waived)?;
        }
        if !self.stamps.is_empty() {
            let stamps =
                self.stamps.iter().map(|(timeline, stamp)| format!("{timeline}:{stamp:x}"));
            write!(f, " stamps={}", Vec::from_iter(stamps).join(","))?;
        }
        if !self.replaces.is_empty() {
            write!(f, " replaces={}", self.replaces.join(","))?;
        }
        if self.primary_serial > 0 {
            write!(f, " primary_serial={}", self.primary_serial)?;
        }

        let flags =
            [("async", self.is_async), ("restored", self.is_restored), ("sealed", self.is_sealed)];
        for (name, is_set) in flags {
            if is_set {
                write!(f, " {name}=true")?;
            }
        }
        Ok(())
    }
}

impl FromStr for Record {
    type Err = String;

    fn from_str(text: &str) -> Result<Record, String> {
        fn field<T: FromStr>(all: &BTreeMap<&str, &str>, name: &str) -> Result<T, String> {
            let value = all.get(name).and_then(|value| value.parse().ok());
            value.ok_or_else(|| format!("its field '{name}' is missing or invalid"))
        }
        fn optional<T: FromStr + Default>(
            all: &BTreeMap<&str, &str>,
            name: &str,
        ) -> Result<T, String> {
            if all.contains_key(name) { field(all, name) } else { Ok(T::default()) }
        }

        let all = &text.split_whitespace().filter_map(|word| word.split_once('=')).collect();
        let format: u32 = field(all, "format")?;
        if format > FORMAT {
            return Err(format!("it has format {format}, which needs a newer release of Systole"));
        }
        let voters: String = field(all, "voters")?;
        let voters = voters.split(',').filter(|name| !name.is_empty()).map(str::to_owned).collect();
        let replaces = all.get("replaces").unwrap_or(&"").split_terminator(',');
        Ok(Record {
            replaces: replaces.map(str::to_owned).collect(),
            serial: field(all, "serial")?,
            system: field(all, "system")?,
            timeline: field(all, "timeline")?,
            primary: field(all, "primary")?,
            candidate: field(all, "candidate").ok(),
            floor: field(all, "floor")?,
            quorum: Quorum { voters, copies: field(all, "copies")? },
            is_async: all.contains_key("async"),
            is_restored: all.contains_key("restored"),
            is_sealed: all.contains_key("sealed"),
            waived: optional(all, "waived")?,
            primary_serial: optional(all, "primary_serial")?,
            stamps: parse_stamps(all.get("stamps").unwrap_or(&""))
                .ok_or("its field 'stamps' is invalid")?,
        })
    }
}

fn parse_stamps(text: &str) -> Option<BTreeMap<u32, u32>> {
    let mut stamps = BTreeMap::new();
    for pair in text.split_terminator(',') {
        let (timeline, stamp) = pair.split_once(':')?;
        stamps.insert(timeline.parse().ok()?, u32::from_str_radix(stamp, 16).ok()?);
    }
    Some(stamps)
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &str = "format=1 serial=7 system=123 timeline=3 primary=a floor=2:0/3000060 \
                        voters=b,c copies=1 candidate=b restored=true";

    #[test]
    fn format_1_round_trips() {
        let record: Record = TEXT.parse().unwrap();
        assert_eq!((record.quorum.voters.len(), record.is_async), (2, false));
        assert_eq!(record.to_string(), TEXT);
    }

    #[test]
    fn optional_fields_round_trip() {
        let fields = "waived=2 stamps=2:ab,3:cd replaces=7+1,7 primary_serial=6 sealed=true";
        let text = TEXT.replace("restored=true", fields);
        assert_eq!(text.parse::<Record>().unwrap().to_string(), text);
    }

    #[test]
    fn only_different_stamps_contradict() {
        let record = |fields: &str| format!("{TEXT} {fields}").parse::<Record>().unwrap();
        let own = record("stamps=2:a,3:b");

        assert!(record("timeline=4 stamps=3:c,4:d").contradicts(&own));
        assert!(record("timeline=4 stamps=3:b,4:d").supersedes(&own));
        assert!(record("timeline=5 stamps=5:d").supersedes(&own));
        assert!(record("timeline=4").supersedes(&own), "written by release 0.1");
    }

    #[test]
    fn a_newer_or_damaged_record_is_refused() {
        let error = |old, new| TEXT.replace(old, new).parse::<Record>().unwrap_err();
        assert!(error("format=1", "format=2").contains("newer release"));
        assert!(error("copies=1", "copies=x").contains("'copies'"));
    }
}
