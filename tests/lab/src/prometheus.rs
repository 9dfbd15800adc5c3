//! A Prometheus server with the shipped alert rules.

use std::collections::BTreeSet;

use serde_json::Value;

use crate::{CLIENT, Cluster, UNPACKED};

/// Runs on the client host, and scrapes the first node.
pub struct Prometheus<'a>(&'a Cluster);

impl<'a> Prometheus<'a> {
    /// `options` are further entries of the job `lab`, such as `scheme: https`.
    pub fn start(cluster: &'a Cluster, options: &str) -> Prometheus<'a> {
        let rules = include_str!("../../../web/monitoring/alerts.yml");
        let config = format!(
            "global: {{scrape_interval: 3s, evaluation_interval: 1s}}\nrule_files: [/run/alerts.yml]\n\
             scrape_configs: [{{job_name: lab, static_configs: [{{targets: ['10.77.0.1:7630']}}], {options}}}]"
        );
        for (file, text) in [("alerts.yml", rules), ("prometheus.yml", config.as_str())] {
            let write = format!("cat >/run/{file} <<'END'\n{text}\nEND\n");
            cluster.sh(CLIENT, &write).expect("the host is on");
        }

        let serve = format!(
            "exec {UNPACKED}/prometheus/usr/bin/prometheus --config.file=/run/prometheus.yml \
             --storage.tsdb.path=/run/prometheus --web.listen-address=127.0.0.1:9090 >/run/prometheus.log 2>&1"
        );
        cluster.spawn(CLIENT, &["sh", "-c", &serve]).expect("the host is on");

        let prometheus = Prometheus(cluster);
        cluster.wait("Prometheus has metrics", || {
            prometheus.query("systole_up")["data"]["result"][0]["value"][1] == "1"
        });
        prometheus
    }

    /// The response of its API, or null.
    pub fn ask(&self, path: &str) -> Value {
        let ask = format!("curl --silent --get http://127.0.0.1:9090/api/v1/{path}");
        serde_json::from_str(&self.0.sh(CLIENT, &ask).unwrap_or_default()).unwrap_or_default()
    }

    pub fn query(&self, text: &str) -> Value {
        self.ask(&format!("query --data-urlencode 'query={text}'"))
    }

    /// The name, resource and node of each alert that is firing.
    pub fn firing(&self) -> BTreeSet<String> {
        let response = self.ask("alerts");
        let alerts = response["data"]["alerts"].as_array().expect("Prometheus is running");
        let describe = |alert: &Value| {
            let labels =
                ["alertname", "resource", "node"].map(|name| alert["labels"][name].as_str());
            Vec::from_iter(labels.into_iter().flatten()).join(" ")
        };
        alerts.iter().filter(|alert| alert["state"] == "firing").map(describe).collect()
    }
}
