//! With default settings, only root has the passwords of fence devices, and fencing is no less reliable for that.

use tests_lab::{BMC_PASSWORD, BMC_USER, Bmc, CLIENT, Cluster};

const SECRETS: &str = "/var/lib/pacemaker/lrm/secrets";

fn start(name: &str, nodes: usize) -> Cluster {
    Cluster::start_lab(Cluster::lab(name, nodes).bmc(Bmc::Embedded).build().unwrap())
}

/// Runs a script as the user `ann`, who is in the cluster's group. Returns its output, also if it fails.
fn as_ann(cluster: &Cluster, script: &str) -> Result<String, String> {
    let script = format!(
        "PATH=/run/tools:/usr/bin:/bin; cd /; setpriv --reuid 5001 --regid 5001 --clear-groups sh -c '{}' 2>&1",
        script.replace('\'', r"'\''")
    );
    cluster.sh("node1", &script).map_err(|error| format!("{error:#}"))
}

/// Repeats setup on the running cluster. Without fence devices, it ends with a complaint.
fn set_up(cluster: &Cluster, options: &str) -> String {
    let setup = "systole cluster setup lab node1=10.77.0.1 node2=10.77.0.2";
    cluster.sh("node1", &format!("{setup} {options} 2>&1 </dev/null; true")).unwrap()
}

#[test]
#[ignore = "needs root and packages"]
fn commands_store_passwords_and_a_fence_survives_a_damaged_file() {
    let cluster = start("stashed", 3);
    cluster.make_fence_devices();
    let sh = |script: &str| cluster.sh("node1", &format!("set -e; {script}")).unwrap();
    let create = "resource create r ocf:heartbeat:Dummy password=first-sesame --force";
    cluster.must("node1", create);
    assert!(!sh("cibadmin --query").contains("first-sesame"));
    sh("! grep -r -l first-sesame /var/lib/pacemaker --exclude-dir=secrets");

    println!("An export keeps the stored values, and so does a file that repeats them.");
    sh(
        "systole config show >/run/site.txt; sed '/primitive r /,+3 s|lrm://|first-sesame|' /run/site.txt >/run/plain.txt",
    );
    sh(
        "grep first-sesame /run/plain.txt; systole apply --dry-run /run/site.txt; systole apply --dry-run /run/plain.txt",
    );

    println!("A new value restarts the resource, and an older export does not.");
    let starts = || {
        sh(
            "cibadmin --query --xpath \"//lrm_resource[@id='r']\" | grep -o 'op-digest=[^ ]*' | sort -u",
        )
    };
    cluster.settle();
    let before = starts();
    sh("sed -i s/first-sesame/second-sesame/ /run/plain.txt; systole apply --yes /run/plain.txt");
    cluster.wait("it has been restarted", || starts() != before);
    assert_eq!(cluster.must("node2", "secret get r password").trim(), "second-sesame");
    sh(
        "systole apply --dry-run /run/site.txt; ! grep -r -l second-sesame /var/lib/pacemaker --exclude-dir=secrets",
    );

    let saved = sh("systole cluster backup /run/backup; ! grep sesame /run/backup");
    assert!(
        saved.contains("set the secrets of fence-node1, fence-node2, fence-node3, r again"),
        "{saved}"
    );
    sh("systole secret delete r password");
    let restore = sh("systole cluster restore --dry-run --force /run/backup 2>&1 || true");
    assert!(restore.contains("systole secret set r password"), "{restore}");

    println!(
        "A device is tested again with a secret that is replaced without a change of the CIB."
    );
    cluster.wait_says("node1", "stonith readiness", "Node node2 can be fenced");
    sh("echo thistle | systole secret set fence-node2 password");
    cluster.wait_says("node1", "stonith readiness", "Node node2 cannot be fenced");
    sh(&format!("echo {BMC_PASSWORD} | systole secret set fence-node2 password"));
    cluster.wait_says("node1", "stonith readiness", "Node node2 can be fenced");

    println!("The secret of a deleted resource can be deleted.");
    sh("echo clover | systole secret set r password; systole resource delete r --force");
    sh(&format!("systole secret delete r password; test ! -e {SECRETS}/r/password"));

    println!("No node has an intact file.");
    for node in cluster.nodes() {
        cluster.sh(node, &format!("echo thistle >{SECRETS}/fence-node3/password")).unwrap();
    }
    cluster.must("node1", "stonith fence node3");
    cluster.wait_formed();
    cluster.wait("the node that was away has the password again", || {
        cluster
            .ok("node3", "secret get fence-node3 password")
            .is_ok_and(|value| value.trim() == BMC_PASSWORD)
    });
}

