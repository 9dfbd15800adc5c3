//! The roles that resources can have, and clone options in the wrong place.

use std::collections::BTreeMap;

use cib_model::{
    Blocks, CLONE_META, Model, Nvpair, OptionDef, ResourceDef, ResourceKind, capabilities, is_true,
};

use super::Mistakes;

/// Options in [`CLONE_META`] that belong to a group or a fence device.
const NOT_ONLY_FOR_CLONES: [&str; 3] = ["ordered", "collocated", "provides"];

pub(super) struct Resource<'a> {
    pub(super) def: &'a ResourceDef,
    /// The outermost resource that contains it, or the resource itself.
    pub(super) top: &'a ResourceDef,
    pub(super) is_promotable: bool,
}

/// All resources by id.
pub(super) struct Resources<'a>(BTreeMap<&'a str, Resource<'a>>);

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
        Resources(all)
    }

    pub(super) fn get(&self, id: &str) -> Option<&Resource<'a>> {
        self.0.get(id)
    }

    pub(super) fn primitives(&self) -> impl Iterator<Item = &Resource<'a>> {
        self.0.values().filter(|resource| resource.def.kind == ResourceKind::Primitive)
    }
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

pub(super) fn check(resources: &Resources<'_>, found: &mut Mistakes) {
    for resource in resources.0.values() {
        let is_inside_bundle = resource.top.kind == ResourceKind::Bundle;
        if resource.def.kind != ResourceKind::Clone && !is_inside_bundle {
            clone_options(resource, found);
        }
    }

    for Resource { def, top, is_promotable } in resources.primitives() {
        let class = def.class.as_deref();
        if *is_promotable && top.kind == ResourceKind::Clone && !capabilities(class).promotable {
            found.invalid.push(format!(
                "resource {}: a {} resource cannot be promoted; use a plain clone",
                def.id,
                class.unwrap_or_default()
            ));
        }
    }
}

fn clone_options(Resource { def, top, .. }: &Resource<'_>, found: &mut Mistakes) {
    let id = &def.id;
    for pair in pairs(&def.meta) {
        let Nvpair { name, value } = pair;
        if clone_option(name).is_none_or(|option| option.is_default(value)) {
            continue;
        }

        let what = format!("resource {id}: {name}={value} is an option of a clone");
        if top.kind != ResourceKind::Clone {
            found.doubtful.push(format!(
                "{what}, and has no effect without one; see 'systole resource clone {}'",
                top.id
            ));
        } else if !pairs(&top.meta).any(|of_clone| of_clone == pair) {
            found
                .impossible
                .push(format!("{what}; use 'systole resource meta {} {name}={value}'", top.id));
        }
    }
}
