//! The packages on hosts with systemd: installed in place of Corosync, used by `crm` and `pcs`, upgraded
//! while an address is running, removed and purged. Also a cluster that `pcs` creates on them.

mod first_hour;
mod glibc;
mod old_names;
mod rpm;
mod selinux;
mod source;
mod stubs;

use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::OnceLock;
use std::time::Duration;

use tests_lab::{BMC_PASSWORD, BMC_USER, Cluster, Lab, UNPACKED, commands, systole};

const VIP: Ipv4Addr = Ipv4Addr::new(10, 77, 0, 100);
/// Checks the files that belong to the cluster, not to the package.
const KEPT: &str = "test -s /etc/corosync/corosync.conf && test -s /var/lib/pacemaker/cib/cib.xml";

/// Runs `cargo xtask package` with these arguments for the program under test.
pub(crate) fn pack(words: &[&str], version: &str, to: &Path) {
    let program = systole();
    let profile = program.parent().unwrap();
    let mut xtask = Command::new(profile.join("tests-xtask"));
    xtask.arg("package").args(words).args(["--version", version, "--profile"]);
    xtask.arg(profile.file_name().unwrap()).arg("--to").arg(to);
    // At the default level, each test would spend minutes on compressing the debug symbols.
    xtask.env("DPKG_DEB_COMPRESSOR_LEVEL", "0");
    let done = xtask.env("CARGO_TARGET_DIR", profile.parent().unwrap()).output();
    let done = done.expect("tests-xtask has been built with the program");
    assert!(done.status.success(), "{}", String::from_utf8_lossy(&done.stderr));
}

pub(crate) fn debs() -> &'static Path {
    static MADE: OnceLock<PathBuf> = OnceLock::new();
    MADE.get_or_init(|| packages_of("deb"))
}

fn rpms() -> &'static Path {
    static MADE: OnceLock<PathBuf> = OnceLock::new();
    MADE.get_or_init(|| packages_of("rpm"))
}

/// The directory with the packages of versions 1.0 and 1.1. Packaging is slow, so the processes of one
/// nextest run share them.
fn packages_of(format: &str) -> PathBuf {
    let to = Path::new(env!("CARGO_TARGET_TMPDIR")).join(format!("{format}-packages"));
    let lock = std::fs::File::create(to.with_extension("lock")).unwrap();
    lock.lock().unwrap();
    let (run, made_by) = (std::env::var("NEXTEST_RUN_ID").ok(), to.with_extension("run"));
    if run.is_some() && std::fs::read_to_string(&made_by).ok() == run {
        return to;
    }
    let _ = std::fs::remove_dir_all(&to);
    std::thread::scope(|scope| {
        for version in ["1.0", "1.1"] {
            let to = &to;
            scope.spawn(move || pack(&[format], version, to));
        }
    });
    std::fs::write(made_by, run.unwrap_or_default()).unwrap();
    to
}

/// Runs a script on this machine, with these arguments. Each of its commands must succeed.
pub(crate) fn shell(directory: &Path, script: &str, arguments: &[&Path]) -> String {
    let mut sh = Command::new("sh");
    let done =
        sh.args(["-ec", script, "sh"]).args(arguments).current_dir(directory).output().unwrap();
    let stdout = String::from_utf8_lossy(&done.stdout).into_owned();
    assert!(done.status.success(), "{script}\n{stdout}{}", String::from_utf8_lossy(&done.stderr));
    stdout
}

/// Powers the hosts on and waits until systemd has booted.
pub(crate) fn boot(lab: Lab) -> Cluster {
    let cluster = Cluster::of(lab);
    cluster.power_on_nodes().unwrap();
    let booted = |node: &String| cluster.sh(node, "systemctl is-active default.target").is_ok();
    cluster.wait("the hosts are up", || cluster.nodes().iter().all(booted));
    cluster
}

/// The dpkg states of these packages.
fn states(cluster: &Cluster, node: &str, packages: &str) -> Vec<String> {
    let ask = format!("dpkg-query -W -f '${{db:Status-Status}}\\n' {packages}");
    cluster.sh(node, &ask).unwrap().lines().map(str::to_owned).collect()
}

fn daemon(cluster: &Cluster, node: &str) -> String {
    cluster.sh(node, "systemctl show --property MainPID --value systole").unwrap()
}

