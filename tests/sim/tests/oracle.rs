//! Agents get the same calls as under Pacemaker: the scenarios of `tests/oracle`, whose README explains how
//! to run and change them.

use tests_oracle::File;

/// Agent durations on each node, in milliseconds. The transcripts must not depend on them.
const SPEEDS: [[u64; 3]; 2] = [[20, 60, 150], [150, 40, 10]];

fn check(speeds: [u64; 3], compares_file: bool) {
    let all = move || {
        let check = |mut file: File| {
            let played = tests_sim::play_recorded(&file.scenario(""), speeds);
            let transcript = played.map_err(|why| format!("{}: {why}", file.name))?;
            if compares_file {
                file.expect_difference(&transcript);
            }
            file.check(&transcript)
        };
        File::all().into_iter().filter_map(|file| check(file).err()).collect::<Vec<String>>()
    };
    // Immediate consequences of a step are handled recursively, which may exceed a test's stack.
    let thread = std::thread::Builder::new().stack_size(256 << 20).spawn(all);
    let wrong = thread.expect("a thread can be started").join().expect("scenarios can be played");
    assert!(wrong.is_empty(), "{} wrong with {speeds:?}\n{}", wrong.len(), wrong.join("\n"));
}

#[test]
fn agents_see_what_they_see_under_pacemaker() {
    check(SPEEDS[0], true);
    check(SPEEDS[1], false);
}
