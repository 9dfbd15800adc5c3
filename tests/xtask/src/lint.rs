//! `cargo xtask lint`. The linters that Rust lacks are installed below the target directory, in fixed versions.

use std::path::{Path, PathBuf};

use crate::steps::{Missing, Steps};
use crate::{cargo, conda, deny, in_repository, nextest, quiet, root, run, target};

const RUFF_VERSION: &str = "0.16.9";
const ACTIONLINT_VERSION: &str = "1.7";

const WORKFLOWS: [&str; 2] = [".github/workflows/ci.yml", ".github/workflows/release.yml"];

/// The shell scripts that are linted.
const SCRIPTS: [&str; 31] = [
    ".ci/run",
    "cli/systole/package/await-predecessors",
    "cli/systole/package/follow-daemon",
    "cli/systole/package/guard-leftovers",
    "cli/systole/package/old-names",
    "cli/systole/package/refuse-replacement",
    "cli/systole/package/selinux.sh",
    "tests/fixtures/record.sh",
    "tests/chaos/agents/fabric.sh",
    "tests/lab/guests/cards.sh",
    "tests/lab/guests/drbd.sh",
    "tests/lab/guests/emulated.sh",
    "tests/lab/guests/fallback.sh",
    "tests/lab/guests/install.sh",
    "tests/lab/guests/host.sh",
    "tests/lab/guests/pacemaker.sh",
    "tests/lab/guests/server.sh",
    "tests/lab/guests/postgresql_image.sh",
    "tests/lab/guests/shop_image.sh",
    "tests/lab/guests/start_corosync.sh",
    "tests/lab/services/system.sh",
    "tests/lab/site/disk.sh",
    "tests/lab/site/host.sh",
    "tests/lab/site/install.sh",
    "tests/lab/site/neighbours.sh",
    "tests/lab/site/selinux.sh",
    "tests/lab/site/system.sh",
    "tests/lab/tests/container/role.sh",
    "tests/oracle/agents/alert",
    "tests/oracle/agents/resource",
    "tests/xtask/src/unstable.sh",
];

/// The Python scripts that are linted.
const PYTHON_SCRIPTS: [&str; 5] = [
    "tests/conformance/scheduler.py",
    "tests/lab/guests/ledger.py",
    "tests/lab/site/vlan.py",
    "tests/lab/src/delay.py",
    "tests/lab/src/shop_images.py",
];

pub(crate) fn command() -> anyhow::Result<()> {
    let mut steps = Steps::new();
    run_all(&mut steps, Missing::Skip);
    steps.finish()
}

pub(crate) fn run_all(steps: &mut Steps, missing: Missing) {
    steps.run("format", || run(&mut cargo(&["fmt", "--all", "--check"])));
    steps.run("dependencies", deny::policy);
    steps.run_with("ruff", missing, find_ruff(), |ruff| {
        run(in_repository(ruff).args(["check", "--no-cache"]).args(PYTHON_SCRIPTS))
    });
    steps.run_with("shellcheck", missing, in_path("shellcheck"), |program| shellcheck(&program));
    steps.run_with("actionlint", missing, find("actionlint", ACTIONLINT_VERSION), |actionlint| {
        run(in_repository(actionlint).args(WORKFLOWS))
    });
    steps.run("clippy", clippy);
}

fn clippy() -> anyhow::Result<()> {
    let mut clippy = cargo(&["clippy", "--all-targets"]);
    run(clippy.args(nextest::WORKSPACE).args(["--", "-D", "warnings"]))
}

fn shellcheck(program: &Path) -> anyhow::Result<()> {
    let agents = std::fs::read_dir(root().join("cli/systole/package/agents"))?;
    let agents: Vec<_> = agents.map(|entry| Ok(entry?.path())).collect::<std::io::Result<_>>()?;
    run(in_repository(program).arg("-x").args(SCRIPTS).args(agents))
}

fn prefix(name: &str, version: &str) -> PathBuf {
    target().join(format!("tools/{name}-{version}"))
}

fn in_path(name: &str) -> Result<PathBuf, String> {
    match quiet(in_repository(name).arg("--version")) {
        Ok(()) => Ok(name.into()),
        Err(_) => Err(format!("needs {name}")),
    }
}

/// conda-forge's build of a linter, or else the user's own.
pub(crate) fn find(name: &str, version: &str) -> Result<PathBuf, String> {
    let prefix = prefix(name, version);
    let program = prefix.join("bin").join(name);
    if !program.exists()
        && let Err(error) = conda::install(&prefix, &[&format!("{name}={version}")])
    {
        return in_path(name).map_err(|need| format!("{need}, which cannot be installed: {error}"));
    }
    Ok(program)
}

/// ruff is never built from source, because it needs a newer Rust than this project does.
fn find_ruff() -> Result<PathBuf, String> {
    find("ruff", RUFF_VERSION).or_else(|reason| {
        let prefix = prefix("ruff", RUFF_VERSION);
        let mut pip = in_repository("python3");
        pip.args(["-m", "pip", "install", "--only-binary", ":all:", "--target"]).arg(&prefix);

        match quiet(pip.arg(format!("ruff=={RUFF_VERSION}"))) {
            Ok(()) => Ok(prefix.join("bin/ruff")),
            Err(error) => Err(format!("{reason} With pip: {error}")),
        }
    })
}
