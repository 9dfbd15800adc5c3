use super::*;

fn config(text: &str) -> Configuration {
    let xml = format!(
        "<cib><configuration><nodes><node id='1' uname='a'/><node id='2' uname='b'/>\
         <node id='3' uname='c'/></nodes>{text}</configuration></cib>"
    );
    let doc = cib_xml::Doc::parse(&xml).unwrap();
    cib_model::fencing(doc.root(), cib_model::Time::from_epoch(1_700_000_000)).into()
}

fn device(id: &str, params: &str) -> String {
    let pairs: String = params
        .split_whitespace()
        .filter_map(|p| p.split_once('='))
        .map(|(n, v)| format!("<nvpair id='{id}-{n}' name='{n}' value='{v}'/>"))
        .collect();
    format!(
        "<primitive id='{id}' class='stonith' type='fence_x'>\
         <instance_attributes id='{id}-p'>{pairs}</instance_attributes></primitive>"
    )
}

/// A cluster whose nodes have the addresses 10.0.0.1 and so on.
fn site(nodes: &[&str]) -> Site {
    let host = |(ix, name): (usize, &&str)| Host {
        name: (*name).to_owned(),
        addresses: vec![format!("10.0.0.{}", ix + 1)],
    };
    Site {
        nodes: nodes.iter().enumerate().map(host).collect(),
        two_node: nodes.len() == 2,
        wait_for_all: true,
        enabled: true,
        timeout: Duration::from_secs(60),
        race_margin: SLOW_POWER_OFF,
        ..Site::default()
    }
}

/// A BMC for each node, and a PDU in another network as the second level.
fn sound() -> String {
    let bmcs = ["a", "b", "c"].map(|node| {
        device(&format!("bmc-{node}"), &format!("ip=10.1.0.{} pcmk_host_list={node}", node.len()))
    });
    let levels = ["a", "b", "c"].map(|node| {
        format!(
            "<fencing-level id='1-{node}' target='{node}' index='1' devices='bmc-{node}'/>\
             <fencing-level id='2-{node}' target='{node}' index='2' devices='pdu'/>"
        )
    });
    let pdu = device("pdu", "ip=10.2.0.1 pcmk_host_map=a:1;b:2;c:3");
    format!(
        "<resources>{}{pdu}</resources><fencing-topology>{}</fencing-topology>",
        bmcs.concat(),
        levels.concat()
    )
}

fn audit_of(config: &Configuration, site: &Site) -> Audit {
    Audit { config: config.clone(), agents: BTreeMap::new(), site: site.clone() }
}

/// The findings of all checks, most severe first.
fn audit(config: &Configuration, site: &Site) -> Vec<Finding> {
    let audit = audit_of(config, site);
    let shared = config.shared_targets(&Vec::from_iter(audit.members().map(str::to_owned)));
    let mut found = [
        shared.iter().map(SharedTarget::finding).collect(),
        audit.unused(),
        audit.survivors(),
        audit.circles(),
        audit.delays(),
        audit.two_nodes(),
        audit.single_failures(),
    ]
    .concat();
    found.sort_by_key(|finding| !finding.is_critical());
    found
}

/// Returns the severity and summary of each finding.
fn found(text: &str, site: &Site) -> Vec<String> {
    let found = audit(&config(text), site);
    let severity = |finding: &Finding| if finding.is_critical() { "Error" } else { "Warning" };
    found.iter().map(|finding| format!("{}: {}", severity(finding), finding.what)).collect()
}

fn check(text: &str, site: &Site, expected: &[&str]) {
    assert_eq!(found(text, site), expected, "{text}");
}

#[test]
fn two_independent_methods_per_node_pass_the_audit() {
    check(&sound(), &site(&["a", "b", "c"]), &[]);
}

#[test]
fn a_node_without_a_device_is_an_error() {
    let site = site(&["a", "b", "c", "d"]);
    check(&sound(), &site, &["Error: node d cannot be fenced"]);
}

