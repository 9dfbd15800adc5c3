//! `cargo xtask test --full`: all tests, in groups.
//!
//! Only repeatable tests belong here: random searches are in `soak.rs`. A result stays valid when the source
//! changes, so whoever makes a fix decides which groups run again.

use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context, bail};

use crate::debian::{self, DEBIAN_12, DEBIAN_13};
use crate::record::Record;
use crate::steps::{Missing, Steps};
use crate::{ALL_CASES, RELEASE, built, cargo, in_repository, output, root, run, target};
use crate::{architectures, conformance, gate, nextest, package, packages, previous, selection};

/// The end-to-end tests that need a system in which Pacemaker is installed.
const WITH_PACEMAKER: &str = "test(/^debian::/)";

/// A part of the run that can be selected by name.
struct Group {
    name: &'static str,
    contents: &'static str,
    tests: Tests,
}

enum Tests {
    /// Installs and builds what it needs.
    Plain(fn(&Run) -> anyhow::Result<()>),
    /// Needs root, all packages and the programs, as the following do.
    Installed(fn(&Run, &Group) -> anyhow::Result<()>),
    /// These conformance suites.
    Suites(&'static [&'static str]),
    /// The end-to-end tests in these modules of `tests/lab/tests`.
    Modules(&'static [&'static str]),
    /// The end-to-end tests of no other group, so that a new module is never left out.
    OtherModules,
}

const GROUPS: &[Group] = &[
    Group {
        name: "gate",
        contents: "'cargo xtask test'",
        tests: Tests::Plain(|run| gate::test(run.options.missing)),
    },
    Group {
        name: "docs",
        contents: "'cargo doc' without warnings",
        tests: Tests::Plain(|_| documentation()),
    },
    Group {
        name: "mutants",
        contents: "deliberate defects that the simulator must detect",
        tests: Tests::Plain(|_| mutants()),
    },
    Group {
        name: "model",
        contents: "the model check of fencing, with all pairs of faults",
        tests: Tests::Plain(|_| model()),
    },
    Group {
        name: "architectures",
        contents: "wire and disk formats on emulated s390x and aarch64",
        tests: Tests::Plain(|_| architectures::test()),
    },
    Group {
        name: "conformance",
        contents: "the suites for the scheduler, the tools and schema upgrades",
        tests: Tests::Suites(&conformance::OFFLINE),
    },
    Group {
        name: "daemons",
        contents: "the conformance suites for the executor, fencer and attribute daemons",
        tests: Tests::Suites(&[conformance::DAEMONS]),
    },
    Group {
        name: "components",
        contents: "tests of single crates that need root or packages",
        tests: Tests::Installed(components),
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
        tests: Tests::Installed(on_corosync),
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
        tests: Tests::Installed(on_debian_12),
    },
    Group {
        name: "debian-13",
        contents: "takeover from Pacemaker 3 and its calls of agents, Ansible, pcs, crmsh and Podman",
        tests: Tests::Installed(on_debian_13),
    },
    Group {
        name: "upgrade",
        contents: "a cluster of the previous release, node by node",
        tests: Tests::Installed(upgrade),
    },
    Group {
        name: "install",
        contents: "the README's commands in a fresh clone, and the demo after 'cargo install'",
        tests: Tests::Plain(|_| install()),
    },
];

#[derive(Clone, Copy)]
pub(crate) struct Options {
    /// The build profile of the programs under test. Each has a record of its own.
    pub(crate) profile: &'static str,
    pub(crate) missing: Missing,
    /// Leave out what has passed.
    pub(crate) resumes: bool,
}

struct Run {
    options: Options,
    programs: PathBuf,
    record: Record,
}

pub(crate) fn list(profile: &str) -> anyhow::Result<()> {
    let record = record(profile);
    for group in GROUPS {
        println!("{:15}{}", group.name, group.contents);

        let passed = record.of(group.name)?;
        if passed.is_complete {
            println!("{:15}passed on {}", "", passed.commits());
        } else if !passed.tests.is_empty() {
            println!("{:15}unfinished: {} passed on {}", "", passed.tests.len(), passed.commits());
        }
    }
    Ok(())
}

/// Runs the named groups, or all.
pub(crate) fn test(names: &[&str], options: Options) -> anyhow::Result<()> {
    let run = Run { options, programs: built(options.profile), record: record(options.profile) };
    let mut steps = Steps::new();

    let mut open = Vec::new();
    for group in select(names)? {
        if !options.resumes {
            run.record.forget(group.name)?;
        }
        match run.record.of(group.name)? {
            passed if passed.is_complete => steps.passed_earlier(group.name, &passed.commits()),
            _ => open.push(group),
        }
    }

    if !open.is_empty() && steps.run("preparation", || run.prepare(&open)) {
        run.groups(&open, &mut steps)?;
    }
    steps.finish().context("add --resume to run only the tests that have not passed")
}

