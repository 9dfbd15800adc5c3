//! The table of keys.

use super::{Key, Kind, key};

const ANY: Kind = Kind::Number(0, u32::MAX);
const SOME: Kind = Kind::Number(1, u32::MAX);
/// Timeout range in milliseconds for a peer outside the cluster network.
const SOME_SECONDS: Kind = Kind::Number(1000, 600_000);
const CIPHERS: Kind = Kind::Word(&["none", "aes256", "aes192", "aes128", "3des"]);
const HASHES: Kind = Kind::Word(&["none", "md5", "sha1", "sha256", "sha384", "sha512"]);
const PRIORITIES: Kind =
    Kind::Word(&["alert", "crit", "debug", "emerg", "err", "info", "notice", "warning"]);
const IP_VERSIONS: Kind = Kind::Word(&["ipv4", "ipv6", "ipv4-6", "ipv6-4"]);

/// Reasons why keys are ignored.
const OWN_WATCH: &str = "nodes are watched by heartbeats, which adapt to the network";
const OWN_PACE: &str = "the ring adapts to its members";
const OWN_LINKS: &str = "links are watched by heartbeats, which adapt to the network";
const FIXED_CRYPTO: &str = "the daemon has its own encryption";
const ONE_THREAD: &str = "the ring has one thread";
const OWN_PMTUD: &str = "the largest packet of each link is measured all the time, up to `netmtu`";
const NO_COMPRESSION: &str = "messages are not compressed";
const NO_MULTICAST: &str = "messages are sent to one node at a time";
const NO_PLACES: &str = "messages say what happened, not where in the program";
const SAME_PLACES: &str = "all parts log to the places in `logging`";

