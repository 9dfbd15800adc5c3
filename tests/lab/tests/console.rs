//! The console in a browser (Chromium, driven through WebDriver) on a running cluster. With
//! `SYSTOLE_PICTURES=DIRECTORY` the test also saves the screenshots of `manual/src/screenshots`.

mod administrator;
mod applications;
mod confirmations;
mod forms;
mod incidents;
mod liveness;
mod overview;
mod packaged;
mod readiness;
mod routine;
mod service;
mod sessions;
mod updates;
mod validation;
mod volumes;

use std::path::Path;
use std::time::Duration;

use nix::sys::signal::Signal;
use serde_json::{Value, json};
use tests_lab::{Cluster, PASSWORD};

const URL: &str = "http://127.0.0.1:7630";
const DRIVER: &str = "http://127.0.0.1:9515";
/// WebDriver's key for an element reference.
const ELEMENT: &str = "element-6066-11e4-a52e-4f735466cecf";
/// WebDriver's key codes.
const TAB: &str = "\u{e004}";
const ENTER: &str = "\u{e007}";
const ESCAPE: &str = "\u{e00c}";
/// Returns the focused element, if the focus is visible.
const FOCUS: &str = "const at = document.activeElement;
    return getComputedStyle(at).outlineStyle === 'solid' ? at.innerText.trim() : ''";

/// `ann` has read-only access to everything.
const RULES: &str = r#"<acls><acl_role id="look"><acl_permission id="look-1" kind="read" xpath="/cib"/>
</acl_role><acl_target id="ann"><role id="look"/></acl_target></acls>"#;

/// A browser, by default on the first node, where the server runs as well.
struct Browser<'a> {
    cluster: &'a Cluster,
    host: &'a str,
    session: String,
    /// The console that it opens.
    url: String,
}

impl<'a> Browser<'a> {
    fn start(cluster: &'a Cluster) -> Browser<'a> {
        Browser::start_on(cluster, "node1")
    }

    fn start_on(cluster: &'a Cluster, host: &'a str) -> Browser<'a> {
        let driver = "exec chromedriver --port=9515 >/run/driver.log 2>&1";
        cluster.spawn(host, &["sh", "-c", driver]).unwrap();
        let mut browser = Browser { cluster, host, session: String::new(), url: URL.to_owned() };
        let ready = || browser.call("GET", "/status", &json!({}))["ready"] == true;
        cluster.wait("the browser's driver is ready", ready);
        let options = json!({ "args": [
            "--headless=new", "--no-sandbox", "--disable-gpu", "--disable-dev-shm-usage",
            "--user-data-dir=/run/chromium", "--window-size=1100,800",
        ] });
        let timeouts = json!({ "script": 80_000 });
        let always = json!({ "goog:chromeOptions": options, "timeouts": timeouts, "acceptInsecureCerts": true });
        let wanted = json!({ "capabilities": { "alwaysMatch": always } });
        let begun = browser.call("POST", "/session", &wanted);
        browser.session = format!("/session/{}", begun["sessionId"].as_str().expect("a session"));
        browser
    }

    /// The value that the driver returns; an object with `error` if it fails.
    fn call(&self, method: &str, path: &str, body: &Value) -> Value {
        let (url, body) = (format!("{DRIVER}{}{path}", self.session), body.to_string());
        let mut words = vec!["curl", "--silent", "--request", method, &url];
        if method == "POST" {
            words.extend(["--header", "Content-Type: application/json", "--data", &body]);
        }
        let output = self.cluster.exec(self.host, &words, Duration::from_secs(90)).unwrap();
        let mut answer: Value = serde_json::from_str(&output.stdout).unwrap_or_default();
        answer["value"].take()
    }

    fn open(&self, path: &str) {
        self.call("POST", "/url", &json!({ "url": format!("{}{path}", self.url) }));
    }

    fn script(&self, script: &str) -> Value {
        self.call("POST", "/execute/sync", &json!({ "script": script, "args": [] }))
    }

    fn text(&self) -> String {
        self.script("return document.body.innerText").as_str().unwrap_or_default().to_owned()
    }

    #[track_caller]
    fn wait_text(&self, text: &str) {
        let mut last = String::new();
        self.cluster.wait(&format!("the page says '{text}'"), || {
            let page = self.text();
            let is_there = page.contains(text);
            if !is_there && page != last {
                println!("no '{text}' yet in:\n{page}\n");
                last = page;
            }
            is_there
        });
    }

