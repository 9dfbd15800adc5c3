//! Short rounds of `cargo xtask chaos`.

use std::path::Path;

use tests_chaos::{Report, Script, run, split};

/// The host whose power is cut may be back before it is fenced. The partition outlasts the grace period, so
/// there is always a fence.
const FAULTS: &str = "\
hosts 3 boot 300
at 200 for 500 operator update alpha
at 500 for 2500 cut-power node2
at 1000 for 2000 device node2 slow
at 2500 for 600 operator create
at 6000 for 11000 split node1,node2 node3
at 7000 for 1000 operator update beta
at 18000 for 2000 agent gamma monitor node1 fails
at 18500 for 300 kill-daemon node3
";

/// Pauses of a daemon and of a whole host.
const PAUSES: &str = "\
hosts 3 boot 300
at 200 for 1200 stop-daemon node1
at 5000 for 2500 freeze node1
";

fn play(faults: &str, directory: &str) -> Report {
    let script: Script = faults.parse().unwrap();
    let keep = Path::new(env!("CARGO_TARGET_TMPDIR")).join(directory);
    let report = run(&script, &keep, false).unwrap();
    assert_eq!(report.violations, [""; 0], "see {}", keep.display());
    report
}

#[test]
#[ignore = "needs root and packages"]
fn changes_are_accepted_while_a_node_is_paused_and_it_rejoins() {
    let report = play(PAUSES, "pauses");
    println!("{report:?}");
    assert!(report.fences == 0 && report.pauses.is_some(), "{report:?}");
}

#[test]
#[ignore = "needs root and packages"]
fn the_invariants_hold_during_a_short_list_of_faults() {
    let report = play(FAULTS, "chaos");
    assert!(report.fences > 0 && report.acknowledged > 0, "{report:?}");
}

#[test]
#[ignore = "needs root and packages"]
fn the_invariants_hold_if_daemons_are_killed_during_actions() {
    play(include_str!("../../chaos/replays/orphans"), "orphans");
}

#[test]
#[ignore = "needs root and packages"]
fn exactly_one_node_survives_a_two_node_partition() {
    let keep = Path::new(env!("CARGO_TARGET_TMPDIR")).join("splits");
    let mut violations = Vec::new();
    split(2, 1, (&keep, false), |_, split| violations.push(split.violations.clone())).unwrap();
    assert_eq!(violations, [[""; 0]; 2], "see {}", keep.display());
}
