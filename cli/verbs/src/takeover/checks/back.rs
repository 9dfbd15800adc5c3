//! Finds the parts of a configuration that Pacemaker would refuse or ignore.

use cib_model::{FEATURE_SET, OPTIONS};
use cib_xml::{Doc, Node};
use common_text::command;
use crm_procedures::registry;

use super::{Error, Facts, Findings, Warning, agents, model, version};

/// Pacemaker's releases, newest first, each with a schema and a feature set that it accepts.
const RELEASES: [([u32; 3], &str, &str); 8] = [
    (NEW_NAMES, cib_schema::LATEST, FEATURE_SET),
    ([3, 0, 0], "pacemaker-4.0", "3.20.0"),
    ([2, 1, 8], "pacemaker-3.10", "3.19.0"),
    ([2, 1, 7], "pacemaker-3.9", "3.19.0"),
    ([2, 1, 6], "pacemaker-3.9", "3.17.4"),
    ([2, 1, 5], "pacemaker-3.9", "3.16.1"),
    ([2, 1, 3], "pacemaker-3.8", "3.15.0"),
    ([2, 1, 0], "pacemaker-3.7", "3.10.0"),
];
/// The release that renamed the `stonith-*` and `stop-orphan-*` options.
const NEW_NAMES: [u32; 3] = [3, 0, 2];

const OWN_SETTINGS: [&str; 14] = [
    "check",
    "disruption-min-running",
    "failover-readiness",
    "fence-limit",
    "fence-limit-interval",
    "fencing-race-margin",
    "fencing-verify-interval",
    "files",
    "health-changes",
    "monitor-retries",
    "readiness-check",
    "recovery-target",
    "readiness-check-interval",
    "urgent-only",
];

pub(super) fn configuration(facts: &Facts, found: &mut Findings<'_>) {
    let cib = &facts.live.cib;
    for (id, agent) in agents(cib) {
        if agent.provider.as_deref() == Some("systole") || agent.name.starts_with("fence_systole_")
        {
            let remedy = match &*agent.name {
                "vip" => "replace it with ocf:heartbeat:IPaddr2",
                "container" => "replace it with ocf:heartbeat:podman",
                "postgresql" => "replace it with ocf:heartbeat:pgsql or PAF",
                "fence_systole_ipmi" => "replace it with fence_ipmilan",
                _ => "delete it, or use an agent of the packages resource-agents and fence-agents",
            };
            found.cluster(Error, format!("{id} uses {agent}, which is part of Systole"), remedy);
        }
    }
    if cib_store::unconfirmed::holder(cib).is_some() {
        found.cluster(
            Error,
            "an unconfirmed change is in progress".to_owned(),
            "run 'systole confirm'",
        );
    }
    for other in
        registry::in_progress(workloads_list::ALL, cib, admin_base::dates::Date::now().time())
    {
        if other.id != registry::TAKEOVER {
            found.cluster(Error, format!("a {} is in progress", other.title), &other.remedy);
        }
    }
    let elements = cib.root().child("configuration").into_iter().flat_map(Node::descendants);
    for pair in elements.filter(|element| element.name() == "nvpair") {
        if let Some(name) = pair.attr("name").filter(|name| OWN_SETTINGS.contains(name)) {
            let what = format!("Pacemaker ignores the setting {name}");
            found.cluster(Warning, what, "make sure that you do not rely on this setting");
        }
    }
    if let Some(release) = facts.transaction.as_ref().ok().and_then(|t| t.version("pacemaker")) {
        versions(cib, release, found);
        if version(release) < NEW_NAMES {
            renamed_options(cib, release, found);
        }
    }
}

fn versions(cib: &Doc, release: &str, found: &mut Findings<'_>) {
    let Some((_, schema, features)) = RELEASES.iter().find(|known| known.0 <= version(release))
    else {
        return found.node(Error, format!("Pacemaker {release} is too old"), "use 2.1.0 or later");
    };
    let mut refuse = |name: &str, value: &str, accepted: &str| {
        found.cluster(
            Error,
            format!("Pacemaker {release} refuses a CIB with {name}={value}"),
            &format!(
                "run: {}",
                command!(
                    "cibadmin --modify --xml-text {}",
                    format!("<cib {name}=\"{accepted}\"/>")
                )
                .bare()
            ),
        );
    };
    let declared = cib.root().attr("validate-with").unwrap_or_default();
    if declared != "none" && cib_schema::compare_names(declared, schema).is_gt() {
        refuse("validate-with", declared, schema);
    }
    let declared = cib.root().attr("crm_feature_set").unwrap_or_default();
    // Any other feature set was written by a Pacemaker, whose last number varies between builds.
    let compared = if declared == FEATURE_SET { 3 } else { 2 };
    if version(declared)[..compared] > version(features)[..compared] {
        refuse("crm_feature_set", declared, features);
    }
}

fn renamed_options(cib: &Doc, release: &str, found: &mut Findings<'_>) {
    let model = model(cib);
    for option in OPTIONS {
        let Some(former) = option.former.filter(|name| !name.starts_with("crmd-")) else {
            continue;
        };
        let set =
            |name: &str| model.options.iter().find(|pair| **pair.0 == *name).map(|pair| pair.1);
        let name = option.name;
        if let Some(value) = set(name).filter(|value| Some(*value) != set(former)) {
            found.cluster(
                Error,
                format!("Pacemaker {release} ignores {name}, and reads {former} instead"),
                &format!(
                    "run: {}",
                    command!("crm_attribute --name {} --update {}", former, value).bare()
                ),
            );
        }
    }
}
