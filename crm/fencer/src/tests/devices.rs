//! Fence device configuration and agent metadata.

use super::*;

const POWER: &str = "<resource-agent name='fence_x'><parameters><parameter name='plug'/>\
    </parameters><actions><action name='on'/><action name='off'/><action name='reboot'/>\
    <action name='status'/><action name='list'/></actions></resource-agent>";
const WITHOUT_LIST: &str = "<resource-agent name='fence_x'><parameters><parameter name='port'/>\
    </parameters><actions><action name='on'/><action name='off'/><action name='reboot'/>\
    <action name='status'/></actions></resource-agent>";
const ONLY_SWITCHES: &str = "<resource-agent name='fence_x'><actions><action name='on'/>\
    <action name='off'/></actions></resource-agent>";
const SCSI: &str = "<resource-agent name='fence_x'><parameters><parameter name='plug'/>\
    </parameters><actions><action name='on' on_target='1' automatic='1'/><action name='off'/>\
    <action name='status'/></actions></resource-agent>";

fn resources(text: &str) -> Configuration {
    config(&format!("<resources>{text}</resources>"))
}

/// Returns the first node's in-flight runs and their targets, without completing them.
fn in_flight(bench: &mut Bench) -> Vec<(RunId, String)> {
    let fencer = &mut bench.fencers[0];
    let mut runs = Vec::new();
    while let Some(effect) = fencer.poll_effect() {
        match effect {
            Effect::Broadcast(message) => {
                fencer.handle(at(0), Input::Delivered("n1".into(), message));
            }
            Effect::Run { run, options, .. } => {
                let target = options.into_iter().find(|(name, _)| name == "nodename");
                runs.push((run, target.map(|(_, target)| target).unwrap_or_default()));
            }
            _ => {}
        }
    }
    runs
}

fn actions(log: &[String]) -> Vec<&str> {
    log.iter().map(|line| line.split([' ', '=']).nth(2).unwrap_or_default()).collect()
}

fn failure(bench: &Bench) -> &str {
    match &bench.ended[0].1.state {
        State::Failed(why) => why,
        state => panic!("{state:?}"),
    }
}

/// Pacemaker Explained, "Default Check Type".
#[test]
fn default_host_check_follows_the_agent_metadata() {
    let says_no = |line: &str| match line {
        _ if line.contains("=list") => Err("not supported".to_owned()),
        _ if line.contains("=status") => Err("off".to_owned()),
        _ => Ok(String::new()),
    };
    for (params, agent, asked) in [
        ("ip=x", POWER, vec!["list", "status", "reboot"]),
        ("ip=x", WITHOUT_LIST, vec!["status", "reboot"]),
        ("ip=x", ONLY_SWITCHES, vec!["off"]),
        ("pcmk_host_check=status", POWER, vec!["status", "reboot"]),
        ("pcmk_host_check=none", POWER, vec!["reboot"]),
        ("pcmk_host_map=n3:1", WITHOUT_LIST, vec!["reboot"]),
    ] {
        let mut bench = Bench::with_agent(&["n1"], &resources(&device("d", params)), agent);
        bench.request("n3", "reboot");
        bench.settle(|_, line| says_no(line));
        assert_eq!(actions(&bench.log), asked, "{params} {agent}");
        assert_eq!(bench.ended[0].1.state, State::Done);
    }
}

#[test]
fn failed_list_action_is_reported() {
    let params = "pcmk_host_check=dynamic-list pcmk_list_retries=3";
    let mut bench = Bench::with_agent(&["n1", "n2"], &resources(&device("d", params)), POWER);
    bench.request("n3", "reboot");
    bench.settle(|_, _| Err("login refused".into()));
    let who: Vec<&str> = bench.log.iter().map(|line| &line[..2]).collect();
    assert_eq!(who, ["n1", "n1", "n1", "n2"]);
    assert!(
        failure(&bench).contains("d on n2: fence agent action 'list' failed"),
        "{}",
        failure(&bench)
    );
    assert!(failure(&bench).contains("login refused"));
}

