//! Agent calls recorded under Pacemaker, as expected results for Systole; see `README.md`.
//!
//! A [`Scenario`] runs on a [`Stack`]: Pacemaker or Systole on lab hosts, or the simulator. The calls of its
//! agents become a transcript, which a [`File`] compares with the recorded one.

#![forbid(unsafe_code)]

mod call;
mod configuration;
mod file;
mod scenario;
mod transcript;

use std::time::Duration;

pub use call::{Call, Outcome};
pub use configuration::{Device, base_configuration};
pub use file::File;
pub use scenario::{Action, Scenario, Tool};

use transcript::Transcript;

/// The nodes of every scenario.
pub const NODES: [&str; 3] = ["node1", "node2", "node3"];

/// The directory with the agents.
pub const AGENTS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/agents");

/// The OCF provider of the resource agents.
pub const PROVIDER: &str = "oracle";

/// The resource agent types and their metadata, one for OCF 1.1 and one for OCF 1.0.
pub const TYPES: [(&str, &str); 2] = [
    ("recorder", include_str!("../agents/recorder.xml")),
    ("legacy", include_str!("../agents/legacy.xml")),
];

/// Polling interval for new calls.
const TICK: Duration = Duration::from_millis(250);
/// Time without new calls before checking whether the DC is idle.
const QUIET: Duration = Duration::from_secs(1);
/// How long an idle cluster is watched. Every recurring monitor runs within this time.
const WATCH: Duration = Duration::from_millis(2500);
/// Timeout of a step.
const STEP_MAX: Duration = Duration::from_secs(180);

/// A running cluster with the recording agents.
pub trait Stack {
    /// Executes one action of a step.
    fn perform(&mut self, action: &Action);
    /// Advances time, and returns the agent calls since the previous invocation.
    fn pass(&mut self, time: Duration) -> Vec<Call>;
    /// Whether there is an idle DC.
    fn is_idle(&mut self) -> bool;
    /// The CIB, as XML.
    fn cib(&mut self) -> String;
    /// The nodes that lost power since the previous invocation.
    fn fenced(&mut self) -> Vec<String>;
}

/// Runs a scenario and returns its transcript.
pub fn play(scenario: &Scenario, stack: &mut dyn Stack) -> String {
    let mut transcript = Transcript::new(scenario);
    for step in &scenario.steps {
        for action in &step.actions {
            match action {
                Action::Wait(time) => _ = transcript.add(stack.pass(*time)),
                action => stack.perform(action),
            }
        }
        let settled = settle(stack, &mut transcript);
        transcript.end_step(step, settled, &stack.fenced(), &stack.cib());
    }
    transcript.into_text()
}

/// Waits until the DC is idle and only recurring monitors run; `false` on timeout.
fn settle(stack: &mut dyn Stack, transcript: &mut Transcript) -> bool {
    let (mut now, mut quiet_from) = (Duration::ZERO, Duration::ZERO);
    while now < STEP_MAX {
        now += TICK;
        if let Some(runs_for) = transcript.add(stack.pass(TICK)) {
            quiet_from = quiet_from.max(now + runs_for);
        }
        if now < quiet_from + QUIET {
            continue;
        }
        if !stack.is_idle() {
            quiet_from = now;
            continue;
        }
        let mut news = transcript.add(stack.pass(Duration::ZERO));
        transcript.watch_monitors();
        now += WATCH;
        news = news.max(transcript.add(stack.pass(WATCH)));
        match news {
            None if stack.is_idle() => return true,
            _ => quiet_from = now + news.unwrap_or_default(),
        }
    }
    false
}
