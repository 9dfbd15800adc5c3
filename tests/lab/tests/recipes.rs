//! Runs the commands in the manual's recipes and other pages. The PostgreSQL and container recipes are run by
//! `postgresql` and `container`; MariaDB, NFS, iSCSI and LVM by `volumes`; some commands for emergencies, a witness
//! and the journal by `running`, `witness` and `journal`; and the general pages by `pages`.

use std::fs;
use std::path::Path;
use std::time::Instant;

use tests_lab::{BMC_USER, Bmc, CLIENT, Cluster, Lab, UNPACKED, commands, section};

const CONF: &str = "/etc/corosync/corosync.conf";

/// Waits until this command succeeds on a node, and returns the node.
#[track_caller]
fn wait_home<'a>(cluster: &'a Cluster, what: &str, command: &str) -> &'a str {
    let mut home = None;
    cluster.wait(what, || {
        home = cluster.nodes().iter().find(|node| cluster.sh(node, command).is_ok());
        home.is_some()
    });
    home.unwrap()
}

/// A setup of two nodes with a token, on hosts with systemd that are not in a cluster yet.
fn begin(lab: Lab) -> Cluster {
    let page = include_str!("../../../manual/src/setup.md");
    for file in [CONF, "/etc/systemd/system/multi-user.target.wants/systole.service"] {
        for node in lab.nodes() {
            fs::remove_file(lab.disk(node, Path::new(file)).unwrap()).unwrap();
        }
    }
    let cluster = Cluster::of(lab);
    cluster.power_on_nodes().unwrap();
    let booted = |node: &String| cluster.sh(node, "systemctl is-active default.target").is_ok();
    cluster.wait("the hosts are up", || cluster.nodes().iter().all(booted));

    // Without a terminal, setup does not prompt for fence devices.
    let setup = commands(page, 0).replace(" node3=10.77.0.3", "");
    let setup = format!("({setup}) </dev/null >/run/setup 2>&1; touch /run/ended");
    cluster.spawn("node1", &["sh", "-c", &setup]).unwrap();
    let mut token = String::new();
    cluster.wait("node1 prints a token", || {
        let said = cluster.sh("node1", "cat /run/setup || true").unwrap();
        token = said.lines().find(|line| line.contains('@')).unwrap_or_default().trim().to_owned();
        !token.is_empty()
    });
    let joined = cluster.follow("node2", &format!("echo {token} | {}", commands(page, 1)));
    assert!(joined.contains("configured as node2 of cluster first"), "{joined}");
    cluster.wait("node1 is ready", || cluster.sh("node1", "test -e /run/ended").is_ok());
    let said = cluster.sh("node1", "cat /run/setup").unwrap();
    assert!(said.contains("node2 is online"), "{said}");
    assert!(cluster.must("node1", "resource defaults").contains("resource-stickiness=1"));

    let device =
        commands(page, 2).replace("username=fence", &format!("username={BMC_USER} cipher=3"));
    for node in cluster.nodes() {
        let address = cluster.bmc_address(node).unwrap().to_string();
        cluster.follow("node1", &device.replace("node1", node).replace("10.0.1.1", &address));
    }
    let warning = cluster.must("node1", "stonith readiness");
    assert!(warning.contains("a loss of power is not recovered for node1, node2"), "{warning}");
    let refusal = cluster.must_fail("node1", "stonith watchdog enable");
    assert!(refusal.contains("add a third node, or a witness"), "{refusal}");
    cluster
}

/// Runs the commands of other pages on the resource `database`, except those that require a prior failure.
fn look_around(cluster: &Cluster) {
    let follow = |page: &str, numbers: &[usize]| {
        for number in numbers {
            let block = commands(page, *number).replace("web", "database");
            // These pass with warnings for nodes that only have a BMC.
            let accepted =
                |line: &str| match line.contains("stonith audit") || line == "systole check" {
                    true => format!("{line} || test $? = 190\n"),
                    false => format!("{line}\n"),
                };
            let block: String = block.lines().map(accepted).collect();
            cluster.follow("node1", &format!("cd /run\n{block}"));
        }
    };
    let trouble = include_str!("../../../manual/src/troubleshooting.md");
    follow(section(include_str!("../../../manual/src/two-nodes.md"), "Without a witness"), &[0]);
    follow(trouble, &[0, 2, 3, 5, 7, 8]);
    cluster.sh("node1", &format!("cp {CONF} /run")).unwrap();
    // The other blocks need Pacemaker.
    follow(include_str!("../../../manual/src/moving.md"), &[2, 4]);

    let mut past = None;
    cluster.wait("there is a plan in the history", || {
        let list = cluster.json("node1", "history list --resource database --transitions").unwrap();
        past = list.as_array().unwrap().iter().find(|entry| entry["input"].is_string()).cloned();
        past.is_some()
    });
    let past = past.unwrap();
    let (id, dc) = (past["id"].as_str().unwrap(), past["dc"].as_str().unwrap());
    let replay = commands(trouble, 4).replace("web", "database").replace("ID", id);
    assert!(cluster.follow(dc, &replay).contains("The plan is identical"));
}

