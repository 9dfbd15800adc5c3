//! Virtual machines as nodes: levels of hypervisors, and the checks of management systems.

use super::trust::{check_power, lose_c, works};
use super::*;

const EVERY_MS: u64 = 300_000;
const LOGIN_FAILED: &str =
    "2027-01-04 10:00:00,000 ERROR: Unable to connect/login to fencing device";

fn verified(configuration: &str) -> Bench {
    let mut bench = Bench::new(&["a", "b", "c"], &config(configuration));
    for fencer in &mut bench.fencers {
        fencer.handle(at(0), Input::VerifyEvery(Some(Duration::from_millis(EVERY_MS))));
    }
    bench
}

/// The devices `one` and `two`, on these levels for `c`.
fn two_devices(agent: &str, levels: &[&str]) -> Bench {
    let devices = ["one", "two"]
        .map(|id| device_of(agent, id, &format!("ip={id} pcmk_host_list=c")))
        .concat();
    let level = |(index, ids)| {
        format!("<fencing-level id='l{index}' target='c' index='{index}' devices='{ids}'/>")
    };
    let levels: String = (1..).zip(levels).map(level).collect();
    verified(&format!(
        "<resources>{devices}</resources><fencing-topology>{levels}</fencing-topology>"
    ))
}

/// Only the device with this address has the machine.
fn on(host: &str) -> impl FnMut(&str, &str) -> Result<String, String> {
    let address = format!("ip={host}");
    move |_, line| {
        if line.starts_with("action=status") && !line.contains(&address) {
            Err("off".into())
        } else {
            Ok(String::new())
        }
    }
}

fn state_of_c(bench: &Bench) -> Ready {
    bench.fencers[0].readiness()[2].state
}

fn complaints_about_c(bench: &Bench) -> Vec<&String> {
    bench.said.iter().filter(|line| line.starts_with("Node c")).collect()
}

#[test]
fn a_machine_that_migrates_between_the_hypervisors_of_its_level_can_be_fenced() {
    let mut bench = two_devices("fence_virsh", &["one,two"]);
    for host in ["two", "one", "two"] {
        bench.run_until(bench.now + 3 * EVERY_MS, on(host));
        assert_eq!(state_of_c(&bench), Ready::Yes, "{:?}", bench.fencers[0].readiness());
    }
    assert_eq!(complaints_about_c(&bench), Vec::<&String>::new());

    lose_c(&mut bench);
    bench.request("c", "off");
    bench.run_until(bench.now, on("two"));
    assert_eq!(bench.ended.pop().unwrap().1.state, State::Done);
    assert_eq!(
        bench.log.iter().filter(|line| line.contains("action=off")).count(),
        2,
        "{:?}",
        bench.log
    );
}

#[test]
fn a_level_whose_hypervisors_all_lack_the_machine_is_not_used() {
    let mut bench = two_devices("fence_virsh", &["one,two"]);
    bench.run_until(EVERY_MS, on("one"));
    bench.run_until(3 * EVERY_MS, on("three"));
    assert_eq!(state_of_c(&bench), Ready::No);
    assert_eq!(bench.fencers[0].refused_devices("c").len(), 2);

    bench.run_until(4 * EVERY_MS, on("two"));
    assert_eq!(state_of_c(&bench), Ready::Yes);
}

#[test]
fn off_contradicts_an_outlet_and_a_hypervisor_that_could_end_a_fence_alone() {
    for (agent, levels) in [
        ("fence_apc", &["one,two"][..]),
        ("fence_virsh", &["one", "two"]),
        ("fence_virsh", &["one,two", "one"]),
    ] {
        let mut bench = two_devices(agent, levels);
        bench.run_until(2 * EVERY_MS, on("two"));
        let refused = Vec::from_iter(bench.fencers[0].refused_devices("c").into_keys());
        assert_eq!(refused, ["one"], "{agent} {levels:?}");
    }
}

#[test]
fn only_an_outlet_ends_the_grace_period() {
    for (agent, is_believed) in
        [("fence_apc", true), ("fence_virsh", false), ("fence_vmware_rest", false)]
    {
        let mut bench = two_devices(agent, &["one"]);
        bench.run_until(EVERY_MS, works);
        lose_c(&mut bench);

        check_power(&mut bench, 3000);
        bench.run_until(bench.now, on("two"));
        assert_eq!(bench.log.contains(&"c is off".to_owned()), is_believed, "{agent}");
    }
}

/// A vCenter for all nodes. `monitor` has the attributes of its monitor, and `options` is the section of that name.
fn vcenter(parameters: &str, monitor: &str, options: &str) -> Bench {
    let monitor =
        format!("<operations><op id='m' name='monitor' {monitor}/></operations></primitive>");
    let device =
        device_of("fence_vmware_rest", "vc", &format!("ip=vc pcmk_host_list=a,b,c {parameters}"));
    verified(&format!(
        "{options}<resources>{}</resources>",
        device.replace("</primitive>", &monitor)
    ))
}

