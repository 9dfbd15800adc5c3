//! The findings of all rules for a configuration.

use std::cmp::Reverse;
use std::path::{Path, PathBuf};

use admin_base::rules::{self, Agents, Finding, Input, Surroundings, Unasked};
use cib_xml::Doc;
use crm_api::inquiry::Silence;
use crm_fencer::Readiness;
use crm_service::{Code, Problem, Remedy};
use serde::Serialize;

use crate::Cluster;
use crate::fence::audit;
use crate::judge::faults::Report;
use crate::shared::corosync_conf::CONF;
use crate::state::{ineffective_settings, inquiry};

/// Problems in the configuration.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, utoipa::ToSchema)]
pub struct Findings {
    /// Whether Systole accepts the configuration. It can still have problems.
    pub valid: bool,
    /// Errors that make the configuration invalid.
    #[serde(skip)]
    pub errors: Vec<String>,
    /// Settings that cannot work, are unsafe, have no effect or may be surprising.
    #[serde(skip)]
    pub warnings: Vec<String>,
    /// The errors and warnings, with the codes of `systole check`. The most severe first.
    pub problems: Vec<Problem>,
    /// Failures that the configuration does not survive, if they were simulated.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub faults: Option<Report>,
    /// Whether a finding is about a setting, and not only about what fencing can do.
    #[serde(skip)]
    pub has_flawed_settings: bool,
}

impl From<Vec<Finding>> for Findings {
    fn from(found: Vec<Finding>) -> Findings {
        let texts = |are_errors: bool| {
            let wanted = found.iter().filter(|finding| finding.class.is_error() == are_errors);
            wanted.map(Finding::to_string).collect()
        };
        let is_risk_of_fencing = |finding: &Finding| {
            matches!(finding.code, Code::FencingUnsafe | Code::FencingFragile)
                && !finding.class.is_refused()
        };
        let mut problems = Vec::from_iter(found.iter().map(Finding::problem));
        problems.sort_by_key(|problem| Reverse(problem.severity));

        Findings {
            valid: !found.iter().any(|finding| finding.class.is_error()),
            errors: texts(true),
            warnings: texts(false),
            problems,
            faults: None,
            has_flawed_settings: !found.iter().all(is_risk_of_fencing),
        }
    }
}

impl Findings {
    /// Verifies the configuration of a cluster or a file.
    ///
    /// # Errors
    /// As [`Cluster::ask`].
    pub fn of(cluster: &mut Cluster, agents: &dyn Agents) -> anyhow::Result<Findings> {
        let cib = cluster.cib()?;
        if !cluster.is_live() {
            return Ok(Findings::of_file(&cib, agents));
        }

        // ACLs may deny the results of the devices' verification, which only refine two findings.
        let fence_readiness = cluster.readiness().unwrap_or_default();
        let (surroundings, _) = on_all_hosts(cluster, &cib, fence_readiness)?;
        Ok(rules::all(&cib, agents, &surroundings).into())
    }

    /// Verifies a CIB that need not be that of this host's cluster.
    pub fn of_file(cib: &Doc, agents: &dyn Agents) -> Findings {
        rules::all(cib, agents, &audit::surroundings(cib, None, Vec::new())).into()
    }
}

/// As [`on_this_host`], with what the other nodes know about their hosts. Also returns a notice for each member that has
/// not answered.
pub(crate) fn on_all_hosts(
    cluster: &mut Cluster,
    cib: &Doc,
    fence_readiness: Vec<Readiness>,
) -> anyhow::Result<(Surroundings, Vec<Problem>)> {
    let mut surroundings = on_this_host(cib, fence_readiness);
    let question = Input::new(cib, &Unasked, &surroundings).host_question();
    let hosts = inquiry::hosts(cluster, question)?;
    if !hosts.answers.is_empty() {
        surroundings.other_hosts = hosts.others(&cluster.info()?.name);
    }

    // The health reports the nodes that are offline.
    let mut notices = Vec::new();
    for (node, silence) in hosts.silent.iter().filter(|(_, silence)| *silence != Silence::Absent) {
        let cause = format!("It is not known what {node} starts at boot: {silence}");
        let remedy = Remedy::repair("Run this command on that node too");
        notices.push(Problem::new(Code::HostUnchecked, cause, remedy).on(node));
    }
    Ok((surroundings, notices))
}

/// The surroundings of the CIB of the cluster that this host belongs to. A remote node has no `corosync.conf`.
pub fn on_this_host(cib: &Doc, fence_readiness: Vec<Readiness>) -> Surroundings {
    let conf = audit::read_conf(Path::new(CONF)).ok();
    Surroundings {
        host: Some(PathBuf::from("/")),
        idle_settings: ineffective_settings::without_effect_here(),
        ..audit::surroundings(cib, conf.as_ref(), fence_readiness)
    }
}
