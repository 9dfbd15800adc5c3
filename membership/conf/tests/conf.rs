//! Tests with real-world files, and the diagnostics for invalid ones.

use membership_base::NodeId;
use membership_conf::{
    Config, KEYS, LogLevel, LogLevels, Subsystem, TieBreaker, Timestamp, Transport, Watchdog, parse,
};
use std::time::Duration;

const PCS: &str = "
totem {
    version: 2
    cluster_name: alpha
    transport: knet
    crypto_cipher: aes256
    crypto_hash: sha256
    interface {
        linknumber: 1
        mcastport: 6000
    }
}

nodelist {
    node {
        ring0_addr: 192.0.2.1
        ring1_addr: 198.51.100.1
        name: one
        nodeid: 1
    }

    node {
        ring0_addr: 192.0.2.2
        ring1_addr: 198.51.100.2
        name: two
        nodeid: 2
    }
}

quorum {
    provider: corosync_votequorum
    two_node: 1
}

logging {
    to_logfile: yes
    logfile: /var/log/cluster/corosync.log
    to_syslog: yes
    timestamp: on
}
";

fn good(text: &str) -> Config {
    parse(text).expect("the file is right")
}

fn bad(text: &str) -> String {
    parse(text).expect_err("the file is wrong").to_string()
}

#[test]
fn parses_pcs_generated_file() {
    let c = good(PCS);
    assert_eq!(c.warnings, vec![]);
    assert_eq!(c.totem.cluster_name, "alpha");
    assert_eq!(c.totem.transport, Transport::Knet);
    assert!(c.totem.encrypted);
    assert_eq!(c.totem.token, Duration::from_millis(3000));
    assert_eq!((c.port(0), c.port(1), c.port(2)), (5405, 6000, 5407));
    assert_eq!(c.nodes.len(), 2);
    assert_eq!(c.nodes[1].addresses[&1], "198.51.100.2");
    assert_eq!(c.node_name(NodeId(2)), Some("two"));
    assert!(c.quorum.two_node && c.quorum.wait_for_all && c.quorum.enabled);
    assert_eq!(c.expected_votes(), 2);
    assert_eq!(c.logging.logfile.as_deref(), Some("/var/log/cluster/corosync.log"));
    assert_eq!(c.logging.timestamp, Timestamp::Seconds);
}

#[test]
fn log_levels_per_destination_and_subsystem() {
    use LogLevel::{Debug, Error, Info, Warning};
    let levels = |[stderr, file, syslog]: [LogLevel; 3]| LogLevels { stderr, file, syslog };
    let text = with_totem("")
        + "logging {\nto_syslog: no\nlogfile: /x\nsyslog_priority: err\nlogger_subsys {\nsubsys: \
           QUORUM\nlogfile_priority: warning\n}\nlogger_subsys {\nsubsys: TOTEM\ndebug: on\n}\n}\n";
    let logging = good(&text).logging;
    assert_eq!(logging.logfile, None, "to_logfile is off");
    assert!(logging.to_stderr && !logging.to_syslog);
    assert_eq!(logging.levels, levels([Info, Info, Error]));
    let quorum = (Subsystem::Quorum, levels([Info, Warning, Error]));
    assert_eq!(logging.subsystems, [quorum, (Subsystem::Ring, levels([Debug; 3]))]);
    let other = good(&text.replace("TOTEM", "WD"));
    assert_eq!(other.logging.subsystems, [quorum]);
    let is_named = |text: String| text.ends_with("no subsystem logs under the name WD");
    assert!(other.warnings.iter().map(ToString::to_string).any(is_named), "{:?}", other.warnings);
}

