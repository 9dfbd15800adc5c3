//! Tests that need Debian 13 with Pacemaker installed: run them under `cargo xtask debian-13`.

mod ansible;
mod hosts;
mod takeover;

use tests_lab::Daemons;

/// With `RECORD=1`, the differences from Pacemaker 2.1 are stored instead.
#[test]
fn pacemaker_3_calls_agents_as_recorded() {
    hosts::assert_release();
    crate::oracle::play_all(Daemons::Pacemaker, |mut file, transcript| {
        if std::env::var_os("RECORD").is_some() {
            file.record_newer(&transcript);
        }
        file.check_newer(&transcript)
    });
}
