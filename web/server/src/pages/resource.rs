//! The resource page: the service that it provides, its placement, operations and failures.

use std::collections::BTreeSet;

use admin_ops::configure::resource::{self, find};
use admin_ops::drill::Report;
use admin_ops::judge::service::Service;
use admin_ops::shared::edit::{KINDS, shown_pairs_of};
use admin_ops::state::explain;
use admin_ops::syntax::entry;
use admin_ops::workloads::application::{self, ServiceState};
use askama::Template;
use axum::extract::{Path, Query, State as Shared};
use cib_model::timeouts::Source;
use cib_model::{INFINITY, Model, ResourceDef, exit_status_text};
use cib_xml::Node;
use crm_history::Entry;
use crm_scheduler::explain::Explanation;
use crm_scheduler::overview::{Overview, RscView};

use super::confirmation::After;
use super::frame::{ConsoleUser, Frame, PageResult, render};
use super::rights::Rights;
use super::severity::Severity;
use super::state::{State, family};
use super::time::{Timestamp, duration};
use super::{constraint, databases, health, service};
use crate::app::App;
use crate::record::{self, RECENT, durations};

#[derive(Template)]
#[template(path = "resource.html")]
struct Page {
    frame: Frame,
    id: String,
    kind: String,
    part_of: Option<String>,
    why: Explanation,
    /// Without it, the explanation would only describe this partition.
    has_quorum: bool,
    /// Not `service`, which the template of a bundle's containers uses.
    known: Service,
    drill: Option<Report>,
    /// The state of a top-level resource, or of a member of a group.
    health: Option<(Severity, String)>,
    /// The resources that a group, clone or bundle contains.
    members: Vec<String>,
    /// For a bundle: its image, ports, volumes and replicas, and the application that it belongs to.
    containers: Option<ServiceState>,
    application: Option<String>,
    /// The replication state, if this is a database or its clone.
    databases: Vec<databases::Panel>,
    /// The step of a rolling update of the resource that has not ended.
    update: Option<String>,
    done: Option<String>,
    /// The user's permissions on the resource.
    may: Permissions,
    is_disabled: bool,
    is_unmanaged: bool,
    /// Whether the resource was moved manually.
    is_bound: bool,
    /// Nodes that the resource could be moved to.
    others: Vec<String>,
    parameters: Vec<(String, String)>,
    options: Vec<(String, String)>,
    constraints: Vec<String>,
    /// The expected recovery time after a failure.
    recovery: Option<String>,
    operations: Vec<Operation>,
    failures: Vec<String>,
    at: String,
}

/// A user's permissions on a resource.
struct Permissions {
    change: bool,
    place: bool,
    clean_up: bool,
}

/// The last result of an operation on a node.
struct Operation {
    name: String,
    node: String,
    tone: Severity,
    result: &'static str,
    at: Option<Timestamp>,
    took: String,
    /// Typical and worst-case duration.
    usual: String,
    /// The timeout.
    limit: String,
}

