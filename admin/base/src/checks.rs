//! Checks that run before a configuration change, and reject settings that would be accepted but then fail or
//! have no effect. `--force` skips them.
//!
//! Only what the change adds is checked, so existing problems can be fixed incrementally.

mod bundles;
mod container_names;
mod mistakes;
mod orders;
pub(crate) mod params;
mod passed_secrets;
mod values;

use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet};

use crate::agents::Agent;
use crate::messages::added;
use cib_model::{CLONE_META, META};
use cib_schema::similar;
use cib_store::{Context, Operation, Requester};
use cib_xml::{Doc, Node, Style};

pub use self::mistakes::settings::{is_meta_attribute, right_place};
pub use self::mistakes::{Mistakes, is_clone_option};

/// The agents on this machine.
pub trait Agents {
    /// The metadata of an agent; `None` if it is not installed, empty if it has no metadata.
    fn metadata(&self, agent: &Agent) -> Option<String>;
    /// Validates parameters with the agent.
    fn validate(&self, agent: &Agent, params: &[(String, String)]) -> Result<(), String>;
    /// Agents with a similar name.
    fn similar(&self, agent: &Agent) -> Option<String>;
}

/// The agents of this machine.
pub struct Installed;

impl Agents for Installed {
    fn metadata(&self, agent: &Agent) -> Option<String> {
        agent.is_installed().then(|| agent.metadata().unwrap_or_default())
    }

    fn validate(&self, agent: &Agent, params: &[(String, String)]) -> Result<(), String> {
        agent.validate(params)
    }

    fn similar(&self, agent: &Agent) -> Option<String> {
        // A bare name is read as an OCF agent, but a name with a suffix is most likely a unit.
        let name = agent.name.trim_end_matches(".service").to_owned();
        let unit = Agent { class: "systemd".to_owned(), provider: None, name };
        let is_ocf = agent.class == "ocf";
        let mut suffixes = [".service", ".mount", ".path", ".socket", ".timer"].iter();
        if is_ocf && suffixes.any(|suffix| agent.name.ends_with(suffix)) {
            return Some(unit.to_string());
        }

        let all: Vec<String> = crate::agents::all().iter().map(ToString::to_string).collect();
        let own = agent.to_string();
        let by_name = all.iter().find(|other| other.rsplit(':').next() == Some(&agent.name));
        by_name
            .cloned()
            .or_else(|| (is_ocf && unit.is_installed()).then(|| unit.to_string()))
            .or_else(|| similar(&own, all.iter().map(String::as_str)).map(str::to_owned))
    }
}

/// Kinds of elements that are resources.
pub const KINDS: [&str; 5] = ["primitive", "group", "clone", "master", "bundle"];

/// Problems in `after` but not in `before`, each as a sentence that includes the location.
pub fn problems(before: &Doc, after: &Doc, agents: &dyn Agents) -> Vec<String> {
    review(before, after, agents).problems
}

/// What the checks say about a change.
pub struct Review {
    /// See [`problems`].
    pub problems: Vec<String>,
    /// The warnings that the change adds, and that only the agents' metadata shows.
    pub doubts: Vec<String>,
}

/// Checks a change, and reads each configuration at most once.
pub fn review(before: &Doc, after: &Doc, agents: &dyn Agents) -> Review {
    let old_model = LazyCell::new(|| mistakes::model_of(before));
    let new_model = mistakes::model_of(after);
    let mut found = problems_without_mistakes(before, after, agents);

    let refusals = Mistakes::with_model(after, &new_model).refusals();
    if !refusals.is_empty() {
        found.extend(added(&Mistakes::with_model(before, &old_model).refusals(), refusals));
    }

    let mut by_metadata = Mistakes::default();
    if changes_resources(before, after) {
        by_metadata = Mistakes::by_metadata_of(&new_model, agents)
            .without(|| Mistakes::by_metadata_of(&old_model, agents));
    }
    found.extend(by_metadata.clone().refusals());
    Review { problems: mistakes::distinct(found), doubts: by_metadata.warnings() }
}

/// Like [`review`], with only the [`new_problems`].
pub fn review_additions(before: &Doc, after: &Doc, agents: &dyn Agents) -> Review {
    let Review { problems, doubts } = review(before, after, agents);
    Review { problems: without_existing(problems, before, after, agents), doubts }
}

