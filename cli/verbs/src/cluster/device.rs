//! The quorum device: a witness that votes for one partition of a split cluster.

use std::path::{Path, PathBuf};

use admin_base::qdevice;
use admin_base::rules::hint;
use admin_bootstrap::conf::{self, DEVICE, DeviceOption, HEURISTICS};
use admin_ops::shared::edit::{no_such, pair, refusal};
use anyhow::ensure;
use clap::{Args, Subcommand};
use crm_api::secret::Place;
use membership_conf::{Config, KEYS};

use super::conf::{change_cluster, change_file};
use super::witness;
use crate::print_json;
use crate::session::Session;

/// Where a node has its certificate for a witness that Corosync's tools have set up.
const NODE_CERTIFICATES: [&str; 2] =
    ["/etc/corosync/qdevice/net/nssdb/cert9.db", "/etc/corosync/qdevice/net/cert.pem"];

#[derive(Subcommand)]
pub(crate) enum Verb {
    /// Make a host the witness, with certificates, and arm the nodes' watchdogs
    Setup(witness::Setup),
    /// Add a witness that is already running: `add model net host=ADDRESS algorithm=ffsplit`
    Add(Options),
    /// Change the witness options; an empty value removes one
    Update(Options),
    /// Remove the witness
    Remove {
        /// Change this file only, not the running cluster
        #[arg(long)]
        config: Option<PathBuf>,
    },
    /// Show this node's connection to the witness
    Status,
}

#[derive(Args)]
pub(crate) struct Options {
    /// NAME=VALUE as in corosync-qdevice(8), such as host=ADDRESS, tls=off or timeout=5000; heuristics
    /// options follow the keyword `heuristics`
    #[arg(required = true)]
    words: Vec<String>,
    /// Change this file only, not the running cluster
    #[arg(long)]
    config: Option<PathBuf>,
}

impl Verb {
    /// Runs the verb offline if it specifies a file.
    pub(crate) fn run_offline(self, json: bool) -> Result<anyhow::Result<()>, Verb> {
        match self {
            Verb::Add(Options { words, config: Some(file) }) => {
                Ok(change_file(&file, json, |text, config| added(text, config, &words)))
            }
            Verb::Update(Options { words, config: Some(file) }) => {
                Ok(change_file(&file, json, |text, config| updated(text, config, &words)))
            }
            Verb::Remove { config: Some(file) } => Ok(change_file(&file, json, removed)),
            verb => Err(verb),
        }
    }
}

pub(crate) fn run(session: &mut Session, verb: &Verb) -> anyhow::Result<()> {
    match verb {
        Verb::Add(Options { words, .. }) => {
            let has_certificate = NODE_CERTIFICATES.iter().any(|path| Path::new(path).exists());
            let words = &with_default_tls(words, has_certificate);
            change_cluster(session, |text, old| added(text, old, words))
        }
        Verb::Update(Options { words, .. }) => {
            change_cluster(session, |text, old| updated(text, old, words))
        }
        Verb::Setup(verb) => witness::run(session, verb),
        Verb::Remove { .. } => {
            change_cluster(session, removed)?;
            if admin_base::secrets::exists(&Place::of_witness()) {
                witness::keep_credentials(session, None)?;
            }
            Ok(())
        }
        Verb::Status => status(session),
    }
}

/// With Corosync's default, `tls=on`, any host that offers no TLS could pose as the witness.
fn with_default_tls(words: &[String], has_certificate: bool) -> Vec<String> {
    let mut words = words.to_vec();
    if has_certificate && !words.iter().any(|word| word.starts_with("tls=")) {
        let before_heuristics = words.iter().position(|word| word == "heuristics");
        words.insert(before_heuristics.unwrap_or(words.len()), "tls=required".to_owned());
    }
    words
}

fn added(text: &str, config: &Config, words: &[String]) -> anyhow::Result<String> {
    ensure!(
        config.quorum.device.is_none(),
        "a witness is already configured; change it with 'systole quorum device update'"
    );
    let mut options = options(words)?;
    if !options.iter().any(|option| option.name == "model") {
        options.insert(0, DeviceOption::new(DEVICE, "model", "net"));
    }
    conf::with_device(text, &options)
}

fn updated(text: &str, config: &Config, words: &[String]) -> anyhow::Result<String> {
    must_exist(config)?;
    conf::with_device(text, &options(words)?)
}

fn removed(text: &str, config: &Config) -> anyhow::Result<String> {
    must_exist(config)?;
    conf::without_device(text, config)
}

fn must_exist(config: &Config) -> anyhow::Result<()> {
    match config.quorum.device {
        Some(_) => Ok(()),
        None => {
            Err(no_such("there is no witness; add one with 'systole quorum device setup HOST'"))
        }
    }
}

/// Parses options in `pcs quorum device` syntax. The name determines the section, except for heuristics
/// options.
fn options(words: &[String]) -> anyhow::Result<Vec<DeviceOption>> {
    let (mut found, mut is_heuristics) = (Vec::new(), false);
    let mut words = words.iter();
    while let Some(word) = words.next() {
        match word.as_str() {
            "heuristics" => is_heuristics = true,
            "model" => {
                let model = words.next().map_or("", String::as_str);
                found.push(DeviceOption::new(DEVICE, "model", model));
            }
            word => {
                let (name, value) = pair(word)?;
                let section = section_of(name, is_heuristics)?;
                found.push(DeviceOption::new(section, name, value));
            }
        }
    }
    Ok(found)
}

