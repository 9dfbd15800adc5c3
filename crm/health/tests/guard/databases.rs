//! Special members, and the procedures that work on a database's servers.

use std::ops::{Deref, DerefMut};
use std::sync::Arc;
use std::time::Duration;

use cib_xml::digest::{md5_hex, on_disk};
use cib_xml::{Doc, Style};
use crm_api::Request;
use crm_attributes::Change;
use crm_health::failover::Candidate;
use crm_health::forecast::{Effort, Forecast};
use crm_health::readiness::assess;
use crm_procedures::guard::{Disruption, Interruption, Rule};
use crm_procedures::job::{Job, Timers};
use crm_procedures::kinds::{NEVER, Restart, Work};
use crm_procedures::pause::Pause;
use crm_procedures::step::Cause;
use crm_procedures::{Facts, Progress, edit, registry};
use database_replication::stakes::{ConsumerSlot, Listed, Stakes, Table};
use database_replication::{Outcome, Pace, Profile, Report, State, names};
use database_workload::database::{Database, best_standby};
use database_workload::follow::Follow;
use database_workload::{DatabaseRestore, Selection, Settings, Switchover};
use membership_base::Instant;

use super::{NOW, begin, configuration, database, rules, server, ways_to_stop};

/// The database with current supervisors, and with these parameters.
fn with(parameters: &[(&str, &str)]) -> Facts {
    let mut facts = database(1, "");
    for (name, value) in parameters {
        let primitive = facts.cib.root().find_id("pg").unwrap();
        let operation = edit::set_in_resource(primitive, "instance_attributes", name, value);
        facts.cib = Arc::new(edit::after(&facts.cib, &operation).unwrap());
    }

    reload(&mut facts);
    for node in ["a", "b", "c"] {
        report(&mut facts, node).details.version = 17;
    }
    facts
}

/// Records that all instances run with the configured parameters, so that the cluster plans no restart.
fn reload(facts: &mut Facts) {
    let cib = Arc::make_mut(&mut facts.cib);
    let blocks = cib.root().find_id("pg").unwrap().children_named("instance_attributes");
    let pairs = blocks.flat_map(|block| block.children());
    let mut pairs: Vec<_> =
        pairs.filter_map(|pair| Some((pair.attr("name")?, pair.attr("value")?))).collect();
    pairs.sort_unstable();
    let digest = on_disk(Doc::with_attrs("parameters", &pairs).root());

    let operations = cib.root().descendants().filter(|element| element.name() == "lrm_rsc_op");
    for operation in Vec::from_iter(operations.map(|element| element.id())) {
        cib.set_attr(operation, "op-digest", &digest);
    }
}

fn replace(facts: &mut Facts, old: &str, new: &str) {
    let xml = facts.cib.root().to_xml(Style::Compact);
    assert!(xml.contains(old), "{old} is not in {xml}");
    facts.cib = Arc::new(Doc::parse(&xml.replace(old, new)).unwrap());
}

/// A report that is stored again when it is dropped.
pub(super) struct Edited<'a> {
    report: Report,
    stored: &'a mut String,
}

impl Deref for Edited<'_> {
    type Target = Report;

    fn deref(&self) -> &Report {
        &self.report
    }
}

impl DerefMut for Edited<'_> {
    fn deref_mut(&mut self) -> &mut Report {
        &mut self.report
    }
}

impl Drop for Edited<'_> {
    fn drop(&mut self) {
        *self.stored = self.report.encode();
    }
}

pub(super) fn report<'a>(facts: &'a mut Facts, node: &str) -> Edited<'a> {
    let stored = facts.reports.get_mut("pg").unwrap().get_mut(node).unwrap();
    Edited { report: Report::decode(stored).unwrap(), stored }
}

fn pg(facts: &Facts) -> Database {
    database_workload::database::find(&crm_health::guard::observe(workloads_list::ALL, facts), "pg")
        .unwrap()
}

/// A DC with one procedure. It makes a round each second.
struct Dc {
    facts: Facts,
    timers: Timers,
    now: Instant,
    requests: Vec<Request>,
}

impl Dc {
    fn begin(mut facts: Facts, work: Work) -> Dc {
        begin(&mut facts, work).unwrap();
        let mut dc = Dc { facts, timers: Timers::new(), now: Instant(0), requests: Vec::new() };
        dc.run(1);
        dc
    }