#[test]
fn the_flat_map_has_types() {
    let shown: Vec<String> = good(PCS).cmap.iter().map(ToString::to_string).collect();
    assert_eq!(
        shown,
        [
            "logging.logfile (str) = /var/log/cluster/corosync.log",
            "logging.timestamp (str) = on",
            "logging.to_logfile (str) = yes",
            "logging.to_syslog (str) = yes",
            "nodelist.node.0.name (str) = one",
            "nodelist.node.0.nodeid (u32) = 1",
            "nodelist.node.0.ring0_addr (str) = 192.0.2.1",
            "nodelist.node.0.ring1_addr (str) = 198.51.100.1",
            "nodelist.node.1.name (str) = two",
            "nodelist.node.1.nodeid (u32) = 2",
            "nodelist.node.1.ring0_addr (str) = 192.0.2.2",
            "nodelist.node.1.ring1_addr (str) = 198.51.100.2",
            "quorum.provider (str) = corosync_votequorum",
            "quorum.two_node (u8) = 1",
            "totem.cluster_name (str) = alpha",
            "totem.crypto_cipher (str) = aes256",
            "totem.crypto_hash (str) = sha256",
            "totem.interface.1.linknumber (u32) = 1",
            "totem.interface.1.mcastport (u16) = 6000",
            "totem.transport (str) = knet",
            "totem.version (u32) = 2",
        ]
    );
}

fn with_totem(lines: &str) -> String {
    format!("totem {{\n{lines}\n}}\nnodelist {{\nnode {{\nring0_addr: a\nnodeid: 1\n}}\n}}\n")
}

#[test]
fn dscp_is_a_name_or_a_number() {
    assert_eq!(good(&with_totem("")).totem.dscp, 46);

    let cases = [("af41", 34), ("0x22", 34), ("042", 34), ("34", 34), ("CS6", 48), ("0", 0)];
    for (value, code) in cases {
        let config = good(&with_totem(&format!("ip_dscp: {value}")));
        assert_eq!(config.totem.dscp, code, "{value}");
        assert_eq!(config.warnings, []);
    }

    for value in ["64", "0x40", "0x", "af44", "cs8", "-1", "fast"] {
        let error = bad(&with_totem(&format!("ip_dscp: {value}")));
        assert!(error.ends_with("`ip_dscp: ef`"), "{error}");
    }
}

#[test]
fn counter_mode_ciphers_select_encryption() {
    assert!(good(&with_totem("crypto_cipher: aes256-ctr")).totem.encrypted);
}

#[test]
fn encryption_must_be_disabled_explicitly() {
    let cases = [
        ("", true),
        ("secauth: on", true),
        ("secauth: off", false),
        ("crypto_cipher: none\ncrypto_hash: none", false),
        ("crypto_cipher: none", false),
        ("crypto_cipher: none\ncrypto_hash: sha256", true),
        ("crypto_hash: sha1", true),
        ("secauth: off\ncrypto_cipher: aes256", true),
    ];
    for (lines, encrypted) in cases {
        assert_eq!(good(&with_totem(lines)).totem.encrypted, encrypted, "{lines}");
    }
}

#[test]
fn warns_about_unknown_and_ignored_keys() {
    let c = good(&with_totem("tokn: 5\nthreads: 2\nfoo {\nbar: 1\n}"));
    let shown: Vec<String> = c.warnings.iter().map(ToString::to_string).collect();
    assert_eq!(
        shown,
        [
            "line 2: totem.tokn: unknown key, ignored",
            "line 3: totem.threads: has no effect: the ring is single-threaded",
            "line 4: totem.foo: unknown section, ignored",
        ]
    );
}

#[test]
fn no_warning_for_keys_without_effect_that_tools_write_into_every_file() {
    let c = good(
        &(with_totem("config_version: 7\nclear_node_high_bit: yes")
            + "system {\nallow_knet_handle_fallback: yes\n}\n"),
    );
    assert_eq!(c.warnings, []);
    assert!(bad(&with_totem("config_version: new")).contains("is not a non-negative number"));
}

