//! The full life cycle of promotable clones with real agents. Roles are queried from the software itself, not
//! from the cluster, and every acknowledged write must survive every step.

mod drbd;
mod postgresql;
mod redis;

use std::time::Duration;

use serde_json::Value;
use tests_lab::{BMC_PASSWORD, BMC_USER, Cluster, Guests, Lab, LabBuilder, TIME_LIMIT};

/// Runs the daemon and restarts it after a crash, like its unit. The spare host waits until it has been
/// added, and any host waits while the file `hold` exists.
const DAEMON: &str = "if [ $(hostname) = $SPARE ]; then
    rm -f /etc/corosync/authkey /etc/corosync/corosync.conf
    until [ -e /run/joined ]; do sleep 1; done
fi
while [ -e /etc/corosync/hold ]; do sleep 1; done
while systole daemon; [ $? = 137 ]; do :; done
exec sleep 10000";

/// A replicated service, as shell scripts.
struct Service {
    /// The primitive in the clone, and the resource that follows its promoted instance.
    resources: [&'static str; 2],
    /// Prints a value that changes with each restart or promotion; fails if no instance runs on this node.
    instance: String,
    /// Succeeds on the primary.
    is_primary: String,
    /// On the primary: prints the number of replicas that are up to date, once one can take over.
    replicas: String,
    /// On the primary: stores `$number` durably, through the dependent resource.
    write: String,
    /// On the primary: prints the stored numbers.
    read: String,
    /// Moves the primary away from node1.
    switch_over: String,
    /// The manual repair of a former primary, node1, after a switchover.
    after_switchover: String,
    /// The manual repair after a crash.
    after_crash: String,
    /// Whether that repair must be done before the node's daemon starts.
    is_repaired_offline: bool,
    /// The manual repair after all instances were stopped.
    after_full_stop: String,
    /// Commands that give a new node a replica, to run on that node and on the primary before it joins.
    add_replica: Option<[String; 2]>,
}

enum Hosts {
    Plain(Cluster),
    Guests(Guests),
}

/// A cluster with fencing, and a spare host that is not a member yet.
struct Site {
    hosts: Hosts,
    timeout: Duration,
}

fn lab(name: &str, members: usize, token_ms: u32) -> LabBuilder {
    let spare = format!("node{}", members + 1);
    let daemon = DAEMON.replace("$SPARE", &spare);
    Lab::cluster_with(name, members, &format!("    token: {token_ms}\n"))
        .outsider(&spare)
        .content("/etc/pacemaker/daemon", daemon)
        .command(["sh", "-c", "await-recovery; exec sh /etc/pacemaker/daemon"])
        .env("HA_LOGFILE", "/var/log/pacemaker/agents.log")
}

impl Site {
    fn start(lab: LabBuilder) -> Site {
        let cluster = Cluster::start_lab(lab.build().unwrap());
        Site { hosts: Hosts::Plain(cluster), timeout: 2 * TIME_LIMIT }.with_fencing()
    }

    fn with_fencing(self) -> Site {
        self.cluster().nodes().iter().for_each(|node| self.add_fence_device(node));
        self.must("node1", "systole resource defaults resource-stickiness=100");
        self
    }

    fn add_fence_device(&self, node: &str) {
        let ip = self.cluster().bmc_address(node).unwrap();
        let create = format!(
            "systole stonith create fence-{node} fence_systole_ipmi ip={ip} username={BMC_USER} \
             password={BMC_PASSWORD} lanplus=1 cipher=3 pcmk_host_list={node} \
             op start timeout=120s op monitor interval=1h timeout=120s"
        );
        self.must("node1", &create);
    }

    fn cluster(&self) -> &Cluster {
        match &self.hosts {
            Hosts::Plain(cluster) => cluster,
            Hosts::Guests(guests) => &guests.cluster,
        }
    }

    fn run(&self, node: &str, script: &str) -> anyhow::Result<String> {
        let script = format!("set -e; cd /\n{script}");
        match &self.hosts {
            Hosts::Guests(guests) => guests.ask_within(node, &script, self.timeout),
            Hosts::Plain(cluster) => {
                let output = cluster.exec(node, &["sh", "-c", &script], self.timeout)?;
                anyhow::ensure!(output.success(), "{node}$ {script}\n{output:?}");
                Ok(output.stdout)
            }
        }
    }