    fn run(&mut self, seconds: u64) -> Progress {
        for _ in 0..seconds {
            self.now = self.now + Duration::from_secs(1);
            let job = Job {
                workloads: workloads_list::ALL,
                facts: self.facts.clone(),
                now: self.now,
                timers: self.timers.clone(),
            };
            let round = crm_health::guard::run(&job);
            self.timers = round.timers;
            for write in round.writes {
                self.facts.cib = Arc::new(edit::after(&self.facts.cib, &write.operation).unwrap());
                reload(&mut self.facts);
                self.requests.extend(write.requests);
            }
        }
        registry::all(workloads_list::ALL, &self.facts.cib, NOW).remove(0)
    }

    /// The requests to supervisors, as `NODE REQUEST`.
    fn asked(&self) -> Vec<String> {
        let mut asked = Vec::new();
        for request in &self.requests {
            let Request::UpdateAttributes(updates) = request else { continue };
            for update in updates.iter().filter(|update| update.name == names::request("pg")) {
                if let Change::Set(value) = &update.change {
                    asked.push(format!("{} {value}", update.node));
                }
            }
        }
        asked
    }
}

#[test]
fn only_voters_count_for_commits() {
    let mut facts = with(&[("never_synchronous", "c")]);
    replace(&mut facts, "voters=b,c", "voters=b");

    for disruption in ways_to_stop(&facts, "b") {
        assert_eq!(
            rules(&facts, &disruption),
            [Rule::Copies { may_pass: false }],
            "{disruption:?}"
        );
    }
    assert_eq!(rules(&facts, &server("c", Interruption::Rebuild)), []);
    assert_eq!(rules(&facts, &server("b", Interruption::Restart)), [], "no better moment can come");

    report(&mut facts, "a").lag = [("c".to_owned(), 0)].into();
    assert!(!pg(&facts).commits_on("a"));
    report(&mut facts, "a").lag.insert("b".to_owned(), 0);
    assert!(pg(&facts).commits_on("a"));
}

#[test]
fn a_delayed_standby_serves_without_streaming() {
    let mut facts = with(&[("delay", "c:1h")]);
    for node in ["b", "c"] {
        report(&mut facts, node).state = State::Detached;
    }
    assert!(pg(&facts).serves_on("c") && !pg(&facts).serves_on("b"));

    report(&mut facts, "c").problem = Some("it cannot connect".to_owned());
    assert!(!pg(&facts).serves_on("c"));
}

#[test]
fn the_lag_of_a_cascaded_standby_follows_from_the_positions() {
    let mut facts = with(&[("upstream", "c:b")]);
    report(&mut facts, "a").position.as_mut().unwrap().offset = 101;
    report(&mut facts, "c").details.upstream = Some("b".to_owned());
    assert_eq!((pg(&facts).lag_of("b"), pg(&facts).lag_of("c")), (None, Some(100)));
}

#[test]
fn a_successor_may_lead_and_is_ready_if_possible() {
    for (never_promote, expected) in [("", "c"), ("c", "b")] {
        let mut facts = with(&[("never_promote", never_promote)]);
        report(&mut facts, "b").unready = Some("it lacks a locale".to_owned());

        let Database { reports, barred, .. } = pg(&facts);
        assert_eq!(best_standby(&reports["a"], &reports, &barred), Some(expected));
        assert_eq!(pg(&facts).summarize(NOW.seconds).successors(&[].into()), Ok(vec![expected]));
    }
}

#[test]
fn a_switchover_to_an_unready_standby_needs_consent() {
    let mut facts = with(&[]);
    report(&mut facts, "b").unready = Some("it lacks a locale".to_owned());
    let switchover = Switchover::new("pg", "b");

    let result = Dc::begin(facts.clone(), Work::new(switchover.clone())).run(1);
    assert!(result.summary.contains("it lacks a locale"), "{result:?}");
    let dc = Dc::begin(facts, Work::new(switchover.accepting_unready(true)));
    assert_eq!(dc.asked(), ["b switchover"]);
}

