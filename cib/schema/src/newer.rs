//! Finds additions in a change that the declared schema does not support yet.

use cib_xml::Doc;

use crate::grammar::strict_grammar;
use crate::validate::{PROBLEMS_MAX, validate_by};
use crate::{Problem, Schema, validate, validate_strictly};

/// The highest version after `added` in the grammar.
const LAST_ADDITION: &str = "3.9";

/// Whether strict validation against this schema can reject more than tolerant validation.
pub fn lacks_additions(schema: Schema) -> bool {
    Some(schema) < Schema::version(LAST_ADDITION)
}

fn is_among(problem: &Problem, others: &[Problem]) -> bool {
    others
        .iter()
        .any(|other| (&other.path, &other.attribute) == (&problem.path, &problem.attribute))
}

/// The first construct in `after` that requires a later schema than the declared one, with the remedy.
/// Constructs already in `before` are tolerated, so that a stored CIB can still be changed.
pub fn too_new(before: &Doc, after: &Doc) -> Option<Problem> {
    let declared = after.root().attr("validate-with").and_then(Schema::named)?;
    let found = if lacks_additions(declared) { validate_strictly(after) } else { Vec::new() };
    // Tolerant validation reports all other violations.
    if found.is_empty() || !validate(after).is_empty() {
        return None;
    }
    let known = validate_strictly(before);
    if known.len() >= PROBLEMS_MAX {
        return None;
    }
    let mut problem = found.into_iter().find(|problem| !is_among(problem, &known))?;
    let mut later = std::iter::successors(declared.next(), |schema| schema.next());
    let allows =
        |schema: &Schema| !is_among(&problem, &validate_by(after, *schema, strict_grammar()));
    let needed = later.find(allows).unwrap_or(Schema::LATEST);
    problem.message += &format!(
        "; this needs the schema {needed}, but the CIB declares {declared}: upgrade it with \
         'cibadmin --upgrade --force'"
    );
    Some(problem)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn last_addition_matches_grammar() {
        let words: Vec<&str> = include_str!("cib.grammar").split_whitespace().collect();
        let added = words.windows(2).filter(|pair| pair[0] == "added");
        let last = added.filter_map(|pair| Schema::version(pair[1])).max();
        assert_eq!(last, Schema::version(LAST_ADDITION));
    }
}
