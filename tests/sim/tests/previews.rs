//! Previews of changes, compared with what then happens.

use membership_base::mutant::{self, Mutant};
use tests_sim::{CHANGES_PER_RUN, Scenario, Script, previews, reversed_migrations};

/// The violations in the runs with these seeds.
fn violations(script: Script, seeds: u64, mutant: Option<Mutant>) -> Vec<String> {
    let all = move || {
        mutant::set(mutant);
        let run = |seed: u64| {
            let nodes = 2 + u32::from(!seed.is_multiple_of(3));
            let violation =
                script(&Scenario { nodes, seed, chaos_ms: 0, trace: false }).violation?;
            Some(format!("seed {seed} on {nodes} nodes: {violation}"))
        };
        // A mutant only has to be caught once.
        (1..=seeds).filter_map(run).take(if mutant.is_some() { 1 } else { 20 }).collect()
    };
    // The immediate consequences of a step are handled recursively.
    let run = std::thread::Builder::new().stack_size(256 << 20).spawn(all);
    run.expect("a thread can be started").join().expect("the seeds can be run")
}

#[test]
fn a_change_interrupts_only_what_its_preview_names() {
    let wrong = violations(previews, tests_effort::share(5000 / CHANGES_PER_RUN), None);
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn a_preview_that_forgets_the_members_is_caught() {
    let wrong = violations(previews, 20, Some(Mutant::PreviewWithoutMembers));
    assert!(wrong.concat().contains("preview: "), "{wrong:?}");
}

#[test]
fn no_change_turns_a_migration_into_a_restart() {
    let wrong = violations(reversed_migrations, tests_effort::share(20), None);
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn a_guard_that_ignores_migrations_is_caught() {
    let wrong = violations(reversed_migrations, 20, Some(Mutant::MigrationUnguarded));
    assert!(wrong.concat().contains("migration: "), "{wrong:?}");
}
