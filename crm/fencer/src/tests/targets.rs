//! Detection of devices that control the wrong host.

use super::*;

/// The shared targets of devices, each given as `AGENT NAME=VALUE …`, in a cluster of `a`, `b` and `c`.
fn shared(devices: &[&str], levels: &str) -> Vec<String> {
    let device = |(at, text): (usize, &&str)| {
        let (agent, params) = text.split_once(' ').unwrap();
        let params = params.replace("for=", "pcmk_host_list=").replace("map=", "pcmk_host_map=");
        device_of(&format!("fence_{agent}"), &format!("d{at}"), &params)
    };
    let devices: String = devices.iter().enumerate().map(device).collect();
    let config = config(&format!(
        "<resources>{devices}</resources><fencing-topology>{levels}</fencing-topology>"
    ));
    config
        .shared_targets(&["a", "b", "c"].map(str::to_owned))
        .iter()
        .map(ToString::to_string)
        .collect()
}

#[test]
fn shared_target_is_detected_in_any_spelling() {
    for (devices, target) in [
        (
            &["ipmilan ip=10.0.1.2 for=a", "ipmilan ip=10.0.1.2 username=x for=b"][..],
            "BMC 10.0.1.2",
        ),
        (&["ipmilan ip=10.0.1.2 for=a,b"], "BMC 10.0.1.2"),
        (&["ipmilan ip=10.0.1.2 map=a:1;b:2"], "BMC 10.0.1.2"),
        (
            &["ilo4 ipaddr=BMC.example. ipport=623 for=a", "redfish ip=bmc.example:443 for=b"],
            "BMC bmc.example",
        ),
        (&["redfish ip=[fd00:0::1] for=a", "systole_ipmi ip=fd00::1 for=b"], "BMC fd00::1"),
        (
            &["redfish ip=x systems_uri=/redfish/v1/Systems/1/ for=a", "redfish ip=x map=b:1"],
            "BMC x",
        ),
        (&["redfish ip=x systems_uri=/Systems/1 for=a", "redfish ip=x for=b"], "BMC x"),
        (&["ipmilan port_as_ip=1 map=a:x;b:x;c:y"], "BMC x"),
        (&["apc ip=x map=a:1;b:1;c:2"], "plug 1 of x"),
        (&["apc ip=x map=a:1,2;b:2,3"], "plug 2 of x"),
        (&["apc ip=x plug=1 username=u for=a", "apc ipaddr=x port=1 delay=5 for=b"], "plug 1 of x"),
        (&["xvm port=vm for=a", "xvm port=vm pcmk_delay_base=5 for=b"], "plug vm of fence_xvm"),
        (&["mpath devices=/dev/x pcmk_host_argument=key map=a:1;b:1"], "plug 1 of fence_mpath"),
    ] {
        assert_eq!(
            shared(devices, ""),
            [format!("nodes a and b have the same {target}")],
            "{devices:?}"
        );
    }
}

#[test]
fn different_targets_and_aliases_are_accepted() {
    for devices in [
        &["ipmilan ip=x for=a", "ipmilan ip=y for=b", "redfish ip=x for=A"][..],
        &["ipmilan ip=x ipport=6230 for=a", "ipmilan ip=x ipport=6231 for=b"],
        &["ipmilan ip=x target=0x82 for=a", "ipmilan ip=x for=b"],
        &["ipmilan ip=x for=a,a.example,a-private", "redfish ip=x for=a.example"],
        &["ipmilan ip=lrm:// for=a", "ipmilan ip=lrm:// for=b"],
        &["ipmilan pcmk_host_argument=ip map=a:x;b:y"],
        &["redfish ip=x map=a:1;b:2", "redfish ip=x systems_uri=/Systems/3 for=c"],
        &["apc ip=x map=a:1;b:2", "apc ip=y map=a:2;b:1"],
        &["apc ip=x switch=1 plug=1 for=a", "apc ip=x switch=2 plug=1 for=b"],
        &["vmware_rest ip=x for=a,b,c"],
        &["openstack username=one plug=vm for=a", "openstack username=two plug=vm for=b"],
        &["scsi devices=/dev/x plug=x for=a,b", "kdump port=7410 for=a,b"],
    ] {
        assert_eq!(shared(devices, ""), [""; 0], "{devices:?}");
    }
}

