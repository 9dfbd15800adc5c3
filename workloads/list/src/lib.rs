//! The one list of all workloads. The programs pass it to the core, which names none of them.

#![forbid(unsafe_code)]

use crm_procedures::Workloads;
use crm_procedures::kinds::{Reader, drill};
use crm_procedures::workload::Workload;

pub const ALL: Workloads = Workloads(&[
    &application_workload::Applications,
    &database_workload::Postgresql,
    &volume_workload::Volumes,
    &Drills,
]);

/// The core's failover drill, which moves a database by that workload's own switchover.
pub type Drill = drill::Drill<database_workload::Switchover>;

/// Supplies that kind, which neither the core nor one workload can name.
struct Drills;

impl Workload for Drills {
    fn kinds(&self) -> &'static [Reader] {
        const KINDS: &[Reader] = &[Reader::of::<Drill>()];
        KINDS
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_kinds_have_unique_tags_and_keep_the_released_ones() {
        let tags: Vec<&str> = ALL.kinds().map(|kind| kind.tag).collect();
        for (place, tag) in tags.iter().enumerate() {
            assert!(!tags[..place].contains(tag), "two kinds have the tag {tag}");
        }

        let released =
            "adoption database-restore deployment drill restart restore settings switchover";
        for tag in released.split(' ') {
            assert!(tags.contains(&tag), "the records of a {tag} could not be read");
        }
    }
}
