//! `systole-web` on a running cluster, queried with curl from another host.

use std::time::{Duration, Instant};

use serde_json::{Value, json};
use tests_lab::{CLIENT, Cluster, PASSWORD, Prometheus, UNPACKED};

const URL: &str = "https://10.77.0.1:7630";

/// The permissions of `ann` once access rules apply.
const RULES: &str = r#"<acls><acl_role id="part">
<acl_permission id="part-1" kind="write" xpath="//primitive[@id='plain']"/>
</acl_role><acl_target id="ann"><role id="part"/></acl_target></acls>"#;

struct Web {
    cluster: Cluster,
    /// The authentication arguments for curl.
    who: String,
}

impl Web {
    /// Starts a cluster, and the server on its first node as the cluster's own user.
    fn start() -> Web {
        let cluster = Cluster::with_web("web", "--listen 10.77.0.1:7630");
        let mut certificate = String::new();
        cluster.wait("the server has a certificate", || {
            certificate = cluster.sh("node1", "cat /run/web/own.crt").unwrap_or_default();
            !certificate.is_empty()
        });
        cluster.sh(CLIENT, &format!("echo '{certificate}' >/run/own.crt")).unwrap();
        let web = Web { cluster, who: String::new() };
        web.cluster.wait("the server answers", || web.ask("GET", "/health", "").0 == 200);
        web
    }

    /// The status and the body of a response; `more` are arguments of curl.
    fn ask(&self, method: &str, path: &str, more: &str) -> (u16, String) {
        let script = format!(
            "curl --silent --cacert /run/own.crt --max-time 70 --request {method} {} {more} \
             --write-out '\n%{{http_code}}' '{URL}{path}'",
            self.who
        );
        let time_limit = Duration::from_secs(90);
        let output = self.cluster.exec(CLIENT, &["sh", "-c", &script], time_limit).unwrap();
        let (body, status) = output.stdout.rsplit_once('\n').unwrap_or_default();
        (status.parse().unwrap_or(0), body.to_owned())
    }

    #[track_caller]
    fn get(&self, path: &str) -> Value {
        let (status, body) = self.ask("GET", path, "");
        assert_eq!(status, 200, "{path}: {body}\n{}", self.log());
        serde_json::from_str(&body).unwrap()
    }

    fn send(&self, method: &str, path: &str, body: &Value, more: &str) -> (u16, Value) {
        let json = format!("--header 'Content-Type: application/json' --data '{body}' {more}");
        let (status, body) = self.ask(method, path, &json);
        (status, serde_json::from_str(&body).unwrap_or(Value::String(body)))
    }

    fn log(&self) -> String {
        self.cluster.sh("node1", "cat /run/web.log").unwrap_or_default()
    }

    fn node_of(&self, resource: &str) -> Option<String> {
        let status = self.get("/api/v1/status");
        let mut all = status["resources"].as_array()?.iter();
        let found = all.find(|known| known["id"] == resource)?;
        found["nodes"][0].as_str().map(str::to_owned)
    }
}

/// Uses the API through a client generated only from its description.
const PROGRAM: &str = r#"
import sys
sys.path.insert(0, "/run")
from systole.client import AuthenticatedClient
from systole.api.resources import create_resource, delete_resource
from systole.api.status import show_status
from systole.models import NewResource, Problem

client = AuthenticatedClient(base_url=sys.argv[1], token=sys.argv[2], verify_ssl="/run/own.crt")
assert len(show_status.sync(client=client).nodes) == 3
new = NewResource(id="made", agent="ocf:systole:dummy")
tried = create_resource.sync(client=client, body=new, dry_run=True)
assert not tried.applied and "made" in str(tried.effects), tried
made = create_resource.sync(client=client, body=new, if_match=f"\"{tried.version}\"")
assert made.applied, made
again = create_resource.sync(client=client, body=new)
assert isinstance(again, Problem), again
assert delete_resource.sync("made", client=client).applied
print("all is well")
"#;

