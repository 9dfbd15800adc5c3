//! What Systole knows about particular agents beyond their metadata. This file is only data: the scheduler, the
//! readiness checks and the rules for a configuration interpret it.

use cib_xml::Node;

use crate::resource::ResourceDef;

/// The facts about one OCF agent.
#[derive(Debug)]
pub struct KnownAgent {
    /// `None` for every provider.
    provider: Option<&'static str>,
    name: &'static str,
    pub kind: AgentKind,
    /// Whether its `validate-all` only reads local state, apart from creating the directory for a pid file. Many
    /// stock agents change owners there (`slapd`), edit configuration files (`pgsql`), or call cloud APIs.
    pub validates_read_only: bool,
    /// The parameter that names its program.
    pub program: Option<&'static str>,
    /// The parameter that names a file that it needs.
    pub file: Option<&'static str>,
    /// The services under which distributions start the same program.
    pub services: &'static [&'static str],
    pub dangers: &'static [Danger],
    /// For a promotable clone.
    pub rejoining: Rejoining,
}

/// Whether a former primary becomes a standby again without an operator.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rejoining {
    Unknown,
    Always,
    /// Not after a crash or the loss of its node.
    AfterDemotion,
    /// Only if this parameter is true.
    IfEnabled(&'static str),
    Never,
}

