//! The resource as a DRBD device, of which one copy may lag.

use std::collections::BTreeMap;
use std::fmt::Write;

use cib_store::Requester;
use crm_api::Request;
use crm_attributes::{Change, Update};
use crm_executor::{Operation, Outcome, code};
use crm_node::Input;
use volume_workload::report::{DiskState, Link, Report, State};

use super::cluster::{Cluster, RESOURCE, Violation};

/// A host's copy of the data.
#[derive(Default)]
pub(super) struct Replica {
    pub(super) is_attached: bool,
    lags: bool,
}

impl Replica {
    pub(super) fn is_current(&self) -> bool {
        self.is_attached && !self.lags
    }
}

/// The resources and the constraints.
pub(super) fn configuration(nodes: u32, holder: u32) -> (String, String) {
    let resources = format!(
        "<clone id='copies'><meta_attributes id='m'><nvpair id='m1' name='promotable' value='true'/>\
         <nvpair id='m2' name='clone-max' value='2'/></meta_attributes>\
         <primitive id='{RESOURCE}' class='ocf' provider='linbit' type='drbd'><instance_attributes id='i'>\
         <nvpair id='i1' name='drbd_resource' value='r0'/></instance_attributes></primitive></clone>"
    );

    let mut constraints =
        format!("<rsc_location id='l' rsc='copies' role='Promoted' node='n{holder}' score='100'/>");
    for n in 3..=nodes {
        let _ = write!(
            constraints,
            "<rsc_location id='l{n}' rsc='copies' node='n{n}' score='-INFINITY'/>"
        );
    }
    (resources, constraints)
}

impl Cluster {
    pub(super) fn has_lagging_copy(&self) -> bool {
        self.hosts.values().any(|host| host.copy.lags)
    }

    pub(super) fn end_replication(&mut self) {
        let primary = self.holder().expect("nothing has failed before");
        let secondary = 3 - primary;
        self.host(secondary).copy.lags = true;
        self.set_score(secondary);
    }

    pub(super) fn run_drbd_agent(&mut self, id: u32, operation: &Operation) -> i32 {
        match operation.action.as_str() {
            "start" => {
                self.host(id).copy.is_attached = true;
                self.set_score(id);
            }
            "promote" => {
                if self.host(id).copy.lags {
                    self.violate(Violation::LostWrites);
                }
                self.check_start(id);
                self.host(id).active.insert(RESOURCE.to_owned());
            }
            "demote" => _ = self.host(id).active.remove(RESOURCE),
            "stop" => {
                self.host(id).active.remove(RESOURCE);
                self.host(id).copy.is_attached = false;
            }
            _ if !self.host(id).copy.is_attached => return code::NOT_RUNNING,
            _ => {
                self.set_score(id);
                if self.host(id).active.contains(RESOURCE) {
                    return code::PROMOTED;
                }
            }
        }
        code::OK
    }

    fn set_score(&mut self, id: u32) {
        let name = format!("master-{RESOURCE}");
        let update = if self.host(id).copy.lags {
            Update::new("", &name, Change::Delete)
        } else {
            Update::set("", &name, "10")
        };

        let who = Requester { user: "root".to_owned(), ..Requester::default() };
        let request = Request::UpdateAttributes(vec![update]);
        self.inputs.push_back((id, Input::Client { id: 0, who, request }));
    }

    /// Like DRBD, a copy that lags still calls itself up to date.
    pub(super) fn observe_copy(&mut self, id: u32) -> Outcome {
        let is_connected =
            !self.has_lagging_copy() && [1, 2].iter().all(|node| self.hosts[node].copy.is_attached);
        let is_primary = self.holder() == Some(id);
        let state = State {
            is_primary,
            disk: DiskState::UpToDate,
            link: if is_connected { Link::Connected } else { Link::Connecting },
            follows_primary: is_connected && !is_primary && self.holder().is_some(),
            peer_disk: if is_connected { DiskState::UpToDate } else { DiskState::Unknown },
            ..State::default()
        };

        let mut reports = BTreeMap::new();
        if self.host(id).copy.is_attached {
            reports.insert(RESOURCE, Report::State(state).encode());
        }
        let output = serde_json::to_string(&reports).expect("it has strings");
        Outcome { output, ..Outcome::done(code::OK) }
    }
}
