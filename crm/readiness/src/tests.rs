use std::time::Duration;

use crm_executor::{Agent, Operation, Outcome};
use membership_base::{Instant, NodeId, View};

use super::*;

const LOCAL: NodeId = NodeId(1);

pub(crate) fn agent(provider: &str) -> Agent {
    Agent { class: "ocf".into(), provider: Some(provider.into()), name: "a".into() }
}

fn validation(resource: impl ToString) -> Check {
    let (agent, resource) = (agent("x"), resource.to_string());
    Check::conclusive(Requirement::Valid { agent, resource, params: vec![] })
}

fn view(id: u64, members: &[u32]) -> Input {
    let members = members.iter().copied().map(NodeId).collect();
    Input::View(View { id, members, transitional_members: vec![LOCAL], ..View::default() })
}

/// A checker whose checks take 100 ms, or hang without a `verdict`.
#[derive(Default)]
struct Host {
    checker: Checker,
    now: Instant,
    checks: Vec<Check>,
    verdict: Option<Verdict>,
    is_busy: bool,
    runs: usize,
    cancels: usize,
    messages: usize,
    kept: Option<Records>,
}

impl Host {
    fn with(count: usize, verdict: Option<Verdict>) -> Host {
        let mut host =
            Host { checks: (0..count).map(validation).collect(), verdict, ..Host::default() };
        host.input(view(1, &[1, 2]));
        host.input(Input::Interval(Some(Duration::from_secs(300))));
        host
    }

    fn input(&mut self, input: Input) {
        self.checker.handle(self.now, input);
        self.drain();
    }

    fn drain(&mut self) {
        while let Some(effect) = self.checker.poll_effect() {
            match effect {
                Effect::List => self.input(Input::Listed(self.checks.clone())),
                Effect::Run(id, _) => {
                    self.runs += 1;
                    if let Some(verdict) = self.verdict.clone() {
                        self.now = self.now + Duration::from_millis(100);
                        self.input(Input::Checked(id, verdict));
                    }
                }
                Effect::Cancel(_) => self.cancels += 1,
                Effect::Keep(starts) => self.kept = Some(starts),
                Effect::Broadcast(message) => {
                    self.messages += 1;
                    self.input(Input::Delivered(LOCAL, message));
                }
            }
        }
    }

    fn wait(&mut self, seconds: u64) {
        let end = self.now + Duration::from_secs(seconds);
        while let Some(at) = self.checker.poll_timeout().filter(|at| *at <= end) {
            self.now = self.now.max(at);
            self.checker.handle_timeout(self.now, |_| self.is_busy);
            self.drain();
        }
        self.now = self.now.max(end);
    }

    fn own(&self) -> NodeResults {
        self.checker.results().next().unwrap().1.clone()
    }

    fn verdicts(&self) -> Vec<Verdict> {
        self.own().verdicts.into_values().collect()
    }
}

#[test]
fn checks_recur_but_only_changes_are_sent() {
    let mut host = Host::with(1, Some(Verdict::Passed));
    host.wait(1000);

    // One message has the verdict, and one the records of starts.
    assert_eq!((host.runs, host.messages), (4, 2));
}

#[test]
fn repair_is_noticed_before_the_interval_ends() {
    let mut host = Host::with(1, Some(Verdict::Failed("x\n".repeat(1000))));
    host.wait(5);
    let is_short = |text: &str| text.len() <= 300 && !text.contains('\n');
    assert!(matches!(&host.verdicts()[..], [Verdict::Failed(text)] if is_short(text)));
    host.verdict = Some(Verdict::Passed);
    host.wait(30);
    assert_eq!(host.verdicts(), [Verdict::Passed]);
}

#[test]
fn thousands_of_checks_use_a_tenth_of_the_time_and_all_get_their_turn() {
    let mut host = Host::with(3000, Some(Verdict::Failed("x".into())));
    host.wait(101);
    assert_eq!(host.runs, 100);
    host.wait(2910);
    assert_eq!(host.verdicts().len(), 3000);
}

#[test]
fn constant_changes_repeat_a_check_at_a_limited_rate() {
    let mut host = Host::with(1, Some(Verdict::Passed));
    for _ in 0..100 {
        host.input(Input::CibChanged { configuration: true });
        host.wait(1);
    }
    assert_eq!(host.runs, 4);
    host.checks = vec![validation("changed")];
    host.input(Input::CibChanged { configuration: true });
    host.wait(3);
    assert!(host.own().verdicts.into_keys().eq([host.checks[0].id()]));
}

#[test]
fn hung_checks_are_unknown_and_do_not_accumulate() {
    let mut host = Host::with(10, None);
    host.wait(1000);
    assert_eq!((host.runs, host.cancels), (4, 4));
    assert!(host.verdicts().iter().all(|verdict| matches!(verdict, Verdict::Unknown(_))));
    host.verdict = Some(Verdict::Passed);
    for id in host.own().verdicts.into_keys() {
        host.input(Input::Checked(id, Verdict::Failed("killed".into())));
    }
    host.wait(20);
    assert_eq!(host.verdicts(), vec![Verdict::Passed; 10]);
}

