//! Findings that the transcript `cli/systole/tests/verbs/cannot-work.txt` does not cover.

mod agents;
mod dangers;

use super::*;
use crate::agents::Agent;

/// The findings about a fragment, which lacks what the schema and fencing need.
struct Found(Vec<Finding>);

impl Found {
    fn of(cib: &Doc) -> Found {
        Found::with(cib, &Unasked)
    }

    fn with(cib: &Doc, agents: &dyn Agents) -> Found {
        let surroundings = Surroundings::default();
        Found(Input::new(cib, agents, &surroundings).findings(|rule| rule.topic == Topic::Other))
    }

    fn refusals(self) -> Vec<String> {
        self.0.iter().filter(|finding| finding.class.is_refused()).map(Finding::to_string).collect()
    }

    fn texts(self) -> Vec<String> {
        self.0.iter().map(Finding::to_string).collect()
    }
}

const MONITOR: &str = "<op id='m' name='monitor' interval='10s'/>";

fn primitive(id: &str, operations: &str) -> String {
    format!(
        "<primitive id='{id}' class='ocf' provider='t' type='x'><operations>{operations}</operations>\
         </primitive>"
    )
}

fn promotable(id: &str) -> String {
    let monitors = format!("{MONITOR}<op id='p' name='monitor' interval='9s' role='Promoted'/>");
    format!(
        "<clone id='{id}-clone'><meta_attributes id='{id}-m'><nvpair id='{id}-p' name='promotable' \
         value='yes'/></meta_attributes>{}</clone>",
        primitive(id, &monitors)
    )
}

fn cib(resources: &str, constraints: &str) -> Doc {
    let xml = format!(
        "<cib validate-with='pacemaker-4.0'><configuration><resources>{resources}</resources>\
         <constraints>{constraints}</constraints><tags><tag id='both'><obj_ref id='db-clone'/>\
         <obj_ref id='app'/></tag></tags></configuration></cib>"
    );
    Doc::parse(&xml).unwrap()
}

fn with_constraint(constraint: &str) -> Doc {
    let bundle = "<bundle id='pods'><podman image='i' promoted-max='1'/></bundle>";
    cib(&[primitive("app", MONITOR), promotable("db"), bundle.to_owned()].concat(), constraint)
}

#[test]
fn a_promotable_resource_has_its_roles_under_each_of_its_names() {
    for name in ["db", "db-clone", "pods"] {
        let constraints = format!(
            "<rsc_order id='o' first='{name}' first-action='promote' then='app' then-action='start'/>\
             <rsc_colocation id='c' rsc='app' with-rsc='{name}' with-rsc-role='Master' score='1'/>\
             <rsc_location id='l' rsc='{name}' role='Promoted' node='a' score='1'/>\
             <rsc_ticket id='t' ticket='t' rsc='{name}' rsc-role='Promoted' loss-policy='demote'/>"
        );
        assert_eq!(Found::of(&with_constraint(&constraints)).texts(), [""; 0], "{name}");
    }
}

#[test]
fn a_tag_stands_for_each_of_its_resources() {
    let location = "<rsc_location id='l' rsc='both' role='Promoted' node='a' score='1'/>";
    let found = Found::of(&with_constraint(location)).refusals();
    assert!(found.len() == 1 && found[0].contains("app is not promotable"), "{found:?}");

    let order = "<rsc_order id='o' first='pods' first-action='promote' then='both'/>";
    assert_eq!(Found::of(&with_constraint(order)).refusals(), [""; 0]);
}

#[test]
fn an_option_of_an_alert_is_no_parameter() {
    let refusals = |block: &str| {
        let xml = format!(
            "<cib><configuration><alerts><alert id='a' path='/a'><{block} id='b'>\
             <nvpair id='n' name='health-changes' value='true'/></{block}></alert></alerts></configuration></cib>"
        );
        Found::of(&Doc::parse(&xml).unwrap()).refusals()
    };
    assert_eq!(refusals("meta_attributes"), [""; 0]);
    assert!(refusals("instance_attributes")[0].contains("write it after 'meta'"));
}

#[test]
fn an_existing_mistake_does_not_block_other_changes() {
    let wrong = "<rsc_order id='o' first='db-clone' first-action='promote' then='app'/>";
    let before = with_constraint(wrong);
    let after = with_constraint(&format!("{wrong}<rsc_order id='p' first='app' then='pods'/>"));

    assert_eq!(Found::of(&before).refusals().len(), 1);
    assert_eq!(Review::of(&before, &after, &Unasked).refusals, []);
}

