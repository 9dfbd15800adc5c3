//! Makes a standby the primary of a database.

use cib_xml::Doc;
use common_text::{CommandLine, command};
use crm_api::Request;
use crm_procedures::claims::Claims;
use crm_procedures::guard::{Disruption, Interruption};
use crm_procedures::kinds::Stored;
use crm_procedures::kinds::drill::Switch;
use crm_procedures::observation::Observation;
use crm_procedures::step::{Action, Age, Cause, Failure, Kind, Step};
use database_replication::{Backlog, Report};
use serde::{Deserialize, Serialize};

use crate::database::{self, Database};
use crate::refusals::Refusals;

/// A supervisor bids for the promotion for a minute, and its bid cannot be withdrawn.
const BID_S: u64 = 65;
/// While an application stops, the bid is renewed well before it ends.
const RENEWAL_S: u64 = 30;
/// That limits the wait for applications to a day, the longest timeout that a service can ask for.
const RENEWALS_MAX: u32 = 2880;
/// Longer than a bid, and than a shutdown may take.
const PROMOTION_S: u64 = 150;
/// Several times the 10 s after which a consumer usually reports its position.
const CATCH_UP_S: u64 = 60;
/// How often the progress of a successor's replay is shown. Each time is a write to the CIB.
const PROGRESS_S: u64 = 10;
/// A backlog is given up on if it has not shrunk for this long. A burst of writes may let it grow for a while.
const BACKLOG_STALL_S: u64 = 60;
/// How often its progress is shown at most, which limits the wait to about two hours.
const PROGRESS_NOTES_MAX: u32 = 720;
/// A backlog counts as shrinking if its present rate would end it in this time. A lower rate may be noise.
const ENDS_WITHIN_S: u64 = 3600;
/// How long to wait for the end of a backlog that has become small. Its last part can take far longer than its size
/// suggests, but under a heavy load the replay never rests.
const REST_OF_BACKLOG_S: u64 = 10;
/// How long to wait for a new account. A primary that gives none is ailing, and its last account then has to do.
const ACCOUNT_S: u64 = 10;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Switchover {
    database: String,
    to: String,
    /// Proceed even if the standby reports that it is not ready for the primary's clients, has a backlog or lacks
    /// something that the primary has, or if a logical consumer lags.
    accepts_unready: bool,
    /// The former primary, once the promotion has been requested.
    from: Option<String>,
    /// Its timeline. Release 0.2.0 does not record it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    timeline: Option<u32>,
    /// What the logical consumers must have read before the promotion is requested.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    owed: Option<Owed>,
    /// The successor's backlog when its progress was last shown.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    shown: Option<Shown>,
    /// The log offset that the primary's account of what is at stake must cover.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    asked_at: Option<u64>,
    /// How often the bid has been renewed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    renewals: Option<u32>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Shown {
    bytes: u64,
    count: u32,
    /// The backlog had become small.
    #[serde(default)]
    is_ending: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Owed {
    offset: u64,
    consumers: usize,
}

impl Owed {
    /// `None` if the primary has no logical consumer.
    fn by(primary: &Report) -> Option<Owed> {
        let end = primary.details.subscribers_at.and(primary.position)?;
        Some(Owed { offset: end.offset, consumers: primary.details.consumers })
    }

    /// A blocked consumer is disconnected after `wal_sender_timeout`, which does not mean that it has caught up.
    fn is_delivered(self, primary: &Report) -> bool {
        primary.details.consumers >= self.consumers
            && primary.details.subscribers_at >= Some(self.offset)
    }
}

impl Switchover {
    pub fn new(database: &str, to: &str) -> Switchover {
        Switchover {
            database: database.to_owned(),
            to: to.to_owned(),
            accepts_unready: false,
            from: None,
            timeline: None,
            owed: None,
            shown: None,
            asked_at: None,
            renewals: None,
        }
    }

    pub fn accepting_unready(self, accepts_unready: bool) -> Switchover {
        Switchover { accepts_unready, ..self }
    }

    fn bid(&self) -> Request {
        database::request(&self.database, &self.to, database_replication::Request::Switchover)
    }

    fn request(&mut self, seen: &Observation<'_>, age: Age) -> Result<Step, Failure> {
        let id = &self.database;
        let to = &self.to;
        let database = &database::find(seen, id)?;
        database.ensure_not_paused()?;
        let refused = |reason: String| Cause::Refused.because(database.explain(&reason));

        let (primary, report) =
            database.primary().ok_or_else(|| refused(format!("{id} has no primary")))?;
        if primary == to {
            return Ok(Step::Done(format!("{to} is already the primary")));
        }
        if !database.reports.get(to).is_some_and(|standby| standby.can_succeed(report)) {
            return Err(refused(format!("{to} is not streaming")));
        }
        if let Some(reason) = database.barred.get(to) {
            return Err(refused(reason.clone()));
        }
        if let Some(reason) = seen.replicated.get(id).and_then(|own| own.unreachable.get(to))
            && !self.accepts_unready
        {
            let refusal = format!("{reason}; or use --force on the command line");
            return Err(Cause::Refused.because(refusal));
        }
        if let Some(reason) = &database.reports[to].unready
            && !self.accepts_unready
        {
            return Err(Cause::Refused.because(format!(
                "{to} is not ready to take over: {reason}; make it match the primary, or use --force on the \
                 command line"
            )));
        }

        let disruption = Disruption::Server {
            service: id.clone(),
            node: primary.to_owned(),
            interruption: Interruption::Switchover,
        };
        if !self.accepts_unready {
            match self.prepare(database, primary, age)? {
                Some(Step::Act(action)) => return Ok(action.disrupts(disruption).into()),
                Some(waiting) => return Ok(waiting),
                None => {}
            }
        }

        let to = &self.to;
        let wait = match report.details.consumers {
            0 => String::new(),
            1 => "; writes pause until its outside consumer has all WAL".to_owned(),
            count => format!("; writes pause until its {count} outside consumers have all WAL"),
        };
        let action =
            Action::new(format!("Switching over from {primary} to {to}{wait}")).request(self.bid());
        self.from = Some(primary.to_owned());
        self.timeline = database.record.as_ref().map(|record| record.timeline);
        Ok(action.disrupts(disruption).into())
    }

    /// A shutdown cannot be called off. So everything that it would wait for, or cut off, is awaited while writes go on.
    fn prepare(
        &mut self,
        database: &Database,
        primary: &str,
        age: Age,
    ) -> Result<Option<Step>, Failure> {
        if let Some(loss) = self.loss(database) {
            let Switchover { database: id, to, .. } = self;
            return Err(Cause::Refused.because(format!(
                "with {to} as its primary, the database {id} loses {loss}; see {}, or use --force on the command line",
                command!("systole database status {}", id)
            )));
        }
        if let Some(backlog) = database.backlog_of(&self.to) {
            return Ok(Some(self.await_replay(backlog, age)));
        }
        if let Some(step) = self.await_end_of_replay(database, age) {
            return Ok(Some(step));
        }

        let report = &database.reports[primary];
        Ok(self.await_consumers(primary, report).or_else(|| self.await_account(report, age)))
    }

    /// Describes what the switchover would destroy.
    pub(crate) fn loss(&self, database: &Database) -> Option<String> {
        database.lost_with(Some(&self.to))
    }

    fn forced(&self) -> CommandLine {
        command!("systole database switchover {} --to {} --force", self.database, self.to)
    }

    fn await_replay(&mut self, backlog: Backlog, age: Age) -> Step {
        let to = &self.to;
        let is_progress_due = self.shown.is_none_or(|shown| {
            // After a burst of writes, it may take a while to get below the size that was last shown.
            let shrinks = backlog.bytes < shown.bytes || backlog.ends_within(ENDS_WITHIN_S);
            shrinks && age.elapsed.as_secs() >= PROGRESS_S && shown.count < PROGRESS_NOTES_MAX
        });
        if is_progress_due {
            let count = self.shown.map_or(0, |shown| shown.count).saturating_add(1);
            self.shown = Some(Shown { bytes: backlog.bytes, count, is_ending: false });
            return Action::new(format!("Waiting while writes go on: {to} has {backlog}")).into();
        }

        let failure = Cause::Refused.because(format!(
            "{to} does not catch up: it has {backlog}; reduce the load, end what holds up its replay, or accept a \
             longer pause of the writes with {}",
            self.forced()
        ));
        Step::Wait { limit_s: BACKLOG_STALL_S, failure }
    }

    /// A standby that has had a backlog is slow. So whatever it still has to replay would lengthen the pause of the writes.
    fn await_end_of_replay(&mut self, database: &Database, age: Age) -> Option<Step> {
        let to = &self.to;
        let shown = self.shown.as_mut()?;
        let has_moved_on = self.owed.is_some() || self.asked_at.is_some();
        // Only a replay that is behind has a pace.
        if has_moved_on || database.reports[to].pace.is_none() {
            return None;
        }

        if !shown.is_ending {
            shown.is_ending = true;
            let note = format!("Waiting while writes go on: {to} has nearly caught up");
            return Some(Action::new(note).into());
        }
        if age.elapsed.as_secs() >= REST_OF_BACKLOG_S {
            return None;
        }
        Some(Step::wait(2 * REST_OF_BACKLOG_S, &format!("{to} did not catch up")))
    }

    fn await_consumers(&mut self, primary: &str, report: &Report) -> Option<Step> {
        let owed = self.owed.or_else(|| Owed::by(report))?;
        if owed.is_delivered(report) {
            return None;
        }
        if self.owed.replace(owed).is_none() {
            return Some(Action::new("Waiting for the logical consumers to catch up").into());
        }

        let failure = Cause::Refused.because(format!(
            "a logical consumer of {} has not caught up in {CATCH_UP_S} s, and would miss changes; find it in \
             pg_replication_slots on {primary}, or use {}",
            self.database,
            self.forced()
        ));
        Some(Step::Wait { limit_s: CATCH_UP_S, failure })
    }

    /// Waits until the account covers all that had been written when the switchover was otherwise ready.
    fn await_account(&mut self, report: &Report, age: Age) -> Option<Step> {
        let as_of = report.details.stakes.as_of;
        let asked_at = self.asked_at.unwrap_or(report.position?.offset);
        if as_of >= Some(asked_at) {
            return None;
        }
        if self.asked_at.replace(asked_at).is_none() {
            return Some(Action::new("Asking the primary what a switchover would lose").into());
        }

        if age.elapsed.as_secs() >= ACCOUNT_S {
            return None;
        }
        Some(Step::wait(2 * ACCOUNT_S, "the primary gave no account"))
    }
}

impl Switch for Switchover {
    fn to(service: &str, node: &str) -> Switchover {
        Switchover::new(service, node)
    }
}

impl Stored for Switchover {
    const TAG: &'static str = "switchover";
}

impl Kind for Switchover {
    fn name(&self) -> &'static str {
        "switchover"
    }

    fn title(&self) -> String {
        format!("switchover of {} to {}", self.database, self.to)
    }

    fn claims(&self) -> Claims {
        Claims::on_resources([&self.database])
    }

    fn rights(&self, _: &Doc) -> Result<Vec<Request>, Failure> {
        Ok(vec![self.bid()])
    }

    fn is_new(&self) -> bool {
        self.from.is_none()
            && self.owed.is_none()
            && self.shown.is_none()
            && self.asked_at.is_none()
    }

    fn step(&mut self, seen: &Observation<'_>, age: Age) -> Result<Step, Failure> {
        let Switchover { database: id, to, from: Some(from), .. } = &*self else {
            return self.request(seen, age);
        };
        let database = &database::find(seen, id)?;
        if database.commits_on(to) && !seen.busy.contains(id) {
            return Ok(Step::Done(format!("{to} is the primary")));
        }

        // A failover has made the request obsolete. It may have chosen the former primary again.
        if let (Some((primary, _)), Some(record)) = (database.primary(), &database.record) {
            let has_new_term = self.timeline.is_some_and(|timeline| timeline < record.timeline);
            if primary != to && (primary != from || has_new_term) {
                return Err(
                    Cause::Failed.because(format!("{primary} was promoted in place of {to}"))
                );
            }
        }

        if seen.is_at_rest(id) {
            if !database.reports.contains_key(to) {
                return Ok(Step::stalled(format!("{id} no longer runs on {to}")));
            }
            if age.suggests_lost_request() && database.commits_on(from) {
                return self.request(seen, age);
            }
        }

        // The demotion waits for the applications that use the database.
        let renewals = self.renewals.unwrap_or(0);
        if age.elapsed.as_secs() >= RENEWAL_S
            && renewals < RENEWALS_MAX
            && !seen.is_at_rest(id)
            && database.commits_on(from)
            && let Some(application) = seen.stopping()
        {
            let note = format!("Waiting while writes go on: {application} is still stopping");
            self.renewals = Some(renewals + 1);
            return Ok(Action::new(note).request(self.bid()).into());
        }

        let reason = format!(
            "{to} was not promoted within {PROMOTION_S} s (a constraint may forbid it: see {})",
            command!("systole explain {}", id)
        );
        Ok(Step::Wait {
            limit_s: PROMOTION_S,
            failure: Cause::Timeout.because(database.explain(&reason)),
        })
    }

    /// The supervisors elect a primary by themselves, so this only waits to see which one.
    fn undo(
        &mut self,
        seen: &Observation<'_>,
        age: Age,
        failure: &Failure,
    ) -> Result<Step, Failure> {
        let database = &database::find(seen, &self.database)?;
        let may_bid = self.from.is_some()
            && failure.cause == Cause::Cancelled
            && age.elapsed.as_secs() < BID_S;
        match database.primary() {
            Some((primary, _))
                if seen.is_at_rest(&self.database) && (primary == self.to || !may_bid) =>
            {
                Ok(Step::Done(format!("{primary} is the primary")))
            }
            _ => Ok(Step::wait(BID_S, "no primary was established")),
        }
    }

    fn is_applied(&self) -> bool {
        self.from.is_some()
    }
}
