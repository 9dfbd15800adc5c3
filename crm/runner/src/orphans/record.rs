//! The record of a running action, and which processes belong to it.

use common_fs::processes::Process;
use serde::{Deserialize, Serialize};

/// The first line of a record file, written before the agent is started.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Action {
    /// Identifies the boot of the host.
    pub(super) host: String,
    /// The value of the marker variable in the agent's environment.
    pub(super) marker: String,
    /// The resource whose operations have to wait for the action's processes.
    pub(super) resource: Option<String>,
    /// The start time of the daemon: no process of the action is older.
    pub(super) since: u64,
}

/// The second line: the agent, which leads a process group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Leader {
    pub(super) id: i32,
    pub(super) session: i32,
    pub(super) started: u64,
}

#[derive(Clone, Debug)]
pub(super) struct Record {
    pub(super) action: Action,
    /// `None` if the daemon died just as it started the agent.
    pub(super) leader: Option<Leader>,
}

impl Record {
    /// `None` if the first line is incomplete.
    pub(super) fn parse(text: &str) -> Option<Record> {
        let mut lines = text.lines();
        let action = serde_json::from_str(lines.next()?).ok()?;
        let leader = lines.next().and_then(|line| serde_json::from_str(line).ok());
        Some(Record { action, leader })
    }

    /// The live processes of the action: the agent's process group, processes with its marker (which
    /// `timeout`, `su` or `setsid` may have moved to another group), and the descendants of both. The process
    /// `own` and its descendants are never included.
    pub(super) fn processes(
        &self,
        table: &[Process],
        own: i32,
        marker: impl Fn(&Process) -> Option<String>,
    ) -> Vec<Process> {
        // A process id is reused only after the last member of its group has exited.
        let is_reused = |leader: &Leader| {
            table.iter().any(|p| p.pid == leader.id && p.started != leader.started)
        };
        let leader = self.leader.filter(|leader| !is_reused(leader));
        // The session id distinguishes a later group with the same id whose leader has also exited.
        let in_group = |p: &Process| {
            leader.is_some_and(|leader| {
                (p.group, p.session) == (leader.id, leader.session) && p.started >= leader.started
            })
        };
        let since = self.leader.map_or(self.action.since, |leader| leader.started);
        let is_marked =
            |p: &Process| p.started >= since && marker(p).as_ref() == Some(&self.action.marker);
        let spared = with_descendants(table, |p| p.pid == own);
        let mut found = with_descendants(table, |p| p.is_alive && (in_group(p) || is_marked(p)));
        found.retain(|process| process.is_alive && !spared.contains(process));
        found
    }
}

fn with_descendants(table: &[Process], is_root: impl Fn(&Process) -> bool) -> Vec<Process> {
    let (mut found, mut rest): (Vec<Process>, Vec<Process>) =
        table.iter().partition(|process| is_root(process));
    let mut next = 0;
    while let Some(parent) = found.get(next).map(|process| process.pid) {
        found.extend(rest.extract_if(.., |process| process.parent == parent));
        next += 1;
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    const OWN: i32 = 900;

    fn process(pid: i32, parent: i32, group: i32, session: i32, started: u64) -> Process {
        Process { pid, parent, group, session, started, is_alive: true }
    }

    /// The processes of an agent that was process 20 in session 10, started at 100.
    fn found(table: &[Process], marked: &[i32]) -> Vec<i32> {
        let action = Action { host: "h".into(), marker: "m".into(), resource: None, since: 50 };
        let record = Record { action, leader: Some(Leader { id: 20, session: 10, started: 100 }) };
        let marker = |p: &Process| Some(if marked.contains(&p.pid) { "m" } else { "other" }.into());
        record.processes(table, OWN, marker).iter().map(|process| process.pid).collect()
    }

    #[test]
    fn the_group_the_marked_and_their_descendants_belong_to_the_action() {
        let table = [
            process(15, 1, 15, 10, 60), // a service from an earlier start
            process(21, 1, 20, 10, 101),
            process(22, 21, 22, 22, 102), // `su -`: a new session and environment
            process(23, 22, 22, 22, 103),
            process(24, 1, 24, 10, 104), // `timeout`: a new group
            process(25, 15, 15, 10, 105),
            Process { is_alive: false, ..process(26, 21, 20, 10, 106) },
        ];
        assert_eq!(found(&table, &[24]), [21, 24, 22, 23]);
    }

    #[test]
    fn a_reused_process_id_is_not_the_agent() {
        let with_leader = [process(20, 1, 20, 10, 500), process(21, 20, 20, 10, 501)];
        assert_eq!(found(&with_leader, &[]), [0; 0]);
        let daemonized = [process(21, 1, 20, 20, 501)];
        assert_eq!(found(&daemonized, &[]), [0; 0]);
    }

    #[test]
    fn daemon_started_by_the_action_does_not_kill_itself() {
        let table = [
            process(21, 1, 20, 10, 101),
            process(OWN, 21, 20, 10, 102),
            process(901, OWN, 901, 10, 103),
        ];
        assert_eq!(found(&table, &[OWN]), [21]);
    }

    #[test]
    fn a_record_may_lack_its_second_line() {
        let first = r#"{"host":"h","marker":"m","resource":"db","since":5}"#;
        assert_eq!(Record::parse(&format!("{first}\n{{\"id\":")).unwrap().leader, None);
        assert!(Record::parse(&first[..20]).is_none() && Record::parse("").is_none());
    }
}