/// A client generated from the API description works.
fn generated_client(web: &Web) {
    let (status, description) =
        web.ask("GET", "/api/v1/openapi.json", "--output /run/openapi.json");
    assert_eq!(status, 200, "{description}");
    let directory = format!("{UNPACKED}/openapi-python-client");
    let python =
        format!("HOME=/run PYTHONPATH={directory} PATH={directory}/bin:$PATH /usr/bin/python3");
    let make = format!(
        "{python} -m openapi_python_client generate --path /run/openapi.json --output-path /run/systole \
         --meta none"
    );
    web.cluster.sh(CLIENT, &make).unwrap();
    let write = format!("cat >/run/program.py <<'END'\n{PROGRAM}\nEND\n");
    web.cluster.sh(CLIENT, &write).unwrap();
    let token = web.who.rsplit(' ').next().unwrap().trim_end_matches('\'');
    let said = web.cluster.sh(CLIENT, &format!("{python} /run/program.py {URL} {token}")).unwrap();
    assert!(said.contains("all is well"), "{said}");
}

/// Prometheus scrapes the metrics, loads all alert rules, and answers the dashboard's queries.
fn monitoring(web: &Web) {
    let token = web.who.rsplit(' ').next().unwrap().trim_end_matches('\'');
    let options = format!(
        "scheme: https, authorization: {{credentials: {token}}}, tls_config: {{ca_file: /run/own.crt}}"
    );
    let prometheus = Prometheus::start(&web.cluster, &options);
    let mut groups = Value::Null;
    web.cluster.wait("all rules have been evaluated", || {
        groups = prometheus.ask("rules")["data"]["groups"].take();
        groups[0]["rules"].is_array() && !groups.to_string().contains("\"health\":\"unknown\"")
    });
    assert!(!groups.to_string().contains("\"health\":\"err\""), "{groups}");
    let dashboard = include_str!("../../../web/monitoring/dashboard.json");
    let dashboard: Value = serde_json::from_str(dashboard).unwrap();
    let panels = dashboard["panels"].as_array().unwrap().iter();
    for target in panels.flat_map(|panel| panel["targets"].as_array().unwrap()) {
        let text = target["expr"].as_str().unwrap().replace("$job", "lab");
        let text = text.replace("$__rate_interval", "1m").replace("$__range", "1m");
        // A panel without a result would be empty.
        web.cluster.wait(&format!("there is a result of {text}"), || {
            let found = prometheus.query(&text);
            found["data"]["result"].as_array().is_some_and(|results| !results.is_empty())
        });
    }
}

/// A second server lists this cluster as a remote one, and reports clusters that do not respond.
fn several_clusters(web: &Web) {
    let token = web.who.rsplit(' ').next().unwrap().trim_end_matches('\'');
    let files = "token_file = /run/web/token\nca_file = /run/web/own.crt";
    let list = format!(
        "[berlin]\nurl = https://10.77.0.1:1\nurl = {URL}\n{files}\n[paris]\nurl = https://10.77.0.1:1\n{files}"
    );
    for (file, text) in [("token", token), ("clusters", &list)] {
        web.cluster.sh("node1", &format!("cat >/run/web/{file} <<'END'\n{text}\nEND\n")).unwrap();
    }
    let serve = "exec setpriv --reuid hacluster --regid haclient --clear-groups /run/tools/systole-web \
                 --state-dir /run/web --listen 10.77.0.1:7631 --clusters /run/web/clusters >/run/second.log 2>&1";
    web.cluster.spawn("node1", &["sh", "-c", serve]).unwrap();
    let ask =
        format!("curl --silent --cacert /run/own.crt {} https://10.77.0.1:7631/clusters", web.who);
    web.cluster.wait("the page has both, and one of them is silent", || {
        let page = web.cluster.sh(CLIENT, &ask).unwrap_or_default();
        // The server's own cluster, and the same cluster as a remote one.
        let answers = page.matches(" of 3</td>").count();
        answers == 2 && page.matches("No response since").count() == 1
    });
}

/// The server, running as `hacluster`, returns the same results as the verbs do as root.
fn same_as_verbs(web: &Web) {
    let verb = |words: &str| -> Value {
        // The exit status is nonzero if there are findings.
        let text = web.cluster.sh("node1", &format!("systole --json {words} || true")).unwrap();
        serde_json::from_str(&text).unwrap()
    };
    for (path, words) in [
        ("health", "health"),
        ("fencing/audit", "stonith audit"),
        ("agents?class=ocf:systole", "resource agents ocf:systole"),
        ("agents/ocf:systole:vip", "resource describe ocf:systole:vip"),
        ("settings?name=token", "property describe token"),
        ("resources/plain/relations", "resource relations plain"),
        ("fail-counts", "resource failcount"),
    ] {
        // Devices are verified periodically, so the results may briefly differ.
        web.cluster.wait(&format!("{path} has what '{words}' finds"), || {
            web.get(&format!("/api/v1/{path}")) == verb(words)
        });
    }
    let found = web.get("/api/v1/configuration/verification?faults=1");
    assert!(found["faults"]["tried"].as_u64() > Some(0), "{found}");
    assert_eq!(found["faults"], verb("verify --faults")["faults"]);
}

