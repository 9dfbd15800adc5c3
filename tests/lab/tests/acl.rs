//! No tool reveals more to a user than access control allows.

use std::time::Duration;

use tests_lab::Cluster;

/// Ids and values of denied elements, which no output may contain.
const DENIED: &[&str] = &["murky", "s3cret", "node2", "fence-node", "hush"];

/// The rules for `ann`: one resource, the first node, the options.
const RULES: &str = r#"<acls>
<acl_role id="part"><acl_permission id="part-1" kind="write" xpath="//primitive[@id='plain']"/>
<acl_permission id="part-2" kind="read" xpath="//node[@id='1']"/>
<acl_permission id="part-3" kind="read" xpath="//crm_config"/>
</acl_role>
<acl_target id="ann"><role id="part"/></acl_target>
<acl_group id="staff-of-lab"><role id="part"/></acl_group>
</acls>"#;

/// Queries, and changes that try to guess hidden values.
const ASKED: &[&str] = &[
    "cibadmin --query",
    "cibadmin --query --xpath \"//*[contains(@value,'cret')]\"",
    "cibadmin --query --xpath \"//primitive[@id='plain']/../primitive\"",
    "cibadmin --query --xpath \"//node/@uname\"",
    "cibadmin --query --xpath \"//nvpair\" --node-path",
    "cibadmin --query --scope status",
    "cibadmin --query --scope acls",
    "cibadmin --delete-all --force --xpath \"//primitive[starts-with(@id,'mur')]\"",
    "crm_mon -1 -A -n -f -o -t -m -r",
    "crm_mon -1 --output-as xml -A -m",
    "crm_resource --list",
    "crm_resource --list-ops",
    "crm_resource --list-raw",
    "crm_attribute --query --type nodes --node node1 --name size",
    "crm_attribute --query --type status --node node1 --name size",
    "attrd_updater --query --all --name size",
    "crm_node --list",
    "crm_node --partition",
    "crm_simulate --live-check --simulate --show-scores",
    "crm_verify --live-check -V",
    "crm_ticket --info",
    "crmadmin --nodes",
    "crmadmin --dc_lookup",
    "stonith_admin --history '*'",
    "stonith_admin --list-registered",
    "stonith_admin --list node1",
    "corosync-cmapctl",
    "corosync-quorumtool -l",
    "corosync-cfgtool -s",
    "systole status",
    "systole --json status",
    "systole explain plain",
    "systole --json explain plain",
    "systole resource list",
    "systole constraint list",
    "systole stonith list",
    "systole stonith history",
    "systole node transient node1",
    "systole cluster status",
    "systole cib show",
    "timeout 2 systole cluster watch",
    "timeout 2 systole status --watch",
];

struct Test {
    cluster: Cluster,
}

impl Test {
    /// Adds the users, and rules that apply once `enable-acl` is true.
    fn with_rules(cluster: Cluster, rules: &str) -> Test {
        cluster.add_users("node1").unwrap();
        let rules = rules.replace('\'', "'\\''");
        let script = format!(
            "cibadmin --replace --scope acls --xml-text '{rules}' || \
             cibadmin --create --scope configuration --xml-text '{rules}'"
        );
        cluster.sh("node1", &script).unwrap();
        Test { cluster }
    }

    /// The output of a user's command on the first node, and whether it succeeds.
    fn run(&self, user: &str, command: &str) -> (bool, String) {
        let id = if user == "ann" { "5001" } else { "5002" };
        let script = format!(
            "PATH=/run/tools:/usr/sbin:/usr/bin:/sbin:/bin; cd /; exec setpriv --reuid {id} \
             --regid {id} --clear-groups sh -c '{}'",
            command.replace('\'', "'\\''")
        );
        let time_limit = Duration::from_secs(60);
        let output = self.cluster.exec("node1", &["sh", "-c", &script], time_limit).unwrap();
        (output.success(), format!("{}{}", output.stdout, output.stderr))
    }

    /// Runs a command as root, with these environment variables.
    fn run_with(&self, environment: &str, command: &str) -> (bool, String) {
        let script = format!("export {environment}; {command}");
        let time_limit = Duration::from_secs(60);
        let output = self.cluster.exec("node1", &["sh", "-c", &script], time_limit).unwrap();
        (output.success(), format!("{}{}", output.stdout, output.stderr))
    }

    #[track_caller]
    fn tells_nothing(&self, user: &str, command: &str) -> String {
        let (_, said) = self.run(user, command);
        for word in DENIED {
            assert!(!said.contains(word), "{user} learns of {word} by '{command}':\n{said}");
        }
        said
    }
}

