//! `cargo xtask test --full`: all tests, in groups. Those that run programs use the release build.
//!
//! Only repeatable tests belong here: random searches are in `soak.rs`.
//! A test that lacks root, a package or the conformance suites fails. Only `architectures` skips tests.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use anyhow::{Context, anyhow, bail, ensure};

use crate::debian::{self, DEBIAN_12, DEBIAN_13};
use crate::gate::{self, Missing};
use crate::nextest::{self, Ignored};
use crate::steps::Steps;
use crate::{
    PROFILE, RELEASE, built, cargo, in_repository, output, plain_cargo, root, run, target,
};
use crate::{architectures, conformance, package, packages, previous};

/// The end-to-end tests that need a system in which Pacemaker is installed.
const WITH_PACEMAKER: &str = "test(/^debian::/)";

/// A part of the run that can be selected by name.
struct Group {
    name: &'static str,
    contents: &'static str,
    tests: Tests,
}

enum Tests {
    /// Does not need the release build.
    Plain(fn() -> anyhow::Result<()>),
    /// Needs root, all packages and the release build.
    Installed(fn() -> anyhow::Result<()>),
    /// The end-to-end tests in these modules of `tests/lab/tests`.
    Modules(&'static [&'static str]),
    /// The end-to-end tests of no other group, so that a new module is never left out.
    OtherModules,
}

const GROUPS: &[Group] = &[
    Group {
        name: "gate",
        contents: "'cargo xtask test --no-skip'",
        tests: Tests::Plain(|| gate::test(Missing::Fail)),
    },
    Group {
        name: "docs",
        contents: "'cargo doc' without warnings",
        tests: Tests::Plain(documentation),
    },
    Group {
        name: "mutants",
        contents: "deliberate defects that the simulator must detect",
        tests: Tests::Plain(mutants),
    },
    Group {
        name: "architectures",
        contents: "wire and disk formats on emulated s390x and aarch64",
        tests: Tests::Plain(architectures::test),
    },
    Group {
        name: "conformance",
        contents: "the suites for the scheduler, the tools and schema upgrades",
        tests: Tests::Installed(|| suites(&conformance::OFFLINE)),
    },
    Group {
        name: "daemons",
        contents: "the conformance suites for the executor, fencer and attribute daemons",
        tests: Tests::Installed(|| suites(&[conformance::DAEMONS])),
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
            "peers",
            "remote_of_pacemaker",
            "takeover",
            "verbs",
            "witness",
            "witness_server",
        ]),
    },
    Group {
        name: "oracle",
        contents: "the calls of agents, compared with those recorded under Pacemaker",
        tests: Tests::Modules(&["oracle"]),
    },
    Group {
        name: "storage",
        contents: "SBD, SCSI reservations, DLM and cluster file systems",
        tests: Tests::Modules(&["locks", "sbd", "storage"]),
    },
    Group {
        name: "packages",
        contents: "the .deb and .rpm packages",
        tests: Tests::Modules(&["package"]),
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
        tests: Tests::Installed(|| previous::upgrade_from(previous::LAST_RELEASE)),
    },
    Group {
        name: "install",
        contents: "'cargo run', 'cargo install' from the checkout and from a git URL, and the demo with each",
        tests: Tests::Plain(install),
    },
];

pub(crate) fn list() {
    GROUPS.iter().for_each(|group| println!("{:15}{}", group.name, group.contents));
}

/// Runs the named groups, or all. With `resume`, skips the groups that have passed on this source tree.
pub(crate) fn test(names: &[&str], resume: bool) -> anyhow::Result<()> {
    let groups = select(names)?;
    let mut record = Record::open(target().join("full-test.txt"))?;
    if !resume {
        record.forget(groups.iter().map(|group| group.name))?;
    }
    let tree = source_tree(&root())?;
    let is_open = |group: &&&Group| !record.has_passed(group.name, &tree);
    let needs_release = groups.iter().filter(is_open).any(|g| !matches!(g.tests, Tests::Plain(_)));

    let mut steps = Steps::new();
    if !steps.run("preparation", || prepare(needs_release)) {
        return steps.finish();
    }
    for group in groups {
        if record.has_passed(group.name, &tree) {
            steps.passed_earlier(group.name, &tree);
            continue;
        }

        let passed = steps.run(group.name, || group.run());
        ensure!(
            source_tree(&root())? == tree,
            "the source has changed during the run: start it again"
        );
        if passed {
            record.add(group.name, &tree)?;
        }
    }

    steps
        .finish()
        .context("'cargo xtask test --full --resume' runs the groups that have not passed")
}