    #[track_caller]
    fn must(&self, node: &str, script: &str) -> String {
        match self.run(node, script) {
            Ok(output) => output,
            Err(error) => panic!("{error:#}\n{}", self.cluster().consoles()),
        }
    }

    #[track_caller]
    fn wait(&self, what: &str, condition: impl FnMut() -> bool) {
        self.cluster().wait_for(self.timeout, what, condition);
    }

    /// Waits until `count` nodes are members and the cluster is idle.
    #[track_caller]
    fn settle(&self, node: &str, count: usize) {
        self.wait(&format!("{count} nodes are members"), || {
            let listed = self.run(node, "crm_node -l").unwrap_or_default();
            listed.matches(" member").count() == count
        });
        self.must(node, &format!("crm_resource --wait --timeout {}s", self.timeout.as_secs()));
    }

    fn power_cuts(&self) -> usize {
        self.cluster().power_log().events().iter().filter(|event| !event.on).count()
    }
}

struct Life<'a> {
    site: &'a Site,
    service: Service,
    members: &'a [String],
    primary: &'a str,
    /// The numbers from 1 up to this one were acknowledged.
    written: u32,
}

/// Takes a newly configured service through the rest of its life cycle.
fn live(site: &Site, service: Service) {
    let members = site.cluster().nodes();
    let mut life = Life { site, service, members, primary: &members[0], written: 0 };
    life.check("create", members.len() - 1);
    let backup = site.must("node1", "systole cib show");
    life.switch_over();
    life.restore(&backup);
    life.restart_daemon();
    assert_eq!(site.power_cuts(), 0, "no node is fenced");
    life.cut_power();
    let power_cuts = site.power_cuts();
    life.add_and_remove_node();
    life.delete();
    assert_eq!(site.power_cuts(), power_cuts, "no further node is fenced");
}

impl<'a> Life<'a> {
    /// Runs commands of the manual on `node`, substituting it for node1.
    #[track_caller]
    fn follow(&self, node: &str, commands: &str) {
        self.site.must(node, &commands.replace("node1", node));
    }

    /// Waits for one primary with this many replicas, writes to it, and reads everything back.
    #[track_caller]
    fn check(&mut self, step: &str, replicas: usize) {
        let (site, service) = (self.site, &self.service);
        site.wait(&format!("{step}: a primary has {replicas} replicas"), || {
            let is_primary = |node: &&String| site.run(node, &service.is_primary).is_ok();
            let found: Vec<&String> = self.members.iter().filter(is_primary).collect();
            let [primary] = found[..] else { return false };
            self.primary = primary;
            site.run(primary, &service.replicas).is_ok_and(|n| n.trim() == replicas.to_string())
        });
        self.written += 1;
        let write = format!("number={}\n{}", self.written, service.write);
        site.wait(&format!("{step}: a write succeeds"), || site.run(self.primary, &write).is_ok());
        let stored = site.must(self.primary, &service.read);
        for number in 1..=self.written {
            let is_stored = stored.lines().any(|line| line == number.to_string());
            assert!(is_stored, "{step}: {} has lost write {number}: {stored}", self.primary);
        }
        println!("{step}: {} is the primary, replicas: {replicas}", self.primary);
    }

    #[track_caller]
    fn assert_no_failures(&self, step: &str) {
        let status = self.site.must(self.primary, "systole --json status");
        let status: Value = serde_json::from_str(&status).unwrap();
        let consoles = self.site.cluster().consoles();
        assert_eq!(status["failures"], serde_json::json!([]), "{step}\n{consoles}");
    }

    /// Leaves the old primary in standby.
    fn switch_over(&mut self) {
        let old = self.primary;
        self.follow(old, &self.service.switch_over);
        self.check("switchover", self.members.len() - 2);
        assert_ne!(self.primary, old);
        self.site.run(old, &self.service.instance).expect_err("nothing runs in standby");
        self.assert_no_failures("switchover");
        self.follow(old, &self.service.after_switchover);
    }

