use super::*;

fn lines(text: &str) -> Options {
    Options::read(&RawOptions::from_lines(SPECS, text)).unwrap()
}

fn refusal(text: &str) -> String {
    Options::read(&RawOptions::from_lines(SPECS, text)).unwrap_err()
}

fn arguments(text: &str) -> Result<Options, String> {
    let args: Vec<String> = text.split_whitespace().map(str::to_owned).collect();
    Options::read(&RawOptions::from_arguments(SPECS, &args)?)
}

#[test]
fn old_and_new_names_mean_the_same() {
    let new = "ip=10.0.0.1\nusername=ADMIN\npassword=secret\naction=off\n";
    let old = "ipaddr=10.0.0.1\nlogin=ADMIN\npasswd=secret\noption=off\nport=node1\n";
    for text in [new, old] {
        let (options, given) = (lines(text), RawOptions::from_lines(SPECS, text));
        assert_eq!((options.ip.as_str(), options.username.as_str()), ("10.0.0.1", "ADMIN"));
        assert_eq!((given.text("password"), given.text("action")), (Some("secret"), Some("off")));
        assert!(given.warnings().is_empty() && given.idle().next().is_none());
    }
}

#[test]
fn command_line_forms() {
    for text in [
        "-a 10.0.0.1 -l ADMIN -p secret -P -C 17 -u 6230 -o status -L operator",
        "-a10.0.0.1 -lADMIN -psecret -PC17 -u6230 -ostatus -Loperator",
        "--ip=10.0.0.1 --username ADMIN --password=secret --lanplus --cipher=17 --ipport=6230 \
         --action=status --privlvl=operator",
    ] {
        let options = arguments(text).unwrap();
        assert_eq!(options.ip, "10.0.0.1");
        assert_eq!(options.port, 6230);
        assert_eq!(options.suites, [CipherSuite::Suite17]);
        assert_eq!(options.privilege, Privilege::Operator);
    }
}

#[test]
fn defaults() {
    let options = lines("ip=x");
    assert_eq!(options.port, 623);
    assert_eq!(options.suites, [CipherSuite::Suite17, CipherSuite::Suite3]);
    assert_eq!(options.privilege, Privilege::Administrator);
}

#[test]
fn secrets_stay_out_of_messages() {
    let given = "ip=x\npassword=hunter2\npasword=hunter2\nhexadecimal_kg=6162\n";
    let shown = format!("{:?}", lines(given));
    assert!(!shown.contains("hunter2") && !shown.contains("97"), "{shown}");
    assert_eq!(
        RawOptions::from_lines(SPECS, given).warnings(),
        ["ignoring unknown option \"pasword\""]
    );
    let error = refusal("ip=x\nhexadecimal_kg=hunter2");
    assert!(!error.contains("hunter2"));
}

#[test]
fn wrong_values_are_named() {
    let error = |text: &str| refusal(&format!("ip=x\n{text}"));
    assert!(error("cipher=5").contains('5'));
    assert!(error("ipport=x").contains("ipport"));
    assert!(error("privlvl=king").contains("king"));
    assert!(error("target=0x200").contains("target=0x200"));
    assert!(refusal("").contains("set ip"));
    assert!(arguments("-Z").is_err());
    assert!(arguments("--ip").is_err());
    assert!(arguments("stray").is_err());
}

#[test]
fn the_target_is_read_like_a_number_in_c() {
    let target = |text: &str| lines(&format!("ip=x\ntarget={text}")).target;
    assert_eq!(["0x82", "130", "0202"].map(target), [Some(0x82); 3]);
    assert_eq!(["", "0", "0x20"].map(target), [None; 3]);
}

#[test]
fn reports_ignored_options() {
    let given = RawOptions::from_lines(SPECS, "ip=x\nlanplus=1\nauth=md5\nverbose=1\n");
    assert_eq!(Vec::from_iter(given.idle()), ["auth", "verbose"]);
}

#[test]
fn the_plug_can_be_the_address() {
    assert_eq!(lines("plug=10.0.0.9\nport_as_ip=1").ip, "10.0.0.9");
    assert_eq!(lines("ip=10.0.0.1\nplug=10.0.0.9").ip, "10.0.0.1");
}

#[test]
fn every_option_is_in_the_metadata() {
    let xml = fence_agents_options::metadata("fence_ipmilan", &super::super::AGENT);
    for spec in SPECS {
        assert!(xml.contains(&format!("<parameter name=\"{}\"", spec.name)));
        if let Some(old) = spec.old_name {
            assert!(xml.contains(&format!("<parameter name=\"{old}\"")));
        }
    }
}