/// Installs the package in place of Corosync's. This keeps dependent packages and starts no service.
fn install(cluster: &Cluster, node: &str) {
    let packages = format!("{}/systole_1.0-1_*.deb", debs().display());
    cluster.sh(node, &format!("dpkg -i {packages}")).unwrap();
    assert_eq!(states(cluster, node, "corosync systole"), ["config-files", "installed"]);
    let others = states(cluster, node, "corosync-qdevice resource-agents");
    assert_eq!(others, ["installed", "installed"]);
    let state = cluster.sh(node, "systemctl is-active systole corosync; true").unwrap();
    assert_eq!(state, "inactive\ninactive\n");
}

#[test]
#[ignore = "needs root and packages"]
fn autoremove_keeps_agents_that_nothing_recommends() {
    let directory = tempfile::tempdir().unwrap();
    let list = |file: &str, fields: &str| {
        let entries = ["fence-agents-apc", "resource-agents", "unrelated"]
            .map(|name| format!("Package: {name}\n{fields}\n\n"));
        std::fs::write(directory.path().join(file), entries.concat()).unwrap();
    };
    list("status", "Status: install ok installed\nArchitecture: all\nVersion: 1");
    list("extended_states", "Auto-Installed: 1");

    let state = directory.path().display();
    let settings = concat!(env!("CARGO_MANIFEST_DIR"), "/../../cli/systole/package/apt.conf");
    let done = std::process::Command::new("apt-get")
        .args(["--simulate", "autoremove", "--config-file", settings])
        .args([format!("-oDir={state}"), format!("-oDir::State={state}")])
        .arg(format!("-oDir::State::status={state}/status"))
        .output()
        .unwrap();

    let said = String::from_utf8_lossy(&done.stdout);
    let removed: Vec<&str> = said.lines().filter(|line| line.starts_with("Remv")).collect();
    assert_eq!(removed, ["Remv unrelated [1]"], "{done:?}");
}

/// Lets node1 log in to these hosts.
fn allow_ssh(cluster: &Cluster, shared: &Path, hosts: &[&str]) {
    let shared = shared.display();
    cluster.sh("node1", &format!("ssh-keygen -q -N '' -f {shared}/id")).unwrap();
    let serve = format!(
        "ssh-keygen -q -N '' -f /run/key && mkdir -p /run/sshd && \
         (id sshd || useradd --system --home-dir /run/sshd --shell /usr/sbin/nologin sshd) && \
         $(command -v sshd || echo {UNPACKED}/openssh-server/usr/sbin/sshd) -f /dev/null -h /run/key -o StrictModes=no \
         -o AuthorizedKeysFile={shared}/id.pub"
    );
    for host in hosts {
        cluster.sh(host, &serve).unwrap();
    }

    let trust = format!(
        "printf 'IdentityFile {shared}/id\nStrictHostKeyChecking no\nUserKnownHostsFile /dev/null\n' \
         >/etc/ssh/ssh_config.d/lab.conf"
    );
    cluster.sh("node1", &trust).unwrap();
}

/// The web server starts in the sandbox of its unit. From there it reaches the daemon, and can run agents.
fn web_server(cluster: &Cluster) {
    let run = |script: &str| cluster.sh("node1", script).unwrap();
    run(&format!("dpkg -i {}/systole-web_1.0-1_*.deb", debs().display()));
    run("test -e /usr/share/man/man8/systole-web.8.gz");
    run("dpkg --listfiles systole | grep -x /usr/share/doc/systole/manual/tutorial.md");
    run("systemctl start systole-web || { systemctl status systole-web >&2; exit 1; }");
    let ask = "curl --silent --show-error --fail --insecure";
    let health = run(&format!("{ask} https://10.77.0.1:7630/health"));
    assert!(health.contains("\"quorate\":true"), "{health}");
    let agent = run(&format!(
        "token=$(systole web token create hacluster) && {ask} --header \"Authorization: Bearer $token\" \
         https://10.77.0.1:7630/api/v1/agents/ocf:systole:vip"
    ));
    assert!(agent.contains("\"name\":\"ip\""), "{agent}");
    run("dpkg -P systole-web && test ! -e /var/lib/systole-web");
}