fn select(names: &[&str]) -> anyhow::Result<Vec<&'static Group>> {
    let all: Vec<&str> = GROUPS.iter().map(|group| group.name).collect();
    if let Some(unknown) = names.iter().find(|name| !all.contains(name)) {
        bail!("there is no group '{unknown}'; the groups are {}", all.join(", "));
    }
    Ok(GROUPS.iter().filter(|group| names.is_empty() || names.contains(&group.name)).collect())
}

/// Installs and builds the groups' prerequisites.
pub(crate) fn prepare(needs_release: bool) -> anyhow::Result<()> {
    if needs_release {
        packages::can_install().map_err(|reason| anyhow!(reason))?;
        packages::install(&packages::GATE)?;
        packages::install(&packages::FULL)?;
        packages::install_from_conda()?;
        debian::install(DEBIAN_12)?;
        debian::install(DEBIAN_13)?;
        package::build()?;
    }
    nextest::install()?;
    nextest::build()
}

impl Group {
    fn run(&self) -> anyhow::Result<()> {
        match self.tests {
            Tests::Plain(tests) | Tests::Installed(tests) => tests(),
            Tests::Modules(modules) => end_to_end(&in_modules(modules)),
            Tests::OtherModules => {
                let taken = in_modules(&listed_modules());
                end_to_end(&format!("not ({taken} | {WITH_PACEMAKER} | {})", previous::TESTS))
            }
        }
    }
}

fn listed_modules() -> Vec<&'static str> {
    let modules = |group: &Group| match group.tests {
        Tests::Modules(modules) => modules,
        _ => &[],
    };
    GROUPS.iter().flat_map(modules).copied().collect()
}

fn in_modules(modules: &[&str]) -> String {
    format!("test(/^({})::/)", modules.join("|"))
}

fn end_to_end(filter: &str) -> anyhow::Result<()> {
    run(&mut nextest::end_to_end("full", filter, &built(RELEASE)))
}

fn on_debian_12() -> anyhow::Result<()> {
    let filter = "test(/^debian::takeover::/)";
    debian::run_inside(DEBIAN_12, &nextest::end_to_end("full", filter, &built(RELEASE)))
}

fn on_debian_13() -> anyhow::Result<()> {
    let shared = debian::SHARED_TESTS.map(|name| format!(" | test(={name})")).concat();
    let filter = format!("{WITH_PACEMAKER}{shared}");
    debian::run_inside(DEBIAN_13, &nextest::end_to_end("full", &filter, &built(RELEASE)))
}

fn components() -> anyhow::Result<()> {
    let mut tests = nextest::tests("full", "all()", Ignored::Only, &built(RELEASE));
    conformance::provide_inputs(&mut tests)?;
    run(&mut tests)
}