fn record(profile: &str) -> Record {
    let described =
        output(in_repository("git").args(["describe", "--always", "--dirty", "--abbrev=8"]));
    let commit = described.as_deref().map_or("unknown", str::trim).to_owned();
    Record { file: target().join(format!("full-test-{profile}.txt")), commit }
}

fn select(names: &[&str]) -> anyhow::Result<Vec<&'static Group>> {
    let all: Vec<&str> = GROUPS.iter().map(|group| group.name).collect();
    if let Some(unknown) = names.iter().find(|name| !all.contains(name)) {
        bail!("there is no group '{unknown}'; the groups are {}", all.join(", "));
    }
    Ok(GROUPS.iter().filter(|group| names.is_empty() || names.contains(&group.name)).collect())
}

impl Run {
    fn prepare(&self, groups: &[&Group]) -> anyhow::Result<()> {
        if groups.iter().any(|group| !matches!(group.tests, Tests::Plain(_))) {
            packages::setup_full()?;
            if self.options.profile == RELEASE {
                package::build()?;
            }
        }
        nextest::prepare()
    }

    fn groups(&self, groups: &[&Group], steps: &mut Steps) -> anyhow::Result<()> {
        // These share one run, so that no group waits for the slowest test of another.
        let mut shared = Vec::new();

        for group in groups {
            let has_passed = match group.tests {
                Tests::Plain(tests) => steps.run(group.name, || tests(self)),
                Tests::Installed(tests) => steps.run(group.name, || tests(self, group)),
                Tests::Suites(names) => {
                    let suites = conformance::suites(&root(), names);
                    steps.run_with(group.name, self.options.missing, suites, |suites| {
                        conformance::check(&suites, &self.programs.join("systole"))
                    })
                }
                Tests::Modules(_) | Tests::OtherModules => {
                    shared.push(*group);
                    continue;
                }
            };
            if has_passed {
                self.record.add_group(group.name)?;
            }
        }

        if !shared.is_empty() {
            steps.run("end-to-end tests", || self.modules(&shared));
        }
        Ok(())
    }

    fn modules(&self, groups: &[&Group]) -> anyhow::Result<()> {
        let filter_of = |group: &&Group| match group.tests {
            Tests::Modules(modules) => format!("({} - {})", in_modules(modules), previous::TESTS),
            _ => format!(
                "not ({} | {WITH_PACEMAKER} | {})",
                in_modules(&listed_modules()),
                previous::TESTS
            ),
        };
        let filter = Vec::from_iter(groups.iter().map(filter_of)).join(" | ");
        self.remaining(groups, &filter, |filter| Ok(self.end_to_end(filter)))?;

        for group in groups {
            self.record.add_group(group.name)?;
        }
        Ok(())
    }

    fn end_to_end(&self, filter: &str) -> Command {
        nextest::end_to_end("full", filter, &self.programs)
    }

    /// Runs and records the tests that match `filter`, and have not passed in these groups.
    fn remaining(
        &self,
        groups: &[&Group],
        filter: &str,
        command_for: impl FnOnce(&str) -> anyhow::Result<Command>,
    ) -> anyhow::Result<()> {
        let mut passed = vec!["none()".to_owned()];
        for group in groups {
            passed.extend(self.record.of(group.name)?.tests);
        }

        let mut command = command_for(&format!("({filter}) - ({})", passed.join(" | ")))?;
        if passed.len() > 1 {
            command.env("NEXTEST_NO_TESTS", "pass");
        }
        nextest::follow(&mut command, |program, test| {
            self.record.add_test(group_of(test, groups)?.name, program, test)
        })
    }
}

/// Of the groups in one run, at most one does not list its modules.
fn group_of<'a>(test: &str, groups: &[&'a Group]) -> anyhow::Result<&'a Group> {
    let module = test.split("::").next().unwrap_or_default();
    let listing = groups.iter().find(|group| group.modules().contains(&module));
    let group = listing.or_else(|| groups.iter().find(|group| group.modules().is_empty()));
    group.copied().with_context(|| format!("{test} belongs to none of the groups"))
}

impl Group {
    fn modules(&self) -> &'static [&'static str] {
        match self.tests {
            Tests::Modules(modules) => modules,
            _ => &[],
        }
    }
}

fn listed_modules() -> Vec<&'static str> {
    GROUPS.iter().flat_map(Group::modules).copied().collect()
}

fn in_modules(modules: &[&str]) -> String {
    format!("test(/^({})::/)", modules.join("|"))
}