/// Objects without a dedicated route are changed through the text syntax.
fn entries(web: &Web) {
    let create = json!({ "text": "alert mail /bin/true recipient root@example.org" });
    let (status, done) = web.send("POST", "/api/v1/entries", &create, "");
    assert_eq!((status, &done["applied"]), (200, &json!(true)), "{done}");
    assert_eq!(web.send("POST", "/api/v1/entries", &create, "").0, 409);
    let (mail, update) = ("/api/v1/entries/alert/mail", json!({ "set": "meta timeout=9s" }));
    let (status, done) = web.send("PATCH", mail, &update, "");
    assert_eq!((status, &done["applied"]), (200, &json!(true)), "{done}");
    let text = web.get("/api/v1/entries?kind=alert")[0]["text"].to_string();
    assert!(text.contains("timeout=9s") && text.contains("root@example.org"), "{text}");
    assert_eq!([web.ask("DELETE", mail, "").0, web.ask("DELETE", mail, "").0], [200, 404]);
}

/// Restore and undo leave agent-owned state unchanged by default.
fn agent_state(web: &Web) {
    let set = |value: &str| {
        web.cluster.must("node1", &format!("node attribute node2 db-data-status={value}"));
    };
    set("LATEST");
    assert_eq!(web.ask("GET", "/api/v1/configuration", "--output /run/backup.xml").0, 200);
    set("DISCONNECT");
    let restore = |query: &str| {
        let path = format!("/api/v1/configuration{query}");
        let (status, body) = web.ask("PUT", &path, "--data-binary @/run/backup.xml");
        assert_eq!(status, 200, "{body}");
        serde_json::from_str::<Value>(&body).unwrap()
    };
    let kept = restore("");
    let line = "node attribute db-data-status of node2 stays DISCONNECT instead of LATEST";
    assert_eq!((&kept["applied"], &kept["left_alone"]), (&json!(false), &json!([line])));
    let reset = restore("?reset_agent_state=true");
    assert_eq!(reset["applied"], true);
    let undo = format!("/api/v1/configuration/history/{}/undo", reset["version"].as_str().unwrap());
    web.cluster.wait("undo leaves it alone as well", || {
        web.ask("POST", &undo, "").1.contains("stays LATEST instead of DISCONNECT")
    });
}

fn status_changes(web: &Web) {
    let attributes = "/api/v1/nodes/node1/transient-attributes";
    let (status, done) = web.send("PATCH", attributes, &json!({ "ping": "100" }), "");
    assert_eq!((status, &done["applied"]), (200, &json!(true)), "{done}");
    assert_eq!(web.get(attributes)["ping"], "100");
    let grant = |checked: bool| {
        let grant = json!({ "action": "grant", "i_have_checked": checked });
        web.send("POST", "/api/v1/tickets/north/actions", &grant, "")
    };
    assert_eq!([grant(false).0, grant(true).0], [422, 200]);
    assert_eq!(web.get("/api/v1/tickets")[0]["granted"], true);
}

#[test]
#[ignore = "needs root and packages"]
fn login_needs_the_password_and_membership_in_the_group() {
    let mut web = Web::start();
    assert_eq!(web.ask("GET", "/api/v1/status", "").0, 401);
    let login = |user: &str, password: &str| {
        let login = json!({ "user": user, "password": password });
        web.send("POST", "/api/v1/session", &login, "--cookie-jar /run/jar").0
    };
    assert_eq!(login("ann", "wrong"), 401);
    assert_eq!(login("eve", PASSWORD), 401);
    assert_eq!(login("ann", PASSWORD), 200, "{}", web.log());
    web.who = "--cookie /run/jar".to_owned();
    assert_eq!(web.get("/api/v1/status")["nodes"].as_array().unwrap().len(), 3);
    let standby = json!({ "action": "standby" });
    let (status, said) = web.send("POST", "/api/v1/nodes/node3/actions", &standby, "");
    assert_eq!(status, 403, "another site may have sent this: {said}");
}

