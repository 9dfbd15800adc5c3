//! The resources of the simulated cluster, and its configuration.

use std::collections::BTreeMap;

use cib_store::{Operation, Target};
use crm_api::Request;
use crm_api::secret::MARK;
use membership_base::{NodeId, Rng};

use super::bmc::{self, BmcAgent};
use super::dumps::LISTENER;
use super::fencing::FABRIC;
use super::recorded::{Addition, allows};
use super::remote_host::FAR;
use super::{deployments, orders};

/// Single-instance resources. `db` is live-migrated; `web` is started after it; `shop` is a group with a
/// colocated address; `temp` is created and deleted; `vm` is the virtual machine of a guest node, or the
/// container of a bundle with `app` inside.
const ONCE: [&str; 9] =
    ["vip", "temp", "db", "web", "shop-fs", "shop-app", "shop-vip", MACHINE, "app"];

pub(super) const MACHINE: &str = "vm";

/// The ids of the container of the bundle `box`, and of the guest node in it.
const CONTAINER: &str = "box-podman-0";
const INSIDE: &str = "box-0";

/// Anonymous clones, one instance on each node, remote or not: `mnt` is started after `net` on the
/// same node (`interleave`), `pg` is promoted on one.
pub(super) const CLONED: [&str; 3] = ["net", "mnt", "pg"];

/// The instances of `lb`, a globally unique clone. Each runs once, and a node can run two of them.
const NUMBERED: [&str; 3] = ["lb:0", "lb:1", "lb:2"];

/// Seeds up to this one are used by tests and scripts, and have no clones on remote nodes, bundles or
/// tolerated pauses.
pub(super) const PLAYED: u64 = 30;

/// The optional resources of a run. Enabling all of them would make every run too slow.
#[derive(Clone, Copy)]
pub(super) struct Workload {
    shop: bool,
    net: bool,
    pg: bool,
    lb: bool,
    /// Shared storage that requires unfencing, and alerts.
    storage: bool,
    /// Hosts with watchdogs, and fence devices that mostly fail.
    watchdogs: bool,
    /// Hosts with watchdogs and SBD fencing.
    disks: bool,
    /// The fence device is a disk with reservations.
    pub(super) reservations: bool,
    /// The fence devices are BMCs, with this agent.
    bmc_agent: Option<BmcAgent>,
    /// Nodes may write a crash dump before they are powered off.
    dumps: bool,
    /// There is a remote node.
    far: bool,
    /// The remote node is a guest node.
    guest: bool,
    /// The guest's virtual machine is live-migrated.
    live: bool,
    /// The guest runs in a bundle's container.
    bundle: bool,
    /// An operator deletes the remote node while it runs resources, and creates it again.
    deletes_far: bool,
    /// The seed for additional orderings and for the order of elements.
    drawn: Option<u64>,
}

impl Workload {
    /// The workload of a seed.
    pub(super) fn of(seed: u64) -> Workload {
        let all = seed.is_multiple_of(7);
        let is = |n| all || seed % 7 % 3 == n;
        let storage = seed.is_multiple_of(11);
        let watchdogs = seed % 13 == 5 && !storage;
        // The scripts, which use the first seeds, do not poll SBD disks.
        let disks = seed % 17 == 9 && !storage && !watchdogs;
        let has_plain_fencing = !storage && !watchdogs && !disks;
        // The simulated storage is unfenced by an agent on the node itself, which a remote node cannot run.
        let mixes = seed > PLAYED && !storage && allows(seed, Addition::RemoteWithSelfFencing);
        let far = seed > 7 && seed % 7 == 6 && (has_plain_fencing || mixes);
        let may_dump = seed > PLAYED && has_plain_fencing && allows(seed, Addition::CrashDumps);
        let guest = far && seed.is_multiple_of(2);
        // Adds one of these clones, or a bundle, or neither.
        let extra =
            if far && seed > PLAYED { Rng::new(seed ^ 0x636c_6f6e_6573).below(5) } else { 0 };
        let bundle = guest && extra == 4;
        let has_bmcs = seed > PLAYED && allows(seed, Addition::Bmcs) && !disks;
        let bmc_agent = match Rng::new(seed ^ 0x626d_6373).below(4) {
            0 | 1 if has_bmcs => Some(BmcAgent::BuiltIn),
            2 if has_bmcs => Some(BmcAgent::Stock),
            _ => None,
        };
        Workload {
            bmc_agent,
            reservations: false,
            shop: is(0),
            net: is(1) || extra == 1,
            pg: is(2) || extra == 2,
            lb: extra == 3,
            storage,
            watchdogs,
            disks,
            dumps: may_dump && seed % 29 < 2,
            far,
            guest,
            live: far && seed.is_multiple_of(4),
            bundle,
            // The seeds of tests and of `seeds.txt` keep their operator's changes.
            deletes_far: far && !guest && seed > 1000 && seed % 3 == 1,
            // The other seeds keep the plain configuration.
            drawn: (seed > PLAYED && matches!(seed % 5, 0 | 2 | 3)).then_some(seed),
        }
    }

