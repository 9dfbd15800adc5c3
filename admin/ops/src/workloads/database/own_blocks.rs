//! Blocks of meta-attributes that a database command adds and later removes. They override the operator's own
//! settings, and leave them untouched.

use cib_xml::Doc;

use crate::configure::resource;

/// Adds the block `id` with one meta-attribute to a resource.
pub(super) fn add(
    cib: &mut Doc,
    owner: &str,
    id: &str,
    (name, value): (&str, &str),
) -> anyhow::Result<()> {
    let owner = resource::find(cib, owner)?.id();
    let block = cib.append_with(owner, "meta_attributes", &[("id", id), ("score", "INFINITY")]);
    let pair = format!("{id}-{name}");
    cib.append_with(block, "nvpair", &[("id", &pair), ("name", name), ("value", value)]);
    Ok(())
}

pub(super) fn remove(cib: &mut Doc, id: &str) {
    if let Some(block) = cib.root().find_id(id) {
        cib.detach(block.id());
    }
}