#[test]
fn target_parameter_follows_the_metadata_or_the_configuration() {
    let map = "pcmk_host_map=n2:2;N3:3,4\\;5";
    for (params, agent, expected) in [
        (map, POWER, "n1: action=off plug=3,4;5"),
        (map, WITHOUT_LIST, "n1: action=off port=3,4;5"),
        (map, ONLY_SWITCHES, "n1: action=off"),
        ("pcmk_host_list=n3 pcmk_host_argument=vm", POWER, "n1: action=off vm=n3"),
        ("pcmk_host_list=n3 pcmk_host_argument=none", POWER, "n1: action=off"),
        ("pcmk_host_list=n3 pcmk_off_action=kill", POWER, "n1: action=kill plug=n3"),
    ] {
        let mut bench = Bench::with_agent(&["n1"], &resources(&device("d", params)), agent);
        bench.request("n3", "off");
        bench.settle(|_, _| Ok(String::new()));
        assert_eq!(bench.log, [expected]);
    }
}

/// Pacemaker Explained, "Remapping Reboots".
#[test]
fn reboot_is_remapped_to_off_unless_the_action_is_overridden() {
    for (params, expected) in [("", "off"), (" pcmk_reboot_action=cycle", "cycle")] {
        let config = resources(&device("d", &format!("pcmk_host_list=n3{params}")));
        let mut bench = Bench::with_agent(&["n1"], &config, ONLY_SWITCHES);
        bench.request("n3", "reboot");
        bench.settle(|_, _| Ok(String::new()));
        assert_eq!(actions(&bench.log), [expected]);
        assert_eq!(bench.ended[0].1.action.name(), "reboot", "that is what was wanted");
    }
}

#[test]
fn the_parameter_action_can_only_turn_a_reboot_into_off() {
    for (params, expected) in [
        ("action=off", "off"),
        ("action=status", "reboot"),
        ("action=off pcmk_reboot_action=cycle", "cycle"),
    ] {
        let config = resources(&device("d", &format!("pcmk_host_list=n3 {params}")));
        let mut bench = Bench::with_agent(&["n1"], &config, POWER);
        bench.request("n3", "reboot");
        bench.settle(|_, _| Ok(String::new()));
        assert_eq!(actions(&bench.log), [expected], "{params}");
    }
}

#[test]
fn action_limit_is_enforced_in_request_order() {
    for (limit, at_once) in [("", 1), (" pcmk_action_limit=2", 2), (" pcmk_action_limit=-1", 3)] {
        let config = resources(&device("d", &format!("pcmk_host_list=n2,n3,n4{limit}")));
        let mut bench = Bench::new(&["n1"], &config);
        ["n4", "n3", "n2"].iter().for_each(|target| bench.request(target, "off"));
        let mut runs: VecDeque<(RunId, String)> = in_flight(&mut bench).into();
        assert_eq!(runs.len(), at_once, "{limit}");
        let mut order = Vec::new();
        while let Some((run, target)) = runs.pop_front() {
            order.push(target);
            assert!(bench.fencers[0].poll_timeout().is_some(), "the run has a limit");
            bench.fencers[0].handle(at(0), Input::Finished { run, result: Ok(String::new()) });
            runs.extend(in_flight(&mut bench));
        }
        assert_eq!(order, ["n4", "n3", "n2"]);
    }
}