#[test]
#[ignore = "needs root and packages"]
fn denied_elements_appear_in_no_output() {
    let cluster = Cluster::start("acl", 2);
    cluster.make_fence_devices();
    for command in [
        "systole resource create plain ocf:systole:dummy",
        "systole resource create murky ocf:systole:dummy fake=s3cret",
        "attrd_updater --name hush --update s3cret --node node1",
        "systole constraint location murky prefers node2 || true",
        "cibadmin --query --scope resources >/run/resources.xml",
    ] {
        cluster.sh("node1", command).unwrap();
    }
    cluster.settle();
    cluster.sh("node1", "stonith_admin --reboot node2 --timeout 60").unwrap();
    cluster.wait_formed();
    cluster.settle();
    let test = Test::with_rules(cluster, RULES);

    // Outside the group: no access, with or without rules.
    for acl in ["false", "true"] {
        test.cluster.must("node1", &format!("property set enable-acl={acl}"));
        for command in
            ["cibadmin --query", "systole status", "crm_mon -1", "attrd_updater -Q -n hush"]
        {
            let (success, said) = test.run("eve", command);
            assert!(!success && !said.is_empty(), "eve by '{command}': {said}");
            assert!(!said.contains("plain") && !said.contains("s3cret"), "{command}: {said}");
        }
        // In the group: the same rights as root, unless there are rules.
        let (success, said) = test.run("ann", "attrd_updater --name free --update 1");
        assert_eq!(success, acl == "false", "{said}");
        assert!(test.run("eve", "systole status").1.contains("group haclient"));
        let erase = test.run("eve", "cibadmin --erase --force");
        assert!(!erase.0, "{}", erase.1);
    }

    // In the group: as the rules allow.
    let (success, cib) = test.run("ann", "cibadmin --query");
    assert!(success && cib.contains("plain") && cib.contains("node1"), "{cib}");
    for command in ASKED {
        test.tells_nothing("ann", command);
    }
    let (_, refused) = test.run("ann", "crm_resource --query-xml --resource murky");
    assert!(!refused.contains("s3cret") && !refused.contains("ocf"), "{refused}");
    let (_, refused) = test.run("ann", "systole explain murky");
    assert!(!refused.contains("s3cret") && !refused.contains("node2"), "{refused}");
    let (_, hush) = test.run("ann", "attrd_updater --query --name hush --all");
    assert!(!hush.contains("s3cret"), "{hush}");

    // Right and wrong guesses have the same result.
    let guess = |value: &str| {
        let xpath = format!("//primitive[@id='plain'][//nvpair[@value='{value}']]");
        let delete = test.run("ann", &format!("cibadmin --delete --xpath \"{xpath}\""));
        let modify = "<instance_attributes id=\"murky-instance_attributes\"/>";
        let xml = format!("<primitive id=\"murky\">{modify}</primitive>");
        let same =
            test.run("ann", &format!("cibadmin --modify --scope resources --xml-text '{xml}'"));
        let search = format!("<nvpair name=\"fake\" value=\"{value}\"/>");
        let found =
            test.run("ann", &format!("cibadmin --delete --scope resources --xml-text '{search}'"));
        (delete, same, found)
    };
    assert_eq!(guess("s3cret"), guess("s4cret"));
    let resources = test.cluster.sh("node1", "cibadmin --query --scope resources").unwrap();
    assert!(resources.contains("\"plain\"") && resources.contains("s3cret"), "{resources}");

    // With rules, everything beyond reading needs root.
    for command in [
        "attrd_updater --name x --update 1",
        "stonith_admin --reboot node1",
        "stonith_admin --confirm node1",
        "cibadmin --modify --scope crm_config --xml-text '<cluster_property_set \
         id=\"cib-bootstrap-options\"><nvpair id=\"z\" name=\"enable-acl\" value=\"false\"/>\
         </cluster_property_set>'",
    ] {
        let (success, said) = test.run("ann", command);
        assert!(!success, "ann may '{command}': {said}");
    }
    // Allowed changes are made.
    let change = "cibadmin --modify --scope resources --xml-text '<primitive id=\"plain\">\
        <meta_attributes id=\"plain-meta\"><nvpair id=\"plain-meta-1\" name=\"priority\" value=\"3\"/>\
        </meta_attributes></primitive>'";
    let (success, said) = test.run("ann", change);
    assert!(success, "{said}");
}