#[test]
#[ignore = "needs root and packages"]
fn a_cluster_is_installed_upgraded_and_removed() {
    let directory = tempfile::tempdir().unwrap();
    let lab = Lab::builder("package", 2).packages().build().expect("a lab (root, systemd, dbus)");
    let cluster = boot(lab);

    std::thread::scope(|scope| {
        let cluster = &cluster;
        for node in cluster.nodes() {
            scope.spawn(move || install(cluster, node));
        }
    });

    let said = cluster.sh("node1", "systole doctor; true").unwrap();
    assert!(said.contains("ring0_addr 127.0.0.1 is a loopback address"), "{said}");
    allow_ssh(&cluster, directory.path(), &["node2"]);
    // As in the README, one command creates the cluster. It replaces the example left by Corosync's package.
    let [first, second] = ["node1", "node2"].map(|node| cluster.bmc_address(node).unwrap());
    let device = format!(
        "node1 fence_systole_ipmi ip={first} username={BMC_USER} password={BMC_PASSWORD} lanplus=1 cipher=3"
    );
    cluster.sh("node1", &format!("echo '{device}' >/run/fences")).unwrap();
    // On a terminal, the command prompts for a witness, and for the other device. The first password is wrong.
    let wrong = format!("fence_systole_ipmi\n{second}\n{BMC_USER}\nwrong\nlanplus=1 cipher=3\n");
    let right = format!("\n{second}\n\n{BMC_PASSWORD}\n\nn\n");
    // The README has a third node.
    let from_readme = crate::readme::commands()[0].replace(" gamma=10.77.0.3", "");
    let from_readme = from_readme.replace("@devices", "@/run/fences");
    let setup = format!(
        "printf '\n{wrong}{right}' | script --quiet --return --command \"{from_readme}\" /dev/null"
    );
    let said =
        cluster.exec("node1", &["sh", "-c", &setup], Duration::from_secs(300)).unwrap().stdout;
    for part in
        ["node2 is online", "Please correct that", "Cluster first is ready", "Run the drills now?"]
    {
        assert!(said.contains(part), "{part}: {said}");
    }
    cluster.must("node2", "cluster stop");
    cluster.wait("node2 has left", || {
        cluster.sh("node2", "systemctl is-active systole | grep -x inactive").is_ok()
    });
    // Without `corosync.conf`, systemd skips the unit and reports success.
    let start = "mv /etc/corosync/corosync.conf /run; systole cluster start 2>&1; \
                 mv /run/corosync.conf /etc/corosync";
    let said = cluster.sh("node2", start).unwrap();
    assert!(said.contains("systemd did not start systole.service"), "{said}");
    // The daemon replaces `sbd`, which is therefore not started with it.
    let sbd = format!("cp {UNPACKED}/sbd/lib/systemd/system/sbd.service /usr/lib/systemd/system");
    cluster.sh("node2", &format!("{sbd} && systemctl enable sbd")).unwrap();
    // `pcs` uses the units of Corosync and Pacemaker.
    let unpack =
        format!("tar -C {UNPACKED}/pcs -c usr etc var | tar -C / -x --keep-directory-symlink");
    cluster.sh("node2", &unpack).unwrap();
    cluster.sh("node2", "pcs cluster enable && pcs cluster start").unwrap();
    cluster.sh("node2", "systemctl is-enabled systole && systemctl is-active systole").unwrap();
    cluster.wait_formed();
    cluster.make_vip("vip", VIP, "");
    let watch = cluster.watch(VIP);
    let first = cluster.wait_owner(&watch, None);
    cluster.settle();
    let crmsh = format!("dpkg -i {UNPACKED}/downloads/crmsh_*.deb");
    cluster.sh("node1", &crmsh).expect("its dependencies are met");
    let seen = cluster.sh("node1", "crm status 2>&1").unwrap();
    assert!(seen.contains("Online: [ node1 node2 ]") && seen.contains("vip"), "{seen}");
    let seen = cluster.sh("node2", "pcs status 2>&1").unwrap();
    for part in ["Online: [ node1 node2 ]", "vip", "corosync: active/", "pacemaker: active/"] {
        assert!(seen.contains(part), "{part}: {seen}");
    }
    // Debian's libraries are still installed, but its programs load ours.
    let notifyd = "exec corosync-notifyd -f -o >/run/notices 2>&1";
    cluster.spawn("node1", &["sh", "-c", notifyd]).unwrap();
    let is_told = || cluster.sh("node1", "grep 'is now quorate' /run/notices").is_ok();
    cluster.wait("corosync-notifyd is served", is_told);
    cluster.signal("node1", "corosync-notifyd", nix::sys::signal::Signal::SIGTERM).unwrap();
    assert!(cluster.sh("node1", "corosync-cpgtool").unwrap().starts_with("Group Name"));
    web_server(&cluster);

    // An upgrade does not interrupt the address.
    let before = daemon(&cluster, &first);
    let upgrade = format!("dpkg -i {}/systole_1.1-1_*.deb 2>&1", debs().display());
    let said = cluster.sh(&first, &upgrade).unwrap();
    assert!(said.contains("keeps running release 1.0-1 with its resources"), "{said}");
    assert_eq!(daemon(&cluster, &first), before);
    assert_eq!(cluster.owners(&watch), [first.as_str()]);
    cluster.must(&first, "resource update vip arp_count=3");
    cluster.settle();
    assert_eq!(cluster.owner(&watch).as_ref(), Some(&first), "built-in agents still run");

    // A routine purge of the replaced packages deletes nothing of the cluster.
    let files = "ls -d /etc/corosync/corosync.conf /var/lib/pacemaker/cib \
                 /etc/systemd/system/multi-user.target.wants/*";
    let before = cluster.sh(&first, files).unwrap();
    cluster.sh(&first, "dpkg -P $(dpkg -l | awk '/^.c / { print $2 }')").unwrap();
    assert!(cluster.sh(&first, "dpkg -s corosync").is_err());
    assert_eq!(cluster.sh(&first, files).unwrap(), before);

    // The node leaves cleanly before the files are removed.
    cluster.sh(&first, "dpkg -r systole corosync-notifyd corosync-qdevice crmsh").unwrap();
    let second = cluster.another(&[&first]).to_owned();
    cluster.wait("the address has moved", || cluster.owner(&watch).as_ref() == Some(&second));
    assert_eq!(cluster.owners(&watch), [first.as_str(), second.as_str()], "one after the other");
    cluster.sh(&first, KEPT).expect("the configuration is kept");
    cluster.sh(&first, "test ! -e /usr/sbin/systole").unwrap();
    cluster.sh(&first, "dpkg -P systole").unwrap();
    let left = "ls -d /etc/corosync/authkey /var/lib/pacemaker /run/systole 2>/dev/null; true";
    assert_eq!(cluster.sh(&first, left).unwrap(), "");
}