/// What an agent manages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AgentKind {
    /// It may provide anything to other resources.
    Other,
    /// It provides nothing to other resources.
    Inert,
    /// An IP address, which is in this parameter.
    Address(&'static str),
    /// A server that provides nothing but connections.
    Server,
    /// A block device, which provides nothing else before it is mounted.
    BlockDevice,
    /// A file system, with the parameters `device` and `directory`.
    Mount,
    /// Storage for clients, whose I/O fails if they reach its address while it is stopped.
    Export,
    /// A firewall rule, which keeps clients away until a resource with `action=unblock` starts.
    PortBlock,
    /// A container, with the parameters `image`, `name` and `run_opts`. Without an engine here, the parameter
    /// `runtime` names it.
    Container(Option<&'static str>),
    /// A process, whose command line is in this parameter.
    Process(&'static str),
    /// A libvirt domain, whose definition is in the agent's `file`.
    VirtualMachine,
    /// The daemon that revokes a ticket when it expires.
    TicketManager,
}

/// Settings that work until a failure or a change, and then lose data. Most are defaults that suit a single server.
#[derive(Debug)]
pub struct Danger {
    /// It exists if all of these hold.
    pub conditions: &'static [Circumstance],
    pub effect: &'static str,
    pub fix: Fix,
}

impl Danger {
    /// Whether it exists without anybody having asked for it.
    pub fn is_default(&self) -> bool {
        !self.conditions.iter().any(|condition| matches!(condition, Circumstance::Has(..)))
    }

    /// The parameter and the value that replace a dangerous default.
    pub fn safe_value(&self) -> Option<(&'static str, &'static str)> {
        match self.fix {
            Fix::Set(setting) | Fix::SetWhileStopped(setting) if self.is_default() => {
                setting.split_once('=')
            }
            _ => None,
        }
    }
}

/// A condition of a [`Danger`]. The words of a value are separated by commas, colons or spaces.
#[derive(Debug)]
pub enum Circumstance {
    /// The parameter has one of these words.
    Has(&'static str, &'static [&'static str]),
    /// The parameter is not set, or has none of these words.
    Lacks(&'static str, &'static [&'static str]),
    Unset(&'static str),
    /// The parameter has this value, which is its default on a host with this program.
    Selects {
        parameter: &'static str,
        value: &'static str,
        program: &'static str,
    },
    Cloned(bool),
    /// A partition without quorum stops its resources.
    StopsWithoutQuorum,
    /// This host cannot resolve the name of some node.
    NodeNamesUnresolved,
}

/// What ends a [`Danger`].
#[derive(Debug)]
pub enum Fix {
    /// A parameter with its value.
    Set(&'static str),
    /// As `Set`, if the resource's restart alone would do the harm.
    SetWhileStopped(&'static str),
    /// A cluster option with its value.
    SetOption(&'static str),
    Repair(&'static str),
}

const UNKNOWN: KnownAgent = KnownAgent {
    provider: None,
    name: "",
    kind: AgentKind::Other,
    validates_read_only: false,
    program: None,
    file: None,
    services: &[],
    dangers: &[],
    rejoining: Rejoining::Unknown,
};

const fn agent(provider: &'static str, name: &'static str, kind: AgentKind) -> KnownAgent {
    KnownAgent { provider: Some(provider), name, kind, ..UNKNOWN }
}

const fn heartbeat(name: &'static str, kind: AgentKind) -> KnownAgent {
    agent("heartbeat", name, kind)
}

/// A stock agent for a program that also has these services.
const fn daemon(name: &'static str, services: &'static [&'static str]) -> KnownAgent {
    KnownAgent { services, ..heartbeat(name, AgentKind::Other) }
}

/// An agent whose `validate-all` is safe on a node that does not run the resource.
const fn validating(known: KnownAgent) -> KnownAgent {
    KnownAgent { validates_read_only: true, ..known }
}

const fn rejoins(rejoining: Rejoining, known: KnownAgent) -> KnownAgent {
    KnownAgent { rejoining, ..known }
}

/// An agent for SAP HANA, which distributions ship under different providers.
const fn hana(name: &'static str) -> KnownAgent {
    KnownAgent { name, rejoining: Rejoining::IfEnabled("AUTOMATED_REGISTER"), ..UNKNOWN }
}

const TRUE: &[&str] = &["1", "true", "yes", "on"];
const FALSE: &[&str] = &["0", "false", "no", "off"];
const MYSQL: &[&str] = &["mariadb", "mysql", "mysqld"];

const AGENTS: &[KnownAgent] = {
    use AgentKind::{
        Address, BlockDevice, Container, Export, Inert, Mount, PortBlock, Process, Server,
        TicketManager, VirtualMachine,
    };
    use Rejoining::{AfterDemotion, Always, Never};
    &[
        // Addresses
        agent("systole", "vip", Address("ip")),
        KnownAgent { validates_read_only: true, ..heartbeat("IPaddr", Address("ip")) },
        KnownAgent { validates_read_only: true, ..heartbeat("IPaddr2", Address("ip")) },
        heartbeat("IPv6addr", Address("ipv6addr")),
        validating(heartbeat("portblock", PortBlock)),
        // Storage
        rejoins(Always, agent("systole", "volume", BlockDevice)),
        KnownAgent {
            services: &["drbd"],
            dangers: DRBD,
            rejoining: Always,
            ..agent("linbit", "drbd", BlockDevice)
        },
        heartbeat("iscsi", BlockDevice),
        KnownAgent { dangers: LVM, ..heartbeat("LVM", BlockDevice) },
        KnownAgent { dangers: LVM, ..heartbeat("LVM-activate", BlockDevice) },
        KnownAgent { dangers: FILESYSTEM, ..heartbeat("Filesystem", Mount) },
        KnownAgent { validates_read_only: true, ..heartbeat("symlink", AgentKind::Other) },
        // File and block servers
        KnownAgent {
            validates_read_only: true,
            dangers: NFSSERVER,
            ..daemon("nfsserver", &["nfs-server", "nfs-kernel-server"])
        },
        KnownAgent {
            validates_read_only: true,
            dangers: EXPORTFS,
            ..heartbeat("exportfs", Export)
        },
        KnownAgent { dangers: LOGICAL_UNIT, ..heartbeat("iSCSILogicalUnit", Export) },
        KnownAgent { dangers: TARGET, ..heartbeat("iSCSITarget", AgentKind::Other) },
        daemon("proftpd", &["proftpd"]),
        daemon("Pure-FTPd", &["pure-ftpd"]),
        validating(daemon("rsyncd", &["rsync", "rsyncd"])),
        validating(daemon("vsftpd", &["vsftpd"])),
        // Databases
        rejoins(Always, agent("systole", "postgresql", Server)),
        KnownAgent {
            program: Some("pgctl"),
            file: Some("pgdata"),
            // Each promotion leaves PGSQL.lock behind.
            rejoining: Never,
            ..daemon("pgsql", &["postgresql"])
        },
        rejoins(AfterDemotion, daemon("pgsqlms", &["postgresql"])),
        KnownAgent {
            validates_read_only: true,
            program: Some("binary"),
            rejoining: AfterDemotion,
            ..daemon("mysql", MYSQL)
        },
        KnownAgent { dangers: MARIADB, rejoining: AfterDemotion, ..daemon("mariadb", MYSQL) },
        daemon("galera", MYSQL),
        hana("SAPHana"),
        hana("SAPHanaController"),
        KnownAgent {
            program: Some("bin"),
            file: Some("config"),
            dangers: REDIS,
            rejoining: Always,
            ..validating(daemon("redis", &["redis-server", "redis"]))
        },
        // Other servers
        KnownAgent {
            program: Some("httpd"),
            file: Some("configfile"),
            ..validating(daemon("apache", &["apache2", "httpd"]))
        },
        KnownAgent {
            program: Some("httpd"),
            file: Some("configfile"),
            ..validating(daemon("nginx", &["nginx"]))
        },
        KnownAgent { program: Some("named"), ..validating(daemon("named", &["named", "bind9"])) },
        validating(daemon("asterisk", &["asterisk"])),
        rejoins(Always, heartbeat("conntrackd", AgentKind::Other)),
        validating(daemon("dhcpd", &["isc-dhcp-server", "dhcpd"])),
        validating(daemon("dovecot", &["dovecot"])),
        daemon("kamailio", &["kamailio"]),
        daemon("postfix", &["postfix"]),
        daemon("rabbitmq-cluster", &["rabbitmq-server"]),
        daemon("slapd", &["slapd"]),
        daemon("Squid", &["squid"]),
        daemon("tomcat", &["tomcat", "tomcat9", "tomcat10"]),
        daemon("varnish", &["varnish"]),
        validating(daemon("zabbixserver", &["zabbix-server"])),
        // Processes, containers and virtual machines
        agent("systole", "process", Process("command")),
        KnownAgent { program: Some("binfile"), ..heartbeat("anything", AgentKind::Other) },
        agent("systole", "container", Container(None)),
        heartbeat("docker", Container(Some("docker"))),
        heartbeat("podman", Container(Some("podman"))),
        KnownAgent {
            file: Some("config"),
            services: &["libvirt-guests"],
            ..validating(heartbeat("VirtualDomain", VirtualMachine))
        },
        // The cluster's own helpers
        validating(heartbeat("Delay", AgentKind::Other)),
        validating(heartbeat("MailTo", Inert)),
        validating(heartbeat("nfsnotify", AgentKind::Other)),
        validating(agent("pacemaker", "attribute", Inert)),
        agent("pacemaker", "booth-site", TicketManager),
        agent("systole", "dummy", Inert),
        rejoins(Always, agent("systole", "stateful", Inert)),
        KnownAgent { name: "Dummy", kind: Inert, ..UNKNOWN },
        KnownAgent { name: "Stateful", kind: Inert, rejoining: Always, ..UNKNOWN },
        validating(KnownAgent { name: "ping", kind: Inert, ..UNKNOWN }),
    ]
};

const LOGICAL_UNIT: &[Danger] = &[
    Danger {
        conditions: &[
            Circumstance::Selects {
                parameter: "implementation",
                value: "tgt",
                program: "usr/sbin/tgtadm",
            },
            Circumstance::Lacks("tgt_bsoflags", &["direct", "sync"]),
            // These backing stores bypass the page cache.
            Circumstance::Lacks("tgt_bstype", &["aio", "rbd", "sg", "bsg"]),
        ],
        effect: "tgtd acknowledges writes from the page cache, so a power cut loses flushed data",
        fix: Fix::Set("tgt_bsoflags=direct"),
    },
    Danger {
        conditions: &[Circumstance::Has("liot_bstype", &["fileio"])],
        effect: "liot_bstype=fileio acknowledges writes from the page cache, so a power cut loses \
                 flushed data",
        fix: Fix::Repair("export a block device, with liot_bstype=block"),
    },
];

const TARGET: &[Danger] = &[Danger {
    conditions: &[
        Circumstance::Selects {
            parameter: "implementation",
            value: "tgt",
            program: "usr/sbin/tgtadm",
        },
        Circumstance::Unset("additional_parameters"),
    ],
    effect: "tgtd keeps the connections of an address that is gone, so a switchover under load can \
             hang until the node is fenced",
    fix: Fix::Set("additional_parameters=nop_interval=5 nop_count=3"),
}];

const EXPORTFS: &[Danger] = &[
    Danger {
        conditions: &[Circumstance::Lacks("unlock_on_stop", FALSE)],
        effect: "each stop or change of this export revokes the locks and open files of all NFS 4 \
                 clients of its file system",
        fix: Fix::SetWhileStopped("unlock_on_stop=0"),
    },
    Danger {
        conditions: &[Circumstance::Has("options", &["async"])],
        effect: "with the option async, the server acknowledges writes that a power cut loses",
        fix: Fix::Repair("replace it with sync"),
    },
];

const NFSSERVER: &[Danger] = &[Danger {
    conditions: &[Circumstance::Cloned(false), Circumstance::Unset("nfs_shared_infodir")],
    effect: "the list of clients does not move with the server, so a failover loses their locks",
    fix: Fix::Repair("set nfs_shared_infodir to a directory on the storage that moves with it"),
}];

const DRBD: &[Danger] = &[Danger {
    conditions: &[Circumstance::Lacks("adjust_master_score", &["0"])],
    effect: "the agent may promote a disk that is only consistent, and lacks writes",
    fix: Fix::Set("adjust_master_score=0 10 1000 10000"),
}];

const LVM: &[Danger] = &[Danger {
    conditions: &[Circumstance::Has("partial_activation", TRUE)],
    effect: "a node that sees only some of the disks activates volumes with parts missing",
    fix: Fix::Set("partial_activation=false"),
}];

const FILESYSTEM: &[Danger] = &[
    Danger {
        conditions: &[Circumstance::Has("fstype", &["gfs2"]), Circumstance::StopsWithoutQuorum],
        effect: "GFS2 cannot be unmounted without quorum, so the stop that no-quorum-policy asks \
                 for fails",
        fix: Fix::SetOption("no-quorum-policy=freeze"),
    },
    Danger {
        conditions: &[
            Circumstance::Cloned(true),
            Circumstance::Has("options", &["lockproto=lock_nolock", "localflocks"]),
            Circumstance::Has("fstype", &["gfs2", "ocfs2"]),
        ],
        effect: "with lock_nolock or localflocks, the nodes do not coordinate their access",
        fix: Fix::Repair("remove that mount option"),
    },
    Danger {
        conditions: &[Circumstance::Cloned(true), Circumstance::Has("run_fsck", &["force"])],
        effect: "run_fsck=force corrupts a file system that another node has mounted",
        fix: Fix::Set("run_fsck=no"),
    },
];

const REDIS: &[Danger] = &[Danger {
    conditions: &[Circumstance::Cloned(true), Circumstance::NodeNamesUnresolved],
    effect: "the agent replicates by node name, but this host cannot resolve the names of all nodes, so a failover \
             would promote an empty replica",
    fix: Fix::Repair(
        "add each node's name to /etc/hosts on all nodes, while the node with the data is the primary",
    ),
}];

const MARIADB: &[Danger] = &[Danger {
    conditions: &[],
    effect: "its replication becomes asynchronous when a replica does not answer, and a failover \
             then loses acknowledged commits",
    fix: Fix::Repair("run one server with ocf:heartbeat:mysql on a volume or a shared disk"),
}];

/// The facts about an OCF agent. Those of an unknown agent say nothing.
pub fn named(provider: &str, name: &str) -> &'static KnownAgent {
    let is_it = |known: &&KnownAgent| {
        known.name == name && known.provider.is_none_or(|own| own == provider)
    };
    AGENTS.iter().find(is_it).unwrap_or(&UNKNOWN)
}

/// The facts about a resource's agent.
pub fn of(def: &ResourceDef) -> &'static KnownAgent {
    named(def.provider.as_deref().unwrap_or_default(), def.agent.as_deref().unwrap_or_default())
}

/// The facts about the agent that a `primitive` or `template` element names.
pub fn of_element(element: Node<'_>) -> &'static KnownAgent {
    named(element.attr("provider").unwrap_or_default(), element.attr("type").unwrap_or_default())
}

/// The script that a command line gives to a well-known interpreter, if it has an absolute path.
pub fn script_of(words: &[impl AsRef<str>]) -> Option<&str> {
    const INTERPRETERS: [&str; 9] =
        ["bash", "dash", "java", "node", "perl", "php", "python", "ruby", "sh"];

    let mut words = words.iter().map(AsRef::as_ref);
    let program = words.next()?.rsplit('/').next()?;
    let name = program.trim_end_matches(|c: char| c.is_ascii_digit() || c == '.');
    if !INTERPRETERS.contains(&name) {
        return None;
    }

    // Any other option may take a value, which could be mistaken for the script.
    let script = words.find(|word| !matches!(*word, "-u" | "-jar") && !word.starts_with("-X"))?;
    (script.starts_with('/') && !script.contains('$')).then_some(script)
}

/// Whether a fence agent removes a SCSI reservation key, which only unfencing registers.
pub fn uses_reservations(fence_agent: &str) -> bool {
    fence_agent.ends_with("_scsi") || fence_agent.ends_with("_mpath")
}

impl KnownAgent {
    /// The parameter with the IP address that it adds to an interface.
    pub fn address_parameter(&self) -> Option<&'static str> {
        match self.kind {
            AgentKind::Address(parameter) => Some(parameter),
            _ => None,
        }
    }
}
