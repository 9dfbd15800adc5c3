//! Whether every node can be fenced: the findings of the rules about fencing, and of the last verification.

use std::path::Path;
use std::time::Duration;

use admin_base::rules::{Finding, Input, Installed, Surroundings, Topic};
use cib_xml::Doc;
use common_text::command;
use crm_fencer::{Readiness, Ready};
use crm_service::{Class, Code, Remedy};
use membership_conf::Config;
use serde::{Deserialize, Serialize};

use crate::Cluster;
use crate::fence::{drill, watchdog};

/// The two levels in which the audit, `doctor` and `takeover` report.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Severity {
    Error,
    Warning,
}

impl Severity {
    pub fn of(finding: &Finding) -> Severity {
        if finding.is_critical() { Severity::Error } else { Severity::Warning }
    }

    /// The word that begins a line of this severity.
    pub fn label(self) -> &'static str {
        match self {
            Severity::Error => "ERROR",
            Severity::Warning => "Warning",
        }
    }

    /// The exit status of a report with these severities.
    pub fn exit_status(all: impl IntoIterator<Item = Severity>) -> i32 {
        match all.into_iter().min() {
            None => crm_api::exit::OK,
            Some(Severity::Warning) => crm_api::exit::DEGRADED,
            Some(Severity::Error) => crm_api::exit::ERROR,
        }
    }
}

/// A finding as the audit prints it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Entry {
    pub severity: Severity,
    pub what: String,
    pub why: String,
    pub remedy: String,
}

impl From<Finding> for Entry {
    fn from(finding: Finding) -> Entry {
        Entry {
            severity: Severity::of(&finding),
            remedy: finding.remedy().text,
            what: finding.what,
            why: finding.why.unwrap_or_default(),
        }
    }
}

/// Returns the findings, most severe first. Without `conf`, node addresses are unknown.
///
/// # Errors
/// As [`Cluster::ask`].
pub fn audit(cluster: &mut Cluster, conf: Option<&Config>) -> anyhow::Result<Vec<Entry>> {
    let cib = cluster.cib()?;
    let surroundings = surroundings(&cib, conf, cluster.readiness()?);

    let mut found =
        Input::new(&cib, &Installed, &surroundings).findings(|rule| rule.topic == Topic::Fencing);
    found.extend(surroundings.fence_readiness.iter().filter_map(failing));
    found.sort_by_key(Severity::of);
    Ok(found.into_iter().map(Entry::from).collect())
}

/// The surroundings that the rules about fencing need.
pub fn surroundings(
    cib: &Doc,
    conf: Option<&Config>,
    fence_readiness: Vec<Readiness>,
) -> Surroundings {
    let mut untested_watchdogs = Vec::new();
    if watchdog::are_relied_on(cib) {
        let nodes =
            cib_model::section(cib.root(), "nodes").into_iter().flat_map(|nodes| nodes.children());
        let names = nodes.filter_map(|node| node.attr("uname"));
        untested_watchdogs.extend(
            names.filter(|name| drill::has_watchdog_fired(cib, name).is_none()).map(str::to_owned),
        );
    }

    Surroundings {
        conf: conf.cloned(),
        fence_readiness,
        drilled: drill::fence_times(cib),
        untested_watchdogs,
        ..Surroundings::default()
    }
}

/// The waits of two nodes that both have quorum alone.
pub struct Pair {
    /// `fencing-race-margin`.
    pub margin: Duration,
    /// The one that the drills support.
    pub measured_margin: Option<Duration>,
    pub undrilled: Option<String>,
    /// The grace period and the fence.
    other_waits: Duration,
}

impl Pair {
    /// From the loss of the node that fences first, until its resources are started.
    pub fn recovery_time(&self, margin: Duration) -> Duration {
        self.other_waits + margin
    }
}

/// `None` without `two_node`.
pub fn pair(cib: Doc, conf: &Config) -> Option<Pair> {
    /// A login, a prompt power-off, and the wait after it.
    const USUAL_FENCE: Duration = Duration::from_secs(3);
    if !conf.quorum.two_node {
        return None;
    }

    let surroundings = surroundings(&cib, Some(conf), Vec::new());
    let input = Input::new(&cib, &Installed, &surroundings);
    let site = &input.audit().site;
    let fence = site.drilled.values().max().copied().unwrap_or(USUAL_FENCE);
    let mut names = site.nodes.iter().map(|node| &node.name);
    Some(Pair {
        margin: site.race_margin,
        measured_margin: input.audit().measured_margin(),
        undrilled: names.find(|name| !site.drilled.contains_key(*name)).cloned(),
        other_waits: conf.totem.grace_period + conf.totem.grace_extension + fence,
    })
}

/// The finding about nodes whose resources would stay down after they lose power, if there are any.
///
/// # Errors
/// As [`Cluster::ask`].
pub fn power_loss(cluster: &mut Cluster, conf: Option<&Config>) -> anyhow::Result<Option<Finding>> {
    let cib = cluster.cib()?;
    let surroundings = surroundings(&cib, conf, cluster.readiness()?);
    Ok(Input::new(&cib, &Installed, &surroundings).audit().power_loss())
}

/// Reports fencing that currently fails, regardless of the configuration.
fn failing(readiness: &Readiness) -> Option<Finding> {
    let (code, what) = match readiness.state {
        Ready::No => (Code::FencingUnsafe, "cannot be fenced at the moment"),
        Ready::Reduced => {
            (Code::FencingFragile, "cannot be fenced by every device from every node")
        }
        Ready::Yes | Ready::Unknown => return None,
    };
    let problems: Vec<String> = readiness.problems.iter().map(ToString::to_string).collect();
    let lead = "check the device's power, network and parameters, then verify with";
    let remedy = Remedy::after_repair(lead, command!("systole stonith readiness").into());

    let finding =
        Finding::new(Class::Unsafe, format!("node {} {what}", readiness.node)).on(&readiness.node);
    Some(finding.with_code(code).because(problems.join("; ")).with_remedy(remedy))
}

/// Reads a `corosync.conf`.
///
/// # Errors
/// If the file is unreadable or invalid.
pub fn read_conf(path: &Path) -> anyhow::Result<Config> {
    let text = common_fs::read(path)?;
    Ok(membership_conf::parse_named(&path.display().to_string(), &text)?)
}