pub(super) async fn show(
    Shared(app): Shared<App>,
    ConsoleUser(user): ConsoleUser,
    Path(id): Path<String>,
    Query(after): Query<After>,
) -> PageResult {
    let rights = Rights::of(&app, &user).await?;
    let asked = id.clone();
    let sees_all = user.reads_everything();
    // An explanation computes many plans, which must not block other requests.
    let read = app.daemon.run(&user.name, move |cluster| {
        let (state, known) = State::with_service(cluster, &asked)?;
        let why = explain::of(state.cib.clone(), &asked, None)?;
        let mut containers = application::of_bundle(&state.cib, &state.view, &asked);
        application::add_usage(cluster, containers.as_mut_slice());
        let related = find(&state.cib, &asked).map(family).unwrap_or_default();
        let databases = databases::read(cluster, &state, |id| sees_all && related.contains(id));
        let record = record::newest(cluster, RECENT)?.unwrap_or_default();
        Ok((state, known, record, why, containers, databases))
    });
    let (state, known, record, why, containers, databases) = read.await?;
    let update = admin_ops::operate::update::latest(&state.cib)
        .filter(|update| !update.has_ended() && update.resources.contains(&id));
    let element = find(&state.cib, &id).ok();
    let kind = element.map_or("resource", |element| element.name());
    let above =
        element.and_then(|element| element.parent()).filter(|above| above.name() != "resources");
    let ids = element.map(family).unwrap_or_default();
    let may = Permissions {
        change: element.is_some() && rights.may_change("resources", Some(&id)),
        place: rights.may_change("constraints", None),
        clean_up: rights.may_clean_up_part_of(&id),
    };
    let up = state.view.nodes.iter().filter(|node| node.online && !node.standby);
    let here = state.view.resources.iter().filter(|rsc| *rsc.shown_id == *id || *rsc.def.id == *id);
    let here: BTreeSet<usize> = here.flat_map(|rsc| rsc.nodes.iter().copied()).collect();
    let is_here = |name: &str| here.iter().any(|node| *state.view.nodes[*node].name == *name);
    let others = up.map(|node| node.name.to_string()).filter(|name| !is_here(name));
    let definition = state.view.resources.iter().map(|rsc| &rsc.def).find(|def| *def.id == *id);
    let of = |block: &str| element.map_or_else(Vec::new, |element| shown_pairs_of(element, block));
    let options = of("meta_attributes");
    let says = |name: &str, value: &str| options.contains(&(name.to_owned(), value.to_owned()));
    let members =
        element.into_iter().flat_map(Node::children).filter(|child| KINDS.contains(&child.name()));
    let tops = state.status.resources.iter();
    let grouped = tops.clone().filter(|top| top.instances.is_none()).flat_map(|top| &top.members);
    let shown = tops.chain(grouped).find(|own| own.id == id);

    render(&Page {
        frame: Frame::new(&app, &user, "overview"),
        kind: element.and_then(entry::agent).unwrap_or_else(|| kind.to_owned()),
        part_of: above.and_then(|above| above.attr("id")).map(str::to_owned),
        why,
        has_quorum: state.status.quorate,
        known,
        drill: service::last_drill(&state.cib, |id| ids.contains(id)),
        containers,
        databases,
        application: application::containing(&state.cib, &id).map(str::to_owned),
        update: update.map(|update| update.summary),
        done: after.done,
        health: shown.map(|own| (state.tone(own), health::words(own))),
        members: members.filter_map(|member| member.attr("id")).map(str::to_owned).collect(),
        may,
        is_disabled: says("target-role", "Stopped"),
        is_unmanaged: says("is-managed", "false"),
        is_bound: resource::clear(&state.cib, &id).is_ok(),
        others: others.collect(),
        parameters: of("instance_attributes")
            .into_iter()
            .filter(|(name, _)| !application::is_payload_part(name))
            .collect(),
        options,
        constraints: constraint::on(&state.cib, &ids),
        recovery: definition.and_then(|definition| recovery(&record, definition)),
        operations: operations(&state, &record, &id),
        failures: failures(&state, &id),
        at: Timestamp::now(),
        id,
    })
}

/// Whether `rsc` is the resource with this id or one of its descendants.
fn belongs(view: &Overview, rsc: &RscView, id: &str) -> bool {
    *rsc.id == *id
        || *rsc.shown_id == *id
        || *rsc.def.id == *id
        || rsc.parent.is_some_and(|above| belongs(view, &view.resources[above], id))
}