#[test]
fn attempts_on_one_node_share_the_timeout() {
    let params = "pcmk_host_list=n3 pcmk_off_retries=5 pcmk_off_timeout=10";
    let mut bench = Bench::new(&["n1"], &resources(&device("d", params)));
    bench.request("n3", "off");
    let [(run, _)] = in_flight(&mut bench)[..] else { panic!("it begins") };
    let fencer = &mut bench.fencers[0];
    let failed = || Err("busy".to_owned().into());
    fencer.handle(at(6000), Input::Finished { run, result: failed() });
    let next = |fencer: &mut Fencer| {
        std::iter::from_fn(|| fencer.poll_effect()).find(|effect| !matches!(effect, Effect::Log(_)))
    };
    let Some(Effect::Run { run, timeout_ms, .. }) = next(fencer) else {
        panic!("it is tried again")
    };
    assert_eq!(timeout_ms, 4000);
    fencer.handle(at(9500), Input::Finished { run, result: failed() });
    let effect = next(fencer);
    assert!(matches!(effect, Some(Effect::Broadcast(Message::End(_)))), "{effect:?}");
}

#[test]
fn banned_node_does_not_use_the_device() {
    let location =
        |id: &str, target: &str, rest: &str| format!("<rsc_location id='{id}' {target} {rest}");
    let nodes = "<nodes><node id='1' uname='n1'/><node id='2' uname='n2'>\
        <instance_attributes id='a'><nvpair id='s' name='site' value='b'/></instance_attributes>\
        </node></nodes>";
    let rule = "><rule id='r' score='-INFINITY'><expression id='e' attribute='site' \
        operation='not_defined'/></rule></rsc_location>";
    for (constraints, users) in [
        (String::new(), "n1 n1 n2"),
        (location("l", "rsc='d'", "node='n1' score='-INFINITY'/>"), "n2"),
        (location("l", "rsc='all'", "node='n1' score='-1'/>"), "n2"),
        (location("l", "rsc-pattern='^al'", rule), "n2"),
        (location("l", "rsc='d'", "node='n1' role='Promoted' score='-INFINITY'/>"), "n1 n1 n2"),
        (
            location("l", "rsc='d'", "node='n1' score='-100'/>")
                + &location("m", "rsc='d'", "node='n1' score='200'/>"),
            "n1 n1 n2",
        ),
    ] {
        let group = format!("<group id='all'>{}</group>", device("d", "pcmk_host_list=n3"));
        let config = config(&format!(
            "{nodes}<resources>{group}</resources><constraints>{constraints}</constraints>"
        ));
        let mut bench = Bench::new(&["n1", "n2"], &config);
        bench.request("n3", "off");
        bench.settle(|_, _| Err("no answer".into()));
        let who: Vec<&str> = bench.log.iter().map(|line| &line[..2]).collect();
        assert_eq!(who.join(" "), users, "{constraints}");
    }
    let nobody = ["n1", "n2"]
        .map(|node| location(node, "rsc='d'", &format!("node='{node}' score='-INFINITY'/>")));
    let config = config(&format!(
        "{nodes}<resources>{}</resources><constraints>{}</constraints>",
        device("d", "pcmk_host_list=n3"),
        nobody.concat()
    ));
    let mut bench = Bench::new(&["n1", "n2"], &config);
    bench.request("n3", "off");
    bench.settle(|_, _| unreachable!("nobody may run it"));
    assert!(failure(&bench).contains("location constraints"), "{}", failure(&bench));
}

/// Pacemaker Explained, "Unfencing".
#[test]
fn a_node_unfences_itself_with_all_devices_that_need_it_and_no_other() {
    let provides = |id: &str| {
        device(id, "pcmk_host_list=n1,n2,n3").replace(
            "</primitive>",
            &format!(
                "<meta_attributes id='{id}-m'><nvpair id='{id}-u' name='provides' \
                 value='unfencing'/></meta_attributes></primitive>"
            ),
        )
    };
    let power = device("power", "pcmk_host_list=n1,n2,n3").replace("fence_x", "fence_power");
    let topology = "<fencing-topology><fencing-level id='l' target='n2' index='1' devices='power'/>\
        </fencing-topology>";
    for levels in ["", topology] {
        let devices = provides("scsi-a") + &provides("scsi-b") + &power;
        let config = config(&format!("<resources>{devices}</resources>{levels}"));
        for (metadata, known) in [(SCSI, true), ("", false)] {
            let mut bench = Bench::with_agent(&["n1", "n2", "n3"], &config, metadata);
            if known {
                let power = cib_model::FenceAgent::from_metadata(POWER).unwrap();
                for fencer in &mut bench.fencers {
                    fencer.agents.insert("fence_power".into(), power.clone());
                }
            }
            bench.request("n2", "on");
            bench.settle(|_, _| Ok(String::new()));
            let device = |line: &String| line.starts_with("n2: action=on");
            assert!(bench.log.iter().all(device) && bench.log.len() == 2, "{:?}", bench.log);
            assert_eq!(bench.ended[0].1.state, State::Done);
        }
    }
}

