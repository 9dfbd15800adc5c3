//! Oversized input is refused with a message, within 1 GB of address space.

use std::process::Command;

const CIB: &str = "<cib validate-with='pacemaker-4.0' admin_epoch='0' epoch='1' num_updates='0'><configuration>\
    <crm_config/><nodes/><resources/><constraints/></configuration><status/></cib>";

/// Pipes the output of the shell command `input` into `systole ARGUMENTS`.
fn assert_refused(input: &str, arguments: &str) {
    let directory = tempfile::tempdir().expect("a directory");
    std::fs::write(directory.path().join("cib.xml"), CIB).expect("it is writable");

    let script = format!("ulimit -v 1000000; ({input}) | \"$0\" {arguments}");
    let mut shell = Command::new("sh");
    shell.args(["-c", &script, env!("CARGO_BIN_EXE_systole")]);
    shell.current_dir(&directory).env("SYSTOLE_RUN_DIR", directory.path());
    let output = shell.output().expect("there is a shell");

    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(matches!(output.status.code(), Some(1..128)), "{script}: {}: {errors}", output.status);
    assert!(errors.contains("too large") || errors.contains("larger than"), "{script}: {errors}");
}

#[test]
fn endless_input_is_refused() {
    for arguments in [
        "cibsecret set r password",
        "crm_verify --xml-pipe",
        "apply --file cib.xml --dry-run -",
        "cluster restore --dry-run /dev/stdin",
    ] {
        assert_refused("cat /dev/zero", arguments);
    }
}

#[test]
fn many_small_items_are_refused() {
    for (start, item, arguments) in [
        ("[", "{\"a\":1},", "cluster restore --dry-run /dev/stdin"),
        ("<cib>", "<a/><a/>", "crm_verify --xml-pipe"),
        ("", "node a", "apply --file cib.xml --dry-run -"),
    ] {
        assert_refused(&format!("echo '{start}'; yes '{item}' | head -n 3000000"), arguments);
    }
}

#[test]
fn a_configuration_that_is_too_large_to_schedule_is_refused() {
    let input =
        "echo '<cib><configuration>'; yes '<primitive/>' | head -n 200000; echo '</configuration>'";
    assert_refused(input, "crm_verify --xml-pipe");
}
