//! The fence agent as a process against a BMC on the loopback interface.

#![expect(clippy::unwrap_used, reason = "a failing test panics")]

mod bmc;

use std::io::Write;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use bmc::{Bmc, Fault};

/// Where the tests unpack the package fence-agents.
const DEBIAN: &str = "/var/cache/systole-tests/fence-agents/usr";

/// Runs the agent and returns its exit code, stdout and stderr.
fn run(input: &str, trusted: &str) -> (i32, String, String) {
    let mut agent = Command::new(env!("CARGO_BIN_EXE_fence_systole_redfish"));
    // Each test has a thread of its own, and a port may be used again.
    thread_local!(static STATE: tempfile::TempDir = tempfile::tempdir().unwrap());
    STATE.with(|state| agent.env("HA_RSCTMP", state.path()));
    call(agent.env("SSL_CERT_FILE", trusted), input)
}

fn call(agent: &mut Command, input: &str) -> (i32, String, String) {
    let mut child =
        agent.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    child.stdin.take().unwrap().write_all(input.as_bytes()).unwrap();
    let output = child.wait_with_output().unwrap();
    let text = |bytes: Vec<u8>| String::from_utf8(bytes).unwrap();
    (output.status.code().unwrap(), text(output.stdout), text(output.stderr))
}

/// Runs the agent against a BMC, whose certificate it trusts.
fn agent(bmc: &Bmc, more: &str) -> (i32, String, String) {
    let login = format!("ip=127.0.0.1\nipport={}\nusername=ADMIN\npassword=secret\n", bmc.port);
    // The mock switches instantly.
    run(
        &(login + "power_wait=0\n" + more),
        concat!(env!("CARGO_MANIFEST_DIR"), "/tests/bmc/issuer.pem"),
    )
}

#[track_caller]
fn fails(bmc: &Bmc, more: &str, reason: &str) {
    let (code, out, err) = agent(bmc, more);
    assert!((code, &*out) == (1, "") && err.contains(reason), "{more}: {out}{err}");
    assert!(!err.contains("secret"), "{err}");
}

#[test]
fn off_on_reboot_status_monitor() {
    for basic in [true, false] {
        let bmc = Bmc::start();
        bmc.state().basic = basic;
        let run = |action: &str| agent(&bmc, &format!("action={action}\nplug=node1\n"));
        let said = |text: &str| (0, format!("{text}\n"), String::new());
        assert_eq!(run("status"), said("Status: ON"));
        assert_eq!(run("monitor"), (0, String::new(), String::new()));
        assert_eq!(run("list"), said("N/A"), "the configuration says which node it is for");
        assert_eq!(run("off"), said("Success: Powered OFF"));
        assert_eq!(run("off"), said("Success: Already OFF"));
        assert_eq!(run("status"), (2, "Status: OFF\n".into(), String::new()));
        assert_eq!(run("on"), said("Success: Powered ON"));
        assert_eq!(run("reboot"), said("Success: Rebooted"));
        assert_eq!(run("diag"), said("Success: Diagnostic interrupt sent"));
        let state = bmc.state();
        assert_eq!(
            state.commands,
            ["1 ForceOff", "1 ForceOff", "1 On", "1 ForceOff", "1 On", "1 Nmi"]
        );
        assert_eq!(state.sessions, 0, "each one was ended");
    }
}

#[test]
fn a_cluster_is_told_of_an_account_that_may_only_read() {
    let bmc = Bmc::start();
    let input = format!(
        "ip=127.0.0.1:{}\nusername=ADMIN\npassword=secret\nssl_insecure=1\naction=status\n",
        bmc.port
    );
    let status_as = |role| {
        bmc.state().role = role;
        let mut agent = Command::new(env!("CARGO_BIN_EXE_fence_systole_redfish"));
        call(agent.env("PCMK_service", "pacemaker-fenced"), &input)
    };

    assert_eq!(status_as(None).0, 0);
    assert_eq!(status_as(Some("Operator")).0, 0);
    let (code, _, err) = status_as(Some("ReadOnly"));
    assert!(code == 1 && err.contains("give it the role Operator"), "{err}");

    assert_eq!(agent(&bmc, "action=status\n").0, 0, "a person only asks for the state");
}

