use std::time::Duration;

use super::{Command, split};

#[track_caller]
fn check(text: &str, expected: &[&str]) {
    assert_eq!(split(text).as_deref().expect(text), expected);
}

#[test]
fn words() {
    check("", &[]);
    check("  -e A=1   -v /a:/b ", &["-e", "A=1", "-v", "/a:/b"]);
    check("-e 'A=one two' \"x y\"z", &["-e", "A=one two", "x yz"]);
    check(r#"a\ b "c\"d" 'e\f' ''"#, &["a b", "c\"d", "e\\f", ""]);
}

#[test]
fn unfinished_quotes_are_refused() {
    assert_eq!(split("'a"), None);
    assert_eq!(split("a \"b"), None);
    assert_eq!(split("a\\"), None);
}

#[test]
fn a_failed_check_is_reported_with_both_streams() {
    let shell = Command::find("/bin/sh").unwrap();
    let verdict = |script: &str| {
        let mut process = shell.process();
        process.args(["-c", script]);
        shell.call_within(Duration::from_secs(120), process, None).unwrap()
    };

    assert_eq!(verdict("seq 9999; echo; exit 2").unwrap_err(), "exited with 2: 9999");
    assert_eq!(verdict("echo out; echo err >&2; exit 1").unwrap_err(), "exited with 1: err; out");
    assert_eq!(verdict("exit 1").unwrap_err(), "exited with 1: no message");
    assert_eq!(verdict("head -c 70000000 /dev/zero"), Ok(()));
}

#[test]
fn a_later_warning_does_not_hide_the_error() {
    let error_line = |stderr: &str| {
        let status = std::process::ExitStatus::default();
        super::error_line(&std::process::Output {
            status,
            stdout: Vec::new(),
            stderr: stderr.into(),
        })
    };
    let warning = r#"time="2027-01-04T10:00:00Z" level=warning msg="Failed to unmount a layer""#;

    let error = "Error: no such container web";
    assert_eq!(error_line(&format!("{error}\n{warning}\n")), error);
    assert_eq!(error_line(warning), warning);
}
