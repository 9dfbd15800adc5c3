//! Compares `systole import` with the real pcs and crmsh: generated scripts are run through both, each on its own
//! copy of a CIB file, and the resulting configurations must be equivalent.
//!
//! `SEEDS=FROM..TO` selects other scripts. A failure prints the script and the differences.

#![allow(clippy::unwrap_used)]

mod canonical;
mod crm;
mod pcs;
mod random;

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::{Command, Stdio};

use random::Random;

const SYSTOLE: &str = env!("CARGO_BIN_EXE_systole");
/// Where `cargo xtask setup --full` unpacks Debian's packages.
const UNPACKED: &str = "/var/cache/systole-tests";

/// The cluster's initial CIB for each script.
const CIB: &str = r#"<cib validate-with="pacemaker-3.9" crm_feature_set="3.15.0" admin_epoch="0" epoch="1" num_updates="0">
<configuration><crm_config><cluster_property_set id="cib-bootstrap-options">
<nvpair id="no-fencing" name="stonith-enabled" value="false"/></cluster_property_set></crm_config>
<nodes><node id="1" uname="node1"/><node id="2" uname="node2"/></nodes>
<resources><group id="shop"><primitive id="files" class="ocf" provider="pacemaker" type="Dummy"/>
<primitive id="db" class="ocf" provider="pacemaker" type="Dummy"><instance_attributes id="db-own">
<nvpair id="db-fake" name="fake" value="old"/></instance_attributes></primitive>
<primitive id="last" class="ocf" provider="pacemaker" type="Dummy"/></group>
<primitive id="solo" class="ocf" provider="pacemaker" type="Dummy"/></resources>
<constraints><rsc_location id="home" rsc="solo" node="node1" score="5"/></constraints>
</configuration><status/></cib>"#;

/// Runs the recorded calls of pcs, each in a process of its own. Loading pcs once saves most of the time.
const RUN_PCS: &str = r#"
import os, sys
from pcs import settings
for name, value in list(vars(settings).items()):
    if isinstance(value, str) and value.startswith("/usr/share/pcs"):
        setattr(settings, name, os.environ["UNPACKED"] + "/pcs" + value)
    elif isinstance(value, str) and value.startswith(("/usr/sbin", "/usr/lib/pacemaker")):
        directory, file = os.path.split(value)
        setattr(settings, name, os.getcwd() + "/bin" + ("" if directory in ("/usr", "/usr/lib") else "/" + file))
from pcs import app
for call in open("calls").read().split("\1")[:-1]:
    sys.argv = ["pcs", "-f", "real.xml"] + call.split("\0")[:-1]
    print(sys.argv[3:], file=sys.stderr, flush=True)
    if os.fork() == 0:
        sys.exit(app.main())
    os.wait()
"#;

/// Runs crm with its log file in the current directory.
const RUN_CRM: &str = r#"
import os, runpy
from crmsh import log
log.CRMSH_LOG_FILE = log.LOGGING_CFG["handlers"]["file"]["filename"] = "crmsh.log"
runpy.run_path(os.environ["UNPACKED"] + "/crmsh/usr/sbin/crm", run_name="__main__")
"#;

/// A directory with the CIB files, and with Pacemaker's tools, `crm`, `pcs` and `sudo` in `bin`.
struct Workspace {
    directory: tempfile::TempDir,
}

impl Workspace {
    fn new() -> Workspace {
        assert!(
            Path::new(UNPACKED).join("crmsh").is_dir(),
            "'cargo xtask setup --full' unpacks the tools"
        );
        let workspace = Workspace { directory: tempfile::tempdir().unwrap() };
        let root = workspace.directory.path().display().to_string();
        fs::create_dir(format!("{root}/bin")).unwrap();
        let program = |name: &str, body: &str| {
            let path = format!("{root}/bin/{name}");
            fs::write(&path, format!("#!/bin/sh\n{body}\n")).unwrap();
            fs::set_permissions(path, fs::Permissions::from_mode(0o755)).unwrap();
        };
        let schemas = format!("{UNPACKED}/pacemaker-common/usr/share/pacemaker");
        let environment = format!(
            "for d in {UNPACKED}/lib*/usr/lib/*-linux-gnu; do LD_LIBRARY_PATH=$d${{LD_LIBRARY_PATH:+:}}$LD_LIBRARY_PATH; done\n\
             export LD_LIBRARY_PATH PCMK_schema_directory={schemas}"
        );
        let tools = fs::read_dir(format!("{UNPACKED}/pacemaker-cli-utils/usr/sbin")).unwrap();
        let daemons = fs::read_dir(format!("{UNPACKED}/pacemaker/usr/lib/pacemaker")).unwrap();
        for tool in tools.chain(daemons).map(|entry| entry.unwrap()) {
            let body = format!("{environment}\nexec {} \"$@\"", tool.path().display());
            program(tool.file_name().to_str().unwrap(), &body);
        }
        program("sudo", "exec \"$@\"");
        program("pcs", "printf '%s\\0' \"$@\" >>calls; printf '\\1' >>calls");
        fs::write(format!("{root}/crm.py"), RUN_CRM).unwrap();
        program("crm", "exec /usr/bin/python3 crm.py \"$@\"");
        let settings = format!(
            "[path]\ncrm_dtd_dir = {schemas}\ncrm_daemon_dir = {root}/bin\ncache = {root}/cache\n\
             [core]\ncheck_frequency = never\ncheck_mode = relaxed\nignore_missing_metadata = yes\n"
        );
        fs::write(format!("{root}/crm.conf"), settings).unwrap();
        workspace
    }