fn on_corosync(run: &Run, group: &Group) -> anyhow::Result<()> {
    let names = selection::for_corosync()?;
    let filter = Vec::from_iter(names.iter().map(|name| format!("test(={name})"))).join(" | ");
    run.remaining(&[group], &filter, |filter| {
        let mut tests = run.end_to_end(filter);
        tests.envs([selection::ON_COROSYNC]);
        Ok(tests)
    })
}

fn on_debian_12(run: &Run, group: &Group) -> anyhow::Result<()> {
    let filter = "test(/^debian::(automation|takeover)::/)";
    run.remaining(&[group], filter, |filter| debian::inside(DEBIAN_12, &run.end_to_end(filter)))
}

fn on_debian_13(run: &Run, group: &Group) -> anyhow::Result<()> {
    let shared = debian::SHARED_TESTS.map(|name| format!(" | test(={name})")).concat();
    let filter = format!("{WITH_PACEMAKER}{shared}");
    run.remaining(&[group], &filter, |filter| debian::inside(DEBIAN_13, &run.end_to_end(filter)))
}

fn upgrade(run: &Run, group: &Group) -> anyhow::Result<()> {
    previous::upgrade_from(previous::LAST_RELEASE, |earlier| {
        run.remaining(&[group], previous::TESTS, |filter| {
            let mut tests = run.end_to_end(filter);
            tests.envs([earlier]);
            Ok(tests)
        })
    })
}

/// The gate runs the tests that need the conformance suites, or only time.
fn components(run: &Run, group: &Group) -> anyhow::Result<()> {
    debian::install(DEBIAN_13)?;
    let filter = format!("not ({} | ({}))", gate::NEEDS_SUITES, gate::NEEDS_TIME);
    run.remaining(&[group], &filter, |filter| {
        Ok(nextest::components("full", filter, &run.programs))
    })
}

fn documentation() -> anyhow::Result<()> {
    let mut doc = cargo(&["doc", "--no-deps", "--keep-going"]);
    run(doc.args(nextest::WORKSPACE).env("RUSTDOCFLAGS", "--deny warnings"))
}

fn model() -> anyhow::Result<()> {
    let mut test = cargo(&["test", "--lib", "--quiet", "fates"]);
    run(test.args(nextest::WORKSPACE).env("MODEL", "large"))
}

fn mutants() -> anyhow::Result<()> {
    // Always the same seeds, so that a mutant only goes undetected because of a change.
    run(gate::simulator().args(["--mutants", "--from", "1"]))
}

/// The build is not optimized, because the other groups test the release profile.
fn install() -> anyhow::Result<()> {
    packages::setup()?;
    plain_commands()?;

    let to = target().join("installed");
    let mut install =
        cargo(&["install", "--locked", "--debug", "--force", "--path", "cli/systole"]);
    run(install.arg("--root").arg(&to))?;

    // This test runs a copy of the program outside of the checkout.
    let filter = "test(=demo::an_ordinary_user_can_try_it)";
    run(&mut nextest::end_to_end("full", filter, &to.join("bin")))
}

/// Runs the README's two commands on the last commit, as a newcomer would: without the gate's profile and settings.
fn plain_commands() -> anyhow::Result<()> {
    let clone = tempfile::tempdir_in(target())?;
    run(in_repository("git").args(["clone", "--quiet", "."]).arg(clone.path()))?;

    for words in [&["run", "--", "demo", "--once"][..], &["test"]] {
        let mut command = cargo(words);
        command.current_dir(clone.path()).env_remove(ALL_CASES.0).env_remove("CARGO_TARGET_DIR");
        run(&mut command)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn groups_are_selected_by_name() {
        assert_eq!(select(&[]).unwrap().len(), GROUPS.len());
        let names: Vec<_> = select(&["mutants", "gate"]).unwrap().iter().map(|g| g.name).collect();
        assert_eq!(names, ["gate", "mutants"]);
        let error = select(&["mutant"]).err().unwrap().to_string();
        assert!(error.contains("no group 'mutant'") && error.contains("mutants"), "{error}");
    }

    #[test]
    fn a_test_of_a_shared_run_is_recorded_for_its_own_group() {
        let groups = select(&["cluster", "storage"]).unwrap();
        assert_eq!(group_of("sbd::fences", &groups).unwrap().name, "storage");
        assert_eq!(group_of("vip::moves", &groups).unwrap().name, "cluster");
    }

    #[test]
    fn every_listed_module_exists() {
        for module in listed_modules() {
            assert!(root().join(format!("tests/lab/tests/{module}.rs")).exists(), "{module}");
        }
    }
}
