//! Agents get the same calls as under Pacemaker: the scenarios of `tests/oracle` on real daemons.

use std::sync::Mutex;

use tests_lab::{Daemons, Recorded};
use tests_oracle::File;

/// Scenarios mostly wait, so several clusters run them concurrently.
const CLUSTERS: usize = 4;

/// Runs all scenarios, and passes each file with its transcript to `judge`.
pub(crate) fn play_all(
    daemons: Daemons,
    judge: impl Fn(File, String) -> Result<(), String> + Sync,
) {
    let files = File::all();
    let clusters = CLUSTERS.min(files.len());
    let (files, wrong) = (Mutex::new(files.into_iter().enumerate()), Mutex::new(Vec::new()));
    let next = || files.lock().unwrap().next();
    let play = || {
        let mut cluster = Recorded::start(daemons).unwrap();
        while let Some((number, file)) = next() {
            let transcript = cluster.play(&file.scenario(&format!("-s{number}s")));
            println!("{} has been played", file.name);
            wrong.lock().unwrap().extend(judge(file, transcript).err());
        }
    };
    std::thread::scope(|scope| (0..clusters).for_each(|_| _ = scope.spawn(play)));
    let wrong = wrong.into_inner().unwrap();
    assert!(wrong.is_empty(), "{} wrong\n{}", wrong.len(), wrong.join("\n"));
}

/// With `RECORD=1`, Pacemaker runs the scenarios instead, and its transcripts are stored.
#[test]
#[ignore = "needs root and packages"]
fn agents_see_what_they_see_under_pacemaker() {
    if std::env::var_os("RECORD").is_some() {
        return play_all(Daemons::Pacemaker, |mut file, transcript| {
            file.record(transcript);
            Ok(())
        });
    }
    play_all(Daemons::Systole, |file, transcript| file.check(&transcript));
}
