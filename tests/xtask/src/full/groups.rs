//! The groups of tests, and the shards in which they run.

use super::checks;
use crate::debian::{self, DEBIAN_12, DEBIAN_13, Release};
use crate::{architectures, previous};

pub(super) const SOURCE: &str = "source";
pub(super) const CONFORMANCE: &str = "conformance";
const UPGRADE: &str = "upgrade";

/// The groups that the release run has as a whole.
pub(super) const OF_RELEASE_RUN: [&str; 3] = [SOURCE, CONFORMANCE, UPGRADE];

/// The other groups. A shard leaves out those of their tests that the release run has.
pub(super) const SHARDS: &[Shard] = &[
    Shard { name: "shard-1", groups: &["cluster", "oracle"] },
    Shard { name: "shard-2", groups: &["database", "life-cycle"] },
    Shard {
        name: "shard-3",
        groups: &["workloads", "services", "partners", "storage", "packages"],
    },
    Shard { name: "shard-4", groups: &["volumes", "daemons", "components"] },
    Shard { name: "shard-5", groups: &["site"] },
    Shard { name: "shard-6", groups: &["on-corosync", "debian-12", "debian-13"] },
    Shard { name: "shard-7", groups: &["docs", "mutants", "model", "architectures", "install"] },
];

pub(super) struct Shard {
    pub(super) name: &'static str,
    pub(super) groups: &'static [&'static str],
}

/// The tests of one subject.
pub(super) struct Group {
    pub(super) name: &'static str,
    pub(super) contents: &'static str,
    pub(super) tests: Tests,
}

pub(super) enum Tests {
    /// The steps of the gate that do not depend on the programs under test.
    Source,
    /// A step that needs only the test build.
    Plain(fn() -> anyhow::Result<()>),
    /// The same, but much of its time goes into a build of its own.
    Compiling(fn() -> anyhow::Result<()>),
    /// The conformance suites of the gate. From here on, all need root, packages and the programs under test.
    OfflineSuites,
    DaemonSuite,
    Components,
    /// The end-to-end tests in these modules of `tests/lab/tests`.
    Modules(&'static [&'static str]),
    /// The end-to-end tests of no other group, so that a new module is never left out.
    OtherModules,
    /// The end-to-end tests that need the previous release.
    Upgrade,
    /// The gate's end-to-end tests again, with another membership layer.
    OnCorosync,
    /// The end-to-end tests that the function selects, with the programs of that system.
    OnDebian(Release, fn(&str) -> bool),
}

pub(super) const GROUPS: &[Group] = &[
    Group {
        name: SOURCE,
        contents: "the gate's unit tests, linters, simulator seeds and model of the CIB",
        tests: Tests::Source,
    },
    Group {
        name: "docs",
        contents: "'cargo doc' without warnings",
        tests: Tests::Compiling(checks::documentation),
    },
    Group {
        name: "mutants",
        contents: "deliberate defects that the simulator must detect",
        tests: Tests::Plain(checks::mutants),
    },
    Group {
        name: "model",
        contents: "the model check of fencing, with all pairs of faults",
        tests: Tests::Compiling(checks::model),
    },
    Group {
        name: "architectures",
        contents: "wire and disk formats on emulated s390x and aarch64",
        tests: Tests::Compiling(architectures::test),
    },
    Group {
        name: CONFORMANCE,
        contents: "the gate's suites for the scheduler, the tools and schema upgrades",
        tests: Tests::OfflineSuites,
    },
    Group {
        name: "daemons",
        contents: "the conformance suites for the executor, fencer and attribute daemons",
        tests: Tests::DaemonSuite,
    },
    Group {
        name: "components",
        contents: "tests of single crates that need root or packages",
        tests: Tests::Components,
    },
    Group {
        name: "cluster",
        contents: "membership, fencing, resources, tools and the web server",
        tests: Tests::OtherModules,
    },
    Group {
        name: "workloads",
        contents: "Debian's agents, containers, databases and the manual's recipes",
        tests: Tests::Modules(&["agents", "container", "postgresql", "recipes", "routed_ip"]),
    },
    Group {
        name: "services",
        contents: "twelve real services with their packages' defaults, and an application on a database",
        tests: Tests::Modules(&["services"]),
    },
    Group {
        name: "database",
        contents: "'systole database' with PostgreSQL 15 to 18",
        tests: Tests::Modules(&["database"]),
    },
    Group {
        name: "life-cycle",
        contents: "PostgreSQL with two agents, Redis and DRBD, from creation to deletion",
        tests: Tests::Modules(&["life_cycle"]),
    },
    Group {
        name: "volumes",
        contents: "replicated volumes and their recipes, with DRBD in guests",
        tests: Tests::Modules(&["volumes"]),
    },
    Group {
        name: "partners",
        contents: "Pacemaker, Corosync and its libraries, pcs, crmsh, booth and qnetd",
        tests: Tests::Modules(&[
            "booth",
            "libraries",
            "on_corosync",
            "peers",
            "remote_of_pacemaker",
            "takeover",
            "verbs",
            "witness",
            "witness_server",
        ]),
    },
    Group {
        name: "on-corosync",
        contents: "the end-to-end tests of the gate again, with the daemons on Corosync",
        tests: Tests::OnCorosync,
    },
    Group {
        name: "oracle",
        contents: "the calls of agents, compared with those recorded under Pacemaker",
        tests: Tests::Modules(&["oracle"]),
    },
    Group {
        name: "storage",
        contents: "SBD, SCSI reservations, DLM and cluster file systems",
        tests: Tests::Modules(&["locks", "san", "sbd", "storage"]),
    },
    Group {
        name: "packages",
        contents: "the .deb and .rpm packages",
        tests: Tests::Modules(&["package"]),
    },
    Group {
        name: "site",
        contents: "the tutorial and the four uses on the reference site",
        tests: Tests::Modules(&["site"]),
    },
    Group {
        name: "debian-12",
        contents: "takeover from Pacemaker 2.1",
        tests: Tests::OnDebian(DEBIAN_12, runs_on_debian_12),
    },
    Group {
        name: "debian-13",
        contents: "takeover from Pacemaker 3 and its calls of agents, Ansible, pcs, crmsh and Podman",
        tests: Tests::OnDebian(DEBIAN_13, runs_on_debian_13),
    },
    Group {
        name: UPGRADE,
        contents: "a cluster of the previous release, node by node",
        tests: Tests::Upgrade,
    },
    Group {
        name: "install",
        contents: "the README's commands in a fresh clone, and the demo after 'cargo install'",
        tests: Tests::Compiling(checks::install),
    },
];

