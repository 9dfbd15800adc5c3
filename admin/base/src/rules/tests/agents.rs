//! The rules that ask the agents.

use cib_xml::Doc;

use crate::agents::Agent;
use crate::rules::{Agents, Change, Finding, Review, Surroundings, Writer};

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
    let pair = |(n, v): &(&str, &str)| format!("<nvpair id=\"r-{n}\" name=\"{n}\" value=\"{v}\"/>");
    let params: String = params.iter().map(pair).collect();
    format!(
        "<primitive id=\"r\" {agent}><instance_attributes id=\"r-p\">{params}\
         </instance_attributes>{rest}</primitive>"
    )
}

fn problems(before: &Doc, after: &Doc, agents: &dyn Agents) -> Vec<String> {
    Review::of(before, after, agents).refusals.iter().map(Finding::to_string).collect()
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
    let safe_scores = [("adjust_master_score", "0 10 1000 10000")];
    refused("ocf:linbit:drbd", &safe_scores, "", "the package drbd-utils");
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
    assert_eq!(problems(&before, &after, &Few), [""; 0]);
    let worse = cib(&primitive("ocf:t:vip", &[("cuont", "3")], ""), "");
    let found = problems(&before, &worse, &Few);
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
        (problems(before, after, &agents).len(), agents.0.get())
    };
    assert_eq!(calls(&cib("", ""), &cib(&many, "")), (0, 2));
    let wrong = many.clone() + &primitive("ocf:t:vip", &[], "");
    assert_eq!(calls(&cib(&many, ""), &cib(&wrong, "")), (1, 1));
}

fn block(name: &str, value: &str) -> String {
    format!("<instance_attributes><nvpair name='{name}' value='{value}'/></instance_attributes>")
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

#[test]
fn a_required_parameter_may_come_from_a_parent_or_a_reference() {
    let primitive = |id: &str, inner: &str| {
        format!("<primitive id='{id}' class='ocf' provider='t' type='vip'>{inner}</primitive>")
    };
    let shared =
        block("ip", "10.0.0.1").replace("<instance_attributes", "<instance_attributes id='i'");
    let resources = format!(
        "<clone id='c'>{shared}{}</clone>{}",
        primitive("p", ""),
        primitive("q", "<instance_attributes id-ref='i'/>")
    );
    assert_eq!(of(&resources, ""), [""; 0]);
}

#[test]
fn an_agent_that_has_started_its_resource_need_not_be_on_this_node() {
    let xml = cib(&primitive("ocf:t:far", &[], ""), "").to_compact_xml().replace(
        "<status/>",
        "<status><node_state id='2' uname='b'><lrm id='2'><lrm_resources><lrm_resource id='r' type='far'>\
         <lrm_rsc_op id='o' operation='start' interval='0' rc-code='0' op-status='0' call-id='1'/>\
         </lrm_resource></lrm_resources></lrm></node_state></status>",
    );
    let refusals = |xml: &str| super::Found::with(&Doc::parse(xml).unwrap(), &Few).refusals().len();
    assert_eq!(refusals(&xml), 0);
    assert_eq!(refusals(&xml.replace("rc-code='0'", "rc-code='5'")), 1);
}

#[test]
fn a_forced_change_asks_no_agent() {
    let agents = Counting(0.into());
    let (before, after) = (&cib("", ""), &cib(&primitive("ocf:t:vip", &[], ""), ""));
    let surroundings = &Surroundings::default();
    let review =
        Change { before, after, writer: Writer::Forced, agents: &agents, surroundings }.review();
    assert_eq!((review.refusals.len(), agents.0.get()), (0, 0));
}
