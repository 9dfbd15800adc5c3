//! Node outages: when they began, the remaining grace period, and why the cluster stopped waiting.

pub mod schema;

use anyhow::bail;
use cib_model::RecordedNode;
use cib_xml::Doc;
use crm_api::faults::LEFT_FOR_DISK;
use crm_api::{Info, Request, Response};
use crm_history::Absence;
use serde::{Deserialize, Serialize};

use crate::{Cluster, time};

/// The known timeline of a node outage.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Outage {
    #[serde(flatten)]
    pub timeline: Absence,
    /// Remaining grace period.
    #[serde(skip_serializing_if = "Option::is_none")]
    left_ms: Option<u64>,
    /// The fault of its state disk for which a node that is still absent has left.
    #[serde(skip)]
    pub disk_fault: Option<String>,
}

/// Recent outages, oldest first; empty if the user lacks permission.
///
/// # Errors
/// As [`Cluster::ask`].
pub fn latest(cluster: &mut Cluster, info: &Info) -> anyhow::Result<Vec<Outage>> {
    match cluster.request_if_allowed(Request::Absences)? {
        Some(Response::Absences(timelines)) => {
            Ok(timelines.into_iter().map(|timeline| Outage::new(timeline, info)).collect())
        }
        None => Ok(Vec::new()),
        Some(_) => bail!("unexpected response from the daemon"),
    }
}

/// The nodes that are currently absent.
///
/// # Errors
/// As [`Cluster::ask`].
pub fn present(cluster: &mut Cluster, info: &Info) -> anyhow::Result<Vec<Outage>> {
    let mut all = latest(cluster, info)?;
    all.retain(|away| away.timeline.back_ms.is_none());
    // A removed node never returns. Vote-only nodes are listed only in the membership.
    let is_listed =
        |away: &Outage| info.nodes.iter().any(|(_, name, _)| *name == away.timeline.node);
    if !all.iter().all(is_listed) {
        let voters = cluster.membership()?.votes_only;
        all.retain(|away| {
            is_listed(away) || voters.iter().any(|(_, name)| *name == away.timeline.node)
        });
    }
    Ok(all)
}

/// Adds the causes that the members report for nodes that have left because of their disks.
pub fn with_disk_faults(mut outages: Vec<Outage>, cib: &Doc) -> Vec<Outage> {
    for away in outages.iter_mut().filter(|away| away.timeline.back_ms.is_none()) {
        let attribute = format!("{LEFT_FOR_DISK}{}", away.timeline.node);
        let mut values = RecordedNode::all(cib.root()).flat_map(RecordedNode::transient_values);
        away.disk_fault =
            values.find(|(name, _)| *name == attribute).map(|(_, cause)| cause.to_owned());
    }
    outages
}

impl Outage {
    fn new(timeline: Absence, info: &Info) -> Outage {
        let awaited = info.awaited.iter().find(|(node, _)| *node == timeline.node);
        let left_ms = awaited.filter(|_| timeline.back_ms.is_none()).map(|(_, left_ms)| *left_ms);
        Outage { timeline, left_ms, disk_fault: None }
    }

    /// The remaining grace period, as a clause.
    pub fn grace_period_note(&self) -> Option<String> {
        let left_ms = self.left_ms?;
        Some(format!("grace period ends in {}.{} s", left_ms / 1000, left_ms % 1000 / 100))
    }

    /// Describes when the outage began and the events since.
    pub fn since(&self) -> String {
        let mut parts = vec![format!("since {}", time(self.timeline.since_ms))];
        if let Some(cause) = &self.disk_fault {
            parts.push(format!("it left because {cause}"));
        } else if self.timeline.announced {
            parts.push("it was shut down".to_owned());
        }
        parts.extend(self.timeline.events());
        parts.extend(self.grace_period_note());
        parts.join("; ")
    }
}

#[cfg(test)]
mod tests {
    use crm_history::{DeclaredLost, Reason};

    use super::*;

    #[test]
    fn outage_reports_remaining_time_and_deciding_event() {
        let info = Info { awaited: vec![("n2".to_owned(), 2150)], ..Info::default() };
        let timeline = |node: &str| Absence {
            node: node.to_owned(),
            since_ms: 86_400_000,
            ..Absence::default()
        };
        let away = Outage::new(timeline("n2"), &info);
        let since = format!("since {}", time(86_400_000));
        assert_eq!(away.since(), format!("{since}; grace period ends in 2.1 s"));
        assert_eq!(serde_json::to_value(&away).unwrap()["left_ms"], 2150);

        let reason = Reason::TimeOver;
        let given_up = Some(DeclaredLost { at_ms: 86_403_650, by: "n1".to_owned(), reason });
        let away = Outage::new(Absence { given_up, ..timeline("n3") }, &info);
        let told = "n1 declared it lost after 3.6 s, because it did not return in time";
        assert_eq!(away.since(), format!("{since}; {told}"));
        let json = serde_json::to_value(&away).unwrap();
        let described: schema::Absence = serde_json::from_value(json.clone()).unwrap();
        assert_eq!(serde_json::to_value(described).unwrap(), json);
        assert_eq!(
            (&json["node"], &json["given_up"]["reason"]),
            (&"n3".into(), &"time-over".into())
        );
    }
}
