//! Tools that need a running cluster: secrets, the monitor in the background, Corosync's tools, and
//! manual fencing. Their XML output must be valid. Needs libxml2-utils, resource-agents and
//! Pacemaker's agents.

use std::process::Command;
use std::time::Duration;

use tests_lab::Cluster;

const LONG: Duration = Duration::from_secs(60);
const SECRET: &str = "open sesame";
const DIRECTORY: &str = "/var/lib/pacemaker/lrm/secrets";

struct Tools(Cluster);

impl Tools {
    fn start(name: &str, nodes: usize) -> Self {
        let cluster = Cluster::start(name, nodes);
        cluster.make_fence_devices();
        cluster.settle();
        Self(cluster)
    }

    /// The exit status and output of a command.
    fn run(&self, node: &str, line: &str) -> (bool, String) {
        println!("{node} $ {line}");
        let output = self.0.exec(node, &["sh", "-c", line], LONG).unwrap();
        (output.success(), format!("{}{}", output.stdout, output.stderr))
    }

    #[track_caller]
    fn ok(&self, node: &str, line: &str) -> String {
        let (success, text) = self.run(node, line);
        assert!(success, "{line}: {text}");
        text
    }

    #[track_caller]
    fn says(&self, line: &str, expected: &[&str]) {
        let text = self.ok("node1", line);
        for part in expected {
            assert!(text.contains(part), "{line} does not say {part:?}: {text}");
        }
    }

    #[track_caller]
    fn refuses(&self, line: &str, reason: &str) {
        let (success, text) = self.run("node1", line);
        assert!(!success && text.contains(reason), "{line}, expected {reason:?}: {text}");
    }

    fn everywhere(&self, line: &str) -> Vec<String> {
        self.0.nodes().iter().map(|node| self.ok(node, line)).collect()
    }
}

#[test]
#[ignore = "needs root and packages"]
fn secrets_are_kept_beside_the_cib_and_reach_agents() {
    let tools = Tools::start("secrets", 3);
    let cluster = &tools.0;
    // With the levels 10 and 20, this agent is slow or fails.
    cluster.must(
        "node1",
        "resource create r ocf:pacemaker:Dummy envfile=/run/told op monitor interval=5s OCF_CHECK_LEVEL=5",
    );
    cluster.settle();
    let is_told = |line: &str| {
        let find = format!("grep -qsx '{line}' /run/told");
        cluster.nodes().iter().any(|node| cluster.sh(node, &find).is_ok())
    };
    cluster.wait("the monitor is told how thorough it has to be", || is_told("OCF_CHECK_LEVEL=5"));
    tools.ok("node1", &format!("cibsecret set r passwd '{SECRET}'"));
    let secret = format!("OCF_RESKEY_passwd={SECRET}");
    cluster.wait("the agent has the secret", || is_told(&secret));
    tools.says("crm_resource -r r -g passwd", &["lrm://"]);
    let modes = format!(
        "stat -c %a {DIRECTORY} {DIRECTORY}/r {DIRECTORY}/r/passwd {DIRECTORY}/r/passwd.sign"
    );
    for text in tools.everywhere(&modes) {
        assert_eq!(text, "700\n700\n600\n600\n");
    }
    for text in tools.everywhere("cibsecret check r passwd && cibsecret get r passwd") {
        assert_eq!(text.trim_end(), SECRET);
    }
    for text in tools.everywhere("cibadmin -Q; cat /var/lib/pacemaker/cib/*") {
        assert!(!text.contains(SECRET), "{text}");
    }
    assert!(!cluster.consoles().contains(SECRET));
    tools.refuses("cibsecret stash r passwd", "already");
    tools.refuses("cibsecret set r ../passwd x", "not a valid name for a secret");
    tools.refuses("cibsecret -C stash r passwd", "-C");
    tools.refuses(
        "setpriv --reuid=65534 --clear-groups cibsecret -C set r passwd x",
        "limited to root",
    );
    missing_and_changed(&tools);
    set_while_a_node_is_away(&tools);

    // Values are moved out of the CIB and back, and read from the standard input.
    tools.ok("node1", "cibsecret unstash r passwd");
    tools.says("crm_resource -r r -g passwd", &[SECRET]);
    tools.everywhere(&format!("test ! -e {DIRECTORY}/r"));
    tools.ok("node1", "cibsecret stash r passwd && cibsecret delete r passwd");
    tools.ok("node1", "echo from-input | cibsecret set r passwd");
    tools.says("cibsecret get r passwd", &["from-input"]);

    // The fence agent gets its secret, for monitors and for fencing.
    tools.ok(
        "node1",
        "cibsecret unstash fence-node3 password && cibsecret stash fence-node3 password",
    );
    cluster.settle();
    cluster.must("node1", "resource refresh fence-node3");
    cluster.settle();
    tools.ok("node1", "stonith_admin --query fence-node3");
    tools.ok("node1", "stonith_admin --reboot node3");
    cluster.wait_formed();
}