#[test]
fn fences_only_the_named_system() {
    let bmc = Bmc::start();
    bmc.state().systems = vec!["1", "2"];
    fails(&bmc, "action=off\nplug=node1\n", "cannot determine which system of this BMC");
    assert_eq!(agent(&bmc, "action=monitor\n").0, 0, "the BMC answers, whichever is meant");
    assert_eq!(agent(&bmc, "action=off\nplug=2\n").0, 0);
    assert_eq!(agent(&bmc, "action=on\nplug=node1\nsystems_uri=/redfish/v1/Systems/1\n").0, 0);
    // A removed blade must not cause its neighbour to be fenced.
    bmc.state().systems = vec!["2"];
    fails(&bmc, "action=off\nplug=1\nnodename=node1\n", "cannot determine which system");
    assert_eq!(bmc.state().commands, ["2 ForceOff", "1 On"]);
}

#[test]
fn a_system_is_found_on_a_later_page() {
    let bmc = Bmc::start();
    bmc.state().systems = vec!["1", "2", "3"];
    bmc.state().fault = Fault::Paging;
    assert_eq!(agent(&bmc, "action=off\nplug=3\n").0, 0);
    assert_eq!(bmc.state().commands, ["3 ForceOff"]);
}

#[test]
fn a_failed_task_gives_its_message() {
    let bmc = Bmc::start();
    bmc.state().fault = Fault::FailingTask;
    fails(&bmc, "action=off\npower_timeout=1\n", "its task has failed: The chassis is locked");
}

#[test]
fn a_full_session_table_is_no_wrong_password() {
    let bmc = Bmc::start();
    bmc.state().basic = false;
    let id = "Base.1.8.CreateLimitReachedForResource";
    bmc.state().fault = Fault::Refuses { containing: "Sessions", times: 2, status: 400, id };

    let (code, _, errors) = agent(&bmc, "action=off\n");
    assert!(code == 0 && !errors.contains("wrong password"), "{errors}");
}

#[test]
fn failures_give_remedy_and_leave_power_unchanged() {
    let bmc = Bmc::start();
    fails(&bmc, "action=off\npassword=wrong\n", "wrong password for user \"ADMIN\"");
    fails(&bmc, "action=off\nsystems_uri=/redfish/v1/Systems/7\n", "check ip, redfish_uri");
    bmc.state().basic = false;
    fails(&bmc, "action=off\npassword=wrong\n", "wrong password for user \"ADMIN\"");
    bmc.state().basic = true;
    assert!(bmc.state().commands.is_empty() && bmc.state().on);

    let mut closed = Bmc::start();
    closed.port = 1;
    fails(&closed, "action=off\n", "is unreachable");
}

#[test]
fn a_certificate_is_verified_unless_that_is_switched_off() {
    let bmc = Bmc::start();
    let asked = |more: &str| {
        let port = bmc.port;
        let input = format!(
            "ip=127.0.0.1\nipport={port}\nusername=ADMIN\npassword=secret\naction=status\n{more}"
        );
        run(&input, "/etc/ssl/certs/ca-certificates.crt")
    };
    let (code, _, err) = asked("");
    assert!(code == 1 && err.contains("unknown issuer"), "{err}");
    let pin = err.split([' ', '\'']).find(|word| word.starts_with("ssl_fingerprint=")).expect(&err);

    // A pin outranks ssl_insecure.
    let (code, _, changed) =
        asked(&format!("device_id=bmc\nssl_insecure=1\nssl_fingerprint={}", "0".repeat(64)));
    assert!(code == 1 && changed.contains("has changed"), "{changed}");
    assert!(changed.contains(&format!("'systole stonith update bmc {pin}'")), "{changed}");
    assert_eq!(bmc.state().requests, 0, "it has not got the password");
    assert_eq!(asked(pin).0, 0);
    assert_eq!(asked("ssl_insecure=1").0, 0);
}

