//! `--restart`: stops a resource and lets it start again.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use admin_base::cib::merging;
use admin_base::dates::Date;
use admin_base::error::ToolError;
use admin_base::exit;
use cib_model::ResourceKind;
use cib_store::{ErrorKind, Operation};
use cib_xml::{Doc, Node, Style, quoted};
use common_text::command;
use crm_procedures::pause::{Pause, members};
use nix::sys::signal::{SigSet, Signal};

use super::maintain::{no_cluster, primitives, timeout, wait};
use super::{CommandContext, refused};
use crate::output::Out;
use crate::show::Cluster;

/// Number of active instances per primitive.
type Active = BTreeMap<String, usize>;

/// The operations that let the resource start again, while it is being kept stopped.
type Release = Arc<Mutex<Vec<Operation>>>;

pub(super) fn run(work: &mut CommandContext<'_>, out: &mut Out) -> Result<(), ToolError> {
    for option in ["lifetime", "promoted"].into_iter().filter(|option| work.given.has(option)) {
        out.fail(&format!("warning: --{option} has no effect with --restart"));
    }
    let target = Target::of(work)?;
    let id = &target.id;
    if !work.cib.is_live() {
        return Err(no_cluster());
    }
    let before = active(&work.cluster, None);
    let release = Release::default();
    release_on_signal(release.clone())?;
    stop(work, &target, &release)?;
    out.line(&format!("Waiting for {id} to stop"));
    out.flush();
    let waited = wait(work, &|_| true);
    // The resource must not stay stopped, whatever the outcome.
    let mut steps = release.lock().unwrap_or_else(PoisonError::into_inner);
    work.commit(std::mem::take(&mut *steps))?;
    drop(steps);
    waited?;
    let own = active(&work.cluster, target.node.as_deref());
    if let Some(name) = target.running.iter().find(|name| own.contains_key(*name)) {
        let text = format!("{name} did not stop; see {}", command!("systole explain {}", name));
        return Err(ToolError::new(exit::TIMEOUT, text));
    }
    let stopped = missing(&before, &active(&work.cluster, None));
    out.line(&format!("Waiting for {} resources to start again", stopped.len()));
    out.flush();
    wait(work, &|_| true)?;
    let now = active(&work.cluster, None);
    if let Some(name) = missing(&stopped, &now).keys().find(|name| target.running.contains(name)) {
        let text =
            format!("{name} did not start again; see {}", command!("systole explain {}", name));
        return Err(ToolError::new(exit::TIMEOUT, text));
    }
    // Dependent resources may still be waiting for a node attribute, even though the DC is idle.
    wait(work, &|cluster| missing(&stopped, &active(cluster, None)).is_empty())
}

/// The target of a restart.
#[derive(Debug)]
struct Target {
    /// The id of the resource in the configuration.
    id: String,
    /// For a clone or bundle: the only node where it is restarted.
    node: Option<String>,
    /// The active primitives.
    running: Vec<String>,
}

impl Target {
    fn of(work: &CommandContext<'_>) -> Result<Target, ToolError> {
        let cluster = &work.cluster;
        let top = cluster.top(work.rsc()?, true);
        let kind = cluster.rsc(top).def.kind;
        let has_instances = matches!(kind, ResourceKind::Clone | ResourceKind::Bundle);
        let node = work.node_name().filter(|_| has_instances);
        let named = if kind == ResourceKind::Bundle { vec![top] } else { work.instances() };
        let mut parts = Vec::new();
        named.into_iter().for_each(|ix| primitives(work, ix, &mut parts));
        let parts = parts.into_iter().map(|ix| cluster.rsc(ix));
        let is_meant = |at: &usize| work.node.is_none_or(|node| node == *at);
        let running: Vec<_> = parts.filter(|rsc| rsc.nodes.iter().any(is_meant)).collect();
        if running.is_empty() {
            let place = work.node_name().map_or("anywhere".to_owned(), |node| format!("on {node}"));
            let text = format!("{} is not running {place} and so cannot be restarted", work.name);
            return Err(ToolError::new(exit::NOSUCH, text));
        }
        if running.iter().any(|rsc| !rsc.managed) {
            let text = "Unmanaged resources cannot be restarted.";
            return Err(ToolError::new(exit::UNSATISFIED, text));
        }
        // Constraints cannot name the parts of a clone, and the parts of a bundle have no element.
        let at = if node.is_some() || kind == ResourceKind::Bundle { top } else { work.rsc()? };
        let running = running.iter().map(|rsc| rsc.def.id.to_string()).collect();
        Ok(Target { id: cluster.rsc(at).def.id.to_string(), node, running })
    }
}

/// A time in rule format that no member's clock reaches before `timeout` has passed.
fn end_after(cib: &cib_xml::Doc, timeout: Duration) -> String {
    let latest_s =
        Date::now().epoch().saturating_add(cib_model::clock_offset::spread_s(cib.root()));
    Date::local(latest_s.saturating_add_unsigned(timeout.as_secs())).text(true)
}