#[test]
fn a_check_gets_the_time_that_the_configuration_allows_the_device() {
    for (parameters, monitor, expected_s) in [
        ("", "timeout='20s'", 60),
        ("", "timeout='120s'", 120),
        ("pcmk_monitor_timeout=90", "", 90),
        ("pcmk_reboot_timeout=900", "", 300),
        ("pcmk_status_timeout=10 pcmk_reboot_timeout=900", "timeout='120s'", 10),
    ] {
        let mut bench = vcenter(parameters, &format!("interval='60s' {monitor}"), "");
        let timeout_ms = loop {
            match bench.fencers[0].poll_effect().unwrap() {
                Effect::Run { timeout_ms, .. } => break timeout_ms,
                effect => bench.carry_out(0, effect, &mut works),
            }
        };
        assert_eq!(timeout_ms, expected_s * 1000, "{parameters} {monitor}");
    }
}

#[test]
fn a_management_system_is_checked_no_more_often_than_by_its_monitor() {
    let logins_per_hour = |options| {
        let mut bench = vcenter("", "interval='1h'", options);
        bench.run_until(3_600_000, works);
        bench.log.clear();
        bench.run_until(5 * 3_600_000, works);
        bench.log.len() / 4
    };
    assert!(logins_per_hour("") <= 3);

    let explicit = "<crm_config><cluster_property_set id='o'>\
        <nvpair id='v' name='fencing-verify-interval' value='5min'/></cluster_property_set></crm_config>";
    assert!(logins_per_hour(explicit) >= 30);
}

#[test]
fn a_changed_password_does_not_lock_the_account_of_a_stock_agent() {
    let mut bench = vcenter("", "interval='60s'", "");
    bench.run_until(EVERY_MS, works);
    bench.log.clear();

    let mut failed_at = Vec::new();
    while bench.now < 3_600_000 {
        bench.run_until(bench.now + 1000, |_, _| Err(LOGIN_FAILED.into()));
        failed_at.extend(bench.log.drain(..).map(|_| bench.now));
        if failed_at.len() >= 2 {
            assert_eq!(state_of_c(&bench), Ready::No);
        }
    }
    assert!(failed_at.windows(2).all(|pair| pair[1] - pair[0] >= 64_000), "{failed_at:?}");
    assert!(failed_at.len() < 16, "{failed_at:?}");

    bench.run_until(bench.now + 2 * EVERY_MS, works);
    assert_eq!(state_of_c(&bench), Ready::Yes);
}

#[test]
fn a_member_that_cannot_reach_a_device_does_not_fail_it_for_the_others() {
    let mut bench = vcenter("", "interval='60s'", "");
    bench.run_until(EVERY_MS, works);

    while bench.now < 5 * EVERY_MS {
        let agent = |member: &str, _: &str| {
            if member == "a" { Err(LOGIN_FAILED.into()) } else { Ok(String::new()) }
        };
        bench.run_until(bench.now + 5000, agent);
        assert_ne!(state_of_c(&bench), Ready::No);
    }
    assert_eq!(state_of_c(&bench), Ready::Reduced);
    assert_eq!(bench.fencers[1].pause_of(at(bench.now), "vc"), None);
}

#[test]
fn a_failed_monitor_keeps_the_starts_from_logging_in() {
    let mut bench = vcenter("", "interval='60s'", "");
    bench.run_until(EVERY_MS, works);

    let now = at(bench.now);
    let mut fail = |reason: &str| {
        let failure =
            Input::AgentFailed { member: "b".into(), device: "vc".into(), reason: reason.into() };
        bench.fencers[0].handle(now, failure);
        (
            bench.fencers[0].pause_of(now, "vc").is_some(),
            bench.fencers[0].pause_of_monitor(now, "vc").is_some(),
        )
    };
    assert_eq!(fail("Too many virtual machines"), (false, false));
    assert_eq!(fail(LOGIN_FAILED), (true, false));
    assert_eq!(fail(LOGIN_FAILED), (true, true));
}

#[test]
fn a_recheck_tries_a_device_whose_last_check_has_succeeded() {
    for (error, expected) in [
        (None, Ready::Yes),
        (Some(LOGIN_FAILED), Ready::No),
        (Some("login rejected"), Ready::No),
        (Some("no"), Ready::No),
    ] {
        let mut bench = vcenter("", "interval='1h'", "");
        bench.run_until(2 * EVERY_MS, works);
        bench.log.clear();

        let began = bench.now;
        for fencer in &mut bench.fencers {
            fencer.handle(at(began), Input::Recheck);
        }
        assert_eq!(bench.fencers[0].rechecked_devices(at(began)), ["vc"]);
        while !bench.fencers[0].rechecked_devices(at(bench.now)).is_empty() {
            bench.run_until(bench.now + 100, |_, _| {
                error.map_or(Ok(String::new()), |text| Err(text.into()))
            });
        }

        assert!(!bench.log.is_empty() && bench.now - began < 25_000, "{error:?}");
        assert_eq!(state_of_c(&bench), expected, "{error:?}");
    }
}