#[test]
fn keys_that_existing_files_have_are_honoured_or_warned_about() {
    let text = with_totem(
        "rrp_mode: active\ntoken_retransmits_before_loss_const: 10\ninterface {\nlinknumber: 1\n\
         bindnetaddr: 10.0.0.0\nknet_link_priority: 9\n}",
    ) + "quorum {\nprovider: corosync_votequorum\nvotes: 2\nexpected_votes_tracking: 1\n}\n\
         system {\npriority: max\n}\nresources {\nwatchdog_device: off\nsystem {\nmemory_used: 90\n}\n}\n\
         nozzle {\nname: n\n}\n";
    let c = good(&text);
    assert_eq!(c.totem.link_mode, "active");
    assert_eq!(c.totem.link_priority, [(1, 9)].into());
    let shown: Vec<String> = c.warnings.iter().map(ToString::to_string).collect();
    assert_eq!(
        shown,
        [
            "line 3: totem.token_retransmits_before_loss_const: has no effect: nodes are monitored with \
             heartbeats that adapt to the network",
            "line 6: totem.interface.bindnetaddr: has no effect: addresses are taken from the node list",
            "line 18: quorum.votes: has no effect: use `quorum_votes` in the node list",
            "line 19: quorum.expected_votes_tracking: has no effect: a restarted node expects \
             `expected_votes` or, if unset, the votes of all listed nodes",
            "line 22: system.priority: has no effect: the ring has real-time priority, unless \
             `sched_rr` is off",
            "line 26: resources.system: not supported: host load and memory are not monitored",
            "line 30: nozzle: not supported: no such network interface is created",
        ]
    );
    assert_eq!(c.watchdog, Watchdog::default());
    let watchdog = "resources {\nwatchdog_device: /dev/watchdog1\nwatchdog_timeout: 9\n}\n";
    let c = good(&(with_totem("") + watchdog));
    let device = Some("/dev/watchdog1".to_owned());
    assert_eq!((c.watchdog, c.warnings), (Watchdog { device, timeout_s: Some(9) }, vec![]));
    let nice =
        |value: &str| with_totem("") + "system {\nsched_rr: no\npriority: " + value + "\n}\n";
    assert_eq!(good(&nice("max")).nice, Some(-20));
    assert_eq!(good(&nice("-5")).nice, Some(-5));
    assert!(bad(&nice("high")).contains("system.priority: \"high\" is not"));
}

#[test]
fn reports_all_invalid_values_with_line_and_remedy() {
    let text = with_totem("token: soon\ncrypto_cipher: rot13\nheartbeat_suspect: 60");
    assert_eq!(
        bad(&text),
        "corosync.conf:2: totem.token: \"soon\" is not a number of milliseconds from 1 to \
         4294967295; use, for example, `token: 1000`\n\
         corosync.conf:3: totem.crypto_cipher: \"rot13\" is not one of aes256, aes192, aes128, \
         aes256-ctr, aes192-ctr, aes128-ctr, 3des, none; use, for example, \
         `crypto_cipher: aes256`\n\
         corosync.conf:4: totem.heartbeat_suspect: a node would be suspected after 60 ms, but \
         heartbeats are sent only every 50 ms; set heartbeat_suspect to at least twice \
         heartbeat_interval, preferably five times"
    );
    let node =
        "nodelist {\nnode {\nring0_addr: a\nnodeid: 1\n}\nnode {\nring0_addr: a\nnodeid: 1\n}\n}";
    assert_eq!(
        bad(node),
        "corosync.conf:6: nodelist.node.nodeid: 1 is already used by the node in line 2; give \
         every node a unique id\n\
         corosync.conf:6: nodelist.node.ring0_addr: a is already used by the node in line 2; give \
         every node a unique address"
    );
    assert!(bad("").starts_with("corosync.conf:1: nodelist: no node is configured"));
    assert!(bad("totem {").contains("corosync.conf:1: totem: the section is not closed"));
    assert!(bad("}").contains("no section is open"));
    assert!(bad("hello world").contains("neither `key: value`"));
}

#[test]
fn derives_node_id_from_address_like_corosync() {
    let text = |transport: &str| {
        format!(
            "totem {{\ntransport: {transport}\n}}\nnodelist {{\nnode {{\nname: a\nring0_addr: \
             10.0.0.1\n}}\n}}"
        )
    };
    assert_eq!(good(&text("udpu")).nodes[0].id, NodeId(0x0a00_0001));
    assert!(bad(&text("knet")).contains("nodelist.node.nodeid: is missing"));
}

#[test]
fn a_node_with_nothing_but_addresses_has_no_name() {
    let unnamed = |lines: &str| {
        let config = good(&format!("nodelist {{\nnode {{\n{lines}\nnodeid: 1\n}}\n}}"));
        config.unnamed().into_values().collect::<String>()
    };
    assert_eq!(unnamed("ring0_addr: 10.0.0.1\nring1_addr: 10.1.0.1"), "10.0.0.1");
    assert_eq!(unnamed("ring0_addr: alpha"), "");
    assert_eq!(unnamed("ring0_addr: 10.0.0.1\nname: alpha"), "");
}