/// Stops the resource, and records the operations that undo the stop.
fn stop(
    work: &mut CommandContext<'_>,
    target: &Target,
    release: &Release,
) -> Result<(), ToolError> {
    let end = end_after(&work.cluster.doc, timeout(work));
    let doc = work.cluster.doc.clone();
    let resources = cib_model::section(doc.root(), "resources");
    let element = resources.and_then(|all| all.find_id(&target.id)).ok_or_else(|| {
        ToolError::new(exit::NOSUCH, format!("{} is not in the configuration", target.id))
    })?;
    let pause = match &target.node {
        Some(node) => Pause::on_node(&target.id, node, &end),
        None => Pause::of(element, &end),
    };
    let mut release = release.lock().unwrap_or_else(PoisonError::into_inner);
    *release = match work.cib.apply(&pause.begin, false) {
        Ok(_) => vec![pause.end],
        // ACLs often allow operators to change only target-role.
        Err(error) if error.kind == ErrorKind::Denied && target.node.is_none() => {
            let (begin, end) = by_target_role(element);
            work.commit(begin)?;
            end
        }
        Err(error) => return Err(refused(error)),
    };
    Ok(())
}

/// The steps that set `target-role=Stopped` on a resource and on each member that has a role of its
/// own, and those that restore the roles.
fn by_target_role(resource: Node<'_>) -> (Vec<Operation>, Vec<Operation>) {
    let (mut begin, mut end) = (Vec::new(), Vec::new());
    let mut left = vec![resource];
    while let Some(part) = left.pop() {
        left.extend(members(part));
        let pairs = part.children_named("meta_attributes").flat_map(|set| set.children());
        let pairs: Vec<_> = pairs.filter(|pair| pair.attr("name") == Some("target-role")).collect();
        for pair in &pairs {
            let mut stopped = Doc::from_node(*pair);
            stopped.set_attr(stopped.root_id(), "value", "Stopped");
            begin.push(merging("resources", stopped.to_compact_xml()));
            end.push(merging("resources", pair.to_xml(Style::Compact)));
        }
        if pairs.is_empty() && part == resource {
            let id = part.attr("id").unwrap_or_default();
            let set = format!("{id}-meta_attributes");
            let pair = format!("{set}-target-role");
            let mut doc = Doc::with_attrs(part.name(), &[("id", id)]);
            let set = doc.append_with(doc.root_id(), "meta_attributes", &[("id", &set)]);
            let role = [("id", &*pair), ("name", "target-role"), ("value", "Stopped")];
            doc.append_with(set, "nvpair", &role);
            begin.push(merging("resources", doc.to_compact_xml()));
            let xpath = format!("/cib/configuration/resources//nvpair[@id={}]", quoted(&pair));
            end.push(Operation::delete_xpath(xpath));
        }
    }
    (begin, end)
}

/// Lets the resource start again if this process is interrupted or terminated.
fn release_on_signal(release: Release) -> Result<(), ToolError> {
    let signals = SigSet::from_iter([Signal::SIGINT, Signal::SIGTERM, Signal::SIGHUP]);
    let failed = |e| ToolError::new(exit::ERROR, format!("Cannot install signal handlers: {e}"));
    signals.thread_block().map_err(failed)?;
    std::thread::spawn(move || {
        let Ok(signal) = signals.wait() else { return };
        // The lock is kept until the exit, so that no stop begins after this.
        let mut steps = release.lock().unwrap_or_else(PoisonError::into_inner);
        let steps = std::mem::take(&mut *steps);
        if let Err(error) =
            admin_base::live::connect().and_then(|mut cib| cib.apply_all(steps, false))
        {
            errln!("crm_resource: interrupted, and the resource may stay stopped: {error}");
        }
        std::process::exit(128 + signal as i32);
    });
    Ok(())
}

/// Active primitives on a node, or anywhere. Instances are counted because their numbers are not stable.
fn active(cluster: &Cluster, node: Option<&str>) -> Active {
    let mut active = Active::new();
    let is_meant = |at: &usize| node.is_none_or(|name| *cluster.node(*at).name == *name);
    let all = cluster.view.resources.iter().filter(|rsc| rsc.children.is_empty());
    for rsc in all.filter(|rsc| rsc.nodes.iter().any(is_meant)) {
        *active.entry(rsc.def.id.to_string()).or_default() += 1;
    }
    active
}

/// The entries of `wanted` of which fewer instances are active.
fn missing(wanted: &Active, active: &Active) -> Active {
    let lacks = |(name, count): &(&String, &usize)| active.get(*name).is_none_or(|now| now < count);
    wanted.iter().filter(lacks).map(|(name, count)| (name.clone(), *count)).collect()
}

#[cfg(test)]
mod tests {
    use cib_store::{Context, Requester};