#[test]
fn levels_and_host_checks_determine_device_targets() {
    let levels = "<fencing-level id='l' target-pattern='^[ab]$' index='1' devices='d0'/>";
    let elsewhere = "<fencing-level id='m' target='c' index='1' devices='other'/>";
    assert_eq!(
        shared(&["ipmilan ip=x"], &format!("{levels}{elsewhere}")),
        ["nodes a and b have the same BMC x"]
    );
    assert_eq!(shared(&["ipmilan ip=x"], levels).len(), 2, "c has no level, so it uses any device");
    assert_eq!(shared(&["ipmilan ip=x for=a"], levels), [""; 0], "its host list excludes b");
    assert_eq!(shared(&["ipmilan ip=x pcmk_host_check=none"], "").len(), 2);
    assert_eq!(
        shared(&["ipmilan ip=x for=a", "ipmilan ip=x for=new"], "").len(),
        1,
        "it has yet to join"
    );
}

#[test]
fn a_configured_plug_is_not_overridden_under_its_other_name() {
    let config = config(&format!("<resources>{}</resources>", device("d", "plug=3")));
    let options = config.devices["d"].options("off", Some("a"), None);
    assert_eq!(
        Vec::from_iter(options.iter().map(|(name, _)| name)),
        ["action", "plug", "nodename"]
    );
}

/// `fence_pve` takes `nodename` as the hypervisor.
#[test]
fn a_configured_nodename_is_not_overridden() {
    let config = config(&format!("<resources>{}</resources>", device("d", "nodename=pve1")));
    let options = config.devices["d"].options("off", Some("a"), None);
    let options: Vec<String> =
        options.iter().map(|(name, value)| format!("{name}={value}")).collect();
    assert_eq!(options, ["action=off", "nodename=pve1", "plug=a", "port=a"]);
}

fn uuid(node: &str) -> String {
    format!("4c4c4544-0042-3510-8052-b4c04f4a313{node}")
}

/// Nodes `a`, `b` and `c` whose hosts have the UUIDs of `hosts`, with BMCs at `addresses`, and a PDU as the
/// second level.
fn cluster(hosts: [&str; 3], addresses: [&str; 3], more: &str) -> Bench {
    let (mut devices, mut levels) = (device("pdu", "ip=pdu pcmk_host_list=a,b,c"), String::new());
    let nodes = ["a", "b", "c"];
    for (node, ip) in nodes.into_iter().zip(addresses) {
        devices += &device_of(
            "fence_ipmilan",
            &format!("f-{node}"),
            &format!("ip={ip} pcmk_host_list={node}"),
        );
        levels += &format!(
            "<fencing-level id='{node}1' target='{node}' index='1' devices='f-{node}'/>\
             <fencing-level id='{node}2' target='{node}' index='2' devices='pdu'/>"
        );
    }
    let text = format!(
        "{more}<resources>{devices}</resources><fencing-topology>{levels}</fencing-topology>"
    );
    let mut bench = Bench::new(&nodes, &config(&text));
    for (fencer, host) in bench.fencers.iter_mut().zip(hosts) {
        fencer.set_system_uuid(&uuid(host));
        fencer.handle(at(0), Input::View(nodes.map(str::to_owned).into()));
        fencer.handle(at(0), Input::VerifyEvery(Some(Duration::from_secs(100))));
    }
    bench
}

/// The states after some time with BMCs whose addresses begin with the name of their host.
fn verify(bench: &mut Bench, tells_uuid: bool) -> Vec<Ready> {
    bench.run_until(bench.now + 400_000, |_, line| {
        match line.strip_prefix("action=system-uuid ip=") {
            Some(ip) if tells_uuid => Ok(uuid(&ip[..1])),
            Some(_) => Err("no answer".to_owned()),
            None => Ok(String::new()),
        }
    });
    bench.fencers[0].readiness().iter().map(|readiness| readiness.state).collect()
}

const ABC: [&str; 3] = ["a", "b", "c"];

/// The device that confirms an operator's fence of the node.
fn fenced_by(bench: &mut Bench, node: &str) -> String {
    bench.request(node, "off");
    bench.run_until(bench.now, |_, _| Ok(String::new()));
    let (_, record) = bench.ended.pop().unwrap();
    assert_eq!(record.state, State::Done);
    record.device.unwrap()
}

#[test]
fn a_bmc_of_two_nodes_is_used_for_neither_until_its_uuid_shows_the_owner() {
    let mut bench = cluster(ABC, ["a", "b", "b"], "");
    assert_eq!(verify(&mut bench, false), [Ready::Yes, Ready::Reduced, Ready::Reduced]);
    assert!(bench.said.concat().contains("nodes b and c have the same BMC b"), "{:?}", bench.said);
    assert_eq!(["b", "c"].map(|node| fenced_by(&mut bench, node)), ["pdu", "pdu"]);

    verify(&mut bench, true);
    assert_eq!(["b", "c"].map(|node| fenced_by(&mut bench, node)), ["f-b", "pdu"]);
}