    /// A workload with these resources.
    pub(super) fn with(names: &[&str]) -> Workload {
        let has = |name| names.contains(&name);
        let (storage, watchdogs) = (has("storage"), has("watchdogs"));
        let (disks, dumps) = (has("disks"), has("dumps"));
        let guest = has("guest") || has("bundle");
        let bmc_agent = match (has("bmcs"), has("stock-bmcs")) {
            (true, _) => Some(BmcAgent::BuiltIn),
            (_, true) => Some(BmcAgent::Stock),
            _ => None,
        };
        Workload {
            bmc_agent,
            reservations: has("reservations"),
            shop: has("shop"),
            net: has("net"),
            pg: has("pg"),
            lb: has("lb"),
            storage,
            watchdogs,
            disks,
            dumps,
            far: has("far") || guest,
            guest,
            live: false,
            bundle: has("bundle"),
            deletes_far: false,
            drawn: None,
        }
    }

    /// The seed for the random parts of the configuration.
    pub(super) fn drawn_from(self) -> Option<u64> {
        self.drawn
    }

    pub(super) fn has(self, id: &str) -> bool {
        match id.split(['-', ':']).next() {
            Some("shop") => self.shop,
            Some("net" | "mnt") => self.net,
            Some("pg") => self.pg,
            Some("lb") => self.lb,
            Some(MACHINE) => self.guest,
            Some("app") => self.bundle,
            _ => true,
        }
    }

    /// Whether the configuration has a resource with this id.
    fn configures(self, id: &str) -> bool {
        self.has(id) && !(self.bundle && id == MACHINE)
    }

    /// Whether hosts must be unfenced before they start resources.
    pub(super) fn has_storage(self) -> bool {
        self.storage
    }

    /// Whether each host has a watchdog.
    pub(super) fn has_watchdogs(self) -> bool {
        self.watchdogs
    }

    /// Whether hosts are fenced through SBD.
    pub(super) fn has_disks(self) -> bool {
        self.disks
    }

    pub(super) fn bmc_agent(self) -> Option<BmcAgent> {
        self.bmc_agent
    }

    /// The same workload with fence devices that act at once, for scripts with fixed times.
    pub(super) fn without_bmcs(self) -> Workload {
        Workload { bmc_agent: None, dumps: false, ..self }
    }

    /// Whether a listener for crash dumps comes before the fence devices.
    pub(super) fn has_dumps(self) -> bool {
        self.dumps
    }

    /// Whether there is a remote node.
    pub(super) fn has_far(self) -> bool {
        self.far
    }

    /// Whether the remote node is a guest node.
    pub(super) fn has_guest(self) -> bool {
        self.guest
    }

    /// Whether the remote node is in a bundle's container.
    pub(super) fn has_bundle(self) -> bool {
        self.bundle
    }

    /// The remote node's name in the cluster.
    pub(super) fn far_name(self) -> &'static str {
        if self.bundle { INSIDE } else { FAR }
    }

    /// The single-instance resources.
    pub(super) fn once(self) -> impl Iterator<Item = &'static str> {
        let promoted = self.pg.then_some(PROMOTED);
        ONCE.into_iter().chain(NUMBERED).filter(move |id| self.has(id)).chain(promoted)
    }

    /// The clones with an instance on each node.
    pub(super) fn cloned(self) -> impl Iterator<Item = &'static str> {
        CLONED.into_iter().filter(move |id| self.has(id))
    }

    /// All primitives.
    pub(super) fn primitives(self) -> impl Iterator<Item = &'static str> {
        ONCE.into_iter().chain(CLONED).chain(["lb"]).filter(move |id| self.configures(id))
    }

    fn operated(self, nth: usize) -> (&'static str, &'static str) {
        let mut all: Vec<_> = OPERATED.into_iter().filter(|(_, id)| self.configures(id)).collect();
        // It takes the place of the guest's machine.
        if self.deletes_far {
            all.push(("primitive", FAR));
        }
        all[nth % all.len()]
    }
}

