//! An operator's changes to a running cluster.

#[path = "../../../cli/systole/tests/support/schema.rs"]
pub(crate) mod schema;

use schema::Schema;
use tests_lab::{Cluster, Terminal};

/// Writes a file on a node.
fn put(cluster: &Cluster, node: &str, path: &str, text: &str) {
    cluster.sh(node, &format!("cat > {path} <<'END'\n{text}\nEND")).unwrap();
}

const SITE: &str = r#"<configuration>
  <crm_config>
    <cluster_property_set id="cib-bootstrap-options">
      <nvpair id="no-fencing" name="stonith-enabled" value="false"/>
    </cluster_property_set>
  </crm_config>
  <resources>
    <primitive id="one" class="ocf" provider="systole" type="dummy"/>
    <primitive id="two" class="ocf" provider="systole" type="dummy"/>
  </resources>
  <constraints>
    <rsc_location id="one-home" rsc="one" node="node1" score="100"/>
    <rsc_colocation id="two-with-one" rsc="two" with-rsc="one" score="INFINITY"/>
  </constraints>
</configuration>"#;

/// The terminal status view: the selected item can be explained and changed, and the terminal is restored on
/// exit.
fn watch(cluster: &Cluster) {
    // A signal also exits the view.
    let script = "stty -a >/run/before; systole status --watch; echo $? >/run/status; stty -a >/run/after; \
                  timeout --foreground 1 systole status --watch; stty -a >/run/killed; touch /run/ended";
    let terminal = Terminal::open(cluster, "node1", script);
    let selected = |screen: &str| {
        screen.lines().find(|line| line.starts_with('>')).unwrap_or_default().to_owned()
    };
    terminal.wait("the status is there", |screen| screen.contains("Started on node1"));
    terminal.press("/two\\r");
    let only_two = |screen: &str| !screen.contains("node2") && selected(screen).contains("two");
    terminal.wait("only lines with 'two' are there", only_two);
    terminal.press("e");
    terminal.wait("it is explained", |screen| screen.contains("two-with-one: together with one"));
    terminal.press("q");
    terminal.wait("the list is back", only_two);
    terminal.press("\\033");
    terminal.wait("all lines are back", |screen| screen.contains("node2"));
    // Home and past the two resources' warnings, down, up.
    for (key, node) in
        [("\\033[H\\033[B\\033[B", "node1"), ("\\033[B", "node2"), ("\\033[A", "node1")]
    {
        terminal.press(key);
        terminal.wait("a node is selected", |screen| {
            selected(screen).trim_start_matches('>').trim_start().starts_with(node)
        });
    }
    terminal.press("s");
    let effects = |screen: &str| screen.contains("one ( node1 -> node2 )");
    terminal.wait("the effects of a standby are there", effects);
    assert!(!cluster.must("node2", "status").contains("standby"), "nobody has agreed");
    terminal.press("y");
    let moved = |screen: &str| screen.matches("Started on node2").count() == 2;
    terminal.wait("the resources have moved", moved);
    terminal.press("q");
    cluster.wait("it has ended", || cluster.sh("node1", "test -e /run/ended").is_ok());
    let restored =
        "grep -qx 0 /run/status && cmp /run/before /run/after && cmp /run/before /run/killed";
    cluster.sh("node1", restored).unwrap();
}

