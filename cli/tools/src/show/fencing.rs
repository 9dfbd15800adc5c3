//! The fencing history as `crm_mon` and `stonith_admin` show it.
//!
//! Source: crm_mon(8), "--fence-history".

use admin_base::dates::Date;
use crm_fencer::{FenceAction, Record, State};

use super::{Report, Section};
use crate::output::{Element, Out};

/// Fencing operations with the times of their last change: pending ones first, then the latest.
#[derive(Clone, Debug, Default)]
pub(crate) struct Fencing {
    events: Vec<(Record, u64)>,
    /// Every operation is shown, not only the latest of its kind.
    full: bool,
}

impl Fencing {
    /// `events` is ordered oldest first.
    pub(crate) fn new(events: Vec<(Record, u64)>, full: bool) -> Fencing {
        let mut shown: Vec<(Record, u64)> = Vec::new();
        for (record, at) in events.into_iter().rev() {
            let kind = |r: &Record| (r.target.clone(), r.action, status(r), r.executor.clone());
            let pending = record.state == State::Pending;
            if full || pending || !shown.iter().any(|(later, _)| kind(later) == kind(&record)) {
                shown.push((record, at));
            }
        }
        shown.sort_by_key(|(record, _)| record.state != State::Pending);
        Fencing { events: shown, full }
    }

    pub(super) fn print_failed(&self, report: &Report, out: &mut Out) {
        self.list("Failed Fencing Actions", &["failed"], report, out);
    }

    /// Prints successful and pending operations, as selected by the report.
    pub(super) fn print_others(&self, report: &Report, out: &mut Out) {
        match (report.has(Section::FencingDone), report.has(Section::FencingPending)) {
            (true, true) => self.list("Fencing History", &["success", "pending"], report, out),
            (true, false) => self.list("Fencing History", &["success"], report, out),
            (false, true) => self.list("Pending Fencing Actions", &["pending"], report, out),
            (false, false) => {}
        }
    }

    fn list(&self, title: &str, wanted: &[&str], report: &Report, out: &mut Out) {
        let is_shown = |r: &Record| wanted.contains(&status(r)) && report.nodes.has_node(&r.target);
        let shown = self.events.iter().enumerate().filter(|(_, (r, _))| is_shown(r));
        let print = |(ix, _), out: &mut Out| out.item(&self.line(ix, report.show.detail));
        super::sections::section(title, shown, out, print);
    }

    /// Prints all operations as `stonith_admin --history` does.
    pub(crate) fn print_all(&self, out: &mut Out) {
        let count = self.events.len();
        let mut list = Element::new("list").attr("name", "fencing history").attr("count", count);
        for (ix, (record, at)) in self.events.iter().enumerate() {
            out.line(&if out.quiet { at.to_string() } else { self.line(ix, true) });
            list.push(event_xml(record, *at));
        }
        if !out.quiet {
            out.line(&format!("{count} event{} found", if count == 1 { "" } else { "s" }));
        }
        out.xml(list);
    }

    fn line(&self, ix: usize, detail: bool) -> String {
        let (record, at) = &self.events[ix];
        let Record { target, client, .. } = record;
        let action = match record.action {
            FenceAction::On => "unfencing",
            FenceAction::Off => "turning off",
            FenceAction::Reboot => "reboot",
        };
        let (state, latest) = match &record.state {
            State::Pending => ("pending".to_owned(), None),
            State::Done => ("successful".to_owned(), Some("last-successful")),
            State::Failed(reason) => (format!("failed ({reason})"), Some("last-failed")),
        };
        let (origin, at) = (&record.id.asked_by, completed_text(*at));
        let by = record.executor.as_ref().filter(|_| latest.is_some());
        let text = if detail {
            let by = by.map(|by| format!("delegate={by}, ")).unwrap_or_default();
            let label = latest.map(|latest| if self.full { "completed" } else { latest });
            let when = label.map(|label| format!(", {label}='{at}'")).unwrap_or_default();
            format!("{state}: {by}client={client}, origin={origin}{when}")
        } else {
            let by = by.map(|by| format!("by {by} ")).unwrap_or_default();
            let last = if self.full { "" } else { "last " };
            let when = latest.map(|_| format!(" at {at}")).unwrap_or_default();
            format!("{by}for {client}@{origin} {last}{state}{when}")
        };
        let later = self.later_success(ix);
        let later = later.map(|by| format!(" (a later attempt from {by} succeeded)"));
        format!("{action} of {target} {text}{}", later.unwrap_or_default())
    }

    /// For a failed operation, the node that later executed the same one successfully.
    fn later_success(&self, ix: usize) -> Option<&str> {
        let (failed, _) = self.events.get(ix).filter(|(r, _)| status(r) == "failed")?;
        let (success, _) = self.events[..ix].iter().find(|(later, _)| {
            later.state == State::Done
                && (&later.target, &later.action) == (&failed.target, &failed.action)
        })?;
        Some(success.executor.as_deref().unwrap_or("some node"))
    }

    /// The operations in the sections of the report, if there are any.
    pub(super) fn xml(&self, report: &Report) -> Option<Element> {
        let mut out = Element::new("fence_history");
        let is_shown = |r: &Record| report.has(section(r)) && report.nodes.has_node(&r.target);
        let shown = self.events.iter().filter(|(record, _)| is_shown(record));
        shown.for_each(|(record, at)| out.push(event_xml(record, *at)));
        Some(out).filter(|out| !out.is_empty())
    }
}