    #[track_caller]
    fn element(&self, using: &str, value: &str) -> String {
        let found = self.call("POST", "/element", &json!({ "using": using, "value": value }));
        let id = found[ELEMENT].as_str();
        id.unwrap_or_else(|| panic!("no {value} in: {}", self.text())).to_owned()
    }

    #[track_caller]
    fn click(&self, using: &str, value: &str) {
        // A live page may replace the element before it is clicked.
        self.cluster.wait(&format!("{value} is clicked"), || {
            let element = self.element(using, value);
            let answer = self.call("POST", &format!("/element/{element}/click"), &json!({}));
            answer["error"] != "stale element reference"
        });
    }

    #[track_caller]
    fn enter(&self, css: &str, text: &str) {
        let element = self.element("css selector", css);
        self.call("POST", &format!("/element/{element}/value"), &json!({ "text": text }));
    }

    /// Sends keys in sequence to the focused element.
    fn press(&self, keys: &str) {
        let steps = |key: char| {
            ["keyDown", "keyUp"].map(|step| json!({ "type": step, "value": key.to_string() }))
        };
        let steps: Vec<Value> = keys.chars().flat_map(steps).collect();
        let keyboard = json!({ "type": "key", "id": "keyboard", "actions": steps });
        self.call("POST", "/actions", &json!({ "actions": [keyboard] }));
    }

    /// Tabs until the element with this text has the focus.
    #[track_caller]
    fn tab_to(&self, text: &str) {
        let mut seen: Vec<Value> = Vec::new();
        while seen.last().is_none_or(|last| last != text) {
            assert!(seen.len() < 50, "the focus does not get to '{text}': {seen:?}");
            self.press(TAB);
            seen.push(self.script(FOCUS));
        }
    }

    #[track_caller]
    fn wait_focus(&self, id: &str) {
        let has_focus = || self.script("return document.activeElement.id") == id;
        self.cluster.wait(&format!("the focus is on #{id}"), has_focus);
    }

    fn log_in(&self, password: &str) {
        self.script("document.getElementById('user').value = 'ann'");
        self.enter("#password", password);
        self.click("css selector", "main button");
    }

    /// Logs in, and waits for the overview.
    fn enter_console(&self) {
        self.open("/");
        self.log_in(PASSWORD);
        self.wait_text("This partition has");
    }

    /// Replaces the content of a field.
    fn set(&self, id: &str, value: &str) {
        self.script(&format!("document.getElementById('{id}').value = ''"));
        self.enter(&format!("#{id}"), value);
    }

    /// Presses the main button, and waits for the next page.
    #[track_caller]
    fn submit(&self, next: &str) {
        self.click("css selector", "main .actions button");
        self.wait_text(next);
    }

    /// Presses the main button, again while the next page loads, and sends the form once more when that has come.
    #[track_caller]
    fn submit_repeatedly(&self, next: &str) {
        let sent = self.script(
            "const button = document.querySelector('main .actions button');
            const body = new URLSearchParams(new FormData(button.form, button)).toString();
            setTimeout(() => button.click());
            setTimeout(() => button.click(), 60);
            return [button.form.getAttribute('action'), body]",
        );
        self.wait_text(next);

        let again = self.script(&format!(
            "return fetch({}, {{ method: 'POST', body: new URLSearchParams({}) }}).then((r) => r.text())",
            sent[0], sent[1]
        ));
        assert!(again.as_str().is_some_and(|page| page.contains(next)), "{again}");
    }

    /// Sends a browser emulation command.
    fn emulate(&self, command: &str, params: &Value) {
        let body = json!({ "cmd": format!("Emulation.{command}"), "params": params });
        self.call("POST", "/goog/cdp/execute", &body);
    }

    /// Checks that the page fits a desktop and a phone, and saves screenshots of both if they are enabled.
    #[track_caller]
    fn check_layout(&self, name: &str) {
        for (name, width) in [(name, 1280), (&format!("phone-{name}"), 375)] {
            let size =
                json!({ "width": width, "height": 760, "deviceScaleFactor": 1, "mobile": false });
            self.emulate("setDeviceMetricsOverride", &size);
            let needed = self.script("return document.documentElement.scrollWidth");
            self.picture(name, width, "light");
            assert!(needed.as_u64().unwrap() <= u64::from(width), "{name} is {needed} px wide");
        }
        self.emulate("clearDeviceMetricsOverride", &json!({}));
    }