#[test]
#[ignore = "needs root and packages"]
fn one_command_sets_up_two_nodes_and_their_witness() {
    let directory = tempfile::tempdir().unwrap();
    let cluster = boot(Lab::builder("pair", 3).packages().build().unwrap());
    for host in cluster.nodes() {
        install(&cluster, host);
    }
    allow_ssh(&cluster, directory.path(), &["node2", "node3"]);
    // The hosts begin with this machine's packages, which may include another witness.
    cluster.sh("node3", "cd /etc/corosync; [ ! -e qnetd ] || mv qnetd qnetd.debian").unwrap();
    for node in ["node1", "node2"] {
        let bmc = cluster.bmc_address(node).unwrap();
        let device = format!(
            "{node} fence_systole_ipmi ip={bmc} username={BMC_USER} password={BMC_PASSWORD} lanplus=1"
        );
        cluster.sh("node1", &format!("echo '{device}' >>/run/fences")).unwrap();
    }

    let setup = commands(include_str!("../../../manual/src/two-nodes.md"), 0);
    let setup = format!("{} --fence @/run/fences </dev/null 2>&1", setup.trim());
    let said = cluster.exec("node1", &["sh", "-c", &setup], Duration::from_secs(300)).unwrap();
    assert!(
        said.success() && said.stdout.contains("the witness's vote, over TLS"),
        "{}",
        said.stdout
    );

    // The witness is enabled, and keeps its certificates.
    cluster
        .sh("node3", "systemctl is-enabled systole-witness && systemctl restart systole-witness")
        .unwrap();
    let count = "test $(corosync-qnetd-tool -l -v | grep -c 'client certificate verified') = 2";
    cluster.wait("both nodes are connected again", || cluster.sh("node3", count).is_ok());

    for kind in ["witness-certificate", "witness-client-certificate"] {
        let is_known = format!("cibadmin --query --scope status | grep -q {kind}");
        cluster.wait("the nodes report the end dates", || cluster.sh("node1", &is_known).is_ok());
    }

    cluster.make_vip("vip", VIP, "");
    let watch = cluster.watch(VIP);
    let owner = cluster.wait_owner(&watch, None);
    cluster.must("node1", "property set stonith-action=off");
    cluster.power_off(&owner).unwrap();
    cluster.wait_owner(&watch, Some(&owner));
}

