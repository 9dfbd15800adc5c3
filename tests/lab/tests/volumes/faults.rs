//! Random faults, one after another, on a volume that a client writes to.
//!
//! `VOLUME_SEED` selects the sequence, and `VOLUME_FAULTS` its length. By default, each kind of fault occurs once.

use std::time::{Duration, Instant};

use tests_chaos::Random;
use tests_lab::{ServerOptions, Servers};

use super::client::{Client, ledger_resource, write_to_any_node};
use super::{
    CUT_LINK, MAKE_GROUP, REPAIR_LINK, SYNC_AT_FULL_SPEED, begin_slow_sync, home_of, is_ready,
    start,
};

const DIRECTORY: &str = "/srv/data";

#[derive(Clone, Copy, Debug)]
enum Fault {
    PowerCut,
    PowerCutOfBoth,
    PowerCutDuringSync,
    PowerCutDuring(Procedure),
    CutLink,
    FailedDisk,
    WipedNode,
}

#[derive(Clone, Copy, Debug)]
enum Procedure {
    Create,
    Resize,
    Replace,
    Delete,
}

const FAULTS: [Fault; 10] = [
    Fault::PowerCut,
    Fault::PowerCutOfBoth,
    Fault::PowerCutDuringSync,
    Fault::PowerCutDuring(Procedure::Create),
    Fault::PowerCutDuring(Procedure::Resize),
    Fault::PowerCutDuring(Procedure::Replace),
    Fault::PowerCutDuring(Procedure::Delete),
    Fault::CutLink,
    Fault::FailedDisk,
    Fault::WipedNode,
];

fn setting(name: &str, default: u64) -> u64 {
    std::env::var(name).map_or(default, |value| value.parse().unwrap())
}

#[test]
#[ignore = "needs root and packages"]
fn random_faults_lose_no_write_and_need_a_command_only_for_a_lost_disk() {
    let servers = &start(Servers::lab("faults", 2), &ServerOptions::default());
    servers.run("node1", "systole volume create data --size 32M");
    let create = format!("systole resource create {} --volume data", ledger_resource(DIRECTORY));
    servers.run("node1", &create);

    let write = |number| write_to_any_node(servers, number);
    Client::during(write, |client| {
        let random = Random::new(setting("VOLUME_SEED", 1));
        let mut run = Run { servers, client, random, number: 0 };
        run.wait_recovered();

        let mut remaining = Vec::new();
        for number in 1..=setting("VOLUME_FAULTS", FAULTS.len() as u64) {
            if remaining.is_empty() {
                remaining = FAULTS.to_vec();
            }
            let fault = remaining.remove(run.random.below(remaining.len()));
            let began = Instant::now();

            run.number = number;
            let events_before = servers.power_log().events().len();
            let victim = run.inject(fault);
            run.wait_recovered();

            for event in servers.power_log().events().iter().skip(events_before) {
                let is_expected = match fault {
                    Fault::PowerCutOfBoth => true,
                    Fault::CutLink | Fault::FailedDisk => false,
                    _ => event.host == victim,
                };
                assert!(is_expected, "{} was fenced\n{}", event.host, servers.report());
            }
            println!("fault {number} is over after {:.0?}", began.elapsed());
        }
    });
}

struct Run<'a> {
    servers: &'a Servers,
    client: &'a Client,
    random: Random,
    /// The number of the current fault.
    number: u64,
}

impl<'a> Run<'a> {
    /// Returns the node that the fault has hit.
    fn inject(&mut self, fault: Fault) -> &'a str {
        let servers = self.servers;
        let primary = home_of(servers, DIRECTORY);
        let secondary = servers.another(&[primary]);
        let hits_primary = self.random.chance(2);
        let (victim, other) =
            if hits_primary { (primary, secondary) } else { (secondary, primary) };
        println!("fault {}: {fault:?} on {victim}; the primary is {primary}", self.number);