#[test]
fn crash_dump_listener_does_not_count_as_fencing() {
    let listener = device("dump", "").replace("fence_x", "fence_kdump");
    let found = audit(&config(&format!("<resources>{listener}</resources>")), &site(&["a"]));
    assert_eq!(found[0].what, "node a cannot be fenced");
    assert!(found[0].to_string().contains("separate fencing level"), "{found:?}");
}

#[test]
fn reports_a_survivor_banned_from_the_devices() {
    let ban = |node: &str, device: &str| {
        format!(
            "<rsc_location id='{device}-{node}' rsc='{device}' node='{node}' score='-INFINITY'/>"
        )
    };
    let with = |bans: &str| format!("{}<constraints>{bans}</constraints>", sound());
    let site = site(&["a", "b", "c"]);
    check(&with(&ban("b", "bmc-a")), &site, &[]);
    let both = ban("b", "bmc-a") + &ban("b", "pdu");
    check(&with(&both), &site, &["Warning: node a cannot be fenced if only b is left"]);
    let all = both + &ban("c", "bmc-a") + &ban("c", "pdu");
    let expected =
        ["Error: node a cannot be fenced", "Warning: node b cannot be fenced if only c is left"];
    let found = found(&with(&all), &site);
    assert!(found.contains(&expected[0].to_owned()), "{found:?}");
    assert!(!found.contains(&expected[1].to_owned()), "it has its BMC: {found:?}");
}

#[test]
fn reports_circular_device_dependencies() {
    let devices = |address: &str| {
        let device = |id, ip| device(id, &format!("ip={ip} pcmk_host_list=a,b,c"));
        format!("<resources>{}{}</resources>", device("one", address), device("two", "10.2.0.1"))
    };
    let mut site = site(&["a", "b", "c"]);
    check(
        &devices("10.0.0.2"),
        &site,
        &[
            "Error: node b would have to fence itself",
            "Warning: node a can be fenced only while b is up",
            "Warning: node c can be fenced only while b is up",
        ],
    );
    site.served.push(("vip".to_owned(), "10.0.0.99".to_owned()));
    check(
        &devices("10.0.0.99"),
        &site,
        &["Error: the fence device one and vip depend on each other"],
    );
}

#[test]
fn reports_a_device_or_network_as_single_point_of_failure() {
    let devices = |first: &str, second: &str| {
        let device = |id, ip| device(id, &format!("ip={ip} pcmk_host_list=a,b,c"));
        format!("<resources>{}{}</resources>", device("one", first), device("two", second))
    };
    let site = site(&["a", "b", "c"]);
    check(&devices("10.1.0.1", "10.2.0.1"), &site, &[]);
    let network =
        "Warning: if the network 10.1.0.0/24 fails, these nodes cannot be fenced: a, b, c";
    check(&devices("10.1.0.1", "10.1.0.2"), &site, &[network]);
    let device = "Warning: the failure of a single device is enough to make a node unfenceable";
    check(&devices("10.1.0.1", "10.1.0.1"), &site, &[network, device]);
    let found = audit(&config(&devices("10.0.0.7", "10.0.0.8")), &site);
    assert!(found[0].to_string().contains("carries all cluster traffic"), "{found:?}");
}

#[test]
fn a_device_without_its_agent_is_no_alternative() {
    let bmc = device("bmc", "ip=bmc-a pcmk_host_list=a").replace("fence_x", "fence_ipmilan");
    let config = config(&format!(
        "<resources>{bmc}{}</resources>",
        device("pdu", "ip=pdu pcmk_host_list=a")
    ));
    let mut site = site(&["a", "b", "c"]);
    assert!(audit_of(&config, &site).power_loss().is_none());

    site.missing_agents.insert("fence_x".to_owned());
    let finding = audit_of(&config, &site).power_loss().unwrap();
    assert_eq!(finding.what, "a loss of power is not recovered for a");
}