/// Lists a system's files, except for package metadata, logs and backups of the user databases.
const FILES: &str = "find /etc /usr /var \\( -path /var/lib/dpkg -o -path /var/cache -o -path /var/log \\) \
    -prune -o ! -type d ! -name '*-' ! -name .pwd.lock -print | sort";

/// Creates a minimal Debian with only this package's dependencies and D-Bus.
fn make_debian(package: &str, directory: &Path) {
    let make = format!(
        "depends=$(dpkg-deb --field {package} Depends | sed 's/ ([^)]*)//g; s/ //g') && \
         mmdebstrap --quiet --variant=essential --include=dbus,$depends \
         --hook-dir=/usr/share/mmdebstrap/hooks/merged-usr bookworm {}",
        directory.display()
    );
    let done = Command::new("sh").args(["-c", &make]).output().unwrap();
    assert!(done.status.success(), "{}", String::from_utf8_lossy(&done.stderr));
}

#[test]
#[ignore = "needs root and packages"]
fn a_bare_debian_runs_a_node_and_is_as_before_once_the_package_is_purged() {
    let package = |version: &str| format!("{}/systole_{version}-1_*.deb", debs().display());
    let directory = tempfile::tempdir().unwrap();
    let system = directory.path().join("debian");
    make_debian(&package("1.0"), &system);
    let lab = Lab::builder("bare", 1).packages_on(&system).build();
    let cluster = boot(lab.expect("a lab (root, systemd, dbus)"));
    let run = |script: &str| cluster.sh("node1", script).unwrap();
    run(&format!("{FILES} >/run/before"));

    run(&format!("dpkg -i {}", package("1.0")));
    // Setup warns that there is no fence device.
    run("systole cluster setup lab node1=10.77.0.1 </dev/null || systole status");
    cluster.must("node1", "property set stonith-enabled=false");
    cluster.make_vip("vip", VIP, "");
    let watch = cluster.watch(VIP);
    cluster.wait_owner(&watch, None);

    let before = daemon(&cluster, "node1");
    run(&format!("dpkg -i {}", package("1.1")));
    assert_eq!(daemon(&cluster, "node1"), before);
    assert_eq!(cluster.owners(&watch), ["node1"]);

    // The host can also be the witness of another cluster, on port 5403.
    run(
        "echo 'OPTIONS=\"--tls off\"' >/etc/default/systole-witness; systemctl enable --now systole-witness",
    );
    let listens = "grep -q ':151B ' /proc/net/tcp /proc/net/tcp6";
    cluster.wait("the witness listens", || cluster.sh("node1", listens).is_ok());
    run("systemctl disable --now systole-witness && rm /etc/default/systole-witness");

    run("dpkg -r systole");
    cluster.wait("the address is gone", || cluster.owner(&watch).is_none());
    run(KEPT);
    run("dpkg -P systole");
    assert_eq!(run(&format!("{FILES} | comm -13 /run/before -")), "", "files are left");
    let directories =
        "/etc/corosync /etc/pacemaker /var/lib/pacemaker /var/log/pacemaker /run/systole";
    assert_eq!(run(&format!("ls -d {directories} 2>/dev/null; true")), "", "directories are left");
}

