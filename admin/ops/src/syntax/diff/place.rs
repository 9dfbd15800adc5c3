//! Translates the path in a patchset into an entry and a position inside it.

use cib_xml::Doc;

use crate::syntax::entry::{self, fragment};

/// An element's name and id.
pub(super) type Step<'a> = (&'a str, Option<&'a str>);

pub(super) struct Place<'a> {
    /// Empty above the sections.
    pub(super) section: &'a str,
    /// The innermost entry on the path.
    pub(super) entry: Option<Step<'a>>,
    /// The steps below the entry, or below the section if there is no entry.
    pub(super) inside: Vec<Step<'a>>,
}

impl<'a> Place<'a> {
    pub(super) fn of(path: &'a str) -> Place<'a> {
        let mut steps = steps(path)
            .into_iter()
            .skip_while(|(name, _)| matches!(*name, "cib" | "configuration"));
        let section = steps.next().map_or("", |(name, _)| name);
        let mut inside: Vec<Step<'a>> = steps.collect();
        let at = inside.iter().rposition(|(name, _)| entry::kind(section, name).is_some());
        let entry = at.and_then(|at| inside.drain(..=at).next_back());
        Place { section, entry, inside }
    }

    /// The name of the entry's element.
    pub(super) fn element(&self) -> &'a str {
        self.entry.map_or("", |(name, _)| name)
    }

    /// The entry's kind and name, such as `primitive vip`. `cib` supplies the names of nodes.
    pub(super) fn title(&self, cib: Option<&Doc>) -> String {
        let Some((element, id)) = self.entry else {
            return if self.section.is_empty() { "cib" } else { self.section }.to_owned();
        };
        let kind = entry::kind(self.section, element).unwrap_or(element);
        let node = || cib_model::section(cib?.root(), "nodes")?.find_id(id?)?.attr("uname");
        let name = match kind {
            "property" | "defaults" | "op-defaults" => None,
            "node" => node().or(id),
            _ => id,
        };
        name.map_or(kind.to_owned(), |name| format!("{kind} {name}"))
    }

    /// The keywords that lead from the entry to this place, each followed by a space. `name` is the name of
    /// the last element, if it has one.
    pub(super) fn keywords(&self, name: Option<&str>) -> String {
        let mut text = String::new();
        for (ix, (element, id)) in
            self.inside.iter().enumerate().filter(|(_, step)| step.0 != "nvpair")
        {
            let Some(word) = fragment::keyword(self.section, self.element(), element) else {
                continue;
            };
            let is_block = matches!(word, "params" | "meta" | "utilization" | "rule");
            let name = name.filter(|_| ix + 1 == self.inside.len()).or(*id).filter(|_| !is_block);
            [Some(word), name].into_iter().flatten().for_each(|word| text.extend([word, " "]));
        }
        text
    }
}

/// Splits a path such as `/cib/a[@id='x/y']/b`.
pub(super) fn steps(mut path: &str) -> Vec<Step<'_>> {
    let mut steps = Vec::new();
    while let Some(rest) = path.strip_prefix('/') {
        let (name, rest) = rest.split_at(rest.find(['/', '[']).unwrap_or(rest.len()));
        let quoted = |open: &str, close: &str| rest.strip_prefix(open)?.split_once(close);
        let id = quoted("[@id='", "']").or_else(|| quoted("[@id=\"", "\"]"));
        steps.push((name, id.map(|(id, _)| id)));
        path = id.map_or(&rest[rest.find('/').unwrap_or(rest.len())..], |(_, rest)| rest);
    }
    steps
}