    /// Checks that no link of the overview, or of a page that it links to, is refused. Returns the menu.
    #[track_caller]
    fn open_each_link(&self) -> Vec<String> {
        self.open("/");
        let refused = self.script(
            "const links = (page) => [...page.querySelectorAll('a[href^=\"/\"]')].map((a) => a.getAttribute('href'));
            return (async () => {
                const paths = new Set(links(document));
                const first = new Set(paths);
                const refused = [];
                for (const path of paths) {
                    const response = await fetch(path);
                    if (response.status === 403) refused.push(path);
                    if (!first.has(path)) continue;
                    const page = new DOMParser().parseFromString(await response.text(), 'text/html');
                    links(page).forEach((next) => paths.add(next));
                }
                return refused;
            })()",
        );
        assert_eq!(refused, json!([]));
        self.text_of("header nav").lines().map(str::to_owned).collect()
    }

    /// Chooses the option with this text in the list with this id.
    #[track_caller]
    fn choose(&self, id: &str, text: &str) {
        self.click("xpath", &format!("//select[@id='{id}']/option[.='{text}']"));
    }

    /// The text of the first element that matches; empty if there is none.
    fn text_of(&self, css: &str) -> String {
        let text =
            self.script(&format!("return document.querySelector({})?.innerText", json!(css)));
        text.as_str().unwrap_or_default().replace('\u{a0}', " ")
    }

    /// Saves a screenshot with this width and colour scheme, if screenshots are enabled.
    fn picture(&self, name: &str, width: u32, scheme: &str) {
        let Some(directory) = std::env::var_os("SYSTOLE_PICTURES") else { return };
        let feature = json!({ "name": "prefers-color-scheme", "value": scheme });
        self.emulate("setEmulatedMedia", &json!({ "features": [feature] }));
        let mut size =
            json!({ "width": width, "height": 760, "deviceScaleFactor": 1, "mobile": true });
        self.emulate("setDeviceMetricsOverride", &size);
        size["height"] =
            self.script("return Math.min(document.documentElement.scrollHeight, 2000)");
        self.emulate("setDeviceMetricsOverride", &size);
        let picture = self.call("GET", "/screenshot", &json!({}));
        self.emulate("clearDeviceMetricsOverride", &json!({}));
        let path = Path::new(&directory).join(format!("{name}.png"));
        std::fs::write(&path, picture.as_str().unwrap()).unwrap();
        let decode = "base64 --decode \"$0\" >\"$0.new\" && mv \"$0.new\" \"$0\"";
        let done = std::process::Command::new("sh").args(["-c", decode]).arg(&path).status();
        assert!(done.unwrap().success());
    }
}

const OPTIONS: &str = "--tls off --listen 127.0.0.1:7630";

/// Starts a cluster, and the server on its first node as the cluster's own user.
fn start() -> Cluster {
    let cluster = Cluster::with_web("console", OPTIONS);
    wait_healthy(&cluster);
    cluster
}

fn wait_healthy(cluster: &Cluster) {
    let healthy = || cluster.sh("node1", &format!("curl --silent --fail {URL}/health")).is_ok();
    cluster.wait("the server answers", healthy);
}

/// Enables ACLs, under which `ann` may write the whole CIB.
fn make_administrator(cluster: &Cluster) {
    cluster.must("node1", "acl role create all write xpath=/cib");
    cluster.must("node1", "acl user create ann all");
    cluster.must("node1", "acl enable");
}