#[test]
#[ignore = "needs root and packages"]
fn a_configuration_is_applied_explained_and_watched() {
    let cluster = Cluster::start("operator", 2);
    put(&cluster, "node1", "/run/site.xml", SITE);
    let look =
        cluster.sh("node1", "systole apply /run/site.xml --dry-run; echo status $?").unwrap();
    assert!(look.contains("+ primitive one ocf:"), "{look}");
    assert!(look.contains("status 10"), "{look}");
    assert!(look.contains("Start one ( node1 )"), "{look}");
    let unasked = cluster.must_fail("node1", "apply /run/site.xml");
    assert!(unasked.contains("--yes"), "{unasked}");
    cluster.must("node1", "apply /run/site.xml --yes");
    cluster.wait("both run where one is at home", || {
        let status = cluster.must("node1", "status");
        let runs =
            |id: &str| status.lines().any(|l| l.contains(id) && l.contains("Started on node1"));
        runs("one") && runs("two")
    });
    let again = "systole cib show > /run/cib.xml && systole apply /run/cib.xml --yes";
    let again = cluster.sh("node2", again).unwrap();
    assert!(again.contains("Already up to date"), "{again}");
    let again = cluster.must("node1", "apply /run/site.xml --yes");
    assert!(again.contains("Already up to date"), "{again}");

    let why = cluster.must("node2", "explain two --node node2");
    assert!(why.contains("colocation two-with-one: together with one (on node1)"), "{why}");
    let why = cluster.must("node1", "--json explain one");
    let why: serde_json::Value = serde_json::from_str(&why).unwrap();
    assert_eq!(why["verdict"], "one runs on node1.");
    assert_eq!(why["nodes"][1]["reasons"][0]["text"], "location constraint one-home", "{why}");

    // An invalid file changes nothing.
    put(
        &cluster,
        "node1",
        "/run/wrong.xml",
        &SITE.replace("primitive id=\"two\"", "primitiv id=\"two\""),
    );
    let wrong = cluster.must_fail("node1", "apply /run/wrong.xml --yes");
    assert!(wrong.contains("primitiv"), "{wrong}");
    assert!(cluster.must("node1", "apply /run/site.xml --yes").contains("Already up to date"));

    // A concurrent change during editing is not overwritten.
    let editor = "systole constraint delete one-home; sed -i s/score=100/score=50/ $1";
    put(&cluster, "node1", "/run/editor", editor);
    let edited = "EDITOR='sh /run/editor' systole edit --yes 2>&1; echo status $?";
    let edited = cluster.sh("node1", edited).unwrap();
    assert!(edited.contains("status 103"), "{edited}");
    let (_, saved) = edited.split_once("saved as ").expect(&edited);
    let saved = saved.split_whitespace().next().unwrap().trim_end_matches([':', ';', ',']);
    let kept = cluster.sh("node1", &format!("cat {saved}; rm {saved}")).unwrap();
    assert!(kept.contains("50") && kept.contains("one-home"), "{kept}");
    assert!(!cluster.must("node1", "constraint list").contains("one-home"));

    watch(&cluster);
}

/// The CIB shows no pending work here: only the DC knows that a plan is due.
#[test]
#[ignore = "needs root and packages"]
fn waiting_includes_a_plan_that_is_due() {
    let cluster = Cluster::start("barrier", 2);
    cluster.must("node1", "property set stonith-enabled=false --wait=60");
    cluster.must("node1", "property set transition-delay=1h");
    for node in cluster.nodes() {
        let said = cluster.must_fail(node, "property set batch-limit=7 --wait=1");
        assert!(said.contains("Some(124)") && said.contains("waiting for the DC"), "{said}");
        let said = cluster.sh(node, "crm_resource --wait --timeout=1s").unwrap_err().to_string();
        assert!(said.contains("Some(124)"), "{said}");
    }
    cluster.must("node2", "property set transition-delay=0s --wait=60");
    cluster.sh("node2", "crm_resource --wait --timeout=50s").unwrap();
}

#[test]
#[ignore = "needs root and packages"]
fn commands_wait_for_what_they_cause() {
    let cluster = Cluster::start("waiting", 2);
    cluster.must("node1", "property set stonith-enabled=false");
    cluster.must("node1", "resource create one ocf:systole:dummy --wait=60");
    let runs_on = || {
        let status = cluster.must("node1", "status");
        let line = status.lines().find(|line| line.contains("one ")).unwrap_or_default().to_owned();
        ["node1", "node2"].into_iter().find(|node| line.contains(&format!("Started on {node} ")))
    };
    let home = runs_on().expect("it has been waited for");
    cluster.must("node2", "resource restart one");
    // The client may be killed between the stop and the start.
    cluster.must("node1", "resource create slow ocf:systole:dummy op_sleep=2 --wait=60");
    let killed = "systole resource restart slow --timeout 6 & \
        until systole cib show resources | grep -q slow-restart; do sleep 0.1; done; kill -9 $!";
    cluster.sh("node2", killed).unwrap();
    let slow_runs = || {
        let status = cluster.must("node1", "status");
        status.lines().any(|line| line.contains("slow ") && line.contains("Started on"))
    };
    cluster.wait("it stops", || !slow_runs());
    cluster.wait("it starts again", slow_runs);
    cluster.must("node1", "resource move one --lifetime 30m --wait=60");
    let next = runs_on().expect("it has been waited for");
    assert_ne!(next, home);
    assert!(cluster.must("node2", "constraint list one").contains("date lt "));
    cluster.must("node1", "resource clear one --wait=60");

    // On request, a node that cannot be drained does not stay in standby.
    let full = runs_on().expect("it has been waited for");
    cluster.must("node1", "resource unmanage one --wait=60");
    let kept = cluster.must_fail("node1", &format!("node standby {full} --wait=60 --or-undo"));
    assert!(kept.contains("one (not managed)"), "{kept}");
    assert!(!cluster.must("node1", "status").contains("standby"));
    cluster.must("node1", "resource manage one --wait=60");

    // A failed start is reported and counted.
    let failed = cluster.must_fail(
        "node1",
        &format!("resource create bad ocf:systole:dummy fail_start_on={home},{next} --wait=60"),
    );
    assert!(failed.contains("bad_start_0"), "{failed}");
    assert!(cluster.must("node1", "resource failcount bad").contains("INFINITY"));
    let failed = cluster.must_fail("node1", "resource cleanup bad --wait=60");
    assert!(failed.contains("bad_start_0"), "{failed}");
    assert!(cluster.must("node1", "quorum status").contains("has quorum"));
}

