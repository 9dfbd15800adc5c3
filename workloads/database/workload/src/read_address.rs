//! Gives the read address of a database from release 0.5.0 or earlier the rule that new ones have.
//!
//! Those releases prefer any standby with a promotion score, however far it is behind. Only a rule that is still as they
//! have written it is replaced, so what an operator has changed or removed stays so.

use cib_store::{Operation, Target};
use cib_xml::{Doc, Node, Style};
use crm_procedures::edit;
use database_replication::names;

/// The id of the constraint with the rule.
pub fn constraint_id(id: &str) -> String {
    format!("{id}-read-address-on-standby")
}

/// The edit that replaces the former rule; `None` if `constraint` has another one.
pub fn upgrade(constraint: Node<'_>, id: &str) -> Option<Operation> {
    let [rule] = Vec::from_iter(constraint.children())[..] else { return None };
    let [defined, is_standby] = Vec::from_iter(rule.children())[..] else { return None };

    let score = names::score(id);
    let tests = |expression: Node<'_>, operation, value| {
        expression.attr("attribute") == Some(&score)
            && expression.attr("operation") == Some(operation)
            && expression.attr("value") == value
    };
    let is_former = rule.attr("score") == Some("100")
        && rule.attr("boolean-op") != Some("or")
        && tests(defined, "defined", None)
        && tests(is_standby, "lt", Some("1000"));
    if !is_former {
        return None;
    }

    let attribute = names::read_score(id);
    let rule_id = rule.attr("id")?;
    let mut new = Doc::with_attrs("rule", &[("id", rule_id), ("score-attribute", &attribute)]);
    let test = [("id", defined.attr("id")?), ("attribute", &attribute), ("operation", "defined")];
    new.append_with(new.root_id(), "expression", &test);

    let path = format!(
        "configuration/constraints/rsc_location/rule[@id={}][@score='100']",
        cib_xml::quoted(rule_id)
    );
    let target = Target::XPath(format!("/cib/{path}"));
    let replace = Operation::Replace { target, xml: new.root().to_xml(Style::Compact) };
    Some(edit::only_if(&path, replace))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cib(score: &str) -> Doc {
        let text = format!(
            "<cib admin_epoch='0' epoch='1' num_updates='0'><configuration><crm_config/><constraints>\
             <rsc_location id='pg-read-address-on-standby' rsc='pg-read-address'><rule id='r' score='{score}'>\
             <expression id='d' attribute='master-pg' operation='defined'/>\
             <expression id='s' attribute='master-pg' operation='lt' type='number' value='1000'/>\
             </rule></rsc_location></constraints></configuration><status/></cib>"
        );
        Doc::parse(&text).unwrap()
    }

    fn upgrade_in(cib: &Doc) -> Option<Operation> {
        upgrade(cib.root().find_id(&constraint_id("pg")).unwrap(), "pg")
    }

    #[test]
    fn the_former_rule_is_replaced_once() {
        let former = cib("100");
        let upgraded = edit::after(&former, &upgrade_in(&former).unwrap()).unwrap();

        let rule = upgraded.root().find_id("r").unwrap();
        assert_eq!((rule.attr("score"), rule.attr("score-attribute")), (None, Some("reads-pg")));
        assert_eq!(rule.children().count(), 1);
        assert_eq!(upgrade_in(&upgraded), None);
    }

    #[test]
    fn an_operators_rule_stays() {
        assert_eq!(upgrade_in(&cib("50")), None);
        assert!(edit::after(&cib("50"), &upgrade_in(&cib("100")).unwrap()).is_err());
    }
}