/// Asking the agents is slow, and most changes leave the resources alone.
fn changes_resources(before: &Doc, after: &Doc) -> bool {
    changed_elements(before, after).iter().any(|element| KINDS.contains(&element.name()))
}

/// The [`problems`] without the [`Mistakes`], which Pacemaker accepts, and a cluster can run with.
pub fn problems_without_mistakes(before: &Doc, after: &Doc, agents: &dyn Agents) -> Vec<String> {
    let unsupported = |doc: &Doc| {
        doc.root().child("configuration").map(cib_model::unsupported).unwrap_or_default()
    };
    let mut found = newly_found(before, after, unsupported);
    found.extend(of_elements(after, changed_elements(before, after), agents));
    crate::addresses::add_new_problems(&mut found, before, after);
    found.extend(crate::fence_targets::newly_shared(before, after));
    found.extend(crate::takeover::abandoned(before, after));
    found.extend(newly_found(before, after, values::unusable));
    found.extend(newly_found(before, after, passed_secrets::unusable));
    found.extend(newly_found(before, after, container_names::conflicts));
    found.extend(newly_found(before, after, orders::loops));
    found
}

/// What `find` reports for `after`, but not for `before`. Usually that is nothing, and `before` need not be read.
fn newly_found(before: &Doc, after: &Doc, find: impl Fn(&Doc) -> Vec<String>) -> Vec<String> {
    let found = find(after);
    if found.is_empty() {
        return found;
    }
    added(&find(before), found)
}

/// Like [`problems`], but without existing problems of the changed elements: for tools that cannot
/// fix all of them in one change.
pub fn new_problems(before: &Doc, after: &Doc, agents: &dyn Agents) -> Vec<String> {
    review_additions(before, after, agents).problems
}

/// Like [`new_problems`], for the compatible tools, which accept [`Mistakes`].
pub fn new_problems_for_tools(before: &Doc, after: &Doc, agents: &dyn Agents) -> Vec<String> {
    without_existing(problems_without_mistakes(before, after, agents), before, after, agents)
}

fn without_existing(
    found: Vec<String>,
    before: &Doc,
    after: &Doc,
    agents: &dyn Agents,
) -> Vec<String> {
    if found.is_empty() {
        return found;
    }
    added(&of_elements(before, changed_elements(after, before), agents), found)
}

/// The resources and constraints of `after` that are missing or different in `before`.
fn changed_elements<'a>(before: &Doc, after: &'a Doc) -> Vec<Node<'a>> {
    let known = elements(before);
    let is_same = |old: Node<'_>, new: Node<'_>| {
        let is_written_alike = old.is_written_as(new) || text_of(old) == text_of(new);
        is_written_alike && params::inherited(old) == params::inherited(new)
    };
    let mut all = elements(after);
    all.retain(|id, new| known.get(id).is_none_or(|old| !is_same(*old, *new)));
    all.into_values().collect()
}

fn of_elements(doc: &Doc, elements: Vec<Node<'_>>, agents: &dyn Agents) -> Vec<String> {
    let mut answers = params::AgentCache::default();
    let remote = LazyCell::new(|| cib_model::remote_nodes(doc.root()).map(|n| n.name).collect());
    let is_remote = |name: &str| BTreeSet::<String>::contains(&remote, name);
    let mut found = Vec::new();
    for element in elements {
        if KINDS.contains(&element.name()) {
            found.extend(meta_names(element));
        }
        if element.name() == "primitive" {
            found.extend(params::check(doc, element, agents, &mut answers));
        }
        if element.name() == "bundle" {
            found.extend(bundles::check(element, agents));
        }
        if element.name() == "rsc_location" {
            found.extend(unknown_node(doc, element, is_remote));
        }
    }
    found
}

/// The CIB after an operation, if the operation is possible.
pub fn changed(before: &Doc, operation: &Operation) -> Option<Doc> {
    let who = Requester { user: "root".to_owned(), ..Requester::default() };
    let context = Context::of(&who);
    let mut after = before.clone();
    cib_store::apply(&mut after, operation, &context).ok()?;
    Some(after)
}