#[test]
fn validation_yields_to_operations_of_its_resource() {
    let mut host = Host { is_busy: true, ..Host::with(1, None) };
    host.wait(60);
    assert_eq!(host.runs, 0);
    host.is_busy = false;
    host.wait(5);
    host.input(Input::OperationBegan("other".into()));
    assert_eq!((host.runs, host.cancels), (1, 0));
    host.input(Input::OperationBegan("0".into()));
    host.input(Input::Checked(host.checks[0].id(), Verdict::Failed("killed".into())));
    host.wait(1);
    assert_eq!((host.cancels, host.verdicts()), (1, vec![]));
}

#[test]
fn recheck_marks_results_stale_until_they_are_confirmed() {
    let mut host = Host::with(5, Some(Verdict::Passed));
    host.wait(60);
    host.input(Input::Delivered(NodeId(2), Message::Recheck));
    assert_eq!((host.own().stale.len(), host.verdicts().len()), (5, 5));
    host.wait(1);
    assert_eq!((host.own().stale.len(), host.runs), (0, 10));
}

#[test]
fn nothing_runs_when_disabled() {
    let mut host = Host::with(1, Some(Verdict::Passed));
    host.wait(5);
    assert_eq!(host.verdicts(), [Verdict::Passed]);
    host.input(Input::Interval(None));
    host.wait(1000);
    assert_eq!((host.runs, host.checker.poll_timeout()), (1, None));
}

#[test]
fn only_definite_validation_errors_fail() {
    let failing = |provider| {
        let verdict = |code| Verdict::of_validation(&agent(provider), &Outcome::done(code));
        (0..10).filter(|code| matches!(verdict(*code), Verdict::Failed(_))).collect::<Vec<_>>()
    };
    assert_eq!(failing("x"), [2, 4, 5, 6]);
    assert_eq!(failing("systole"), [1, 2, 4, 5, 6]);
}

#[test]
fn an_inconclusive_failure_is_checked_again_after_a_change_of_the_status() {
    let mut host = Host::with(1, Some(Verdict::Failed("/dev/drbd0 does not exist".into())));
    host.checks[0].is_conclusive = false;
    host.wait(100);
    assert_eq!(host.runs, 1);

    host.verdict = Some(Verdict::Passed);
    host.input(Input::CibChanged { configuration: false });
    host.wait(5);
    assert_eq!(host.verdicts(), [Verdict::Passed]);
}

/// A host on which resource 0 has started, and whose check of it may fail for the lack of a prerequisite.
fn host_with_excused_check(verdict: Verdict) -> Host {
    let mut host = Host::with(1, Some(verdict));
    host.checks[0].is_conclusive = false;
    host.checks[0].excused_by = vec![("beta".to_owned(), "0".to_owned())];
    host.start("0");
    host.wait(20);
    host
}

impl Host {
    fn start(&mut self, resource: &str) {
        let operation = Operation {
            resource: resource.to_owned(),
            action: "start".to_owned(),
            interval_ms: 0,
            timeout_ms: 20_000,
            start_delay_ms: 0,
            agent: agent("x"),
            params: Default::default(),
            tag: String::new(),
        };
        let report = crm_executor::Report {
            operation,
            call: 1,
            outcome: Outcome::done(0),
            started: self.now,
            ran: Duration::ZERO,
            queued: Duration::ZERO,
        };
        self.checker.operation_ended(self.now, 1, "beta", &report);
    }

    fn recheck(&mut self, verdict: Verdict) {
        self.verdict = Some(verdict);
        self.wait(400);
    }

    fn has_record(&self) -> bool {
        self.kept.as_ref().unwrap().get("beta").is_some_and(|own| own.contains_key("0"))
    }
}

#[test]
fn a_check_that_has_passed_and_then_fails_outdates_an_earlier_start() {
    let mut host = host_with_excused_check(Verdict::Passed);
    assert!(host.has_record());

    host.recheck(Verdict::Failed("no certificate".into()));
    assert!(!host.has_record());
}

#[test]
fn a_check_that_passes_only_beside_its_prerequisite_leaves_an_earlier_start_valid() {
    let unmounted = || Verdict::Failed("/srv/www does not exist".into());
    let mut host = host_with_excused_check(unmounted());

    // The prerequisite comes and goes between two listings.
    host.wait(60);
    host.start("fs");
    host.verdict = Some(Verdict::Passed);
    host.input(Input::Listed(host.checks.clone()));
    host.wait(1);
    assert_eq!(host.verdicts(), [Verdict::Passed]);

    host.recheck(unmounted());
    assert!(host.has_record());
}