/// The nodes that run instances of a clone, and the nodes with a promoted instance.
fn instances(cluster: &Cluster, clone: &str) -> (Vec<String>, Vec<String>) {
    let status = cluster.json("node1", "status").unwrap();
    let all = status["resources"].as_array().unwrap().iter().find(|r| r["id"] == clone).unwrap();
    let on = |states: &[&str]| {
        let members = all["members"].as_array().unwrap().iter();
        let such = members.filter(|member| states.iter().any(|state| member["state"] == *state));
        let mut nodes: Vec<String> =
            such.map(|member| member["nodes"][0].as_str().unwrap().to_owned()).collect();
        nodes.sort();
        nodes
    };
    (on(&["Started", "Unpromoted", "Promoted"]), on(&["Promoted"]))
}

#[test]
#[ignore = "needs root and packages"]
fn a_clone_is_restarted_one_instance_after_the_other() {
    let cluster = Cluster::start("rolling", 3);
    cluster.must("node1", "property set stonith-enabled=false");
    cluster.must("node1", "resource create web ocf:systole:dummy op_sleep=1 --clone --wait=60");
    cluster.must("node1", "resource restart web --rolling");
    let starts = "//lrm_resource[@id='web']/lrm_rsc_op[@operation='start']";
    let starts = cluster.sh("node1", &format!("systole cib show --xpath \"{starts}\"")).unwrap();
    let times = starts.split("last-rc-change=\"").skip(1).filter_map(|rest| rest.split('"').next());
    let mut times: Vec<u64> = times.map(|time| time.parse().unwrap()).collect();
    times.sort();
    assert_eq!(times.len(), 3, "{starts}");
    // Restarts do not overlap: starts are at least a stop and a start apart.
    assert!(times.windows(2).all(|pair| pair[1] - pair[0] >= 2), "{times:?}");

    // Instances that cannot be stopped are reported before any change is made.
    cluster.must("node1", "node maintenance node3 --wait=60");
    let refused = cluster.must_fail("node1", "resource restart web --rolling");
    assert!(refused.contains("not managed on node3"), "{refused}");
    cluster.must("node1", "node unmaintenance node3 --wait=60");

    // The other instances keep running if one fails to restart.
    cluster.must("node1", "resource update web fail_start_on=node2 --wait=60");
    let failed = cluster.must_fail("node1", "resource restart web-clone --rolling");
    assert!(failed.contains("stopped at node2: the start of web on node2 failed"), "{failed}");
    assert_eq!(instances(&cluster, "web-clone").0, ["node1", "node3"]);

    cluster.must("node1", "resource create db ocf:systole:stateful --promotable --wait=60");
    let (all, promoted) = instances(&cluster, "db-clone");
    assert_eq!((all.len(), promoted.len()), (3, 1));
    let told = cluster.must("node1", "resource restart db --rolling");
    let last = format!("db-clone was restarted on {}.", promoted[0]);
    assert_eq!(told.lines().last(), Some(&*last), "{told}");
    let (all, now) = instances(&cluster, "db-clone");
    assert_eq!((all.len(), now.len()), (3, 1));
    assert_ne!(now, promoted, "another one was promoted meanwhile");
}