#[test]
fn a_loss_of_power_needs_more_than_a_bmc() {
    let bmcs = ["a", "b", "c"].map(|node| {
        let params = format!("ip=bmc-{node} pcmk_host_list={node}");
        device(&format!("bmc-{node}"), &params).replace("fence_x", "fence_ipmilan")
    });
    let with = |options: &str, other: &str| {
        config(&format!("{options}<resources>{}{other}</resources>", bmcs.concat()))
    };
    let warning = |config: &Configuration, nodes: &[&str]| {
        let finding = audit_of(config, &site(nodes)).power_loss()?;
        assert!(audit(config, &site(nodes)).contains(&finding));
        Some(format!("{}; {}", finding.what, finding.remedy().text))
    };

    let text = warning(&with("", ""), &["a", "b", "c"]).unwrap();
    assert!(text.contains("for a, b, c; run 'systole stonith watchdog enable'"), "{text}");
    assert_eq!(warning(&with("", &device("pdu", "ip=pdu")), &["a", "b"]), None);

    let option = "<crm_config><cluster_property_set id='o'><nvpair id='w' value='-1' \
        name='fencing-watchdog-timeout'/></cluster_property_set></crm_config>";
    let mut with_watchdogs = with(option, "");
    assert_eq!(warning(&with_watchdogs, &["a", "b", "c"]), None);
    assert!(warning(&with_watchdogs, &["a", "b"]).unwrap().contains("a third node or a witness"));

    with_watchdogs.without_watchdog.insert("b".to_owned(), "none is armed".to_owned());
    let text = warning(&with_watchdogs, &["a", "b", "c"]).unwrap();
    assert!(text.contains("for b; repair the watchdogs"), "{text}");
}

#[test]
fn reports_storage_as_single_point_of_failure_without_another_method() {
    let by_disk =
        |id: &str, disk: &str| device(id, &format!("devices={disk} pcmk_host_list=a,b,c"));
    let site = site(&["a", "b", "c"]);
    let found = |second: &str| {
        let devices = format!("<resources>{}{second}</resources>", by_disk("one", "/dev/sdx"));
        let found = audit(&config(&devices), &site);
        found.into_iter().map(|finding| finding.to_string()).collect::<Vec<_>>()
    };
    for second in [String::new(), by_disk("two", "/dev/sdx")] {
        let [why] = &found(&second)[..] else { panic!("{:?}", found(&second)) };
        assert!(why.contains("no alternative: a, b, c on the storage /dev/sdx"), "{why}");
    }
    for second in [by_disk("two", "/dev/sdy"), device("two", "ip=10.1.0.1 pcmk_host_list=a,b,c")] {
        assert_eq!(found(&second), [""; 0]);
    }
}

/// Two devices for the nodes `a` and `b`, the first with these parameters.
fn pair(params: &str) -> String {
    let device = |id, net, more| device(id, &format!("ip=10.{net}.0.1 pcmk_host_list=a,b {more}"));
    format!("<resources>{}{}</resources>", device("one", 1, params), device("two", 2, ""))
}

const RACE: &str = "Warning: nodes a and b may power each other off (fence race)";

#[test]
fn two_nodes_need_wait_for_all_and_delays_within_the_timeout() {
    let mut site = site(&["a", "b"]);
    let late = "Warning: fencing of node a may be delayed by 90 s";
    check(&pair("pcmk_delay_base=a:90s"), &site, &[late]);
    site.wait_for_all = false;
    check(&pair(""), &site, &["Error: nodes a and b may fence each other in a loop"]);
}

#[test]
fn without_the_margin_the_delays_must_keep_two_nodes_apart() {
    let mut site = site(&["a", "b"]);
    for delays in ["", "pcmk_delay_base=0", "pcmk_delay_base=a:5s", "pcmk_delay_max=40s"] {
        site.race_margin = SLOW_POWER_OFF;
        check(&pair(delays), &site, &[]);
        site.race_margin = Duration::ZERO;
        check(&pair(delays), &site, &[RACE]);
    }
    check(&pair("pcmk_delay_base=a:30s"), &site, &[]);

    // The priority delay of `b` would cancel the device's delay of `a`.
    site.priority_delay = Some(Duration::from_secs(30));
    site.has_priorities = true;
    check(&pair("pcmk_delay_base=a:30s"), &site, &[RACE]);
}