#[test]
#[ignore = "needs root and packages"]
fn a_probe_finds_a_resource_whose_secret_is_damaged() {
    let tools = Tools::start("probed", 2);
    let cluster = &tools.0;
    cluster
        .must("node1", "resource create r ocf:heartbeat:Dummy state=/run/r op monitor interval=1h");
    tools.ok("node1", &format!("cibsecret set r fake '{SECRET}'"));
    cluster.settle();
    let is_active = |node: &str| tools.run(node, "test -e /run/r").0;
    let (first, second) = if is_active("node1") { ("node1", "node2") } else { ("node2", "node1") };

    tools.ok(first, &format!("echo thistle > {DIRECTORY}/r/fake"));
    cluster.must(first, "resource refresh r");
    cluster.wait("the resource moves", || is_active(second));
    assert!(!is_active(first));
}

/// A node that was off gets the new value automatically when it is back.
fn set_while_a_node_is_away(tools: &Tools) {
    let cluster = &tools.0;
    cluster.must("node1", "property set stonith-action=off");
    cluster.power_off("node3").unwrap();
    cluster.wait("node3 is fenced", || {
        cluster.ok("node1", "status").is_ok_and(|text| text.contains("off of node3: done"))
    });
    let told = tools.ok("node1", "cibsecret set r passwd 'set meanwhile' 2>&1");
    assert!(told.contains("when they rejoin: node3"), "{told}");
    cluster.power_on("node3").unwrap();
    cluster.wait_formed();
    cluster.settle();
    for text in tools.everywhere("cibsecret check r passwd && cibsecret get r passwd") {
        assert_eq!(text.trim_end(), "set meanwhile");
    }
    assert!(!cluster.consoles().contains("set meanwhile"));
    cluster.must("node1", "property unset stonith-action");
    tools.ok("node1", &format!("cibsecret set r passwd '{SECRET}'"));
}

/// Missing and damaged secrets.
fn missing_and_changed(tools: &Tools) {
    let cluster = &tools.0;
    tools.ok("node3", &format!("rm -r {DIRECTORY}"));
    // The others are the passwords of the fence devices.
    tools.says("cibsecret sync", &["4 secrets"]);
    tools.says("cibsecret check r passwd", &[]);
    tools.ok("node3", "cibsecret check r passwd");

    cluster.must("node1", "resource disable r");
    cluster.settle();
    tools.everywhere(&format!("echo thistle > {DIRECTORY}/r/passwd"));
    tools.refuses("cibsecret check r passwd", "digest");
    cluster.must("node1", "resource enable r");
    cluster.wait("the start is refused", || {
        let text = cluster.sh("node1", "crm_mon -1 --include=failures").unwrap_or_default();
        text.contains("digest")
    });
    tools.ok("node1", &format!("cibsecret set r passwd '{SECRET}'"));
    cluster.must("node1", "resource cleanup r");
    cluster.wait("it runs", || {
        cluster.sh("node1", "crm_resource -r r -W").is_ok_and(|text| text.contains("running on:"))
    });
    cluster.settle();
}

