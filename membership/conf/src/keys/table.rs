//! Every key of `corosync.conf` that Systole knows, grouped by section. The parser validates a file against this table.
//!
//! An entry is `key(section, name, kind of value, default)`, followed by:
//!
//! - `.about(text)`: the description for users.
//! - `.idle(reason)`: the key is accepted for compatibility with Corosync, but ignored. Setting it can cause a warning
//!   with that reason.
//! - `.harmless()`: no such warning, because tools or packages write the key into every file.

use super::{Key, Kind, key};

const ANY_NUMBER: Kind = Kind::Number(0, u32::MAX);
const POSITIVE: Kind = Kind::Number(1, u32::MAX);
/// Timeout range in milliseconds for a peer outside the cluster network.
const REMOTE_TIMEOUT_MS: Kind = Kind::Number(1000, 600_000);
/// An error message suggests the first word, which must not be the one that disables encryption.
const CIPHERS: Kind = Kind::Word(&[
    "aes256",
    "aes192",
    "aes128",
    "aes256-ctr",
    "aes192-ctr",
    "aes128-ctr",
    "3des",
    "none",
]);
const HASHES: Kind = Kind::Word(&["sha256", "sha384", "sha512", "sha1", "md5", "none"]);
const PRIORITIES: Kind =
    Kind::Word(&["alert", "crit", "debug", "emerg", "err", "info", "notice", "warning"]);
const IP_VERSIONS: Kind = Kind::Word(&["ipv4", "ipv6", "ipv4-6", "ipv6-4"]);

// Reasons why keys are ignored.
const ADAPTIVE_HEARTBEATS: &str = "nodes are monitored with heartbeats that adapt to the network";
const ADAPTIVE_TIMING: &str = "the ring's timing adapts to its members";
const ADAPTIVE_LINKS: &str = "links are monitored with heartbeats that adapt to the network";
const FIXED_CRYPTO: &str = "the daemon uses its built-in encryption";
const ONE_THREAD: &str = "the ring is single-threaded";
const CONTINUOUS_PMTUD: &str = "the path MTU of each link is measured continuously, up to `netmtu`";
const NO_COMPRESSION: &str = "messages are not compressed";
const NO_MULTICAST: &str = "messages are sent by unicast";
const NO_SOURCE_LOCATIONS: &str = "log messages do not include source locations";
const SAME_DESTINATIONS: &str = "all subsystems log to the destinations set in `logging`";