/// An agent of this OCF version that cannot promote.
struct Plain(&'static str);

impl Agents for Plain {
    fn metadata(&self, _: &Agent) -> Option<String> {
        Some(format!(
            "<resource-agent name='x'><version>{}</version><actions><action name='start'/></actions>\
             </resource-agent>",
            self.0
        ))
    }

    fn validate(&self, _: &Agent, _: &[(String, String)]) -> Result<(), String> {
        Ok(())
    }

    fn similar(&self, _: &Agent) -> Option<String> {
        None
    }
}

#[test]
fn only_a_recent_agent_must_list_its_promotion() {
    let cib = cib(&(promotable("db") + &primitive("app", MONITOR)), "");
    let found = |version| Found::with(&cib, &Plain(version));

    assert_eq!(found("1.1").refusals().len(), 1);
    assert_eq!(found("1.0").refusals().len(), 0);
    assert_eq!(found("1.0").texts().len(), 1);
}

#[test]
fn ignoring_quorum_is_refused_together_with_watchdogs() {
    let refusals = |name: &str, value: &str| {
        let xml = format!(
            "<cib validate-with='pacemaker-4.0'><configuration><crm_config><cluster_property_set id='o'>\
             <nvpair id='q' name='no-quorum-policy' value='ignore'/><nvpair id='w' name='{name}' \
             value='{value}'/></cluster_property_set></crm_config></configuration></cib>"
        );
        Found::of(&Doc::parse(&xml).unwrap()).refusals().concat()
    };

    assert!(refusals("fencing-watchdog-timeout", "-1").contains("acts as freeze"));
    assert!(refusals("stonith-watchdog-timeout", "10s").contains("acts as freeze"));
    assert!(refusals("fencing-watchdog-device", "auto").contains("acts as freeze"));
    assert_eq!(refusals("fencing-watchdog-timeout", "0"), "");
}

fn with_permission(attributes: &str) -> Found {
    let xml = format!(
        "<cib><configuration><acls><acl_role id='r'><acl_permission id='p' kind='deny' {attributes}/>\
         </acl_role></acls></configuration></cib>"
    );
    Found::of(&Doc::parse(&xml).unwrap())
}

#[test]
fn a_mistyped_permission_is_reported() {
    let warnings = with_permission("object-type='primitve'").texts();
    assert!(warnings.concat().contains("did you mean 'primitive'"), "{warnings:?}");

    let refusals = with_permission("xpath='//[['").refusals();
    assert!(refusals.concat().contains("denies everything"), "{refusals:?}");

    for name in ["cib", "nvpair", "meta_attributes", "fencing-level", "status", "node_state"] {
        assert_eq!(with_permission(&format!("object-type='{name}'")).texts(), [""; 0]);
    }
}

#[test]
fn the_remedy_for_a_disabled_monitor_enables_it() {
    let disabled = primitive("app", "<op id='m' name='monitor' interval='10s' enabled='false'/>");
    let warnings = Found::of(&cib(&disabled, "")).texts();
    assert!(warnings.concat().contains("enabled=true"), "{warnings:?}");
}

#[test]
fn a_start_timeout_is_compared_with_the_evidence() {
    let xml = cib(&(promotable("db") + &primitive("app", MONITOR)), "").to_compact_xml().replace(
        "</cib>",
        "<status><node_state id='1' uname='a'><lrm id='1'><lrm_resources><lrm_resource id='app'>\
         <lrm_rsc_op id='o' operation='start' interval='0' exec-time='31000' rc-code='0' op-status='0' \
         call-id='1'/></lrm_resource></lrm_resources></lrm></node_state></status></cib>",
    );
    let found = Found::of(&Doc::parse(&xml).unwrap()).texts();
    assert!(
        found.len() == 1 && found[0].contains("is 20 s, but a start has taken 31 s"),
        "{found:?}"
    );
}

#[test]
fn a_node_may_be_removed_before_its_constraints() {
    let with = |nodes: &str, constraints: &str| {
        let xml = format!(
            "<cib><configuration><nodes><node id='1' uname='a'/>{nodes}</nodes>\
             <constraints>{constraints}</constraints></configuration></cib>"
        );
        Doc::parse(&xml).unwrap()
    };
    let location = "<rsc_location id='l' rsc='r' node='b' score='1'/>";
    let after = with("", location);

    assert_eq!(Review::of(&with("", ""), &after, &Unasked).refusals.len(), 1);
    let removal = Review::of(&with("<node id='2' uname='b'/>", location), &after, &Unasked);
    assert_eq!(removal.refusals, []);
    assert!(
        removal.warning_texts().concat().contains("'systole constraint delete l'"),
        "{removal:?}"
    );
}
