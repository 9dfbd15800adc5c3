//! The report that the DC cannot complete its plan.

use super::*;

/// A stop that waits for an action which cannot be executed.
fn blocked_stop(plan: u32) -> Input {
    let Input::Planned { result: Ok(mut transition), .. } = stopping(plan) else {
        unreachable!("it is a plan")
    };
    let mut action = transition.synapses[0].action.clone();
    action.id = 99;
    transition.synapses[0].inputs.push(action.id);
    transition.outside.push(Outside { action, inputs: vec![] });
    Input::Planned { plan, result: Ok(transition), input: None }
}

/// Changes the configuration, and answers the request for a plan. Returns, for each report, whether it says "blocked".
fn reports(test: &mut Test, now: Instant, answer: fn(u32) -> Input) -> Vec<bool> {
    let change = CibChange { configuration: true, ..CibChange::default() };
    test.controller.handle(now, Input::CibChanged(change));

    let mut reports = Vec::new();
    let mut answered = 0;
    while answered != test.plans() {
        answered = test.plans();
        test.controller.handle(now, answer(answered));
        test.controller.handle_timeout(now + Duration::from_secs(1));
    }
    while let Some(effect) = test.controller.poll_effect() {
        let Effect::Cib(updates) = effect else { continue };
        for update in updates {
            if let Update::Blocked { reason, .. } = update {
                reports.push(reason.is_some());
            }
        }
    }
    reports
}

#[test]
fn the_report_ends_as_soon_as_a_plan_begins_that_can_be_completed() {
    let mut test = Test::new(1);
    let after = |seconds| NOW + Duration::from_secs(seconds);

    assert_eq!(reports(&mut test, after(0), blocked_stop), [true]);
    assert!(reports(&mut test, after(2), blocked_stop).is_empty());
    assert_eq!(reports(&mut test, after(4), stopping), [false], "the stop has not ended yet");
}
