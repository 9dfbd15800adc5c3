//! Stores the environments, files and logins of services among the cluster's secrets, and removes unused ones.

use std::path::Path;

use admin_base::secrets;
use anyhow::Context;
use cib_model::container::{REGISTRY_CREDENTIALS, SECRET_PREFIX};
use cib_xml::{Doc, Node};
use crm_api::Request;
use crm_api::secret::{Change, Place, Secret};

use super::Source;
use crate::configure::secrets::secrets_with_revisions;
use crate::{Cluster, now_ms};

/// A payload's name is this prefix, the time at which it was made, and a number that tells commands apart.
const PREFIX: &str = "app-";
/// Another command may be about to use a payload that is younger.
const UNUSED_AFTER_MS: u64 = 600_000;

/// A new name for a payload. Without a cluster, it is always the same.
pub fn payload_name(is_for_cluster: bool) -> String {
    if is_for_cluster {
        format!("{PREFIX}{}-{}", now_ms(), std::process::id())
    } else {
        format!("{PREFIX}0-0")
    }
}

/// Whether a bundle's parameter stands for a piece of its stored environment and files.
pub fn is_payload_part(parameter: &str) -> bool {
    parameter.strip_prefix(SECRET_PREFIX).is_some_and(|name| name.starts_with(PREFIX))
}

/// A secret on this node; `None` if it is missing, or if the user may not read it.
pub fn stored_secret(resource: &str, parameter: &str) -> Option<String> {
    let secret = secrets::read(&Place::new(resource, parameter).ok()?).ok()?;
    Some(secret.expose().to_owned())
}

/// Puts the values into the CIB itself, for one that is in a file.
pub fn put_into_cib(cib: &mut Doc, source: &Source) {
    for change in &source.secrets {
        let bundle = crm_procedures::edit::resource(cib, change.place.resource());
        let is_meant = |pair: &Node<'_>| pair.attr("name") == Some(change.place.parameter());
        let pair = bundle.and_then(|bundle| bundle.descendants().find(is_meant)).map(Node::id);
        if let Some((pair, value)) = pair.zip(change.value.as_ref()) {
            cib.set_attr(pair, "value", value.expose());
        }
    }
}

/// The secrets that a command has stored, each with its former value.
#[must_use]
pub struct Stored(Vec<Change>);

impl Stored {
    /// Call before the CIB refers to the secrets.
    ///
    /// # Errors
    /// If a directory cannot be created, or a member cannot store a value.
    pub fn store(cluster: &mut Cluster, source: &Source) -> anyhow::Result<Stored> {
        for directory in source.shared_directories.iter().filter(|path| !Path::new(path).exists()) {
            common_fs::durable::create_directories(Path::new(directory), 0o755)
                .with_context(|| format!("nothing was changed: cannot create {directory}"))?;
        }

        let mut stored = Stored(Vec::new());
        for change in &source.secrets {
            let former: Option<Secret> = secrets::read(&change.place).ok();
            stored.0.push(Change { place: change.place.clone(), value: former });

            if let Err(error) = cluster.ask(Request::KeepSecret(change.clone())) {
                stored.conclude(cluster, false);
                return Err(
                    error.context("nothing was changed: cannot store the environment and files")
                );
            }
        }
        Ok(stored)
    }

    /// Call after the change. Errors are ignored: the next deployment removes what is left.
    pub fn conclude(self, cluster: &mut Cluster, has_succeeded: bool) {
        let Ok(cib) = cluster.cib() else { return };
        let used = secrets_with_revisions(&cib);

        for former in self.0 {
            // The new login may be what has failed.
            let is_replaced_login =
                former.value.is_some() && former.place.parameter() == REGISTRY_CREDENTIALS;
            if !used.contains(&former.place) {
                cluster.ask(Request::KeepSecret(Change { value: None, ..former })).ok();
            } else if is_replaced_login && !has_succeeded {
                cluster.ask(Request::KeepSecret(former)).ok();
            }
        }
    }
}

/// Removes the secrets that the CIB `before` used and the present one does not, and old payloads that nothing uses.
/// Errors are ignored: the next call removes what is left.
pub fn remove_unused(cluster: &mut Cluster, before: &Doc) {
    let Ok(cib) = cluster.cib() else { return };
    // A user with ACLs does not see everything, and a change that awaits confirmation may be rolled back.
    if cib.root().attr("epoch").is_none()
        || cib_store::unconfirmed::holder(&cib).is_some()
        || cib_model::update::is_in_progress(cib.root())
    {
        return;
    }
    let used = secrets_with_revisions(&cib);
    let used_before = secrets_with_revisions(before);

    // A payload's name has the time of the node on which its command runs.
    let spread_s = cib_model::clock_offset::spread_s(cib.root()).unsigned_abs();
    let earliest_ms = now_ms().saturating_sub(spread_s.saturating_mul(1000));

    for (resource, parameter) in secrets::names().unwrap_or_default() {
        let Ok(place) = Place::new(&resource, &parameter) else { continue };
        let made_ms = parameter
            .strip_prefix(SECRET_PREFIX)
            .and_then(|name| name.strip_prefix(PREFIX)?.split('-').next()?.parse::<u64>().ok());
        let is_obsolete = match made_ms {
            Some(made_ms) => {
                used_before.contains(&place)
                    || earliest_ms.saturating_sub(made_ms) > UNUSED_AFTER_MS
            }
            None => parameter == REGISTRY_CREDENTIALS && used_before.contains(&place),
        };
        if is_obsolete && !used.contains(&place) {
            cluster.ask(Request::KeepSecret(Change { place, value: None })).ok();
        }
    }
}