fn operations(State { view, model, .. }: &State, record: &[Entry], id: &str) -> Vec<Operation> {
    let mut all = Vec::new();
    for known in &view.history {
        let own =
            known.resources.iter().filter(|entry| belongs(view, &view.resources[entry.rsc], id));
        for (entry, op) in own.flat_map(|entry| view.ops(entry).iter().map(move |op| (entry, op))) {
            // Each replica is probed on every node, and those results would bury the others.
            let parent = view.resources[entry.rsc].parent.map(|at| &view.resources[at]);
            if op.is_probe()
                && op.rc == Some(cib_model::exit::NOT_RUNNING)
                && parent.is_some_and(|bundle| !bundle.replicas.is_empty())
            {
                continue;
            }

            let action = op.operation().unwrap_or("operation");
            let name = match op.interval_ms {
                0 if op.is_probe() => "probe".to_owned(),
                0 => action.to_owned(),
                ms => format!("{action} every {} s", f64::from(ms) / 1000.0),
            };
            let part = &*view.resources[entry.rsc].shown_id;
            let code = op.rc.unwrap_or(-1);
            let (tone, result) = match op.status {
                Some(-1) => (Severity::Busy, "in progress"),
                _ if code == op.target_rc || code == 0 => (Severity::Good, exit_status_text(code)),
                // "Not running" is the expected result of a probe.
                _ if op.is_probe() => (Severity::Off, exit_status_text(code)),
                _ => (Severity::Bad, exit_status_text(code)),
            };
            all.push(Operation {
                name: if part == id { name } else { format!("{part}: {name}") },
                node: view.nodes[known.node].name.to_string(),
                tone,
                result,
                at: op.last_rc_change().map(Timestamp::of),
                took: op
                    .exec_time()
                    .and_then(|ms| ms.parse().ok())
                    .map_or_else(String::new, duration),
                usual: durations(record, &entry.id, action, op.interval_ms.into())
                    .map_or_else(String::new, |(usual, worst)| {
                        format!("{}, at worst {}", duration(usual), duration(worst))
                    }),
                limit: limit(model, &view.resources[entry.rsc].def, action, op.interval_ms),
            });
        }
    }
    all
}

/// Estimates a resource's recovery time from its history.
fn recovery(record: &[Entry], resource: &ResourceDef) -> Option<String> {
    let intervals =
        resource.ops.iter().filter(|op| &*op.name == "monitor").map(|op| op.interval_ms);
    let noticed = duration(intervals.filter(|ms| *ms > 0).min()?.into());
    let (typical, longest) = record::recoveries(record, &resource.id)?;
    Some(format!(
        "A failure is detected within {noticed}. Recovery typically takes another {}; the longest so far \
         was {}.",
        duration(typical),
        duration(longest)
    ))
}

/// An operation's effective timeout.
fn limit(model: &Model, resource: &ResourceDef, action: &str, interval_ms: u32) -> String {
    let timeout = model.timeout(resource, action, interval_ms);
    let time = duration(timeout.ms.into());
    match timeout.source {
        Source::Operation | Source::OperationDefaults => time,
        Source::Default => format!("{time} (default)"),
        source => format!("{time} ({})", admin_base::timeouts::origin(source)),
    }
}

/// A failed start or stop sets the count to `INFINITY`, which is not a number of failures.
fn fail_count(count: i32, node: &str, last: &str) -> String {
    match count {
        1 => format!("The resource failed once on {node}{last}."),
        INFINITY.. => format!(
            "The resource failed on {node}{last}, and cannot run there until you clear its failures."
        ),
        _ => format!("The resource failed {count} times on {node}{last}."),
    }
}