#[test]
#[ignore = "needs root and packages"]
fn a_restricted_user_neither_reads_nor_destroys_a_password_in_the_cib() {
    let cluster = start("masked", 2);
    cluster.make_fence_devices();
    cluster.add_users("node1").unwrap();
    cluster.sh("node1", "crm_resource -r fence-node2 -p password -v old-sesame").unwrap();
    cluster.must("node1", "resource create web ocf:heartbeat:Dummy fake=a password=mine --force");
    cluster.must("node1", "acl role create web-operator read xpath=/cib write reference=web");
    cluster.must("node1", "acl user create ann web-operator");
    cluster.must("node1", "acl enable");
    cluster.settle();

    let saved = cluster.must("node1", "cluster backup /run/backup");
    assert!(saved.contains("passwords that are in the CIB, of fence-node2"), "{saved}");

    for command in [
        "cibadmin --query",
        "cibadmin --query --xpath \"//nvpair[starts-with(@value,'old-ses')]\"",
        "crm_resource -r fence-node2 -g password",
        "systole config show --show-secrets",
        "systole history list --json",
        "stonith_admin --query fence-node2",
        "grep -r -h sesame /var/lib/pacemaker /var/log /run/systole",
    ] {
        let said = as_ann(&cluster, &format!("{command}; true")).unwrap();
        assert!(!said.contains("old-sesame"), "{command}: {said}");
    }
    let plan = as_ann(&cluster, "crm_simulate --live-check --run").unwrap();
    assert!(!plan.contains("Restart"), "{plan}");

    as_ann(&cluster, "cibadmin --query --scope resources | sed 's/value=\"a\"/value=\"b\"/' | cibadmin --replace --scope resources --xml-pipe").unwrap();
    let parameters =
        cluster.sh("node2", "crm_resource -r web -g fake; crm_resource -r fence-node2 -g password");
    assert_eq!(parameters.unwrap(), "b\nold-sesame\n");

    println!("She can set the password of her own resource only.");
    as_ann(&cluster, "systole resource update web password=clover --force").unwrap();
    assert_eq!(cluster.must("node2", "secret get web password").trim(), "clover");
    as_ann(&cluster, "systole stonith update fence-node1 password=clover").unwrap_err();
    assert_eq!(cluster.must("node2", "secret get fence-node1 password").trim(), BMC_PASSWORD);
}

#[test]
#[ignore = "needs root and packages"]
fn an_account_of_a_new_cluster_has_only_the_rights_of_its_role() {
    let cluster = start("roles", 2);
    cluster.add_users("node1").unwrap();
    set_up(&cluster, "");
    cluster.make_fence_devices();
    cluster.must("node1", "resource create web ocf:heartbeat:Dummy");
    cluster.settle();
    let create = "systole resource create shell ocf:heartbeat:Dummy";
    as_ann(&cluster, create).unwrap_err();

    cluster.must("node1", "acl user create ann systole-operator");
    as_ann(&cluster, create).unwrap_err();
    for words in [
        "status",
        "resource disable web",
        "resource enable web",
        "resource move web node2",
        "resource clear web",
        "resource cleanup web",
        "resource unmanage web",
        "resource manage web",
        "node standby node2",
        "node unstandby node2",
    ] {
        as_ann(&cluster, &format!("systole {words}")).expect(words);
    }

    cluster.must("node1", "acl user delete ann");
    cluster.must("node1", "acl user create ann systole-admin");
    as_ann(&cluster, &format!("{create} password=sesame --force")).unwrap();
    assert_eq!(cluster.must("node2", "secret get shell password").trim(), "sesame");
}

#[test]
#[ignore = "needs root and packages"]
fn a_new_certificate_is_pinned_and_a_changed_one_has_a_remedy() {
    let cluster = start("pinned", 2);
    cluster.start_redfish(443).unwrap();
    let ip = cluster.address(CLIENT).unwrap();
    let ask = format!("curl --silent --insecure --max-time 5 https://{ip}/redfish/v1");
    cluster.wait("the BMC answers", || cluster.sh(CLIENT, &ask).is_ok());

    let login = format!("ip={ip} username={BMC_USER} password={BMC_PASSWORD}");
    let device =
        |node| format!("fence_systole_redfish {login} systems_uri=/redfish/v1/Systems/{node}");
    let fences = ["node1", "node2"].map(|node| format!("--fence '{node} {}'", device(node)));
    let said = set_up(&cluster, &fences.join(" "));
    assert!(said.contains("Node node2 can be fenced"), "{said}");
    cluster.must("node1", "stonith delete fence-node1 --force");
    cluster.must(
        "node1",
        &format!("stonith create fence-node1 {} pcmk_host_list=node1", device("node1")),
    );
    cluster.wait_says("node1", "stonith readiness", "Node node1 can be fenced");
    let configuration = cluster.must("node1", "config show");
    assert_eq!(configuration.matches("ssl_fingerprint=").count(), 2, "{configuration}");

    cluster
        .must("node1", &format!("stonith update fence-node2 ssl_fingerprint={}", "0".repeat(64)));
    cluster.wait_says("node1", "stonith readiness", "it has changed since it was pinned");
    let health = cluster.sh("node1", "systole health; true").unwrap();
    let remedy =
        health.split('\'').find(|part| part.starts_with("systole stonith update")).expect(&health);
    cluster.sh("node1", remedy).unwrap();
    cluster.wait_says("node1", "stonith readiness", "Node node2 can be fenced");
    cluster.must("node1", "stonith fence node2");
}