#[test]
#[ignore = "needs root and packages"]
fn a_database_is_created_operated_and_deleted_over_http() {
    let mut web = Web::start();
    web.cluster.make_fence_devices();
    for node in web.cluster.nodes() {
        web.cluster.sh(node, "mount -t tmpfs -o uid=postgres own /var/lib/postgresql").unwrap();
    }
    let token = web.cluster.must("node1", "web token create ann --state-dir /run/web");
    web.who = format!("--header 'Authorization: Bearer {}'", token.trim());
    let new = json!({ "id": "pg", "address": "10.77.0.100", "read_address": "10.77.0.101" });
    assert_eq!(web.send("POST", "/api/v1/databases?dry_run=true", &new, "").0, 400);
    let (status, created) = web.send("POST", "/api/v1/databases", &new, "");
    assert_eq!(status, 200, "{created}");
    let is_redundant = || {
        let instances = web.get("/api/v1/databases")[0]["instances"].as_array().unwrap().clone();
        instances.iter().filter(|i| i["state"] == "streaming" && i["synchronous"] == true).count()
            == 2
    };
    web.cluster.wait("both standbys stream", is_redundant);
    let password = web.cluster.must("node2", "secret get pg password");
    assert!(!web.cluster.sh("node1", "cibadmin --query").unwrap().contains(password.trim()));

    let reader = "<configuration><acls><acl_role id='reader'><acl_permission id='all' kind='read' xpath='/cib'/>\
                  </acl_role><acl_target id='ann'><role id='reader'/></acl_target></acls></configuration>";
    web.cluster
        .sh("node1", &format!("cibadmin --modify --scope configuration -X \"{reader}\""))
        .unwrap();
    web.cluster.must("node1", "property set enable-acl=true");
    assert!(is_redundant());
    assert_eq!(web.get("/api/v1/databases/pg")["primary"], "node1");
    assert_eq!(web.ask("DELETE", "/api/v1/databases/pg", "").0, 403);
    web.cluster.must("node1", "property set enable-acl=false");

    let stale = "--header 'If-Match: \"0.1\"'";
    let order = json!({ "action": "restart" });
    assert_eq!(web.send("POST", "/api/v1/databases/pg/actions", &order, stale).0, 412);

    let act = |order: Value| web.send("POST", "/api/v1/databases/pg/actions", &order, "");
    assert_eq!(
        act(json!({ "action": "switchover", "to": "node3" })).1["database"]["primary"],
        "node3"
    );
    assert_eq!(act(json!({ "action": "rebuild", "node": "node3" })).0, 409);
    assert_eq!(
        act(json!({ "action": "promote", "node": "node2", "accept_data_loss": true })).0,
        409
    );
    assert_eq!(act(json!({ "action": "set", "settings": { "work_mem": "8MB" } })).0, 200);
    web.cluster.wait("the read address is on a standby", || {
        is_redundant() && web.node_of("pg-read-address").is_some_and(|node| node != "node3")
    });

    web.cluster.sh("node2", "nft add table ip t; nft add chain ip t c '{ type filter hook output priority 0; }'; nft add rule ip t c tcp dport 5432 drop").unwrap();
    web.cluster.wait("the metrics show the standby", || {
        web.ask("GET", "/metrics", "")
            .1
            .contains("systole_resource_problem{node=\"node2\",resource=\"pg\"} 1")
    });
    assert!(web.ask("GET", "/", "").1.contains("not streaming"));
    assert_eq!(web.ask("DELETE", "/api/v1/databases/pg", "").0, 200);
    assert_eq!(web.get("/api/v1/databases"), json!([]));
}

#[test]
#[ignore = "needs root and packages"]
fn an_address_is_moved_over_http() {
    let mut web = Web::start();
    let token = web.cluster.must("node1", "web token create ann --state-dir /run/web");
    web.who = format!("--header 'Authorization: Bearer {}'", token.trim());

    let vip = "10.77.0.100".parse().unwrap();
    web.cluster.make_fence_devices();
    web.cluster.make_vip("vip", vip, "");
    let watch = web.cluster.watch(vip);
    let old = web.cluster.wait_owner(&watch, None);

    let actions = format!("/api/v1/nodes/{old}/actions");
    let (status, said) = web.send("POST", &actions, &json!({ "action": "standby" }), "");
    assert_eq!(status, 200, "{said}");

    let new = web.cluster.wait_owner(&watch, Some(&old));
    web.cluster
        .wait("the API names the node that answers", || web.node_of("vip").as_ref() == Some(&new));
    assert_eq!(web.cluster.owners(&watch), [old, new]);
}

