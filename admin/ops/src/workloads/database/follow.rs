//! A database that follows a primary outside the cluster: how it becomes one, and its promotion.

use std::time::{Duration, Instant};

use common_text::command;
use crm_api::secret::{MARK, Secret};
use crm_procedures::edit::set_in_resource;
use crm_procedures::kinds::Work;
use database_replication::{Position, Report, State};
use database_workload::follow::{Follow, stop_following};

use super::create::keep_secret;
use super::{POLL, ProgressFn, Promotion, Snapshot, find, parameters, unsafe_refusal};
use crate::writing::disruption::DisruptionPolicy;
use crate::writing::procedure::{self, Follower};
use crate::{Cluster, ErrorKind};

/// How long a promotion waits for missing evidence after the last progress. The instances look for the outside primary
/// every second, and try each other's WAL every six.
const EVIDENCE_TIME: Duration = Duration::from_secs(8);
/// The same while WAL keeps arriving.
const EVIDENCE_TIME_MAX: Duration = Duration::from_secs(120);

/// The outside primary that a database is to follow.
#[derive(Clone, Debug, Default)]
pub struct Source {
    /// Keywords of libpq.
    pub conninfo: String,
    /// Its password, unless the database has one already.
    pub password: Option<Secret>,
    /// Proceed even if it may lack commits of this database.
    pub accepts_loss: bool,
}

/// Shuts down the primary, and has all instances follow `source`. Returns a description of the result.
///
/// # Errors
/// If commits may be lost, or the primary does not shut down cleanly. It is promoted again then.
pub fn follow(
    cluster: &mut Cluster,
    id: &str,
    source: &Source,
    policy: DisruptionPolicy,
    on_progress: ProgressFn<'_>,
) -> anyhow::Result<String> {
    let snapshot = Snapshot::read(cluster, id)?;
    if source.conninfo.trim().is_empty() {
        return Err(
            ErrorKind::Usage.error("name the other site as 'host=HOST port=PORT user=USER'")
        );
    }
    parameters::check(id, "follow", &source.conninfo)?;
    if snapshot.database.follows_outside {
        return Err(unsafe_refusal(format!(
            "{id} is a follower already: change its source with {}, or its password with {}",
            command!("systole database set {} follow=...", id),
            command!("systole secret set {} follow_password", id)
        )));
    }

    if let Some(password) = &source.password {
        snapshot.ensure_unclaimed()?;
        store_password(cluster, &snapshot, password)?;
    }
    let work = Work::new(Follow::new(id, &source.conninfo, source.accepts_loss));
    Ok(procedure::run(cluster, work, policy, Follower::to_the_end(on_progress))?.summary)
}

fn store_password(
    cluster: &mut Cluster,
    snapshot: &Snapshot,
    password: &Secret,
) -> anyhow::Result<()> {
    const NAME: &str = "follow_password";
    let id = &snapshot.id;
    if !keep_secret(cluster, id, NAME, Some(password.clone()))? {
        return Err(unsafe_refusal(format!(
            "only root may change the secrets of {id}: have root run {}",
            command!("systole secret set {} {}", id, NAME)
        )));
    }
    cluster.write(set_in_resource(find(&snapshot.cib, id)?, "instance_attributes", NAME, MARK))
}

/// Chooses the node whose data is adopted: `node`, or the most advanced one that may lead. It must have reached
/// `position`. WAL that is still on its way is waited for.
pub(super) fn plan_promotion(
    cluster: &mut Cluster,
    id: &str,
    node: Option<&str>,
    position: Option<Position>,
) -> anyhow::Result<Promotion> {
    let began = Instant::now();
    let mut advanced_at = began;
    let mut reached = None;
    loop {
        let snapshot = Snapshot::read(cluster, id)?;
        let (chosen, report) = choose(&snapshot, node)?;
        let Some(doubt) = doubt(&snapshot, chosen, report, position) else {
            return Ok(Promotion { node: chosen.clone(), loss: None });
        };

        // A running primary makes progress for ever.
        if report.position > reached && doubt != Doubt::StillStreaming {
            reached = report.position;
            advanced_at = Instant::now();
        }
        if advanced_at.elapsed() >= doubt.grace() || began.elapsed() >= EVIDENCE_TIME_MAX {
            let loss = doubt.describe(id, report.position.unwrap_or_default());
            return Ok(Promotion { node: chosen.clone(), loss: Some(loss) });
        }
        std::thread::sleep(POLL);
    }
}

