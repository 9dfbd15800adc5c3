//! The waits that a forecast's times include, and the fence devices that survive a loss of power.

use std::time::Duration;

use crm_api::prospects::{Prospects, Throttle};
use crm_fencer::prospect::Prospect;
use crm_fencer::{Configuration, Ready};
use crm_health::forecast::{Delay, Durations, Effort, Event, Forecast, Kind, Need};

use super::{after, pair_of, table};
use crate::judge::readiness::tests::cluster;
use crate::verdict_tests::{ClusterState, WEB, changed, replaced};

const ON_N1: &str = "location home web node=n1 score=100\n";

/// A pair with these devices, as its daemon describes it. Each `(id, agent, parameters)` is a level for both nodes.
fn fenced_by(levels: &[(&str, &str, &str)], entries: &str) -> ClusterState {
    let mut devices = String::new();
    let mut topology = String::new();
    for (index, (id, agent, parameters)) in (1..).zip(levels) {
        devices += &format!("primitive {id} stonith:{agent} {parameters}\n");
        for node in ["n1", "n2"] {
            topology += &format!(
                "<fencing-level id='{id}-{node}' target='{node}' index='{index}' devices='{id}'/>"
            );
        }
    }
    let cib = cluster(2, &format!("{devices}{entries}"));
    let topology = format!("<fencing-topology>{topology}</fencing-topology></configuration>");

    changed(pair_of(replaced(&cib, "</configuration>", &topology), &[]), |facts| {
        let config = Configuration::from(cib_model::fencing(facts.cib.root(), facts.now));
        let prospect = |node: &str| {
            (node.to_owned(), Prospect::assumed(&config, &["n1", "n2"], node, Ready::Yes))
        };
        facts.prospects =
            Some(Prospects { fences: ["n1", "n2"].map(prospect).into(), ..Prospects::default() });
    })
}

fn fencing(levels: &[(&str, &str, &str)], kind: Kind) -> Delay {
    let state = fenced_by(levels, &format!("{WEB}{ON_N1}"));
    let outlook = Forecast::new(&state, Effort::QUICK).after(&[Event::loss(kind, ["n1"])]);
    outlook.outcome_of("web").unwrap().delay().unwrap()
}

const PDU: (&str, &str, &str) = ("pdu", "fence_apc", "");

#[test]
fn a_fence_waits_for_a_crash_dump() {
    let seconds = |parameters| {
        fencing(&[("dump", "fence_kdump", parameters), PDU], Kind::CutOff).fencing.as_secs()
    };
    assert_eq!(seconds("timeout=30"), 30);
    assert_eq!(seconds(""), 60);
    assert_eq!(seconds("timeout=90"), 60, "fencing-timeout ends the wait");
    assert_eq!(seconds("timeout=90 pcmk_off_timeout=100"), 90);

    let behind = fencing(&[PDU, ("dump", "fence_kdump", "")], Kind::CutOff);
    assert_eq!(behind.fencing, Duration::ZERO);
}

#[test]
fn a_level_that_fails_counts_with_its_timeout() {
    let levels = [("ilo", "fence_ilo", "pcmk_reboot_timeout=40"), PDU];
    let delay = fencing(&levels, Kind::LostPower);
    assert_eq!((delay.fencing.as_secs(), delay.is_maximum), (40, true));

    let delay = fencing(&levels, Kind::CutOff);
    assert_eq!((delay.fencing.as_secs(), delay.is_maximum), (2, false));
}

#[test]
fn the_kind_of_device_decides_whether_a_loss_of_power_is_recovered() {
    let outcome = |agent| {
        let state = fenced_by(&[("device", agent, "")], &format!("{WEB}{ON_N1}"));
        assert_eq!(
            after(&state, Kind::SwitchedOff, &["n1"], "web"),
            ("recovered", None),
            "{agent}"
        );
        after(&state, Kind::LostPower, &["n1"], "web")
    };
    for agent in [
        "fence_drac5",
        "fence_irmc",
        "fence_ilo_mp",
        "fence_virsh",
        "fence_vmware_rest",
        "fence_pve",
    ] {
        assert_eq!(outcome(agent), ("down", Some(Need::Power)), "{agent}");
    }
    for agent in ["fence_apc_snmp", "fence_aws", "fence_scsi"] {
        assert_eq!(outcome(agent), ("recovered", None), "{agent}");
    }
    assert_eq!(outcome("fence_homemade"), ("unknown", Some(Need::Power)));

    let state = fenced_by(&[("own", "fence_homemade", ""), PDU], &format!("{WEB}{ON_N1}"));
    assert_eq!(after(&state, Kind::LostPower, &["n1"], "web"), ("recovered", None));
}

#[test]
fn the_remedy_for_a_lost_hypervisor_is_no_watchdog() {
    let text = table(&fenced_by(&[("vcenter", "fence_vmware_rest", "")], &format!("{WEB}{ON_N1}")));
    assert!(
        text.contains("its hypervisor would be off too") && text.contains("fence_scsi"),
        "{text}"
    );
    assert!(!text.contains("watchdog"), "{text}");
}

/// The seconds of operations until the last of 30 services has started, if each start and monitor takes this long.
fn last_start((start_s, monitor_s): (u64, u64), node_limit: Option<u32>, options: &str) -> u64 {
    let services: String = (0..30)
        .map(|n| format!("primitive r{n} ocf:x:y op monitor interval=10s\nlocation l{n} r{n} node=n1 score=100\n"))
        .collect();
    let state = changed(fenced_by(&[PDU], &format!("{services}{options}")), |facts| {
        let limits = node_limit.map(|limit| ("n2".to_owned(), limit)).into_iter().collect();
        facts.prospects.as_mut().unwrap().throttle =
            Throttle { limits, counts_for: Duration::from_secs(5) };
    });

    let mut durations = Durations::default();
    for n in 0..30 {
        durations.add(&format!("r{n}"), "start", Duration::from_secs(start_s));
        durations.add(&format!("r{n}"), "monitor", Duration::from_secs(monitor_s));
    }
    let mut forecast = Forecast::new(&state, Effort::QUICK);
    forecast.set_durations(durations);

    let fates = forecast.after(&[Event::loss(Kind::SwitchedOff, ["n1"])]).fates;
    fates.iter().map(|fate| fate.outcome.delay().unwrap().operations.as_secs()).max().unwrap()
}

#[test]
fn starts_wait_for_the_limits_on_parallel_actions() {
    assert_eq!(last_start((3, 0), None, ""), 3);
    assert_eq!(last_start((3, 0), Some(4), ""), 8 * 3);
    assert!(last_start((3, 3), Some(4), "") > 8 * 3, "the first monitors take room too");
    assert_eq!(
        last_start((60, 0), Some(4), ""),
        7 * 5 + 60,
        "a slow start leaves its node's count"
    );
    assert_eq!(last_start((60, 0), Some(4), "property batch-limit=2"), 15 * 60);
}