#[test]
fn a_power_device_beside_one_that_unfences_is_switched_on_after_a_reboot() {
    let devices = device("power", "pcmk_host_list=n3").replace("fence_x", "fence_power")
        + &device("scsi", "pcmk_host_list=n3");
    let config = config(&format!(
        "<resources>{devices}</resources><fencing-topology>\
         <fencing-level id='l' target='n3' index='1' devices='scsi,power'/></fencing-topology>"
    ));
    let mut bench = Bench::with_agent(&["n1"], &config, SCSI);
    let power = cib_model::FenceAgent::from_metadata(POWER).unwrap();
    bench.fencers[0].agents.insert("fence_power".into(), power);
    bench.request("n3", "reboot");
    bench.settle(|_, _| Ok(String::new()));
    assert_eq!(
        actions(&bench.log),
        ["off", "off", "on"],
        "the node unfences itself once it is back"
    );
}

#[test]
fn a_device_that_is_to_stay_off_is_not_switched_on_after_a_reboot() {
    let without_on = POWER.replace("<action name='on'/>", "");
    for (params, agent, expected) in [
        ("pcmk_host_list=n3", POWER, vec!["off", "off", "on", "on"]),
        ("pcmk_host_list=n3 pcmk_reboot_action=off", POWER, vec!["off", "off", "on"]),
        ("pcmk_host_list=n3 action=off", POWER, vec!["off", "off", "on"]),
        ("pcmk_host_list=n3", &without_on, vec!["off", "off"]),
    ] {
        let devices = device("a", params) + &device("b", "pcmk_host_list=n3");
        let config = config(&format!(
            "<resources>{devices}</resources><fencing-topology>\
             <fencing-level id='l' target='n3' index='1' devices='a,b'/></fencing-topology>"
        ));
        let mut bench = Bench::with_agent(&["n1"], &config, agent);
        bench.request("n3", "reboot");
        bench.settle(|_, _| Ok(String::new()));
        assert_eq!(actions(&bench.log), expected, "{params}");
        assert_eq!(bench.ended[0].1.state, State::Done);
    }
}

/// `pacemaker-fenced(7)`, "pcmk_delay_max": both delays together stay below it.
#[test]
fn the_maximum_limits_the_delay_of_a_device() {
    for (params, most) in [
        ("pcmk_delay_base=2s pcmk_delay_max=1s", 1000),
        ("pcmk_delay_base=2s pcmk_delay_max=0", 2000),
        ("pcmk_delay_base=1s pcmk_delay_max=2s", 2000),
    ] {
        let config = resources(&device("d", &format!("pcmk_host_list=n3 {params}")));
        let mut bench = Bench::new(&["n1"], &config);
        bench.request("n3", "off");
        bench.settle(|_, _| Ok(String::new()));
        assert!((1000..=most).contains(&bench.now), "{params}: {}", bench.now);
    }
}

/// The logged timeout is the sum of all device timeouts and delays, plus 20%.
#[test]
fn total_fencing_timeout_is_logged() {
    let config = resources(
        &(device("a", "pcmk_host_list=n3 pcmk_off_timeout=60s pcmk_delay_max=20s")
            + &device("b", "pcmk_host_list=n3 pcmk_off_timeout=120s")
            + &device("other", "pcmk_host_list=n2")),
    );
    let mut bench = Bench::new(&["n1"], &config);
    bench.request("n3", "off");
    bench.settle(|_, _| Ok(String::new()));
    let total = "Total timeout set to 240s for peer's fencing targeting n3";
    assert!(bench.said.iter().any(|line| line == total), "{:?}", bench.said);
    let asked = "Requesting that n1 perform 'off' action targeting n3 using a within 96s";
    assert!(bench.said.iter().any(|line| line == asked), "{:?}", bench.said);
}