fn choose<'a>(
    snapshot: &'a Snapshot,
    node: Option<&str>,
) -> anyhow::Result<(&'a String, &'a Report)> {
    snapshot.ensure_not_paused()?;
    snapshot.ensure_unclaimed()?;
    if let Some(node) = node {
        snapshot.report(node)?;
    }

    let members = &snapshot.database.members;
    let is_eligible = |(name, report): &(&String, &Report)| {
        node.is_none_or(|node| node == *name)
            && members.may_lead(name)
            && matches!(report.state, State::Streaming | State::Detached)
    };
    let eligible = snapshot.database.reports.iter().filter(is_eligible);
    let best = eligible.min_by_key(|(_, report)| std::cmp::Reverse(report.position));
    best.ok_or_else(|| {
        unsafe_refusal(format!(
            "there is no running replica that may be promoted on {}; see {}",
            node.unwrap_or("any node"),
            command!("systole database status {}", snapshot.id)
        ))
    })
}

/// Why a node may lack commits of the outside primary.
#[derive(Debug, PartialEq, Eq)]
enum Doubt {
    /// This node has more WAL.
    BehindMember(String),
    /// It has not reached the position that the operator has named.
    BehindPosition(Position),
    StillStreaming,
    NoShutdown,
    /// The outside primary has been started again.
    Restarted,
    /// Nothing answers in its place, so it may be running behind a broken network.
    Silent,
    /// The WAL ends with this site's own shutdown, which is also the other site's evidence for a promotion.
    OwnShutdown,
}

/// A broken stream proves nothing: the outside primary may have gone on without this site.
fn doubt(
    snapshot: &Snapshot,
    node: &str,
    report: &Report,
    wanted: Option<Position>,
) -> Option<Doubt> {
    let database = &snapshot.database;
    let details = &report.details;
    let is_streaming = |(node, other): (&String, &Report)| {
        other.state == State::Streaming && database.serves_on(node)
    };
    if !details.ends_in_shutdown && database.reports.iter().any(is_streaming) {
        return Some(Doubt::StillStreaming);
    }

    let is_ahead =
        |(other, theirs): &(&String, &Report)| *other != node && theirs.position > report.position;
    if let Some((other, _)) = database.reports.iter().find(is_ahead) {
        return Some(Doubt::BehindMember(other.clone()));
    }
    if let Some(wanted) = wanted
        && report.position < Some(wanted)
    {
        return Some(Doubt::BehindPosition(wanted));
    }

    let is_own_wal = report.position.map(|end| end.timeline) <= details.resigned_timeline;
    match details.is_outside_running {
        _ if !details.ends_in_shutdown => Some(Doubt::NoShutdown),
        Some(true) => Some(Doubt::Restarted),
        _ if is_own_wal => Some(Doubt::OwnShutdown),
        Some(false) => None,
        // The operator vouches that the other site has stayed where it was shut down.
        None if wanted.is_some() && wanted == report.position => None,
        None => Some(Doubt::Silent),
    }
}

impl Doubt {
    /// How long it may last without progress. An operator who has lost the other site should not wait for nothing.
    fn grace(&self) -> Duration {
        match self {
            Doubt::StillStreaming | Doubt::NoShutdown | Doubt::Restarted | Doubt::OwnShutdown => {
                EVIDENCE_TIME / 4
            }
            Doubt::BehindMember(_) | Doubt::BehindPosition(_) | Doubt::Silent => EVIDENCE_TIME,
        }
    }

    fn describe(&self, id: &str, reached: Position) -> String {
        let missing = format!("Commits after WAL position {reached} may be missing from {id}");
        match self {
            Doubt::StillStreaming => format!(
                "{id} is still streaming, so the outside primary is running. Its later commits will be missing \
                 from {id}, and both will accept writes. Shut it down first to lose nothing."
            ),
            Doubt::BehindMember(node) => {
                format!("{missing}: {node} has more WAL, which could not be fetched.")
            }
            Doubt::BehindPosition(wanted) => format!("{missing}, which has not reached {wanted}."),
            Doubt::NoShutdown => format!(
                "{missing}: its WAL does not end with a shutdown of the outside primary. If that is still running, \
                 both will accept writes. To lose nothing, repair the stream, and then shut it down."
            ),
            Doubt::Restarted => format!(
                "{missing}: the outside primary answers, so it has started again, and both will accept writes. To \
                 lose nothing, repair the stream, and then shut it down."
            ),
            Doubt::OwnShutdown => format!(
                "This calls off a swap: the WAL of {id} ends with its own shutdown, at {reached}. The other site can \
                 be promoted there at any moment, and both would then accept writes. Make sure that nobody promotes it."
            ),
            Doubt::Silent => format!(
                "{missing}: the outside primary was shut down there, but does not answer, so it may have started \
                 again. If 'systole database follow' has printed that position at the other site, or you have made \
                 sure that the server has stayed down, name the position with --position instead."
            ),
        }
    }
}

/// Has the members adopt the data of the chosen node, and allows a promotion.
pub(super) fn end(
    cluster: &mut Cluster,
    snapshot: &Snapshot,
    promotion: &Promotion,
) -> anyhow::Result<()> {
    let parameters = [("initial_primary", promotion.node.as_str()), ("adopt", "true")];
    let operation = stop_following(&snapshot.cib, &snapshot.id, &parameters);
    cluster.write(operation.map_err(procedure::error)?)
}
