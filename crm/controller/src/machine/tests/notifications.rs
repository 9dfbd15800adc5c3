//! Tracking of outstanding post-notifications.

use super::*;

const PROMOTES: (&str, &str) = ("CRM_meta_notify", "true");
const TELLS: [(&str, &str); 2] =
    [("CRM_meta_notify_type", "post"), ("CRM_meta_notify_operation", "promote")];

/// Whether the post-notification for this operation of `db` is recorded as outstanding; `None` if nothing is
/// recorded.
fn untold(effects: &[Effect], operation: &str) -> Option<bool> {
    effects.iter().find_map(|effect| {
        let Effect::Cib(updates) = effect else { return None };
        updates.iter().find_map(|update| match update {
            Update::History(_, resources) => resources.get("db")?.untold.get(operation).copied(),
            _ => None,
        })
    })
}

/// Answers the DC's plan request with this operation on `db` on node 2.
fn planned(test: &mut Test, operation: &str, attributes: &[(&str, &str)]) -> Vec<Effect> {
    let plan = test.plans();
    let Input::Planned { result: Ok(mut transition), .. } = stopping(plan) else {
        unreachable!("it is a plan")
    };
    let action = &mut transition.synapses[0].action;
    action.operation = operation.into();
    let attributes = attributes.iter().map(|(name, value)| ((*name).into(), (*value).into()));
    action.attributes = attributes.collect();
    test.handle(Input::Planned { plan, result: Ok(transition), input: None })
}

/// The next plan then sends the notifications that an aborted one did not, even though the promotion has
/// already ended.
#[test]
fn promotion_is_marked_until_its_post_notifications_are_sent() {
    let mut test = Test::new(1);
    let effects = planned(&mut test, "promote", &[PROMOTES]);
    assert_eq!(untold(&effects, "promote"), Some(true), "{effects:?}");
    let ordered = effects.into_iter().find_map(|effect| match effect {
        Effect::Broadcast(Message::Execute { operation, .. }) => Some(operation),
        _ => None,
    });
    test.hear(3, Message::Replan { reason: "something happened".into() });
    let plan = test.plans();
    test.hear(2, has_ended("n2", ordered.expect("it is promoted")));
    planned(&mut test, "notify", &TELLS);
    assert_eq!(test.plans(), plan + 1, "the plan did not know that it has ended");
    let effects = planned(&mut test, "notify", &TELLS);
    assert_eq!(untold(&effects, "promote"), Some(false), "{effects:?}");
}

/// A node that republishes its history must preserve the mark.
#[test]
fn node_tracks_outstanding_notifications_of_its_instance() {
    let mut test = Test::new(2);
    let mut run = |action: &str, params: &[(&str, &str)]| {
        let params = params.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
        let operation = Operation { params: params.collect(), ..operation(action) };
        let to = NodeId(2);
        test.hear(1, Message::Execute { to, operation, remote: None, instance: true });
        untold(&test.view(&[(1, 1), (2, 2), (3, 3)]), "promote")
    };
    assert_eq!(run("promote", &[]), None, "its clone has no notifications");
    assert_eq!(run("promote", &[PROMOTES]), Some(true));
    let of_start = [TELLS[0], ("CRM_meta_notify_operation", "start")];
    assert_eq!(run("notify", &of_start), Some(true), "another instance has started meanwhile");
    assert_eq!(run("notify", &TELLS), Some(false));
}

#[test]
fn instance_found_on_a_remote_node_is_notified_of_an_earlier_promotion() {
    let mut test = Test::new(2);
    let mut run = |action: &str, params: &[(&str, &str)]| {
        let params = params.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
        let operation = Operation { params: params.collect(), ..operation(action) };
        let (to, order) = (NodeId(2), operation.clone());
        test.hear(1, Message::Execute { to, operation: order, remote: None, instance: true });
        let (outcome, ran) = (Outcome::done(code::OK), Duration::ZERO);
        let report = Report { operation, call: 1, outcome, started: NOW, ran, queued: ran };
        test.handle(Input::Report(report));
    };
    run("promote", &[PROMOTES]);
    run("notify", &TELLS);
    let effects = test.hear(3, has_ended("far", operation("monitor")));
    assert_eq!(untold(&effects, "promote"), Some(true), "{effects:?}");
    let plans = |e: &Effect| matches!(e, Effect::Broadcast(Message::Replan { .. }));
    assert!(effects.iter().any(plans), "{effects:?}");
    let effects = test.hear(3, has_ended("far", operation("monitor")));
    assert!(!effects.iter().any(plans), "the next plan has it told already: {effects:?}");
}