#[test]
#[ignore = "needs root and packages"]
fn a_web_server_moves_with_its_address_and_its_edits() {
    let (address, server) = (
        include_str!("../../../manual/src/virtual-ip.md"),
        include_str!("../../../manual/src/web-server.md"),
    );
    let unit = fs::read_to_string("/lib/systemd/system/nginx.service").unwrap();
    let lab =
        Lab::cluster("web-server", 2).bmc(Bmc::IpmiSim).systemd().unit("nginx.service", &unit);
    let lab = lab.persistent("/var/log/nginx").persistent("/etc/nginx/conf.d");
    let cluster = begin(lab.build().unwrap());

    // An address that prefers a node, and then follows a service.
    cluster.follow("node1", &commands(address, 0));
    cluster.follow("node1", &commands(address, 1));
    let has_address = "ip -brief address | grep 10.77.0.106/";
    cluster.wait("it is where it prefers to be", || cluster.sh("node1", has_address).is_ok());
    cluster.must("node1", "resource create database ocf:systole:dummy");
    cluster.must("node1", "constraint location database prefers node2");
    cluster.follow("node1", &commands(address, 2));
    cluster.wait("it follows the database", || cluster.sh("node2", has_address).is_ok());
    look_around(&cluster);
    cluster.must("node1", "resource delete vip database --wait=60");

    let all = include_str!("../../../manual/src/recipes.md");
    cluster.follow("node1", &commands(all, 1));
    let tutorial = include_str!("../../../manual/src/tutorial.md");
    cluster.follow("node1", &commands(section(tutorial, "3. A web service"), 1));
    let has_address = "ip -brief address | grep 10.77.0.105/";
    let answers = || cluster.sh(CLIENT, "curl --silent --fail --max-time 1 http://10.77.0.105/");
    cluster.wait("it answers", || answers().is_ok());
    let home = wait_home(&cluster, "a node has the address", has_address);
    cluster.must(home, &format!("node standby {home} --wait=60"));
    answers().unwrap();
    cluster.sh(home, has_address).unwrap_err();
    cluster.must(home, &format!("node unstandby {home} --wait=60"));
    cluster.follow("node1", &commands(all, 2));

    // The rest of /etc/nginx is the machine's.
    cluster.follow("node1", &commands(server, 0).replace("/etc/nginx", "/etc/nginx/conf.d"));
    let home = wait_home(&cluster, "a node has the address", has_address);
    let edit = "echo 'server { listen 81; return 200; }' >/etc/nginx/conf.d/shop.conf";
    cluster.sh(home, edit).unwrap();
    assert!(cluster.follow(home, &commands(server, 1)).contains("clients are served"));
    cluster.must(home, &format!("node standby {home} --wait=60"));
    cluster.sh(CLIENT, "curl --silent --fail --max-time 1 http://10.77.0.105:81/").unwrap();
}

/// The Redfish BMC forwards commands to the lab's BMCs. The power strips do not respond and are never needed.
#[test]
#[ignore = "needs root and packages"]
fn a_node_is_fenced_with_redfish_before_its_power_strips_are_tried() {
    let page = include_str!("../../../manual/src/fencing.md");
    let lab = Cluster::lab("devices", 2).bmc(Bmc::Embedded);
    let cluster = Cluster::start_lab(lab.build().unwrap());
    cluster.start_redfish(443).unwrap();
    let redfish = cluster.address(CLIENT).unwrap().to_string();
    let ask = format!("curl --silent --insecure --max-time 5 https://{redfish}/redfish/v1");
    cluster.wait("the BMC answers", || cluster.sh(CLIENT, &ask).is_ok());

    let for_node2 = commands(page, 0).replace("node1", "node2");
    cluster.follow("node1", &for_node2.replace("10.0.1.1", &redfish));
    let ipmi = cluster.bmc_address("node1").unwrap().to_string();
    let login = format!("username={BMC_USER}");
    let device = commands(page, 1).replace("10.0.1.1", &ipmi).replace("username=fence", &login);
    cluster.follow("node1", &device);
    for strip in ["pdu-left", "pdu-right"] {
        // The agent is not installed here.
        let create = format!("systole --force stonith create {strip}");
        let device = commands(page, 2).replace("systole stonith create pdu", &create);
        cluster.follow("node1", &device);
    }
    let levels = commands(section(page, "Two ways to fence a node"), 0);
    cluster.follow("node1", &levels.replace("node1", "node2"));
    cluster.settle();

    let since = Instant::now();
    cluster.follow("node1", &commands(section(page, "Fence a node by hand"), 0));
    assert!(cluster.switched_off("node2", since).is_some());
}

