//! Every command has a valid manual page and completion script, and every tool option has a description.

#![allow(clippy::unwrap_used)]

use std::fs;
use std::path::Path;
use std::process::{Command, Output};

const SYSTOLE: &str = env!("CARGO_BIN_EXE_systole");

fn systole(words: &[&str]) -> String {
    let done = Command::new(SYSTOLE).args(words).output().unwrap();
    assert!(done.status.success(), "{words:?}: {}", String::from_utf8_lossy(&done.stderr));
    String::from_utf8(done.stdout).unwrap()
}

/// The compatible tools, except fence agents whose name and page belong to another package.
fn tools() -> Vec<String> {
    let names = systole(&["--tool-names"]);
    let others = ["fence_ipmilan", "fence_kdump", "fence_redfish", "fence_sbd", "fence_scsi"];
    let own = |name: &&str| !others.contains(name);
    names.lines().filter(own).map(str::to_owned).collect()
}

/// Runs a program on a file.
fn checked(program: &str, words: &[&str], file: &Path) -> Output {
    let done = Command::new(program).args(words).arg(file).output();
    done.unwrap_or_else(|error| panic!("cannot run {program}: {error}"))
}

#[test]
fn the_options_of_tools_are_described_and_counted() {
    let details = systole(&["property", "describe", "cts-exec-helper"]);
    let of = |name: &str| {
        let title = format!("cts-exec-helper {name} (");
        details.split("\n\n").find(|option| option.starts_with(&title)).unwrap()
    };
    assert!(of("--listen").contains("In effect: read by the tool"));
    assert!(of("--tls").contains("Without effect: the executor is local"));
    assert_eq!(details.matches("Without effect: ").count(), 2);
    let everything = systole(&["property", "describe"]);
    for line in ["\ncluster option: ", "\n  crm_mon --one-shot ", "\n  TOOL --help "] {
        assert_eq!(everything.matches(line).count(), 1, "{line}");
    }
    let all = everything.lines().filter(|line| line.starts_with("  ")).count();
    let idle = everything.matches(" (without effect)\n").count();
    let total = format!("Total: {} in effect, {idle} without effect\n", all - idle);
    assert!(everything.ends_with(&total), "{total}");
}

#[test]
#[ignore = "needs groff"]
fn all_manual_pages_exist_and_render_without_warnings() {
    let directory = tempfile::tempdir().unwrap();
    systole(&["man", "--all", directory.path().to_str().unwrap()]);
    let others = ["systole.8", "systole-cluster-node-add.8", "ocf_systole_vip.7"];
    let files = ["corosync.conf.5", "systole-environment.5", "systole-options.7"];
    let pages = tools().into_iter().map(|name| format!("{name}.8"));
    for page in pages.chain([others, files].concat().into_iter().map(str::to_owned)) {
        assert!(directory.path().join(&page).exists(), "{page}");
    }
    for page in fs::read_dir(directory.path()).unwrap() {
        let page = page.unwrap().path();
        let words = ["-man", "-Tutf8", "-Kutf8", "-ww", "-z"];
        let done = checked("groff", &words, &page);
        let said = String::from_utf8_lossy(&done.stderr);
        assert!(done.status.success() && said.is_empty(), "{}: {said}", page.display());
    }
}

#[test]
#[ignore = "needs bash, fish and zsh"]
fn completion_scripts_are_correct_for_their_shells() {
    let directory = tempfile::tempdir().unwrap();
    let tools = tools().into_iter().filter(|name| !name.starts_with("fence_"));
    for name in tools.chain(["systole".to_owned()]) {
        for shell in ["bash", "fish", "zsh"] {
            let file = directory.path().join(format!("{name}.{shell}"));
            fs::write(&file, systole(&["completion", shell, &name])).unwrap();
            let done = checked(shell, &["-n"], &file);
            let said = String::from_utf8_lossy(&done.stderr);
            assert!(done.status.success() && said.is_empty(), "{}: {said}", file.display());
        }
    }
}