/// The local time with its zone. Parsers expect Pacemaker's microseconds, which the history does not have.
fn completed_text(at: u64) -> String {
    let mut text = Date::local(i64::try_from(at).unwrap_or(0)).text(true);
    let seconds_end = text.find(':').map_or(text.len(), |colon| colon + ":MM:SS".len());
    text.insert_str(seconds_end, ".000000");
    text
}

fn status(record: &Record) -> &'static str {
    match record.state {
        State::Done => "success",
        State::Failed(_) => "failed",
        State::Pending => "pending",
    }
}

fn section(record: &Record) -> Section {
    match record.state {
        State::Done => Section::FencingDone,
        State::Failed(_) => Section::FencingFailed,
        State::Pending => Section::FencingPending,
    }
}

/// One operation; `at` is when it ended.
fn event_xml(record: &Record, at: u64) -> Element {
    let reason = match &record.state {
        State::Failed(reason) => Some(reason),
        State::Done | State::Pending => None,
    };
    let ended = record.state != State::Pending;
    // Keep Pacemaker's attribute order, because scripts grep the text.
    Element::new("fence_event")
        .attr("action", record.action)
        .attr("target", &record.target)
        .attr("client", &record.client)
        .attr("origin", &record.id.asked_by)
        .attr("status", status(record))
        .maybe("exit-reason", reason)
        // Pacemaker's status code for an operation in progress.
        .maybe("extended-status", (!ended).then_some(1))
        .maybe("delegate", record.executor.as_ref())
        .maybe("completed", ended.then(|| completed_text(at)))
}

#[cfg(test)]
mod tests {
    use crm_fencer::OperationId;
    use membership_base::Incarnation;

    use super::*;
    use crate::show::{Filter, Show};

    fn record(action: &str, state: State, at: u64) -> (Record, u64) {
        let id = OperationId {
            owner: "n1".into(),
            incarnation: Incarnation(1),
            asked_by: "n1".into(),
            number: at,
        };
        let record = Record {
            id,
            target: "n3".into(),
            action: action.parse().unwrap(),
            incarnation: None,
            client: "controller".into(),
            state,
            cause: None,
            device: None,
            executor: Some("n2".into()),
            at_s: at,
        };
        (record, at)
    }

    #[test]
    fn shows_latest_per_kind_and_later_success() {
        let failed = || State::Failed("no answer".into());
        let events = vec![
            record("reboot", failed(), 1),
            record("reboot", failed(), 2),
            record("reboot", State::Done, 3),
            record("off", State::Pending, 4),
        ];
        let lines = |full, detail| {
            let shown = Fencing::new(events.clone(), full);
            let lines = (0..shown.events.len()).map(|ix| shown.line(ix, detail));
            let with_marks = |line: String| {
                line.replace(&completed_text(2), "T2").replace(&completed_text(3), "T3")
            };
            lines.map(with_marks).collect::<Vec<_>>()
        };
        assert_eq!(
            lines(false, true),
            [
                "turning off of n3 pending: client=controller, origin=n1",
                "reboot of n3 successful: delegate=n2, client=controller, origin=n1, \
                 last-successful='T3'",
                "reboot of n3 failed (no answer): delegate=n2, client=controller, origin=n1, \
                 last-failed='T2' (a later attempt from n2 succeeded)",
            ]
        );
        assert_eq!(
            lines(false, false)[1],
            "reboot of n3 by n2 for controller@n1 last successful at T3"
        );
        assert_eq!(lines(true, false)[1], "reboot of n3 by n2 for controller@n1 successful at T3");
        assert_eq!(lines(true, true).len(), 4);
    }

    #[test]
    fn times_have_microseconds_and_a_zone() {
        let text = completed_text(1_700_000_000);
        let format = r"^2023-11-1\d \d\d:\d\d:20\.000000(Z| [+-]\d\d:\d\d)$";
        assert!(regex::Regex::new(format).unwrap().is_match(&text), "{text}");
    }

    #[test]
    fn stonith_admin_prints_events_or_only_their_times() {
        let printed = |quiet| {
            let mut out = Out::plain("stonith_admin");
            out.quiet = quiet;
            Fencing::new(vec![record("reboot", State::Done, 7)], true).print_all(&mut out);
            out.take().replace(&completed_text(7), "T")
        };
        let line =
            "reboot of n3 successful: delegate=n2, client=controller, origin=n1, completed='T'";
        assert_eq!(printed(false), format!("{line}\n1 event found\n"));
        assert_eq!(printed(true), "7\n");
    }

    #[test]
    fn xml_has_only_requested_sections() {
        let events = vec![
            record("reboot", State::Failed("no answer".into()), 1),
            record("reboot", State::Done, 2),
            record("off", State::Pending, 3),
        ];
        let xml = |sections: &[Section]| {
            let report = Report {
                sections: sections.to_vec(),
                show: Show::default(),
                nodes: Filter::all(),
                resources: Filter::all(),
                bans: None,
                fencing: None,
            };
            format!("{:?}", Fencing::new(events.clone(), true).xml(&report))
        };
        let text = xml(&[Section::FencingFailed, Section::FencingPending]);
        assert!(text.contains("\"failed\"") && text.contains("\"pending\""), "{text}");
        assert!(!text.contains("\"success\""), "{text}");
        assert!(xml(&[Section::FencingDone]).contains("\"success\""));
    }
}