#[test]
#[ignore = "needs root and packages"]
fn a_monitor_runs_in_the_background() {
    let tools = Tools::start("monitor", 2);
    let cluster = &tools.0;
    let page = "/run/page.html";
    cluster.must(
        "node1",
        &format!(
            "resource create mon ocf:pacemaker:ClusterMon update=1 htmlfile={page} \
             pidfile=/run/mon.pid extra_options=-r op monitor interval=5s"
        ),
    );
    let home = || {
        let has = format!("test -s {page}");
        cluster.nodes().iter().find(|node| cluster.sh(node, &has).is_ok()).cloned()
    };
    // The page may be empty while it is being written.
    let found = std::cell::OnceCell::new();
    cluster.wait("the page is there", || home().is_some_and(|node| found.set(node).is_ok()));
    let home = found.into_inner().unwrap();
    let shows = |what: &str| cluster.sh(&home, &format!("grep -q '{what}' {page}")).is_ok();
    cluster.must("node1", "resource create later ocf:heartbeat:Dummy");
    cluster.wait("the page is renewed", || shows("later.*Started"));
    assert!(shows("http-equiv=\"refresh\"") && shows("<li>"));
    cluster.settle();
    cluster.must("node1", "resource cleanup mon");
    cluster.must("node1", "resource disable mon");
    let gone = "! test -e /run/mon.pid && ! ps -eo args | grep '[c]rm_mon'";
    cluster.wait("it has stopped", || cluster.sh(&home, gone).is_ok());
    cluster.settle();
    let failures = tools.ok("node1", "crm_mon -1 --include=none,failures");
    assert!(!failures.contains("mon"), "{failures}");

    // Manual confirmation: refused if it cannot be sent, effective only once, and reported.
    tools.refuses("crm_mon -d", "--output-to");
    tools.ok(
        "node1",
        "printf '#!/bin/sh\\necho \"$CRM_notify_recipient $CRM_notify_rsc $CRM_notify_task \
         $CRM_notify_rc\" >> /run/told\\n' > /run/agent; chmod +x /run/agent",
    );
    let start = "crm_mon -d -i 1 -p /run/own.pid -E /run/agent -e me -W";
    tools.ok("node1", start);
    tools.refuses(start, "already running");
    // The monitor may miss the first events.
    cluster.wait("the program was called", || {
        for verb in ["disable", "enable"] {
            cluster.must("node1", &format!("resource {verb} later"));
            cluster.settle();
        }
        cluster.sh("node1", "grep -q 'me later stop 0' /run/told").is_ok()
    });
    tools.ok("node1", "kill $(cat /run/own.pid)");
}

