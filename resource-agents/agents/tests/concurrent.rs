//! Many instances of an agent act at once. The host, not the agent, is asked for the result.

#![expect(clippy::unwrap_used, reason = "a failing test panics")]

use std::time::Duration;

use cli_hosts::{Config, HostConfig, Hosts};

use crate::churn::churn;

const AGENT: &str = env!("CARGO_BIN_EXE_systole-agent");

/// Runs scripts on a new host.
fn host(directory: &tempfile::TempDir) -> impl Fn(&str) -> String {
    let hosts = vec![HostConfig::new("box", &[])];
    let hosts =
        Hosts::new(Config { work: directory.path().join("hosts"), hosts, bmc: None }).unwrap();
    hosts.power_on_all().unwrap();
    move |script| {
        let output = hosts.exec("box", &["sh", "-c", script], Duration::from_secs(120)).unwrap();
        assert!(output.success(), "{script}: {}", output.stderr);
        output.stdout
    }
}

#[test]
#[ignore = "needs root, iproute2 and resource-agents"]
fn addresses_of_one_subnet_are_independent() {
    let directory = tempfile::tempdir().unwrap();
    let sh = host(&directory);
    let vip = |ip: &str| {
        format!("OCF_RESKEY_ip={ip} OCF_RESKEY_nic=eth0 OCF_RESKEY_cidr_netmask=24 {AGENT} vip")
    };
    let list = |prefix: &str| format!(r"ip -o address | sed -n 's,.* {prefix}\([0-9]*\)/.*,\1,p'");
    let ipaddr2 = "OCF_ROOT=/usr/lib/ocf OCF_RESOURCE_INSTANCE=other OCF_RESKEY_ip=10.91.0.20 OCF_RESKEY_nic=eth0 \
                   OCF_RESKEY_cidr_netmask=24 /usr/lib/ocf/resource.d/heartbeat/IPaddr2 >/dev/null 2>&1";

    churn(&sh, &vip("fd91::$i"), &list("fd91::"));
    for value in [0, 1] {
        let reset = format!(
            "for nic in all eth0; do echo {value} >/proc/sys/net/ipv4/conf/$nic/promote_secondaries; done"
        );
        sh(&reset);
        churn(&sh, &vip("10.91.0.$i"), &list("10.91.0."));

        let own = vip("10.91.0.1");
        sh(&format!("{reset}; {ipaddr2} start && {own} start && {ipaddr2} stop"));
        assert_eq!(sh(&list("10.91.0.")), "1\n");

        // A foreign address that was removed and added back would lose its lifetime and its route.
        sh("ip address add 10.91.0.30/24 dev eth0 valid_lft 9999 preferred_lft 9999 &&
            ip route add 10.92.0.0/24 dev eth0 src 10.91.0.30");
        sh(&format!("{reset}; {own} stop"));
        assert_eq!(sh(&list("10.91.0.")), "30\n");
        sh("ip -o address | grep '10.91.0.30.*dynamic' && ip route | grep 10.92.0.0");
        sh("ip address del 10.91.0.30/24 dev eth0");
    }
}

#[test]
#[ignore = "needs root and procps"]
fn processes_and_state_files_are_independent() {
    let directory = tempfile::tempdir().unwrap();
    let sh = host(&directory);

    let process = format!("OCF_RESKEY_command=\"/bin/sleep 900$i\" {AGENT} process");
    churn(&sh, &process, "ps -eo args | sed -n 's,^/bin/sleep 900,,p'");
    for name in ["dummy", "stateful"] {
        let agent = format!("PATH=/nonexistent HA_RSCTMP=/run/{name} {AGENT} {name}");
        churn(&sh, &agent, &format!(r"ls /run/{name} | tr -dc '0-9\n'"));
    }
}

#[test]
#[ignore = "needs root and iproute2"]
fn a_monitor_puts_a_removed_address_back_unless_it_keeps_vanishing() {
    let directory = tempfile::tempdir().unwrap();
    let sh = host(&directory);
    let vip = format!("OCF_RESKEY_ip=10.91.0.100 OCF_RESKEY_CRM_meta_interval=1000 {AGENT} vip");
    let monitor = || sh(&format!("{vip} monitor 2>&1; echo status $?"));
    let addresses = || sh("ip -4 -o address show to 10.91.0.0/24 | grep -o '10[.0-9]*/24' | xargs");
    let add_own = "ip address add 10.91.0.1/24 dev eth0";

    sh(add_own);
    assert!(monitor().ends_with("status 7\n"), "it has not been started");
    sh(&format!("{vip} start"));

    // A network manager removes all addresses, and takes a moment to add the host's own.
    let said = sh(&format!(
        "ip -4 address flush dev eth0; (sleep 1; {add_own}) & {vip} monitor 2>&1; wait"
    ));
    assert!(said.contains("has been put back"), "{said}");
    assert_eq!(addresses(), "10.91.0.1/24 10.91.0.100/24\n");

    let mut results = (0..20).map(|_| {
        sh("ip address del 10.91.0.100/24 dev eth0");
        monitor()
    });
    let failure = results.find(|said| !said.ends_with("status 0\n")).unwrap();
    assert!(failure.contains("was removed more than 8 times"), "{failure}");

    sh(&format!("{vip} start; {vip} stop"));
    assert!(monitor().ends_with("status 7\n"), "it has been stopped");
    assert_eq!(addresses(), "10.91.0.1/24\n");
}
