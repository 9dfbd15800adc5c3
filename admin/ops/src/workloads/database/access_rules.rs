//! Adding and removing single rules of the parameter `hba`, which is a list of lines for `pg_hba.conf`.

use database_replication::list;

use super::shadows::may_shadow;
use crate::ErrorKind;

/// The rules of the parameter, in their order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct AccessRules(Vec<String>);

/// The amount of white space between the fields of a rule has no meaning.
fn is_same(one: &str, other: &str) -> bool {
    one.split_whitespace().eq(other.split_whitespace())
}

impl AccessRules {
    pub(super) fn parse(text: &str) -> AccessRules {
        AccessRules(list::split(text).into_iter().map(str::to_owned).collect())
    }

    pub(super) fn text(&self) -> String {
        self.0.join("; ")
    }

    fn has(&self, rule: &str) -> bool {
        self.0.iter().any(|own| is_same(own, rule))
    }

    /// The rules that `other` lacks.
    pub(super) fn without<'a>(&'a self, other: &AccessRules) -> Vec<&'a str> {
        self.0.iter().filter(|rule| !other.has(rule)).map(String::as_str).collect()
    }

    /// The first rule that matches a client decides, so a rule at the end changes nothing for those that the others admit.
    pub(super) fn add(&mut self, text: &str) -> anyhow::Result<()> {
        for rule in given(text, "hba+=")? {
            if !self.has(rule) {
                self.0.push(rule.to_owned());
            }
        }
        Ok(())
    }

    /// The first of the earlier rules that may keep this one from its effect, and the list in which it no longer does.
    pub(super) fn shadow_of(&self, rule: &str) -> Option<(&str, AccessRules)> {
        let position = self.0.iter().position(|own| is_same(own, rule))?;
        let earlier = self.0[..position].iter().position(|own| may_shadow(own, rule))?;

        let mut reordered = self.clone();
        reordered.0[earlier..=position].rotate_right(1);
        Some((&self.0[earlier], reordered))
    }

    pub(super) fn remove(&mut self, text: &str) -> anyhow::Result<()> {
        for rule in given(text, "hba-=")? {
            // A typing error must not leave a network admitted unnoticed.
            if !self.has(rule) {
                let reason = format!(
                    "nothing was changed: the parameter hba has no such rule, but '{}'. A rule in the data's own \
                     pg_hba.conf has to be removed there, on each node",
                    cib_model::redaction::value("hba", &self.text())
                );
                return Err(ErrorKind::NotFound.error(reason));
            }
            self.0.retain(|own| !is_same(own, rule));
        }
        Ok(())
    }
}

fn given<'a>(text: &'a str, operator: &str) -> anyhow::Result<Vec<&'a str>> {
    let rules = list::split(text);
    if rules.is_empty() {
        let reason = format!(
            "{operator} needs a rule, such as '{operator}hostssl app app 10.1.0.0/16 scram-sha-256'"
        );
        return Err(ErrorKind::Usage.error(reason));
    }
    Ok(rules)
}

#[cfg(test)]
mod tests {
    use super::*;

    const DEFAULT: &str = "host all all samenet scram-sha-256";
    const OFFICE: &str = "host app app 192.168.5.0/24 scram-sha-256";

    #[test]
    fn a_rule_is_added_once_and_after_the_others() {
        let mut rules = AccessRules::parse(DEFAULT);
        rules.add(OFFICE).unwrap();
        rules.add(&OFFICE.replace(' ', "  ")).unwrap();
        assert_eq!(rules.text(), format!("{DEFAULT}; {OFFICE}"));
        assert!(rules.add(" ").is_err());
    }

    #[test]
    fn a_shadowed_rule_belongs_before_its_shadow() {
        const BAN: &str = "host all all 10.0.0.7/32 reject";
        let rules = AccessRules::parse(&format!("{OFFICE}; {DEFAULT}; {BAN}"));
        let (earlier, reordered) = rules.shadow_of(BAN).unwrap();

        assert_eq!(earlier, DEFAULT);
        assert_eq!(reordered.text(), format!("{OFFICE}; {BAN}; {DEFAULT}"));
        assert_eq!(reordered.shadow_of(BAN), None);
    }

    #[test]
    fn only_an_existing_rule_is_removed() {
        let both = AccessRules::parse(&format!("{DEFAULT}; {OFFICE}"));
        let mut rules = both.clone();
        rules.remove(DEFAULT).unwrap();

        assert_eq!(both.without(&rules), [DEFAULT]);
        assert!(rules.remove(DEFAULT).unwrap_err().to_string().contains(OFFICE));
    }
}
