//! The agent's parameters and actions.

use resource_agents_agents::metadata::{Action, Kind, Metadata, Parameter};

pub(crate) const METADATA: Metadata = Metadata {
    name: volume_workload::AGENT,
    short: "Disk of a replicated volume",
    long: "Checks that a node's disk is its copy of a volume, and writes DRBD's configuration. 'systole volume' \
        creates these resources, and changes their parameters.",
    parameters: &[
        Parameter::new("volume", Kind::Text, None, "Name", "The name of the volume and of its DRBD resource.")
            .required()
            .unique(),
        Parameter::new("minor", Kind::Integer, None, "DRBD minor", "The number N of the device /dev/drbdN.")
            .required(),
        Parameter::new("port", Kind::Integer, None, "TCP port", "The port for replication, on both nodes.")
            .required(),
        Parameter::new("size", Kind::Text, None, "Size", "The size of the file system, for information.")
            .required()
            .reloadable(),
        Parameter::new(
            "copies",
            Kind::Text,
            None,
            "The two copies",
            "For each: node=NAME,address=IP,device=PATH,mark=HEX[,group=NAME]. The mark is the device UUID in \
             DRBD's metadata.",
        )
        .required()
        .reloadable(),
        Parameter::new(
            "secret",
            Kind::Text,
            None,
            "Shared secret",
            "By this the two nodes authenticate each other: 16 to 63 letters and digits.",
        )
        .required()
        .reloadable(),
        Parameter::new(
            "verify_alg",
            Kind::Text,
            None,
            "Hash for comparisons",
            "The hash with which 'drbdadm verify' compares the copies, such as sha256.",
        )
        .reloadable(),
    ],
    actions: &[
        Action::new("start", 90),
        Action::new("stop", 60),
        Action::monitor(60, 60, None),
        Action::new("reload-agent", 90),
        Action::new("validate-all", 20),
        Action::new("meta-data", 5),
    ],
};
