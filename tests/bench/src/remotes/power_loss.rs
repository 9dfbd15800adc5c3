//! Some remote nodes are switched off at once, and stay off.
//!
//! All daemons share one host, so a node is "off" when that host sends nothing from its port. One switched PDU, whose
//! agent needs 0.2 s for a reading and 1 s for a command, covers all of them.

use std::fmt::Write as _;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::ensure;
use tests_lab::CLIENT;

use super::{PORT_BASE, configuration, is_complete, resources_of, start};
use crate::report::Report;
use crate::stack::Stack;
use crate::testbed::Testbed;
use crate::{config, footprint};

const AGENT: &str = r#"#!/bin/sh
while IFS== read -r name value; do
    case $name in action) action=$value ;; nodename | port | plug) node=$value ;; outlets) outlets=$value ;; esac
done
case $action in
metadata) echo '<resource-agent name="fence_pdu"><parameters><parameter name="port"/><parameter name="outlets"/>
    </parameters><actions><action name="off"/><action name="reboot"/><action name="status"/><action name="monitor"/>
    </actions></resource-agent>' ;;
status) sleep 0.2; [ ! -e "$outlets/$node" ] || exit 2 ;;
off | reboot) sleep 1; echo "$node" >>"$outlets/fences" ;;
esac
"#;

pub(super) fn measure(
    stack: Stack,
    count: u32,
    off: u32,
    report: &mut Report,
) -> anyhow::Result<()> {
    ensure!(2 * off <= count, "--off must leave as many nodes as it takes");
    let (testbed, _key) = start(stack, count)?;
    let outlets = tempfile::tempdir()?;
    let dc = testbed.wait_ready()?;
    configure(&testbed, count, off, outlets.path())?;
    testbed.poll("all resources run", || is_complete(&testbed.status(&dc), count))?;
    testbed.wait_idle()?;
    if stack == Stack::Systole {
        let readiness = || testbed.run(&dc, &["systole", "stonith", "readiness"]);
        testbed.poll("the PDU is verified", || {
            readiness().is_ok_and(|text| !text.contains("not been verified"))
        })?;
    }
    report.add_time(stack, "restart on a member, before", restart_time(&testbed)?);

    let cpu_before = footprint::cpu_time(&testbed)?;
    let began = Instant::now();
    switch_off(&testbed, off, outlets.path())?;
    let name = "remote nodes off until their resources run elsewhere";
    testbed.poll(name, || {
        let started = testbed.status(&dc).started;
        let has_moved = |number| {
            resources_of(number)
                .iter()
                .all(|id| started.get(id) == Some(&format!("r{}", number + off)))
        };
        (1..=off).all(has_moved)
    })?;
    report.add_time(stack, name, began.elapsed());
    report.add_time(
        stack,
        "CPU time of the members meanwhile",
        footprint::cpu_time(&testbed)? - cpu_before,
    );

    report.add_time(stack, "restart on a member, afterwards", restart_time(&testbed)?);
    let fences = std::fs::read_to_string(outlets.path().join("fences"))?.lines().count();
    report.add(stack, "fences", "", fences as f64);
    report.add(
        stack,
        "memory of the DC (PSS)",
        "MiB",
        footprint::memory(&testbed, &dc)?.pss / 1024.0,
    );
    Ok(())
}

/// The resources of each node that will be off may also run on one other node. `local` is probed everywhere.
fn configure(testbed: &Testbed, count: u32, off: u32, outlets: &Path) -> anyhow::Result<()> {
    let agent = outlets.join("fence_pdu");
    std::fs::write(&agent, AGENT)?;
    for path in [&agent, outlets] {
        std::fs::set_permissions(path, std::fs::Permissions::from_mode(0o755))?;
    }
    let outlets = outlets.display();
    for node in testbed.nodes() {
        testbed.sh(
            node,
            &format!("mount -t overlay overlay -o lowerdir={outlets}:/usr/sbin /usr/sbin"),
        )?;
    }

    let hosts: Vec<String> = (1..=count).map(|number| format!("r{number}")).collect();
    let parameters =
        format!("outlets={outlets} pcmk_action_limit=-1 pcmk_host_list={}", hosts.join(","));
    let pdu = config::primitive("pdu", "stonith:fence_pdu", &parameters, 60);
    let local = config::primitive("local", config::DUMMY_AGENT, "state=/run/local.state", 1);
    let mut constraints =
        "<rsc_location id='local-location' rsc='local' node='node1' score='INFINITY'/>".to_owned();
    testbed.configure(&configuration(count, testbed.address(CLIENT)?))?;

    for number in 1..=off {
        for id in resources_of(number) {
            let spare = number + off;
            write!(
                constraints,
                "<rsc_location id='{id}-spare' rsc='{id}' node='r{spare}' score='1' resource-discovery='exclusive'/>"
            )?;
        }
    }
    testbed.configure(&format!(
        "<resources>{pdu}{local}</resources><constraints>{constraints}</constraints>"
    ))
}

fn switch_off(testbed: &Testbed, off: u32, outlets: &Path) -> anyhow::Result<()> {
    let ports = format!("{}-{}", PORT_BASE + 1, PORT_BASE + off);
    let table = format!(
        "table inet off {{ chain out {{ type filter hook output priority 0; tcp sport {ports} drop; }}; }}"
    );
    testbed.sh(CLIENT, &format!("echo '{table}' | nft -f -"))?;
    for number in 1..=off {
        std::fs::write(outlets.join(format!("r{number}")), "")?;
    }
    Ok(())
}

/// The mean of several failures, which are spread over the monitor's interval of 1 s.
fn restart_time(testbed: &Testbed) -> anyhow::Result<Duration> {
    const FAILURES: u32 = 5;

    let mut total = Duration::ZERO;
    for number in 1..=FAILURES {
        let began = Instant::now();
        testbed.sh("node1", "rm /run/local.state")?;
        testbed.poll("the service is restarted", || {
            testbed.sh("node1", "test -e /run/local.state").is_ok()
        })?;
        total += began.elapsed();

        std::thread::sleep(Duration::from_secs(1) * (FAILURES + number) / FAILURES);
    }
    Ok(total / FAILURES)
}
