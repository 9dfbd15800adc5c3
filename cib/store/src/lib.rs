//! The replicated CIB: versions, operations, sync and merge, as a pure state machine.
//!
//! [`apply`] executes an [`Operation`] on a CIB, both for replicas and for tools that work on files.
//! [`Store`] replicates a CIB over totally ordered messages: every member applies the same operations in the
//! same order, so all have the same CIB. The `machine` module describes the guarantees.

#![forbid(unsafe_code)]

pub mod acl;
mod apply;
mod declared;
pub mod disk;
mod error;
mod journal;
mod machine;
mod message;
mod operation;
mod provenance;
pub mod unconfirmed;
mod version;

pub use apply::{Applied, Context, VISITS_MAX, apply, query, section_path};
pub use declared::fits_declared_schema;
pub use error::{ErrorKind, StoreError};
pub use machine::{Doubt, Effect, Input, OUTNUMBERED, Requested, Setup, Store};
pub use message::{Evidence, Message, State, Write, WriteId};
pub use operation::{Operation, Requester, Target};
pub use provenance::Loss;
pub use version::{Term, Version};

use cib_xml::Doc;

/// An empty CIB. Its version is 0.0.0, so it never wins a merge against another one.
pub fn empty_cib() -> Doc {
    let mut doc = Doc::new("cib");
    let root = doc.root_id();
    for (name, value) in [
        ("crm_feature_set", cib_model::FEATURE_SET),
        ("validate-with", cib_schema::LATEST),
        ("admin_epoch", "0"),
        ("epoch", "0"),
        ("num_updates", "0"),
    ] {
        doc.set_attr(root, name, value);
    }
    let configuration = doc.append_element(root, "configuration");
    for section in ["crm_config", "nodes", "resources", "constraints"] {
        doc.append_element(configuration, section);
    }
    doc.append_element(root, "status");
    doc
}
