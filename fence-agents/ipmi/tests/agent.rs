//! The fence agent as a process against the embedded BMC on the loopback interface.

use crate::common;

use std::net::{SocketAddr, UdpSocket};
use std::time::{Duration, Instant};

use common::{Switch, agent, bmc, lines, start_agent, tool};
use fence_agents_ipmi::{BmcFault, CipherSuite};

const SUITES: &[CipherSuite] = &[CipherSuite::Suite3, CipherSuite::Suite17];

#[test]
fn off_on_reboot_status_monitor() {
    for suites in [&SUITES[..1], &SUITES[1..], SUITES] {
        let switch = Switch::default();
        let bmc = bmc(suites, &switch);
        let options = lines(&bmc, "ADMIN", "secret");
        let run = |action: &str| agent(&format!("{options}action={action}\n"));
        assert_eq!(run("status"), (2, "Status: OFF\n".into(), String::new()));
        assert_eq!(run("monitor").0, 0);
        assert_eq!(run("off").1, "Success: Already OFF\n");
        assert_eq!(run("on"), (0, "Success: Powered ON\n".into(), String::new()));
        assert_eq!(run("status"), (0, "Status: ON\n".into(), String::new()));
        assert_eq!(run("on").1, "Success: Already ON\n");
        assert_eq!(run("reboot").1, "Success: Rebooted\n");
        assert_eq!(run("off"), (0, "Success: Powered OFF\n".into(), String::new()));
        assert_eq!(run("reboot").1, "Success: Rebooted\n");
        let log = switch.log().join(",").replace("power ", "");
        assert_eq!(log, "off,on,off,on,off,off,on");
    }
}

/// Forwards datagrams to a BMC and back, except for the requests within the first session. Returns its port.
fn ignore_first_session(bmc: SocketAddr) -> std::io::Result<u16> {
    const PAYLOAD_TYPE: usize = 5;
    const AUTHENTICATED: u8 = 0x40;
    let socket = UdpSocket::bind("127.0.0.1:0")?;
    let port = socket.local_addr()?.port();

    std::thread::spawn(move || {
        let mut buffer = [0; 1024];
        let mut client = bmc;
        let mut first_session = None;
        while let Ok((length, from)) = socket.recv_from(&mut buffer) {
            let datagram = &buffer[..length];
            if from == bmc {
                let _ = socket.send_to(datagram, client);
                continue;
            }

            client = from;
            let session = &datagram[PAYLOAD_TYPE + 1..][..4];
            let is_ignored = datagram[PAYLOAD_TYPE] & AUTHENTICATED != 0
                && first_session.get_or_insert_with(|| session.to_vec()) == session;
            if !is_ignored {
                let _ = socket.send_to(datagram, bmc);
            }
        }
    });
    Ok(port)
}

#[test]
fn a_bmc_that_ignores_a_reading_at_the_initial_level_gets_a_full_login() {
    let bmc = bmc(SUITES, &Switch::default());
    let port = ignore_first_session(bmc.address()).unwrap();
    let options = lines(&bmc, "ADMIN", "secret")
        .replace(&bmc.address().port().to_string(), &port.to_string());

    assert_eq!(agent(&(options + "action=status\n")).1, "Status: OFF\n");
}

#[test]
fn a_cluster_is_told_of_a_privilege_level_that_may_only_read() {
    let switch = Switch::default();
    switch.set(true);
    let bmc = bmc(SUITES, &switch);
    let input = lines(&bmc, "viewer", "look-only") + "privlvl=user\naction=status\n";

    let output = common::start_agent_for("pacemaker-fenced", &input).wait_with_output().unwrap();

    assert_eq!(output.status.code(), Some(1));
    assert!(String::from_utf8_lossy(&output.stderr).contains("set privlvl=operator"));
    assert_eq!(agent(&input).0, 0, "a person only asks for the state");
}

#[test]
fn failures_report_reason_and_leave_power_unchanged() {
    let switch = Switch::default();
    switch.set(true);
    let bmc = bmc(SUITES, &switch);
    let refused = |user: &str, password: &str, more: &str, reason: &str| {
        let options = lines(&bmc, user, password);
        let (code, out, err) = agent(&format!("{options}action=off\n{more}"));
        assert_eq!((code, out.as_str()), (1, ""), "{err}");
        assert!(err.contains(reason), "{err}");
        assert!(!err.contains(password), "{err}");
    };
    refused("ADMIN", "wrong-one", "", "wrong password");
    refused("nobody", "secret", "", "does not exist on the BMC");
    refused("viewer", "look-only", "", "insufficient privilege");
    refused("viewer", "look-only", "privlvl=user\n", "insufficient privilege");
    refused("ADMIN", "secret", "target=0x82\n", "refused to forward the request");
    assert!(switch.log().is_empty());
}