/// The promoted role of `pg`, which may be active only once.
pub(super) const PROMOTED: &str = "pg (promoted)";

/// The resources that an operator starts, stops and moves: element and id.
pub(super) const OPERATED: [(&str, &str); 7] = [
    ("primitive", "vip"),
    ("primitive", "temp"),
    ("primitive", "db"),
    ("primitive", "web"),
    ("group", "shop"),
    ("clone", "pg-clone"),
    ("primitive", MACHINE),
];

/// A resource's id without the instance number, unless its clone is globally unique.
pub(super) fn base(id: &str) -> &str {
    match id {
        CONTAINER => MACHINE,
        _ if NUMBERED.contains(&id) => id,
        _ => id.split(':').next().unwrap_or(id),
    }
}

/// Whether the resource may be active on only one host.
pub(super) fn runs_once(id: &str) -> bool {
    ONCE.contains(&id) || NUMBERED.contains(&id) || deployments::is_part(id)
}

/// An operator's change of the target role of the `nth` resource.
pub(super) fn role_of(workload: Workload, nth: usize, role: &str) -> (&'static str, Request) {
    let (element, id) = workload.operated(nth);
    if matches!(id, "temp" | FAR) {
        return (id, create_or_delete(id, role == "Started"));
    }
    let xml = format!(
        "<resources><{element} id=\"{id}\"><meta_attributes id=\"{id}-meta\"><nvpair \
         id=\"{id}-role\" name=\"target-role\" value=\"{role}\"/></meta_attributes></{element}>\
         </resources>"
    );
    (id, modify("resources", xml))
}

/// An operator's request to move the `nth` resource to a node.
pub(super) fn move_to(workload: Workload, nth: usize, node: u64) -> (&'static str, Request) {
    let (element, id) = workload.operated(nth);
    // A constraint would prevent its deletion.
    if matches!(id, "temp" | FAR) {
        return (id, create_or_delete(id, node.is_multiple_of(2)));
    }
    let role = if element == "clone" { "role=\"Promoted\" " } else { "" };
    let xml = format!(
        "<constraints><rsc_location id=\"move-{id}\" rsc=\"{id}\" {role}node=\"node{node}\" \
         score=\"100\"/></constraints>"
    );
    (id, modify("constraints", xml))
}

/// Whether a resource's agent only finds and stops it if called with the same parameter.
pub(super) fn has_parameter(id: &str) -> bool {
    // A container is identified by its name alone.
    (runs_once(id) && !deployments::is_part(id)) || CLONED.contains(&id)
}

/// An operator's change of the parameter of the `nth` resource.
pub(super) fn retune(workload: Workload, nth: usize, at: u64) -> (&'static str, Request) {
    // This does not create a resource that does not exist.
    let all: Vec<_> = workload.primitives().filter(|id| *id != "temp").collect();
    let id = all[nth % all.len()];
    let primitive = format!(
        "<primitive id=\"{id}\"><instance_attributes id=\"{id}-params\"><nvpair id=\"{id}-at\" \
         name=\"at\" value=\"{at}\"/></instance_attributes></primitive>"
    );
    let inner = match id {
        "shop-fs" | "shop-app" => format!("<group id=\"shop\">{primitive}</group>"),
        "net" | "mnt" | "pg" | "lb" => format!("<clone id=\"{id}-clone\">{primitive}</clone>"),
        "app" => format!("<bundle id=\"box\">{primitive}</bundle>"),
        _ => primitive,
    };
    (id, modify("resources", format!("<resources>{inner}</resources>")))
}

/// Creates `temp` or the remote node, or deletes it, even if it is running.
fn create_or_delete(id: &str, is_wanted: bool) -> Request {
    if is_wanted {
        let element = if id == FAR { connection() } else { primitive(id, &[]) };
        return modify("resources", format!("<resources>{element}</resources>"));
    }
    let target = Target::Section("resources".to_owned());
    let xml = format!("<primitive id=\"{id}\"/>");
    Request::Cib { operation: Operation::Delete { target, xml: Some(xml) }, force: false }
}

fn modify(section: &str, xml: String) -> Request {
    let target = Target::Section(section.to_owned());
    let operation = Operation::Modify { target, xml, allow_create: true, score: false };
    Request::Cib { operation, force: false }
}

fn meta(id: &str, options: &[(&str, &str)]) -> String {
    let mut xml = format!("<meta_attributes id=\"{id}-meta\">");
    for (name, value) in options {
        xml.push_str(&format!("<nvpair id=\"{id}-{name}\" name=\"{name}\" value=\"{value}\"/>"));
    }
    xml + "</meta_attributes>"
}