#[test]
#[ignore = "needs root and packages"]
fn tools_for_members_and_fencing_support_all_queries() {
    let tools = Tools::start("tools", 2);
    tools.says("corosync-quorumtool -s -p", &["Quorate:          Yes", "NR node1 (local)"]);
    tools.says("corosync-quorumtool -l -i -oi", &["10.77.0.1", "10.77.0.2"]);
    tools.says("corosync-quorumtool -s -H", &["Node ID:          0x00000001"]);
    tools.refuses("corosync-quorumtool -v 2 -n 1", "corosync.conf");
    tools.says("corosync-cfgtool -s", &["LINK ID 0", "connected"]);
    tools.says("corosync-cfgtool -b -s -i 0", &["status\t= n3"]);
    tools.says(
        "corosync-cfgtool -n",
        &["nodeid: 2 reachable", "(10.77.0.1->10.77.0.2) enabled connected mtu: "],
    );
    tools.says("corosync-cfgtool -a 2", &["10.77.0.2"]);
    tools.says("corosync-cfgtool -R", &["Done"]);
    tools.says("corosync-cmapctl", &["totem.cluster_name (str) = lab", "nodelist.node.0.nodeid"]);
    tools.says("corosync-cmapctl -b nodelist.", &["nodelist.node.1.name (str) = node2"]);
    tools.says("corosync-cmapctl -q -g totem.cluster_name", &["lab"]);
    tools.says(
        "corosync-cmapctl -b runtime.members.2.",
        &["config_version (u64) = 0", "join_count (u32) = 1", "status (str) = joined"],
    );
    tools.says("corosync-cmapctl -g runtime.config.totem.token", &["(u32) = "]);
    tools.says(
        "corosync-cmapctl -m stats",
        &[
            "stats.knet.node2.link0.connected (u8) = 1",
            "stats.knet.node2.link0.down_count (u32) = ",
        ],
    );
    tools.refuses("corosync-cmapctl -g nothing", "CS_ERR_NOT_EXIST");
    tools.refuses("corosync-cmapctl -d totem.token", "corosync.conf");
    tools.refuses("corosync-cmapctl -s totem.token u32 500", "corosync.conf");
    tools.ok("node1", "corosync-cmapctl -s quorum.cancel_wait_for_all u8 1");
    tools.says("corosync-keygen -l -k /run/key && stat -c '%a %s' /run/key", &["400 256"]);

    tools
        .ok("node2", "attrd_updater -n disk-a -U 1 -N node1 && attrd_updater -n disk-a -B 2 -d 1s");
    tools
        .ok("node1", "attrd_updater -n disk-a -Y -d 0 && attrd_updater -P 'disk-.*' -U 3 -N node1");
    tools.says("attrd_updater -n disk-a -Q -N node1", &["value=\"3\""]);
    tools.refuses("attrd_updater -n disk-a -U 1 -N nowhere", "nowhere");
    tools.says("crm_mon -X", &["<crm_mon version=", "name=\"node2\""]);
    for text in tools.everywhere("crmadmin -S node1 && crmadmin -S node2 && crmadmin -D -q") {
        assert!(text.contains("node"), "{text}");
    }

    tools.says("stonith_admin -I", &["fence_systole_ipmi"]);
    tools.says("stonith_admin -L", &["fence-node1", "2 fence devices found"]);
    tools.says("stonith_admin -l node1", &["fence-node1", "1 fence device found"]);
    tools.says("stonith_admin -s fence-node1", &["node1", "1 fence target found"]);
    tools.says("stonith_admin -M -a fence_systole_ipmi", &["<resource-agent", "parameter name"]);
    tools.ok("node1", "stonith_admin -Q fence-node1");
    tools.refuses("stonith_admin -Q nothing", "nothing");
    tools.refuses("stonith_admin -M -a fence_nothing", "not installed");
    tools.refuses("stonith_admin -R x -a fence_systole_ipmi", "CIB");
    tools.says("stonith_admin -B node2 --tag test", &[]);
    tools.0.wait_formed();
    tools.0.settle();
    tools.says("stonith_admin -B node2 --tolerance 10m", &[]);
    tools.says("stonith_admin -H NODE2 -V", &["reboot of node2 successful: ", "1 event found"]);
    tools.says("stonith_admin -H node2 --output-as=xml", &["<list name=\"fencing history\""]);
    tools.refuses("stonith_admin --confirm nowhere", "nothing was confirmed");
    tools.says("stonith_admin -h 2 -n", &["Node node2 last fenced at"]);
    tools.says("crm_mon -s", &["CLUSTER OK: 2 nodes online, 2 resource instances configured"]);
    // The lock manager asks twice about the same loss, and the node is fenced once.
    tools.ok(
        "node1",
        "lost=$(date +%s); for time in 1 2; do \
         printf 'node=2\\nfail_time=%s\\n' $lost | dlm_stonith || exit 1; done",
    );
    tools.0.wait_formed();
    tools.says("stonith_admin -H node2 -V", &["2 events found"]);
    results_are_what_their_schema_says(&tools);
}