#[test]
fn a_bmc_with_another_system_uuid_is_not_used() {
    for (address, reason) in
        [("b.example", "the device is the BMC of node b"), ("f", "reports the system UUID")]
    {
        let mut bench = cluster(ABC, ["a", "b", address], "");
        assert_eq!(verify(&mut bench, true), [Ready::Yes, Ready::Yes, Ready::Reduced]);
        assert!(bench.said.concat().contains(reason), "{:?}", bench.said);
        assert_eq!(verify(&mut bench, false)[2], Ready::Reduced, "silence does not clear it");
        assert_eq!(fenced_by(&mut bench, "c"), "pdu");
    }
}

#[test]
fn uuids_are_only_compared_if_both_are_known() {
    let wrong = ["a", "b", "f"];
    assert_eq!(verify(&mut cluster(ABC, wrong, ""), false), [Ready::Yes; 3]);
    for hosts in [["a", "b", "unknown"], ["e", "e", "e"]] {
        assert_eq!(verify(&mut cluster(hosts, wrong, ""), true), [Ready::Yes; 3], "{hosts:?}");
    }
    for (value, state) in
        [(uuid("f"), Ready::Yes), ("none".to_owned(), Ready::Yes), (uuid("e"), Ready::Reduced)]
    {
        let nodes = format!(
            "<nodes><node id='3' uname='c'><instance_attributes id='i'>\
             <nvpair id='u' name='fence-uuid' value='{value}'/></instance_attributes></node></nodes>"
        );
        assert_eq!(verify(&mut cluster(ABC, wrong, &nodes), true)[2], state, "{value}");
    }
}

#[test]
fn setting_the_uuid_makes_the_device_usable_at_once() {
    let mut bench = cluster(ABC, ["a", "b", "f"], "");
    verify(&mut bench, true);

    let mut config = bench.fencers[0].config.clone();
    config.node_attributes.insert(("c".into(), "fence-uuid".into()), "none".into());
    bench.fencers[0].handle(at(bench.now), Input::Configure(config));
    assert_eq!(fenced_by(&mut bench, "c"), "f-c");
}

#[test]
fn a_bmc_without_a_host_list_serves_all_nodes() {
    assert_eq!(shared(&["ipmilan ip=10.0.1.2"], "").len(), 2);
    assert_eq!(shared(&["ipmilan port_as_ip=1"], ""), [""; 0]);
    assert_eq!(shared(&["apc ip=10.0.1.2 plug=1"], ""), [""; 0]);
}

#[test]
fn two_bmcs_that_are_banned_from_their_own_hosts_need_no_host_lists() {
    let mut text = String::from("<nodes><node id='1' uname='a'/><node id='2' uname='b'/></nodes>");
    let bmc = |node| device_of("fence_ipmilan", node, &format!("ip={node} pcmk_host_check=none"));
    let ban =
        |node| format!("<rsc_location id='l{node}' rsc='{node}' node='{node}' score='-INFINITY'/>");
    text += &format!("<resources>{}</resources>", ["a", "b"].map(bmc).concat());
    text += &format!("<constraints>{}</constraints>", ["a", "b"].map(ban).concat());

    let mut bench = Bench::new(&["a", "b"], &config(&text));
    assert_eq!(fenced_by(&mut bench, "b"), "b");
}

const UNKNOWN: [&str; 3] = ["unknown"; 3];
const OWN_ADDRESSES: [&str; 3] = ["10.0.1.1", "10.0.1.2", "10.0.1.3"];

/// Lets the nodes report these addresses of their BMCs.
fn report(bench: &mut Bench, addresses: [&str; 3]) {
    let mut reported = BmcAddresses::default();
    for (node, value) in ABC.into_iter().zip(addresses) {
        reported.set(node, value);
    }
    for fencer in &mut bench.fencers {
        fencer.set_bmc_addresses(reported.clone());
    }
}

/// Whether `c` is ready after a while, if its device has this UUID, or cannot tell it.
fn state_of_c(bench: &mut Bench, host: Option<&str>) -> Ready {
    bench.run_until(bench.now + 400_000, |_, line| {
        match (line.strip_prefix("action=system-uuid ip="), host) {
            (Some(ip), _) if ip.starts_with(['a', 'b']) => Ok(uuid(&ip[..1])),
            (Some(_), Some(host)) => Ok(uuid(host)),
            (Some(_), None) => Err("no answer".to_owned()),
            (None, _) => Ok(String::new()),
        }
    });
    let readiness = bench.fencers[0].readiness();
    readiness.iter().find(|readiness| readiness.node == "c").unwrap().state
}

