//! The parameters and actions of the agent.

use resource_agents_agents::metadata::{Action, Kind, Metadata, Parameter};

const fn text(
    name: &'static str,
    default: Option<&'static str>,
    short: &'static str,
    long: &'static str,
) -> Parameter {
    Parameter::new(name, Kind::Text, default, short, long)
}

const fn number(
    name: &'static str,
    default: &'static str,
    short: &'static str,
    long: &'static str,
) -> Parameter {
    Parameter::new(name, Kind::Integer, Some(default), short, long)
}

pub(crate) const METADATA: Metadata = Metadata {
    name: "postgresql",
    short: "A replicated PostgreSQL server",
    long: "Runs PostgreSQL 15 or later in a promotable clone. It creates the database, copies standbys, \
           manages replication slots and synchronous commit, promotes without losing an acknowledged \
           commit, and rewinds a former primary. 'systole database create' sets it up.",
    parameters: &[
        text(
            "password",
            None,
            "Password for replication",
            "The password of the role systole_replication, which the agent creates. Keep it as a \
             secret with cibsecret.",
        )
        .required()
        .reloadable(),
        text(
            "initial_primary",
            None,
            "Node that creates the database",
            "This node creates the database, or its existing data is adopted. It has no effect once \
             the database exists.",
        )
        .reloadable(),
        Parameter::new(
            "adopt",
            Kind::Boolean,
            Some("false"),
            "Never create an empty database",
            "If initial_primary has no complete database in its data directory, the agent waits for one. The \
             agent sets this once the database exists.",
        )
        .reloadable(),
        text(
            "data_dir",
            None,
            "Data directory",
            "By default systole/RESOURCE/data in the home directory of the user.",
        )
        .unique(),
        text(
            "bin_dir",
            None,
            "Directory of PostgreSQL's programs",
            "By default, the directory for the data's major version, else for the parameter version, else \
             for the newest version installed.",
        ),
        Parameter::new(
            "version",
            Kind::Integer,
            None,
            "Major version",
            "Selects among several installed versions while a node has no data.",
        )
        .reloadable(),
        number("port", "5432", "TCP port", "The port of the server on every node."),
        text("user", Some("postgres"), "System user", "Runs the server, and is its superuser."),
        text(
            "socket_dir",
            Some("/var/run/postgresql"),
            "Directory of the Unix socket",
            "It is created if it is missing.",
        ),
        text(
            "config_file",
            None,
            "Base configuration file",
            "The server's postgresql.conf, with pg_hba.conf beside it. By default the one in the data \
             directory, or Debian's in /etc/postgresql. The agent does not change either file.",
        ),
        text(
            "settings",
            None,
            "Server settings",
            "NAME=VALUE items for postgresql.conf, separated by semicolons. They override the base \
             configuration file.",
        )
        .reloadable(),
        text(
            "hba",
            None,
            "Client authentication",
            "Lines for pg_hba.conf, separated by semicolons. They come before those of the base file.",
        )
        .reloadable(),
        text(
            "durability",
            None,
            "Behaviour with too few standbys",
            "strict: commits wait for a standby. degrade: commits continue without one, and there is \
             no failover meanwhile. async: commits never wait, and a failover may lose some. By default \
             strict with three or more instances, otherwise degrade.",
        )
        .reloadable(),
        number("copies", "1", "Standbys for a commit", "How many standbys a commit waits for.")
            .reloadable(),
        number(
            "max_lag",
            "1048576",
            "Lag of an asynchronous candidate",
            "With durability=async, a standby that is more bytes behind is not promoted.",
        )
        .reloadable(),
        text(
            "rejoin",
            Some("rewind"),
            "Repair of diverged data",
            "rewind: use pg_rewind, and copy if that fails. copy: always copy. manual: wait for \
             'systole database rebuild'.",
        )
        .reloadable(),
        number(
            "keep_diverged",
            "7",
            "Days to keep diverged WAL",
            "WAL that a rewind or copy discards is saved for this many days; 0 saves none.",
        )
        .reloadable(),
        number(
            "restart_within",
            "10",
            "Seconds for a recovery in place",
            "A crashed primary that takes longer to recover fails over.",
        )
        .reloadable(),
        number(
            "response_timeout",
            "15",
            "Seconds until a server counts as hung",
            "A server that accepts no connection for this long is killed, and storage that completes no \
             write fails the instance. A frozen file system gets twice as long. \
             A server that is still being scheduled gets six times as long. \
             A server whose WAL replay, receiver or writes stall for this long is restarted.",
        )
        .reloadable(),
        text(
            "replication_address",
            None,
            "This node's address for replication",
            "By default its first address in corosync.conf. Set it for each node with a rule.",
        )
        .reloadable(),
        text(
            "copy_command",
            None,
            "Command that creates a standby's data",
            "Shell command that runs as the server's user in place of pg_basebackup. PGDATA is the empty \
             directory to fill; PGHOST, PGPORT, PGUSER and PGPASSFILE identify the primary.",
        )
        .reloadable(),
        text(
            "initial_command",
            None,
            "Command that creates the database from a backup",
            "Shell command that runs as the server's user in place of initdb. PGDATA is the empty directory \
             to fill. The data is recovered to the target that the command configures.",
        )
        .reloadable(),
        text(
            "never_promote",
            None,
            "Standbys that never take over",
            "Node names, separated by commas.",
        )
        .reloadable(),
        text(
            "never_synchronous",
            None,
            "Standbys that commits never wait for",
            "Node names, separated by commas.",
        )
        .reloadable(),
        text(
            "delay",
            None,
            "Standbys with delayed replay",
            "NODE:TIME items, such as gamma:1h, separated by commas. Such a standby is never promoted or \
             synchronous.",
        )
        .reloadable(),
        text(
            "upstream",
            None,
            "Standbys that stream from another standby",
            "NODE:UPSTREAM items, separated by commas. Such a standby is never synchronous, and streams \
             from the primary while its upstream cannot feed it.",
        )
        .reloadable(),
        text(
            "slots",
            None,
            "Permanent replication slots",
            "NAME for a physical slot, or NAME:PLUGIN:DATABASE for a logical one, separated by commas. \
             Logical slots survive a failover from PostgreSQL 17.",
        )
        .reloadable(),
        text(
            "poolers",
            None,
            "PgBouncers to pause",
            "HOST:PORT items, separated by commas. They are paused during every planned change of the \
             primary.",
        )
        .reloadable(),
        text("pooler_user", None, "User for the poolers", "One of PgBouncer's admin_users.")
            .reloadable(),
        text(
            "pooler_password",
            None,
            "Password for the poolers",
            "Set it with 'systole secret set'.",
        )
        .reloadable(),
        text(
            "follow",
            None,
            "Outside primary",
            "Keywords of libpq, such as 'host=10.1.0.100 user=replicator'. Until 'systole database \
             promote', all instances are standbys of that server.",
        )
        .reloadable(),
        text(
            "follow_password",
            None,
            "Password for the outside primary",
            "Set it with 'systole secret set'.",
        )
        .reloadable(),
        text(
            "follow_slot",
            None,
            "Prefix of the slots on the outside primary",
            "Each instance streams through the slot PREFIX_NODE, which must exist there. In NODE, \
             characters other than a-z and 0-9 are replaced with underscores.",
        )
        .reloadable(),
        text(
            "resigned_timeline",
            None,
            "Last timeline before following",
            "'systole database follow' sets this, and 'promote' clears it. The instances then forget \
             their replication records up to this timeline.",
        )
        .reloadable(),
        text(
            "lowest_timeline",
            None,
            "Lowest timeline of a promotion",
            "Leaves the numbers below it unused. An archive that pg_receivewal writes cannot be restored past them.",
        )
        .reloadable(),
        text(
            "initdb_options",
            Some("--encoding=UTF8 --locale=C.UTF-8"),
            "Options for initdb",
            "Space-separated options. Checksums are always enabled.",
        )
        .reloadable(),
    ],
    actions: &[
        Action::new("start", 60),
        Action::new("stop", 120),
        Action::monitor(30, 2, Some("Promoted")),
        Action::monitor(30, 5, Some("Unpromoted")),
        Action::new("promote", 300),
        Action::new("demote", 120),
        Action::new("reload-agent", 60),
        Action::new("validate-all", 20),
        Action::new("meta-data", 5),
    ],
};