#[test]
fn faulty_bmcs_never_report_success() {
    let switch = Switch::default();
    switch.set(true);
    let bmc = bmc(SUITES, &switch);
    let short = "power_timeout=0.3\nlogin_timeout=0.5\nshell_timeout=0.5\naction=off\n";
    let options = format!("{}{short}", lines(&bmc, "ADMIN", "secret"));
    for (fault, reason) in [
        (BmcFault::Lying, "the power is still on"),
        (BmcFault::Failing, "unspecified error"),
        (BmcFault::Frozen, "no response from the BMC"),
    ] {
        bmc.handle().set_fault(fault);
        let (code, out, err) = agent(&options);
        assert_eq!((code, out.as_str()), (1, ""), "{fault:?}: {err}");
        assert!(err.contains(reason), "{fault:?}: {err}");
    }
    bmc.handle().set_fault(BmcFault::None);
    assert_eq!(agent(&options).0, 0);
    let address = lines(&bmc, "ADMIN", "secret");
    drop(bmc);
    let (code, _, err) = agent(&format!("{address}{short}"));
    assert_eq!(code, 1);
    assert!(err.contains("unreachable"), "{err}");
}

#[test]
fn a_busy_bmc_is_retried_and_zero_is_no_timeout() {
    let switch = Switch::default();
    switch.set(true);
    switch.be_busy(3);
    let bmc = bmc(SUITES, &switch);
    let options = lines(&bmc, "ADMIN", "secret");
    let (code, _, err) =
        agent(&format!("{options}login_timeout=0\nshell_timeout=0\npower_timeout=0\naction=off"));
    assert_eq!((code, switch.log()), (0, vec!["power off"]), "{err}");
}

#[test]
fn the_system_uuid_is_printed_as_linux_shows_it() {
    let bmc = bmc(SUITES, &Switch::default());
    let (_, out, err) = agent(&format!("{}action=system-uuid", lines(&bmc, "ADMIN", "secret")));
    assert_eq!(out, "33221100-5544-7766-8899-aabbccddeeff\n", "{err}");
}

#[test]
fn a_password_script_is_run() {
    let switch = Switch::default();
    let bmc = bmc(SUITES, &switch);
    let script = std::env::temp_dir().join(format!("password-{}.sh", std::process::id()));
    std::fs::write(&script, "#!/bin/sh\necho secret\n").unwrap();
    let mode = std::os::unix::fs::PermissionsExt::from_mode(0o700);
    std::fs::set_permissions(&script, mode).unwrap();
    let options = lines(&bmc, "ADMIN", "");
    let input = format!("{options}password_script={}\naction=on\n", script.display());
    let result = agent(&input);
    std::fs::remove_file(&script).unwrap();
    assert_eq!(result.0, 0, "{}", result.2);
}

#[test]
fn local_actions_need_no_bmc() {
    let (code, xml, _) = agent("action=metadata\n");
    assert_eq!(code, 0);
    assert!(xml.contains("<resource-agent name=\"fence_systole_ipmi\""));
    assert_eq!(agent("action=validate-all\nip=192.0.2.1\n").0, 0);
    assert_eq!(agent("action=validate-all\n").0, 1);
    assert_eq!(agent("action=list\nip=192.0.2.1\n").1, "N/A\n");
}

#[test]
fn a_terminated_agent_logs_out() {
    let until = |what: &str, condition: &dyn Fn() -> bool| {
        let began = Instant::now();
        while !condition() {
            assert!(began.elapsed() < Duration::from_secs(8), "{what}");
            std::thread::sleep(Duration::from_millis(2));
        }
    };
    // During the login, and while the agent waits for the power to drop.
    for (reply_ms, commands) in [(500, 0), (0, 1)] {
        let switch = Switch::default();
        let bmc = bmc(SUITES, &switch);
        let handle = bmc.handle();
        handle.set_reply_time(Duration::from_millis(reply_ms));
        let child =
            start_agent(&format!("{}power_wait=60\naction=off\n", lines(&bmc, "ADMIN", "secret")));
        until("a session", &|| handle.session_count() == 1 && switch.log().len() == commands);

        assert!(tool("sh", &["-c", &format!("kill -TERM {}", child.id())]).0);
        let output = child.wait_with_output().unwrap();
        assert_eq!((output.status.code(), &output.stdout[..]), (Some(1), &b""[..]));
        until("no session", &|| handle.session_count() == 0);
    }
}