#[test]
fn a_device_with_the_address_of_another_members_bmc_is_refused_until_that_changes() {
    for hosts in [UNKNOWN, ABC] {
        for own in ["10.0.1.3", ""] {
            let mut bench = cluster(hosts, ["a", "b", "10.0.2.2"], "");
            report(&mut bench, ["10.0.1.1", "10.0.1.2,10.0.2.2", own]);
            assert_ne!(state_of_c(&mut bench, None), Ready::Yes);
            let refused = bench.fencers[0].refused_devices("c");
            assert!(
                refused["f-c"].contains("10.0.2.2 is that of the BMC of node b"),
                "{refused:?}"
            );

            report(&mut bench, ["10.0.1.1", "10.0.1.2", own]);
            assert_eq!(state_of_c(&mut bench, None), Ready::Yes);
        }
    }
}

#[test]
fn an_address_that_only_differs_from_the_nodes_own_proves_nothing() {
    for (address, reported) in [
        ("192.0.2.3", OWN_ADDRESSES),
        ("fd00::3", OWN_ADDRESSES),
        ("c.example", OWN_ADDRESSES),
        ("10.0.1.2 ipport=6233", OWN_ADDRESSES),
        ("10.0.1.2 target=0x82", OWN_ADDRESSES),
        ("10.0.1.3", ["0.0.0.0"; 3]),
        ("10.0.1.3", ["10.0.1.3"; 3]),
        ("10.0.1.3", ["10.0.1.3", "10.0.1.3", ""]),
        ("169.254.0.17", ["169.254.0.17", "", ""]),
    ] {
        let mut bench = cluster(UNKNOWN, ["a", "b", address], "");
        report(&mut bench, reported);
        assert_eq!(state_of_c(&mut bench, None), Ready::Yes, "{address} {reported:?}");
    }
}

#[test]
fn a_members_uuid_outweighs_an_address_which_outweighs_an_unrelated_uuid() {
    for (address, host, is_ready) in [
        ("10.0.1.3", "f", true),
        ("10.0.1.3", "b", false),
        ("10.0.1.2", "c", true),
        ("10.0.1.2", "f", false),
        ("192.0.2.3", "f", false),
    ] {
        let mut bench = cluster(ABC, ["a", "b", address], "");
        report(&mut bench, OWN_ADDRESSES);
        assert_eq!(state_of_c(&mut bench, Some(host)) == Ready::Yes, is_ready, "{address} {host}");
    }
}

#[test]
fn a_late_report_of_the_address_only_clears_an_unrelated_uuid() {
    for (host, is_cleared) in [("f", true), ("b", false)] {
        let mut bench = cluster(ABC, ["a", "b", "10.0.1.3"], "");
        assert_ne!(state_of_c(&mut bench, Some(host)), Ready::Yes);

        report(&mut bench, OWN_ADDRESSES);
        assert_eq!(state_of_c(&mut bench, None) == Ready::Yes, is_cleared, "{host}");
    }
}

#[test]
fn a_wrong_address_stays_wrong_while_its_owner_is_away() {
    let mut bench = cluster(UNKNOWN, ["a", "b", "10.0.1.2"], "");
    report(&mut bench, OWN_ADDRESSES);
    assert_ne!(state_of_c(&mut bench, None), Ready::Yes);

    bench.fencers.remove(1);
    report(&mut bench, ["10.0.1.1", "", "10.0.1.3"]);
    for fencer in &mut bench.fencers {
        fencer.handle(at(bench.now), Input::View(vec!["a".to_owned(), "c".to_owned()]));
    }
    assert_ne!(state_of_c(&mut bench, None), Ready::Yes);
}

#[test]
fn a_node_attribute_replaces_the_reported_addresses() {
    for (node, value) in [("b", "none"), ("c", "10.0.1.2")] {
        let nodes = format!(
            "<nodes><node id='9' uname='{node}'><instance_attributes id='i'>\
             <nvpair id='u' name='fence-address' value='{value}'/></instance_attributes></node></nodes>"
        );
        let mut bench = cluster(UNKNOWN, ["a", "b", "10.0.1.2"], &nodes);
        report(&mut bench, OWN_ADDRESSES);
        assert_eq!(state_of_c(&mut bench, None), Ready::Yes, "{node}");
    }
}
