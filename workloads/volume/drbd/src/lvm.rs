//! Asks LVM for its volume groups.

use volume_workload::job::Group;

use crate::listings;
use crate::programs::run;

/// Overrides the settings in `lvm.conf` that change the form of a report.
const PLAIN_REPORT: [&str; 3] = [
    "--reportformat=basic",
    "--config",
    "report{prefixes=0 columns_as_rows=0 compact_output=0} log{report_command_log=0 command_names=0 prefix=\"\"}",
];

/// Runs `lvm` with these arguments, and returns its output.
type Program<'a> = &'a dyn Fn(&[&str]) -> Result<String, String>;

pub(crate) fn all_groups() -> Result<Vec<Group>, String> {
    list(&|arguments| run("lvm", arguments), None)
}

pub(crate) fn group(name: &str) -> Result<Option<Group>, String> {
    find(&|arguments| run("lvm", arguments), name)
}

fn find(lvm: Program<'_>, name: &str) -> Result<Option<Group>, String> {
    // A report on all groups fails if any of them is damaged or locked. But only that report can tell a missing group
    // from one that cannot be read.
    let groups = list(lvm, Some(name)).or_else(|_| list(lvm, None))?;
    Ok(groups.into_iter().find(|group| group.name == name))
}

fn list(lvm: Program<'_>, only: Option<&str>) -> Result<Vec<Group>, String> {
    let report = |command: &str, fields: &str| {
        let mut arguments = vec![command];
        arguments.extend(PLAIN_REPORT);
        arguments.extend(["--noheadings", "--nosuffix", "--units=b", "--separator=|"]);
        arguments.extend(["--options", fields]);
        arguments.extend(only);
        lvm(&arguments)
    };
    listings::groups(
        &report("vgs", listings::GROUP_FIELDS)?,
        &report("lvs", listings::VOLUME_FIELDS)?,
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_damaged_group_does_not_affect_another() {
        let lvm = |arguments: &[&str]| match arguments {
            ["vgs", .., "good"] => Ok("good|4096".to_owned()),
            ["lvs", .., "good"] => Ok("good|data|8192|".to_owned()),
            _ => Err("cannot process volume group bad".to_owned()),
        };

        assert_eq!(find(&lvm, "good").unwrap().unwrap().volumes.len(), 1);
        assert!(find(&lvm, "bad").is_err());
    }

    #[test]
    fn a_missing_group_is_no_error() {
        let lvm = |arguments: &[&str]| match arguments {
            [.., "absent"] => Err("volume group not found".to_owned()),
            _ => Ok(String::new()),
        };
        assert!(find(&lvm, "absent").unwrap().is_none());
    }
}