#[test]
fn faulty_bmc_never_reports_success() {
    let bmc = Bmc::start();
    let short = "action=off\npower_timeout=0.3\nlogin_timeout=0.5\nshell_timeout=0.5\n";
    for (fault, reason) in [
        (Fault::Lying, "the power is still on"),
        (Fault::Refusing, "status 400: The chassis is locked"),
        (Fault::Hanging, "no response from BMC"),
        (Fault::Slow, "no response from BMC"),
        (Fault::Endless, "the body exceeds 1024 KiB"),
        (Fault::Garbage, "is not valid"),
        (Fault::Circle, "more than 3 redirects"),
        (Fault::Busy(100), "HTTP status 503"),
    ] {
        bmc.state().fault = fault;
        fails(&bmc, short, reason);
    }
    bmc.state().fault = Fault::Busy(2);
    assert_eq!(agent(&bmc, short).0, 0, "a moment later it works");
}

#[test]
fn temporary_refusals_are_retried() {
    for (containing, status, id) in [
        ("\"On\"", 409, ""),
        ("\"On\"", 400, "Base.1.12.GeneralError"),
        ("ForceOff", 409, ""),
        ("ForceOff", 500, ""),
        ("ForceOff", 400, "iLO.2.14.InvalidOperationForSystemState"),
        ("GET", 400, "IDRAC.2.8.SYS518"),
        ("ForceOff", 400, "IDRAC.2.8.SWC0700"),
        ("GET", 429, ""),
        ("Sessions", 503, ""),
    ] {
        let bmc = Bmc::start();
        bmc.state().basic = containing != "Sessions";
        bmc.state().fault = Fault::Refuses { containing, times: 3, status, id };
        let (code, out, err) = agent(&bmc, "action=reboot\n");
        assert_eq!((code, &*out), (0, "Success: Rebooted\n"), "{containing} {status}: {err}");
        assert_eq!(bmc.state().commands, ["1 ForceOff", "1 On"], "{containing} {status}");
    }
}

#[test]
fn a_reboot_survives_rate_limits_conflicts_and_expired_sessions() {
    for fault in [Fault::RateLimited(None), Fault::Conflicting, Fault::Forgetful] {
        let bmc = Bmc::start();
        bmc.state().basic = fault != Fault::Forgetful;
        bmc.state().fault = fault.clone();
        let (code, _, err) = agent(&bmc, "action=reboot\n");
        assert_eq!(code, 0, "{fault:?}: {err}");
        assert_eq!(bmc.state().commands, ["1 ForceOff", "1 On"], "{fault:?}");
    }
}

#[test]
fn a_reboot_that_leaves_the_host_off_is_not_reported_as_one() {
    let bmc = Bmc::start();
    bmc.state().fault =
        Fault::Refuses { containing: "\"On\"", times: u32::MAX, status: 409, id: "" };
    let (reboot, reason) =
        ("action=reboot\npower_timeout=0.3\n", "is off, but could not be powered on");
    fails(&bmc, reboot, reason);
    // When run by a cluster, the exit code reports whether the node is fenced.
    let mut under_cluster = Command::new(env!("CARGO_BIN_EXE_fence_systole_redfish"));
    under_cluster.env("PCMK_service", "pacemaker-fenced");
    let login =
        format!("ip=127.0.0.1:{}\nusername=ADMIN\npassword=secret\nssl_insecure=1\n", bmc.port);
    let (code, out, err) = call(&mut under_cluster, &(login + reboot));
    assert!((code, &*out) == (0, "Success: Powered OFF\n") && err.contains(reason), "{out}{err}");
}

