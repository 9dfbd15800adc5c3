//! Fixed seeds, and mutants that show that the checks work.

use tests_database::{Mutant, run, run_restores, run_special};

#[test]
fn fixed_seeds_pass() {
    const ONCE_FAILED: [u64; 3] = [
        // The most advanced standby had recycled the log that the promoted ones tried to fetch.
        1_798_351_237_210,
        // An isolated standby followed the former primary, which was then promoted by hand.
        1_798_351_233_906,
        // A standby was promoted by hand while its rewind was pending.
        1_798_360_223,
    ];
    for seed in (0..200).chain(ONCE_FAILED) {
        assert_eq!(run(seed, None, false).err(), None, "seed {seed}");
    }
}

#[test]
fn fixed_seeds_with_special_members_pass() {
    for seed in 0..40 {
        assert_eq!(run_special(seed, false).err(), None, "seed {seed}");
    }
}

#[test]
fn fixed_seeds_with_restores_pass() {
    // A restore began between the record of a new timeline and the promotion of the server.
    const ONCE_FAILED: [u64; 1] = [955];
    for seed in (0..60).chain(ONCE_FAILED) {
        assert_eq!(run_restores(seed, false).err(), None, "seed {seed}");
    }
}

#[test]
fn every_mutant_violates_an_invariant() {
    let is_unsafe = |error: String| {
        ["is lost", "two primaries", "different log"].iter().any(|text| error.contains(text))
    };
    let mut undetected = Vec::new();
    for mutant in Mutant::ALL {
        let found = (0..300).find(|seed| run(*seed, Some(mutant), false).is_err_and(is_unsafe));
        println!("{mutant:?}: seed {found:?}");
        if found.is_none() {
            undetected.push(mutant);
        }
    }
    assert_eq!(undetected, []);
}