#[test]
fn missing_device_and_device_failure_have_different_causes() {
    let configured = resources(&device("d", "pcmk_host_list=n3"));
    for (config, expected) in [(config(""), Cause::Missing), (configured, Cause::Refused)] {
        let mut bench = Bench::new(&["n1"], &config);
        bench.request("n3", "off");
        bench.settle(|_, _| Err("it is broken".into()));
        assert_eq!(bench.ended[0].1.cause, Some(expected));
    }
}

#[test]
fn level_with_a_missing_device_is_reported() {
    let config = config(&format!(
        "<resources>{}</resources><fencing-topology>\
         <fencing-level id='l' target='n3' index='1' devices='d,gone'/></fencing-topology>",
        device("d", "pcmk_host_list=n3")
    ));
    let expected = "fencing level 1 of node n3 is not used: the fence device gone does not exist";
    let flaws = config.flaws();
    assert!(flaws.len() == 1 && flaws[0].starts_with(expected), "{flaws:?}");
    let mut bench = Bench::new(&["n1"], &config);
    bench.request("n3", "off");
    bench.settle(|_, _| unreachable!("the level is not whole"));
    assert!(failure(&bench).starts_with(expected), "{}", failure(&bench));
}

#[test]
fn a_device_for_watchdogs_is_only_used_if_they_count_as_fencing() {
    let device = device("dog", "").replace("fence_x", "fence_watchdog");
    let with = |timeout: &str| {
        config(&format!(
            "<crm_config><cluster_property_set id='s'><nvpair id='t' value='{timeout}' \
             name='fencing-watchdog-timeout'/></cluster_property_set></crm_config>\
             <resources>{device}</resources>"
        ))
    };
    for config in [with("0"), resources(&device)] {
        let flaws = config.flaws();
        assert!(config.devices.is_empty(), "{config:?}");
        assert!(flaws.len() == 1 && flaws[0].contains("dog is not used"), "{flaws:?}");
    }
    for config in [with("-1"), with("10s")] {
        assert!(config.devices.keys().eq(["dog"]) && config.flaws().is_empty(), "{config:?}");
    }
}

#[test]
fn request_can_extend_or_disable_the_device_delay() {
    let config = resources(&device("d", "pcmk_host_list=n3 pcmk_delay_base=n3:5s;n2:9s"));
    for (delay_ms, waited) in [(Some(0), 5000), (Some(2000), 7000), (None, 0)] {
        let mut bench = Bench::new(&["n1"], &config);
        let request = Input::Request {
            ticket: 1,
            target: "n3".into(),
            action: FenceAction::Off,
            incarnation: None,
            client: "test".into(),
            timeout_ms: 1000,
            unless_returned: false,
            delay_ms,
        };
        bench.fencers[0].handle(at(0), request);
        bench.settle(|_, _| Ok(String::new()));
        assert_eq!(bench.now, waited);
    }
}

/// A node without the agent cannot query the device, but others can.
#[test]
fn a_device_is_asked_by_another_node_if_this_one_cannot() {
    let mut bench = Bench::new(&["n1", "n2"], &resources(&device("d", "pcmk_host_check=status")));
    bench.request("n3", "off");
    bench.settle(|who, line| match (who, line.contains("=status")) {
        ("n1", _) => Err("it is not installed".into()),
        _ => Ok(String::new()),
    });
    assert_eq!(bench.ended[0].1.state, State::Done, "{:?}", bench.log);
    assert_eq!(bench.ended[0].1.executor.as_deref(), Some("n2"));
}

