//! The standby must answer as the active node does.

use serde_json::Value;
use tests_lab::{Cluster, Lab, UNPACKED};

use super::{DRILL_LIMIT, drill, page, report, start_on, steps};

/// Each node configures it in `/srv/shop.json`. Its page changes with every request.
const SHOP: &str = r#"
import http.server, json, random, socket, socketserver, ssl, threading, time, urllib.request
conf = json.load(open("/srv/shop.json"))
time.sleep(conf.get("delay", 0))
if "tires" in conf: threading.Timer(conf["tires"], conf.update, [{"status": 500}]).start()
class Page(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        status = conf.get("status", 200)
        if "backend" in conf:
            try: urllib.request.build_opener(urllib.request.ProxyHandler({})).open(conf["backend"], timeout=0.5)
            except OSError: status = 502
        self.send_response(status)
        self.end_headers()
        self.wfile.write(f"<title>{conf.get('title', 'Shop')}</title>{socket.gethostname()} {random.random()}".encode())
    def log_message(self, *_): pass
class Echo(socketserver.BaseRequestHandler):
    def handle(self): self.request[1].sendto(self.request[0], self.client_address)
class Tcp(socketserver.ThreadingTCPServer):
    allow_reuse_address, request_queue_size = True, 64
    def handle_error(self, *_): pass
class Tls(Tcp):
    def finish_request(self, request, address):
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(conf.get("certificate", "/srv/shop.pem"))
        with context.wrap_socket(request, server_side=True) as secure: super().finish_request(secure, address)
for server in Tcp(("", 9000), Page), Tls(("", 9443), Page), socketserver.UDPServer((conf.get("udp", "10.77.0.100"), 9000), Echo):
    threading.Thread(target=server.serve_forever).start()
"#;

fn configure(cluster: &Cluster, node: &str, json: &str) {
    cluster.sh(node, &format!("echo '{json}' >/srv/shop.json")).unwrap();
}

fn certificate(name: &str) -> String {
    format!(
        "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN={name} -days 90 \
         -keyout /dev/stdout -out /dev/stdout 2>/dev/null | cat"
    )
}

/// Adds a server with this command to the group `www`, and waits until it listens.
fn add_server(cluster: &Cluster, command: &str, port: u16, timeout_s: u32) {
    let create = format!(
        "systole resource create shop ocf:systole:process 'command={command}' op monitor interval=5s \
         op start timeout={timeout_s}s --group www --wait"
    );
    cluster.sh("node1", &create).unwrap();
    cluster.wait("the drill has its client", || {
        let plan = cluster.sh("node2", "systole drill --dry-run");
        plan.is_ok_and(|plan| plan.contains(&format!("10.77.0.100:{port}")))
    });
}

fn start_shop(name: &str, json: &str, timeout_s: u32) -> Cluster {
    let cluster = start_on(Lab::cluster(name, 2).content("/srv/shop.py", SHOP));
    let pem = cluster.sh("node1", &certificate("shop.example")).unwrap();
    for node in ["node1", "node2"] {
        cluster.sh(node, &format!("echo '{pem}' >/srv/shop.pem")).unwrap();
        configure(&cluster, node, json);
    }
    add_server(&cluster, "/usr/bin/python3 /srv/shop.py", 9443, timeout_s);
    cluster
}

#[track_caller]
fn assert_fails(cluster: &Cluster, options: &str, cause: &str) -> Value {
    let (status, report) = drill(cluster, "node2", options);
    let failed = steps(&report).iter().find(|step| step["verdict"] == "failed");
    let reason = failed.and_then(|step| step["reason"].as_str()).unwrap_or_default();

    assert!(status == "1" && reason.contains(cause), "{cause}: {report}");
    assert_eq!(failed.unwrap()["aftermath"], "www is back on node1");
    assert_eq!(page(cluster).unwrap(), "node1");
    report
}

#[test]
#[ignore = "needs root and packages"]
fn a_standby_that_answers_worse_on_any_port_fails() {
    let cluster = start_shop("drill-worse", "{}", 20);
    let (status, report) = drill(&cluster, "node2", "");
    assert_eq!((&*status, &report["unproven"]), ("0", &Value::Array(Vec::new())));

    cluster.sh("node2", &format!("{} >/srv/other.pem", certificate("wiki.example"))).unwrap();
    for (json, cause) in [
        (r#"{"status": 500}"#, "the HTTP status is 500, and was 200 before"),
        (r#"{"tires": 6}"#, "the HTTP status is 500, and was 200 before"),
        (r#"{"title": "It works"}"#, "another site than before, with the title 'It works'"),
        (r#"{"certificate": "/srv/other.pem"}"#, "its certificate lacks the name shop.example"),
        (r#"{"udp": "127.0.0.1"}"#, "UDP datagrams to 10.77.0.100:9000"),
    ] {
        configure(&cluster, "node2", json);
        let report = assert_fails(&cluster, "", cause);
        assert!(!steps(&report)[0]["reason"].to_string().contains("firewall"));
    }
}

#[test]
#[ignore = "needs root and packages"]
fn another_host_key_fails() {
    // The server is only unpacked, so this machine lacks its user.
    let mut users = std::fs::read_to_string("/etc/passwd").unwrap();
    users += "sshd:x:64022:65534::/run/sshd:/usr/sbin/nologin\n";
    let directory = tempfile::tempdir().unwrap();
    let passwd = directory.path().join("passwd");
    std::fs::write(&passwd, users).unwrap();

    let cluster = start_on(Lab::cluster("drill-sshd", 2).file("/etc/passwd", &passwd));
    for node in ["node1", "node2"] {
        cluster
            .sh(node, "mkdir -p /run/sshd; ssh-keygen -q -t ed25519 -N '' -f /srv/host-key")
            .unwrap();
    }
    let sshd = format!("{UNPACKED}/openssh-server/usr/sbin/sshd -f /dev/null");
    add_server(&cluster, &format!("{sshd} -D -p 2222 -h /srv/host-key"), 2222, 20);
    assert_fails(&cluster, "", "another SSH host key");

    let key = cluster.sh("node1", "cat /srv/host-key").unwrap();
    cluster.sh("node2", &format!("rm /srv/host-key.pub; echo '{key}' >/srv/host-key")).unwrap();
    assert_eq!(drill(&cluster, "node2", "").0, "0");
}

#[test]
#[ignore = "needs root and packages"]
fn a_slow_server_is_waited_for_and_lengthens_the_forecast() {
    let cluster = start_shop("drill-slow", "{}", 120);
    configure(&cluster, "node2", r#"{"delay": 30}"#);

    let (status, report) = drill(&cluster, "node2", "");
    assert!(status == "0" && steps(&report)[0]["measured_ms"].as_u64() > Some(30_000));
    let check = cluster.sh("node2", "systole --json check; true").unwrap();
    let check: Value = serde_json::from_str(&check).unwrap();
    assert!(
        check["forecast"]["rows"][0]["cells"][0]["total_ms"].as_u64() > Some(25_000),
        "{check}"
    );
}

#[test]
#[ignore = "needs root and packages"]
fn a_standby_that_depends_on_the_active_node_fails_the_hard_drill() {
    let cluster = start_shop("drill-depends", "{}", 20);
    let backend = "while :; do python3 -m http.server 7000 --directory /srv; done";
    configure(&cluster, "node2", r#"{"backend": "http://10.77.0.1:7000/"}"#);

    // The backend returns with its host, as an enabled unit would. The drill restarts both nodes.
    let run_backend = || {
        if cluster.sh("node1", "mkdir /run/backend").is_ok() {
            let _ = cluster.spawn("node1", &["sh", "-c", backend]);
        }
    };
    run_backend();
    cluster.spawn("node2", &["systole", "drill", "--yes", "--hard", "--node", "node1"]).unwrap();
    cluster.wait_for(DRILL_LIMIT, "the drill has ended", || {
        run_backend();
        cluster
            .sh("node2", "systole --json drill report; true")
            .is_ok_and(|report| report.contains("verdict"))
    });

    let report = report(&cluster, "node2");
    let failed = steps(&report).iter().find(|step| step["verdict"] == "failed").unwrap();
    assert_eq!(failed["kind"], "power-off");
    assert!(failed["reason"].as_str().unwrap().contains("502"), "{failed}");
    cluster.wait_formed();
    assert_eq!(page(&cluster).unwrap(), "node1");
}

#[test]
#[ignore = "needs root and packages"]
fn a_server_with_only_errors_is_not_proven() {
    let cluster = start_shop("drill-errors", r#"{"status": 502}"#, 20);
    cluster.must("node1", "resource delete www-server --wait=60");
    cluster.sh("node1", "sed -i 's/, socketserver.UDPServer.*:/:/' /srv/shop.py").unwrap();
    cluster.must("node1", "resource restart shop");
    cluster.wait("it listens", || cluster.sh("node1", "ss -ltn | grep :9443").is_ok());

    let (status, report) = drill(&cluster, "node2", "--force");
    assert_eq!((&*status, &report["unproven"][0]), ("1", &"www".into()));
    assert!(report["summary"].as_str().unwrap().contains("HTTP status 502"), "{report}");
    assert!(!cluster.sh("node2", "systole check; true").unwrap().contains(", proven"));
}
