//! The conformance suites that `tests/conformance/README.md` describes, with a ratchet: cases that have
//! passed once must keep passing. Cases that do not apply to Systole are listed with the reason in
//! `daemons-omitted.txt`.

use std::collections::BTreeSet;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context, bail, ensure};
use serde_json::Value;

use crate::{PROFILE, built, root};

pub(crate) const SCHEDULER: &str = "scheduler";
/// The suites of the other tools, which no source tree provides.
pub(crate) const TOOLS: [&str; 2] = ["cli", "upgrade"];
/// The suites that run tools on files. Each suite has a list in `tests/conformance`.
pub(crate) const OFFLINE: [&str; 3] = [SCHEDULER, TOOLS[0], TOOLS[1]];
/// The data-only suite: `tests-daemons` runs its cases, as root.
pub(crate) const DAEMONS: &str = "daemons";

/// The variable that names a Pacemaker source tree.
const SOURCE_VARIABLE: &str = "PACEMAKER_SOURCE";
const README: &str = "tests/conformance/README.md";

pub(crate) struct Suite {
    name: &'static str,
    directory: PathBuf,
    /// The directory is in a Pacemaker source tree, which has further cases and no runner for us.
    is_upstream: bool,
}

/// The suites with these names, or the reason why they cannot run.
pub(crate) fn suites(root: &Path, names: &[&'static str]) -> Result<Vec<Suite>, String> {
    let source = source_tree(root);
    names.iter().map(|name| locate(root, name, source.as_deref())).collect()
}

fn source_tree(root: &Path) -> Option<PathBuf> {
    let path = std::env::var_os(SOURCE_VARIABLE).filter(|path| !path.is_empty())?;
    Some(root.join(path))
}

fn locate(root: &Path, name: &'static str, source: Option<&Path>) -> Result<Suite, String> {
    // A tree that was named but lacks the cases must fail the run, and not skip it.
    if name == SCHEDULER
        && let Some(source) = source
    {
        return Ok(Suite { name, directory: source.join("cts/scheduler"), is_upstream: true });
    }

    let directory = root.parent().unwrap_or(root).join("shared/conformance").join(name);
    let suite = Suite { name, directory, is_upstream: false };
    if suite.file().exists() {
        return Ok(suite);
    }
    let remedy = match name {
        SCHEDULER => format!("set {SOURCE_VARIABLE} as {README} describes"),
        _ => format!("see {README}"),
    };
    Err(format!("there is no {}; {remedy}", suite.file().display()))
}

/// Tells the unit tests that read the scheduler's cases where they are, if a source tree is named.
pub(crate) fn provide_inputs(tests: &mut Command) -> anyhow::Result<()> {
    let root = root();
    let Some(source) = source_tree(&root) else { return Ok(()) };
    let suite = locate(&root, SCHEDULER, Some(&source)).map_err(anyhow::Error::msg)?;

    let links = built(PROFILE).join("conformance-inputs");
    suite.link_inputs(&root, &links)?;
    tests.env("SCHEDULER_INPUTS", links);
    Ok(())
}

/// Runs the suites in parallel with this `systole`. Fails if a listed case does not pass.
pub(crate) fn check(suites: &[Suite], systole: &Path) -> anyhow::Result<()> {
    let results = std::thread::scope(|scope| {
        let start = |suite| scope.spawn(move || Suite::failures(suite, &root(), systole));
        let running: Vec<_> = suites.iter().map(start).collect();
        running.into_iter().map(|thread| thread.join()).collect::<Vec<_>>()
    });
    let mut failed = Vec::new();
    for result in results {
        failed.extend(result.unwrap_or_else(|panic| std::panic::resume_unwind(panic))?);
    }
    ensure!(failed.is_empty(), "these cases no longer pass: {}", failed.join(", "));
    Ok(())
}

/// Parses a list of cases. The first line has their count, so that a lost line is detected.
fn listed(text: &str) -> anyhow::Result<BTreeSet<String>> {
    let (first, cases) = text.split_once('\n').unwrap_or((text, ""));
    let count = first.strip_prefix("# ").and_then(|rest| rest.strip_suffix(" cases"));
    let count: usize =
        count.and_then(|n| n.parse().ok()).context("the first line is not '# N cases'")?;
    let cases: BTreeSet<String> = cases.lines().map(str::to_owned).collect();
    if cases.len() != count {
        bail!("the first line says {count} cases, but {} are listed", cases.len());
    }
    Ok(cases)
}

/// The text of a list, as read by [`listed`].
fn written(cases: &BTreeSet<String>) -> String {
    let lines: String = cases.iter().map(|case| format!("{case}\n")).collect();
    format!("# {} cases\n{lines}", cases.len())
}

impl Suite {
    fn list(&self, root: &Path) -> PathBuf {
        root.join("tests/conformance").join(format!("{}.txt", self.name))
    }

    /// The cases that must pass.
    fn listed(&self, root: &Path) -> anyhow::Result<BTreeSet<String>> {
        let path = self.list(root);
        let text = std::fs::read_to_string(&path)
            .with_context(|| format!("cannot read {}", path.display()))?;
        listed(&text).with_context(|| path.display().to_string())
    }

    /// The suite's required file: its runner, or its cases.
    fn file(&self) -> PathBuf {
        self.directory.join(if self.name == DAEMONS { "cases.json" } else { "run.py" })
    }

    /// The input file of each listed case in a source tree.
    fn inputs(&self, root: &Path) -> anyhow::Result<Vec<PathBuf>> {
        let input = |case| self.directory.join(format!("xml/{case}.xml"));
        let inputs: Vec<PathBuf> = self.listed(root)?.iter().map(input).collect();
        if let Some(missing) = inputs.iter().find(|input| !input.exists()) {
            bail!(
                "there is no {}: {SOURCE_VARIABLE} must name a Pacemaker source tree at the commit in \
                 {README}",
                missing.display()
            );
        }
        Ok(inputs)
    }

    /// Makes `links` a directory with only the listed cases.
    fn link_inputs(&self, root: &Path, links: &Path) -> anyhow::Result<()> {
        if links.exists() {
            std::fs::remove_dir_all(links)?;
        }
        std::fs::create_dir_all(links)?;
        for input in self.inputs(root)? {
            symlink(&input, links.join(input.file_name().unwrap_or_default()))?;
        }
        Ok(())
    }

    /// Names of the cases that pass.
    fn run(&self, root: &Path, systole: &Path) -> anyhow::Result<BTreeSet<String>> {
        let out = systole.with_file_name(format!("conformance-{}.json", self.name));
        if self.name == DAEMONS {
            let mut command = Command::new(built(PROFILE).join("tests-daemons"));
            command.arg("--cases").arg(self.file()).arg("--systole").arg(systole);
            command.arg("--omit").arg(root.join("tests/conformance/daemons-omitted.txt"));
            return results(command, &out);
        }
        let tools = systole.with_file_name("conformance-bin");
        links(&tools, systole)?;
        let mut command = Command::new("python3");
        if self.is_upstream {
            let inputs = self.inputs(root)?;
            command.arg(root.join("tests/conformance/scheduler.py"));
            command.arg(tools.join("crm_simulate")).arg(&self.directory);
            command.args(inputs.iter().filter_map(|input| input.file_stem()));
            return results(command, &out);
        }

        command.arg(self.directory.join("run.py"));
        match self.name {
            SCHEDULER => command.arg(tools.join("crm_simulate")).arg("--failures-only"),
            _ => command.arg("--bindir").arg(tools),
        };
        if self.name == "cli" {
            command.args(["--logs", "message", "--without", "prose", "--check-streams"]);
        }
        command.stdout(Stdio::null()).stderr(Stdio::null());
        results(command, &out)
    }

    /// Runs the suite, and returns the cases on the list that do not pass.
    fn failures(&self, root: &Path, systole: &Path) -> anyhow::Result<Vec<String>> {
        let listed = self.listed(root)?;
        let passing = self.run(root, systole)?;
        let name = |case: &String| format!("{}: {case}", self.name);
        let failed: Vec<String> = listed.difference(&passing).map(name).collect();
        let new = passing.difference(&listed).count();
        let hint = if new > 0 { " (more than before: run 'cargo xtask ratchet')" } else { "" };
        println!("{}: {} passed, {} failed{hint}", self.name, passing.len(), failed.len());
        Ok(failed)
    }

    /// Adds newly passing cases to the list; none is removed.
    pub(crate) fn update(&self, root: &Path, systole: &Path) -> anyhow::Result<()> {
        let path = self.list(root);
        let old = self.listed(root)?;
        let mut all = self.run(root, systole)?;
        let lost: Vec<String> = old.difference(&all).cloned().collect();
        if !lost.is_empty() {
            bail!("{}: these passed before and fail now: {}", self.name, lost.join(", "));
        }
        all.extend(old);
        std::fs::write(&path, written(&all))?;
        println!("{}: {} cases", path.display(), all.len());
        Ok(())
    }
}

/// Runs a runner that writes its results to `out`; returns the names of the cases that pass.
fn results(mut command: Command, out: &Path) -> anyhow::Result<BTreeSet<String>> {
    match std::fs::remove_file(out) {
        Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
            return Err(error).with_context(|| format!("cannot remove {}", out.display()));
        }
        _ => {}
    }
    // The exit status only shows whether all cases pass, but the list decides here. A runner that crashed has
    // written no result.
    let status = command.arg("--json").arg(out).status().context("cannot run the runner")?;
    let text = std::fs::read_to_string(out)
        .with_context(|| format!("there is no result in {} ({status})", out.display()))?;
    passing(&serde_json::from_str(&text)?)
}