/// Corosync is Debian's, with its own unit.
#[test]
#[ignore = "needs root and packages"]
fn one_package_replaces_only_pacemaker() {
    let unit = std::fs::read_to_string("/lib/systemd/system/corosync.service").unwrap();
    // Simulated hosts lack the test machine's systemd units.
    let unit = unit.replace("Requires=network-online.target\n", "").replace("PrivateTmp=yes\n", "");
    let lab = Lab::builder("on-corosync", 1).packages().unit("corosync.service", &unit);
    let cluster = boot(lab.build().expect("a lab (root, systemd, dbus)"));
    let run = |script: &str| cluster.sh("node1", script).unwrap();
    run(&format!("dpkg -i {}/systole-on-corosync_1.0-1_*.deb", debs().display()));
    assert_eq!(states(&cluster, "node1", "corosync systole-on-corosync"), ["installed"; 2]);
    let conf = "totem {\n version: 2\n cluster_name: lab\n crypto_cipher: none\n crypto_hash: none\n}\n\
        nodelist {\n node {\n  name: node1\n  nodeid: 1\n  ring0_addr: 10.77.0.1\n }\n}\n\
        quorum {\n provider: corosync_votequorum\n}\n";
    run(&format!("printf '{conf}' >/etc/corosync/corosync.conf"));
    run("systemctl start systole && systemctl is-active corosync");
    let follows = || cluster.sh("node1", "systemctl is-active pacemaker").is_ok();
    cluster.wait("the unit with the old name has followed", follows);
    assert!(run("corosync-cpgtool").contains("systole:lab"), "the daemon is in a process group");
    cluster.wait("the node is online", || cluster.ok("node1", "status").is_ok());
    cluster.must("node1", "property set stonith-enabled=false");
    cluster.must("node1", &format!("resource create vip ocf:systole:vip ip={VIP} --wait=60"));
    let has_vip = || cluster.sh("node1", &format!("ip addr show eth0 | grep {VIP}/")).is_ok();
    assert!(has_vip());

    run("dpkg -P systole-on-corosync");
    assert!(!has_vip(), "the node has left the cluster");
    run("systemctl is-active corosync && test -s /etc/corosync/corosync.conf");
}

/// Needs the package `lintian`, which pulls in sixty others.
#[test]
#[ignore = "needs root and packages"]
fn lintian_finds_no_errors() {
    let mut lintian = Command::new("lintian");
    lintian.args(["--allow-root", "--fail-on", "error", "--display-level", "error"]);
    // These would take most of the time. Manual pages have tests of their own, and spelling is not an error.
    lintian.args(["--dont-check-part", "documentation/manual,binaries/spelling"]);
    // Packages for tests are not compressed.
    for part in ["control", "data"] {
        lintian.args(["--suppress-tags", &format!("uses-no-compression-for-{part}-tarball")]);
    }
    let all = debs().read_dir().unwrap().map(|file| file.unwrap().path());
    lintian.args(all.filter(|path| path.to_string_lossy().contains("_1.0-1_")));
    let done = lintian.output().expect("lintian is installed");
    let said = [done.stdout, done.stderr].concat();
    assert!(done.status.success(), "{}", String::from_utf8_lossy(&said));
}