    /// Runs a program; returns whether it succeeded, and its output.
    fn run(&self, program: &str, arguments: &[&str]) -> (bool, String) {
        let root = self.directory.path();
        let modules =
            ["pcs", "crmsh"].map(|name| format!("{UNPACKED}/{name}/usr/lib/python3/dist-packages"));
        let mut command = Command::new(program);
        command.args(arguments).current_dir(root).stdin(Stdio::null()).env_clear();
        command.env("PATH", format!("{}/bin:/usr/bin:/bin", root.display())).env("HOME", root);
        command
            .env("LC_ALL", "C.UTF-8")
            .env("UNPACKED", UNPACKED)
            .env("PYTHONPATH", modules.join(":"));
        command
            .env("CRM_CONFIG_FILE", root.join("crm.conf"))
            .env("SYSTOLE_RUN_DIR", "/nonexistent");
        if program == "bash" {
            command.env("CIB_file", root.join("real.xml"));
        }
        let output = command.output().unwrap();
        (
            output.status.success(),
            String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned(),
        )
    }

    /// Applies the file `script` to `real.xml` with `real`, and imports it into `own.xml`. Returns a report
    /// if the results differ.
    fn compare(&self, script: &str, real: impl Fn(&Workspace) -> String) -> Option<String> {
        let path = |name: &str| self.directory.path().join(name);
        for (name, text) in [("script", script), ("real.xml", CIB), ("own.xml", CIB), ("calls", "")]
        {
            fs::write(path(name), text).unwrap();
        }
        let said = real(self);
        let (succeeded, own_said) =
            self.run(SYSTOLE, &["import", "script", "--yes", "--force", "--file", "own.xml"]);
        let [real, own] = ["real.xml", "own.xml"]
            .map(|name| canonical::lines(&fs::read_to_string(path(name)).unwrap()));
        assert!(real != canonical::lines(CIB), "the real tool changed nothing:\n{script}\n{said}");
        let only = |sign: &str, these: &[String], those: &[String]| -> String {
            let count = |all: &[String], line| all.iter().filter(|other| *other == line).count();
            let lines = these.iter().filter(|line| count(these, *line) > count(those, *line));
            lines.map(|line| format!("{sign} {line}\n")).collect()
        };
        let differences = only("real:", &real, &own) + &only("own: ", &own, &real);
        (!succeeded || real != own).then(|| {
            format!("{script}\n--- the real tool\n{said}\n--- import\n{own_said}\n{differences}")
        })
    }
}

fn compare_seeds(usual: &str, generate: fn(&mut Random) -> String, real: fn(&Workspace) -> String) {
    let seeds = std::env::var("SEEDS").unwrap_or_else(|_| usual.to_owned());
    let (from, to) = seeds.split_once("..").expect("SEEDS is FROM..TO");
    let (workspace, mut reports) = (Workspace::new(), String::new());
    for seed in from.parse().unwrap()..to.parse().unwrap() {
        if let Some(report) = workspace.compare(&generate(&mut Random::new(seed)), real) {
            reports += &format!("=== SEEDS={seed}..{}\n{report}\n", seed + 1);
        }
    }
    assert!(reports.is_empty(), "{reports}");
}

#[test]
#[ignore = "needs pcs and Pacemaker's tools and agents"]
fn a_script_has_the_same_effect_as_with_pcs() {
    compare_seeds("0..6", pcs::script, |workspace| {
        workspace.run("bash", &["script"]);
        workspace.run("/usr/bin/python3", &["-c", RUN_PCS]).1
    });
}

#[test]
#[ignore = "needs crmsh and Pacemaker's tools and agents"]
fn a_script_has_the_same_effect_as_with_crmsh() {
    compare_seeds("0..6", crm::script, |workspace| workspace.run("bash", &["script"]).1);
}

#[test]
#[ignore = "needs crmsh and Pacemaker's tools and agents"]
fn edits_have_the_same_effect_as_with_crmsh() {
    compare_seeds("0..6", crm::edits, |workspace| workspace.run("bash", &["script"]).1);
}

#[test]
#[ignore = "needs crmsh and Pacemaker's tools and agents"]
fn a_file_has_the_same_effect_as_when_crmsh_loads_it() {
    compare_seeds("0..6", crm::file, |workspace| {
        workspace.run("bash", &["-c", "crm -F configure load update script"]).1
    });
}
