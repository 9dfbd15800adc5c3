//! Tests that need Pacemaker installed: run them under `cargo xtask debian-13`. Those of the takeover and of
//! automation also run under `cargo xtask debian-12`.

mod ansible;
mod automation;
mod hosts;
mod takeover;

use tests_lab::Daemons;

/// With `RECORD=1`, the differences from Pacemaker 2.1 are stored instead.
#[test]
#[ignore = "needs root and packages"]
fn pacemaker_3_calls_agents_as_recorded() {
    let release = std::fs::read_to_string("/etc/debian_version").unwrap();
    assert!(release.starts_with("13"), "run this test under 'cargo xtask debian-13'");

    crate::oracle::play_all(Daemons::Pacemaker, |mut file, transcript| {
        if std::env::var_os("RECORD").is_some() {
            file.record_newer(&transcript);
        }
        file.check_newer(&transcript)
    });
}
