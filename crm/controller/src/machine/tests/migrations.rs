//! Tracking and reprobing of inbound migrations.

use super::*;

/// The target probed the resource with a clock that is an hour ahead. By the source's clock the migration
/// would precede the probe, and a plan would conclude that the resource has not arrived.
#[test]
fn migration_is_dated_after_the_targets_operations_despite_clock_skew() {
    let mut test = Test::new(2);
    let report = |operation, started| Report {
        operation,
        call: 1,
        outcome: Outcome::done(code::OK),
        started,
        ran: Duration::ZERO,
        queued: Duration::ZERO,
    };
    let said = |effects: Vec<Effect>| -> WireReport {
        let result = effects.into_iter().find_map(|effect| match effect {
            Effect::Broadcast(Message::Result { report }) => Some(*report),
            _ => None,
        });
        result.expect("a result is told")
    };
    let mut probed = said(test.handle(Input::Report(report(operation("monitor"), NOW))));
    probed.started_s += 3600;
    test.hear(3, Message::Result { report: Box::new(probed.clone()) });
    let mut migration = operation("migrate_to");
    migration.params.push(("CRM_meta_migrate_target".into(), "n3".into()));
    let told = said(test.handle(Input::Report(report(migration, NOW))));
    assert!(told.started_s >= probed.started_s);
    let told = said(test.handle(Input::Report(report(operation("start"), NOW))));
    assert!(told.started_s < probed.started_s, "nothing else is affected");
}

/// The target of a migration probes the resource with the source's parameters.
#[test]
fn the_target_of_a_migration_expects_the_resource_with_its_parameters() {
    let mut test = Test::new(2);
    let mut operation = operation("migrate_to");
    operation.params.push(("CRM_meta_migrate_target".into(), "n2".into()));
    operation.params.push(("ip".into(), "1".into()));
    let to = NodeId(1);
    let order =
        Message::Execute { to, operation: operation.clone(), remote: None, instance: false };
    let effects = test.hear(1, order);
    assert!(effects.contains(&Effect::Execute(crm_executor::Input::Expect(operation))));
}

/// Otherwise a queued migration would arrive at a host that does not expect it.
#[test]
fn queued_migrations_to_a_lost_or_rejoined_node_are_cancelled() {
    let lost_target = |effects: &[Effect]| {
        let node = "n3".to_owned();
        effects.contains(&Effect::Execute(crm_executor::Input::TargetLost { node }))
    };
    let mut test = Test::new(2);
    test.nobody_new = true;
    assert!(!lost_target(&test.view(&[(1, 1), (2, 2), (3, 3)])));
    assert!(lost_target(&test.view(&[(1, 1), (2, 2)])));
    test.nobody_new = false;
    assert!(lost_target(&test.view(&[(1, 1), (2, 2), (3, 3)])));
}

#[test]
fn migration_from_a_lost_node_is_reprobed() {
    let busy = [InFlightOperation::of_operation(&operation("migrate_to"), "n1", false)];
    assert!(Test::migrating().tells_with(&[(1, 1), (2, 2)], &busy), "its source goes on");
    assert!(!Test::migrating().tells(&[(1, 1), (2, 2)]), "its source has ended it unheard");
    assert!(!Test::migrating().tells(&[(2, 2), (3, 3)]), "its source is lost");
    assert!(!Test::migrating().tells(&[(1, 9), (2, 2), (3, 3)]), "its source was restarted");
}

/// Only the source's history records the resource's location until the target has done its part.
#[test]
fn finished_migrate_to_is_reprobed_once_its_source_is_lost() {
    let ended = || {
        let mut test = Test::migrating();
        test.hear(1, has_ended("n1", operation("migrate_to")));
        test
    };
    assert!(ended().tells(&[(1, 1), (2, 2)]), "its source tells");
    assert!(!ended().tells(&[(2, 2), (3, 3)]), "its source is lost");
    assert!(!ended().tells(&[(1, 9), (2, 2)]), "its source was restarted");
    let mut fenced = ended();
    fenced.handle(is_fenced(1, false));
    assert!(!fenced.tells(&[(2, 2), (3, 3)]), "its source is fenced");
    for done in ["migrate_from", "stop"] {
        let mut test = ended();
        test.run(done, code::OK);
        assert!(test.tells(&[(2, 2), (3, 3)]), "{done}");
    }
}

#[test]
fn completed_migration_survives_the_loss_of_its_source() {
    let mut test = Test::migrating();
    test.run("migrate_from", code::OK);
    assert!(test.tells(&[(2, 2), (3, 3)]));
}