#[test]
fn a_device_that_a_template_or_the_defaults_stop_is_not_used() {
    let stopped = |id: &str| {
        format!(
            "<meta_attributes id='{id}'><nvpair id='{id}-r' name='target-role' value='Stopped'/>\
             </meta_attributes>"
        )
    };
    let template = format!(
        "<template id='t' class='stonith' type='fence_x'>{}</template>\
         <primitive id='of-template' template='t'/>",
        stopped("m")
    );
    let started = device("own", "pcmk_host_list=n3").replace(
        "</primitive>",
        "<meta_attributes id='o'><nvpair id='o-r' name='target-role' value='Started'/>\
         </meta_attributes></primitive>",
    );
    let resources = template + &started + &device("by-default", "pcmk_host_list=n3");
    for (defaults, used) in [(String::new(), "by-default own"), (stopped("d"), "own")] {
        let config = config(&format!(
            "<rsc_defaults>{defaults}</rsc_defaults><resources>{resources}</resources>"
        ));
        let ids: Vec<&str> = config.devices.keys().map(String::as_str).collect();
        assert_eq!(ids.join(" "), used);
    }
}

/// Pacemaker Explained, "Fencing Topologies".
#[test]
fn levels_with_the_same_target_and_index_are_one_and_those_by_name_come_first() {
    let level = |id: &str, target: &str, index: u32, devices: &str| {
        format!("<fencing-level id='{id}' {target} index='{index}' devices='{devices}'/>")
    };
    let topology = level("p1", "target-pattern='^n'", 2, "c")
        + &level("q1", "target-pattern='.*'", 1, "d")
        + &level("p2", "target-pattern='^n'", 1, "a")
        + &level("n1", "target='n3'", 2, "d")
        + &level("n2", "target='n3'", 1, "b")
        + &level("n3", "target='N3'", 1, "a,b");
    let config = config(&format!("<fencing-topology>{topology}</fencing-topology>"));
    for (target, expected) in [("n3", "1:b,a 2:d"), ("n4", "1:a 2:c"), ("m1", "1:d")] {
        let levels = config.levels_for(target).unwrap();
        let levels: Vec<String> =
            levels.iter().map(|l| format!("{}:{}", l.index, l.devices.join(","))).collect();
        assert_eq!(levels.join(" "), expected, "{target}");
    }
}

/// A storage fencing device reports a node without storage access as "off", although the node may still be
/// running.
#[test]
fn storage_fencing_device_is_not_queried_for_power_state() {
    let scsi = device("scsi", "pcmk_host_list=n3").replace(
        "</primitive>",
        "<meta_attributes id='m'><nvpair id='u' name='provides' value='unfencing'/>\
         </meta_attributes></primitive>",
    );
    let config = config(&format!("<resources>{scsi}</resources>"));
    let mut bench = Bench::new(&["n1", "n2"], &config);
    bench.confirm_devices("n3");
    let power = Input::CheckPower { target: "n3".into(), timeout_ms: 3000 };
    bench.fencers[0].handle(at(0), power);
    bench.settle(|_, _| Ok(String::new()));
    assert!(bench.log.is_empty(), "{:?}", bench.log);
}

#[test]
fn sbd_device_is_not_queried_for_power_state() {
    let disk = device("disk", "pcmk_host_list=n3").replace("fence_x", "fence_sbd");
    assert!(disk.contains("fence_sbd"), "{disk}");
    let mut bench = Bench::new(&["n1", "n2"], &config(&format!("<resources>{disk}</resources>")));
    bench.confirm_devices("n3");
    let power = Input::CheckPower { target: "n3".into(), timeout_ms: 3000 };
    bench.fencers[0].handle(at(0), power);
    bench.settle(|_, _| Ok("Status: OFF".into()));
    assert!(bench.log.is_empty(), "{:?}", bench.log);
}

