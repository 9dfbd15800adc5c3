//! The quick configurations of the model checker, and mutants that show that it can find a loss.

use tests_database::Mutant;
use tests_database::model::{Bounds, check};

fn assert_safe(bounds: Bounds) {
    match check(bounds, &[]) {
        Ok(states) => println!("{}: {states} states", bounds.name),
        Err(error) => panic!("{error}"),
    }
}

fn assert_loses(bounds: Bounds, mutants: &'static [Mutant]) {
    let error = check(bounds, mutants).expect_err("the mutants are detected");
    println!("{mutants:?}: {error}");
    assert!(error.contains("an acknowledged commit is lost"), "{error}");
}

#[test]
fn no_interrupted_election_loses_a_commit() {
    assert_safe(Bounds::QUICK_ELECTION);
}

#[test]
fn no_reverted_volume_loses_a_commit() {
    assert_safe(Bounds::QUICK_VOLUME);
}

#[test]
fn no_evident_revert_of_a_node_loses_a_commit() {
    assert_safe(Bounds::QUICK_NODE);
}

#[test]
fn a_reverted_volume_loses_a_commit_without_the_copy_beside_the_cib() {
    assert_loses(Bounds::QUICK_VOLUME, &[Mutant::ProgressOnlyInVolume]);
}

#[test]
fn a_reverted_primary_loses_a_commit_without_its_serial() {
    assert_loses(Bounds::QUICK_NODE, &[Mutant::OwnSerialIgnored]);
}

#[test]
fn a_wrong_election_loses_a_commit() {
    assert_safe(Bounds::QUICK_LAG);
    assert_loses(Bounds::QUICK_LAG, &[Mutant::WinnerIgnored]);

    // The wrong primary notices that it lacks acknowledged log, which is the first violation.
    let error = check(Bounds::QUICK_LAG, &[Mutant::AbsentVoterCounted]).unwrap_err();
    assert!(error.contains("reports a loss of log"), "{error}");
}

#[test]
fn an_election_that_never_happens_is_found() {
    let error = check(Bounds::QUICK_LAG, &[Mutant::NoCandidate]).unwrap_err();
    assert!(error.contains("no primary is elected"), "{error}");
}