        match fault {
            Fault::PowerCut => {
                self.cut_power(victim);
                self.expect_service_without_readiness(other);
            }
            Fault::PowerCutOfBoth => {
                servers.power_off(victim).unwrap();
                servers.power_off(other).unwrap();
            }
            Fault::PowerCutDuringSync => {
                begin_slow_sync(servers, secondary);
                self.expect_service_without_readiness(primary);
                self.cut_power(victim);
                if hits_primary {
                    servers.run(secondary, SYNC_AT_FULL_SPEED);
                }
            }
            Fault::PowerCutDuring(procedure) => self.interrupt(procedure, victim),
            Fault::CutLink => {
                servers.sh(victim, CUT_LINK).unwrap();
                self.expect_service_without_readiness(other);
                servers.sh(victim, REPAIR_LINK).unwrap();
            }
            Fault::FailedDisk => {
                self.fail_disk(victim);
                self.expect_service_without_readiness(other);
                servers.run(other, &format!("systole volume replace data {victim}"));
            }
            Fault::WipedNode => self.wipe(victim),
        }
        victim
    }

    /// Returns once the node has been fenced, which leaves it off.
    fn cut_power(&self, victim: &str) {
        let servers = self.servers;
        let survivor = servers.another(&[victim]);
        servers.power_off(victim).unwrap();
        servers.until("the node is fenced", || {
            servers.run(survivor, "crm_mon -1").contains(&format!("OFFLINE: [ {victim} ]"))
        });
    }

    /// The cluster had called the volume ready, so the service must go on with one copy.
    fn expect_service_without_readiness(&self, node: &str) {
        let servers = self.servers;
        self.client.wait_for_writes(servers);
        servers.until("the volume is not ready", || !is_ready(servers, node, "data").unwrap());
        assert!(!is_ready(servers, node, "ledger").unwrap());
        self.assert_nothing_lost();
    }

    fn assert_nothing_lost(&self) {
        let servers = self.servers;
        // The service may be moving.
        self.client.assert_nothing_lost(|| {
            let mut stored = None;
            servers.until("the file can be read", || {
                stored = servers.try_run(home_of(servers, DIRECTORY), "cat /srv/data/ledger").ok();
                stored.is_some()
            });
            stored.unwrap()
        });
    }

    fn fail_disk(&self, victim: &str) {
        self.servers.run(
            victim,
            r#"disk=$(drbdadm sh-ll-dev data)
            dmsetup reload $disk --table "0 $(blockdev --getsz $disk) error"
            dmsetup resume --noudevsync --nolockfs $disk"#,
        );
        self.servers.until("the failed disk is reported", || {
            self.servers.run(victim, "systole --json volume status data").contains("disk-failed")
        });
    }

    fn wipe(&self, victim: &str) {
        let servers = self.servers;
        let survivor = servers.another(&[victim]);
        self.cut_power(victim);
        self.expect_service_without_readiness(survivor);

        servers.reinstall(victim).unwrap();
        servers.power_on(victim).unwrap();
        servers.wait_members();
        servers.run(victim, &format!("{MAKE_GROUP}; crm_resource --wait --timeout 500s"));
        self.expect_service_without_readiness(survivor);
        servers.run(survivor, &format!("systole volume replace data {victim}"));
    }

    /// Cuts the power after a random step of a procedure.
    fn interrupt(&mut self, procedure: Procedure, victim: &'a str) {
        let servers = self.servers;
        let survivor = servers.another(&[victim]);
        let spare = format!("spare{}", self.number);
        let create = format!("create {spare} --size 32M");
        let (words, steps) = match procedure {
            Procedure::Create => (create, 5),
            Procedure::Resize => (format!("resize data --size {}M", 32 + 4 * self.number), 3),
            Procedure::Replace => {
                (format!("replace data {}", self.random.pick(servers.nodes())), 4)
            }
            Procedure::Delete => {
                servers.run(survivor, &format!("systole volume {create}"));
                (format!("delete {spare}"), 1)
            }
        };

        let step = 1 + self.random.below(steps);
        let delay = Duration::from_millis(self.random.below_u64(2000));
        let begin = format!(
            "mkfifo /run/{spare}
            (systole volume {words} 2>&1 | tee -p /run/{spare}.log >/run/{spare}) >/dev/null 2>&1 &
            head -n {step} /run/{spare}"
        );
        print!("{}", servers.run(survivor, &begin));
        std::thread::sleep(delay);
        self.cut_power(victim);

        self.wait_recovered();
        print!("{}", servers.run(survivor, &format!("tail -n +{} /run/{spare}.log", step + 1)));
        // Further volumes would only slow the guests down.
        if servers.try_run(survivor, &format!("systole volume status {spare}")).is_ok() {
            servers.run(survivor, &format!("systole volume delete {spare}"));
        }
    }

    /// Powers the nodes on, and waits until the volume is ready again, without any command.
    fn wait_recovered(&self) {
        let servers = self.servers;
        for node in servers.nodes().iter().filter(|node| !servers.is_on(node).unwrap()) {
            servers.power_on(node).unwrap();
        }
        servers.wait_members();

        servers.until("no procedure runs", || {
            let procedures = servers.query("node1", "procedure list").unwrap_or_default();
            let has_ended =
                |one: &serde_json::Value| one["state"] == "succeeded" || one["state"] == "failed";
            procedures.as_array().is_some_and(|all| all.iter().all(has_ended))
        });
        servers
            .until("the volume is ready", || is_ready(servers, "node1", "data").unwrap_or(false));

        // DRBD itself has to agree at once.
        for node in servers.nodes() {
            let state =
                servers.run(node, "drbdadm dstate data; dmesg | grep -i split-brain || true");
            assert_eq!(state, "UpToDate/UpToDate\n", "{node}\n{}", servers.report());
        }
        self.client.wait_for_writes(servers);
        self.assert_nothing_lost();
    }
}