/// Logs in, finds the manually moved resource `web`, and stops and starts it, using only the keyboard.
fn work_with_keys(browser: &Browser<'_>) {
    let cluster = browser.cluster;
    // The window was never clicked, and an unfocused window shows no focus indicators.
    browser.emulate("setFocusEmulationEnabled", &json!({ "enabled": true }));
    browser.open("/login");
    browser.wait_focus("user");
    browser.press(&format!("ann{TAB}{PASSWORD}{ENTER}"));
    browser.wait_text("This partition has quorum");
    browser.tab_to("Skip to the content");
    browser.press(ENTER);
    browser.wait_focus("main");
    browser.tab_to("web");
    browser.press(ENTER);
    browser.wait_text("Restart");

    browser.tab_to("Clusters");
    browser.press(ENTER);
    browser.tab_to("All clusters");
    browser.press(ESCAPE);
    assert_eq!(browser.script("return document.querySelector('.menu').open"), false);

    // The focus stays where it is while the page changes.
    let reasons = "Reasons for and against each node";
    browser.tab_to(reasons);
    cluster.must("node1", "resource clear web");
    let is_free = || !browser.text().contains("Let the cluster choose the node");
    cluster.wait("the page has changed", is_free);
    assert_eq!(browser.script(FOCUS), reasons);

    let runs = || {
        let status = cluster.json("node1", "status").unwrap();
        let mut all = status["resources"].as_array().unwrap().iter();
        all.any(|known| known["id"] == "web" && known["nodes"][0].is_string())
    };
    for (action, title, starts) in [
        ("Stop", "Stop web, and keep it stopped", false),
        ("Start", "Start web", true),
        ("Stop managing", "Stop managing web", true),
        ("Resume managing", "Resume managing web", true),
    ] {
        cluster.settle();
        browser.tab_to(action);
        browser.press(ENTER);
        browser.wait_text("\nEffects\n");
        browser.tab_to(title);
        browser.press(ENTER);
        browser.wait_text("Done.");
        cluster.wait(title, || runs() == starts);
    }

    // A form, its preview and its confirmation.
    cluster.settle();
    browser.tab_to("Edit");
    browser.press(ENTER);
    browser.wait_text("Edit web");
    browser.tab_to("Skip to the content");
    browser.press(ENTER);
    browser.press(&format!("{TAB}site{ENTER}"));
    browser.wait_text("Change web?");
    browser.tab_to("Change web");
    browser.press(ENTER);
    browser.wait_text("part of site");

    // With a mouse, the exact times appear as tooltips.
    browser.tab_to("Exact times");
    browser.press(ENTER);
    let time = "return document.querySelector('#operations details[open] time').innerText";
    let time = browser.script(time);
    assert!(time.as_str().is_some_and(|time| time.starts_with("20")), "{time}");
}

