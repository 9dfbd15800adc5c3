//! Remote nodes that run Debian's unmodified `pacemaker-remoted`, and adding a host with `systole remote`.

use std::process::Command;
use std::time::Duration;

use nix::sys::signal::Signal;
use tests_lab::{CLIENT, Cluster, UNPACKED};

/// Sets up a shell's environment as if the package were installed.
pub(crate) const INSTALL: &str = r#"
export LD_LIBRARY_PATH=$(echo $UNPACKED/lib*/usr/lib/*-linux-gnu | tr ' ' :)
export PCMK_schema_directory=$UNPACKED/pacemaker-common/usr/share/pacemaker
export HA_SBIN_DIR=$UNPACKED/pacemaker-cli-utils/usr/sbin PCMK_logfacility=none PCMK_logfile=none
export PATH=$HA_SBIN_DIR:$UNPACKED/pacemaker/usr/sbin:/usr/sbin:/usr/bin:/sbin:/bin
"#;

/// Emulates the package's installation scripts and its service.
pub(crate) const START: &str = r#"
exec >>/proc/1/fd/1 2>&1
install -d -o hacluster -g haclient /run/crm /run/resource-agents
PCMK_stderr=1 exec $UNPACKED/pacemaker-remote/usr/sbin/pacemaker-remoted
"#;

const PROGRAM: &str = "pacemaker-remoted";
/// Tests for the state file of `ocf:heartbeat:Dummy`.
const RUNS: &str = "test -e /run/resource-agents/Dummy-far.state";

/// Creates a CA and a certificate signed by it in the directory `$1`.
const CERTIFY: &str = r#"set -e
mkdir $1
cd $1
make="openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -days 30"
$make -subj /CN=authority -keyout ca.key -out ca.pem
$make -subj /CN=node -CA ca.pem -CAkey ca.key -keyout node.key -out node.pem"#;

/// Listens on six ports starting at 4001, and misbehaves differently on each. Uses OpenSSL for TLS, with the
/// certificates in the directory given as its argument. Logs each connection.
const IMPOSTOR: &str = r#"
import socket, ssl, struct, sys, threading

context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
context.load_cert_chain(sys.argv[1] + "/node.pem", sys.argv[1] + "/node.key")
context.load_verify_locations(sys.argv[1] + "/ca.pem")
context.verify_mode = ssl.CERT_REQUIRED

def registered(version):
    text = b'<lrmd_reply lrmd_rc="0" lrmd_op="register" lrmd_clientid="t" lrmd_remote_msg_id="1" '
    text += b'lrmd_remote_msg_type="reply" lrmd_protocol_version="%s"/>\0' % version
    return struct.pack("<IIQQIIII", 0xBADADBBD, 1, 1, 0, 40 + len(text), 40, 0, len(text)) + text

def answer(peer, has_tls, text):
    try:
        peer = context.wrap_socket(peer, server_side=True) if has_tls else peer
        peer.sendall(text)
        while peer.recv(4096):
            pass
    except OSError:
        pass
    peer.close()

def serve(listener, has_tls, text):
    while True:
        peer, _ = listener.accept()
        print("connected", flush=True)
        threading.Thread(target=answer, args=(peer, has_tls, text)).start()

ways = [(False, b"220 mail.example.org ESMTP\r\n"), (False, b""), (True, b"nothing like a frame"), (True, b"")]
ways += [(True, registered(b"0.9")), (True, registered(b"2.0"))]
for port, way in enumerate(ways, 4001):
    threading.Thread(target=serve, args=(socket.create_server(("", port)), *way)).start()
threading.Event().wait()
"#;

/// The expected error for each of these ports.
const IMPOSTURES: [(u16, &str); 6] = [
    (4001, "the peer does not use this cluster's protocol"),
    (4002, "did not start a TLS handshake"),
    (4003, "the peer does not use the Pacemaker Remote protocol"),
    (4004, "did not respond to the registration"),
    (4005, "protocol version 0.9 is incompatible"),
    (4006, "protocol version 2.0 is incompatible"),
];

struct Site {
    cluster: Cluster,
    _keys: tempfile::TempDir,
}

impl Site {
    /// A cluster, and a separate host with the same key.
    fn new(name: &str, count: usize) -> Site {
        let keys = tempfile::tempdir().unwrap();
        // The key length that Pacemaker's documentation uses.
        let key: Vec<u8> = (0..4096_u32).map(|at| (at * at % 251) as u8).collect();
        std::fs::write(keys.path().join("authkey"), key).unwrap();
        std::fs::write(keys.path().join("other"), "another key").unwrap();
        let lab =
            Cluster::lab(name, count).env("PCMK_authkey_location", keys.path().join("authkey"));
        Site { cluster: Cluster::start_lab(lab.build().unwrap()), _keys: keys }
    }

    fn start_remoted(&self, environment: &str) {
        let script = format!("UNPACKED={UNPACKED}\n{INSTALL}{environment}{START}");
        self.cluster.spawn(CLIENT, &["sh", "-c", &script]).unwrap();
        // The daemon first generates a prime for its key exchange, which is slow.
        self.cluster.wait("the remote daemon listens", || {
            self.cluster.sh(CLIENT, "ss -ltn | grep -q :3121").is_ok()
        });
    }

    /// Runs a command with Pacemaker's tools on the remote node.
    fn there(&self, line: &str) -> String {
        self.cluster.sh(CLIENT, &format!("UNPACKED={UNPACKED}\n{INSTALL}{line}")).unwrap()
    }

    fn end_remoted(&self, signal: Signal) {
        self.cluster.signal(CLIENT, PROGRAM, signal).unwrap();
        self.cluster.wait("the remote daemon has ended", || {
            let all = self.cluster.processes(CLIENT).unwrap();
            !all.iter().any(|(_, line)| line.contains(PROGRAM))
        });
    }

    fn runs_there(&self) -> bool {
        self.cluster.sh(CLIENT, RUNS).is_ok()
    }

    fn status(&self) -> String {
        let nodes = self.cluster.nodes().iter();
        let mut seen = nodes.filter_map(|node| self.cluster.sh(node, "crm_mon -1 -f -A").ok());
        seen.next().unwrap_or_default()
    }

    /// Creates the connection resource with this start timeout.
    fn connect(&self, timeout: &str) {
        self.connect_as(CLIENT, 3121, timeout);
    }

    /// Like `connect`, for a remote node with this name at this port of the host.
    fn connect_as(&self, name: &str, port: u16, timeout: &str) {
        let server = self.cluster.address(CLIENT).unwrap();
        let node = &self.cluster.nodes()[0];
        self.cluster.must(
            node,
            &format!(
                "resource create {name} ocf:pacemaker:remote server={server} port={port} op start \
                 timeout={timeout} op monitor interval=1s timeout=5s"
            ),
        );
    }

    fn wait_connected(&self) {
        let online = format!("RemoteOnline: [ {CLIENT} ]");
        self.cluster.wait("the remote node is online", || self.status().contains(&online));
    }

    /// Waits until the status and the log give this reason for the connection to a port.
    #[track_caller]
    fn wait_told(&self, port: u16, reason: &str) {
        let port = format!("port {port}: ");
        let tells =
            |text: &str| text.lines().any(|line| line.contains(&port) && line.contains(reason));
        self.cluster.wait(&format!("the status says: {reason}"), || tells(&self.status()));
        self.cluster.wait(&format!("the log says: {reason}"), || {
            self.cluster
                .sh("node1", "cat /var/log/pacemaker/pacemaker.log")
                .is_ok_and(|log| tells(&log))
        });
    }

    /// The cluster stops retrying each of [`IMPOSTURES`]. A resource that would move to these empty nodes is
    /// not disturbed.
    fn is_not_fooled(&self, certificates: &str) {
        let cluster = &self.cluster;
        let impostor = "exec /usr/bin/python3 -c \"$1\" \"$2\" >/run/impostor.log";
        cluster.spawn(CLIENT, &["sh", "-c", impostor, "impostor", IMPOSTOR, certificates]).unwrap();
        cluster.must("node1", "resource create near ocf:systole:dummy op monitor interval=1s");
        let started =
            || cluster.sh("node1", "stat -c %.9Y.%i /run/resource-agents/dummy-near.state");
        cluster.wait("the resource runs", || started().is_ok());
        cluster.wait("it listens", || cluster.sh(CLIENT, "ss -ltn | grep -q :4006").is_ok());
        cluster.settle();
        let before = started().unwrap();
        for (port, _) in IMPOSTURES {
            self.connect_as(&format!("at-{port}"), port, "8s");
        }
        for (port, reason) in IMPOSTURES {
            self.wait_told(port, reason);
        }
        cluster.settle();
        let attempts = || cluster.sh(CLIENT, "wc -l </run/impostor.log").unwrap();
        let made = attempts();
        cluster.stays(Duration::from_secs(2), "it is not tried again", || attempts() == made);
        assert_eq!(started().unwrap(), before, "the resource was left alone");
    }

    /// The remote node's connection host.
    fn router(&self) -> String {
        let status = self.status();
        let line = status.lines().find(|line| line.contains("ocf:pacemaker:remote"));
        let router = line.and_then(|line| line.split("Started ").nth(1));
        router.and_then(|rest| rest.split_whitespace().next()).unwrap_or_default().to_owned()
    }

    /// Creates a resource that prefers the remote node.
    fn place_far(&self) {
        let node = &self.cluster.nodes()[0];
        self.cluster.must(node, "resource create far ocf:heartbeat:Dummy op monitor interval=1s");
        let rule = format!("<rsc_location id='there' rsc='far' node='{CLIENT}' score='1000'/>");
        let create = format!("cibadmin --create -o constraints -X \"{rule}\"");
        self.cluster.sh(node, &create).unwrap();
        self.cluster.wait("the resource runs on the remote node", || self.runs_there());
    }
}

#[test]
#[ignore = "needs root and packages"]
fn a_failing_connection_reports_its_cause_until_it_works() {
    let site = Site::new("link", 1);
    site.cluster.must("node1", "property set stonith-enabled=false");
    site.start_remoted("export PCMK_authkey_location=${PCMK_authkey_location%authkey}other\n");
    site.connect("8s");
    site.wait_told(3121, "authkey is the same");
    site.end_remoted(Signal::SIGKILL);
    site.start_remoted("");
    site.cluster.sh("node1", &format!("crm_resource --cleanup -r {CLIENT}")).unwrap();
    site.wait_connected();
}

#[test]
#[ignore = "needs root and packages"]
fn certificates_replace_the_key() {
    let keys = tempfile::tempdir().unwrap();
    let directory = |name: &str| keys.path().join(name).display().to_string();
    for name in ["ours", "theirs"] {
        let mut openssl = Command::new("sh");
        let made = openssl.args(["-c", CERTIFY, "certify", &directory(name)]).output().unwrap();
        assert!(made.status.success(), "{made:?}");
    }
    let files = [("ca", "ca.pem"), ("cert", "node.pem"), ("key", "node.key")];
    let mut lab = Cluster::lab("x509", 1);
    for (name, file) in files {
        lab = lab.env(&format!("PCMK_{name}_file"), format!("{}/{file}", directory("ours")));
    }
    let site = Site { cluster: Cluster::start_lab(lab.build().unwrap()), _keys: keys };
    site.cluster.must("node1", "property set stonith-enabled=false");
    let directory = |name: &str| site._keys.path().join(name).display().to_string();
    let start = |by: &str| {
        let set = files.map(|(name, file)| format!("PCMK_{name}_file={}/{file} ", directory(by)));
        let line = format!("{} exec systole remote >>/proc/1/fd/1 2>&1", set.concat());
        site.cluster.spawn(CLIENT, &["sh", "-c", &line]).unwrap();
    };
    site.is_not_fooled(&directory("ours"));
    start("theirs");
    site.connect("8s");
    site.wait_told(3121, "certificate");
    site.cluster.signal(CLIENT, "systole remote", Signal::SIGKILL).unwrap();
    // A killed process loses its name before it releases its lock.
    site.cluster.sh(CLIENT, "flock /run/systole/systole.lock true").unwrap();
    start("ours");
    site.cluster.sh("node1", &format!("crm_resource --cleanup -r {CLIENT}")).unwrap();
    site.wait_connected();

    // With TLS 1.2, a client learns during the handshake whether it is accepted.
    let (server, ours) = (site.cluster.address(CLIENT).unwrap(), directory("ours"));
    let openssl = |by: &str| {
        let by = directory(by);
        let line = format!(
            "openssl s_client -tls1_2 -connect {server}:3121 -CAfile {ours}/ca.pem \
             -verify_return_error -cert {by}/node.pem -key {by}/node.key </dev/null"
        );
        site.cluster.sh("node1", &line)
    };
    openssl("ours").unwrap();
    assert!(openssl("theirs").is_err(), "the remote node demands a certificate of its authority");
}

#[test]
#[ignore = "needs root and packages"]
fn resources_run_on_a_remote_node_as_on_any_other() {
    let site = Site::new("remote", 2);
    site.cluster.make_fence_devices();
    site.start_remoted("");
    site.connect("30s");
    site.wait_connected();
    site.place_far();

    // The cluster serves tools on the remote node.
    assert_eq!(site.there("crm_node -n").trim(), CLIENT);
    assert!(site.there("crm_mon -1").contains("RemoteOnline"));
    assert!(site.there("crm_resource --locate --resource far").contains(CLIENT));
    site.there("attrd_updater -n colour -U blue");
    site.cluster.wait("an attribute is set from there", || site.status().contains("blue"));
    assert!(site.there("cibadmin --query -o resources").contains("id=\"far\""));
    site.there("crm_attribute -l forever -n place -v cellar");
    assert_eq!(site.there("crm_attribute -l forever -n place -G -q").trim(), "cellar");
    let place = format!("crm_attribute -N {CLIENT} -n place -G -q");
    assert_eq!(site.cluster.sh("node1", &place).unwrap().trim(), "cellar");
    site.there("crm_attribute -l reboot -n mood -v bright");
    site.cluster.wait("a transient attribute as well", || site.status().contains("bright"));

    // A failure on the remote node is detected and recovered.
    site.cluster.sh(CLIENT, "rm /run/resource-agents/Dummy-far.state").unwrap();
    site.cluster.wait("the resource is back", || site.runs_there());
    site.cluster.wait("the failure is counted", || site.status().contains("fail-count=1"));

    // Moving the connection to another host neither restarts the resource nor loses state.
    let started = || site.cluster.sh(CLIENT, "stat -c %Y.%i /run/resource-agents/Dummy-far.state");
    let before = started().unwrap();
    let remembers = || {
        let status = site.status();
        ["blue", "bright", "fail-count=1"].iter().all(|known| status.contains(known))
    };
    let old = site.router();
    let new = site.cluster.another(&[&old]);
    site.cluster.must(new, &format!("resource move {CLIENT} {new} --wait=100"));
    assert_eq!(site.router(), new);
    assert_eq!(started().unwrap(), before);
    assert!(remembers(), "{}", site.status());
    site.cluster.must(new, &format!("resource clear {CLIENT}"));
    site.cluster.settle();

    // Losing the connection host does not restart the resource either.
    let router = site.router();
    site.cluster.power_off(&router).unwrap();
    site.cluster.wait("another node is connected", || {
        let now = site.router();
        !now.is_empty() && now != router
    });
    site.wait_connected();
    site.cluster.stays(Duration::from_secs(2), "nothing is restarted", || {
        started().is_ok_and(|now| now == before)
    });
    // The host returns, and the connection may move again, which would interrupt a tool.
    site.cluster.wait_formed();
    site.cluster.settle();
    assert!(remembers(), "{}", site.status());
    let history = site.there(&format!("stonith_admin --history {router}"));
    assert!(history.contains("reboot") && history.contains(&router), "{history}");
}

/// The path of the key for remote nodes.
pub(crate) const KEY: &str = "/etc/pacemaker/authkey";

/// Adds the host `far` with this verb and its token, and starts the remote daemon there.
pub(crate) fn add_far(cluster: &Cluster, verb: &str) {
    cluster.sh("far", &format!("rm -f {KEY}")).unwrap();
    cluster.sh("node1", "rm -f /run/add").unwrap();
    let add = format!("systole cluster node {verb} >/run/add 2>&1; echo $? >>/run/add");
    cluster.spawn("node1", &["sh", "-c", &add]).unwrap();
    let said = || cluster.sh("node1", "cat /run/add || true").unwrap();
    let token = || said().lines().map(str::trim).find(|line| line.contains('@')).map(str::to_owned);
    cluster.wait("node1 prints a token", || token().is_some());
    let joined = cluster.sh("far", &format!("systole cluster join {}", token().unwrap())).unwrap();
    assert!(joined.contains("is configured as the node"), "{joined}");
    let key_on = |host| cluster.sh(host, &format!("sha256sum {KEY}")).unwrap();
    assert_eq!(key_on("far"), key_on("node2"));
    cluster.spawn("far", &["systole", "remote"]).unwrap();
    cluster.wait("the configuration is changed", || said().ends_with("\n0\n"));
}

#[test]
#[ignore = "needs root and packages"]
fn a_remote_node_is_not_fenced_when_it_is_removed() {
    let boot = "[ $(hostname) != far ] || exec systole remote; await-recovery; exec systole daemon";
    let lab = Cluster::lab("removal", 2).command(["sh", "-c", boot]).outsider("far");
    let cluster = Cluster::start_lab(lab.secret(KEY, "the key of this test").build().unwrap());
    cluster.power_on("far").unwrap();
    cluster.make_fence_devices();
    // The delay keeps the DC from cleaning up the deleted connection before the node is removed.
    cluster.must("node1", "property set stonith-enabled=true transition-delay=2s --wait=60");

    let address = cluster.address("far").unwrap();
    let create = format!("resource create far ocf:pacemaker:remote server={address} --wait=60");
    let while_connected =
        "cibadmin --delete --xpath \"//primitive[@id='far']\" && crm_node --remove far --force";
    for removal in ["systole cluster node remove-remote far", while_connected] {
        cluster.must("node1", &create);
        assert!(cluster.sh("node2", "crm_mon -1").unwrap().contains("RemoteOnline: [ far ]"));

        cluster.sh("node2", removal).unwrap();
        cluster.settle();

        let consoles = cluster.whole_consoles();
        assert!(!consoles.contains("far will be fenced"), "{removal}\n{}", cluster.consoles());
        assert!(!cluster.sh("node1", "cibadmin --query").unwrap().contains("\"far\""), "{removal}");
    }
}

#[test]
#[ignore = "needs root and packages"]
fn a_host_becomes_a_remote_node_or_a_guest_node_with_a_token() {
    let boot = "[ $(hostname) != far ] || exec sleep infinity; await-recovery; exec systole daemon";
    let lab = Cluster::lab("token", 2).command(["sh", "-c", boot]).outsider("far");
    let cluster = Cluster::start_lab(lab.secret(KEY, "the key of this test").build().unwrap());
    cluster.power_on("far").unwrap();
    cluster.sh("far", "rm /etc/corosync/*").unwrap();
    cluster.must("node1", "property set stonith-enabled=false");

    let address = cluster.address("far").unwrap();
    let taken = cluster.must_fail("node1", &format!("cluster node add-remote node2 {address}"));
    assert!(taken.contains("named node2 already exists"), "{taken}");
    add_far(&cluster, &format!("add-remote far {address}"));
    let nodes = || cluster.sh("node2", "crm_mon -1").unwrap();
    cluster.wait("it is online", || nodes().contains("RemoteOnline: [ far ]"));

    cluster.must("node2", "cluster node remove-remote far");
    assert!(!cluster.sh("node1", "cibadmin --query").unwrap().contains("\"far\""));

    cluster.signal("far", "systole remote", Signal::SIGTERM).unwrap();
    cluster.wait("the remote daemon has ended", || {
        let all = cluster.processes("far").unwrap();
        !all.iter().any(|(_, line)| line.contains("systole remote"))
    });
    works_inside_of_a_machine(&cluster);
}

/// The host `far` stands in for the inside of a VM. On cluster nodes the VM is only a state file, so it can
/// migrate without an interruption.
fn works_inside_of_a_machine(cluster: &Cluster) {
    const NOTE: &str = "test -e /run/resource-agents/dummy-machine.state";
    const STATE: &str = "/run/resource-agents/dummy-app.state";
    let machine = "resource create machine ocf:systole:dummy op monitor interval=1s meta \
                   allow-migrate=true remote-allow-migrate=true";
    cluster.must("node1", machine);
    let address = cluster.address("far").unwrap();
    add_far(cluster, &format!("add-guest inside machine remote-addr={address}"));
    let is_online =
        || cluster.sh("node2", "crm_mon -1").is_ok_and(|s| s.contains("GuestOnline: [ inside ]"));
    cluster.wait("the guest node is online", is_online);
    cluster.must("node1", "resource create app ocf:systole:dummy op monitor interval=1s");
    cluster.must("node1", "resource move app inside --wait=100");
    let started = || cluster.sh("far", &format!("stat -c %Y.%i {STATE}"));
    let before = started().unwrap();
    cluster.sh("far", "attrd_updater -n colour -U blue").unwrap();
    let has_attribute =
        || cluster.sh("node2", "crm_mon -1 -A").is_ok_and(|seen| seen.contains("blue"));
    cluster.wait("it has an attribute", has_attribute);

    let has_machine = |node: &str| cluster.sh(node, NOTE).is_ok();
    let home = if has_machine("node1") { "node1" } else { "node2" };
    let other = cluster.another(&[home]);
    cluster.must(home, &format!("resource move machine {other} --wait=100"));
    assert!(has_machine(other) && !has_machine(home), "the machine has moved");
    cluster.wait("the guest node is still online", is_online);
    assert_eq!(started().unwrap(), before, "what runs inside does not notice");
    assert!(has_attribute(), "nothing is forgotten");
    cluster.sh("far", &format!("rm {STATE}")).unwrap();
    cluster.wait("the other node looks after it", || started().is_ok());

    cluster.must("node1", "cluster node remove-guest inside");
    let runs_on = |node: &&String| cluster.sh(node, &format!("test -e {STATE}")).is_ok();
    cluster.wait("it has moved out", || cluster.nodes().iter().filter(runs_on).count() == 1);
    assert!(started().is_err(), "it was stopped inside");
    assert!(has_machine(other), "the machine goes on");
}