fn primitive(id: &str, options: &[(&str, &str)]) -> String {
    let monitors = match id {
        "pg" => "<op id=\"pg-monitor\" name=\"monitor\" interval=\"3s\" timeout=\"5s\" \
                 role=\"Promoted\"/><op id=\"pg-watch\" name=\"monitor\" interval=\"4s\" \
                 timeout=\"5s\" role=\"Unpromoted\"/>"
            .to_owned(),
        _ => {
            let interval = if CLONED.contains(&id) { 3 } else { 1 };
            format!(
                "<op id=\"{id}-monitor\" name=\"monitor\" interval=\"{interval}s\" \
                 timeout=\"5s\"/>"
            )
        }
    };
    let secret = match id {
        "web" => format!("<nvpair id=\"web-key\" name=\"key\" value=\"{MARK}\"/>"),
        _ => String::new(),
    };
    format!(
        "<primitive id=\"{id}\" class=\"ocf\" provider=\"sim\" type=\"Any\">{}\
         <instance_attributes id=\"{id}-params\"><nvpair id=\"{id}-at\" name=\"at\" value=\"0\"/>\
         {secret}</instance_attributes><operations>\
         {monitors}<op id=\"{id}-start\" name=\"start\" interval=\"0\" timeout=\"90s\"/>\
         </operations></primitive>",
        meta(id, options)
    )
}

/// The connection to the remote node.
fn connection() -> String {
    format!(
        "<primitive id=\"{FAR}\" class=\"ocf\" provider=\"pacemaker\" type=\"remote\"><operations>\
         <op id=\"{FAR}-start\" name=\"start\" interval=\"0\" timeout=\"20s\"/><op \
         id=\"{FAR}-monitor\" name=\"monitor\" interval=\"5s\" timeout=\"5s\"/></operations>\
         </primitive>"
    )
}

fn clone(id: &str, options: &[(&str, &str)]) -> String {
    let clone = format!("{id}-clone");
    format!("<clone id=\"{clone}\">{}{}</clone>", meta(&clone, options), primitive(id, &[]))
}