#[test]
fn zero_and_disable_timeout_mean_no_limit() {
    for options in [
        "power_timeout=0\nlogin_timeout=0\nshell_timeout=0",
        "login_timeout=0",
        "power_timeout=0.001\nlogin_timeout=0.001\nshell_timeout=0.001\ndisable_timeout=true",
    ] {
        let bmc = Bmc::start();
        bmc.state().fault = Fault::Lagging(3);
        let (code, out, err) = agent(&bmc, &format!("action=off\n{options}\n"));
        assert_eq!((code, &*out), (0, "Success: Powered OFF\n"), "{options}: {err}");
    }
}

#[test]
fn prefers_host_over_hypervisor_and_reports_uuid() {
    let bmc = Bmc::start();
    bmc.state().systems = vec!["system", "hypervisor"];
    assert_eq!(agent(&bmc, "action=OFF\nplug=node1\nnodename=node1\n").0, 0);
    assert_eq!(bmc.state().commands, ["system ForceOff"]);
    assert_eq!(agent(&bmc, "action=system-uuid\n").1.trim(), bmc::UUID.to_ascii_lowercase());
}

#[test]
fn password_is_never_sent_to_another_host() {
    let (bmc, other) = (Bmc::start(), Bmc::start());
    let port = other.port;
    for to in [
        format!("https://127.0.0.1:{port}/redfish/v1/"),
        format!("//127.0.0.1:{port}/redfish/v1/"),
        format!("https://127.0.0.1:{}@127.0.0.1:{port}/", bmc.port),
        format!("http://127.0.0.1:{}/", bmc.port),
    ] {
        bmc.state().fault = Fault::Elsewhere(to);
        fails(&bmc, "action=off\n", "avoid disclosing the password");
    }
    assert_eq!(other.state().requests, 0);
    // Redirects within the BMC are followed.
    bmc.state().fault = Fault::None;
    assert_eq!(agent(&bmc, "action=off\n").0, 0);
}

#[test]
fn a_host_that_reads_off_is_fenced_only_if_the_command_was_received() {
    for (status, id, is_fenced) in [
        (409, "IDRAC.2.8.PSU502", true),
        (400, "iLO.2.14.InvalidOperationForSystemState", true),
        (400, "IDRAC.2.8.SWC0700", false),
        (409, "Base.1.12.ResourceInUse", false),
        (403, "", false),
        (500, "", false),
        (503, "", false),
    ] {
        let bmc = Bmc::start();
        bmc.state().on = false;
        bmc.state().fault = Fault::Refuses { containing: "ForceOff", times: u32::MAX, status, id };
        let (code, _, err) = agent(&bmc, "action=off\npower_timeout=0.1\n");
        assert_eq!(code == 0, is_fenced, "{status} {id}: {err}");
    }
}

#[test]
fn quirks_of_authentication_and_names_do_not_prevent_a_fence() {
    let rejects = |containing, times| Fault::Refuses { containing, times, status: 401, id: "" };
    for (basic, fault) in [
        (true, rejects("Systems/1", 2)),
        (true, rejects("ForceOff", 1)),
        (true, rejects("/redfish", 2)),
        (false, rejects("Sessions", 1)),
        (false, rejects("ForceOff", 1)),
        (false, Fault::OffersBasic),
        (true, Fault::InsistsOnName("bmc.invalid")),
        (false, Fault::InsistsOnName("bmc.invalid:8443")),
    ] {
        let bmc = Bmc::start();
        bmc.state().basic = basic;
        bmc.state().fault = fault.clone();
        let (code, _, err) = agent(&bmc, "action=off\n");
        let state = bmc.state();
        assert_eq!((code, state.on, state.sessions), (0, false, 0), "{basic} {fault:?}: {err}");
    }
}

#[test]
fn a_check_with_a_wrong_password_costs_one_login() {
    let bmc = Bmc::start();
    for (calls, action) in (1..).zip(["monitor", "status", "monitor"]) {
        let (code, _, err) = agent(&bmc, &format!("password=secert\naction={action}\n"));
        assert!(code == 1 && err.contains("wrong password"), "{err}");
        assert_eq!(bmc.state().rejections, calls);
    }
    assert_eq!(agent(&bmc, "action=monitor\n").0, 0);
}