    /// Restoring the backup takes the former primary out of standby, although it has missed writes since.
    fn restore(&mut self, backup: &str) {
        let (site, primary) = (self.site, self.primary);
        self.check("before the restore", self.members.len() - 2);
        let resource = self.service.resources[0];
        site.must(primary, &format!("systole resource disable {resource} --wait=600"));
        self.assert_nothing_runs();
        self.follow(primary, &self.service.after_full_stop);
        let restore = format!(
            "cat >/run/backup.xml <<'END'\n{backup}\nEND\nsystole apply /run/backup.xml --yes"
        );
        site.must(primary, &restore);
        self.check("restore", self.members.len() - 1);
        self.assert_no_failures("restore");
    }

    fn restart_daemon(&mut self) {
        let (site, primary) = (self.site, self.primary);
        let instances = |life: &Life<'_>| -> Vec<String> {
            life.members.iter().map(|node| site.must(node, &life.service.instance)).collect()
        };
        site.settle(primary, self.members.len());
        let before = instances(self);
        site.must(primary, "kill -KILL $(cat /run/systole/systole.lock)");
        site.settle(primary, self.members.len());
        self.check("daemon restart", self.members.len() - 1);
        assert_eq!((self.primary, instances(self)), (primary, before), "nothing is restarted");
        self.assert_no_failures("daemon restart");
    }

    fn cut_power(&mut self) {
        let (site, old) = (self.site, self.primary);
        let other = site.cluster().another(&[old]);
        site.settle(old, self.members.len());
        // The fence powers the host on again. If it rejoined before the promotion, it could be promoted
        // itself.
        site.must(old, "touch /etc/corosync/hold");
        site.cluster().power_off(old).unwrap();
        site.wait("another node is the primary", || {
            let mut others = self.members.iter().filter(|node| *node != old);
            others.any(|node| site.run(node, &self.service.is_primary).is_ok())
        });
        let release = || {
            site.wait("the host is up", || site.run(old, "rm -f /etc/corosync/hold").is_ok());
        };
        let is_held = self.service.is_repaired_offline;
        if !is_held {
            release();
        }
        site.settle(other, self.members.len() - usize::from(is_held));
        if !self.service.after_crash.is_empty() {
            self.check("power cut", self.members.len() - 2);
            self.follow(old, &self.service.after_crash);
        }
        release();
        self.check("return after the power cut", self.members.len() - 1);
        assert_ne!(self.primary, old);
        self.assert_no_failures("power cut");
    }

    fn add_and_remove_node(&mut self) {
        let (site, count) = (self.site, self.members.len());
        let spare = format!("node{}", count + 1);
        site.cluster().power_on(&spare).unwrap();
        site.wait("the spare host is up", || site.run(&spare, "! ls /etc/corosync/*.conf").is_ok());
        if let Some([there, on_primary]) = &self.service.add_replica {
            site.must(&spare, there);
            site.must(self.primary, on_primary);
        }
        let address = site.cluster().address(&spare).unwrap();
        let invite = format!(
            "setsid systole cluster node add {spare} {address} </dev/null >/run/invitation 2>&1 &
            until grep -s @ /run/invitation; do sleep 1; done"
        );
        let token = site.must(self.primary, &invite);
        site.must(
            &spare,
            &format!("echo {} | systole cluster join; touch /run/joined", token.trim()),
        );
        site.add_fence_device(&spare);
        site.settle(self.primary, count + 1);
        self.check("add a node", count - usize::from(self.service.add_replica.is_none()));
        site.must(self.primary, &format!("systole cluster node remove {spare}"));
        site.must(self.primary, &format!("systole stonith delete fence-{spare}"));
        site.settle(self.primary, count);
        site.run(&spare, &self.service.instance).expect_err("nothing runs on the removed node");
        self.check("remove the node", count - 1);
        self.assert_no_failures("remove the node");
    }

    fn delete(&self) {
        let [resource, dependent] = self.service.resources;
        let delete = format!("systole resource delete {resource}-clone {dependent} --wait=600");
        self.site.must(self.primary, &delete);
        self.assert_nothing_runs();
        self.assert_no_failures("delete");
        let status = self.site.must(self.primary, "systole status");
        assert!(!status.contains(resource), "{status}");
    }

    #[track_caller]
    fn assert_nothing_runs(&self) {
        for node in self.members {
            let left = self.site.run(node, &self.service.instance);
            assert!(left.is_err(), "{node} runs {left:?}\n{}", self.site.cluster().consoles());
        }
    }
}