/// The passed cases in a result file of any of the runners.
fn passing(document: &Value) -> anyhow::Result<BTreeSet<String>> {
    let cases = match document {
        Value::Array(cases) => cases,
        Value::Object(fields) => {
            fields.values().find_map(Value::as_array).context("the result file lists no cases")?
        }
        _ => bail!("the result file lists no cases"),
    };
    let name = |case: &Value| {
        let id = case.get("name").or_else(|| case.get("id")).or_else(|| case.get("case"))?;
        let suite = case.get("suite").and_then(Value::as_str);
        let id = id.as_str()?;
        Some(match suite {
            Some(suite) if !id.starts_with(suite) => format!("{suite}/{id}"),
            _ => id.to_owned(),
        })
    };
    let passed = |case: &&Value| {
        case.get("passed").or_else(|| case.get("pass")).and_then(Value::as_bool) == Some(true)
            || case.get("status").and_then(Value::as_str) == Some("passed")
            || case.get("result").and_then(Value::as_str) == Some("passed")
    };
    Ok(cases.iter().filter(passed).filter_map(name).collect())
}

/// Creates a directory with symlinks to the binary under all names that the suites call.
fn links(directory: &Path, systole: &Path) -> anyhow::Result<()> {
    std::fs::create_dir_all(directory)?;
    let output = Command::new(systole).arg("--tool-names").output()?;
    for name in String::from_utf8_lossy(&output.stdout).lines() {
        match symlink(systole, directory.join(name)) {
            Err(error) if error.kind() != std::io::ErrorKind::AlreadyExists => {
                return Err(error.into());
            }
            _ => {}
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    fn named(name: &'static str) -> Suite {
        Suite { name, directory: PathBuf::new(), is_upstream: false }
    }

    /// A repository with its suites next to it, and a binary that lists no tools.
    fn suite(runner: &str, list: &str) -> (tempfile::TempDir, Suite, PathBuf, PathBuf) {
        let directory = tempfile::tempdir().unwrap();
        let root = directory.path().join("repository");
        let target = directory.path().join("target");
        let suite = Suite { directory: directory.path().join("suite"), ..named("upgrade") };
        for directory in [&suite.directory, &root.join("tests/conformance"), &target] {
            std::fs::create_dir_all(directory).unwrap();
        }
        symlink("/bin/true", target.join("systole")).unwrap();
        std::fs::write(suite.directory.join("run.py"), runner).unwrap();
        std::fs::write(suite.list(&root), list).unwrap();
        (directory, suite, root, target.join("systole"))
    }

    const ONE_PASSES: &str = r#"
import sys
open(sys.argv[sys.argv.index("--json") + 1], "w").write('[{"name": "a", "passed": true}]')
sys.exit(1)
"#;

    #[test]
    fn every_list_matches_the_count_in_its_first_line() {
        let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
        for name in OFFLINE.into_iter().chain([DAEMONS]) {
            assert!(!named(name).listed(&root).unwrap().is_empty(), "{name}");
        }
        assert!(listed("# 2 cases\na\n").is_err());
        assert!(listed("a\nb\n").is_err());
        let cases = ["a", "b"].map(str::to_owned).into();
        assert_eq!(listed(&written(&cases)).unwrap(), cases);
    }

    #[test]
    fn omitted_cases_have_a_reason_and_are_not_listed() {
        let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
        let listed = named(DAEMONS).listed(&root).unwrap();
        let text = std::fs::read_to_string(root.join("tests/conformance/daemons-omitted.txt"));
        for line in text.unwrap().lines().filter(|line| !line.starts_with('#')) {
            let (case, reason) = line.split_once(": ").unwrap();
            assert!(!reason.is_empty() && !listed.contains(case), "{case}");
        }
    }

    #[test]
    fn the_workflows_fetch_the_commit_that_the_readme_names() {
        let read = |file| std::fs::read_to_string(root().join(file)).unwrap();
        let action = read(".github/actions/pacemaker-source/action.yml");
        let commit = action.lines().find_map(|line| line.trim().strip_prefix("COMMIT: ")).unwrap();
        assert!(read(README).contains(&format!("checkout {commit}\n")), "{commit}");
    }

    #[test]
    fn missing_suites_are_reported_with_their_path() {
        let directory = tempfile::tempdir().unwrap();
        let root = directory.path().join("repository");
        let reason = locate(&root, SCHEDULER, None).err().unwrap();
        assert!(reason.contains("shared/conformance/scheduler/run.py"), "{reason}");
        assert!(reason.contains(SOURCE_VARIABLE), "{reason}");
    }

    /// A `crm_simulate` with the same results for every input, except that it needs a time for `dated`.
    const SIMULATOR: &str = r#"#!/bin/sh
case "$*" in
--tool-names) echo crm_simulate ;;
*--save-graph*)
    echo '<g batch-limit="4"><synapse id="0"><rsc_op id="7" on="a"/></synapse><synapse/></g>' >exp
    printf 'stop\nstart\n' >dot
    printf 'b: 2\na: 1\n' ;;
*dated.xml*) echo "Setting effective cluster time: $5" ;;
*) printf 'Stop\nStart\n' ;;
esac
"#;

    /// Results that mean the same as those of [`SIMULATOR`].
    const EQUIVALENT: [(&str, &str); 5] = [
        ("xml", "<cib/>"),
        ("exp", "<g><synapse/><synapse id='1'><rsc_op on='a' id='3'/></synapse></g>"),
        ("dot", "start\nstop\n"),
        ("scores", "a:  1\nb:  2\n"),
        ("summary", "Stop\n\nStart\n"),
    ];

    /// A repository that lists these cases, and beside it a source tree in which each of them has
    /// the given content for one kind of file.
    fn upstream(directory: &Path, cases: &[(&str, &str, &str)]) -> (Suite, PathBuf) {
        let repository = directory.join("repository");
        let suite = locate(&repository, SCHEDULER, Some(&directory.join("pacemaker"))).unwrap();
        for (name, changed, content) in cases {
            for (kind, content) in EQUIVALENT.into_iter().chain([(*changed, *content)]) {
                let files = suite.directory.join(kind);
                std::fs::create_dir_all(&files).unwrap();
                std::fs::write(files.join(format!("{name}.{kind}")), content).unwrap();
            }
        }

        let runner = "tests/conformance/scheduler.py";
        let names = cases.iter().map(|(name, ..)| (*name).to_owned()).collect();
        std::fs::create_dir_all(repository.join("tests/conformance")).unwrap();
        std::fs::write(suite.list(&repository), written(&names)).unwrap();
        symlink(root().join(runner), repository.join(runner)).unwrap();
        (suite, repository)
    }

    #[test]
    #[ignore = "needs python3"]
    fn cases_in_a_source_tree_fail_only_if_their_meaning_differs() {
        let directory = tempfile::tempdir().unwrap();
        let cases = [
            ("same", "stderr", ""),
            ("dated", "summary", "Setting effective cluster time: 2026-01-01\n"),
            ("other-dot", "dot", "start\n"),
            ("other-graph", "exp", "<g><synapse/><synapse><rsc_op on='b'/></synapse></g>"),
            ("other-order", "summary", "Start\nStop\n"),
            ("other-score", "scores", "a: 1\nb: 3\n"),
            ("other-warning", "stderr", "deprecated\n"),
        ];
        let (suite, repository) = upstream(directory.path(), &cases);
        let systole = directory.path().join("systole");
        std::fs::write(&systole, SIMULATOR).unwrap();
        std::fs::set_permissions(&systole, std::fs::Permissions::from_mode(0o755)).unwrap();

        let passing = suite.run(&repository, &systole).unwrap();
        assert_eq!(Vec::from_iter(passing), ["dated", "same"]);
    }

    #[test]
    fn a_source_tree_provides_exactly_the_listed_inputs() {
        let directory = tempfile::tempdir().unwrap();
        let (suite, repository) = upstream(directory.path(), &[("listed", "stderr", "")]);
        std::fs::write(suite.directory.join("xml/unlisted.xml"), "").unwrap();

        let links = directory.path().join("links");
        suite.link_inputs(&repository, &links).unwrap();
        assert!(links.join("listed.xml").exists());
        assert!(!links.join("unlisted.xml").exists());

        std::fs::remove_file(suite.directory.join("xml/listed.xml")).unwrap();
        let error = suite.link_inputs(&repository, &links).unwrap_err().to_string();
        assert!(error.contains("listed.xml") && error.contains(README), "{error}");
    }

    #[test]
    #[ignore = "needs python3"]
    fn a_failing_listed_case_fails_the_check() {
        let (_directory, suite, root, systole) = suite(ONE_PASSES, "# 2 cases\na\nb\n");
        assert_eq!(suite.failures(&root, &systole).unwrap(), ["upgrade: b"]);
        assert!(suite.update(&root, &systole).is_err(), "what is lost stays on the list");
    }

    #[test]
    #[ignore = "needs python3"]
    fn a_runner_that_crashes_does_not_pass_on_an_old_result() {
        let (_directory, suite, root, systole) = suite(ONE_PASSES, "# 1 cases\na\n");
        assert!(suite.failures(&root, &systole).unwrap().is_empty());
        std::fs::write(suite.directory.join("run.py"), "raise SystemExit(2)").unwrap();
        assert!(suite.failures(&root, &systole).is_err());
    }
}