fn section_of(name: &str, is_heuristics: bool) -> anyhow::Result<&'static str> {
    if is_heuristics && name.starts_with("exec_") {
        return Ok(HEURISTICS);
    }
    let own =
        |section: &str| section.starts_with(DEVICE) && (section == HEURISTICS) == is_heuristics;
    let known = || KEYS.iter().filter(|key| own(key.section));
    match known().find(|key| key.name == name) {
        Some(key) => Ok(key.section),
        None => {
            let hint = hint(name, known().map(|key| key.name));
            let reason = format!("a witness has no option '{name}'{hint}; see corosync-qdevice(8)");
            Err(refusal(admin_base::exit::USAGE, reason))
        }
    }
}

fn status(session: &mut Session) -> anyhow::Result<()> {
    let ring = session.membership()?;
    if session.json {
        let device = ring.device.as_ref();
        let has_vote = |id| device.is_some_and(|(_, holders)| holders.contains(id));
        let holders = ring.members.iter().filter(|(id, ..)| has_vote(id)).map(|member| &member.1);
        print_json(&serde_json::json!({
            "votes": device.map(|(votes, _)| votes),
            "votes_for": holders.collect::<Vec<_>>(),
        }));
        return Ok(());
    }
    if ring.device.is_none() {
        return Err(no_such(
            "there is no witness; add one with 'systole quorum device setup HOST'",
        ));
    }
    let status = qdevice::NODE.request("status").map_err(|error| {
        refusal(error.exit, format!("the connection state is unknown: {}", error.text))
    })?;
    status.lines().for_each(|line| outln!("{line}"));
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn words(text: &str) -> Vec<String> {
        text.split(' ').map(str::to_owned).collect()
    }

    #[test]
    fn a_node_with_a_certificate_requires_tls_unless_told_otherwise() {
        let words = |text: &str, has_certificate| {
            let given = Vec::from_iter(text.split(' ').map(str::to_owned));
            with_default_tls(&given, has_certificate).join(" ")
        };
        assert_eq!(
            words("host=w heuristics mode=on", true),
            "host=w tls=required heuristics mode=on"
        );
        assert_eq!(words("host=w tls=off", true), "host=w tls=off");
        assert_eq!(words("host=w", false), "host=w");
    }

    #[test]
    fn pcs_arguments_map_to_config_sections() {
        let told = |text: &str| -> Vec<String> {
            let options = options(&words(text)).unwrap();
            options.iter().map(|o| format!("{}.{}={}", o.section, o.name, o.value)).collect()
        };
        assert_eq!(
            told(
                "timeout=5000 model net host=w tls=off heuristics mode=on timeout=1000 exec_ping=/p"
            ),
            [
                "quorum.device.timeout=5000",
                "quorum.device.model=net",
                "quorum.device.net.host=w",
                "quorum.device.net.tls=off",
                "quorum.device.heuristics.mode=on",
                "quorum.device.heuristics.timeout=1000",
                "quorum.device.heuristics.exec_ping=/p",
            ]
        );
        let error = options(&words("hots=w")).unwrap_err().to_string();
        assert!(error.contains("did you mean 'host'?"), "{error}");
    }

    #[test]
    fn witness_changes_preserve_rest_of_file() {
        let nodes = ["a=10.0.0.1", "b=10.0.0.2"].map(|word| word.parse::<conf::NewNode>().unwrap());
        let before = format!("# ours\n{}", conf::new_file("demo", &nodes).unwrap());
        let config = |text: &str| membership_conf::parse_named("test", text).unwrap();
        assert!(config(&before).quorum.two_node);
        let add = |text: &str| added(text, &config(text), &words("model net host=w algorithm=lms"));
        let with = add(&before).unwrap();
        assert!(with.starts_with("# ours\n") && !with.contains("two_node"), "{with}");
        assert!(config(&with).quorum.device.is_some());
        assert!(add(&with).unwrap_err().to_string().contains("already"));

        let update = |text: &str, with: &str| updated(text, &config(text), &words(with));
        let change = "host=x algorithm= timeout=5000 heuristics mode=sync timeout=2000 exec_a=/a";
        let changed = update(&with, change).unwrap();
        let expected = "    device {\n        model: net\n        timeout: 5000\n        net {\n            \
                        host: x\n        }\n        heuristics {\n            mode: sync\n            \
                        timeout: 2000\n            exec_a: /a\n        }\n    }\n";
        assert!(changed.contains(expected), "{changed}");
        assert!(update(&with, "host=").is_err(), "it needs an address");
        assert!(update(&before, "host=x").unwrap_err().to_string().contains("there is no witness"));

        assert_eq!(removed(&changed, &config(&changed)).unwrap(), before);
        assert!(removed(&before, &config(&before)).is_err());
    }
}