fn suites(names: &[&'static str]) -> anyhow::Result<()> {
    let suites = conformance::suites(&root(), names).map_err(|reason| anyhow!(reason))?;
    conformance::check(&suites, &built(RELEASE).join("systole"))
}

fn documentation() -> anyhow::Result<()> {
    let mut doc = cargo(&["doc", "--profile", PROFILE, "--no-deps", "--keep-going"]);
    run(doc.args(nextest::WORKSPACE).env("RUSTDOCFLAGS", "--deny warnings"))
}

fn mutants() -> anyhow::Result<()> {
    let mut build = cargo(&["build", "--profile", PROFILE, "--locked", "--bin", "tests-sim"]);
    run(build.args([
        "-p",
        "tests-sim",
        "-p",
        "tests-features",
        "--features",
        "tests-sim/mutants",
    ]))?;
    // Always the same seeds, so that a mutant only goes undetected because of a change.
    run(gate::simulator().args(["--mutants", "--from", "1"]))
}

/// The git URL names the last commit, not the working tree. Both builds are unoptimized: the other groups test
/// the release profile, and two more builds with it would take half an hour.
fn install() -> anyhow::Result<()> {
    packages::can_install().map_err(|reason| anyhow!(reason))?;
    packages::install(&packages::GATE)?;
    run(plain_cargo(&["run"]).args(["--", "demo", "--once"]))?;

    let url = format!("file://{}", root().canonicalize()?.display());
    for source in [&["--path", "cli/systole"][..], &["--git", &url, "cli-systole"]] {
        let to = target().join("installed");
        let mut install = plain_cargo(&["install", "--locked", "--debug", "--force"]);
        run(install.args(source).arg("--root").arg(&to))?;
        // This test runs a copy of the program outside of the checkout.
        let filter = "test(=demo::an_ordinary_user_can_try_it)";
        run(&mut nextest::end_to_end("full", filter, &to.join("bin")))?;
    }
    Ok(())
}

/// The hash of the working tree, including files that are not committed yet.
fn source_tree(repository: &Path) -> anyhow::Result<String> {
    // A separate index leaves the user's staged changes alone.
    let scratch = tempfile::tempdir()?;
    let git = |words: &[&str]| {
        let mut git = in_repository("git");
        output(
            git.current_dir(repository)
                .env("GIT_INDEX_FILE", scratch.path().join("index"))
                .args(words),
        )
    };

    git(&["add", "--all"])?;
    Ok(git(&["write-tree"])?.trim().to_owned())
}

/// The groups that have passed, each with its source tree. The file has a line for each.
struct Record {
    file: PathBuf,
    passed: BTreeMap<String, String>,
}

impl Record {
    fn open(file: PathBuf) -> anyhow::Result<Record> {
        let text = match std::fs::read_to_string(&file) {
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => String::new(),
            text => text.with_context(|| format!("cannot read {}", file.display()))?,
        };
        let lines = text.lines().filter_map(|line| line.split_once(' '));
        let passed = lines.map(|(group, version)| (group.to_owned(), version.to_owned())).collect();
        Ok(Record { file, passed })
    }

    fn has_passed(&self, group: &str, tree: &str) -> bool {
        self.passed.get(group).is_some_and(|passed| passed == tree)
    }

    fn forget<'a>(&mut self, groups: impl Iterator<Item = &'a str>) -> anyhow::Result<()> {
        groups.for_each(|group| _ = self.passed.remove(group));
        self.save()
    }

    fn add(&mut self, group: &str, version: &str) -> anyhow::Result<()> {
        // A run of other groups may have added to the file meanwhile.
        *self = Record::open(self.file.clone())?;
        self.passed.insert(group.to_owned(), version.to_owned());
        self.save()
    }

    fn save(&self) -> anyhow::Result<()> {
        let lines = self.passed.iter().map(|(group, version)| format!("{group} {version}\n"));
        std::fs::create_dir_all(self.file.parent().unwrap_or(Path::new(".")))
            .and_then(|()| std::fs::write(&self.file, lines.collect::<String>()))
            .with_context(|| format!("cannot write {}", self.file.display()))
    }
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
    fn a_result_counts_only_for_its_source_tree() {
        let source = tempfile::tempdir().unwrap();
        output(in_repository("git").arg("init").arg(source.path())).unwrap();
        let tree_with = |content: &str| {
            std::fs::write(source.path().join("file"), content).unwrap();
            source_tree(source.path()).unwrap()
        };

        let mut record = Record::open(source.path().join(".git/record")).unwrap();
        record.add("gate", &tree_with("tested")).unwrap();

        assert!(!record.has_passed("gate", &tree_with("edited")));
        assert!(record.has_passed("gate", &tree_with("tested")));
    }

    #[test]
    fn every_listed_module_exists() {
        for module in listed_modules() {
            assert!(root().join(format!("tests/lab/tests/{module}.rs")).exists(), "{module}");
        }
    }

    #[test]
    fn passed_groups_are_remembered_until_they_run_again() {
        let directory = tempfile::tempdir().unwrap();
        let open = || Record::open(directory.path().join("record")).unwrap();
        let mut record = open();
        record.add("mutants", "1234-dirty").unwrap();
        record.add("gate", "an unknown commit").unwrap();
        assert_eq!(open().passed["gate"], "an unknown commit");
        open().forget(["gate"].into_iter()).unwrap();
        assert_eq!(open().passed.keys().collect::<Vec<_>>(), ["mutants"]);
    }
}