#[test]
fn a_device_in_a_level_is_not_used_for_a_node_that_it_does_not_cover() {
    let devices: String =
        ["n1", "n2", "n3"].map(|n| device(n, &format!("pcmk_host_list={n} ip={n}"))).concat();
    let level = |index: u32, devices: &str| {
        format!(
            "<fencing-level id='l{index}' target-pattern='.*' index='{index}' devices='{devices}'/>"
        )
    };
    for (levels, used) in
        [(level(1, "n1") + &level(2, "n2") + &level(3, "n3"), true), (level(1, "n1,n2,n3"), false)]
    {
        let config = config(&format!(
            "<resources>{devices}</resources><fencing-topology>{levels}</fencing-topology>"
        ));
        let mut bench = Bench::new(&["n1", "n2"], &config);
        bench.confirm_devices("n3");
        let power = Input::CheckPower { target: "n3".into(), timeout_ms: 3000 };
        bench.fencers[0].handle(at(0), power);
        bench.settle(|_, _| Ok("Status: ON".into()));
        bench.request("n3", "off");
        bench.settle(|_, _| Ok(String::new()));
        assert_eq!(actions(&bench.log), if used { vec!["status", "off"] } else { vec![] });
        assert!(bench.log.iter().all(|line| line.contains("ip=n3")), "{:?}", bench.log);
        if !used {
            let why = failure(&bench);
            assert!(why.contains("the device n1 cannot fence that node"), "{why}");
        }
    }
}

/// Returns the new runs as (run, device, action), and drops messages to other members.
fn runs_of_n1(fencer: &mut Fencer) -> Vec<(RunId, String, String)> {
    let mut runs = Vec::new();
    while let Some(effect) = fencer.poll_effect() {
        match effect {
            Effect::Broadcast(message @ (Message::Begin { .. } | Message::End(_))) => {
                fencer.handle(at(0), Input::Delivered("n1".into(), message));
            }
            Effect::Run { run, device, options, .. } => {
                runs.push((run, device, options[0].1.clone()));
            }
            _ => {}
        }
    }
    runs
}

#[test]
fn a_device_that_does_not_answer_hardly_delays_one_that_is_ready() {
    let devices =
        device("ready", "pcmk_host_list=n3 pcmk_off_timeout=10") + &device("silent", "ip=x");
    let mut bench = Bench::new(&["n1", "n2"], &resources(&devices));
    bench.request("n3", "off");
    let fencer = &mut bench.fencers[0];
    let [(list, silent, _)] = &runs_of_n1(fencer)[..] else { panic!("it is asked") };
    assert_eq!((silent.as_str(), fencer.poll_timeout()), ("silent", Some(at(5000))));
    fencer.handle_timeout(at(5000));
    let [(off, ready, action)] = &runs_of_n1(fencer)[..] else { panic!("it no longer waits") };
    assert_eq!((ready.as_str(), action.as_str()), ("ready", "off"));
    // The other device remains available as a fallback.
    fencer.handle(at(5100), Input::Finished { run: *list, result: Ok("n3".into()) });
    let failed = |run| Input::Finished { run, result: Err("broken".to_owned().into()) };
    fencer.handle(at(5200), failed(*off));
    let [(again, ..)] = runs_of_n1(fencer)[..] else { panic!("it is tried again") };
    fencer.handle(at(5300), failed(again));
    assert_eq!(runs_of_n1(fencer), [], "n2 is to try it");
    fencer.handle_timeout(fencer.poll_timeout().unwrap());
    let [(_, device, action)] = &runs_of_n1(fencer)[..] else { panic!("the other is used") };
    assert_eq!((device.as_str(), action.as_str()), ("silent", "off"));
}