#[test]
fn the_second_check_uses_a_session_if_basic_authentication_is_only_offered() {
    let bmc = Bmc::start();
    bmc.state().basic = false;
    bmc.state().fault = Fault::OffersBasic;
    assert_eq!([0; 3].map(|_| agent(&bmc, "action=status\n").0), [1, 0, 0]);
}

#[test]
fn a_denial_is_reported_with_its_cause() {
    for (id, cause) in [
        ("Base.1.8.PasswordChangeRequired", "must be changed"),
        ("SMC.1.0.OemLicenseNotPassed", "lacks a licence"),
    ] {
        let bmc = Bmc::start();
        bmc.state().fault = Fault::Refuses { containing: "Systems", times: 9, status: 403, id };
        let (_, _, err) = agent(&bmc, "action=status\n");
        assert!(err.contains(cause), "{err}");
    }
}

#[test]
fn a_terminated_agent_logs_out() {
    let bmc = Bmc::start();
    bmc.state().basic = false;
    let mut agent = Command::new(env!("CARGO_BIN_EXE_fence_systole_redfish"));
    agent.args(["-a", &format!("127.0.0.1:{}", bmc.port), "-l", "ADMIN", "-p", "secret"]);
    let mut child =
        agent.args(["--ssl-insecure", "--power-wait=60", "-qo", "off"]).spawn().unwrap();
    let began = Instant::now();
    while bmc.state().on {
        assert!(began.elapsed() < Duration::from_secs(30));
        std::thread::sleep(Duration::from_millis(5));
    }
    assert_eq!(bmc.state().sessions, 1);

    Command::new("sh").args(["-c", &format!("kill -TERM {}", child.id())]).status().unwrap();
    assert_eq!(child.wait().unwrap().code(), Some(1));
    assert_eq!(bmc.state().sessions, 0);
}

/// The names that Debian's `fence_redfish` 4.12.1 knows.
#[test]
fn every_option_of_fence_redfish_is_known() {
    let (code, xml, _) = run("action=metadata\n", "");
    assert_eq!(code, 0);
    for name in "action ip ipaddr ipport login passwd passwd_script password password_script plug port \
                 redfish-uri redfish_uri ssl ssl_insecure ssl_secure systems-uri systems_uri username quiet \
                 verbose verbose_level debug debug_file version help plug_separator delay disable_timeout \
                 login_timeout port_as_ip power_timeout power_wait shell_timeout stonith_status_sleep \
                 retry_on gnutlscli_path"
        .split_whitespace()
    {
        assert!(xml.contains(&format!("<parameter name=\"{name}\"")), "{name}");
    }
}

#[test]
#[ignore = "needs fence-agents and python3-requests"]
fn behaviour_matches_debian_fence_redfish() {
    let (ours, theirs) = (Bmc::start(), Bmc::start());
    for action in ["status", "monitor", "off", "off", "status", "reboot", "on", "off", "on"] {
        let more = format!("action={action}\nplug=node1\nssl_insecure=1\n");
        let (code, out, err) = agent(&ours, &more);
        let mut debian = Command::new("/usr/bin/python3");
        debian.arg(format!("{DEBIAN}/sbin/fence_redfish"));
        debian.env("PYTHONPATH", format!("{DEBIAN}/share/fence"));
        let login =
            format!("ip=127.0.0.1\nipport={}\nusername=ADMIN\npassword=secret\n", theirs.port);
        let (their_code, their_out, their_err) = call(&mut debian, &(login + &more));
        let said = format!("{action}: {err}{their_err}");
        assert_eq!((code, out.trim()), (their_code, their_out.trim()), "{said}");
    }
    // Only the built-in agent powers off a host that reads as off.
    ours.state().commands.dedup();
    assert_eq!(ours.state().commands, theirs.state().commands);
}
