//! The remedies that `explain` prints work: their commands are run on the CIB, which then has a better outcome.

#![allow(clippy::unwrap_used, reason = "a test")]

use std::collections::{BTreeMap, BTreeSet};
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;

use cib_model::{Model, Time, base_name};
use cib_xml::{Doc, Node, Style};
use crm_scheduler::explain::{Change, Explainer, Explanation, Step};
use crm_scheduler::overview::overview;

use crate::support::small;

/// Limits the questions about one CIB, besides one about a node. Large clusters repeat the same few patterns.
const QUESTIONS_MAX: usize = 4;

fn model_of(xml: &str) -> Arc<Model> {
    Arc::new(Model::from_doc(&Doc::parse(xml).unwrap().into(), Time::from_epoch(small::NOW)))
}

/// Explains some resources that are stopped or not promoted, and one that is so only on a node.
fn explanations(xml: &str) -> Vec<Explanation> {
    let model = model_of(xml);
    let (view, explainer) = (overview(model.clone(), model.now), Explainer::new(&model, model.now));
    let lacks = |name: &str, node: Option<&str>| {
        explainer.describe(name, node).unwrap().shortfall.is_some()
    };

    let names: BTreeSet<&str> = view.resources.iter().map(|rsc| &*rsc.def.id).collect();
    let (down, up): (Vec<&str>, Vec<&str>) = names.into_iter().partition(|name| lacks(name, None));
    let elsewhere = up.into_iter().filter_map(|name| {
        let node = view.nodes.iter().find(|node| lacks(name, Some(&node.name)))?;
        Some((name, Some(&*node.name)))
    });

    let down = down.into_iter().map(|name| (name, None)).take(QUESTIONS_MAX);
    let questions = down.chain(elsewhere.take(1));
    questions.map(|(name, node)| explainer.explain(name, node).unwrap()).collect()
}