#[test]
fn an_unready_standby_is_no_failover_candidate() {
    let mut facts = with(&[]);
    let verdict = "<nvpair id='u' name='#database-unready-pg' value='it lacks a locale'/>";
    replace(&mut facts, "<nvpair id=\"m2\"", &format!("{verdict}<nvpair id='m2'"));

    let cluster = crm_health::ClusterState::of(workloads_list::ALL, facts);
    let nodes = assess(&Forecast::new(&cluster, Effort::QUICK)).remove(0).nodes;
    assert!(
        matches!(&nodes[1].1, Candidate::NotReady { reason, .. } if reason == "it lacks a locale")
    );
    assert_eq!(nodes[2].1, Candidate::Active);
}

fn restart(node: Option<&str>, is_pending_only: bool) -> Work {
    let selection = Selection { node: node.map(str::to_owned), is_pending_only };
    Work::new(Settings::restart_of("pg", selection))
}

fn restore() -> Work {
    Work::new(DatabaseRestore::new("pg", "a", "true"))
}

#[test]
fn a_paused_database_refuses_procedures() {
    let mut facts = with(&[]);
    replace(&mut facts, "</clone>", "<meta_attributes id='pg-hands-off'/></clone>");

    for work in [restart(None, false), restore(), Work::new(Switchover::new("pg", "b"))] {
        let result = Dc::begin(facts.clone(), work).run(1);
        assert_eq!(result.cause, Some(Cause::Refused));
        assert!(result.summary.contains("systole database resume pg"), "{result:?}");
    }
}

#[test]
fn a_lost_restart_request_is_resent_five_times() {
    let mut dc = Dc::begin(with(&[]), restart(Some("a"), false));
    dc.run(9);
    assert_eq!(dc.asked(), ["a restart"]);
    dc.run(90);
    assert_eq!(dc.asked(), ["a restart"; 6]);
}

#[test]
fn the_primary_restarts_in_place_if_no_standby_is_ready() {
    for (unready, expected) in [(None, "b switchover"), (Some("it differs"), "a restart")] {
        let mut facts = with(&[]);
        report(&mut facts, "a").details.pending_restart.push("shared_buffers".to_owned());
        for node in ["b", "c"] {
            report(&mut facts, node).unready = unready.map(str::to_owned);
        }
        assert_eq!(Dc::begin(facts, restart(None, true)).asked(), [expected]);
    }
}

#[test]
fn a_setting_that_is_overridden_or_locks_clients_out_is_undone() {
    let check = |harm: fn(&mut Report), expected: &str| {
        let settings = vec![("work_mem".to_owned(), Some("8MB".to_owned()))];
        let work = Work::new(Settings::new("pg", [].into(), settings, true));
        let mut dc = Dc::begin(with(&[]), work);
        for node in ["a", "b", "c"] {
            report(&mut dc.facts, node).details.settings = "work_mem=8MB".to_owned();
        }
        harm(&mut report(&mut dc.facts, "b"));

        let progress = dc.run(2);
        assert_eq!(progress.cause, Some(Cause::Invalid));
        assert!(progress.summary.contains(expected), "{progress:?}");
        assert!(!configuration(&dc.facts).contains("value=\"work_mem=8MB\""));
    };
    check(|own| own.details.overridden.push("work_mem".to_owned()), "ALTER SYSTEM RESET work_mem");
    check(|own| own.details.refuses_connections = true, "b refuses new connections");
}

#[test]
fn a_change_of_hba_waits_for_its_digest() {
    const HBA: &str = "host all all samenet trust";
    let parameters = [("hba".to_owned(), HBA.to_owned())].into();
    let mut facts = with(&[]);
    for (node, rules) in [("a", HBA), ("b", ""), ("c", HBA)] {
        report(&mut facts, node).details.hba_digest = Some(md5_hex(rules.as_bytes()));
    }

    let mut dc = Dc::begin(facts, Work::new(Settings::new("pg", parameters, Vec::new(), true)));
    assert!(!dc.run(5).state.has_ended());
    report(&mut dc.facts, "b").details.hba_digest = Some(md5_hex(HBA.as_bytes()));
    assert_eq!(dc.run(1).state, crm_procedures::State::Succeeded);
}