#[test]
#[ignore = "needs root and packages"]
fn an_operator_sees_a_failover_and_moves_and_repairs_a_resource() {
    let cluster = start();
    cluster.make_fence_devices();
    cluster.must("node1", "resource create web ocf:systole:dummy meta resource-stickiness=1000");
    cluster.must("node1", "resource move web node2");
    cluster.settle();
    // Stickiness keeps the resource on its node.
    cluster.must("node1", "resource clear web");
    cluster.must("node1", "resource create db ocf:systole:stateful --promotable");
    cluster.settle();
    cluster
        .must("node1", "constraint order db-clone web --first-action promote --then-action start");
    cluster.must("node1", "constraint colocation web db-clone --score=50");
    cluster.settle();
    let browser = Browser::start(&cluster);

    // The login form redirects back to the requested page.
    browser.open("/resources/web");
    browser.log_in("wrong");
    browser.wait_text("Not logged in");
    browser.log_in(PASSWORD);
    browser.wait_text("Restart");

    // A node fails, and the page updates without a reload.
    browser.open("/");
    browser.wait_text("Healthy: ");
    for (name, width, scheme) in
        [("overview", 1000, "light"), ("overview-dark", 1000, "dark"), ("phone", 375, "light")]
    {
        browser.picture(name, width, scheme);
    }

    // Constraints as a graph with linked boxes, and as text.
    browser.open("/graph");
    browser.wait_text("db-clone is promoted before web starts");
    browser.picture("graph", 1000, "light");
    browser.picture("phone-graph", 375, "dark");
    browser.click("css selector", "svg a[href='/resources/web']");
    browser.wait_text("Restart");
    browser.picture("phone-resource", 375, "light");
    browser.open("/");
    browser.wait_text("Healthy: ");
    browser.script("window.kept = true");
    // A rebooted node could be back before the page is checked.
    cluster.must("node1", "property set stonith-action=off");
    cluster.power_off("node2").unwrap();
    let place = "return document.querySelector('#resources a[href=\"/resources/web\"]')\
                 .closest('tr').cells[2].innerText.trim()";
    let mut to = String::new();
    cluster.wait("the page shows the resource on another node", || {
        to = browser.script(place).as_str().unwrap_or_default().to_owned();
        ["node1", "node3"].contains(&to.as_str())
    });
    assert!(browser.text().contains("node2 is offline"), "{}", browser.text());
    assert_eq!(browser.script("return window.kept"), true, "the page was loaded again");
    browser.picture("failover", 1000, "dark");

    // The effect of a move is shown before it happens.
    let other = if to == "node1" { "node3" } else { "node1" };
    browser.open("/resources/web");
    browser.picture("resource", 1000, "light");
    browser.enter("#node", other);
    browser.click("css selector", "#actions button");
    browser.wait_text("\nEffects\n");
    let effects = browser.script("return document.getElementById('effects').innerText");
    assert!(effects.as_str().unwrap().contains(other), "{effects}");
    browser.picture("move", 1000, "light");
    let on = |node: &str| {
        let status = cluster.json("node1", "status").unwrap();
        let mut all = status["resources"].as_array().unwrap().iter();
        all.any(|known| known["id"] == "web" && known["nodes"][0] == node)
    };
    assert!(on(&to), "nothing has happened yet");
    browser.click("css selector", "main form button");
    browser.wait_text("Done.");
    cluster.wait("it has moved", || on(other));
    // A server restart ends the session, but the change can still be undone.
    let undo = browser.script("return document.querySelector('#done a').getAttribute('href')");
    // This page would reload for the login, which could race with opening the next page.
    browser.call("POST", "/url", &json!({ "url": "about:blank" }));
    cluster.wait("the server has ended", || {
        cluster.signal("node1", "systole-web", Signal::SIGKILL).unwrap() == 0
    });
    // From now on, the server also lists its own cluster as a remote one.
    let token = cluster.must("node1", "web token create ann --state-dir /run/web");
    let list = format!("[berlin]\nurl = {URL}\ntoken_file = /run/web/token");
    for (file, text) in [("token", token.trim()), ("clusters", &list)] {
        cluster.sh("node1", &format!("cat >/run/web/{file} <<'END'\n{text}\nEND\n")).unwrap();
    }
    cluster.serve_web(&format!("{OPTIONS} --clusters /run/web/clusters"));
    wait_healthy(&cluster);
    browser.open(undo.as_str().unwrap());
    browser.log_in(PASSWORD);
    browser.wait_text("Undo the change");
    assert!(browser.text().contains("\nEffects\n"), "{}", browser.text());

    // A failure is cleared.
    let fail = format!("crm_resource --fail --resource web --node {other}");
    cluster.sh("node1", &fail).unwrap();
    browser.open("/resources/web");
    browser.wait_text("Clear failures");
    browser.click("link text", "Clear failures");
    browser.wait_text("Further actions depend on the probe results");
    assert!(!browser.text().contains("cannot be predicted"), "{}", browser.text());
    browser.click("css selector", "main form button");
    browser.wait_text("Done.");
    cluster.wait("the failure is gone", || !browser.text().contains("Clear failures"));
    browser.open("/history");
    browser.wait_text("ann changed the configuration");
    browser.check_layout("history");
    browser.click("xpath", "//*[@id='events']//a[.='Timeline and log']");
    browser.wait_text("\nTimeline\n");
    // The failover predates this server's start, and its page shows the logs of both other nodes.
    browser.open("/history");
    browser.click("link text", "node2 lost power");
    browser.wait_text("node2 fenced");
    browser.click("xpath", "//li[contains(., 'node2 fenced')]/a");
    for node in ["node1", "node3"] {
        browser.wait_text(&format!("{node} Operation 'off' targeting node2"));
    }

    // The menu leads to all clusters.
    browser.click("css selector", "header summary");
    browser.click("link text", "All clusters");
    browser.wait_text("Each name links to that cluster's console");
    cluster.wait("the other cluster has answered", || {
        let text = browser.text();
        !text.contains("Waiting for the first response") && !text.contains("No response since")
    });
    browser.picture("clusters", 1000, "light");
    browser.picture("phone-clusters", 375, "dark");

    work_with_keys(&browser);

    // A read-only user is offered no actions.
    let quoted = RULES.replace('\'', "'\\''");
    let create = format!("cibadmin --create --scope configuration --xml-text '{quoted}'");
    cluster.sh("node1", &create).unwrap();
    browser.open("/resources/web");
    browser.wait_text("Restart");
    cluster.must("node1", "property set enable-acl=true");
    browser.open("/resources/web");
    let text = browser.text();
    assert!(text.contains("ocf:systole:dummy") && !text.contains("Restart"), "{text}");
    for (path, action) in
        [("/resources/web", "Edit"), ("/", "New resource"), ("/nodes/node3", "Fence")]
    {
        browser.open(path);
        assert_eq!(browser.text_of("main a.button"), "", "{action} is offered");
    }
    assert_eq!(browser.open_each_link(), ["Overview", "Constraints", "Planned work"]);
    for path in [
        "/nodes/node3/change?action=fence",
        "/nodes/node3/change?action=standby",
        "/resources/web/change?action=restart",
        "/resources/web/edit",
        "/resources/web/delete",
        "/resources/web/reload",
        "/new-resource",
        "/constraints/new",
    ] {
        browser.open(path);
        assert!(browser.text_of("h1").contains("Permission denied"), "{path}: {}", browser.text());
    }
}