#[test]
#[ignore = "needs root and packages"]
fn crm_resource_acts_on_the_resource_and_the_instance_that_are_named() {
    let tools = Tools::start("named", 2);
    let dummy = |id: &str| {
        format!(
            "<primitive id=\"{id}\" class=\"ocf\" provider=\"systole\" type=\"dummy\">\
             <meta_attributes id=\"{id}-m\"><nvpair id=\"{id}-r\" name=\"target-role\" \
             value=\"Started\"/></meta_attributes></primitive>"
        )
    };
    let resources = format!(
        "<resources><group id=\"shop\">{}{}</group><clone id=\"caches\">{}</clone></resources>",
        dummy("web"),
        dummy("web2"),
        dummy("cache")
    );
    tools.ok("node1", &format!("cibadmin -C -o resources -X '{resources}'"));
    tools.0.settle();
    // Each start has a new call id.
    let starts = || {
        tools.0.settle();
        let text = tools.ok("node1", "crm_resource --list-operations");
        let starts = text.lines().filter_map(|line| line.rsplit_once("): ")?.0.rsplit_once(": "));
        starts.map(|(_, op)| op.to_owned()).filter(|op| op.contains("_start_0")).collect::<Vec<_>>()
    };
    let restarted = |line: &str| {
        let before = starts();
        tools.ok("node1", line);
        let new = starts().into_iter().filter(|op| !before.contains(op));
        new.map(|op| op.split(',').next().unwrap().to_owned()).collect::<Vec<_>>()
    };
    let on = tools.ok("node1", "crm_resource -Q -W -r web");
    let [web, web2] = ["web", "web2"].map(|id| format!("{id}_start_0 (node={}", on.trim()));
    assert_eq!(restarted("crm_resource --restart -r web2"), [&*web2]);
    assert_eq!(restarted("crm_resource --restart -r shop").len(), 2, "{web} and {web2}");
    for node in ["node1", "node2"] {
        let cache = [format!("cache_start_0 (node={node}")];
        assert_eq!(restarted(&format!("crm_resource --restart -r cache -N {node}")), cache);
        assert_eq!(restarted(&format!("crm_resource --fail -r cache -N {node}")), cache);
        tools.ok(
            node,
            "crm_resource --force-check -r cache && crm_resource --force-check -r caches",
        );
    }
    assert!(!tools.ok("node1", "cibadmin -Q -o configuration").contains("restart"));

    // The name of one resource is a prefix of the other's.
    let on = tools.ok("node1", "crm_resource -Q -W -r web");
    let count = format!("crm_failcount -q -G -r web2 -N {}", on.trim());
    restarted(&format!("crm_resource --fail -r web2 -N {}", on.trim()));
    tools.ok("node1", "crm_resource --refresh --force -r web");
    tools.0.settle();
    assert_eq!(tools.ok("node1", &count), "1\n");
}

/// Validates the XML output of the tools against the published schema.
fn results_are_what_their_schema_says(tools: &Tools) {
    tools.0.must("node1", "resource create r ocf:heartbeat:Dummy op monitor interval=5s");
    tools.0.settle();
    let directory = tempfile::tempdir().unwrap();
    let output = Command::new(tests_lab::systole())
        .args(["cib", "schemas"])
        .arg(directory.path())
        .output()
        .unwrap();
    assert!(output.status.success());
    let schema = directory.path().join("api/api-result.rng");
    for line in [
        "crm_mon",
        "crm_mon --group-by-node --show-detail --timing-details",
        "crm_mon --fence-history=3",
        "crm_resource -L",
        "crm_resource -r r -W",
        "crm_resource -r r --why",
        "crm_resource -r r -q",
        "crm_resource -r r -g fake",
        "crm_resource -r r --digests -N node1",
        "crm_resource -r r --force-check",
        "crm_resource --list-operations",
        "crm_resource --list-agents ocf:systole",
        "crm_resource --show-metadata ocf:heartbeat:Dummy",
        "crm_resource --validate --class ocf --provider heartbeat --agent Dummy",
        "crm_attribute -t crm_config -n cluster-name -G",
        "crm_attribute --list-options=cluster --all",
        "crm_node -l",
        "crm_node -q",
        "crm_node -n",
        "crm_node -i",
        "crm_node -p",
        "crmadmin -D",
        "crmadmin -S node1",
        "crmadmin -N",
        "crmadmin -P",
        "crm_simulate -L",
        "crm_simulate -L -s -S",
        "crm_verify -L",
        "cibadmin -Q",
        "stonith_admin -L",
        "stonith_admin -I",
        "stonith_admin -H '*'",
        "stonith_admin -h node2",
        "stonith_admin -s fence-node1",
        "stonith_admin -M -a fence_systole_ipmi",
        "attrd_updater -n nothing -Q",
        "pacemakerd --features",
    ] {
        let text = tools.0.exec("node1", &["sh", "-c", &format!("{line} --output-as=xml")], LONG);
        let file = directory.path().join("result.xml");
        let text = text.unwrap().stdout;
        assert!(text.contains("<pacemaker-result"), "{line}: {text}");
        std::fs::write(&file, &text).unwrap();
        let mut check = Command::new("xmllint");
        let check = check.args(["--noout", "--relaxng"]).arg(&schema).arg(&file).output();
        let check = check.expect("xmllint (package libxml2-utils)");
        let why = String::from_utf8_lossy(&check.stderr);
        assert!(check.status.success(), "{line}: {why}\n{text}");
    }
}
