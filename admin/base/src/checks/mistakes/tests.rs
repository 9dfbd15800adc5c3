//! Mistakes that the transcript `cli/systole/tests/verbs/cannot-work.txt` does not cover.

use super::*;
use crate::agents::Agent;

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
        assert_eq!(Mistakes::of(&with_constraint(&constraints)).warnings(), [""; 0], "{name}");
    }
}

#[test]
fn a_tag_stands_for_each_of_its_resources() {
    let location = "<rsc_location id='l' rsc='both' role='Promoted' node='a' score='1'/>";
    let found = Mistakes::of(&with_constraint(location)).refusals();
    assert!(found.len() == 1 && found[0].contains("app is not promotable"), "{found:?}");

    let order = "<rsc_order id='o' first='db-clone' first-action='promote' then='both'/>";
    assert_eq!(Mistakes::of(&with_constraint(order)).refusals(), [""; 0]);
}

#[test]
fn an_option_of_an_alert_is_no_parameter() {
    let refusals = |block: &str| {
        let xml = format!(
            "<cib><configuration><alerts><alert id='a' path='/a'><{block} id='b'>\
             <nvpair id='n' name='health-changes' value='true'/></{block}></alert></alerts></configuration></cib>"
        );
        Mistakes::of(&Doc::parse(&xml).unwrap()).refusals()
    };
    assert_eq!(refusals("meta_attributes"), [""; 0]);
    assert!(refusals("instance_attributes")[0].contains("write it after 'meta'"));
}

#[test]
fn an_existing_mistake_does_not_block_other_changes() {
    let wrong = "<rsc_order id='o' first='db-clone' first-action='promote' then='app'/>";
    let before = with_constraint(wrong);
    let after = with_constraint(&format!("{wrong}<rsc_order id='p' first='app' then='pods'/>"));

    assert_eq!(Mistakes::of(&before).refusals().len(), 1);
    assert_eq!(Mistakes::of(&after).without(|| Mistakes::of(&before)).refusals(), [""; 0]);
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
    let cib = cib(&promotable("db"), "");
    let found = |version| Mistakes::by_metadata(&cib, &Plain(version));

    assert_eq!(found("1.1").refusals().len(), 1);
    assert_eq!(found("1.0").refusals().len(), 0);
    assert_eq!(found("1.0").warnings().len(), 1);
}

#[test]
fn ignoring_quorum_is_refused_together_with_watchdogs() {
    let refusals = |name: &str, value: &str| {
        let xml = format!(
            "<cib validate-with='pacemaker-4.0'><configuration><crm_config><cluster_property_set id='o'>\
             <nvpair id='q' name='no-quorum-policy' value='ignore'/><nvpair id='w' name='{name}' \
             value='{value}'/></cluster_property_set></crm_config></configuration></cib>"
        );
        Mistakes::of(&Doc::parse(&xml).unwrap()).refusals().concat()
    };

    assert!(refusals("fencing-watchdog-timeout", "-1").contains("acts as freeze"));
    assert!(refusals("stonith-watchdog-timeout", "10s").contains("acts as freeze"));
    assert!(refusals("fencing-watchdog-device", "auto").contains("acts as freeze"));
    assert_eq!(refusals("fencing-watchdog-timeout", "0"), "");
}

fn with_permission(attributes: &str) -> Mistakes {
    let xml = format!(
        "<cib><configuration><acls><acl_role id='r'><acl_permission id='p' kind='deny' {attributes}/>\
         </acl_role></acls></configuration></cib>"
    );
    Mistakes::of(&Doc::parse(&xml).unwrap())
}

#[test]
fn a_mistyped_permission_is_reported() {
    let warnings = with_permission("object-type='primitve'").warnings();
    assert!(warnings.concat().contains("did you mean 'primitive'"), "{warnings:?}");

    let refusals = with_permission("xpath='//[['").refusals();
    assert!(refusals.concat().contains("denies everything"), "{refusals:?}");

    for name in ["cib", "nvpair", "meta_attributes", "fencing-level", "status", "node_state"] {
        assert_eq!(with_permission(&format!("object-type='{name}'")).warnings(), [""; 0]);
    }
}

#[test]
fn the_remedy_for_a_disabled_monitor_enables_it() {
    let disabled = primitive("app", "<op id='m' name='monitor' interval='10s' enabled='false'/>");
    let warnings = Mistakes::of(&cib(&disabled, "")).warnings();
    assert!(warnings.concat().contains("enabled=true"), "{warnings:?}");
}
