//! Summarizes a database for the core, which knows nothing of logs, timelines or voters.

use common_text::command;
use crm_service::{
    Code, Command, Freshness, Member, Mode, Problem, Remedy, Sacrifice, Service, Writes,
};

use crate::database::{Database, LAG_MAX_BYTES};
use crate::{Backlog, Commits, Durability, Record, Report, State, election};

impl Database {
    /// `now_s` is the wall clock, by which reports become stale.
    pub fn summarize(&self, now_s: i64) -> Service {
        let mut service = Service {
            id: self.id.clone(),
            noun: "database",
            parts: vec![crate::names::address(&self.id), format!("{}-read-address", self.id)],
            see_also: Remedy::see(command!("systole database status {}", self.id)),
            mode: self.mode(),
            instances: self.instances,
            needed: self.servers_needed(),
            leader: self.record.as_ref().map(|record| record.primary.clone()),
            lost_with_primary: self.lost_with(None),
            risks: self.risks(),
            lack_of_copies: self.missing_data(),
            ..Service::default()
        };

        for node in self.members.named().chain(self.reports.keys()) {
            service.members.insert(node.clone(), self.member(node, now_s));
        }
        self.mark_standbys(&mut service);
        service.problems = self.problems(&service);
        service
    }

    /// While an instance is absent, the problem of its node has the better remedy.
    fn missing_data(&self) -> Option<Problem> {
        if !self.awaits_data() || self.reports.len() < self.instances {
            return None;
        }

        if let Some(problem) = self.data_left_behind() {
            return Some(problem);
        }

        let id = &self.id;
        let restore = ["database", "restore", id, "--command", "COMMAND"];
        let remedy = Remedy::after_repair(
            "Choose a command that restores a backup into $PGDATA, and run",
            Command::of_workload(&restore, None),
        )
        .then(
            ". To begin with an empty database instead, run",
            Command::of_workload(&["database", "initialize", id], Some(Sacrifice::Data)),
        );
        let cause = format!("No node has the data of the database {id}");
        Some(Problem::new(Code::DataMissing, cause, remedy).of(id))
    }

    fn mode(&self) -> Mode {
        if self.follows_outside {
            Mode::Following
        } else if self.is_paused {
            Mode::Paused
        } else {
            Mode::Managed
        }
    }

    /// A strict primary never lowers its recorded number of copies because a standby is missing.
    fn servers_needed(&self) -> usize {
        match (self.durability, &self.record) {
            (Durability::Strict, Some(record)) => 1 + record.quorum.copies as usize,
            _ => 1,
        }
    }

    fn member(&self, node: &str, now_s: i64) -> Member {
        let configured = Member {
            barred: self.members.bar(node),
            never_votes: !self.members.may_vote(node),
            ..Member::default()
        };
        let Some(report) = self.reports.get(node) else { return configured };

        let is_standby = matches!(report.state, State::Streaming | State::Detached);
        let is_primary = self.primary().is_some_and(|(primary, _)| primary == node);
        let writes = self.writes_on(node, report);
        let backlog = self.backlog_of(node);
        Member {
            report: if report.is_stale(now_s) { Freshness::Stale } else { Freshness::Current },
            serves: self.serves_on(node),
            is_readable: is_standby && report.position.is_some(),
            unready: report.unready.clone(),
            refuses_connections: report.details.refuses_connections,
            lag_bytes: self.lag_of(node),
            backlog: backlog.map(Backlog::roughly),
            replay_s: backlog.and_then(Backlog::replay_s),
            would_lose: if is_standby || is_primary { self.lost_by_promotion(node) } else { None },
            is_primary,
            writes,
            alarms: alarms(report, writes),
            certificate: report.details.certificate.clone(),
            ..configured
        }
    }

    fn writes_on(&self, node: &str, report: &Report) -> Writes {
        if report.state != State::Primary {
            Writes::NotPrimary
        } else if report.details.is_storage_stalled {
            Writes::Stalled
        } else if report.details.refuses_connections {
            Writes::Refused
        } else if !self.commits_on(node) {
            Writes::Waiting
        } else if report.commits == Commits::Slow {
            Writes::Slow
        } else {
            Writes::Committed
        }
    }

    /// Finds the standbys that have all commits, and those that have caught up.
    fn mark_standbys(&self, service: &mut Service) {
        let Some(record) = &self.record else { return };
        if election::outlook(record, &self.reports).is_err() {
            return;
        }

        let is_candidate = |report: &Report| report.is_candidate && report.state != State::Primary;
        let lacks_candidate =
            !self.reports.values().any(is_candidate) && service.promotable_instances() > 1;

        for (node, member) in &mut service.members {
            let Some(report) = self.reports.get(node) else { continue };
            member.has_all_commits = is_candidate(report);

            let Some((_, primary)) = self.primary() else { continue };
            let is_synchronous = record.quorum.copies > 0 && record.quorum.voters.contains(node);
            let counts = is_synchronous
                || primary.spares.contains(node)
                || self.durability == Durability::Async;
            let is_close = primary.lag.get(node).is_none_or(|lag| *lag < LAG_MAX_BYTES)
                && !primary.lagging.contains(node);
            member.has_caught_up =
                report.state == State::Streaming && counts && is_close && !lacks_candidate;
        }
    }