/// The table of keys. Limits and meanings: corosync.conf(5), votequorum(5).
pub const KEYS: &[Key] = &[
    key("totem", "version", Kind::Number(2, 2), "2").about("The version of the format"),
    key("totem", "config_version", Kind::Long, "0")
        .about("The version of this file, which keeps nodes with an older one out")
        .idle("a node with an outdated file gets the current one from the other members")
        .harmless(),
    key("totem", "cluster_uuid", Kind::Text, "")
        .about("Distinguishes clusters with the same name")
        .idle("it is for pcs")
        .harmless(),
    key("totem", "cluster_name", Kind::Text, "").about("Name of the cluster"),
    key("totem", "transport", Kind::Word(&["knet", "udpu", "udp"]), "knet")
        .about("How messages are sent; all of them are sent by UDP to one node at a time"),
    key("totem", "ip_version", IP_VERSIONS, "")
        .about("Which kind of address to use for nodes that are given by name"),
    key("totem", "link_mode", Kind::Word(&["passive", "active", "rr"]), "passive").about(
        "With several links: the best carries the traffic (passive), all do (active), or \
         they take turns (rr)",
    ),
    key("totem", "rrp_mode", Kind::Word(&["none", "passive", "active"]), "")
        .about("Older name of link_mode"),
    key("totem", "crypto_cipher", CIPHERS, "aes256")
        .about("`none` switches encryption off; it is AES-256 otherwise"),
    key("totem", "crypto_hash", HASHES, "sha256")
        .about("`none`, together with crypto_cipher, switches encryption off"),
    key("totem", "crypto_model", Kind::Text, "")
        .about("The library for encryption")
        .idle(FIXED_CRYPTO),
    key("totem", "secauth", Kind::Switch, "on").about("Older way to switch encryption off"),
    key("totem", "keyfile", Kind::Text, "/etc/corosync/authkey")
        .about("The file with the cluster's key"),
    key("totem", "key", Kind::Text, "")
        .about("The key itself: refused, as everybody may read this file"),
    key("totem", "token", Kind::Millis, "3000")
        .about("How long a node may be silent before it is fenced"),
    key("totem", "token_coefficient", ANY, "650").about("What each node above two adds to `token`"),
    key("totem", "token_retransmit", Kind::Millis, "8")
        .about("After what time the token is sent again; twice that with 16 members, three times with 24, and so on"),
    key("totem", "token_retransmits_before_loss_const", SOME, "4")
        .about("How often the token is sent again")
        .idle(OWN_WATCH),
    key("totem", "token_warning", Kind::Number(0, 100), "75")
        .about("At which share of `token` to warn")
        .idle(OWN_WATCH),
    key("totem", "hold", Kind::Millis, "")
        .about("How long the token rests while there is nothing to send"),
    key("totem", "join", Kind::Millis, "")
        .about("How long to wait for the answers of other nodes while a ring is formed"),
    key("totem", "send_join", ANY, "0")
        .about("Random delay before a ring is formed")
        .idle(OWN_PACE),
    key("totem", "consensus", Kind::Millis, "")
        .about("How long the nodes may take to agree on a ring"),
    key("totem", "merge", Kind::Millis, "200")
        .about("How often to look for other partitions")
        .idle(OWN_PACE),
    key("totem", "downcheck", Kind::Millis, "1000")
        .about("How often to check network interfaces")
        .idle(OWN_WATCH),
    key("totem", "fail_recv_const", SOME, "2500")
        .about("How often nothing may be received before a ring is formed")
        .idle(OWN_WATCH),
    key("totem", "seqno_unchanged_const", SOME, "30")
        .about("How often nothing may be sent before a ring is formed")
        .idle(OWN_WATCH),
    key("totem", "miss_count_const", SOME, "5")
        .about("How often a lost message is asked for again")
        .idle(OWN_PACE),
    key("totem", "heartbeat_failures_allowed", ANY, "0")
        .about("How many heartbeats may be missing")
        .idle(OWN_WATCH),
    key("totem", "max_network_delay", ANY, "50")
        .about("The delay of the network that heartbeats allow for")
        .idle(OWN_WATCH),
    key("totem", "window_size", SOME, "256")
        .about("How many messages may be sent in one rotation of the token"),
    key("totem", "max_messages", SOME, "").about(
        "How many messages one node may send in one rotation of the token; half of the window \
         if unset",
    ),
    key("totem", "netmtu", Kind::Number(576, 65_535), "1500").about(
        "The largest packet to send; smaller ones are sent where the network takes no larger ones",
    ),
    key("totem", "detection", Kind::Word(&["default", "fast"]), "default")
        .about("`fast` has a silent node fenced at once, unless `token` is given"),
    key("totem", "heartbeat_interval", Kind::Millis, "50").about("The time between two heartbeats; by default it grows from the 33rd node on, to 100 ms at 64"),
    key("totem", "heartbeat_suspect", Kind::Millis, "250")
        .about("The shortest silence after which a node is suspected"),
    key("totem", "heartbeat_suspect_max", Kind::Millis, "1000")
        .about("The longest silence that may be tolerated on a slow network"),
    key("totem", "heartbeat_confirm", Kind::Millis, "100").about(
        "How long a suspected node has to answer; 25 ms more for each node from the 33rd on. Unless this is \
         given, it has the rest of the token timeout while a process group has members on several nodes",
    ),
    key("totem", "threads", ANY, "0").about("Threads for encryption").idle(ONE_THREAD),
    key("totem", "vsftype", Kind::Text, "")
        .about("A filter for the membership")
        .idle("it belongs to older versions"),
    key("totem", "nodeid", ANY, "")
        .about("The local node's number")
        .idle("the number is taken from the list of nodes"),
    key("totem", "clear_node_high_bit", Kind::Switch, "no")
        .about("How to make numbers for nodes")
        .idle("numbers are taken from the list of nodes")
        .harmless(),
    key("totem", "block_unlisted_ips", Kind::Switch, "yes")
        .about("Whether to ignore packets from unknown addresses")
        .idle("packets are accepted by their key, not by their address"),
    key("totem", "cancel_token_hold_on_retransmit", Kind::Switch, "no")
        .about("Whether lost messages shorten the rest of the token")
        .idle(OWN_PACE),
    key("totem", "ip_dscp", Kind::Number(0, 63), "0")
        .about("The class of the cluster's packets")
        .idle("packets are not marked"),
    key("totem", "knet_pmtud_interval", ANY, "30")
        .about("How often to look for the largest packet")
        .idle(OWN_PMTUD),
    key("totem", "knet_mtu", ANY, "0").about("The largest packet of a link").idle(OWN_PMTUD),
    key("totem", "knet_compression_model", Kind::Text, "none")
        .about("How to compress messages")
        .idle(NO_COMPRESSION),
    key("totem", "knet_compression_threshold", ANY, "100")
        .about("From which size on to compress messages")
        .idle(NO_COMPRESSION),
    key("totem", "knet_compression_level", Kind::Text, "")
        .about("How much to compress messages")
        .idle(NO_COMPRESSION),
    key("totem.interface", "linknumber", Kind::Number(0, 7), "0")
        .about("The link that the other keys of this section are about"),
    key("totem.interface", "ringnumber", Kind::Number(0, 7), "0").about("Older name of linknumber"),
    key("totem.interface", "mcastport", Kind::Port, "5405").about("The UDP port"),
    key("totem.interface", "bindnetaddr", Kind::Text, "")
        .about("The network of the link")
        .idle("addresses are taken from the list of nodes"),
    key("totem.interface", "mcastaddr", Kind::Text, "")
        .about("The multicast address")
        .idle(NO_MULTICAST),
    key("totem.interface", "broadcast", Kind::Switch, "no")
        .about("Whether to use broadcasts")
        .idle(NO_MULTICAST),
    key("totem.interface", "ttl", Kind::Byte(255), "1")
        .about("How many routers multicasts may pass")
        .idle(NO_MULTICAST),
    key("totem.interface", "knet_link_priority", Kind::Byte(255), "1")
        .about("With `link_mode: passive`, the working link with the highest one is used"),
    key("totem.interface", "knet_ping_interval", ANY, "")
        .about("How often to check a link")
        .idle(OWN_LINKS),
    key("totem.interface", "knet_ping_timeout", ANY, "")
        .about("How long a link may be silent")
        .idle(OWN_LINKS),
    key("totem.interface", "knet_ping_precision", ANY, "2048")
        .about("How much latencies are smoothed")
        .idle(OWN_LINKS),
    key("totem.interface", "knet_pong_count", ANY, "2")
        .about("How many answers a link needs to be used again")
        .idle(OWN_LINKS),
    key("totem.interface", "knet_transport", Kind::Text, "udp")
        .about("The protocol of a link")
        .idle("all links use UDP"),
    key("nodelist.node", "nodeid", SOME, "").about("The node's number"),
    key("nodelist.node", "name", Kind::Text, "").about("The node's name"),
    key("nodelist.node", "quorum_votes", ANY, "1").about("How many votes the node has"),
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
    key("quorum", "provider", Kind::Word(&["corosync_votequorum"]), "")
        .about("corosync_votequorum; without it, every partition has quorum"),
    key("quorum", "expected_votes", SOME, "")
        .about("How many votes there are; their sum in the list of nodes if unset"),
    key("quorum", "votes", ANY, "1")
        .about("The votes of each node")
        .idle("use `quorum_votes` in the list of nodes"),
    key("quorum", "two_node", Kind::Flag, "0").about("Whether one of two nodes has quorum alone"),
    key("quorum", "wait_for_all", Kind::Flag, "").about(
        "Whether a node waits after its start until it has seen all others; on with \
         two_node",
    ),
    key("quorum", "last_man_standing", Kind::Flag, "0")
        .about("Whether the expected votes fall after nodes are lost"),
    key("quorum", "last_man_standing_window", Kind::Millis, "10000")
        .about("How long to wait before the expected votes fall"),
    key("quorum", "auto_tie_breaker", Kind::Flag, "0")
        .about("Whether one of two halves has quorum"),
    key("quorum", "auto_tie_breaker_node", Kind::Text, "lowest").about(
        "Which half has quorum: that of the lowest or highest node, or of the first one \
         of a list",
    ),
    key("quorum", "allow_downscale", Kind::Flag, "0")
        .about("Whether the votes of nodes that were shut down are not expected any longer"),
    key("quorum", "expected_votes_tracking", Kind::Flag, "0")
        .about("Whether a node remembers the highest number of expected votes over a restart")
        .idle(
            "a restarted node expects `expected_votes` or, if unset, the votes of all listed nodes",
        ),
    key("quorum.device", "model", Kind::Word(&["net"]), "")
        .about("net: a witness outside of the cluster"),
    key("quorum.device", "votes", SOME, "")
        .about("The votes of the witness; chosen by its algorithm if unset"),
    key("quorum.device", "timeout", SOME_SECONDS, "10000")
        .about("How long the witness may be silent"),
    key("quorum.device", "sync_timeout", SOME_SECONDS, "30000")
        .about("How long a change of the membership may wait for the witness"),
    key("quorum.device", "master_wins", Kind::Flag, "0")
        .about("Refused if it is on: members of one partition could disagree on its quorum"),
    key("quorum.device", "external", Kind::Switch, "no")
        .about("Whether corosync-qdevice connects to the witness, instead of the daemon"),
    key("quorum.device.net", "host", Kind::Text, "").about("The witness: a name or an address"),
    key("quorum.device.net", "port", Kind::Number(1, 65_535), "5403")
        .about("The port of the witness"),
    key("quorum.device.net", "tls", Kind::Word(&["on", "off", "required"]), "on")
        .about("Whether the connection is encrypted"),
    key("quorum.device.net", "algorithm", Kind::Word(&["ffsplit", "lms"]), "ffsplit").about(
        "How the witness decides: for one of two halves (ffsplit), or for the last nodes \
         that are left (lms)",
    ),
    key("quorum.device.net", "tie_breaker", Kind::Text, "lowest").about(
        "Which half gets the vote: that of the lowest or highest node, or of the one with \
         this number",
    ),
    key("quorum.device.net", "connect_timeout", Kind::Number(1000, 120_000), "")
        .about("How long connecting to the witness may take"),
    key("quorum.device.net", "force_ip_version", Kind::Word(&["0", "4", "6"]), "0")
        .about("4 or 6 to use only addresses of that kind"),
    key("quorum.device.net", "keep_active_partition_tie_breaker", Kind::Switch, "on")
        .about("Whether the half that had the vote keeps it"),
    key("quorum.device.heuristics", "mode", Kind::Word(&["on", "sync", "off"]), "off").about(
        "When to run the commands `exec_NAME`, which tell how well the node works: also \
         regularly (on), or only when the membership changes (sync)",
    ),
    key("quorum.device.heuristics", "timeout", Kind::Number(1000, 120_000), "")
        .about("How long the regular commands may take"),
    key("quorum.device.heuristics", "sync_timeout", Kind::Number(1000, 120_000), "")
        .about("How long the commands may take when the membership changes"),
    key("quorum.device.heuristics", "interval", Kind::Number(1000, 3_600_000), "")
        .about("The time between two regular runs"),
    key("logging", "debug", Kind::Word(&["on", "off", "trace", "yes", "no"]), "off")
        .about("Whether to log details as well, `trace` for even more"),
    key("logging", "to_stderr", Kind::Switch, "yes").about("Whether to log to the standard error"),
    key("logging", "to_syslog", Kind::Switch, "yes").about("Whether to log to the system log"),
    key("logging", "to_logfile", Kind::Switch, "no").about("Whether to log to the file `logfile`"),
    key("logging", "logfile", Kind::Text, "").about("The file for `to_logfile`"),
    key("logging", "logfile_priority", PRIORITIES, "info")
        .about("The least important messages for the file"),
    key("logging", "syslog_priority", PRIORITIES, "info")
        .about("The least important messages for the system log"),
    key("logging", "syslog_facility", Kind::Text, "daemon")
        .about("The facility of messages in the system log"),
    key("logging", "timestamp", Kind::Word(&["on", "off", "hires", "yes", "no"]), "hires")
        .about("Whether lines have the time: `on` for seconds, `hires` for milliseconds"),
    key("logging", "fileline", Kind::Switch, "off")
        .about("Whether to log places in the program")
        .idle(NO_PLACES),
    key("logging", "function_name", Kind::Switch, "off")
        .about("Whether to log places in the program")
        .idle(NO_PLACES),
    key("logging", "tags", Kind::Text, "")
        .about("Which internal events to log")
        .idle("use `debug`"),
    key("logging", "blackbox", Kind::Switch, "on")
        .about("Whether to keep the last messages for a crash")
        .idle("the history of the cluster is kept instead: see 'systole history'"),
    key("logging.logger_subsys", "subsys", Kind::Text, "")
        .about("The part of the program that the other keys of this section are about"),
    key("logging.logger_subsys", "debug", Kind::Word(&["on", "off", "trace", "yes", "no"]), "off")
        .about("Whether to log details of this part as well"),
    key("logging.logger_subsys", "to_stderr", Kind::Switch, "yes")
        .about("Where to log messages of this part")
        .idle(SAME_PLACES),
    key("logging.logger_subsys", "to_syslog", Kind::Switch, "yes")
        .about("Where to log messages of this part")
        .idle(SAME_PLACES),
    key("logging.logger_subsys", "to_logfile", Kind::Switch, "no")
        .about("Where to log messages of this part")
        .idle(SAME_PLACES),
    key("logging.logger_subsys", "logfile", Kind::Text, "")
        .about("Where to log messages of this part")
        .idle(SAME_PLACES),
    key("logging.logger_subsys", "logfile_priority", PRIORITIES, "info")
        .about("The least important messages of this part for the file"),
    key("logging.logger_subsys", "syslog_priority", PRIORITIES, "info")
        .about("The least important messages of this part for the system log"),
    key("logging.logger_subsys", "syslog_facility", Kind::Text, "daemon")
        .about("The facility of this part")
        .idle(SAME_PLACES),
    key("logging.logger_subsys", "tags", Kind::Text, "")
        .about("Which internal events to log")
        .idle("use `debug`"),
    key("system", "sched_rr", Kind::Switch, "yes").about("Whether the ring has real-time priority"),
    key("system", "priority", Kind::Text, "")
        .about("Without `sched_rr`: the nice value, `max` or `min`"),
    key("system", "qb_ipc_type", Kind::Text, "native")
        .about("How programs reach the daemon")
        .idle("programs reach the daemon by its socket"),
    key("system", "move_to_root_cgroup", Kind::Text, "auto")
        .about("Whether to leave the service's control group")
        .idle("the unit allows real-time priority"),
    key("system", "allow_knet_handle_fallback", Kind::Switch, "no")
        .about("Whether to start without real-time buffers")
        .idle("there are no such buffers")
        .harmless(),
    key("system", "state_dir", Kind::Text, "")
        .about("The folder for state")
        .idle("use --state-dir of 'systole daemon'"),
    key("resources", "watchdog_device", Kind::Text, "off")
        .about("The watchdog of this host, unless SBD_WATCHDOG_DEV names one"),
    key("resources", "watchdog_timeout", Kind::Number(0, u32::MAX), "5")
        .about("After how many seconds the watchdog in watchdog_device restarts the host"),
    key("uidgid", "uid", Kind::Text, "")
        .about("A user whose programs may use Corosync's libraries"),
    key("uidgid", "gid", Kind::Text, "")
        .about("A group whose programs may use Corosync's libraries"),
];