#[test]
fn quorum_rules_are_checked() {
    let three = |lines: &str| {
        let node = |n: u32| format!("node {{\nring0_addr: n{n}\nnodeid: {n}\n}}\n");
        let nodes: String = (1..=3).map(node).collect();
        format!("quorum {{\nprovider: corosync_votequorum\n{lines}\n}}\nnodelist {{\n{nodes}}}\n")
    };
    assert!(bad(&three("two_node: 1")).contains("quorum.two_node: 3 nodes with 3 expected votes"));
    assert!(bad(&three("auto_tie_breaker: 1\nauto_tie_breaker_node: 9")).contains("configured"));
    let c = good(&three("auto_tie_breaker: 1\nauto_tie_breaker_node: 2 1"));
    assert_eq!(c.quorum.auto_tie_breaker, Some(TieBreaker::List(vec![NodeId(2), NodeId(1)])));
    let warning = c.warnings[0].to_string();
    assert!(warning.contains("auto_tie_breaker_node: only the first node"), "{warning}");
    assert_eq!(good(&three("auto_tie_breaker: 1\nauto_tie_breaker_node: 2")).warnings, []);
    assert_eq!(c.totem.token, Duration::from_millis(3650));
}

#[test]
fn votes_only_requires_majority_quorum() {
    let three = |voters: u32, quorum: &str| {
        let role = |n: u32| if n <= voters { "votes_only: yes\n" } else { "" };
        let node = |n: u32| format!("node {{\nring0_addr: n{n}\nnodeid: {n}\n{}}}\n", role(n));
        let nodes: String = (1..=3).map(node).collect();
        format!("nodelist {{\n{nodes}}}\nquorum {{\nprovider: corosync_votequorum\n{quorum}\n}}\n")
    };
    let c = good(&three(1, ""));
    assert_eq!(c.warnings, vec![]);
    assert_eq!(c.votes_only(), [NodeId(1)].into());
    assert_eq!(c.expected_votes(), 3, "its vote counts");
    assert!(bad(&three(3, "")).contains("nodelist.node.votes_only: no node would run resources"));
    assert_eq!(good(&three(1, "expected_votes: 3")).expected_votes(), 3);
    for other in ["expected_votes", "last_man_standing", "allow_downscale"] {
        let text = bad(&three(1, &format!("{other}: 1")));
        assert!(text.contains(&format!("cannot be combined with `{other}`")), "{text}");
    }
    let arbiter = "nodeid: 2\n        votes_only: yes\n";
    let text = bad(&with_device(DEVICE).replacen("nodeid: 2\n", arbiter, 1));
    assert!(text.contains("cannot be combined with `device`"), "{text}");
}

#[test]
fn parser_never_panics() {
    let mut rng = membership_base::Rng::new(7);
    let words = ["totem", "{", "}", ":", "\n", "node", "nodelist", "nodeid: 1", "#", " ", "é"];
    for _ in 0..3000 {
        let pick = |_| words[usize::try_from(rng.below(11)).unwrap()];
        let text: String = (0..40).map(pick).collect();
        let _ = parse(&text);
    }
    let _ = parse(&"a {\n".repeat(5000));
}

const DEVICE: &str = "    device {
        model: net
        timeout: 5000
        net {
            host: 192.0.2.9
            algorithm: ffsplit
            tls: off
            tie_breaker: 2
        }
        heuristics {
            mode: sync
            exec_ping: /bin/ping -c 1 \"192.0.2.1\"
        }
    }
";

/// The pcs-generated file with a quorum device and without `two_node`.
fn with_device(device: &str) -> String {
    PCS.replace("    two_node: 1\n", device)
}