#[test]
fn a_new_permanent_slot_is_awaited_and_undone_if_it_cannot_be_created() {
    let begin = || {
        let facts = with(&[]);
        let parameters = [("slots".to_owned(), "capture:pgoutput:app".to_owned())].into();
        let mut dc = Dc::begin(facts, Work::new(Settings::new("pg", parameters, Vec::new(), true)));
        assert!(!dc.run(5).state.has_ended());
        dc
    };

    let mut dc = begin();
    report(&mut dc.facts, "a").slots.insert("capture".to_owned(), None);
    assert_eq!(dc.run(1).state, crm_procedures::State::Succeeded);

    let mut dc = begin();
    let errors = [("capture".to_owned(), "no such database".to_owned())];
    report(&mut dc.facts, "a").details.slot_errors = errors.into();
    let progress = dc.run(2);
    assert!(progress.summary.contains("no such database"), "{progress:?}");
    assert!(!configuration(&dc.facts).contains("value=\"capture:"));
}

#[test]
fn a_swap_is_undone_as_soon_as_the_primary_is_known_to_have_been_killed() {
    for is_clean in [false, true] {
        let mut facts = with(&[]);
        for node in ["a", "b", "c"] {
            report(&mut facts, node).details.outside_standbys = 1;
        }
        let timeline = pg(&facts).record.unwrap().timeline;
        let mut dc = Dc::begin(facts, Work::new(Follow::new("pg", "host=west", false)));
        dc.run(2);

        let mut former = report(&mut dc.facts, "a");
        former.state = State::Detached;
        former.is_promoted = false;
        former.problem = Some("there is no primary".to_owned());
        former.details.resigned_timeline = Some(timeline);
        former.details.ends_in_shutdown = is_clean;
        drop(former);

        dc.run(2);
        assert_eq!(configuration(&dc.facts).contains("value=\"host=west\""), is_clean);
    }
}

/// A restore whose order the supervisor on `a` has accepted.
fn restoring() -> Dc {
    let mut dc = Dc::begin(with(&[("version", "17")]), restore());
    dc.run(2);
    assert!(dc.asked().is_empty(), "the primary is still running");

    replace(&mut dc.facts, "operation=\"promote\"", "operation=\"start\"");
    replace(&mut dc.facts, "pg_promote_0", "pg_start_0");
    report(&mut dc.facts, "a").state = State::Detached;
    dc.run(1);
    assert_eq!(dc.asked(), ["a restore"]);

    let id = dc.facts.now_ms;
    report(&mut dc.facts, "a").restore = Some((id, Outcome::Running));
    dc.run(1);
    dc
}

#[test]
fn a_restore_keeps_its_record_fresh_and_adopts_the_restored_version() {
    let mut dc = restoring();
    dc.run(1);
    dc.now = dc.now + Duration::from_secs(600);
    assert!(dc.run(1).summary.contains("still restoring"));

    report(&mut dc.facts, "a").details.version = 18;
    replace(&mut dc.facts, "system=1 ", "system=2 ");
    assert_eq!(dc.run(1).cause, None);
    let configuration = configuration(&dc.facts);
    assert!(configuration.contains("value=\"18\"") && !configuration.contains("pg-clone-restore"));
}

#[test]
fn a_restore_is_cancelled_if_its_instance_restarts() {
    let mut dc = restoring();
    report(&mut dc.facts, "a").restore = None;
    report(&mut dc.facts, "a").state = State::Restoring;

    assert!(dc.run(5).summary.contains("its instance has restarted"));
    assert_eq!(dc.asked(), ["a restore", "a cancel-restore"]);
    assert!(configuration(&dc.facts).contains("pg-clone-restore"), "the data is not back yet");

    report(&mut dc.facts, "a").state = State::Detached;
    dc.run(1);
    assert!(!configuration(&dc.facts).contains("pg-clone-restore"));
}

fn stakes(report: &mut Report) -> &mut Stakes {
    &mut report.details.stakes
}

/// The database, whose primary `a` needs a restart and has a slot that a consumer has created.
fn with_slot() -> Facts {
    let mut facts = with(&[]);
    report(&mut facts, "a").details.pending_restart.push("shared_buffers".to_owned());
    let slot = ConsumerSlot { name: "capture".to_owned(), ..ConsumerSlot::default() };
    stakes(&mut report(&mut facts, "a")).slots = Listed::first(1, [slot]);
    facts
}