#[test]
#[ignore = "needs root and packages"]
fn a_database_runs_only_at_the_site_with_the_ticket() {
    let page = include_str!("../../../manual/src/two-sites.md");
    let cluster = Cluster::start("site", 1);
    cluster.must("node1", "property set stonith-enabled=false");
    cluster.must("node1", "resource create database ocf:systole:dummy --wait=60");
    let runs = || cluster.must("node1", "status").contains("Started on node1");
    assert!(runs());
    cluster.follow("node1", &commands(page, 1));
    cluster.wait("it stops without the ticket", || !runs());
    assert!(cluster.must("node1", "explain database").contains("ticket primary-site"));
    cluster.follow("node1", &commands(page, 0));
    cluster.wait("it starts with the ticket", runs);
    cluster.follow("node1", &commands(page, 2));
    cluster.wait("it stops when the ticket is given back", || !runs());
}

/// A virtual machine without an operating system.
const MACHINE: &str = r#"<domain type="qemu">
  <name>web</name>
  <memory unit="MiB">32</memory>
  <os><type arch="x86_64" machine="pc">hvm</type></os>
  <devices><emulator>/usr/bin/qemu-system-x86_64</emulator></devices>
</domain>"#;

/// libvirt without its log daemon, and without the features that lab hosts lack.
const HYPERVISOR: &str = r#"stdio_handler = "file"
user = "root"
group = "root"
security_driver = "none"
cgroup_controllers = []
namespaces = []
remember_owner = 0
max_core = 0
"#;

/// Hypervisors with mutual root login.
fn hypervisors(directory: &Path) -> Cluster {
    // A copy of one of this machine's files, with additional content.
    let own = |there: &str, more: &str| {
        let here = directory.join(there.replace('/', "-"));
        fs::write(&here, fs::read_to_string(there).unwrap() + more).unwrap();
        here
    };
    let shared = directory.display();
    // libvirt does not start without this user, regardless of its configuration.
    let users = "sshd:x:5009:65534::/run/sshd:/usr/sbin/nologin\n\
                 libvirt-qemu:x:5010:5010::/:/usr/sbin/nologin\n";
    let users = own("/etc/passwd", users);
    let groups = own("/etc/group", "libvirt-qemu:x:5010:\n");
    let ssh = format!(
        "\nHost *\nIdentityFile {shared}/id\nStrictHostKeyChecking no\nUserKnownHostsFile /dev/null\n"
    );
    let ssh = own("/etc/ssh/ssh_config", &ssh);
    let boot = format!(
        "mkdir /run/sshd; ssh-keygen -q -N '' -f /run/key
        echo \"host_uuid = '$(cat /proc/sys/kernel/random/uuid)'\" >/etc/libvirt/libvirtd.conf
        libvirtd --daemon
        {UNPACKED}/openssh-server/usr/sbin/sshd -f /dev/null -h /run/key -o StrictModes=no \
        -o AuthorizedKeysFile={shared}/id.pub; exec systole daemon"
    );
    let mut lab = Cluster::lab("libvirt", 2).command(["sh", "-c", &boot]);
    for directory in ["/etc/libvirt", "/var/lib/libvirt", "/var/log/libvirt", "/var/cache/libvirt"]
    {
        lab = lab.persistent(directory);
    }
    let lab = lab.content("/etc/libvirt/qemu.conf", HYPERVISOR);
    Cluster::start_lab(
        lab.file("/etc/passwd", users)
            .file("/etc/group", groups)
            .file("/etc/ssh/ssh_config", ssh)
            .build()
            .unwrap(),
    )
}

/// The VM ignores shutdown requests, so the stop powers it off after its timeout.
#[test]
#[ignore = "needs root and packages"]
fn a_virtual_machine_migrates_and_is_recovered() {
    let page = include_str!("../../../manual/src/virtual-machines.md");
    let directory = tempfile::tempdir().unwrap();
    let shared = directory.path().display();
    let cluster = hypervisors(directory.path());
    fs::write(directory.path().join("web.xml"), MACHINE).unwrap();
    let begin = format!(
        "ssh-keygen -q -N '' -f {shared}/id; virsh define {shared}/web.xml; virsh start web"
    );
    cluster.follow("node1", &begin);
    cluster.follow("node1", &commands(page, 0));
    cluster.follow("node1", &format!("virsh destroy web; cp -r /etc/libvirt/cluster {shared}"));
    cluster.follow("node2", &format!("cp -r {shared}/cluster /etc/libvirt"));
    cluster.make_fence_devices();

    let create = commands(page, 1).replace("op stop timeout=300s", "op stop timeout=15s");
    cluster.follow("node1", &create);
    let runs = "virsh list --state-running --name | grep -x web";
    let home = wait_home(&cluster, "a node runs the machine", runs);
    cluster.settle();
    let other = cluster.another(&[home]);
    let migrate = commands(page, 2).replace("node2", other);
    let (first, then) = migrate.split_once('\n').unwrap();
    cluster.follow(home, first);
    cluster.sh(other, runs).unwrap();
    cluster.sh(home, runs).unwrap_err();
    let history = cluster.sh(home, "crm_mon -1 --operations").unwrap();
    assert!(history.contains("migrate_from"), "{history}");

    cluster.follow(home, then);
    cluster.power_off(other).unwrap();
    cluster.wait("it runs again", || cluster.sh(home, runs).is_ok());
}