#[test]
fn a_quorum_device() {
    let c = good(&with_device(DEVICE));
    assert_eq!(c.warnings, vec![]);
    assert_eq!(c.expected_votes(), 3);
    let device = c.quorum.device.expect("there is one");
    assert_eq!((device.votes, device.port, device.ip_version), (1, 5403, None));
    assert_eq!(device.heartbeat(), Duration::from_secs(4));
    assert_eq!(device.connect_timeout, Duration::from_secs(4));
    assert_eq!(device.sync_timeout, Duration::from_secs(30));
    let heuristics = device.heuristics.expect("there are some");
    assert_eq!(heuristics.commands, [["/bin/ping", "-c", "1", "192.0.2.1"]]);
    assert_eq!(heuristics.interval, None);
    let third = "nodelist {\n    node {\n        ring0_addr: 192.0.2.3\n        nodeid: 3\n    }\n";
    let three = with_device(DEVICE).replacen("nodelist {\n", third, 1);
    let lms = good(&three.replace("ffsplit", "lms"));
    assert_eq!(lms.expected_votes(), 5);
    let external = good(&with_device(&DEVICE.replace("timeout: 5000", "external: yes")));
    assert!(!device.is_external && external.quorum.device.is_some_and(|d| d.is_external));
}

#[test]
fn a_quorum_device_has_the_defaults_that_users_are_shown() {
    let device = |outer: &str, net: &str| {
        let text = format!("device {{\nmodel: net\n{outer}\nnet {{\nhost: w\n{net}\n}}\n}}\n");
        good(&with_device(&text)).quorum.device.expect("there is one")
    };
    for key in KEYS {
        let Some(default) = key.default else { continue };
        let line = format!("{}: {default}", key.name);
        let given = match key.section {
            "quorum.device" => device(&line, ""),
            "quorum.device.net" => device("", &line),
            _ => continue,
        };
        // A tie-breaker that is written down overrides the preference for the serving side.
        assert_eq!(given.has_tie_breaker, key.name == "tie_breaker", "{line}");
        let given = membership_conf::Device { has_tie_breaker: false, ..given };
        assert_eq!(given, device("", ""), "{line}");
    }
}

#[test]
fn keys_of_a_quorum_device_have_the_types_that_corosync_qdevice_asks_for() {
    let c = good(&with_device(&DEVICE.replace("tls: off", "port: 5404")));
    let shown: Vec<String> = c.cmap.iter().map(ToString::to_string).collect();
    for key in ["timeout (u32) = 5000", "net.port (str) = 5404"] {
        assert!(shown.contains(&format!("quorum.device.{key}")), "{key}: {shown:?}");
    }
}

#[test]
fn a_quorum_device_that_cannot_work_is_refused() {
    for (old, new, said) in [
        ("", "    two_node: 1\n", "quorum.two_node: cannot be combined with a quorum device"),
        ("host: 192.0.2.9", "port: 5403", "quorum.device.net.host: is missing"),
        ("model: net", "votes: 1", "quorum.device.model: is missing"),
        ("model: net", "model: disk", "\"disk\" is not one of net"),
        ("model: net", "model: net\n votes: 2", "`algorithm: ffsplit` needs 1"),
        ("model: net", "model: net\n master_wins: 1", "would disagree"),
        ("tie_breaker: 2", "tie_breaker: 7", "id of a configured node"),
        ("exec_ping: /bin/", "exec_ping: ", "path is not absolute"),
        ("exec_ping", "interval: 2000\n#", "0 commands"),
    ] {
        let text = bad(&with_device(&DEVICE.replacen(old, new, 1)));
        assert!(text.contains(said), "{new}: {text}");
    }
}

#[test]
fn downscale_requires_lower_expected_votes() {
    let quorum = |lines: &str| good(&with_device(lines)).quorum;
    let q = quorum("    allow_downscale: 1\n    expected_votes: 1\n");
    assert!(q.allow_downscale && q.wait_for_all);
    let c = good(&with_device("    allow_downscale: 1\n"));
    assert!(!c.quorum.allow_downscale && !c.quorum.wait_for_all);
    assert!(c.warnings[0].to_string().contains("has no effect"), "{}", c.warnings[0]);
}

#[test]
fn consensus_extends_the_grace_period() {
    let extension_ms = |totem: &str| {
        let text = PCS.replacen("version: 2", &format!("version: 2\n{totem}"), 1);
        parse(&text).unwrap().totem.grace_extension.as_millis()
    };
    assert_eq!(extension_ms("token: 5000\ntoken_coefficient: 0"), 5000);
    assert_eq!(extension_ms("token: 5000\nconsensus: 8000"), 8000);
    assert_eq!(extension_ms("detection: fast\nconsensus: 8000"), 0);
}