/// Resources and constraints by id.
fn elements(doc: &Doc) -> BTreeMap<&str, Node<'_>> {
    let configuration = doc.root().child("configuration");
    let sections = ["resources", "constraints"].map(|name| configuration?.child(name));
    let all = sections.into_iter().flatten().flat_map(|section| section.descendants());
    let wanted = |n: &Node<'_>| KINDS.contains(&n.name()) || n.name().starts_with("rsc_");
    all.filter(wanted).filter_map(|n| Some((n.attr("id")?, n))).collect()
}

/// The element without its child resources, which are checked separately.
fn text_of(element: Node<'_>) -> String {
    let inner = element.children().filter(|child| !KINDS.contains(&child.name()));
    let attributes = element.attrs().map(|(name, value)| format!("{name}={value} "));
    attributes.chain(inner.map(|child| child.to_xml(Style::Compact))).collect()
}

fn pairs<'a>(element: Node<'a>, block: &'a str) -> impl Iterator<Item = (&'a str, &'a str)> {
    let pairs = element.children_named(block).flat_map(|b| b.descendants());
    let pairs = pairs.filter(|n| n.name() == "nvpair");
    pairs.filter_map(|n| Some((n.attr("name")?, n.attr("value").unwrap_or_default())))
}

fn meta_names(element: Node<'_>) -> Vec<String> {
    let known: Vec<&str> =
        META.iter().chain(CLONE_META).flat_map(|o| [o.name].into_iter().chain(o.former)).collect();
    let id = element.attr("id").unwrap_or_default();
    pairs(element, "meta_attributes")
        .filter(|(name, _)| !known.contains(name))
        .map(|(name, _)| {
            if let Some(place) = right_place(name) {
                return format!("resource {id}: {place}");
            }
            let hint = hint(name, known.iter().copied());
            format!("resource {id}: unknown meta-attribute '{name}'{hint}")
        })
        .collect()
}

fn unknown_node(doc: &Doc, location: Node<'_>, is_remote: impl Fn(&str) -> bool) -> Option<String> {
    let node = location.attr("node")?;
    let nodes = cib_model::section(doc.root(), "nodes");
    let known: BTreeSet<&str> =
        nodes.into_iter().flat_map(|n| n.children()).filter_map(|n| n.attr("uname")).collect();
    if known.is_empty() || known.contains(node) || is_remote(node) {
        return None;
    }
    let id = location.attr("id").unwrap_or_default();
    let names: Vec<&str> = known.into_iter().collect();
    Some(format!(
        "constraint {id}: node '{node}' does not exist; the nodes are {}",
        names.join(", ")
    ))
}

