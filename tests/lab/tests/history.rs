//! The record of changes and transitions.

use serde_json::Value;
use tests_lab::Cluster;

/// The entries of a node's history, newest last.
fn entries(cluster: &Cluster, node: &str, more: &str) -> Vec<Value> {
    let list = cluster.json(node, &format!("history list --limit 500 {more}")).unwrap();
    list.as_array().unwrap().clone()
}

/// The id of a command's change, once the node has recorded it.
fn change(cluster: &Cluster, node: &str, by: &str) -> String {
    let mut found = None;
    cluster.wait(&format!("{node} has recorded '{by}'"), || {
        let all = entries(cluster, node, "--changes");
        let change = all.iter().rev().find(|entry| entry["command"] == by);
        found = change.map(|entry| entry["id"].as_str().unwrap().to_owned());
        found.is_some()
    });
    found.unwrap()
}

#[test]
#[ignore = "needs root and packages"]
fn changes_are_recorded_compared_and_undone() {
    let cluster = Cluster::start("history", 3);
    cluster.must("node1", "property set stonith-enabled=false");
    cluster.must("node2", "resource create one ocf:systole:dummy passwd=s3cret");
    cluster.settle();
    let made = change(&cluster, "node1", "resource create");
    for node in cluster.nodes() {
        assert_eq!(change(&cluster, node, "resource create"), made, "on {node}");
    }
    let list = cluster.must("node3", "history");
    let line = list.lines().rfind(|line| line.contains("resource create")).unwrap();
    assert!(line.contains("root by systole resource create on node2: + primitive one"), "{list}");
    let shown = cluster.must("node3", &format!("history show {made}"));
    assert!(shown.contains("passwd=****") && !shown.contains("s3cret"), "{shown}");

    // Every node names the person who has used sudo.
    cluster.sh("node1", "SUDO_USER=nobody systole resource create two ocf:systole:dummy").unwrap();
    cluster.wait_says("node2", "history", "nobody by systole resource create on node1");
    cluster.must("node1", "constraint location one prefers node3=50");
    cluster.settle();
    let compared = cluster.must("node2", &format!("history compare {made}"));
    assert!(compared.contains("+ primitive two ocf:systole:dummy"), "{compared}");
    assert!(!compared.contains("primitive one"), "{compared}");

    // The resource's creation cannot be undone while a constraint refers to it.
    let refused = cluster.must_fail("node1", &format!("history undo {made} --yes"));
    assert!(refused.contains("nothing was changed"), "{refused}");
    let located = change(&cluster, "node1", "constraint location");
    cluster.must("node1", &format!("history undo {located} --yes"));
    let look = format!("systole history undo {made} --dry-run; echo status $?");
    let look = cluster.sh("node1", &look).unwrap();
    assert!(look.contains("- primitive one ocf:systole:dummy"), "{look}");
    assert!(look.contains("Stop one") && look.contains("status 10"), "{look}");
    cluster.must("node1", &format!("history undo {made} --yes"));
    cluster.wait("one is gone and two runs", || {
        let status = cluster.must("node2", "status");
        !status.contains("one ") && status.contains("two")
    });
    change(&cluster, "node1", "history undo");

    let stranger = "setpriv --reuid=65534 --clear-groups systole history";
    let refused = cluster.sh("node1", &format!("{stranger} 2>&1 || true")).unwrap();
    assert!(refused.contains("only root may read the history"), "{refused}");
}

#[test]
#[ignore = "needs root and packages"]
fn an_unconfirmed_change_is_rolled_back() {
    let cluster = Cluster::start("confirming", 2);
    cluster.must("node1", "property set stonith-enabled=false");
    cluster.must("node1", "resource create one ocf:systole:dummy fake=first");
    let change = |from: &str, to: &str, time: &str| {
        let file = format!("systole config show | sed s/fake={from}/fake={to}/ >/run/site");
        let apply = format!("systole apply /run/site --yes --confirm-within {time}");
        cluster.sh("node1", &format!("{file} && {apply}")).unwrap()
    };
    assert!(change("first", "second", "1h").contains("unless you run 'systole confirm'"));
    assert!(cluster.must("node2", "status").contains("is awaiting confirmation"));
    let refused = cluster.must_fail("node1", "apply /run/site --yes --confirm-within 1h");
    assert!(refused.contains("an earlier change is still awaiting"), "{refused}");
    cluster.must("node2", "confirm");
    let refused = cluster.must_fail("node1", "confirm");
    assert!(refused.contains("there is no change awaiting confirmation"), "{refused}");

    assert!(change("second", "third", "2s").contains("This change will be rolled back at"));
    cluster
        .wait("it is taken back", || cluster.must("node1", "config show").contains("fake=second"));
    assert!(!cluster.must("node1", "status").contains("systole confirm"));
}

