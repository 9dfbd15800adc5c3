//! `/metrics`, for Prometheus.
//!
//! Names and labels starting with `ha_cluster_` match ClusterLabs' `ha_cluster_exporter`, so that its
//! dashboards work. Systole's own start with `systole_`. Values are read at scrape time; only the histograms
//! are accumulated, from the cluster's history.

mod drbd;
mod health;
mod readiness;
mod ring;
mod statistics;
mod timings;

use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use admin_base::dates::Date;
use admin_ops::Cluster;
use admin_ops::judge::forecast::targets;
use admin_ops::judge::readiness::{Effort, Report};
use admin_ops::state::status::health::Health;
use admin_ops::state::status::{ClusterState, Status, role};
use axum::Router;
use axum::extract::{FromRef, State as Shared};
use axum::http::{HeaderName, HeaderValue, StatusCode, header};
use axum::routing::get;
use cib_model::{ResourceKind, Role};
use cib_store::Version;
use cib_xml::Doc;
use crm_api::{Membership, Request, Response};
use crm_fencer::{Ready, State};
use crm_history::{Absence, Transition};
use crm_scheduler::overview::{NodeSort, Overview, RscView, reported_problems};
use prometheus_client::encoding::text::encode;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;
use statistics::Statistics;
use timings::Timings;

use crate::access::{Access, User};
use crate::app::App;
use crate::cached::Cached;
use crate::daemon::Daemon;
use crate::problem::Problem;
use crate::record;
use crate::traces::Traces;

/// Cache lifetime of the values.
const CACHE_TIME: Duration = Duration::from_secs(1);
/// Number of history entries read for the histograms.
const HISTORY_ENTRIES: u32 = 200;
/// Pacemaker's `INFINITY` score.
const INFINITY: i32 = 1_000_000;
/// The `op-status` of an operation that has begun but has no result yet.
const OP_STATUS_PENDING: i32 = -1;

/// The handler's state.
#[derive(Clone)]
pub(crate) struct Source {
    daemon: Daemon,
    access: Arc<Access>,
    /// Whether metrics are served without a login.
    open: bool,
    latest: Arc<Cached<String>>,
    timings: Arc<Timings>,
    traces: Traces,
}

impl FromRef<Source> for Arc<Access> {
    fn from_ref(source: &Source) -> Arc<Access> {
        Arc::clone(&source.access)
    }
}

pub(crate) fn routes<S>(app: &App, open: bool) -> Router<S> {
    let now_ms = u64::try_from(Date::now().epoch()).unwrap_or(0).saturating_mul(1000);
    let source = Source {
        daemon: app.daemon.clone(),
        access: Arc::clone(&app.access),
        open,
        latest: Arc::new(Cached::new(CACHE_TIME)),
        timings: Arc::new(Timings::new(now_ms)),
        traces: app.traces.clone(),
    };
    Router::new().route("/metrics", get(metrics)).with_state(source)
}

type Text = ([(HeaderName, HeaderValue); 1], String);

/// The metrics of this node and its cluster, in the OpenMetrics format.
#[utoipa::path(get, path = "/metrics", operation_id = "metrics", tag = "health", responses(
    (status = 200, description = "The metrics; only `systole_up 0` if the cluster is unavailable",
     body = String, content_type = "application/openmetrics-text"),
    (status = 401, description = "Authentication is required: see --open-metrics", body = Problem),
))]
pub(crate) async fn metrics(
    Shared(source): Shared<Source>,
    user: Result<User, Problem>,
) -> Result<Text, Problem> {
    if !source.open {
        let user = user?;
        if source.daemon.scope(&user.name).await? == cib_store::acl::Scope::Part {
            let text = "this user is restricted by ACLs, but metrics cover the whole cluster";
            return Err(Problem::new(StatusCode::FORBIDDEN, text));
        }
    }

    // This future runs only if the cached text has expired.
    let refresh = async {
        let encoded = match source.daemon.run_as_server(collect).await {
            Ok(collected) => text(&collected, &source.timings, &source.traces),
            Err(problem) => without_cluster(&problem),
        };
        encoded.map_err(|error| Problem::new(StatusCode::INTERNAL_SERVER_ERROR, error.to_string()))
    };
    let text = source.latest.get(refresh).await?;

    let kind = "application/openmetrics-text; version=1.0.0; charset=utf-8";
    Ok(([(header::CONTENT_TYPE, HeaderValue::from_static(kind))], text.to_string()))
}

