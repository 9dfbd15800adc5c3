//! Names of sites.

use cib_model::{SITE_ATTRIBUTE, Sites};

use super::{Finding, Input, doubtful};

/// A mistyped name makes one room count as two, so that both copies of a commit may be in it.
pub(super) fn misspelt(input: &Input<'_>) -> Vec<Finding> {
    let sites = Sites::of(input.cib.root());
    let all = Vec::from_iter(sites.nodes_by_site());

    let mut found = Vec::new();
    for (at, (one, nodes)) in all.iter().enumerate() {
        for (other, other_nodes) in all.iter().take(at) {
            if !is_misspelling(one, other) {
                continue;
            }

            let [nodes, other_nodes] =
                [nodes, other_nodes].map(|nodes| Vec::from_iter(nodes.iter().copied()).join(", "));
            let what = format!(
                "'{other}' ({other_nodes}) and '{one}' ({nodes}) count as different sites, although their names \
                 are nearly the same"
            );
            let repair = format!("if they are one site, give its nodes the same {SITE_ATTRIBUTE}");
            found.push(doubtful(what).with_repair(repair));
        }
    }

    found.extend(misspelt_witness_site(input, &sites));
    found.extend(misspelt_attributes(input, &sites));
    found
}

/// A node whose attribute is called `site_name` stands in no site.
fn misspelt_attributes(input: &Input<'_>, sites: &Sites) -> Vec<Finding> {
    let Some(nodes) = cib_model::section(input.cib.root(), "nodes") else { return Vec::new() };

    let mut found = Vec::new();
    for node in nodes.children() {
        let mut names = node.descendants().filter_map(|pair| pair.attr("name"));
        let is_typo = |name: &&str| *name != SITE_ATTRIBUTE && is_misspelling(name, SITE_ATTRIBUTE);

        if let Some(node) = node.attr("uname")
            && sites.site_of(node).is_none()
            && let Some(given) = names.find(is_typo)
        {
            let what = format!("the attribute '{given}' does not put {node} into a site");
            let repair = format!("if it is meant to, set {SITE_ATTRIBUTE}");
            found.push(doubtful(what).with_repair(repair));
        }
    }
    found
}

/// The forecast would take it for a third place, and expect the witness to outlive its room.
fn misspelt_witness_site(input: &Input<'_>, sites: &Sites) -> Option<Finding> {
    let known = sites.nodes_by_site();
    if known.is_empty() {
        return None;
    }
    let given = input.model().options.get("witness-site")?;
    if known.contains_key(given) {
        return None;
    }

    let meant = known.keys().find(|site| is_misspelling(site, given))?;
    let what = format!(
        "witness-site '{given}' counts as another site than '{meant}', although their names are nearly the same"
    );
    Some(doubtful(what).with_repair("if the witness stands there, give witness-site the same name"))
}

/// A replaced character or an added number does not count, because that is how sites are numbered.
fn is_misspelling(one: &str, other: &str) -> bool {
    let [one, other] = [one, other].map(|name| {
        let characters = name.chars().filter(|character| character.is_alphanumeric());
        String::from_iter(characters).to_lowercase()
    });

    let have_same_digits = one.matches(char::is_numeric).eq(other.matches(char::is_numeric));
    let is_replacement = strsim::hamming(&one, &other) == Ok(1);
    strsim::osa_distance(&one, &other) <= 1 && have_same_digits && !is_replacement
}

#[cfg(test)]
mod tests {
    use super::is_misspelling;

    #[test]
    fn numbered_sites_are_no_misspellings() {
        for typo in ["North", "north ", "nort", "nroth", "norrth"] {
            assert!(is_misspelling("north", typo), "{typo}");
        }
        for (one, other) in [("dc1", "dc2"), ("room-a", "room-b"), ("dc", "dc2"), ("east", "west")]
        {
            assert!(!is_misspelling(one, other), "{one} {other}");
        }
    }
}
