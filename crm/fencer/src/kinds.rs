//! What each fence agent talks to. That decides which failures a device survives, and what its readings prove.
//!
//! The lists cover the agents of `fence-agents` and `fence-virt` in Debian 12 and 13, and the built-in ones.

use cib_model::container::Engine;
use serde::{Deserialize, Serialize};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum DeviceKind {
    /// The management processor of a single host. It ignores the plug.
    Bmc,
    /// It stands in front of several BMCs or blades, such as the management module of a chassis.
    Controller,
    /// A switched PDU.
    Outlet,
    /// A hypervisor, or a management system that needs the machine's hypervisor to stop it.
    Hypervisor,
    /// A provider that stops a machine even if its host has failed.
    Cloud,
    /// It revokes the access to the storage or the network, or leaves a message on a disk.
    Storage,
    Watchdog,
    /// It needs nothing from the node's host, and is none of the above: a listener, a heuristic or a reset cable.
    Auxiliary,
    #[default]
    Unknown,
}

impl DeviceKind {
    pub fn of_agent(agent: &str) -> DeviceKind {
        let name = if agent == "external/sbd" { Some("sbd") } else { agent.strip_prefix("fence_") };
        match name.unwrap_or_default() {
            "alom" | "amt" | "amt_ws" | "drac" | "idrac" | "ilo" | "ilo2" | "ilo3" | "ilo3_ssh"
            | "ilo4" | "ilo4_ssh" | "ilo5" | "ilo5_ssh" | "ilo_mp" | "ilo_ssh" | "imm"
            | "ipmilan" | "ipmilanplus" | "irmc" | "redfish" | "rsa" | "rsb" | "systole_ipmi"
            | "systole_redfish" => DeviceKind::Bmc,

            // `drac5` serves both single hosts and chassis, and `powerman` both BMCs and outlets.
            "bladecenter" | "cisco_ucs" | "drac5" | "hds_cb" | "hpblade" | "ibmblade"
            | "ilo_moonshot" | "intelmodular" | "ironic" | "ovh" | "powerman" => {
                DeviceKind::Controller
            }

            "apc" | "apc_snmp" | "cdu" | "cyberpower_ssh" | "eaton_snmp" | "eaton_ssh"
            | "emerson" | "eps" | "epsr2" | "ipdu" | "lindypdu" | "netio" | "raritan"
            | "raritan_px3" | "shelly_gen2" | "tripplite_snmp" | "wti" => DeviceKind::Outlet,

            "ecloud" | "ibmz" | "kubevirt" | "ldom" | "lpar" | "nutanix_ahv" | "openstack"
            | "ovm" | "pve" | "rhevm" | "skalar" | "vbox" | "virsh" | "virt" | "vmware"
            | "vmware_rest" | "vmware_soap" | "vmware_vcloud" | "xenapi" | "xvm" | "zvm"
            | "zvmip" => DeviceKind::Hypervisor,
            // The node is a container, and its engine stops it.
            engine if Engine::named(engine).is_some() => DeviceKind::Hypervisor,

            "aliyun" | "aws" | "aws_vpc_net" | "azure_arm" | "gce" | "hetzner_cloud"
            | "ibm_powervs" | "ibm_vpc" => DeviceKind::Cloud,

            "brocade" | "cisco_mds" | "ifmib" | "mpath" | "sanbox2" | "sbd" | "scsi"
            | "systole_sbd" | "systole_scsi" => DeviceKind::Storage,

            "watchdog" => DeviceKind::Watchdog,

            "ack_manual" | "compute" | "crosslink" | "dummy" | "evacuate" | "heuristics_ping"
            | "kdump" | "rcd_serial" | "systole_kdump" => DeviceKind::Auxiliary,

            _ => DeviceKind::Unknown,
        }
    }

    /// Whether the device stops working when the host of its node loses all power; `None` if that is not known.
    pub(crate) fn fails_with_host(self) -> Option<bool> {
        match self {
            DeviceKind::Bmc | DeviceKind::Controller | DeviceKind::Hypervisor => Some(true),
            DeviceKind::Outlet
            | DeviceKind::Cloud
            | DeviceKind::Storage
            | DeviceKind::Watchdog
            | DeviceKind::Auxiliary => Some(false),
            DeviceKind::Unknown => None,
        }
    }

    /// Whether it may read "off" for a running node although its last check has passed. A BMC may have restarted, and a
    /// virtual machine may have migrated.
    pub(crate) fn may_misread(self) -> bool {
        matches!(self, DeviceKind::Bmc | DeviceKind::Controller) || self.is_virtual()
    }

    /// Whether its nodes are virtual machines, which can pause and migrate.
    pub(crate) fn is_virtual(self) -> bool {
        matches!(self, DeviceKind::Hypervisor | DeviceKind::Cloud)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_built_in_agent_has_a_kind() {
        for agent in crate::BUILT_IN {
            assert_ne!(DeviceKind::of_agent(agent), DeviceKind::Unknown, "{agent}");
        }
        assert_eq!(DeviceKind::of_agent("fence_homemade"), DeviceKind::Unknown);
        assert_eq!(DeviceKind::of_agent("virsh"), DeviceKind::Unknown);
    }
}