impl Group {
    /// Which of these end-to-end tests the group runs. `None` if it is a single step.
    pub(super) fn select<'a>(
        &self,
        all: &'a [String],
        on_corosync: &[String],
    ) -> Option<Vec<&'a String>> {
        let belongs: &dyn Fn(&str) -> bool = match &self.tests {
            Tests::Modules(modules) => &|test| is_ordinary(test) && modules.contains(&module(test)),
            Tests::OtherModules => &|test| is_ordinary(test) && !is_listed(module(test)),
            Tests::Upgrade => &previous::is_upgrade_test,
            Tests::OnCorosync => &|test| on_corosync.iter().any(|listed| listed == test),
            Tests::OnDebian(_, selects) => selects,
            Tests::Source
            | Tests::Plain(_)
            | Tests::Compiling(_)
            | Tests::OfflineSuites
            | Tests::DaemonSuite
            | Tests::Components => return None,
        };
        Some(all.iter().filter(|test| belongs(test)).collect())
    }

    /// Whether it runs its tests in another environment, so that other groups may have the same ones.
    pub(super) fn has_own_environment(&self) -> bool {
        matches!(self.tests, Tests::OnCorosync | Tests::OnDebian(..))
    }

    pub(super) fn needs_programs(&self) -> bool {
        !matches!(self.tests, Tests::Source | Tests::Plain(_) | Tests::Compiling(_))
    }

    fn modules(&self) -> &'static [&'static str] {
        match self.tests {
            Tests::Modules(modules) => modules,
            _ => &[],
        }
    }
}

fn module(test: &str) -> &str {
    test.split("::").next().unwrap_or_default()
}

fn is_listed(module: &str) -> bool {
    GROUPS.iter().any(|group| group.modules().contains(&module))
}

fn is_ordinary(test: &str) -> bool {
    !needs_pacemaker(test) && !previous::is_upgrade_test(test)
}

/// Whether the test needs a system in which Pacemaker is installed.
fn needs_pacemaker(test: &str) -> bool {
    module(test) == "debian"
}

fn runs_on_debian_12(test: &str) -> bool {
    test.starts_with("debian::automation::") || test.starts_with("debian::takeover::")
}

fn runs_on_debian_13(test: &str) -> bool {
    needs_pacemaker(test) || debian::SHARED_TESTS.contains(&test)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::root;

    #[test]
    fn every_listed_module_exists() {
        for module in GROUPS.iter().flat_map(Group::modules) {
            assert!(root().join(format!("tests/lab/tests/{module}.rs")).exists(), "{module}");
        }
    }

    #[test]
    fn every_group_is_in_the_release_run_or_in_one_shard() {
        let mut placed = OF_RELEASE_RUN.to_vec();
        placed.extend(SHARDS.iter().flat_map(|shard| shard.groups));
        placed.sort_unstable();

        let mut all = Vec::from_iter(GROUPS.iter().map(|group| group.name));
        all.sort_unstable();
        assert_eq!(placed, all);
    }
}
