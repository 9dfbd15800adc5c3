//! `resource reload`: has the cluster test and copy a service's files, reload it, and ask its check.

use std::collections::BTreeSet;

use anyhow::{anyhow, bail};
use cib_model::Role;
use common_text::command;
use common_text::format::listed;
use crm_api::reload::{Failure, FailureKind, Order, Report};
use crm_api::{Request, Response};
use crm_health::servers::{self, Server};

use crate::configure::resource::{find, set_target_role};
use crate::state::status::view_of;
use crate::{Cluster, ErrorKind};

/// The changed files that are named; the others are counted.
const FILES_MAX: usize = 5;

/// What has come of the reload of one service.
#[derive(Debug)]
pub struct Reloaded {
    pub id: String,
    pub report: Report,
    has_named_files: bool,
    /// The nodes that may run it, but are not members.
    absent: Vec<String>,
    may_restart: bool,
}

/// The services that a reload of this resource means: itself, or those in it.
///
/// # Errors
/// If there is none, or if the cluster does not manage one of them.
pub fn services_of(
    cluster: &mut Cluster,
    id: &str,
    from: Option<&str>,
) -> anyhow::Result<Vec<Server>> {
    let cib = cluster.cib()?;
    let inside = find(&cib, id)?.descendants().filter(|element| element.name() == "primitive");
    let mut ids = BTreeSet::from_iter(inside.filter_map(|element| element.attr("id")));
    ids.insert(id);

    let all = servers::all(&cib, &view_of(cib.clone()), None);
    let own = Vec::from_iter(all.into_iter().filter(|server| ids.contains(server.id.as_str())));
    if own.is_empty() {
        let restart = command!("systole resource restart {}", id);
        return Err(ErrorKind::Usage
            .error(format!("{id} is no service that can be reloaded; see {restart}")));
    }
    if let Some(server) = own.iter().find(|server| !server.is_managed) {
        let reason =
            format!("the cluster does not manage {} at present; reload it by hand", server.id);
        return Err(ErrorKind::Refused.error(reason));
    }
    if from.is_some() && !own.iter().any(Server::has_named_files) {
        return Err(
            ErrorKind::Usage.error(format!("--from has no effect, because {id} names no files"))
        );
    }
    Ok(own)
}

/// Reloads one service. A hold forbids the restart of a unit that cannot reload, unless `is_forced`.
///
/// # Errors
/// If the order is not accepted. A failed reload is told by [`Reloaded::error`].
pub fn reload(
    cluster: &mut Cluster,
    server: &Server,
    from: Option<&str>,
    is_forced: bool,
) -> anyhow::Result<Reloaded> {
    if !cluster.supports(crm_api::EVIDENCE_SINCE)? {
        return Err(
            ErrorKind::Incompatible.error("the daemon is of an earlier release; restart it first")
        );
    }

    let (id, has_named_files) = (&server.id, server.has_named_files());
    let stop = set_target_role(&cluster.cib()?, id, Some(Role::Stopped))?;
    let may_restart =
        is_forced || cluster.check_change(&stop)?.is_none_or(|verdict| !verdict.has_objections);

    let nodes = cluster.info()?.nodes.into_iter();
    let absent = nodes.filter(|(_, name, is_member)| !is_member && server.nodes.contains(name));
    let absent = Vec::from_iter(absent.map(|(_, name, _)| name));

    let order = Order { resource: id.to_owned(), from: from.map(str::to_owned), may_restart };
    match cluster.ask(Request::ReloadService(order))? {
        Response::ServiceReloaded(report) => Ok(Reloaded {
            id: id.to_owned(),
            report: *report,
            has_named_files,
            absent,
            may_restart,
        }),
        other => bail!("unexpected response from the daemon: {other:?}"),
    }
}

impl Reloaded {
    /// What was done, in sentences.
    pub fn lines(&self) -> Vec<String> {
        let Report { source, test, copied_to, saved, failures, is_reverted, .. } = &self.report;

        let mut found = Vec::new();
        if let Some((node, files)) = source.as_ref().filter(|(_, files)| !files.is_empty()) {
            let mut names = Vec::from_iter(
                files.iter().take(FILES_MAX).map(|path| common_text::single_line(path).to_string()),
            );
            names.extend(
                (files.len() > FILES_MAX).then(|| format!("{} more", files.len() - FILES_MAX)),
            );
            let verb = if files.len() == 1 { "has" } else { "have" };
            found.push(format!("{} {verb} changed on {node}.", listed(&names)));
        }
        if found.is_empty() && self.has_named_files && failures.is_empty() {
            found.push("Its files are as the last reload has left them.".to_owned());
        }
        if let Some((test, nodes)) = test {
            found.push(format!("The configuration passes '{test}' on {}.", listed(nodes)));
        }

        let mut done = Vec::new();
        if !copied_to.is_empty() {
            done.push(format!("Copied to {}.", listed(copied_to)));
        }
        if *is_reverted {
            done.push("The former files are back.".to_owned());
        }
        if failures.is_empty() || *is_reverted || !copied_to.is_empty() {
            done.extend(self.reloads());
        }

        let mut lines = vec![found.join(" "), done.join(" ")];
        lines.retain(|line| !line.is_empty());
        if source.is_some() && failures.is_empty() {
            lines.extend(
                self.absent
                    .iter()
                    .map(|node| format!("{node} is offline, and gets the files when it returns.")),
            );
        }
        for (node, directory) in saved {
            lines.push(format!("The replaced files of {node} are saved there in {directory}."));
        }
        lines
    }

    fn reloads(&self) -> Option<String> {
        let reloads = &self.report.reloads;
        let nodes = listed(&Vec::from_iter(reloads.iter().map(|one| one.node.clone())));
        let what = match reloads.first()?.is_restart {
            true => format!("{} cannot reload, so it was restarted on {nodes}", self.id),
            false => format!("Reloaded on {nodes}"),
        };
        Some(match reloads.iter().all(|one| one.is_served) {
            true => format!("{what}, and clients are served."),
            false => format!("{what}. No check shows whether clients are served."),
        })
    }

    /// Why the reload has failed, with the remedy.
    pub fn error(&self) -> Option<anyhow::Error> {
        let ((node, first), later) = self.report.failures.split_first()?;

        let mut lines = vec![format!("{} was not reloaded{}", self.id, describe(node, first))];
        lines.extend(later.iter().map(|(node, one)| format!("also{}", describe(node, one))));
        lines.extend(self.remedy(first.kind));

        let text = lines.join("\n");
        Some(match first.kind {
            FailureKind::Conflict | FailureKind::CannotReload => ErrorKind::Refused.error(text),
            FailureKind::Rejected | FailureKind::Other => anyhow!(text),
        })
    }

    fn remedy(&self, kind: FailureKind) -> Option<String> {
        let id = &self.id;
        match kind {
            FailureKind::Conflict => Some(format!(
                "nothing was overwritten; name the node whose files are right, as in {}",
                command!("systole resource reload {} --from NODE", id)
            )),
            FailureKind::CannotReload if !self.may_restart => {
                Some("a restart is not allowed now; use --force to restart it anyway".to_owned())
            }
            FailureKind::CannotReload => {
                Some(format!("see {}", command!("systole resource restart {}", id)))
            }
            FailureKind::Rejected | FailureKind::Other => None,
        }
    }
}

fn describe(node: &str, failure: &Failure) -> String {
    let place = if node.is_empty() { String::new() } else { format!(" on {node},") };
    let detail = failure.detail.as_ref().map(|text| format!(": {text}")).unwrap_or_default();
    format!(":{place} {}{detail}", failure.reason)
}
