//! Redis with `ocf:heartbeat:redis`, which keeps the name of the primary in a cluster property.

use super::{Service, Site, lab, live};

const PREPARE: &str = "install -d -o redis /srv/redis/data
cat >/srv/redis/redis.conf <<'END'
protected-mode no
dir /srv/redis/data
logfile /srv/redis/data/log
repl-diskless-sync-delay 0
END";

/// Without `wait_last_known_master`, the agent would promote a stale replica after a full stop.
const CREATE: &str = "\
systole cib show >/run/before.xml
cp /run/before.xml /run/after.xml
export CIB_file=/run/after.xml
systole resource create redis ocf:heartbeat:redis config=/srv/redis/redis.conf \
    wait_last_known_master=true op start timeout=120s op stop timeout=120s op promote timeout=120s \
    op demote timeout=120s op notify timeout=90s op monitor interval=5s timeout=60s \
    op monitor interval=4s role=Promoted timeout=60s
systole resource promotable redis notify=true
systole resource create redis-vip ocf:systole:vip ip=10.77.0.100 op monitor interval=2s
systole constraint colocation redis-vip redis-clone --with-role Promoted
systole constraint order redis-clone redis-vip --first-action promote --then-action start
unset CIB_file
systole cib push /run/after.xml --base /run/before.xml";

#[test]
#[ignore = "needs root and packages"]
fn with_the_redis_agent() {
    let site = Site::start(lab("life-redis", 3, 10_000).persistent("/srv"));
    site.cluster().nodes().iter().for_each(|node| _ = site.must(node, PREPARE));
    site.must("node1", CREATE);
    let client = "timeout 30 redis-cli -h 10.77.0.100";
    let service = Service {
        resources: ["redis", "redis-vip"],
        instance: "pgrep -o -x redis-server".into(),
        is_primary: "redis-cli info replication | grep role:master".into(),
        replicas: "redis-cli info replication | grep -c state=online".into(),
        // Replication is asynchronous: WAIT returns the number of replicas that have the write.
        write: format!(
            "all=$({client} info replication | grep -c state=online)
            printf 'SADD done %s\\nWAIT %s 5000\\n' $number $all | {client} | sed -n 2p | grep -x $all"
        ),
        read: format!("{client} smembers done"),
        switch_over: "systole node standby node1 --wait=300".into(),
        after_switchover: String::new(),
        after_crash: String::new(),
        is_repaired_offline: false,
        after_full_stop: String::new(),
        add_replica: Some([PREPARE.into(), String::new()]),
    };
    live(&site, service);
}
