use std::collections::BTreeMap;
use std::path::Path;

use super::*;

/// Runs an agent with these variables and compares the exit code.
#[track_caller]
fn check(agent: &str, action: &str, variables: &[(&str, &str)], expected: ExitCode) {
    let environment: BTreeMap<String, String> =
        variables.iter().map(|(name, value)| ((*name).into(), (*value).into())).collect();
    let found = AGENTS.iter().find(|known| known.metadata.name == agent).unwrap();
    assert_eq!(found.run(action, environment), expected, "{agent} {action}");
}

#[test]
fn agent_name_requires_provider_directory() {
    let name = |path: &str| name_from_path(Path::new(path));
    assert_eq!(name("/usr/lib/ocf/resource.d/systole/vip"), Some("vip"));
    assert_eq!(name("systole/dummy"), Some("dummy"));
    assert_eq!(name("/usr/bin/dummy"), None);
    assert_eq!(name("dummy"), None);
    assert_eq!(name("/usr/lib/ocf/resource.d/systole/other"), None);
}

#[test]
fn unknown_actions_are_unimplemented() {
    for agent in AGENTS.iter().map(|agent| agent.metadata.name) {
        check(agent, "fly", &[], ExitCode::Unimplemented);
        check(agent, "", &[], ExitCode::Unimplemented);
    }
    check("vip", "promote", &[], ExitCode::Unimplemented);
    assert_eq!(run("nobody", &["start".to_owned()], &[]), ExitCode::NotInstalled.code());
}

#[test]
fn wrong_parameters_are_configuration_errors() {
    let c = ExitCode::Configured;
    check("vip", "validate-all", &[], c);
    check("vip", "validate-all", &[("OCF_RESKEY_ip", "300.1.1.1")], c);
    let ip = ("OCF_RESKEY_ip", "10.0.0.1");
    check("vip", "validate-all", &[ip, ("OCF_RESKEY_cidr_netmask", "33")], c);
    check("vip", "validate-all", &[ip, ("OCF_RESKEY_broadcast", "all")], c);
    check("vip", "validate-all", &[ip, ("OCF_RESKEY_nodad", "maybe")], c);
    check("vip", "validate-all", &[ip, ("OCF_RESKEY_arp_interval", "1")], c);
    check("vip", "validate-all", &[ip, ("OCF_RESKEY_arp_count", "1000")], c);
    check("vip", "validate-all", &[ip, ("OCF_RESKEY_check_gateway", "router")], c);
    check("vip", "validate-all", &[ip, ("OCF_RESKEY_arp_repeat_delay", "-1")], c);
    check("vip", "validate-all", &[ip], ExitCode::Success);
    check("dummy", "validate-all", &[("OCF_RESKEY_op_sleep", "long")], c);
    check("dummy", "validate-all", &[("OCF_RESKEY_state", "relative")], c);
    check("stateful", "validate-all", &[("OCF_RESKEY_promoted_score", "x")], c);
}

/// If a stop failed because of an invalid parameter, the node would be fenced.
#[test]
fn probes_and_stops_accept_invalid_parameters() {
    let state = ("OCF_RESKEY_state", "relative");
    let cases: [(&str, &[(&str, &str)]); 12] = [
        ("vip", &[]),
        ("vip", &[("OCF_RESKEY_ip", "10.77.99.1/16")]),
        ("vip", &[("OCF_RESKEY_ip", "192.0.2.77"), ("OCF_RESKEY_nic", "nowhere0")]),
        ("vip", &[("OCF_RESKEY_ip", "192.0.2.77"), ("OCF_RESKEY_cidr_netmask", "99")]),
        ("vip", &[("OCF_RESKEY_ip", "192.0.2.77"), ("OCF_RESKEY_arp_count", "many")]),
        ("process", &[]),
        ("process", &[("OCF_RESKEY_command", "relative")]),
        ("process", &[state]),
        ("dummy", &[state]),
        ("dummy", &[("OCF_RESKEY_op_sleep", "long"), ("OCF_RESKEY_envfile", "/no/such/file")]),
        ("stateful", &[state]),
        ("stateful", &[("OCF_RESKEY_promoted_score", "x")]),
    ];
    // There are no state files.
    let directory = std::env::temp_dir().join(format!("systole-nothing-{}", std::process::id()));
    let nothing = [
        ("HA_RSCTMP", directory.to_str().unwrap()),
        ("OCF_RESOURCE_INSTANCE", "systole-agents-test"),
    ];
    for (agent, variables) in cases {
        let variables: Vec<_> = variables.iter().chain(&nothing).copied().collect();
        check(agent, "monitor", &variables, ExitCode::NotRunning);
        check(agent, "stop", &variables, ExitCode::Success);
    }
}

