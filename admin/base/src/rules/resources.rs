//! The resources of a model with their roles, and clone options in the wrong place.

use std::collections::BTreeMap;
use std::sync::Arc;

use cib_model::{
    Blocks, CLONE_META, Model, Nvpair, OptionDef, ResourceDef, ResourceKind, Str, capabilities,
    is_true,
};
use common_text::command;
use crm_service::Remedy;

use super::{Finding, Input, doubtful, impossible};

/// Options in [`CLONE_META`] that belong to a group or a fence device.
const NOT_ONLY_FOR_CLONES: [&str; 3] = ["ordered", "collocated", "provides"];

pub(super) struct Resource<'a> {
    pub(super) def: &'a ResourceDef,
    /// The outermost resource that contains it, or the resource itself.
    pub(super) top: &'a ResourceDef,
    pub(super) is_promotable: bool,
}

impl<'a> Resource<'a> {
    /// The first value of a parameter, whatever the rule of its block.
    pub(super) fn parameter(&self, name: &str) -> Option<&'a str> {
        value(&self.def.params, name).or_else(|| value(&self.top.params, name))
    }

    pub(super) fn is_cloned(&self) -> bool {
        matches!(self.top.kind, ResourceKind::Clone | ResourceKind::Bundle)
    }
}

pub(super) struct Resources<'a> {
    model: &'a Model,
    by_id: BTreeMap<&'a str, Resource<'a>>,
}

impl<'a> Resources<'a> {
    pub(super) fn of(model: &'a Model) -> Resources<'a> {
        let mut all = BTreeMap::new();
        for top in &model.resources {
            let is_promotable = can_promote(top, &model.rsc_defaults);
            let mut open: Vec<&ResourceDef> = vec![top];
            while let Some(def) = open.pop() {
                all.insert(&*def.id, Resource { def, top, is_promotable });
                open.extend(def.children.iter().map(|child| &**child));
            }
        }
        Resources { model, by_id: all }
    }

    pub(super) fn get(&self, id: &str) -> Option<&Resource<'a>> {
        self.by_id.get(id)
    }

    pub(super) fn primitives(&self) -> impl Iterator<Item = &Resource<'a>> {
        self.all().filter(|resource| resource.def.kind == ResourceKind::Primitive)
    }

    pub(super) fn all(&self) -> impl Iterator<Item = &Resource<'a>> {
        self.by_id.values()
    }

    pub(super) fn are_in_one_group(&self, one: &str, other: &str) -> bool {
        let mut groups = self.all().filter(|resource| resource.def.kind == ResourceKind::Group);
        groups.any(|group| {
            [one, other].iter().all(|id| group.def.children.iter().any(|member| *member.id == **id))
        })
    }

    /// The resources that a name in a constraint stands for: itself, or those of a tag or template.
    pub(super) fn expand(&self, name: &Str) -> Vec<Str> {
        if self.get(name).is_some() {
            return vec![name.clone()];
        }
        match self.model.tags.iter().find(|(tag, _)| tag == name) {
            Some((_, members)) => members.clone(),
            None => self.model.template_users(name),
        }
    }
}

/// The resources that contain no others, in the order of the configuration.
pub fn primitives(resources: &[Arc<ResourceDef>]) -> Vec<&ResourceDef> {
    resources.iter().flat_map(|def| leaves(def)).collect()
}

/// The resources in `def` that contain no others; itself if it is one.
pub(super) fn leaves(def: &ResourceDef) -> Vec<&ResourceDef> {
    if def.children.is_empty() { vec![def] } else { primitives(&def.children) }
}

/// The first value of this name.
pub(super) fn value<'a>(blocks: &'a Blocks, name: &str) -> Option<&'a str> {
    pairs(blocks).find(|pair| &*pair.name == name).map(|pair| &*pair.value)
}

/// The pairs of all blocks, whatever their rules.
pub(super) fn pairs(blocks: &Blocks) -> impl Iterator<Item = &Nvpair> {
    blocks.0.iter().flat_map(|block| &block.pairs)
}

fn can_promote(top: &ResourceDef, defaults: &Blocks) -> bool {
    if let Some(bundle) = &top.bundle {
        return bundle.promoted_max > 0;
    }
    let mut settings = pairs(&top.meta).chain(pairs(defaults));
    top.kind == ResourceKind::Clone
        && settings.any(|pair| &*pair.name == "promotable" && is_true(Some(&pair.value)))
}

fn clone_option(name: &str) -> Option<&'static OptionDef> {
    let option = super::settings::find(CLONE_META, name)?;
    (!NOT_ONLY_FOR_CLONES.contains(&option.name)).then_some(option)
}

/// Whether only a clone reads this meta-attribute.
pub fn is_clone_option(name: &str) -> bool {
    clone_option(name).is_some()
}

pub(super) fn check(input: &Input<'_>) -> Vec<Finding> {
    let resources = Resources::of(input.model());
    let mut found = Vec::new();
    for resource in resources.all() {
        let is_inside_bundle = resource.top.kind == ResourceKind::Bundle;
        if resource.def.kind != ResourceKind::Clone && !is_inside_bundle {
            clone_options(resource, &mut found);
        }
    }

    for Resource { def, top, is_promotable } in resources.primitives() {
        let class = def.class.as_deref();
        if *is_promotable && top.kind == ResourceKind::Clone && !capabilities(class).promotable {
            let what = format!("a {} resource cannot be promoted", class.unwrap_or_default());
            found.push(impossible(what).with_repair("use a plain clone").in_resource(&def.id));
        }
    }
    found
}

fn clone_options(Resource { def, top, .. }: &Resource<'_>, found: &mut Vec<Finding>) {
    for pair in pairs(&def.meta) {
        let Nvpair { name, value } = pair;
        if clone_option(name).is_none_or(|option| option.is_default(value)) {
            continue;
        }

        let what = format!("{name}={value} is an option of a clone");
        if top.kind != ResourceKind::Clone {
            let clone = command!("systole resource clone {}", top.id);
            let remedy = Remedy::repair(format!("see {clone}")).naming(&clone);
            let finding = doubtful(format!("{what}, and has no effect without one"));
            found.push(finding.with_remedy(remedy).in_resource(&def.id));
        } else if !pairs(&top.meta).any(|of_clone| of_clone == pair) {
            let set = command!("systole resource meta {} {}={}", top.id, name, value);
            found.push(
                impossible(what).with_remedy(Remedy::run("use", set.into())).in_resource(&def.id),
            );
        }
    }
}