/// The cluster's configuration.
pub(super) fn load(workload: Workload, names: &BTreeMap<NodeId, String>) -> Request {
    let mut hosts = names.values().cloned().collect::<Vec<_>>().join(" ");
    let nodes: String =
        names.iter().map(|(id, name)| format!("<node id=\"{id}\" uname=\"{name}\"/>")).collect();
    let mut elements = vec![
        primitive("vip", &[]),
        primitive("temp", &[]),
        primitive("db", &[("allow-migrate", "true")]),
        primitive("web", &[]),
    ];
    let mut constraints = "<rsc_order id=\"db-web\" first=\"db\" then=\"web\"/>".to_owned();
    if workload.shop {
        let members = primitive("shop-fs", &[]) + &primitive("shop-app", &[]);
        elements.push(format!("<group id=\"shop\">{members}</group>"));
        elements.push(primitive("shop-vip", &[]));
        constraints += "<rsc_order id=\"shop-address\" first=\"shop\" then=\"shop-vip\"/>\
            <rsc_colocation id=\"address-shop\" rsc=\"shop-vip\" with-rsc=\"shop\" \
            score=\"INFINITY\"/>";
    }
    if workload.net {
        elements.push(clone("net", &[("interleave", "true")]));
        elements.push(clone("mnt", &[("interleave", "true")]));
        constraints += "<rsc_order id=\"net-mnt\" first=\"net-clone\" then=\"mnt-clone\"/>\
            <rsc_colocation id=\"mnt-with-net\" rsc=\"mnt-clone\" with-rsc=\"net-clone\" \
            score=\"INFINITY\"/>";
    }
    if workload.pg {
        elements.push(clone("pg", &[("promotable", "true"), ("notify", "true")]));
    }
    if workload.lb {
        let several = [("globally-unique", "true"), ("clone-max", "3"), ("clone-node-max", "2")];
        elements.push(clone("lb", &several));
    }
    orders::shuffle(workload, &mut elements);
    let mut resources = elements.concat();
    constraints += &orders::constraints(workload);
    if workload.pg && workload.far {
        // The remote node is preferred, so the promoted role moves whenever that node is lost or returns.
        constraints += &format!(
            "<rsc_location id=\"pg-{FAR}\" rsc=\"pg-clone\" role=\"Promoted\" node=\"{FAR}\" \
             score=\"200\"/>"
        );
    }
    if workload.bundle {
        resources += &format!(
            "<bundle id=\"box\"><podman image=\"box\" replicas=\"1\"/><network \
             control-port=\"3121\"/>{}</bundle>",
            primitive("app", &[])
        );
    } else if workload.guest {
        let live = if workload.live { "true" } else { "false" };
        let options = [("remote-node", FAR), ("remote-connect-timeout", "20s")];
        resources += &primitive(MACHINE, &[&options[..], &[("allow-migrate", live)]].concat());
    } else if workload.far {
        hosts = format!("{hosts} {FAR}");
        resources += &connection();
    }
    let mut rest = String::new();
    if workload.storage {
        resources += &format!(
            "<primitive id=\"fabric\" class=\"stonith\" type=\"{FABRIC}\">{}<instance_attributes \
             id=\"fabric-p\"><nvpair id=\"fabric-h\" name=\"pcmk_host_list\" value=\"{hosts}\"/>\
             </instance_attributes></primitive>",
            meta("fabric", &[("provides", "unfencing")])
        );
        rest += "<fencing-topology><fencing-level id=\"level\" target-pattern=\".*\" index=\"1\" \
            devices=\"fence\"/></fencing-topology>";
    }
    if workload.storage || workload.far {
        rest += "<alerts><alert id=\"a\" path=\"/sim/alert\"><recipient id=\"a-1\" value=\"ann\"/>\
            <recipient id=\"a-2\" value=\"bob\"/></alert></alerts>";
    }
    if workload.dumps {
        resources += &format!(
            "<primitive id=\"dump\" class=\"stonith\" type=\"{LISTENER}\"><instance_attributes \
             id=\"dump-p\"><nvpair id=\"dump-h\" name=\"pcmk_host_list\" value=\"{hosts}\"/>\
             </instance_attributes></primitive>"
        );
        rest += "<fencing-topology><fencing-level id=\"level-1\" target-pattern=\".*\" index=\"1\" \
            devices=\"dump\"/><fencing-level id=\"level-2\" target-pattern=\".*\" index=\"2\" \
            devices=\"fence\"/></fencing-topology>";
    }
    let options = match workload.watchdogs {
        true => {
            "<nvpair id=\"o-w\" name=\"fencing-watchdog-timeout\" value=\"10s\"/><nvpair id=\"o-q\" \
             name=\"no-quorum-policy\" value=\"freeze\"/><nvpair id=\"o-d\" \
             name=\"fencing-watchdog-device\" value=\"auto\"/>"
        }
        false => "",
    };
    // Runs are short.
    let options = format!(
        "<cluster_property_set id=\"o\">{options}<nvpair id=\"o-v\" name=\"fencing-verify-interval\" \
         value=\"20s\"/></cluster_property_set>"
    );
    let (agent, unfencing) = match workload.bmc_agent {
        _ if workload.reservations => {
            (super::array::AGENT, meta("fence", &[("provides", "unfencing")]))
        }
        Some(_) => (bmc::AGENT, String::new()),
        None => ("fence_sim", String::new()),
    };
    let xml = format!(
        "<configuration><crm_config>{options}</crm_config><nodes>{nodes}</nodes><resources>{resources}<primitive \
         id=\"fence\" class=\"stonith\" type=\"{agent}\">{unfencing}<instance_attributes id=\"fence-p\">\
         <nvpair id=\"fence-h\" name=\"pcmk_host_list\" value=\"{hosts}\"/>\
         <nvpair id=\"fence-l\" name=\"pcmk_action_limit\" value=\"-1\"/></instance_attributes>\
         </primitive></resources><constraints>{constraints}</constraints>{rest}</configuration>"
    );
    let target = Target::Section("configuration".to_owned());
    Request::Cib { operation: Operation::Replace { target, xml }, force: false }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn random_clusters_have_each_kind_of_clone_on_remote_and_on_guest_nodes() {
        for guest in [false, true] {
            let is_meant = |workload: &Workload| workload.far && workload.guest == guest;
            let all: Vec<Workload> = (0..2000).map(Workload::of).filter(is_meant).collect();
            for clone in ["net", "pg", "lb"] {
                assert!(all.iter().any(|workload| workload.has(clone)), "{clone}, guest: {guest}");
            }
            assert_eq!(all.iter().any(|workload| workload.bundle), guest);
        }
        let has_more =
            |workload: Workload| workload.net || workload.pg || workload.lb || workload.bundle;
        let mut played = (0..=PLAYED).map(Workload::of).filter(|workload| workload.far);
        assert!(!played.any(has_more), "tests would play other clusters than before");
    }
}