#[test]
#[ignore = "needs root and packages"]
fn the_cluster_is_shown_changed_and_watched_over_http() {
    let mut web = Web::start();
    web.cluster.make_fence_devices();
    web.cluster
        .must("node1", "resource create plain ocf:systole:dummy meta resource-stickiness=100");
    web.cluster.must("node1", "resource create murky ocf:systole:dummy fake=s3cret");
    web.cluster.settle();
    web.cluster.must("node1", "secret stash murky fake");
    web.cluster.settle();

    let token = web.cluster.must("node1", "web token create ann --state-dir /run/web");
    web.who = format!("--header 'Authorization: Bearer {}'", token.trim());

    same_as_verbs(&web);
    entries(&web);
    agent_state(&web);
    let secrets = web.get("/api/v1/secrets");
    let named = json!({ "resource": "murky", "parameter": "fake" });
    assert!(secrets.as_array().unwrap().contains(&named), "{secrets}");

    // A stale version is refused, and a dry run changes nothing.
    let from = web.node_of("plain").unwrap();
    let to = if from == "node2" { "node3" } else { "node2" };
    let wish = json!({ "action": "move", "node": to });
    let actions = "/api/v1/resources/plain/actions";
    let (status, said) = web.send("POST", actions, &wish, "--header 'If-Match: \"0.1\"'");
    assert_eq!(status, 412, "{said}");
    let (status, told) = web.send("POST", &format!("{actions}?dry_run=true"), &wish, "");
    assert_eq!((status, &told["applied"]), (200, &json!(false)), "{told}");
    let effects = told["effects"].to_string();
    assert!(effects.contains("plain") && effects.contains(to), "{told}");
    assert!(web.get("/api/v1/constraints").as_array().unwrap().is_empty());

    // The right version is accepted, and the resource moves.
    let version = format!("--header 'If-Match: \"{}\"'", told["version"].as_str().unwrap());
    let (status, done) = web.send("POST", actions, &wish, &version);
    assert_eq!((status, &done["applied"]), (200, &json!(true)), "{done}");
    web.cluster.wait("it has moved", || web.node_of("plain").as_deref() == Some(to));
    let (status, done) = web.send("POST", actions, &json!({ "action": "clear" }), "");
    assert!(status == 200 && !done["effects"].to_string().contains("plain"), "{done}");
    let past = web.get("/api/v1/configuration/history");
    let last = past.as_array().unwrap().last().unwrap();
    assert_eq!((&last["user"], &last["client"]), (&json!("ann"), &json!("systole-web")), "{last}");
    for path in ["nodes", "fencing", "membership", "resources", "properties"] {
        web.get(&format!("/api/v1/{path}"));
    }
    let why = web.get("/api/v1/resources/plain/explanation");
    assert!(why["verdict"].as_str().unwrap().contains(to), "{why}");

    // The event stream shows a failover live.
    let watch = format!(
        "exec curl --silent --no-buffer --cacert /run/own.crt {} {URL}/api/v1/events >/run/events",
        web.who
    );
    web.cluster.spawn(CLIENT, &["sh", "-c", &watch]).unwrap();
    let events = || web.cluster.sh(CLIENT, "cat /run/events").unwrap_or_default();
    let mut minutes = 10;
    web.cluster.wait("a change of the configuration is in the events", || {
        minutes += 1;
        let option = format!("property set cluster-recheck-interval={minutes}min");
        web.cluster.must("node1", &option);
        events().lines().any(|event| {
            event.contains("\"type\":\"configuration\"")
                && event.contains("\"path\":\"/cib/configuration/crm_config/")
        })
    });
    assert!(events().contains("\"user\":\"root\",\"client\":\"systole\""), "{}", events());
    web.cluster.power_off(to).unwrap();
    let moved = format!("\"change\":\"started\",\"from\":\"{to}\"");
    web.cluster.wait("the failover is in the events", || {
        let events = events();
        let own = |line: &str| line.contains("\"resource\":\"plain\"") && line.contains(&moved);
        events.lines().any(own) && events.contains("\"type\":\"fencing-ended\"")
    });

    let past = web.get("/api/v1/transitions");
    let last = past.as_array().unwrap().last().unwrap();
    let id = last["id"].as_str().unwrap();
    assert_eq!(web.get(&format!("/api/v1/transitions/{id}")), *last);

    // Load balancers and Prometheus.
    let here = web.node_of("plain").as_deref() == Some("node1");
    let expected = if here { 200 } else { 503 };
    web.cluster.wait("the check follows the start", || {
        web.ask("GET", "/primary?resource=plain", "").0 == expected
    });
    assert_eq!(web.ask("GET", "/replica?resource=plain", "").0, 503);
    let (status, metrics) = web.ask("GET", "/metrics", "");
    assert_eq!(status, 200, "{metrics}");
    assert!(metrics.contains("systole_detection_seconds_count 1"), "{metrics}");
    assert!(metrics.contains("ha_cluster_corosync_quorate 1"), "{metrics}");
    for daemon in ["systole_queue_length{queue=\"ring\"} ", "systole_planning_seconds_count "] {
        assert!(metrics.contains(daemon), "{metrics}");
    }

    monitoring(&web);
    generated_client(&web);
    several_clusters(&web);

    // A node gets an attribute, and is fenced.
    web.cluster.wait_formed();
    let other = web.cluster.another(&["node1", to]);
    let node = format!("/api/v1/nodes/{other}");
    let site = json!({ "attributes": { "site": "north" } });
    let (status, done) = web.send("PATCH", &node, &site, "");
    assert_eq!((status, &done["applied"]), (200, &json!(true)), "{done}");
    let nodes = web.get("/api/v1/nodes");
    let mut nodes = nodes.as_array().unwrap().iter();
    assert!(nodes.any(|node| node["name"] == other && node["attributes"]["site"] == "north"));
    let since = Instant::now();
    let fence = json!({ "action": "fence" });
    let (status, done) = web.send("POST", &format!("{node}/actions"), &fence, "");
    assert_eq!((status, &done["applied"]), (200, &json!(true)), "{done}");
    assert!(web.cluster.fenced(since).contains(other));
    web.cluster.wait_formed();
    status_changes(&web);

    // A drill continues in the background.
    let drills = "/api/v1/fencing/drills";
    let (status, done) = web.send("POST", drills, &json!({ "node": other }), "");
    assert_eq!((status, &done["applied"]), (200, &json!(true)), "{done}");
    let mut latest = Value::Null;
    web.cluster.wait("the drill has ended", || {
        latest = web.get(drills)["latest"].take();
        latest["state"] != "running"
    });
    assert_eq!(latest["state"], "passed", "{latest}");

    // The access rules apply.
    let rules = RULES.replace('\'', "'\\''");
    let script = format!(
        "cibadmin --replace --scope acls --xml-text '{rules}' || \
         cibadmin --create --scope configuration --xml-text '{rules}'"
    );
    web.cluster.sh("node1", &script).unwrap();
    web.cluster.must("node1", "property set enable-acl=true");
    let (status, seen) = web.ask("GET", "/api/v1/configuration", "");
    assert!(status == 200 && seen.contains("plain") && !seen.contains("murky"), "{seen}");
    assert_eq!(web.ask("DELETE", "/api/v1/resources/murky", "").0, 404);
    let options = json!({ "enable-acl": "false" });
    assert_eq!(web.send("PATCH", "/api/v1/properties", &options, "").0, 403);
    let closed = ["configuration/history", "configuration/verification", "fencing/audit"];
    for path in closed.iter().chain(&["membership", "transitions"]) {
        assert_eq!(web.ask("GET", &format!("/api/v1/{path}"), "").0, 403, "{path}");
    }
    assert_eq!(web.ask("GET", "/metrics", "").0, 403);
    let priority = json!({ "meta": { "priority": "3" } });
    let (status, done) = web.send("PATCH", "/api/v1/resources/plain", &priority, "");
    assert_eq!((status, &done["effects"]), (200, &Value::Null), "{done}");
}

#[test]
#[ignore = "needs root and packages"]
fn a_read_only_token_monitors_and_changes_nothing() {
    let mut web = Web::start();
    let token = web.cluster.must("node1", "web token create --read-only --state-dir /run/web");
    web.who = format!("--header 'Authorization: Bearer {}'", token.trim());

    for path in ["/metrics", "/api/v1/status", "/api/v1/health"] {
        assert_eq!(web.ask("GET", path, "").0, 200, "{path}");
    }
    for path in ["/api/v1/configuration", "/api/v1/backup"] {
        assert_eq!(web.ask("GET", path, "").0, 403, "{path}");
    }
    let new = json!({ "id": "x", "agent": "ocf:systole:dummy" });
    assert_eq!(web.send("POST", "/api/v1/resources", &new, "").0, 403);
}