/// The table of keys. Limits and meanings: corosync.conf(5), votequorum(5).
pub const KEYS: &[Key] = &[
    key("totem", "version", Kind::Number(2, 2), "2").about("Version of the file format"),
    key("totem", "config_version", Kind::Long, "0")
        .about("Version of this configuration, used to exclude nodes with an older one")
        .idle("a node with an outdated file receives the current one from the other members")
        .harmless(),
    key("totem", "cluster_uuid", Kind::Text, "")
        .about("Distinguishes clusters with the same name")
        .idle("only pcs uses it")
        .harmless(),
    key("totem", "cluster_name", Kind::Text, "").about("Name of the cluster"),
    key("totem", "transport", Kind::Word(&["knet", "udpu", "udp"]), "knet")
        .about("Transport protocol; every value uses UDP unicast"),
    key("totem", "ip_version", IP_VERSIONS, "")
        .about("IP version to use when resolving node host names"),
    key("totem", "link_mode", Kind::Word(&["passive", "active", "rr"]), "passive").about(
        "Use of multiple links: the best link only (passive), all links (active), or round-robin (rr)",
    ),
    key("totem", "rrp_mode", Kind::Word(&["none", "passive", "active"]), "")
        .about("Legacy alias for link_mode"),
    key("totem", "crypto_cipher", CIPHERS, "aes256")
        .about("`none` disables encryption; any other value selects AES-256"),
    key("totem", "crypto_hash", HASHES, "sha256")
        .about("`none`, together with crypto_cipher, disables encryption"),
    key("totem", "crypto_model", Kind::Text, "")
        .about("Cryptographic library")
        .idle(FIXED_CRYPTO),
    key("totem", "secauth", Kind::Switch, "on").about("Legacy option for disabling encryption"),
    key("totem", "keyfile", Kind::Text, "/etc/corosync/authkey")
        .about("Path of the cluster's key file"),
    key("totem", "key", Kind::Text, "")
        .about("Inline key; rejected because this file is world-readable"),
    key("totem", "token", Kind::Millis, "3000")
        .about("Token timeout: how long a node may at least be unresponsive before it is fenced"),
    key("totem", "token_coefficient", ANY_NUMBER, "650").about("Time added to `token` for each node beyond two"),
    key("totem", "token_retransmit", Kind::Millis, "8")
        .about("Token retransmission timeout; doubled with 16 members, tripled with 24, and so on"),
    key("totem", "token_retransmits_before_loss_const", POSITIVE, "4")
        .about("Number of token retransmissions")
        .idle(ADAPTIVE_HEARTBEATS),
    key("totem", "token_warning", Kind::Number(0, 100), "75")
        .about("Warning threshold, as a percentage of `token`")
        .idle(ADAPTIVE_HEARTBEATS),
    key("totem", "hold", Kind::Millis, "")
        .about("Token hold time while the ring is idle"),
    key("totem", "join", Kind::Millis, "")
        .about("Timeout for responses from other nodes during ring formation"),
    key("totem", "send_join", ANY_NUMBER, "0")
        .about("Random delay before ring formation")
        .idle(ADAPTIVE_TIMING),
    key("totem", "consensus", Kind::Millis, "")
        .about("Timeout for reaching consensus on a new ring. Also extends the grace period of a missing node, by default by the token timeout"),
    key("totem", "merge", Kind::Millis, "200")
        .about("Interval between checks for other partitions")
        .idle(ADAPTIVE_TIMING),
    key("totem", "downcheck", Kind::Millis, "1000")
        .about("Interval between network interface checks")
        .idle(ADAPTIVE_HEARTBEATS),
    key("totem", "fail_recv_const", POSITIVE, "2500")
        .about("Number of token rotations without a received message before a new ring is formed")
        .idle(ADAPTIVE_HEARTBEATS),
    key("totem", "seqno_unchanged_const", POSITIVE, "30")
        .about("Number of token rotations without a sent message before a new ring is formed")
        .idle(ADAPTIVE_HEARTBEATS),
    key("totem", "miss_count_const", POSITIVE, "5")
        .about("Miss count for the retransmission of a lost message")
        .idle(ADAPTIVE_TIMING),
    key("totem", "heartbeat_failures_allowed", ANY_NUMBER, "0")
        .about("Number of missed heartbeats to tolerate")
        .idle(ADAPTIVE_HEARTBEATS),
    key("totem", "max_network_delay", ANY_NUMBER, "50")
        .about("Network delay that heartbeats allow for")
        .idle(ADAPTIVE_HEARTBEATS),
    key("totem", "window_size", POSITIVE, "256")
        .about("Maximum number of messages per token rotation"),
    key("totem", "max_messages", POSITIVE, "").about(
        "Maximum number of messages that one node may send per token rotation; defaults to half the window \
         size",
    ),
    key("totem", "netmtu", Kind::Number(576, 65_535), "1500").about(
        "Maximum packet size; smaller packets are sent if the path MTU is lower",
    ),
    key("totem", "detection", Kind::Word(&["default", "fast"]), "default")
        .about("`fast` fences an unresponsive node immediately, unless `token` is set"),
    key("totem", "heartbeat_interval", Kind::Millis, "50").about("Heartbeat interval; the default \
        is 100 ms while up to five nodes have had no trouble for 30 s, and increases above 32 nodes, to 100 ms at 64 nodes"),
    key("totem", "heartbeat_suspect", Kind::Millis, "250")
        .about("Minimum time without heartbeats before a node is suspected"),
    key("totem", "heartbeat_suspect_max", Kind::Millis, "1000")
        .about("Maximum time without heartbeats that is tolerated on a slow network"),
    key("totem", "heartbeat_confirm", Kind::Millis, "100").about(
        "Response timeout for a suspected node, plus 25 ms for each node above 32. If unset, the rest of \
         the token timeout applies while a process group spans several nodes",
    ),
    key("totem", "threads", ANY_NUMBER, "0").about("Number of encryption threads").idle(ONE_THREAD),
    key("totem", "vsftype", Kind::Text, "")
        .about("Virtual synchrony filter type")
        .idle("the option is obsolete"),
    key("totem", "nodeid", ANY_NUMBER, "")
        .about("Id of the local node")
        .idle("the id is taken from the node list"),
    key("totem", "clear_node_high_bit", Kind::Switch, "no")
        .about("Whether to clear the high bit of generated node ids")
        .idle("ids are taken from the node list")
        .harmless(),
    key("totem", "block_unlisted_ips", Kind::Switch, "yes")
        .about("Whether to ignore packets from unknown addresses")
        .idle("packets are authenticated by key, not by source address"),
    key("totem", "cancel_token_hold_on_retransmit", Kind::Switch, "no")
        .about("Whether retransmissions cancel the token hold")
        .idle(ADAPTIVE_TIMING),
    key("totem", "ip_dscp", Kind::Dscp, "ef").about(
        "DSCP value of the ring's packets: a name such as `af41`, or a number such as 34 or 0x22; 0 leaves them \
         unmarked",
    ),
    key("totem", "knet_pmtud_interval", ANY_NUMBER, "30")
        .about("Interval between path MTU discoveries")
        .idle(CONTINUOUS_PMTUD),
    key("totem", "knet_mtu", ANY_NUMBER, "0").about("MTU of a link").idle(CONTINUOUS_PMTUD),
    key("totem", "knet_compression_model", Kind::Text, "none")
        .about("Compression algorithm")
        .idle(NO_COMPRESSION),
    key("totem", "knet_compression_threshold", ANY_NUMBER, "100")
        .about("Minimum message size for compression")
        .idle(NO_COMPRESSION),
    key("totem", "knet_compression_level", Kind::Text, "")
        .about("Compression level")
        .idle(NO_COMPRESSION),
    key("totem.interface", "linknumber", Kind::Number(0, 7), "0")
        .about("Number of the link that this section configures"),
    key("totem.interface", "ringnumber", Kind::Number(0, 7), "0").about("Legacy alias for linknumber"),
    key("totem.interface", "mcastport", Kind::Port, "5405").about("The UDP port"),
    key("totem.interface", "bindnetaddr", Kind::Text, "")
        .about("Network address of the link")
        .idle("addresses are taken from the node list"),
    key("totem.interface", "mcastaddr", Kind::Text, "")
        .about("The multicast address")
        .idle(NO_MULTICAST),
    key("totem.interface", "broadcast", Kind::Switch, "no")
        .about("Whether to use broadcasts")
        .idle(NO_MULTICAST),
    key("totem.interface", "ttl", Kind::Byte(255), "1")
        .about("Time to live (TTL) of multicast packets")
        .idle(NO_MULTICAST),
    key("totem.interface", "knet_link_priority", Kind::Byte(255), "1")
        .about("Link priority; with `link_mode: passive`, the working link with the highest priority is \
            used"),
    key("totem.interface", "knet_ping_interval", ANY_NUMBER, "")
        .about("Interval between link checks")
        .idle(ADAPTIVE_LINKS),
    key("totem.interface", "knet_ping_timeout", ANY_NUMBER, "")
        .about("Timeout for link checks")
        .idle(ADAPTIVE_LINKS),
    key("totem.interface", "knet_ping_precision", ANY_NUMBER, "2048")
        .about("Number of samples in the average link latency")
        .idle(ADAPTIVE_LINKS),
    key("totem.interface", "knet_pong_count", ANY_NUMBER, "2")
        .about("Number of replies required before a link is used again")
        .idle(ADAPTIVE_LINKS),
    key("totem.interface", "knet_transport", Kind::Text, "udp")
        .about("Transport protocol of a link")
        .idle("all links use UDP"),
    key("nodelist.node", "nodeid", POSITIVE, "").about("The node's id"),
    key("nodelist.node", "name", Kind::Text, "").about("The node's name"),
    key("nodelist.node", "quorum_votes", ANY_NUMBER, "1").about("Number of votes of the node"),
    key("nodelist.node", "votes_only", Kind::Switch, "no")
        .about("Whether the node only votes: it runs no resources, and is not fenced"),
    key("nodelist.node", "ring0_addr", Kind::Text, "")
        .about("The node's address or host name on link 0"),
    key("nodelist.node", "ring1_addr", Kind::Text, "")
        .about("The node's address or host name on link 1"),
    key("nodelist.node", "ring2_addr", Kind::Text, "")
        .about("The node's address or host name on link 2"),
    key("nodelist.node", "ring3_addr", Kind::Text, "")
        .about("The node's address or host name on link 3"),
    key("nodelist.node", "ring4_addr", Kind::Text, "")
        .about("The node's address or host name on link 4"),
    key("nodelist.node", "ring5_addr", Kind::Text, "")
        .about("The node's address or host name on link 5"),
    key("nodelist.node", "ring6_addr", Kind::Text, "")
        .about("The node's address or host name on link 6"),
    key("nodelist.node", "ring7_addr", Kind::Text, "")
        .about("The node's address or host name on link 7"),
    key("abandoned.node", "nodeid", POSITIVE, "")
        .about("The id of a node that `systole node abandon` has given up; no node gets it again"),
    key("abandoned.node", "name", Kind::Text, "").about("That node's name"),
    key("abandoned.node", "notice_key", Kind::Text, "")
        .about("Lets the members tell that node, if it returns, that it was abandoned"),
    key("quorum", "provider", Kind::Word(&["corosync_votequorum"]), "")
        .about("corosync_votequorum; without it, every partition has quorum"),
    key("quorum", "expected_votes", POSITIVE, "")
        .about("Expected number of votes; defaults to the sum of the votes in the node list"),
    key("quorum", "votes", ANY_NUMBER, "1")
        .about("Number of votes of each node")
        .idle("use `quorum_votes` in the node list"),
    key("quorum", "two_node", Kind::Flag, "0").about("Whether a single node of a two-node cluster has \
        quorum"),
    key("quorum", "wait_for_all", Kind::Flag, "").about(
        "Whether a node waits at startup until it has seen all other nodes; enabled by two_node",
    ),
    key("quorum", "last_man_standing", Kind::Flag, "0")
        .about("Whether the expected votes are reduced after nodes are lost"),
    key("quorum", "last_man_standing_window", Kind::Millis, "10000")
        .about("Delay before the expected votes are reduced"),
    key("quorum", "auto_tie_breaker", Kind::Flag, "0")
        .about("Whether one partition keeps quorum in an even split"),
    key("quorum", "auto_tie_breaker_node", Kind::Text, "lowest").about(
        "Tie-breaker node, whose partition keeps quorum in an even split: lowest, highest, or the first id \
         in a list",
    ),
    key("quorum", "allow_downscale", Kind::Flag, "0")
        .about("Whether the expected votes are reduced when a node shuts down cleanly"),
    key("quorum", "expected_votes_tracking", Kind::Flag, "0")
        .about("Whether a node persists the highest expected votes across restarts")
        .idle(
            "a restarted node expects `expected_votes` or, if unset, the votes of all listed nodes",
        ),
    key("quorum.device", "model", Kind::Word(&["net"]), "")
        .about("Quorum device model; net is a witness outside the cluster"),
    key("quorum.device", "votes", POSITIVE, "")
        .about("Number of votes of the witness; the default depends on the algorithm"),
    key("quorum.device", "timeout", REMOTE_TIMEOUT_MS, "10000")
        .about("Timeout for an unresponsive witness"),
    key("quorum.device", "sync_timeout", REMOTE_TIMEOUT_MS, "30000")
        .about("Timeout for the witness during a membership change"),
    key("quorum.device", "master_wins", Kind::Flag, "0")
        .about("Rejected if enabled, because members of one partition could disagree on quorum"),
    key("quorum.device", "external", Kind::Switch, "no")
        .about("Whether corosync-qdevice connects to the witness, instead of the daemon"),
    key("quorum.device.net", "host", Kind::Text, "").about("Host name or address of the witness"),
    key("quorum.device.net", "port", Kind::Number(1, 65_535), "5403")
        .about("The port of the witness"),
    key("quorum.device.net", "tls", Kind::Word(&["on", "off", "required"]), "on")
        .about("Whether the connection is encrypted"),
    key("quorum.device.net", "algorithm", Kind::Word(&["ffsplit", "lms"]), "ffsplit").about(
        "Decision algorithm of the witness: even split (ffsplit) or last man standing (lms)",
    ),
    key("quorum.device.net", "tie_breaker", Kind::Text, "lowest").about(
        "Tie-breaker node, whose partition gets the vote in an even split: lowest, highest or a node id",
    ),
    key("quorum.device.net", "connect_timeout", Kind::Number(1000, 120_000), "")
        .about("Timeout for connecting to the witness"),
    key("quorum.device.net", "force_ip_version", Kind::Word(&["0", "4", "6"]), "0")
        .about("IP version to force, 4 or 6"),
    key("quorum.device.net", "keep_active_partition_tie_breaker", Kind::Switch, "on")
        .about("Whether the partition that had the vote keeps it in a tie"),
    key("quorum.device.heuristics", "mode", Kind::Word(&["on", "sync", "off"]), "off").about(
        "When to run the `exec_NAME` health checks: periodically and on membership changes (on), or only \
         on membership changes (sync)",
    ),
    key("quorum.device.heuristics", "timeout", Kind::Number(1000, 120_000), "")
        .about("Timeout for the periodic checks"),
    key("quorum.device.heuristics", "sync_timeout", Kind::Number(1000, 120_000), "")
        .about("Timeout for the checks during a membership change"),
    key("quorum.device.heuristics", "interval", Kind::Number(1000, 3_600_000), "")
        .about("Interval between periodic checks"),
    key("logging", "debug", Kind::Word(&["on", "off", "trace", "yes", "no"]), "off")
        .about("Whether to log debug messages; `trace` adds more detail"),
    key("logging", "to_stderr", Kind::Switch, "yes").about("Whether to log to standard error"),
    key("logging", "to_syslog", Kind::Switch, "yes").about("Whether to log to the system log"),
    key("logging", "to_logfile", Kind::Switch, "no").about("Whether to log to the file `logfile`"),
    key("logging", "logfile", Kind::Text, "").about("Path of the log file for `to_logfile`"),
    key("logging", "logfile_priority", PRIORITIES, "info")
        .about("Minimum severity for the log file"),
    key("logging", "syslog_priority", PRIORITIES, "info")
        .about("Minimum severity for the system log"),
    key("logging", "syslog_facility", Kind::Text, "daemon")
        .about("Syslog facility for log messages"),
    key("logging", "timestamp", Kind::Word(&["on", "off", "hires", "yes", "no"]), "hires")
        .about("Timestamps in log lines: `on` for seconds, `hires` for milliseconds"),
    key("logging", "fileline", Kind::Switch, "off")
        .about("Whether to log source locations")
        .idle(NO_SOURCE_LOCATIONS),
    key("logging", "function_name", Kind::Switch, "off")
        .about("Whether to log source locations")
        .idle(NO_SOURCE_LOCATIONS),
    key("logging", "tags", Kind::Text, "")
        .about("Internal events to log")
        .idle("use `debug`"),
    key("logging", "blackbox", Kind::Switch, "on")
        .about("Whether to retain recent messages for crash analysis")
        .idle("the cluster history is recorded instead: see 'systole history'"),
    key("logging.logger_subsys", "subsys", Kind::Text, "")
        .about("Name of the subsystem that this section configures"),
    key("logging.logger_subsys", "debug", Kind::Word(&["on", "off", "trace", "yes", "no"]), "off")
        .about("Whether to log debug messages for this subsystem"),
    key("logging.logger_subsys", "to_stderr", Kind::Switch, "yes")
        .about("Log destination for this subsystem")
        .idle(SAME_DESTINATIONS),
    key("logging.logger_subsys", "to_syslog", Kind::Switch, "yes")
        .about("Log destination for this subsystem")
        .idle(SAME_DESTINATIONS),
    key("logging.logger_subsys", "to_logfile", Kind::Switch, "no")
        .about("Log destination for this subsystem")
        .idle(SAME_DESTINATIONS),
    key("logging.logger_subsys", "logfile", Kind::Text, "")
        .about("Log destination for this subsystem")
        .idle(SAME_DESTINATIONS),
    key("logging.logger_subsys", "logfile_priority", PRIORITIES, "info")
        .about("Minimum severity of this subsystem's messages for the log file"),
    key("logging.logger_subsys", "syslog_priority", PRIORITIES, "info")
        .about("Minimum severity of this subsystem's messages for the system log"),
    key("logging.logger_subsys", "syslog_facility", Kind::Text, "daemon")
        .about("Syslog facility for this subsystem")
        .idle(SAME_DESTINATIONS),
    key("logging.logger_subsys", "tags", Kind::Text, "")
        .about("Internal events to log")
        .idle("use `debug`"),
    key("system", "sched_rr", Kind::Switch, "yes").about("Whether the ring has real-time priority"),
    key("system", "priority", Kind::Text, "")
        .about("Without `sched_rr`: the nice value, `max` or `min`"),
    key("system", "qb_ipc_type", Kind::Text, "native")
        .about("IPC mechanism for clients")
        .idle("clients connect through the daemon's socket"),
    key("system", "move_to_root_cgroup", Kind::Text, "auto")
        .about("Whether to leave the service's control group")
        .idle("the unit allows real-time priority"),
    key("system", "allow_knet_handle_fallback", Kind::Switch, "no")
        .about("Whether to start without real-time buffers")
        .idle("there are no such buffers")
        .harmless(),
    key("system", "state_dir", Kind::Text, "")
        .about("The state directory")
        .idle("use --state-dir of 'systole daemon'"),
    key("resources", "watchdog_device", Kind::Text, "off")
        .about("Watchdog device of this host, unless SBD_WATCHDOG_DEV is set"),
    key("resources", "watchdog_timeout", Kind::Number(0, u32::MAX), "5")
        .about("Timeout in seconds after which watchdog_device resets the host; if it is not set, at least \
            the token timeout plus 1"),
    key("uidgid", "uid", Kind::Text, "")
        .about("A user whose programs may use Corosync's libraries"),
    key("uidgid", "gid", Kind::Text, "")
        .about("A group whose programs may use Corosync's libraries"),
];