    use super::*;
    use crate::args::ParsedArgs;
    use admin_base::cib::FileCib;

    /// A group whose members have their own roles, and a clone, all running.
    fn cib() -> String {
        let primitive = |id: &str, name: &str, value: &str| {
            format!(
                "<primitive id='{id}' class='lsb' type='x'><meta_attributes id='{id}-m'>\
                 <nvpair id='{id}-p' name='{name}' value='{value}'/></meta_attributes></primitive>"
            )
        };
        let started = |id: &str| primitive(id, "target-role", "Started");
        let state = |number: u8, resources: &[&str]| {
            let history = resources.iter().map(|id| {
                format!(
                    "<lrm_resource id='{id}' class='lsb' type='x'><lrm_rsc_op id='{id}_last_0' \
                     operation_key='{id}_start_0' operation='start' call-id='1' rc-code='0' \
                     op-status='0' interval='0' transition-key='1:1:0:x'/></lrm_resource>"
                )
            });
            format!(
                "<node_state id='{number}' uname='n{number}' in_ccm='true' crmd='online' \
                 join='member' expected='member'><lrm><lrm_resources>{}</lrm_resources></lrm>\
                 </node_state>",
                history.collect::<String>()
            )
        };
        format!(
            "<cib validate-with='pacemaker-4.0' admin_epoch='0' epoch='1' num_updates='0'>\
             <configuration><crm_config/><nodes><node id='1' uname='n1'/><node id='2' uname='n2'/>\
             </nodes><resources><group id='shop'>{}{}</group><group id='old'>{}</group>\
             <clone id='caches'>{}</clone></resources><constraints/></configuration>\
             <status>{}{}</status></cib>",
            started("disk"),
            started("front"),
            primitive("kept", "is-managed", "false"),
            started("cache"),
            state(1, &["disk", "front", "kept", "cache"]),
            state(2, &["cache"]),
        )
    }

    fn open(xml: &str) -> (FileCib, Cluster) {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), xml).unwrap();
        let mut cib = FileCib::open(file.path().to_str().unwrap(), Requester::default()).unwrap();
        let cluster = Cluster::load(&mut cib).unwrap();
        (cib, cluster)
    }

    fn target(name: &str, node: Option<usize>) -> String {
        let (cib, cluster) = open(&cib());
        let (given, rsc, name) = (&ParsedArgs::default(), cluster.find(name), name.to_owned());
        let cib = Box::new(cib);
        let work = CommandContext { given, cib, cluster, name, rsc, node, force: false };
        match Target::of(&work) {
            Ok(Target { id, node, running }) => format!("{id} {node:?} {}", running.join(",")),
            Err(error) => error.text,
        }
    }

    #[test]
    fn restarts_only_the_named_resource() {
        assert_eq!(target("front", None), "front None front");
        assert_eq!(target("front", Some(0)), "front None front");
        assert_eq!(target("shop", None), "shop None disk,front");
        assert_eq!(target("cache", None), "cache None cache,cache");
        assert_eq!(target("cache", Some(1)), "caches Some(\"n2\") cache");
        assert_eq!(
            target("front", Some(1)),
            "front is not running on n2 and so cannot be restarted"
        );
        assert_eq!(target("kept", None), "Unmanaged resources cannot be restarted.");
    }

    #[test]
    fn members_with_a_role_of_their_own_are_stopped_and_released() {
        let stopped_after = |doc: &mut Doc, steps: Vec<Operation>| {
            let who = Requester::default();
            let cx = Context { validate: true, ..Context::of(&who) };
            cib_store::apply(doc, &Operation::Transaction(steps), &cx).unwrap();
            let (_, cluster) = open(&doc.root().to_xml(Style::Compact));
            let all = cluster.view.resources.iter().filter(|rsc| rsc.children.is_empty());
            let all = all.filter(|rsc| crate::show::meta(rsc, "target-role") == Some("Stopped"));
            all.map(|rsc| &*rsc.shown_id).collect::<Vec<_>>().join(",")
        };
        let before = Doc::parse(&cib()).unwrap();
        for (id, expected) in
            [("front", "front"), ("shop", "disk,front"), ("caches", "cache,cache")]
        {
            let element = before.root().find_id(id).unwrap();
            let pause = Pause::of(element, "9999-01-01 00:00:00Z");
            for (begin, end) in [(vec![pause.begin], vec![pause.end]), by_target_role(element)] {
                let mut doc = before.clone();
                assert_eq!(stopped_after(&mut doc, begin), expected);
                assert_eq!(stopped_after(&mut doc, end), "");
                assert_eq!(doc.root().to_xml(Style::Compact).matches("Started").count(), 3);
            }
            let expired = Pause::of(element, "2000-01-01 00:00:00Z");
            assert_eq!(stopped_after(&mut before.clone(), vec![expired.begin]), "");
        }
    }
}
