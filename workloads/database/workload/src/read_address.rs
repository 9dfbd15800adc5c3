//! Gives the read address of a database from an earlier release the rules that new ones have.
//!
//! Up to 0.6.0 the address falls back to any server, and up to 0.5.0 it prefers a standby however far that is behind.
//! Only rules that are still as those releases have written them are replaced, so what an operator has arranged stays.

use cib_model::section;
use cib_store::{Operation, Target};
use cib_xml::{Doc, Node};
use crm_procedures::edit;
use database_replication::names;

use crate::needs::read_address_id;

/// The edit that replaces the former rules; `None` if there are none. It fails if the configuration has changed.
pub fn upgrade(cib: &Doc, id: &str) -> Option<Operation> {
    let address = read_address_id(id);
    let score = names::score(id);
    let reads = names::read_score(id);
    let locations = section(cib.root(), "constraints")?.children_named("rsc_location");
    let locations = Vec::from_iter(locations.filter(|one| one.attr("rsc") == Some(&address)));
    let named = |suffix: &str| {
        let id = format!("{address}-{suffix}");
        locations.iter().copied().find(|one| one.attr("id") == Some(&id))
    };
    let on_standby = named("on-standby")?;

    let mut edits = Vec::new();
    let is_former = is_preference(on_standby, &score, &[("defined", None), ("lt", Some("1000"))]);
    if is_former {
        let rule = ("score-attribute", &*reads);
        edits.extend(replace(on_standby, "on-standby", rule, "defined", &reads));
    }

    // With a constraint of their own, an operator may have chosen a server that is behind.
    let follows_score =
        is_former || on_standby.child("rule")?.attr("score-attribute") == Some(&reads);
    if let Some(on_replica) = named("on-replica")
        && is_preference(on_replica, &score, &[("defined", None)])
        && follows_score
        && locations.len() == 2
    {
        let rule = ("score", "-INFINITY");
        edits.extend(replace(on_replica, "only-current", rule, "not_defined", &reads));
    }

    if edits.is_empty() { None } else { Some(edit::if_same_configuration(cib, edit::all(edits))) }
}

/// Whether a location gives 100 to the nodes whose `attribute` passes exactly these tests.
fn is_preference(location: Node<'_>, attribute: &str, tests: &[(&str, Option<&str>)]) -> bool {
    let [rule] = Vec::from_iter(location.children())[..] else { return false };
    let found =
        rule.children().map(|one| (one.attr("operation").unwrap_or_default(), one.attr("value")));

    rule.attr("score") == Some("100")
        && rule.attr("boolean-op") != Some("or")
        && rule.children().all(|expression| expression.attr("attribute") == Some(attribute))
        && Vec::from_iter(found) == tests
}

/// Replaces a location with one whose rule has this `score`, and tests one attribute.
fn replace(
    former: Node<'_>,
    suffix: &str,
    score: (&str, &str),
    operation: &str,
    attribute: &str,
) -> [Operation; 2] {
    let address = former.attr("rsc").unwrap_or_default();
    let id = format!("{address}-{suffix}");
    let mut new = Doc::with_attrs("rsc_location", &[("id", &id), ("rsc", address)]);
    let rule = new.append_with(new.root_id(), "rule", &[("id", &format!("{id}-rule")), score]);
    let test_id = format!("{id}-rule-expression");
    let test = [("id", &*test_id), ("attribute", attribute), ("operation", operation)];
    new.append_with(rule, "expression", &test);

    let target = Target::Section("constraints".to_owned());
    [
        Operation::DeleteAll { xpath: cib_xml::path_of(former) },
        Operation::Create { target, xml: new.to_compact_xml() },
    ]
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The rules of release 0.5.0, with this score for a standby, and further constraints.
    fn cib(score: &str, more: &str) -> Doc {
        let text = format!(
            "<cib admin_epoch='0' epoch='1' num_updates='0'><configuration><crm_config/><constraints>\
             <rsc_location id='pg-read-address-on-replica' rsc='pg-read-address'><rule id='q' score='100'>\
             <expression id='e' attribute='master-pg' operation='defined'/></rule></rsc_location>\
             <rsc_location id='pg-read-address-on-standby' rsc='pg-read-address'><rule id='r' score='{score}'>\
             <expression id='d' attribute='master-pg' operation='defined'/>\
             <expression id='s' attribute='master-pg' operation='lt' type='number' value='1000'/>\
             </rule></rsc_location>{more}</constraints></configuration><status/></cib>"
        );
        Doc::parse(&text).unwrap()
    }

    fn upgraded(former: &Doc) -> Doc {
        edit::after(former, &upgrade(former, "pg").unwrap()).unwrap()
    }

    fn rule<'a>(cib: &'a Doc, suffix: &str) -> Option<Node<'a>> {
        cib.root().find_id(&format!("pg-read-address-{suffix}"))?.child("rule")
    }

    #[test]
    fn the_former_rules_are_replaced_once() {
        let cib = upgraded(&cib("100", ""));

        assert_eq!(rule(&cib, "on-standby").unwrap().attr("score-attribute"), Some("reads-pg"));
        assert_eq!(rule(&cib, "only-current").unwrap().attr("score"), Some("-INFINITY"));
        assert!(rule(&cib, "on-replica").is_none());
        assert_eq!(upgrade(&cib, "pg"), None);
    }

    #[test]
    fn an_operators_rules_keep_their_effect() {
        assert_eq!(upgrade(&cib("50", ""), "pg"), None);

        let own = "<rsc_location id='own' rsc='pg-read-address' node='delayed' score='INFINITY'/>";
        assert!(rule(&upgraded(&cib("100", own)), "only-current").is_none());
    }
}