#[test]
fn the_margin_is_compared_with_the_drills() {
    let mut site = site(&["a", "b"]);
    site.drilled.insert("a".to_owned(), Duration::from_secs(4));
    site.drilled.insert("b".to_owned(), Duration::from_secs(22));
    let found = audit(&config(&pair("")), &site);
    assert!(found[0].to_string().contains("the drill of b needed 22.0 s"), "{found:?}");
    assert!(found[0].remedy().steps[0].command[3] == "fencing-race-margin=33s", "{found:?}");

    // The drill's time includes the device's delay.
    check(&pair("pcmk_delay_base=b:10s"), &site, &[]);

    site.race_margin = Duration::from_secs(6);
    site.drilled.insert("b".to_owned(), Duration::from_secs(3));
    check(&pair(""), &site, &[]);
    site.drilled.remove("b");
    check(&pair(""), &site, &[RACE]);
}

#[test]
fn reports_unused_configuration() {
    let text = device("one", "ip=10.1.0.1 pcmk_host_list=a,b,c,d")
        + &device("two", "ip=10.2.0.1 pcmk_host_list=a,b,c");
    let level = "<fencing-level id='l' target='a' index='1' devices='one,three'/>\
        <fencing-level id='m' target='a' index='2' devices='one'/>\
        <fencing-level id='n' target='a' index='3' devices='two'/>";
    let text = format!("<resources>{text}</resources><fencing-topology>{level}</fencing-topology>");
    check(
        &text,
        &site(&["a", "b", "c"]),
        &[
            "Warning: fencing level 1 of node a is not used: the fence device three does not exist or is \
             stopped",
            "Warning: the fence device one lists unknown nodes: d",
        ],
    );
}

#[test]
fn one_bmc_for_two_nodes_is_an_error() {
    let text = sound().replace("fence_x", "fence_ipmilan");
    let text = text.replacen("value='10.1.0.1'", "value='10.1.0.9'", 1).replace(
        "'pdu' class='stonith' type='fence_ipmilan'",
        "'pdu' class='stonith' type='fence_apc'",
    );
    check(&text, &site(&["a", "b", "c"]), &["Error: nodes b and c have the same BMC 10.1.0.1"]);
}

#[test]
fn virtual_machines_are_warned_of_their_hypervisor_and_not_sent_to_watchdogs() {
    let vcenter = device("vc", "ip=10.1.0.1 pcmk_host_map=a:1;b:2;c:3")
        .replace("fence_x", "fence_vmware_rest");
    let audit =
        audit_of(&config(&format!("<resources>{vcenter}</resources>")), &site(&["a", "b", "c"]));

    let found = audit.single_failures();
    assert!(found[0].what.contains("the loss of a hypervisor"), "{found:?}");
    assert!(found.iter().all(|finding| !finding.remedy().text.contains("watchdog")), "{found:?}");
}

#[test]
fn a_device_for_one_of_several_hypervisors_needs_the_others_on_its_level() {
    let findings = |parameters: &str, levels: &[&str]| {
        let virsh = |id| {
            device(id, &format!("ip={id} pcmk_host_list=a {parameters}"))
                .replace("fence_x", "fence_virsh")
        };
        let level = |(index, ids)| {
            format!("<fencing-level id='l{index}' target='a' index='{index}' devices='{ids}'/>")
        };
        let levels: String = (1..).zip(levels).map(level).collect();
        let text = format!(
            "<resources>{}</resources><fencing-topology>{levels}</fencing-topology>",
            ["one", "two"].map(virsh).concat()
        );
        audit_of(&config(&text), &site(&["a", "b", "c"])).lone_hypervisors().len()
    };
    assert_eq!(findings("missing_as_off=1", &["one,two"]), 0);
    assert_eq!(findings("", &["one"]), 0);
    assert_eq!(findings("missing_as_off=1", &["one"]), 1);
    assert_eq!(findings("", &["one", "two"]), 1);
}