/// Administration with only `pcs`, which calls `pcsd` on each host.
///
/// `pcs` transfers the cluster's certificate with `pk12util`, which derives keys in 600,000 rounds. That
/// takes 5 s of CPU time per file, so a busy machine needs longer timeouts than usual.
#[test]
#[ignore = "needs root and packages"]
fn pcs_makes_changes_and_destroys_a_cluster_on_all_hosts() {
    const WITNESS: &str = "node3";
    let mut lab = Lab::builder("pcsd", 3).packages().unit("network-online.target", "[Unit]\n");
    // The hosts have none of the machine's units.
    for unit in ["corosync-qdevice.service", "corosync-qnetd.service"] {
        let text = std::fs::read_to_string(Path::new("/usr/lib/systemd/system").join(unit));
        lab = lab.unit(unit, &text.unwrap());
    }
    let cluster = boot(lab.build().expect("a lab (root, systemd, dbus)"));
    let run = |node: &str, script: &str| {
        let done = cluster.exec(node, &["sh", "-c", script], Duration::from_secs(400)).unwrap();
        assert!(done.success(), "{node}$ {script}\n{}{}", done.stdout, done.stderr);
        done.stdout
    };
    std::thread::scope(|scope| {
        for node in cluster.nodes() {
            let (cluster, run) = (&cluster, &run);
            scope.spawn(move || {
                if node != WITNESS {
                    install(cluster, node);
                    let unit = format!("{UNPACKED}/sbd/lib/systemd/system/sbd.service");
                    run(node, &format!("cp {unit} /usr/lib/systemd/system"));
                }
                // An installation would precompile the sources.
                let files = format!("tar -C {UNPACKED}/pcs -c lib usr etc var");
                run(node, &format!("{files} | tar -C / -x --keep-directory-symlink"));
                run(node, "chmod 700 /var/lib/pcsd && systemctl daemon-reload");
                run(node, &format!("echo hacluster:{BMC_PASSWORD} | chpasswd"));
                run(node, "systemctl start pcsd");
            });
        }
    });
    let pcs = |words: &str| run("node1", &format!("pcs {words} 2>&1"));
    let on_both = |script: &str| ["node1", "node2"].map(|node| run(node, script));
    let states = |what: &str| on_both(&format!("systemctl {what} systole; true"));

    pcs(&format!(
        "host auth node1 addr=10.77.0.1 node2 addr=10.77.0.2 {WITNESS} addr=10.77.0.3 \
         -u hacluster -p {BMC_PASSWORD}"
    ));
    // Corosync's package has left its example, which counts as a cluster.
    pcs("cluster setup lab node1 addr=10.77.0.1 node2 addr=10.77.0.2 --force");
    pcs("cluster start --all --wait=60");
    assert!(pcs("status").contains("Online: [ node1 node2 ]"));
    pcs("cluster enable --all");
    assert_eq!(states("is-enabled"), ["enabled\n", "enabled\n"]);

    // With the certificates that `pcs` generates.
    run(WITNESS, "pcs qdevice enable net && pcs qdevice start net");
    pcs(&format!(
        "quorum device add model net host={WITNESS} algorithm=ffsplit --request-timeout=300"
    ));
    let has_votes = |votes: u32| {
        let line = format!("Total votes:      {votes}\n");
        on_both("corosync-quorumtool -s; true").iter().all(|text| text.contains(&line))
    };
    cluster.wait("the witness votes for both nodes", || has_votes(3));
    pcs("quorum device update timeout=12000");
    let files = on_both("cat /etc/corosync/corosync.conf");
    assert!(files.iter().all(|text| text.contains("timeout: 12000")), "{files:?}");
    cluster.wait("it votes for them again", || has_votes(3));
    pcs("quorum device remove");
    cluster.wait("the nodes are alone again", || has_votes(2));

    pcs("cluster link add node1=10.77.1.101 node2=10.77.1.102");
    cluster.wait("the new link works", || cluster.links("node1").iter().any(|link| link.0 == 1));

    let members = || run("node1", "crm_node -l");
    pcs("cluster node remove node2");
    run("node2", "test ! -e /etc/corosync/corosync.conf");
    assert!(!members().contains("node2"), "{}", members());
    pcs("cluster node add node2 addr=10.77.0.2 addr=10.77.1.102 --start --wait=60");
    assert!(members().contains("node2 member"), "{}", members());

    pcs("cluster stop --all");
    assert_eq!(states("is-active"), ["inactive\n", "inactive\n"]);
    pcs("cluster disable --all");
    assert_eq!(states("is-enabled"), ["disabled\n", "disabled\n"]);

    pcs("stonith sbd enable watchdog=/dev/watchdog --no-watchdog-validation");
    pcs("cluster start --all --wait=60");
    // In a container, the watchdog cannot be tested further.
    let reason = "not using /dev/watchdog: the daemon runs in a container";
    on_both(&format!("grep '{reason}' /var/log/pacemaker/pacemaker.log"));
    assert!(pcs("stonith sbd config").contains("node1: /dev/watchdog"));
    let status = pcs("stonith sbd status");
    assert!(
        ["node1: YES | YES", "node2: YES | YES"].iter().all(|s| status.contains(s)),
        "{status}"
    );
    pcs("stonith sbd disable");
    assert!(pcs("stonith sbd status").contains("node1: YES |  NO"));

    pcs("cluster destroy --all");
    assert_eq!(states("is-active"), ["inactive\n", "inactive\n"]);
    on_both("test ! -e /etc/corosync/corosync.conf && test ! -e /var/lib/pacemaker/cib/cib.xml");
}