/// Puts a node in standby, which blocks until this command has run.
fn standby_waits_for(cluster: &Cluster, node: &str, command: &str) {
    let script = format!(
        "rm -f /run/told; systole node standby {node} --wait=50 2>/run/told & \
         until grep -qs waiting /run/told; do sleep 0.1; done; {command} && wait $!"
    );
    cluster.sh("node1", &script).unwrap();
}

#[test]
#[ignore = "needs root and packages"]
fn planned_changes_leave_enough_running_and_respect_holds() {
    let cluster = Cluster::start("disruption", 3);
    cluster.must("node1", "property set stonith-enabled=false");
    cluster.must("node1", "resource create web ocf:systole:dummy --clone --wait=60");
    cluster.must("node1", "resource meta web-clone disruption-min-running=2");
    cluster.must("node1", "node standby node1 --wait=60");
    for (node, words) in [("node1", "node standby node2"), ("node2", "cluster stop")] {
        let refused = cluster.must_fail(node, words);
        assert!(
            refused.contains("1 instance of web-clone") && refused.contains("107"),
            "{refused}"
        );
    }
    standby_waits_for(&cluster, "node2", "systole node unstandby node1 --wait=50");
    assert_eq!(instances(&cluster, "web-clone").0, ["node1", "node3"]);
    cluster.must("node1", "node unstandby node2 --wait=60");

    // Of two concurrent requests, one is rejected.
    let both = "systole node standby node2 & first=$!; systole node standby node3 & second=$!; \
                wait $first; status=$?; wait $second; echo $status $?";
    let both = cluster.sh("node1", both).unwrap();
    assert!(["0 107", "107 0"].contains(&both.trim()), "{both}");
    let emptied = if both.starts_with('0') { "node2" } else { "node3" };
    cluster.must("node1", &format!("node unstandby {emptied} --wait=60"));

    cluster
        .must("node1", "resource create db ocf:systole:dummy meta resource-stickiness=9 --wait=60");
    let home = || {
        let status = cluster.json("node1", "status").unwrap();
        let db = status["resources"].as_array().unwrap().iter().find(|r| r["id"] == "db").cloned();
        db.unwrap()["nodes"][0].as_str().unwrap_or_default().to_owned()
    };
    let held_on = home();
    cluster.must("node2", "resource hold db --for 10m --reason backup");
    let told = cluster.must("node3", "status");
    assert!(told.contains("held until") && told.contains("root: backup"), "{told}");
    for words in ["resource move db", "resource disable db", "resource restart db --timeout 2"] {
        let refused = cluster.must_fail("node1", words);
        assert!(refused.contains("root: backup"), "{refused}");
    }
    let other = cluster.must_fail("node1", "resource hold db --for 10m --reason import");
    assert!(other.contains("root: backup"), "{other}");
    // The held resource is still recovered.
    cluster.sh("node1", &format!("crm_resource --fail --resource db --node {held_on}")).unwrap();
    cluster.wait("its failure is counted", || {
        cluster.must("node1", "resource failcount db").contains("db on")
    });
    cluster.sh("node1", "crm_resource --wait").unwrap();
    assert_eq!(home(), held_on);
    standby_waits_for(&cluster, &held_on, "systole resource release db");
    assert_ne!(home(), held_on);
    cluster.must("node1", &format!("node unstandby {held_on} --wait=60"));

    let held_on = home();
    cluster.must("node1", "resource hold db --for PT10M --reason import");
    cluster.must("node1", "resource move db --force --wait=60");
    assert_ne!(home(), held_on);

    // For a hold that 'release' cannot remove, the message gives the command that can.
    cluster.must("node1", "node attribute node1 hold-web=true");
    let told = cluster.must("node2", "status");
    assert!(told.contains("hold-web of node node1 has no effect"), "{told}");
    let kept = cluster.must_fail("node2", "resource release web");
    assert!(kept.contains("systole node attribute node1 hold-web="), "{kept}");
    cluster.must("node1", "resource meta web-clone disruption-min-running=3");
    let refused = cluster.must_fail("node1", "cluster stop");
    assert!(refused.contains("--force"), "{refused}");
    cluster.must("node1", "cluster stop --force");
}