#[test]
fn only_one_member_asks_a_broken_device_while_another_is_ready() {
    let devices = device("ready", "pcmk_host_list=n3")
        + &device("broken", "ip=x pcmk_host_check=dynamic-list");
    for (fails, expected) in
        [(false, "n1:list n1:off"), (true, "n1:list n1:off n1:off n2:off n1:list n2:list")]
    {
        let mut bench = Bench::new(&["n1", "n2"], &resources(&devices));
        bench.request("n3", "off");
        bench.settle(|_, line| match fails || line.contains("=list") {
            true => Err("no route".into()),
            false => Ok(String::new()),
        });
        let who = bench.log.iter().map(|line| &line[..2]);
        let log: Vec<String> =
            who.zip(actions(&bench.log)).map(|(who, action)| format!("{who}:{action}")).collect();
        assert_eq!(log.join(" "), expected);
    }
}

#[test]
fn operation_proceeds_without_slow_metadata_and_rereads_it_on_failure() {
    let mut bench = Bench::new(&["n1"], &Configuration::default());
    let config = resources(&device("d", "pcmk_host_list=n3 pcmk_off_retries=1"));
    bench.fencers[0].handle(at(0), Input::Configure(config));
    bench.request("n3", "off");
    let fencer = &mut bench.fencers[0];
    let [(slow, _, action)] = &runs_of_n1(fencer)[..] else { panic!("only that is done") };
    assert_eq!((action.as_str(), fencer.poll_timeout()), ("metadata", Some(at(6000))));
    fencer.handle_timeout(at(6000));
    let [(off, _, action)] = &runs_of_n1(fencer)[..] else { panic!("it no longer waits") };
    assert_eq!(action, "off");
    let failed = |run| Input::Finished { run, result: Err("too slow".to_owned().into()) };
    fencer.handle(at(6100), failed(*slow));
    assert_eq!(runs_of_n1(fencer), []);
    fencer.handle(at(6200), failed(*off));
    let [(again, _, action)] = &runs_of_n1(fencer)[..] else { panic!("it is read again") };
    assert_eq!(action, "metadata");
    fencer.handle(at(6300), Input::Finished { run: *again, result: Ok(POWER.into()) });
    assert!(fencer.agents.contains_key("fence_x"));
}

#[test]
fn slow_metadata_is_available_to_the_next_operation() {
    let config = resources(&device("d", "pcmk_host_list=n3"));
    let mut fencer = Fencer::new("n1", Incarnation(1), 0);
    fencer.handle(at(0), Input::Configure(config));
    let Some(Effect::Run { timeout_ms, .. }) = fencer.poll_effect() else { panic!("it is asked") };
    let waits_ms = 6000;
    assert!(timeout_ms > 2 * waits_ms, "{timeout_ms}");
}

#[test]
fn failure_reason_is_the_last_output_line_without_the_hint() {
    let output = "12:00 ERROR: Failed: no key\n\n12:00 ERROR: Please use '-h' for usage\n\n";
    assert_eq!(complaint(output), Some("12:00 ERROR: Failed: no key"));
    assert_eq!(complaint("one\ntwo \n"), Some("two"));
    assert_eq!(complaint(" \n"), None);
}

#[test]
fn operation_continues_when_a_later_one_releases_its_device() {
    let devices: String = [("a", "n2"), ("b", "n2,n3"), ("c", "n3")]
        .map(|(id, hosts)| device(id, &format!("pcmk_host_list={hosts} pcmk_off_retries=1")))
        .concat();
    let mut bench = Bench::new(&["n1"], &resources(&devices));
    ["n2", "n3"].iter().for_each(|target| bench.request(target, "off"));
    let fencer = &mut bench.fencers[0];
    let devices = |runs: &[(RunId, String, String)]| {
        runs.iter().map(|(_, device, _)| device.as_str()).collect::<String>()
    };
    let runs = runs_of_n1(fencer);
    assert_eq!(devices(&runs), "ab");
    let result = Err("broken".to_owned().into());
    fencer.handle(at(100), Input::Finished { run: runs[0].0, result });
    assert_eq!(runs_of_n1(fencer), [], "b is in use");
    fencer.handle_timeout(fencer.poll_timeout().unwrap());
    assert_eq!(devices(&runs_of_n1(fencer)), "cb", "b did not answer, and is free again");
}