#[test]
#[ignore = "needs root and packages"]
fn a_transition_is_recorded_with_its_input() {
    let cluster = Cluster::start("transition", 3);
    cluster.must("node1", "property set stonith-enabled=false");
    cluster.must("node1", "resource create one ocf:systole:dummy");
    cluster.settle();
    let mut found = Value::Null;
    cluster.wait("the transition that started it is recorded", || {
        let all = entries(&cluster, "node2", "--transitions");
        let starts = |t: &&Value| {
            let actions = t["actions"].as_array().unwrap();
            actions.iter().any(|a| a["resource"] == "one" && a["action"] == "start")
        };
        found = all.iter().find(starts).cloned().unwrap_or_default();
        found.is_object()
    });
    assert_eq!(found["outcome"], "complete", "{found}");
    assert!(!found["reason"].as_str().unwrap().is_empty(), "{found}");
    let (id, dc) = (found["id"].as_str().unwrap(), found["dc"].as_str().unwrap());
    let input = found["input"].as_str().unwrap();
    assert!(input.starts_with("/var/lib/pacemaker/pengine/pe-input-"), "{input}");

    for node in cluster.nodes() {
        cluster.wait("all have recorded it", || {
            entries(&cluster, node, "--transitions").iter().any(|entry| entry["id"] == id)
        });
    }
    let shown = cluster.must("node3", &format!("history show {id}"));
    assert!(shown.contains("start of one on ") && shown.contains("done in "), "{shown}");
    let replayed = cluster.must(dc, &format!("history replay {id}"));
    assert!(replayed.contains("The plan is identical to the original."), "{replayed}");
    let simulated = cluster.sh(dc, &format!("systole crm_simulate -x {input} -S")).unwrap();
    assert!(simulated.contains("one             start on"), "{simulated}");
    let other = if dc == "node1" { "node2" } else { "node1" };
    let refused = cluster.must_fail(other, &format!("history replay {id}"));
    let there = format!("on {dc}, the DC at that time; run 'systole history replay {id}' there");
    assert!(refused.contains(&there), "{refused}");
    // A file with this name on this node would be the input of another plan.
    cluster.sh(other, &format!("mkdir -p /var/lib/pacemaker/pengine; touch {input}")).unwrap();
    let refused = cluster.must_fail(other, &format!("history replay {id}"));
    assert!(refused.contains(&there), "{refused}");
    let compared = cluster.must(other, &format!("history compare {id} now"));
    assert!(compared.contains("are identical"), "{compared}");

    let of_it = entries(&cluster, "node3", "--resource one");
    assert_eq!(of_it[0]["command"], "resource create", "{of_it:?}");
    assert!(of_it.iter().any(|entry| entry["id"] == id), "{of_it:?}");
    assert!(entries(&cluster, "node3", "--resource nothing").is_empty());

    // Without changes nothing is stored, and only root may read the files.
    let rights = cluster.sh(dc, &format!("stat -c %a {input}")).unwrap();
    assert_eq!(rights.trim(), "600");
    let log = cluster.sh(dc, "ls /var/lib/pacemaker/pengine").unwrap();
    assert!(log.contains("pe-input.last") && !log.contains(".part"), "{log}");
}

/// After 100,000 failures, a change is left only in the condensed files, as the tests of the daemon's storage show.
#[test]
#[ignore = "needs root and packages"]
fn a_change_in_the_oldest_condensed_file_is_undone() {
    let cluster = Cluster::start("history-old", 1);
    cluster.must("node1", "resource create one ocf:systole:dummy");
    let made = change(&cluster, "node1", "resource create");
    cluster.settle();

    let age =
        "cd /var/lib/pacemaker/systole && cp history.jsonl history.16.jsonl && : >history.jsonl";
    cluster.sh("node1", age).unwrap();

    cluster.must("node1", &format!("history undo {made} --yes"));
    assert!(!cluster.must("node1", "config show").contains("ocf:systole:dummy"));
}
