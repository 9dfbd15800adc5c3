use super::*;

/// Runs an action with these parameters, and without any state files.
fn run(action: &str, parameters: &[(&str, &str)]) -> ExitCode {
    let directory = tempfile::tempdir().unwrap();
    let place = [
        ("HA_RSCTMP".to_owned(), directory.path().display().to_string()),
        ("OCF_RESOURCE_INSTANCE".to_owned(), "systole-agents-test".to_owned()),
    ];
    let variables =
        parameters.iter().map(|(name, value)| (format!("OCF_RESKEY_{name}"), (*value).to_owned()));
    AGENT.run(action, variables.chain(place).collect())
}

#[test]
fn unknown_actions_are_unimplemented() {
    assert_eq!(run("fly", &[]), ExitCode::Unimplemented);
    assert_eq!(run("", &[]), ExitCode::Unimplemented);
}

#[test]
fn wrong_parameters_are_configuration_errors() {
    let image = ("image", "bb:1");
    let cases: [&[(&str, &str)]; 4] = [
        &[],
        &[image, ("name", "-rf")],
        &[image, ("run_opts", "'x")],
        &[("image", "--privileged")],
    ];
    for parameters in cases {
        assert_eq!(run("validate-all", parameters), ExitCode::Configured, "{parameters:?}");
    }
    assert_eq!(run("validate-all", &[image, ("name", "web")]), ExitCode::Success);
}

/// If a stop failed because of an invalid parameter, the node would be fenced.
#[test]
fn probes_and_stops_accept_invalid_parameters() {
    let missing = ("runtime", "/no/podman");
    let cases: [&[(&str, &str)]; 5] = [
        &[missing],
        &[missing, ("name", "-rf")],
        &[missing, ("image", "--privileged")],
        &[missing, ("run_opts", "'x")],
        &[("runtime", "dokcer")],
    ];
    for parameters in cases {
        assert_eq!(run("monitor", parameters), ExitCode::NotRunning, "{parameters:?}");
        assert_eq!(run("stop", parameters), ExitCode::Success, "{parameters:?}");
    }
}

#[test]
fn metadata_lists_every_parameter_and_action() {
    let xml = METADATA.to_xml();
    for parameter in METADATA.parameters {
        assert!(xml.contains(&format!("<parameter name=\"{}\"", parameter.name)));
    }
    for action in METADATA.actions {
        assert!(xml.contains(&format!("<action name=\"{}\"", action.name)));
    }
}