/// The partitioned source continues the migration, so the resource may arrive after this node has stopped it.
#[test]
fn resource_stopped_while_its_source_was_partitioned_is_reprobed() {
    let mut test = Test::migrating();
    assert!(!test.tells(&[(2, 2)]));
    test.run("stop", code::OK);
    assert!(!test.tells(&[(2, 2), (3, 3)]), "its source is still lost");
    test.run("stop", code::OK);
    assert!(!test.tells(&[(1, 1), (2, 2), (3, 3)]), "its source is back");
    test.run("stop", code::OK);
    assert!(test.tells(&[(2, 2), (3, 3)]), "nothing is under way any more");
}

/// Otherwise a plan would start the dependents of `db` before `db` is started again.
#[test]
fn in_flight_stop_is_published_despite_a_reprobe() {
    let mut test = Test::migrating();
    let to = NodeId(2);
    test.hear(
        1,
        Message::Execute { to, operation: operation("stop"), remote: None, instance: false },
    );
    assert!(test.tells(&[(2, 2), (3, 3)]));
}

/// The nodes that are asked to discard their probe result for `db`.
fn reprobed(effects: &[Effect]) -> Vec<u32> {
    let reprobed = |effect: &Effect| match effect {
        Effect::Broadcast(Message::Forget { to, resource, tag: Some(_), .. }) => {
            assert_eq!(resource.as_deref(), Some("db"));
            Some(to.0)
        }
        _ => None,
    };
    effects.iter().filter_map(reprobed).collect()
}

#[test]
fn unplanned_migration_is_probed_when_it_ends() {
    let mut test = Test::new(1);
    let mut operation = operation("migrate_to");
    operation.params.push(("CRM_meta_migrate_target".into(), "n2".into()));
    let effects = test.hear(3, has_ended("n3", operation.clone()));
    assert_eq!(reprobed(&effects), [2]);

    // A probe would find no connection there, and the remote node would be fenced for that.
    operation.agent.provider = Some("pacemaker".into());
    operation.agent.name = "remote".into();
    assert!(reprobed(&test.hear(3, has_ended("n3", operation))).is_empty());
}

/// Node 1 receives a request for node 3 to migrate `db` to node 2.
fn migrating_to_2() -> (Test, Message) {
    let mut operation = operation("migrate_to");
    operation.params.push(("CRM_meta_migrate_target".into(), "n2".into()));
    let to = NodeId(3);
    let execute = Message::Execute { to, operation, remote: None, instance: false };
    let mut test = Test::new(1);
    test.hear(1, execute.clone());
    (test, execute)
}

#[test]
fn migration_from_a_fenced_node_is_probed_first() {
    let (mut test, _) = migrating_to_2();
    assert_eq!(reprobed(&test.handle(is_fenced(3, false))), [2]);
    assert_eq!(reprobed(&test.handle(is_fenced(3, false))), [0; 0], "once");
}

/// The target's new daemon does not know about inbound migrations from the lost node.
#[test]
fn a_restarted_target_is_probed_as_well() {
    let (mut test, _) = migrating_to_2();
    test.view(&[(1, 1), (2, 9)]);
    assert_eq!(reprobed(&test.handle(is_fenced(3, false))), [2]);

    let (mut test, _) = migrating_to_2();
    test.view(&[(1, 1), (2, 9), (3, 3)]);
    assert_eq!(reprobed(&test.handle(is_fenced(3, false))), [0; 0], "its source was heard");
}

#[test]
fn migration_starts_only_after_safe_delivery() {
    let (_, migration) = migrating_to_2();
    assert_eq!(migration.guarantee(), Guarantee::Safe);
    let to = NodeId(3);
    let start =
        Message::Execute { to, operation: operation("start"), remote: None, instance: false };
    assert_eq!(start.guarantee(), Guarantee::Agreed);
}

#[test]
fn migration_to_another_node_causes_no_local_reprobe() {
    let mut test = Test::new(2);
    test.run("monitor", code::NOT_RUNNING);
    let mut operation = operation("migrate_to");
    operation.params.push(("CRM_meta_migrate_target".into(), "n3".into()));
    let to = NodeId(1);
    test.hear(1, Message::Execute { to, operation, remote: None, instance: false });
    assert!(test.tells(&[(2, 2), (3, 3)]));
}

/// A probe result may predate the request, so the request is repeated.
#[test]
fn possibly_undelivered_reprobe_is_repeated() {
    let (mut test, _) = migrating_to_2();
    assert_eq!(reprobed(&test.handle(is_fenced(3, false))), [2]);
    assert_eq!(reprobed(&test.view(&[(1, 1), (2, 2)])), [2]);
}