#[test]
#[ignore = "needs root and packages"]
fn impersonation_uses_the_users_permissions() {
    let cluster = Cluster::start("behalf", 1);
    for command in [
        "systole resource create plain ocf:systole:dummy",
        "systole resource create murky ocf:systole:dummy fake=s3cret",
        "attrd_updater --name hush --update s3cret --node node1",
    ] {
        cluster.sh("node1", command).unwrap();
    }
    cluster.settle();
    let test = Test::with_rules(cluster, RULES);
    test.cluster.must("node1", "property set enable-acl=true");
    let all = ["cibadmin --query", "crm_mon -1 -r", "crm_resource --list", "systole status"];
    // `eve` has permissions only through a group, which is looked up or passed explicitly.
    let users = ["CIB_user=ann", "CIB_user=eve", "CIB_user=x CIB_user_groups='a staff-of-lab'"];
    for command in all {
        assert!(test.run_with("A=b", command).1.contains("murky"), "root sees all by '{command}'");
        for user in users {
            let (_, said) = test.run_with(user, command);
            assert!(said.contains("plain") && !said.contains("murky"), "{user} {command}: {said}");
        }
    }
    let (_, said) = test.run_with("CIB_user_groups=root", "cibadmin --user ann --query");
    assert!(said.contains("plain") && !said.contains("murky"), "{said}");
    let (success, said) = test.run_with("CIB_user=nobody", "cibadmin --query");
    assert!(!success && said.contains("Permission denied"), "{said}");
    for command in [
        "crm_attribute --name cluster-name --update x",
        "crm_attribute --node node1 --lifetime reboot --name x --update 1",
        "attrd_updater --name x --update 1",
        "crm_resource --refresh --resource murky",
        "crm_standby --node node1 --update on",
    ] {
        let (success, said) = test.run_with("CIB_user=ann", command);
        assert!(!success, "ann may '{command}': {said}");
        let (success, said) = test.run_with("CIB_user=hacluster", command);
        assert!(success, "hacluster may not '{command}': {said}");
    }
    // Corosync's tools ignore the variable, and pcsd runs them with it set.
    assert!(test.run_with("CIB_user=ann", "corosync-cmapctl totem.cluster_name").0);

    let (success, said) = test.run_with("CIB_server=elsewhere", "cibadmin --query");
    assert!(success && said.contains("CIB_server has no effect without CIB_port"), "{said}");

    // The variable has no effect for other users, who get one warning.
    let (success, said) = test.run("ann", "CIB_user=root cibadmin --query");
    assert!(
        success && !said.contains("murky") && said.contains("CIB_user has no effect"),
        "{said}"
    );
    assert!(!test.run("ann", "cibadmin --user root --query").0);
    let (_, said) = test.run("ann", "CIB_user=root crm_mon -1");
    assert_eq!(said.matches("CIB_user has no effect").count(), 1, "{said}");
}

#[test]
#[ignore = "needs root and packages"]
fn members_of_the_group_operate_the_cluster_as_far_as_rules_allow() {
    let cluster = Cluster::start("group", 2);
    cluster.make_fence_devices();
    cluster.must("node1", "resource create plain ocf:systole:dummy");
    cluster.settle();
    let rules = "<acls><acl_role id=\"attributes\"><acl_permission id=\"read\" kind=\"read\" \
                 xpath=\"/cib\"/><acl_permission id=\"write\" kind=\"write\" \
                 xpath=\"//transient_attributes\"/></acl_role><acl_target id=\"ann\"><role \
                 id=\"attributes\"/></acl_target></acls>";
    let test = Test::with_rules(cluster, rules);
    let attribute = "attrd_updater --name x --update 1";
    let others = [
        "crm_resource --refresh --resource plain",
        "crm_standby --node node2 --lifetime reboot --update off",
        "stonith_admin --reboot node2 --timeout 60",
    ];
    for command in others.iter().chain([&attribute]) {
        let (success, said) = test.run("ann", command);
        assert!(success, "ann may not '{command}': {said}");
    }
    test.cluster.wait_formed();
    // Only root may control the ring.
    assert!(!test.run("ann", "corosync-cfgtool -R").0);

    test.cluster.must("node1", "property set enable-acl=true");
    let (success, said) = test.run("ann", attribute);
    assert!(success, "{said}");
    for command in [others[0], others[2]] {
        let (success, said) = test.run("ann", command);
        assert!(!success && said.contains("requires an ACL"), "ann may '{command}': {said}");
    }
}

/// Read access to everything, and write access to resources.
const OPERATOR: &str = r#"<acls><acl_role id="operator">
<acl_permission id="operator-1" kind="read" xpath="/cib"/>
<acl_permission id="operator-2" kind="write" xpath="//primitive"/></acl_role>
<acl_target id="ann"><role id="operator"/></acl_target></acls>"#;