fn remove(cib: &mut Doc, node: &str, is_meant: impl Fn(Node<'_>) -> bool) {
    let states = cib.root().descendants().filter(|state| state.name() == "node_state");
    let parts =
        states.filter(|state| state.attr("uname") == Some(node)).flat_map(Node::descendants);
    let found: Vec<_> = parts.filter(|part| is_meant(*part)).map(Node::id).collect();
    for part in found {
        cib.detach(part);
    }
}

fn set_state(cib: &mut Doc, node: &str, [in_ccm, crmd, join]: [&str; 3]) {
    let find = |cib: &Doc, element: &str| {
        let mut all = cib.root().descendants();
        all.find(|one| one.name() == element && one.attr("uname") == Some(node)).map(Node::id)
    };
    let state = find(cib, "node_state").unwrap_or_else(|| {
        let id = cib.node(find(cib, "node").unwrap()).attr("id").unwrap().to_owned();
        let status = cib.root().child("status").map(Node::id);
        let status = status.unwrap_or_else(|| cib.append_element(cib.root_id(), "status"));
        cib.append_with(status, "node_state", &[("id", &id), ("uname", node)])
    });
    cib.set_attrs(state, &[("in_ccm", in_ccm), ("crmd", crmd), ("join", join), ("expected", join)]);
}

/// Records what the daemons would, for the steps that need a running cluster. Returns whether it is such a step.
fn record(cib: &mut Doc, change: &Change) -> bool {
    match change {
        Change::Quorum => cib.set_attr(cib.root_id(), "have-quorum", "1"),
        Change::NodeUp(node) => set_state(cib, node, ["true", "online", "member"]),
        Change::ConfirmDown(node) => {
            set_state(cib, node, ["false", "offline", "down"]);
            remove(cib, node, |part| matches!(part.name(), "lrm" | "transient_attributes"));
        }
        Change::RemoveTransient { node, name } => {
            remove(cib, node, |part| part.attr("name") == Some(name));
        }
        Change::Cleanup { rsc, node } => remove(cib, node, |part| {
            let counted = part.attr("name").and_then(|name| name.strip_prefix("fail-count-"));
            let id = match part.name() {
                "lrm_resource" => part.attr("id"),
                _ => counted.and_then(|rest| rest.split('#').next()),
            };
            id.is_some_and(|id| base_name(id) == &**rsc)
        }),
        _ => return false,
    }
    true
}

/// A directory with a CIB file, and the programs that remedies name.
struct Workplace(tempfile::TempDir);

impl Workplace {
    fn new() -> Workplace {
        let directory = tempfile::tempdir().unwrap();
        for program in ["systole", "crm_ticket"] {
            symlink(env!("CARGO_BIN_EXE_systole"), directory.path().join(program)).unwrap();
        }
        Workplace(directory)
    }

    /// Returns the CIB after the steps, or the message of a command that has failed.
    fn apply(&self, xml: &str, steps: &[Step]) -> Result<String, String> {
        let file = self.0.path().join("cib.xml");
        let mut xml = xml.to_owned();
        for step in steps {
            let mut cib = Doc::parse(&xml).unwrap();
            if record(&mut cib, &step.change) {
                xml = cib.root().to_xml(Style::Pretty);
                continue;
            }

            std::fs::write(&file, &xml).unwrap();
            let line = step.command.as_deref().unwrap();
            let mut shell = Command::new("/bin/sh");
            shell.args(["-c", line]).env("PATH", self.0.path()).env("CIB_file", &file);
            let output = shell.output().unwrap();
            if !output.status.success() {
                return Err(format!("'{line}' fails: {}", String::from_utf8_lossy(&output.stderr)));
            }
            xml = std::fs::read_to_string(&file).unwrap();
        }
        Ok(xml)
    }

    /// Tries the remedies for a CIB. Returns the outcome of each.
    fn try_remedies(&self, xml: &str) -> Vec<Result<(), String>> {
        let mut outcomes = Vec::new();
        let mut results = BTreeMap::new();
        for before in explanations(xml) {
            for remedy in &before.remedies {
                let changes: Vec<Change> = remedy.steps.iter().map(|s| s.change.clone()).collect();
                let result = results.entry(changes.clone()).or_insert_with(|| {
                    let model = model_of(&self.apply(xml, &remedy.steps)?);
                    Ok::<_, String>(Explainer::new(&model, model.now))
                });

                outcomes.push(result.as_ref().map_err(String::clone).and_then(|explainer| {
                    let after =
                        explainer.describe(&before.resource, before.node.as_deref()).unwrap();
                    match after.shortfall < before.shortfall {
                        true => Ok(()),
                        false => Err(format!("{changes:?} does not help:\n{after}")),
                    }
                }));
            }
        }
        outcomes
    }
}

/// Gives the nodes numeric ids, as Corosync does. Commands do not know nodes with the UUIDs of older stacks.
fn renumbered(xml: &str) -> String {
    let mut cib = Doc::parse(xml).unwrap();
    let is_entry = |one: &Node<'_>| matches!(one.name(), "node" | "node_state");
    let entries = cib.root().descendants().filter(is_entry);
    let entries: Vec<_> =
        entries.filter_map(|one| Some((one.id(), one.attr("id")?.to_owned()))).collect();

    let remotes: Vec<String> =
        cib_model::remote_nodes(cib.root()).map(|remote| remote.name).collect();
    let mut numbers = BTreeMap::new();
    for (entry, id) in entries {
        let is_remote = cib.node(entry).attr("remote_node").is_some() || remotes.contains(&id);
        if id.parse::<u32>().is_ok() || is_remote {
            continue;
        }
        let next = (9001 + numbers.len()).to_string();
        cib.set_attr(entry, "id", numbers.entry(id).or_insert(next));
    }
    if let Some(dc) = cib.root().attr("dc-uuid").and_then(|id| numbers.get(id)) {
        cib.set_attr(cib.root_id(), "dc-uuid", dc);
    }
    cib.root().to_xml(Style::Pretty)
}

/// Tries the remedies for all files in a directory, of which there must be `at_least` so many.
fn check_all(directory: &Path, at_least: usize, to_xml: fn(String) -> String) {
    let files = std::fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path());
    let files: Vec<PathBuf> = files.collect();
    let check = |files: &[PathBuf]| {
        let workplace = Workplace::new();
        let mut outcomes = Vec::new();
        for path in files {
            let tried = workplace.try_remedies(&to_xml(std::fs::read_to_string(path).unwrap()));
            let name = |text| format!("{}: {text}", path.display());
            outcomes.extend(tried.into_iter().map(|outcome| outcome.map_err(name)));
        }
        outcomes
    };

    let threads = std::thread::available_parallelism().map_or(1, usize::from);
    let outcomes: Vec<_> = std::thread::scope(|scope| {
        let shares = files.chunks(files.len().div_ceil(threads));
        let running: Vec<_> = shares.map(|share| scope.spawn(move || check(share))).collect();
        running.into_iter().flat_map(|thread| thread.join().unwrap()).collect()
    });

    let count = outcomes.len();
    let wrong: Vec<String> = outcomes.into_iter().filter_map(Result::err).collect();
    println!("{count} remedies were tried");
    assert!(wrong.is_empty(), "{} of {count} wrong\n{}", wrong.len(), wrong.join("\n"));
    assert!(count >= at_least, "only {count} remedies");
}

#[test]
fn clusters_of_the_snapshots() {
    let snapshots = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../crm/scheduler/tests/explain");
    check_all(&snapshots, 50, |text| {
        let lines = text.lines().take_while(|line| *line != "----");
        let lines = lines.filter(|line| !line.starts_with('#') && !line.starts_with("explain"));
        small::cib(&lines.collect::<Vec<_>>().join("\n")).root().to_xml(Style::Pretty)
    });
}

#[test]
#[ignore = "needs the conformance suites"]
fn conformance_cases() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let beside = root.join("../../../shared/conformance/scheduler/xml");
    let cases = std::env::var_os("SCHEDULER_INPUTS").map_or(beside, Into::into);
    check_all(&cases, 1000, |xml| renumbered(&xml));
}
