//! Reads one parameter of a resource from its element, for callers that have no [`Model`](crate::Model).

use std::cmp::Reverse;

use cib_xml::Node;

use crate::score::parse_score;

/// The value that the scheduler gives a parameter wherever no rule overrides it. Templates, scores and references
/// apply as they do there. Blocks with a rule are left out, because their values depend on the node or the time.
pub fn parameter<'a>(resource: Node<'a>, name: &str) -> Option<&'a str> {
    let template = resource.attr("template").and_then(|id| resource.doc().root().find_id(id));

    // At equal scores, the resource precedes its template, and a later block an earlier one.
    let owners = template.into_iter().chain([resource]);
    let mut blocks: Vec<Node<'a>> = owners
        .flat_map(|owner| owner.children_named("instance_attributes"))
        .filter_map(resolve)
        .filter(|block| block.child("rule").is_none())
        .collect();
    blocks.reverse();
    blocks.sort_by_key(|block| Reverse(block.attr("score").and_then(parse_score).unwrap_or(0)));

    let mut found = None;
    for pair in blocks.iter().flat_map(|block| block.children_named("nvpair")) {
        let Some(target) = resolve(pair) else { continue };
        if pair.attr("name").or(target.attr("name")) != Some(name) {
            continue;
        }
        found = match target.attr("value") {
            Some(value) if value.eq_ignore_ascii_case("#default") => None,
            value => found.or(value),
        };
    }
    found
}

fn resolve(element: Node<'_>) -> Option<Node<'_>> {
    match element.attr("id-ref") {
        Some(id) => element.doc().root().find_id(id),
        None => Some(element),
    }
}

#[cfg(test)]
mod tests {
    use cib_xml::Doc;

    use super::*;

    #[test]
    fn scores_templates_and_references_decide() {
        let doc = Doc::parse(
            "<resources><template id='t'>
               <instance_attributes id='t1' score='5'><nvpair id='ta' name='a' value='template'/></instance_attributes>
               <instance_attributes id='t2'><nvpair id='tb' name='b' value='template'/></instance_attributes>
             </template><primitive id='p' template='t'>
               <instance_attributes id='p1' score='9'><rule id='r'/><nvpair id='rb' name='b' value='rule'/></instance_attributes>
               <instance_attributes id='p2'><nvpair id='pa' name='a' value='own'/><nvpair id='pb' name='b' value='own'/>
                 <nvpair id-ref='pa' name='c'/></instance_attributes>
             </primitive></resources>",
        )
        .unwrap();

        let primitive = doc.root().find_id("p").unwrap();
        let values = ["a", "b", "c", "d"].map(|name| parameter(primitive, name));
        assert_eq!(values, [Some("template"), Some("own"), Some("own"), None]);
    }
}