#[test]
#[ignore = "needs root and packages"]
fn of_nodes_that_are_stopped_at_once_only_as_many_leave_as_the_limit_allows() {
    // With four nodes, a command that comes after the first node has left would be refused for the sake of quorum.
    let cluster = Cluster::start("stops", 5);
    cluster.must("node1", "property set stonith-enabled=false");
    cluster.must("node1", "resource create web ocf:systole:dummy --clone --wait=60");
    cluster.must("node1", "resource meta web-clone disruption-min-running=4");
    cluster.settle();

    let results = std::thread::scope(|scope| {
        let cluster = &cluster;
        let stop = |node| scope.spawn(move || cluster.ok(node, "cluster stop"));
        ["node2", "node3", "node4"].map(stop).map(|thread| thread.join().unwrap())
    });

    assert_eq!(results.iter().filter(|result| result.is_ok()).count(), 1, "{results:?}");
    for error in results.iter().filter_map(|result| result.as_ref().err()) {
        assert!(format!("{error:#}").contains("3 instances of web-clone"), "{error:#}");
    }
    assert_eq!(instances(&cluster, "web-clone").0.len(), 4);
}

/// Verbs that need no cluster are checked in `cli/systole/tests/json.rs`.
#[test]
#[ignore = "needs root and packages"]
fn results_of_a_running_cluster_match_the_schema() {
    let cluster = Cluster::start("results", 2);
    cluster.make_fence_devices();
    cluster.must("node1", "resource create one ocf:systole:dummy --wait=60");
    cluster.must("node1", "node transient node1 rack=7");
    let schema = Schema::read();
    let check = |words: &str| {
        let result = cluster.json("node1", words).unwrap();
        schema.check(words, &result);
        assert!(!result.as_array().is_some_and(Vec::is_empty), "{words}: this shows nothing");
        result
    };
    for words in [
        "cluster status",
        "cluster reload",
        "cluster rekey",
        "quorum status",
        "quorum device status",
        "node list",
        "node transient node1",
        "stonith list",
        "stonith readiness",
        "history",
        "resource debug monitor one",
    ] {
        check(words);
    }
    cluster.sh("node1", "echo sesame | systole secret set one fake").unwrap();
    assert_eq!(check("secret get one fake")["value"], "sesame");
    check("support-bundle /run/bundle --here");
    // The command waits for the new node, which never joins.
    let add = "systole --json cluster node add node3 10.77.0.3 >/run/token & \
               until grep -q token /run/token; do sleep 0.1; done; kill $!; wait; cat /run/token";
    let token = cluster.sh("node1", add).unwrap();
    schema.check("cluster node add", &serde_json::from_str(&token).unwrap());
    cluster.power_off("node2").unwrap();
    cluster.wait("its absence is seen", || check("status")["nodes"][1]["absence"].is_object());
    for words in ["explain one", "membership"] {
        check(words);
    }
    let find = |kind: &str| {
        let entries = check("history list");
        // Only the node that was the DC can replay a transition.
        let is_ours =
            |entry: &serde_json::Value| entry["dc"] == "node1" && entry["input"].is_string();
        let mut all = entries.as_array().unwrap().iter().filter(|entry| entry["kind"] == kind);
        all.find(|entry| kind != "transition" || is_ours(entry)).cloned()
    };
    cluster.wait("the absence is in the history", || find("absence").is_some());
    cluster.wait("node1 has recorded a transition", || find("transition").is_some());
    cluster.wait("a fence has begun", || !cluster.fencing_of("node1", "node2").is_empty());
    for (kind, verbs) in [("change", &["show"][..]), ("transition", &["show", "replay"])] {
        let entry = find(kind).unwrap();
        for verb in verbs {
            check(&format!("history {verb} {}", entry["id"].as_str().unwrap()));
        }
    }
    for words in ["history compare 0.1", "stonith history"] {
        check(words);
    }
    // The command does not signal when it has subscribed.
    let events = "systole --json cluster watch >/run/events & n=0; \
                  until grep -q /crm_config/ /run/events; do n=$((n + 1)); \
                  systole property set cluster-recheck-interval=${n}min; done; \
                  kill $!; wait; cat /run/events";
    let events = cluster.sh("node1", events).unwrap();
    assert!(events.contains(r#""path":"/cib/configuration/crm_config/"#), "{events}");
    for event in events.lines() {
        schema.check("cluster watch", &serde_json::from_str(event).unwrap());
    }
    assert_eq!(check("stonith fence node2 --action off")["outcome"], "fenced");
    assert_eq!(check("cluster stop")["names"][0], "node1");
}