#[test]
fn running_resources_are_found_and_stopped_with_invalid_parameters() {
    let directory = std::env::temp_dir().join(format!("systole-wrong-{}", std::process::id()));
    let place = [
        ("HA_RSCTMP", directory.to_str().unwrap()),
        ("OCF_RESOURCE_INSTANCE", "systole-agents-test"),
    ];
    let cases = [
        ("process", ("OCF_RESKEY_command", "/bin/sleep 600"), ("OCF_RESKEY_command", "sleep")),
        ("dummy", ("OCF_RESKEY_op_sleep", "0"), ("OCF_RESKEY_op_sleep", "long")),
        ("stateful", ("OCF_RESKEY_promoted_score", "9"), ("OCF_RESKEY_promoted_score", "x")),
    ];
    for (agent, right, wrong) in cases {
        let with = |pair| place.iter().copied().chain([pair]).collect::<Vec<_>>();
        check(agent, "start", &with(right), ExitCode::Success);
        check(agent, "monitor", &with(wrong), ExitCode::Success);
        check(agent, "stop", &with(wrong), ExitCode::Success);
        check(agent, "monitor", &with(right), ExitCode::NotRunning);
    }
    std::fs::remove_dir_all(directory).unwrap();
}

#[test]
fn dummy_lifecycle() {
    let directory = std::env::temp_dir().join(format!("systole-agents-{}", std::process::id()));
    let state = directory.join("dummy.state");
    let state = ("OCF_RESKEY_state", state.to_str().unwrap());
    check("dummy", "monitor", &[state], ExitCode::NotRunning);
    check("dummy", "reload-agent", &[state], ExitCode::NotRunning);
    let fails = [state, ("OCF_RESKEY_fail_start_on", "a b"), ("OCF_RESKEY_CRM_meta_on_node", "b")];
    check("dummy", "start", &fails, ExitCode::Generic);
    check("dummy", "monitor", &[state], ExitCode::NotRunning);
    check("dummy", "start", &[state], ExitCode::Success);
    check("dummy", "start", &[state], ExitCode::Success);
    check("dummy", "monitor", &[state], ExitCode::Success);
    check("dummy", "reload-agent", &[state], ExitCode::Success);
    check("dummy", "migrate_to", &[state], ExitCode::Success);
    check("dummy", "monitor", &[state], ExitCode::NotRunning);
    check("dummy", "migrate_from", &[state], ExitCode::Success);
    check("dummy", "stop", &[state], ExitCode::Success);
    check("dummy", "stop", &[state], ExitCode::Success);
    std::fs::remove_dir_all(directory).unwrap();
}

#[test]
fn metadata_lists_every_parameter_and_action() {
    for agent in AGENTS {
        let xml = agent.metadata.to_xml();
        for parameter in agent.metadata.parameters {
            assert!(xml.contains(&format!("<parameter name=\"{}\"", parameter.name)));
        }
        for action in agent.metadata.actions {
            assert!(xml.contains(&format!("<action name=\"{}\"", action.name)));
        }
        assert!(xml.contains("<version>1.1</version>"));
    }
}