/// The failures not yet cleaned up, newest first.
fn failures(state: &State, id: &str) -> Vec<String> {
    let view = &state.view;
    let mut all = Vec::new();
    for known in &view.history {
        for entry in &known.resources {
            if entry.fail_count > 0 && belongs(view, &view.resources[entry.rsc], id) {
                let node = &view.nodes[known.node].name;

                let last = match entry.last_failure {
                    0 => String::new(),
                    at => format!(
                        ", most recently {} ago ({})",
                        Timestamp::of(at).ago,
                        Timestamp::of(at).exact
                    ),
                };
                all.push((entry.last_failure, fail_count(entry.fail_count, node, &last)));
            }
        }
    }
    for failed in &view.failed {
        let Some((rsc, action, _)) = failed.op.key().and_then(cib_model::parse_op_key) else {
            continue;
        };
        let mut own = view.resources.iter().filter(|known| belongs(view, known, id));
        if own.any(|own| *own.def.id == *rsc || *own.id == *rsc) {
            let code = failed.op.rc.unwrap_or(-1);
            let reason = failed.op.exit_reason().filter(|reason| !reason.is_empty());
            let node = &view.nodes[failed.node].name;
            let reason = reason.unwrap_or_else(|| exit_status_text(code));
            let at = failed.op.last_rc_change().unwrap_or(0);
            all.push((at, format!("The {action} of {rsc} failed on {node}: {reason}")));
        }
    }
    all.sort_by_key(|(at, _)| std::cmp::Reverse(*at));
    all.into_iter().map(|(_, text)| text).collect()
}

#[cfg(test)]
mod tests {
    use cib_xml::Doc;
    use crm_history::{Action, Transition};

    use super::*;

    #[test]
    fn a_recovery_takes_a_stop_and_a_start_once_a_monitor_has_failed() {
        let action = |name: &str, ran_ms| Action {
            action: name.to_owned(),
            resource: "web".to_owned(),
            ran_ms: Some(ran_ms),
            ..Action::default()
        };
        let transition = serde_json::json!({
            "id": "1-a", "at_ms": 1, "ended_ms": 2, "dc": "n1", "reason": "", "configuration": "",
            "input": null, "outcome": "complete", "why": null, "planned": 2, "left": 0, "actions": []
        });
        let mut transition: Transition = serde_json::from_value(transition).unwrap();
        // The longest stop and the longest start belong to different recoveries.
        let recoveries = [(3000, 1000), (250, 1000), (250, 5000), (250, 900), (250, 800)];
        let actions =
            recoveries.map(|(stop, start)| [action("stop", stop), action("start", start)]);
        transition.actions = actions.concat();
        let record = [Entry::Transition(transition)];

        let told = |interval: &str| {
            let op = format!("<op id='m' name='monitor' interval='{interval}'/>");
            let text = format!(
                "<cib><configuration><resources><primitive id='web' class='ocf' provider='t' type='x'>\
                 <operations>{op}</operations></primitive></resources></configuration></cib>"
            );
            let view = admin_ops::state::status::view_of(Doc::parse(&text).unwrap());
            recovery(&record, &view.resources[0].def)
        };
        let text = told("30s").unwrap().replace('\u{a0}', " ");
        for part in ["detected within 30 s", "takes another 1.3 s", "the longest so far was 5.3 s"]
        {
            assert!(text.contains(part), "{part}: {text}");
        }
        assert_eq!(told("0"), None, "nobody would notice");
    }

    #[test]
    fn an_infinite_fail_count_is_not_a_number_of_failures() {
        assert_eq!(fail_count(2, "a", ""), "The resource failed 2 times on a.");
        assert!(
            fail_count(INFINITY, "a", "")
                .starts_with("The resource failed on a, and cannot run there")
        );
    }

    #[test]
    fn timeouts_include_the_operation_defaults() {
        let text = "<cib><configuration><resources><primitive id='a' class='ocf' provider='t' type='x'>\
        <operations><op id='o' name='start' interval='0' timeout='60s'/></operations></primitive></resources>\
        <op_defaults><meta_attributes id='d'><nvpair id='t' name='timeout' value='45'/></meta_attributes>\
        </op_defaults></configuration></cib>";
        let (model, _) = admin_ops::model_of(Doc::parse(text).unwrap());
        let limits = ["start", "stop"].map(|action| limit(&model, &model.resources[0], action, 0));
        assert_eq!(limits, ["60\u{a0}s", "45\u{a0}s"]);
    }
}
