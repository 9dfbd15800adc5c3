//! The traces of a failover, as a collector receives them.

use serde_json::{Value, json};
use tests_lab::{CLIENT, Cluster, UNPACKED, systole};

/// A strict collector that only accepts what the protocol defines. Real ones ignore unknown fields.
const COLLECTOR: &str = r#"
import base64, http.server, json
from google.protobuf import json_format
from opentelemetry.proto.collector.trace.v1.trace_service_pb2 import ExportTraceServiceRequest

IDS = {"traceId": 16, "spanId": 8, "parentSpanId": 8}

def with_binary_ids(value):
    """Protobuf itself has Base64 where OTLP has hexadecimal ids."""
    if isinstance(value, list):
        return [with_binary_ids(item) for item in value]
    if not isinstance(value, dict):
        return value
    value = {name: with_binary_ids(item) for name, item in value.items()}
    for name in value.keys() & IDS.keys():
        binary = bytes.fromhex(value[name])
        assert len(binary) == IDS[name], name
        value[name] = base64.b64encode(binary).decode()
    return value

class Collector(http.server.BaseHTTPRequestHandler):
    def do_POST(self):
        body = self.rfile.read(int(self.headers["Content-Length"]))
        status, file = 200, "/run/traces"
        try:
            assert self.path == "/v1/traces", self.path
            assert self.headers["Content-Type"] == "application/json", self.headers
            assert self.headers["X-Token"] == "s3cret,1", self.headers
            json_format.ParseDict(with_binary_ids(json.loads(body)), ExportTraceServiceRequest())
        except Exception as error:
            status, file, body = 400, "/run/refused", f"{error!r}: {body}".encode()
        with open(file, "ab") as file:
            file.write(body + b"\n")
        self.send_response(status)
        self.send_header("Content-Length", "2")
        self.end_headers()
        self.wfile.write(b"{}")

http.server.ThreadingHTTPServer(("", 4318), Collector).serve_forever()
"#;

/// All spans that the collector has received.
fn spans(cluster: &Cluster) -> Vec<Value> {
    let read = |file: &str| {
        let read = format!("cat /run/{file} 2>/dev/null || true");
        cluster.sh(CLIENT, &read).unwrap()
    };
    assert_eq!(read("refused"), "");
    // The last line may not be complete yet.
    let requests = read("traces");
    let requests = requests.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok());
    let spans = requests.filter_map(|request| {
        request["resourceSpans"][0]["scopeSpans"][0]["spans"].as_array().cloned()
    });
    spans.flatten().collect()
}

fn attribute<'a>(span: &'a Value, key: &str) -> &'a Value {
    let mut all = span["attributes"].as_array().unwrap().iter();
    &all.find(|known| known["key"] == key).unwrap()["value"]
}

#[test]
#[ignore = "needs root and packages"]
fn one_node_exports_a_failover_once_the_collector_is_reachable() {
    let program = systole().with_file_name("systole-web");
    assert!(program.is_file(), "{} has to be built first", program.display());
    let lab = Cluster::lab("traces", 3).tool("systole-web", program);
    let cluster = Cluster::start_lab(lab.build().unwrap());
    cluster.make_fence_devices();
    // If the lost node returned and became the DC, it would have no server to export traces.
    cluster.must("node1", "property set stonith-action=off");
    cluster.must("node1", "resource create one ocf:systole:dummy");
    let home = |seen_from: &str| {
        let found = cluster.sh(seen_from, "crm_resource -W -r one 2>&1").unwrap_or_default();
        let mut nodes = cluster.nodes().iter();
        nodes.find(|node| found.contains(&format!("is running on: {node}"))).cloned()
    };
    cluster.wait("the resource runs", || home("node1").is_some());
    cluster.settle();
    let lost = home("node1").unwrap();

    let serve = format!(
        "OTEL_EXPORTER_OTLP_HEADERS=X-Token=s3cret%2C1 exec systole-web --state-dir /run/web --tls off \
         --listen 127.0.0.1:7630 --open-metrics --otlp http://{}:4318 >/run/web.log 2>&1",
        cluster.address(CLIENT).unwrap()
    );
    let metrics = "curl --silent --fail http://127.0.0.1:7630/metrics";
    for node in cluster.nodes() {
        cluster.spawn(node, &["sh", "-c", &serve]).unwrap();
        cluster.wait("the server answers", || cluster.sh(node, metrics).is_ok());
    }
    cluster.power_off(&lost).unwrap();
    let others: Vec<&String> = cluster.nodes().iter().filter(|node| **node != lost).collect();
    cluster.wait("another node runs it", || home(others[0]).is_some_and(|node| node != lost));

    // Events from the collector's downtime are exported afterwards.
    let logs = || -> String {
        others.iter().map(|node| cluster.sh(node, "cat /run/web.log").unwrap()).collect()
    };
    cluster.wait("the log says that traces wait", || logs().contains("cannot send traces"));
    cluster.sh(CLIENT, &format!("cat >/run/collector.py <<'END'\n{COLLECTOR}\nEND\n")).unwrap();
    let collect = format!(
        "PYTHONPATH={UNPACKED}/opentelemetry-proto exec /usr/bin/python3 /run/collector.py \
         >/run/collector.log 2>&1"
    );
    cluster.spawn(CLIENT, &["sh", "-c", &collect]).unwrap();
    let mut all = Vec::new();
    cluster.wait("the collector knows about the failover", || {
        all = spans(&cluster);
        all.iter().any(|span| span["name"] == "start one")
    });

    let is_root = |span: &&Value| span["parentSpanId"].is_null();
    let find = |name: &str| {
        let found = all.iter().find(|span| span["name"] == name);
        let found = found.unwrap_or_else(|| panic!("there is no span '{name}': {all:?}"));
        let mut roots = all.iter().filter(is_root);
        let root = roots.find(|root| root["traceId"] == found["traceId"]).unwrap();
        assert_eq!(found["parentSpanId"], root["spanId"], "{found}");
        assert!(!attribute(root, "systole.reason")["stringValue"].as_str().unwrap().is_empty());
        found
    };
    let start = find("start one");
    assert_eq!(attribute(start, "systole.exit_code"), &json!({ "intValue": "0" }));
    assert_ne!(attribute(start, "systole.node"), &json!({ "stringValue": lost }));
    let fence = find(&format!("fence {lost}"));
    assert_eq!(fence["status"], json!({}), "{fence}");
    find(&format!("detect loss of {lost}"));

    // No other node sent duplicates, no span was dropped, and no log contains the secret.
    let mut traces: Vec<String> =
        all.iter().filter(is_root).map(|root| root["traceId"].to_string()).collect();
    let count = traces.len();
    traces.sort();
    traces.dedup();
    assert_eq!(traces.len(), count, "{all:?}");
    for node in &others {
        let metrics = cluster.sh(node, metrics).unwrap();
        assert!(metrics.contains("\nsystole_traces_dropped_total 0\n"), "{metrics}");
    }
    assert!(!logs().contains("s3cret"), "{}", logs());
}