/// A suggestion for an unknown name, if a similar one exists.
pub fn hint<'a>(word: &str, known: impl Iterator<Item = &'a str>) -> String {
    similar(word, known).map_or_else(String::new, |name| format!("; did you mean '{name}'?"))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `ocf:t:vip` and `stonith:fence_t` are installed.
    struct Few;

    impl Agents for Few {
        fn metadata(&self, agent: &Agent) -> Option<String> {
            let parameters = match agent.to_string().as_str() {
                "ocf:t:vip" => {
                    "<parameter name=\"ip\" required=\"1\"><content type=\"string\"/></parameter>\
                     <parameter name=\"count\"><content type=\"integer\" default=\"5\"/></parameter>\
                     <parameter name=\"nodad\"><longdesc>Or 'safe'; perhaps.</longdesc><content type=\"boolean\"/></parameter>\
                     <parameter name=\"mode\"><content type=\"select\"><option value=\"a\"/>\
                     <option value=\"b\"/></content></parameter>"
                }
                "stonith:fence_t" => {
                    "<parameter name=\"ip\" required=\"1\" obsoletes=\"ipaddr\"><content \
                     type=\"string\"/></parameter><parameter name=\"ipaddr\"><content \
                     type=\"string\"/></parameter><parameter name=\"action\" required=\"1\">\
                     <content type=\"string\"/></parameter><parameter name=\"plug\" \
                     required=\"1\"><content type=\"string\"/></parameter>"
                }
                "ocf:t:mute" => return Some(String::new()),
                _ => return None,
            };
            Some(format!(
                "<?xml version=\"1.0\"?><!DOCTYPE resource-agent SYSTEM \"ra-api-1.dtd\">\
                 <resource-agent name=\"x\"><parameters>{parameters}</parameters><actions>\
                 <action name=\"start\"/><action name=\"monitor\"/></actions></resource-agent>"
            ))
        }

        fn validate(&self, _: &Agent, params: &[(String, String)]) -> Result<(), String> {
            match params.iter().any(|(_, value)| value == "10.0.0.1/16") {
                true => Err("ip=10.0.0.1/16 is not an address".to_owned()),
                false => Ok(()),
            }
        }

        fn similar(&self, agent: &Agent) -> Option<String> {
            (agent.name == "vpi").then(|| "ocf:t:vip".to_owned())
        }
    }

    fn cib(resources: &str, constraints: &str) -> Doc {
        let xml = format!(
            "<cib><configuration><crm_config/><nodes><node id=\"1\" uname=\"a\"/><node id=\"2\" \
             uname=\"b\"/></nodes><resources>{resources}</resources><constraints>{constraints}\
             </constraints></configuration><status/></cib>"
        );
        Doc::parse(&xml).unwrap()
    }

    fn primitive(agent: &str, params: &[(&str, &str)], rest: &str) -> String {
        let parts: Vec<&str> = agent.split(':').collect();
        let agent = match parts[..] {
            [class, provider, name] => {
                format!("class=\"{class}\" provider=\"{provider}\" type=\"{name}\"")
            }
            _ => format!("class=\"{}\" type=\"{}\"", parts[0], parts[1]),
        };
        let pair =
            |(n, v): &(&str, &str)| format!("<nvpair id=\"r-{n}\" name=\"{n}\" value=\"{v}\"/>");
        let params: String = params.iter().map(pair).collect();
        format!(
            "<primitive id=\"r\" {agent}><instance_attributes id=\"r-p\">{params}\
             </instance_attributes>{rest}</primitive>"
        )
    }

    fn of(resources: &str, constraints: &str) -> Vec<String> {
        problems(&cib("", ""), &cib(resources, constraints), &Few)
    }

    #[track_caller]
    fn refused(agent: &str, params: &[(&str, &str)], rest: &str, words: &str) {
        let found = of(&primitive(agent, params, rest), "");
        assert!(found.len() == 1 && found[0].contains(words), "{words}: {found:?}");
        assert!(found[0].starts_with("resource r: "), "{found:?}");
    }

    const IP: (&str, &str) = ("ip", "10.0.0.1");

    #[test]
    fn accepts_valid_configuration() {
        let meta = "<meta_attributes id=\"m\"><nvpair id=\"n\" name=\"target-role\" \
                    value=\"Started\"/></meta_attributes><operations><op id=\"o\" \
                    name=\"monitor\" interval=\"1s\"/></operations>";
        for (agent, params) in [
            ("ocf:t:vip", &[IP, ("count", "3"), ("nodad", "yes"), ("mode", "b")][..]),
            ("stonith:fence_t", &[IP, ("pcmk_host_list", "a"), ("pcmk_off_retries", "3")]),
            ("stonith:fence_t", &[("ipaddr", "10.0.0.1")]),
            ("ocf:t:vip", &[IP, ("nodad", "safe")]),
            ("ocf:t:mute", &[("anything", "x")]),
        ] {
            assert_eq!(of(&primitive(agent, params, meta), ""), [""; 0], "{agent}");
        }
    }

    #[test]
    fn rejects_missing_agent_with_suggestion() {
        refused("ocf:t:nothing", &[], "", "the agent ocf:t:nothing is not installed");
        refused("ocf:t:vpi", &[], "", "did you mean ocf:t:vip?");
        refused("ocf:linbit:drbd", &[], "", "the package drbd-utils");
        refused("stonith:fence_apc_snmp", &[], "", "the package fence-agents-apc-snmp");
        refused("ocf:t:ip=10.0.0.1", &[], "", "is not installed");
    }

    #[test]
    fn parameters_are_checked_against_metadata() {
        refused("ocf:t:vip", &[IP, ("cuont", "3")], "", "did you mean 'count'?");
        refused("ocf:t:vip", &[], "", "the parameter 'ip' is required");
        refused("ocf:t:vip", &[IP, ("count", "many")], "", "count=many is not an integer");
        refused("ocf:t:vip", &[IP, ("nodad", "perhaps")], "", "is not a boolean (true or false)");
        refused("ocf:t:vip", &[IP, ("mode", "c")], "", "mode=c is not one of a, b");
        refused("ocf:t:vip", &[("ip", "10.0.0.1/16")], "", "ip=10.0.0.1/16 is not an address");
        let fence = "stonith:fence_t";
        refused(fence, &[IP, ("pcmk_hostlist", "a")], "", "did you mean 'pcmk_host_list'?");
    }

    #[test]
    fn meta_attributes_and_operations_have_known_names() {
        let meta = "<meta_attributes id=\"m\"><nvpair id=\"n\" name=\"target_role\" value=\"x\"/>\
                    </meta_attributes>";
        refused("ocf:t:vip", &[IP], meta, "did you mean 'target-role'?");
        let op = "<operations><op id=\"o\" name=\"montior\" interval=\"1s\"/></operations>";
        refused("ocf:t:vip", &[IP], op, "did you mean 'monitor'?");
    }

    #[test]
    fn rejects_unsupported_features() {
        let found = of("<bundle id=\"b\"><rkt image=\"i\"/></bundle>", "");
        assert!(found[0].starts_with("resource b: rkt is not supported"), "{found:?}");
    }

    #[test]
    fn nodes_in_constraints_exist() {
        let at = |node| format!("<rsc_location id=\"l\" rsc=\"r\" node=\"{node}\" score=\"1\"/>");
        let r = primitive("ocf:t:vip", &[IP], "");
        assert_eq!(of(&r, &at("a")), [""; 0]);
        let found = of(&r, &at("c"));
        assert_eq!(found, ["constraint l: node 'c' does not exist; the nodes are a, b"]);
    }

    #[test]
    fn existing_problems_do_not_block_other_changes() {
        let wrong = primitive("ocf:t:vip", &[], "");
        let before = cib(&wrong, "");
        let after = cib(&wrong.replace("id=\"r-p\"", "id=\"r-q\""), "");
        assert_eq!(problems(&before, &before, &Few), [""; 0]);
        assert_eq!(problems(&before, &after, &Few).len(), 1);
        assert_eq!(new_problems(&before, &after, &Few), [""; 0]);
        let worse = cib(&primitive("ocf:t:vip", &[("cuont", "3")], ""), "");
        let found = new_problems(&before, &worse, &Few);
        assert!(found.len() == 1 && found[0].contains("did you mean 'count'?"), "{found:?}");
    }

    /// Counts how often agents are run.
    struct Counting(std::cell::Cell<usize>);

    impl Agents for Counting {
        fn metadata(&self, agent: &Agent) -> Option<String> {
            self.0.set(self.0.get() + 1);
            Few.metadata(agent)
        }

        fn validate(&self, _: &Agent, _: &[(String, String)]) -> Result<(), String> {
            self.0.set(self.0.get() + 1);
            Ok(())
        }

        fn similar(&self, _: &Agent) -> Option<String> {
            None
        }
    }

    #[test]
    fn agent_queries_are_cached_and_limited_to_changed_resources() {
        let named = |n| primitive("ocf:t:vip", &[IP], "").replace("id=\"r", &format!("id=\"r{n}"));
        let many: String = (0..50).map(named).collect();
        let calls = |before: &Doc, after: &Doc| {
            let agents = Counting(0.into());
            (new_problems(before, after, &agents).len(), agents.0.get())
        };
        assert_eq!(calls(&cib("", ""), &cib(&many, "")), (0, 2));
        let wrong = many.clone() + &primitive("ocf:t:vip", &[], "");
        assert_eq!(calls(&cib(&many, ""), &cib(&wrong, "")), (1, 1));
    }

    fn block(name: &str, value: &str) -> String {
        format!(
            "<instance_attributes><nvpair name='{name}' value='{value}'/></instance_attributes>"
        )
    }

    #[test]
    fn the_agent_validates_inherited_parameters() {
        let primitive = "<primitive id='p' class='ocf' provider='t' type='mute'/>";
        for resources in [
            format!("<bundle id='b'><podman image='i'/>{}BLOCK</bundle>", block("health_port", "80")),
            format!("<clone id='c'>BLOCK{primitive}</clone>"),
            "<template id='t' class='ocf' provider='t' type='mute'>BLOCK</template><primitive id='p' template='t'/>".to_owned(),
        ] {
            let with = |value| cib(&resources.replace("BLOCK", &block("ip", value)), "");
            let found = problems(&with("10.0.0.1"), &with("10.0.0.1/16"), &Few);
            assert!(found.concat().contains("not an address"), "{resources}: {found:?}");
        }
    }
}
