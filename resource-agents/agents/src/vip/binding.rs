//! Follows the interface in `nic` through a rename.
//!
//! The kernel keeps the addresses of an interface that is renamed. An agent that went only by the name would find the
//! address stopped, and the cluster would start it on a second node.

use std::fs;
use std::path::PathBuf;

use resource_agents_netlink::{Address, Link};

use super::place::AddressSpec;
use crate::ocf::Context;

/// A file with the index of the interface on which the agent has last seen an address.
pub(super) struct Binding(PathBuf);

impl Binding {
    /// `None` without `nic`, because the address then counts on any interface.
    pub(super) fn of(context: &Context, wanted: &AddressSpec) -> Option<Binding> {
        let nic = wanted.nic.as_deref()?.replace('/', "_");
        Some(Binding(context.state_dir().join(format!("vip-{}-{nic}.index", wanted.ip))))
    }

    pub(super) fn index(&self) -> Option<u32> {
        common_fs::read(&self.0).ok()?.trim().parse().ok()
    }

    /// The address works without the file, so a failure is only a warning.
    pub(super) fn set(&self, link: &Link) {
        if self.index() != Some(link.index)
            && let Err(error) = common_fs::volatile::write(&self.0, link.index.to_string())
        {
            eprintln!("cannot write {}: {error}", self.0.display());
        }
    }

    pub(super) fn remove(&self) {
        let _ = fs::remove_file(&self.0);
    }
}

/// The interfaces that have the address. With `nic`, only that one counts, and the one with the index `bound`.
pub(super) fn holders<'a>(
    wanted: &AddressSpec,
    bound: Option<u32>,
    links: &'a [Link],
    addresses: &'a [Address],
) -> Vec<(&'a Link, &'a Address)> {
    let mut found = Vec::new();
    for address in addresses.iter().filter(|address| address.ip == wanted.ip) {
        let Some(link) = links.iter().find(|link| link.index == address.link) else { continue };
        if wanted.nic.as_ref().is_none_or(|nic| link.is_named(nic)) || bound == Some(link.index) {
            found.push((link, address));
        }
    }
    found
}