/// The raw data for the metrics.
struct Collected {
    facts: ClusterState,
    health: Health,
    ring: Membership,
    failover: Report,
    absences: Vec<Absence>,
    transitions: Vec<Transition>,
    /// Number of nodes being fenced.
    fencing: usize,
    drbd: Vec<drbd::Resource>,
    statistics: Statistics,
}

fn collect(cluster: &mut Cluster) -> anyhow::Result<Collected> {
    let Response::Absences(absences) = cluster.ask(Request::Absences)? else {
        anyhow::bail!("unexpected response from the daemon");
    };
    let transitions = record::transitions(record::entries(cluster, None, HISTORY_ENTRIES)?);
    let mut facts = admin_ops::state::facts::state(cluster)?;
    if targets::are_mentioned(&facts.cib) {
        admin_ops::state::facts::add_prospects(cluster, &mut facts.facts)?;
    }
    let failover = Report::of(&facts, Effort::QUICK);
    Ok(Collected {
        health: Status::of(&facts).health,
        fencing: facts.fences.iter().filter(|record| record.state == State::Pending).count(),
        drbd: drbd::resources(),
        statistics: Statistics::read(cluster)?,
        facts,
        ring: cluster.membership()?,
        failover,
        absences,
        transitions,
    })
}

type Labels = Vec<(&'static str, String)>;
type Value = Gauge<f64, AtomicU64>;

/// Adds a metric with one value.
fn one(registry: &mut Registry, name: &str, help: &str, value: f64) {
    let gauge = Value::default();
    gauge.set(value);
    registry.register(name, help, gauge);
}

/// Adds a metric with a value for each set of labels.
fn many(
    registry: &mut Registry,
    name: &str,
    help: &str,
    values: impl IntoIterator<Item = (Labels, f64)>,
) {
    let family = Family::<Labels, Value>::default();
    for (labels, value) in values {
        family.get_or_create(&labels).set(value);
    }
    registry.register(name, help, family);
}

fn flag(holds: bool) -> f64 {
    f64::from(u8::from(holds))
}

/// Converts a Pacemaker score, in which one million means infinity.
fn score(score: i32) -> f64 {
    match score {
        INFINITY.. => f64::INFINITY,
        ..=-1_000_000 => f64::NEG_INFINITY,
        score => f64::from(score),
    }
}

/// The metrics while the daemon does not respond.
fn without_cluster(problem: &Problem) -> Result<String, std::fmt::Error> {
    tracing::debug!("cannot collect cluster metrics: {problem}");
    let mut registry = Registry::default();
    one(&mut registry, "systole_up", "Whether the cluster daemon on this node is responding", 0.0);
    encoded(&registry)
}

/// All metrics, in the OpenMetrics format.
fn text(all: &Collected, timings: &Timings, traces: &Traces) -> Result<String, std::fmt::Error> {
    let ClusterState { model, view, .. } = &all.facts;
    let registry = &mut Registry::default();

    one(registry, "systole_up", "Whether the cluster daemon on this node is responding", 1.0);
    health::register(registry, &all.facts, &all.health);
    nodes(registry, &all.facts, view);
    resources(registry, view);
    operation_history(registry, view);
    readiness::register(registry, &all.failover);
    readiness::register_drill(registry, &all.facts);
    readiness::register_targets(registry, &all.facts);
    configuration(registry, &all.facts.cib);

    let fencing = model.options.flag("fencing-enabled");
    let help = "Whether fencing is enabled";
    one(registry, "ha_cluster_pacemaker_stonith_enabled", help, flag(fencing));
    let help = "The number of fencing operations in progress";
    one(registry, "systole_fencing_pending", help, all.fencing as f64);

    let maintenance = model.options.flag("maintenance-mode");
    let help = "Whether the cluster as a whole is in maintenance";
    one(registry, "ha_cluster_pacemaker_maintenance_mode_enabled", help, flag(maintenance));

    ring::votes(registry, &all.ring);
    ring::links(registry, &all.ring);
    drbd::register(registry, &all.drbd);
    all.statistics.register(registry);
    timings.update(&all.absences, &all.transitions);
    timings.register(registry);
    traces.register(registry);

    encoded(registry)
}

fn encoded(registry: &Registry) -> Result<String, std::fmt::Error> {
    let mut text = String::new();
    encode(&mut text, registry)?;
    Ok(text)
}

fn nodes(registry: &mut Registry, all: &ClusterState, view: &Overview) {
    let states = view.nodes.iter().flat_map(|node| {
        let kind = if node.sort == NodeSort::Cluster { "member" } else { "remote" };
        let dc = all.info.dc.as_deref() == Some(&*node.name);
        let states = [
            ("online", node.online),
            ("standby", node.standby),
            ("standby_onfail", node.fail_standby),
            ("maintenance", node.maintenance),
            ("pending", node.pending),
            ("unclean", node.unclean),
            ("shutdown", node.shutdown),
            ("expected_up", node.expected_up),
            ("dc", dc),
        ];
        states.map(|(status, holds)| {
            let labels = vec![
                ("node", node.name.to_string()),
                ("status", status.to_owned()),
                ("type", kind.to_owned()),
            ];
            (labels, flag(holds))
        })
    });
    let help = "The status of each node: 1 if it is in that status, 0 if not";
    many(registry, "ha_cluster_pacemaker_nodes", help, states);

    let attributes = view.nodes.iter().flat_map(|node| {
        node.attrs.iter().map(|(name, value)| {
            let labels = vec![
                ("name", name.to_string()),
                ("node", node.name.to_string()),
                ("value", cib_model::redaction::value(name, value)),
            ];
            (labels, 1.0)
        })
    });
    let help = "Permanent and transient node attributes; always 1";
    many(registry, "ha_cluster_pacemaker_node_attributes", help, attributes);

    let node_label = |name: &str| vec![("node", name.to_owned())];
    let health = view.nodes.iter().map(|node| (node_label(&node.name), score(node.health)));
    let help = "The health of each node: below zero red, zero yellow, above zero green";
    many(registry, "systole_node_health", help, health);

    let members = all.info.nodes.iter().map(|(_, name, member)| (node_label(name), flag(*member)));
    many(registry, "systole_node_member", "Whether each node is a member of the cluster", members);

    let ready = all.fence_readiness.iter().filter_map(|readiness| {
        let value = match readiness.state {
            Ready::Unknown => return None,
            Ready::Yes => 1.0,
            Ready::Reduced => 0.5,
            Ready::No => 0.0,
        };
        Some((node_label(&readiness.node), value))
    });
    let help = "Whether each node can be fenced by the others: 1 yes, 0.5 not by all devices, 0 no";
    many(registry, "systole_node_fence_ready", help, ready);
}

fn resources(registry: &mut Registry, view: &Overview) {
    let primitives = view.resources.iter().filter(|rsc| rsc.def.kind == ResourceKind::Primitive);
    let states = primitives.flat_map(|rsc| {
        // A stopped resource gets one set of values, without a node.
        let places: Vec<Option<usize>> = match rsc.nodes[..] {
            [] => vec![None],
            _ => rsc.nodes.iter().copied().map(Some).collect(),
        };
        places.into_iter().flat_map(|node| resource_states(view, rsc, node))
    });
    let help = "The status of each resource: 1 if it is in that status, 0 if not";
    many(registry, "ha_cluster_pacemaker_resources", help, states);

    let clones = view.resources.iter().filter(|rsc| {
        rsc.promotable && rsc.parent.is_none() && !rsc.children.is_empty() && !rsc.disabled
    });
    let promoted = clones.map(|clone| {
        (vec![("resource", clone.shown_id.to_string())], promoted_primitives(view, clone) as f64)
    });
    let help = "The number of promoted instances of each promotable clone that is enabled";
    many(registry, "systole_promoted_instances", help, promoted);

    let problems = reported_problems(view)
        .map(|(id, node, _)| (vec![("node", node.to_owned()), ("resource", id.to_owned())], 1.0));
    let help =
        "1 while an agent reports a problem, such as a database standby that is not streaming";
    many(registry, "systole_resource_problem", help, problems);
}

/// The number of promoted primitives among a resource and its descendants.
fn promoted_primitives(view: &Overview, rsc: &RscView) -> usize {
    if rsc.children.is_empty() {
        return usize::from(rsc.role == Role::Promoted);
    }
    rsc.children.iter().map(|child| promoted_primitives(view, &view.resources[*child])).sum()
}

/// Adds the metrics from the nodes' operation histories.
fn operation_history(registry: &mut Registry, view: &Overview) {
    let histories = || {
        view.history.iter().flat_map(|history| {
            let node = view.nodes[history.node].name.to_string();
            history.resources.iter().map(move |rsc| {
                (vec![("node", node.clone()), ("resource", rsc.id.to_string())], rsc)
            })
        })
    };
    let counts = histories().map(|(labels, rsc)| (labels, score(rsc.fail_count)));
    let help = "The number of failures of each resource on each node";
    many(registry, "ha_cluster_pacemaker_fail_count", help, counts);

    let pending = view.history.iter().map(|history| {
        let ops = history.resources.iter().flat_map(|rsc| view.ops(rsc));
        let count = ops.filter(|op| op.status == Some(OP_STATUS_PENDING)).count();
        (vec![("node", view.nodes[history.node].name.to_string())], count as f64)
    });
    let help = "The number of pending operations on each node";
    many(registry, "systole_operations_pending", help, pending);

    let limits =
        histories().map(|(labels, rsc)| (labels, f64::from(view.resources[rsc.rsc].ban_after)));
    let help = "The number of failures after which a resource is moved off a node";
    many(registry, "ha_cluster_pacemaker_migration_threshold", help, limits);
}

/// The values of `ha_cluster_pacemaker_resources` for a primitive on one node.
fn resource_states(
    view: &Overview,
    rsc: &RscView,
    node: Option<usize>,
) -> impl Iterator<Item = (Labels, f64)> {
    let mut group = String::new();
    let mut clone = String::new();
    let mut ancestor = rsc.parent;
    while let Some(parent) = ancestor.map(|at| &view.resources[at]) {
        match parent.def.kind {
            ResourceKind::Group => group = parent.shown_id.to_string(),
            _ => clone = parent.shown_id.to_string(),
        }
        ancestor = parent.parent;
    }

    let agent = match (&rsc.def.class, &rsc.def.provider, &rsc.def.agent) {
        (Some(class), Some(provider), Some(agent)) => format!("{class}::{provider}:{agent}"),
        (Some(class), None, Some(agent)) => format!("{class}:{agent}"),
        _ => String::new(),
    };

    // `ha_cluster_exporter` uses the former role names.
    let role = match role(view, rsc) {
        Role::Promoted => "master",
        Role::Unpromoted => "slave",
        Role::Started => "started",
        Role::Stopped | Role::Unknown => "stopped",
    };
    let role = match rsc.pending.as_deref() {
        Some("start") => "starting",
        Some("stop") => "stopping",
        Some("promote") => "promoting",
        Some("demote") => "demoting",
        Some("migrate_to" | "migrate_from") => "migrating",
        _ => role,
    };
    let labels = vec![
        ("agent", agent),
        ("clone", clone),
        ("group", group),
        ("managed", rsc.managed.to_string()),
        ("node", node.map_or_else(String::new, |node| view.nodes[node].name.to_string())),
        ("resource", rsc.shown_id.to_string()),
        ("role", role.to_owned()),
    ];
    let states = [
        ("active", node.is_some()),
        ("orphaned", rsc.removed),
        ("blocked", rsc.blocked),
        ("failed", rsc.failed),
        ("failure_ignored", rsc.failure_ignored),
    ];
    states.into_iter().map(move |(status, holds)| {
        let mut labels = labels.clone();
        labels.push(("status", status.to_owned()));
        (labels, flag(holds))
    })
}

fn configuration(registry: &mut Registry, cib: &Doc) {
    let Version { epoch, num_updates, .. } = Version::of(cib);
    let help = "The total number of configuration changes";
    one(registry, "systole_configuration_epoch", help, epoch as f64);
    let help = "The number of status updates since the last configuration change";
    one(registry, "systole_status_updates", help, num_updates as f64);

    let written = cib.root().attr("cib-last-written").and_then(seconds_of);
    let help = "When the configuration was last changed, in seconds since the epoch";
    one(registry, "ha_cluster_pacemaker_config_last_change", help, written.unwrap_or(0) as f64);

    let section = cib_model::section(cib.root(), "constraints");
    let all = section.into_iter().flat_map(|section| section.children_named("rsc_location"));
    let on_one_node = all.filter(|constraint| constraint.attr("node").is_some());
    let scores = on_one_node.filter_map(|constraint| {
        let text = |name: &str| constraint.attr(name).unwrap_or_default().to_owned();
        let value = match constraint.attr("score")?.trim_start_matches('+') {
            "INFINITY" => f64::INFINITY,
            "-INFINITY" => f64::NEG_INFINITY,
            number => number.parse().ok()?,
        };
        let labels = vec![
            ("constraint", text("id")),
            ("node", text("node")),
            ("resource", text("rsc")),
            ("role", text("role").to_lowercase()),
        ];
        Some((labels, value))
    });
    let help = "Location constraints of resources; the value is the score";
    many(registry, "ha_cluster_pacemaker_location_constraints", help, scores);
}

/// Parses a UTC timestamp such as `Fri Oct 18 11:48:22 2019`.
fn seconds_of(text: &str) -> Option<i64> {
    const MONTHS: [&str; 12] =
        ["Jan", "Feb", "Mar", "Apr", "May", "Jun", "Jul", "Aug", "Sep", "Oct", "Nov", "Dec"];
    let words: Vec<&str> = text.split_whitespace().collect();
    let [_weekday, month, day, time, year, ..] = words[..] else { return None };

    let month = MONTHS.iter().position(|name| *name == month)? + 1;
    Some(Date::parse(&format!("{year}-{month:02}-{day:0>2} {time}Z"))?.epoch())
}

#[cfg(test)]
mod tests {
    use crm_api::{Info, RingHealth};
    use crm_fencer::Readiness;

    use super::*;
    use crate::recorded;

    fn recorded_text() -> String {
        let node = |id: u32| serde_json::from_value(id.into()).unwrap();
        let link = |up| crm_api::LinkHealth {
            link: 0,
            address: "10.0.0.2".to_owned(),
            up,
            latency_us: Some(250),
            lost_per_mille: 15,
            mtu: None,
            used: true,
        };
        let peer = |id: u32, up| crm_api::PeerHealth {
            node: node(id),
            name: format!("node{id}"),
            state: "heard".to_owned(),
            for_ms: 1,
            links: vec![link(up)],
        };
        let member = |id: u32| (node(id), format!("node{id}"), 1, String::new());
        let ring = Membership {
            local: node(1),
            representative: node(1),
            ring: 40,
            quorate: true,
            expected_votes: 3,
            members: vec![member(1), member(2)],
            links: vec![(0, "10.0.0.1".to_owned(), vec![(node(2), true), (node(3), false)])],
            health: RingHealth {
                rotation_us: Some(310),
                resent_tokens: 2,
                resent_messages: 5,
                peers: vec![peer(2, true), peer(3, false)],
            },
            ..Membership::default()
        };
        let readiness = |id: u32, state| Readiness {
            node: format!("node{id}"),
            state,
            problems: Vec::new(),
            verified_s: None,
        };
        let attributes = "<instance_attributes id=\"status-2\">";
        let problem = "<nvpair id=\"p\" name=\"#problem-db\" value=\"it is not streaming\"/>";
        let cib = recorded::text().replace(attributes, &format!("{attributes}{problem}"));
        let info = Info {
            name: "node1".to_owned(),
            dc: Some("node1".to_owned()),
            quorate: true,
            nodes: (1..=3).map(|id| (node(id), format!("node{id}"), id < 3)).collect(),
            ..Info::default()
        };
        let mut facts = admin_ops::state::facts::Facts::new(
            info,
            Doc::parse(&cib).unwrap().into(),
            Date::now().time(),
        );
        facts.fence_readiness = vec![readiness(1, Ready::Yes), readiness(2, Ready::No)];
        let facts = ClusterState::of(workloads_list::ALL, facts);
        let all = Collected {
            ring,
            health: Status::of(&facts).health,
            failover: Report::of(&facts, Effort::QUICK),
            facts,
            absences: Vec::new(),
            transitions: Vec::new(),
            fencing: 1,
            drbd: drbd::recorded(),
            statistics: statistics::recorded(),
        };
        text(&all, &Timings::new(0), &Traces::default()).unwrap()
    }

    #[test]
    fn metrics_report_cluster_state() {
        let text = recorded_text();
        for line in [
            "systole_up 1.0",
            "systole_health 2.0",
            "systole_problem{code=\"service-down\",node=\"\",resource=\"cache\",severity=\"critical\"} 1.0",
            "systole_problem{code=\"cannot-fence\",node=\"node2\",resource=\"\",severity=\"warning\"} 1.0",
            "ha_cluster_pacemaker_nodes{node=\"node1\",status=\"dc\",type=\"member\"} 1.0",
            "ha_cluster_pacemaker_nodes{node=\"node3\",status=\"online\",type=\"member\"} 0.0",
            "ha_cluster_pacemaker_resources{agent=\"ocf::test:db\",clone=\"db-clone\",group=\"\",\
             managed=\"true\",node=\"node1\",resource=\"db\",role=\"master\",status=\"active\"} 1.0",
            "ha_cluster_pacemaker_resources{agent=\"ocf::test:cache\",clone=\"\",group=\"web\",\
             managed=\"true\",node=\"\",resource=\"cache\",role=\"stopped\",status=\"active\"} 0.0",
            "ha_cluster_pacemaker_fail_count{node=\"node1\",resource=\"vip\"} 2.0",
            "ha_cluster_pacemaker_location_constraints{constraint=\"cli-prefer-vip\",node=\"node1\",\
             resource=\"vip\",role=\"started\"} inf",
            "ha_cluster_pacemaker_config_last_change 1571399302.0",
            "ha_cluster_pacemaker_stonith_enabled 1.0",
            "ha_cluster_corosync_quorum_votes{type=\"expected_votes\"} 3.0",
            "ha_cluster_corosync_ring_errors 1.0",
            "ha_cluster_corosync_rings{address=\"10.0.0.1\",node_id=\"1\",number=\"0\",\
             ring_id=\"1/40\"} 0.0",
            "ha_cluster_sbd_devices{device=\"/dev/vdc\",status=\"healthy\"} 1.0",
            "ha_cluster_sbd_devices{device=\"/dev/vdd\",status=\"unhealthy\"} 1.0",
            "ha_cluster_sbd_timeouts{device=\"/dev/vdc\",type=\"msgwait\"} 10.0",
            "systole_resource_problem{node=\"node2\",resource=\"db\"} 1.0",
            "systole_queue_length{queue=\"requests\"} 7.0",
            "systole_planning_seconds_sum 60.013",
            "systole_planning_seconds_bucket{le=\"0.01\"} 2",
            "systole_planning_seconds_bucket{le=\"+Inf\"} 3",
            "systole_fencing_pending 1.0",
            "systole_operations_pending{node=\"node1\"} 0.0",
            "systole_node_member{node=\"node3\"} 0.0",
            "systole_promoted_instances{resource=\"db-clone\"} 1.0",
            "systole_node_fence_ready{node=\"node2\"} 0.0",
            "systole_link_latency_seconds{link=\"0\",node=\"node2\"} 0.00025",
            "systole_ring_resent_total{what=\"message\"} 5",
            "systole_traces_dropped_total 0",
        ] {
            assert!(text.lines().any(|known| known == line), "no line '{line}' in\n{text}");
        }
    }

    /// The names of all metrics.
    fn names(text: &str) -> Vec<&str> {
        let types = text.lines().filter_map(|line| line.strip_prefix("# TYPE "));
        types.filter_map(|line| line.split(' ').next()).collect()
    }

    /// The metrics in the exporter's documentation, except those about the exporter itself.
    const PUBLISHED: &str = "pacemaker_config_last_change pacemaker_fail_count \
        pacemaker_location_constraints pacemaker_migration_threshold pacemaker_nodes \
        pacemaker_node_attributes pacemaker_resources pacemaker_stonith_enabled corosync_member_votes \
        corosync_quorate corosync_quorum_votes corosync_ring_errors corosync_rings sbd_devices sbd_timeouts \
        drbd_connections drbd_connections_sync drbd_connections_received drbd_connections_sent \
        drbd_connections_pending drbd_connections_unacked drbd_resources drbd_written drbd_read \
        drbd_al_writes drbd_bm_writes drbd_upper_pending drbd_lower_pending drbd_quorum drbd_split_brain";

    #[test]
    fn provides_all_ha_cluster_exporter_metrics() {
        let text = recorded_text();
        let known = names(&text);
        for name in PUBLISHED.split(' ').map(|name| format!("ha_cluster_{name}")) {
            assert!(known.contains(&name.as_str()), "there is no metric {name}");
        }
    }

    #[test]
    fn reports_down_without_a_cluster() {
        let problem = Problem::new(StatusCode::SERVICE_UNAVAILABLE, "nobody listens");
        let text = without_cluster(&problem).unwrap();
        assert!(text.contains("\nsystole_up 0.0\n") && text.ends_with("# EOF\n"), "{text}");
    }

    /// The Systole metrics referenced by the rules and dashboards.
    fn named(text: &str) -> Vec<&str> {
        let words = text.split(|c: char| !(c.is_ascii_alphanumeric() || c == '_'));
        words
            .filter(|word| word.starts_with("ha_cluster_") || word.starts_with("systole_"))
            .collect()
    }

    #[test]
    fn dashboards_and_alerts_name_metrics_that_exist() {
        let text = recorded_text();
        let known = names(&text);
        let rules = include_str!("../../monitoring/alerts.yml");
        let dashboard = include_str!("../../monitoring/dashboard.json");
        let parsed: serde_json::Value = serde_json::from_str(dashboard).unwrap();
        assert!(parsed["panels"].as_array().is_some_and(|panels| panels.len() > 5));
        let used = [named(rules), named(dashboard)].concat();
        assert!(used.len() > 20);
        for name in used {
            let mut base = ["_bucket", "_count", "_sum", "_total"].iter();
            let base = base.find_map(|end| name.strip_suffix(end)).unwrap_or(name);
            assert!(known.contains(&name) || known.contains(&base), "there is no metric {name}");
        }
    }

    #[test]
    fn metric_surface_matches_its_snapshot() {
        let (mut surface, mut metric) = (tests_surface::Surface::default(), "");
        let text = recorded_text();
        for line in text.lines() {
            let declared = line.strip_prefix("# TYPE ").and_then(|rest| rest.split_once(' '));
            if let Some((name, kind)) = declared {
                metric = name;
                surface.add(metric, kind);
            } else if !line.starts_with('#')
                && let Some((_, labels)) = line.split_once('{')
            {
                for (label, _) in labels.split("\",").filter_map(|pair| pair.split_once('=')) {
                    surface.add(metric, format!("label {label}"));
                }
            }
        }

        // A gauge without values is not printed, and the recorded cluster has no volume or database.
        for source in [
            include_str!("metrics.rs"),
            include_str!("metrics/health.rs"),
            include_str!("metrics/readiness.rs"),
        ] {
            let code = source.split("#[cfg(test)]\nmod tests").next().unwrap();
            for name in
                code.split('"').filter(|word| word.starts_with("systole_") && !word.contains(' '))
            {
                if !text.contains(name) {
                    surface.add(name, "gauge");
                }
            }
        }
        tests_surface::check("metrics", &surface);
    }
}