    fn problems(&self, service: &Service) -> Vec<Problem> {
        let id = &self.id;
        let mut found = Vec::new();
        if service.primary().is_none() && !self.follows_outside {
            return found;
        }

        if let (Some(record), Some(primary)) = (&self.record, service.primary()) {
            if service.has(primary, |member| member.writes == Writes::Waiting) {
                found.push(self.waiting_commits(record, service));
            } else if service.has(primary, |member| member.writes == Writes::Slow) {
                found.push(self.slow_commits(primary));
            }

            let is_alone = self.instances < 2 && record.quorum.copies == 0;
            if is_alone && self.durability == Durability::Strict {
                found.push(self.commits_on_one_disk());
            }
        }

        for (node, standby) in &self.reports {
            let is_intended = self.is_delayed(node) && !standby.details.is_replay_paused;
            if !is_intended && let Some(lag) = self.lag_of(node) {
                found.extend(lagging(id, node, standby, lag));
            }
        }
        found.extend(self.unreplicated_commits());
        found
    }

    fn waiting_commits(&self, record: &Record, service: &Service) -> Problem {
        let id = &self.id;
        let awaited = self.awaited_copies().unwrap_or(0);
        let connected = self.connected_voters().count();
        let reason = if connected >= awaited as usize {
            "no standby has acknowledged them for seconds".to_owned()
        } else if awaited > record.quorum.copies {
            "a standby is gone, and the primary may go on without it only once that node is back or fenced"
                .to_owned()
        } else {
            format!("{connected} of the {awaited} required standbys are connected and keep up")
        };

        let cause = format!("Commits of {id} are waiting: {reason}");
        let mut problem = Problem::new(Code::WritesBlocked, cause, service.see_also.clone()).of(id);
        if self.durability == Durability::Strict {
            let words = ["database", "set", id, "durability=degrade"];
            problem.set_remedy(service.see_also.clone().then(
                ", and repair a standby. To commit on fewer disks instead, run",
                Command::of_workload(&words, Some(Sacrifice::Safety)),
            ));
        }
        problem
    }

    /// With more instances, the missing standbys are reported.
    fn commits_on_one_disk(&self) -> Problem {
        let id = &self.id;
        let cause = format!(
            "Commits of {id} are on one disk in spite of durability=strict: it has one node"
        );
        let words = ["database", "set", id, "durability=degrade"];
        let remedy = Remedy::repair("Add a node, and back up the database until then").then(
            ". To accept one copy instead, run",
            Command::of_workload(&words, Some(Sacrifice::Safety)),
        );
        Problem::new(Code::NoSuccessor, cause, remedy).of(id)
    }

    /// A commit needs only the fastest standbys. If there are more, what they share is the primary's own link.
    fn slow_commits(&self, primary: &str) -> Problem {
        let id = &self.id;
        let standbys = self.reports.keys().filter(|node| *node != primary);
        let voting = standbys.filter(|node| self.members.may_vote(node)).count();

        let remedy = if voting > 1 {
            let lead = format!("Check the network link of {primary}. To move the primary, run");
            Remedy::run(&lead, Command::of_workload(&["database", "switchover", id], None))
        } else {
            Remedy::repair(format!(
                "Check the network between {primary} and its standby, and that standby's disk"
            ))
        };
        let cause = format!(
            "Commits of {id} are slow: they keep waiting half a second or more for the standbys of {primary}"
        );
        Problem::new(Code::CommitsSlow, cause, remedy).of(id).on(primary)
    }
}

fn alarms(report: &Report, writes: Writes) -> Vec<Code> {
    let mut codes = Vec::new();
    match writes {
        Writes::Refused => codes.push(Code::PrimaryRefusesConnections),
        Writes::Stalled => codes.push(Code::WritesBlocked),
        Writes::NotPrimary
        | Writes::Waiting
        | Writes::Slow
        | Writes::Committed
        | Writes::Unknown => {}
    }
    if report.details.is_archive_failing {
        codes.push(Code::ArchiveFailing);
    }
    if report.details.has_kept_commits {
        codes.push(Code::DataLoss);
    }
    codes
}

fn lagging(id: &str, node: &str, standby: &Report, lag: u64) -> Option<Problem> {
    let behind =
        format!("{id} on {node} is {:.1} MiB behind the primary", lag as f64 / f64::from(1 << 20));
    let problem = if standby.details.is_replay_paused {
        let cause = format!("{behind}: its replay is paused");
        Problem::new(
            Code::StandbyLagging,
            cause,
            Remedy::repair("Run 'select pg_wal_replay_resume()' there"),
        )
    } else if lag >= LAG_MAX_BYTES {
        let remedy =
            Remedy::repair("Check its disk and network, and end queries that hold up its replay");
        Problem::new(Code::StandbyLagging, behind, remedy)
    } else {
        return None;
    };
    Some(problem.of(id).on(node))
}