#[test]
#[ignore = "needs root and packages"]
fn the_status_shows_a_users_own_procedure() {
    let test = Test::with_rules(Cluster::start("own-procedure", 2), OPERATOR);
    let cluster = &test.cluster;
    cluster.must("node1", "property set stonith-enabled=false");
    cluster.must(
        "node1",
        "resource create slow ocf:heartbeat:Delay startdelay=0 stopdelay=15 mondelay=0 --wait=60",
    );
    cluster.must("node1", "property set enable-acl=true");

    let script = "systole resource restart slow >/dev/null 2>&1 & \
        until systole procedure list | grep -q running; do sleep 0.1; done; kill $!; systole status";
    let (_, said) = test.run("ann", script);
    assert_eq!(said.matches("Restart of slow").count(), 1, "{said}");
}

/// Write access to one resource and to the histories, without the nodes' states and another resource.
const TENANT: &str = r#"<acls><acl_role id="tenant">
<acl_permission id="tenant-1" kind="read" xpath="//nodes | //crm_config | //constraints"/>
<acl_permission id="tenant-2" kind="write" xpath="//primitive[@id='plain']"/>
<acl_permission id="tenant-3" kind="write" xpath="//lrm"/></acl_role>
<acl_target id="ann"><role id="tenant"/></acl_target></acls>"#;

#[test]
#[ignore = "needs root and packages"]
fn a_user_with_a_partial_view_operates_a_resource() {
    let test = Test::with_rules(Cluster::start("tenant", 2), TENANT);
    let cluster = &test.cluster;
    for command in [
        "property set stonith-enabled=false",
        "resource create murky ocf:systole:dummy",
        "resource create plain ocf:systole:dummy",
        "constraint order murky then plain",
        "property set enable-acl=true",
    ] {
        cluster.must("node1", command);
    }
    cluster.settle();

    let (_, status) = test.run("ann", "systole status");
    assert!(status.contains("ACLs hide its state") && !status.contains("lost"), "{status}");
    let (_, preview) = test.run("ann", "systole resource disable plain --dry-run");
    assert!(preview.contains("Dry run: nothing was changed"), "{preview}");

    for command in ["resource meta plain priority=1", "resource restart plain", "resource refresh"]
    {
        let (success, said) = test.run("ann", &format!("systole {command}"));
        assert!(success && !said.contains("does not exist"), "{command}: {said}");
    }
}

/// Read access to everything.
const READER: &str = r#"<acls><acl_role id="reader">
<acl_permission id="reader-1" kind="read" xpath="/cib"/></acl_role>
<acl_target id="ann"><role id="reader"/></acl_target></acls>"#;

/// The load that `ann` generates in thirty parallel loops: nested searches, in queries and in changes.
const FLOOD: &str = r#"PATH=/run/tools:$PATH
export xpath='//*[count(//*[count(//*[count(//*[count(//*) > 1]) > 1]) > 1]) > 1]'
for n in $(seq 30); do
    setpriv --reuid 5001 --regid 5001 --clear-groups sh -c 'cd /
        while [ ! -e /run/enough ]; do
            cibadmin --query --xpath "$xpath"
            cibadmin --delete --xpath "$xpath"
        done' </dev/null >>/run/said 2>&1 &
done"#;

#[test]
#[ignore = "needs root and packages"]
fn expensive_searches_are_refused_and_do_not_delay_other_users() {
    let test = Test::with_rules(Cluster::start("costly", 2), READER);
    let cluster = &test.cluster;
    cluster.must("node1", "property set enable-acl=true");
    cluster.sh("node1", FLOOD).unwrap();
    let refused = |why: &str| {
        let count = format!("grep -c '{why}' /run/said || true");
        cluster.sh("node1", &count).unwrap().trim().parse::<u32>().unwrap()
    };
    let (long, many) = ("Timer expired", "Resource temporarily unavailable");
    cluster.wait("both refusals", || refused(long) > 0 && refused(many) > 0);
    for n in 0..5 {
        let before = refused(long);
        cluster.must("node1", &format!("property set cluster-name=name-{n}"));
        let seen = cluster.sh("node2", "crm_attribute --query --name cluster-name").unwrap();
        assert!(seen.contains(&format!("name-{n}")), "{seen}");
        cluster.wait("ann repeats her requests", || refused(long) > before);
    }
    cluster.sh("node1", "touch /run/enough").unwrap();
}