fn drain(node: &str) -> Disruption {
    Disruption::Drain { node: node.to_owned() }
}

fn switchover(to: &str) -> Work {
    Work::new(Switchover::new("pg", to))
}

fn set_backlog(facts: &mut Facts, node: &str, mebibytes: u64) {
    report(facts, "a").lag.insert(node.to_owned(), 0);
    report(facts, "a").details.replay_lag.insert(node.to_owned(), mebibytes << 20);
    report(facts, node).pace = Some(Pace { replayed: 2 << 20, received: 0 });
}

#[test]
fn no_planned_move_destroys_what_only_the_primary_has() {
    let mut with_table = with_slot();
    let table = Table::Named { database: "app".to_owned(), name: "public.capture".to_owned() };
    stakes(&mut report(&mut with_table, "a")).slots = Listed::default();
    stakes(&mut report(&mut with_table, "a")).unlogged = Listed::first(1, [table]);

    for facts in [with_slot(), with_table] {
        assert_eq!(rules(&facts, &drain("a")), [Rule::Outage]);
        assert_eq!(rules(&facts, &drain("b")), []);

        let refused = Dc::begin(facts.clone(), switchover("b")).run(1);
        assert_eq!(refused.cause, Some(Cause::Refused));
        assert!(refused.summary.contains("capture"), "{refused:?}");

        assert_eq!(Dc::begin(facts, restart(None, true)).asked(), ["a restart"]);
    }
}

#[test]
fn a_restart_of_all_instances_respects_the_account_but_a_stop_does_not() {
    for (facts, expected) in [(with(&[]), &[][..]), (with_slot(), &[Rule::Outage])] {
        let stop = Pause::of(facts.cib.root().find_id("pg-clone").unwrap(), NEVER).begin;
        assert_eq!(rules(&facts, &Disruption::Change(stop)), []);

        let primitive = facts.cib.root().find_id("pg").unwrap();
        let update = edit::set_in_resource(primitive, "instance_attributes", "port", "5433");
        assert_eq!(rules(&facts, &Disruption::Change(update)), expected);

        let result = Dc::begin(facts, Work::new(Restart::new("pg-clone", false, 60))).run(1);
        assert_eq!(result.cause == Some(Cause::Refused), !expected.is_empty(), "{result:?}");
    }
}

#[test]
fn a_restart_in_place_fails_if_the_primary_has_gone_back_to_its_former_settings() {
    let mut dc = Dc::begin(with_slot(), restart(None, true));
    report(&mut dc.facts, "a").details.started_ms = 1;
    report(&mut dc.facts, "a").details.settings_error = Some("no huge pages".to_owned());

    let result = dc.run(2);
    assert_eq!(result.cause, Some(Cause::Invalid));
    assert!(result.summary.contains("no huge pages"), "{result:?}");
}

#[test]
fn a_failover_during_a_restart_in_place_is_reported_with_its_cost() {
    let mut dc = Dc::begin(with_slot(), restart(None, true));
    assert_eq!(dc.asked(), ["a restart"]);

    replace(&mut dc.facts, "timeline=1 primary=a", "timeline=2 primary=b");
    replace(&mut dc.facts, "voters=b,c", "voters=a,c");
    for (node, state) in [("a", State::Streaming), ("b", State::Primary)] {
        let mut own = report(&mut dc.facts, node);
        own.state = state;
        own.details.started_ms = 1;
        own.position.as_mut().unwrap().timeline = 2;
    }

    let result = dc.run(2);
    assert_eq!(result.state, crm_procedures::State::Failed);
    let cost = "a failover has promoted b, and pg has lost the logical slot capture";
    assert!(result.summary.contains(cost), "{result:?}");
}

#[test]
fn the_standby_with_a_copy_of_the_slot_takes_over() {
    let mut facts = with_slot();
    let failover_slots = ["capture".to_owned()].into();
    report(&mut facts, "c").profile = Some(Profile { failover_slots, ..Profile::default() });

    assert_eq!(Dc::begin(facts.clone(), restart(None, true)).asked(), ["c switchover"]);
    assert_eq!(Dc::begin(facts.clone(), switchover("b")).run(1).cause, Some(Cause::Refused));

    // The scores are equal, so the scheduler would promote the first standby.
    assert_eq!(rules(&facts, &drain("a")), [Rule::Outage]);
}

#[test]
fn a_move_waits_for_an_account_that_covers_the_latest_writes() {
    let mut facts = with_slot();
    let slots = std::mem::take(&mut stakes(&mut report(&mut facts, "a")).slots);
    stakes(&mut report(&mut facts, "a")).as_of = Some(0);

    let mut dc = Dc::begin(facts, restart(None, true));
    dc.run(3);
    assert_eq!(dc.asked(), [""; 0]);

    *stakes(&mut report(&mut dc.facts, "a")) =
        Stakes { as_of: Some(1), slots, ..Stakes::default() };
    dc.run(1);
    assert_eq!(dc.asked(), ["a restart"]);
}

#[test]
fn a_switchover_waits_while_the_backlog_shrinks() {
    let mut facts = with(&[]);
    set_backlog(&mut facts, "b", 400);
    let mut dc = Dc::begin(facts, switchover("b"));

    for mebibytes in [300, 200, 100] {
        set_backlog(&mut dc.facts, "b", mebibytes);
        let summary = dc.run(50).summary;
        assert!(summary.contains(&format!("b has {mebibytes}.0 MiB to replay")), "{summary}");
        assert_eq!(dc.asked(), [""; 0]);
    }

    set_backlog(&mut dc.facts, "b", 1);
    dc.run(3);
    assert_eq!(dc.asked(), [""; 0], "the rest would be replayed while writes pause");

    report(&mut dc.facts, "b").pace = None;
    dc.run(1);
    assert_eq!(dc.asked(), ["b switchover"]);
}

#[test]
fn a_small_backlog_that_never_ends_delays_a_switchover_only_briefly() {
    let mut facts = with(&[]);
    set_backlog(&mut facts, "b", 1);
    assert_eq!(Dc::begin(facts.clone(), switchover("b")).asked(), ["b switchover"]);

    set_backlog(&mut facts, "b", 400);
    let mut dc = Dc::begin(facts, switchover("b"));
    set_backlog(&mut dc.facts, "b", 1);
    dc.run(12);
    assert_eq!(dc.asked(), ["b switchover"]);
}

#[test]
fn a_backlog_that_does_not_shrink_ends_the_switchover_unless_it_is_forced() {
    let mut facts = with(&[]);
    set_backlog(&mut facts, "b", 400);
    report(&mut facts, "b").pace = Some(Pace { replayed: 2 << 20, received: 2 << 20 });

    let mut dc = Dc::begin(facts.clone(), switchover("b"));
    assert_eq!(dc.run(70).cause, Some(Cause::Refused));
    assert_eq!(dc.asked(), [""; 0]);

    let forced = Work::new(Switchover::new("pg", "b").accepting_unready(true));
    assert_eq!(Dc::begin(facts, forced).asked(), ["b switchover"]);
}

#[test]
fn a_drain_waits_for_the_backlog_of_the_successor_and_of_the_standby_that_it_needs() {
    for node in ["b", "c"] {
        let mut facts = with(&[]);
        for standby in ["b", "c"] {
            set_backlog(&mut facts, standby, 0);
        }
        assert_eq!(rules(&facts, &drain("a")), []);

        set_backlog(&mut facts, node, 100);
        assert_eq!(rules(&facts, &drain("a")), [Rule::Replication], "{node}");

        let service = pg(&facts).summarize(NOW.seconds);
        assert_eq!(service.replay_time(&["b", "c"].into()), Some(Duration::from_secs(50)));
    }
}

#[test]
fn a_switchover_is_refused_if_a_logical_consumer_does_not_catch_up() {
    let mut facts = with(&[]);
    report(&mut facts, "a").details.consumers = 1;
    report(&mut facts, "a").details.subscribers_at = Some(0);

    let result = Dc::begin(facts.clone(), switchover("b")).run(70);
    assert!(result.summary.contains("has not caught up"), "{result:?}");

    let mut dc = Dc::begin(facts, switchover("b"));
    report(&mut dc.facts, "a").details.subscribers_at = Some(1);
    dc.run(1);
    assert_eq!(dc.asked(), ["b switchover"]);
}
