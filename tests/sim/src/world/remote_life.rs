//! Scripts in which a remote node stays off, reboots in maintenance, or takes part in an interrupted migration.

use super::bad_devices::cluster;
use super::fault::Fault;
use super::{Report, Scenario, World};

/// Plays one of the scripts, with random times.
pub fn remote_life(scenario: &Scenario) -> Report {
    let mut world = cluster(scenario, 3, &["far"]);
    match scenario.seed % 4 {
        0 => world.far_stays_off(),
        1 => world.far_reboots_in_maintenance(),
        2 => world.interrupted_migration("far", "node3"),
        _ => world.interrupted_migration("node3", "far"),
    }
    world.report()
}

impl World {
    pub(super) fn require_claim(&mut self, claim: &str) {
        if let Err(actual) = self.claim(claim) {
            self.checker.require(false, || format!("expected {claim}: {actual}"));
        }
    }

    /// Its device ends the wait, and the attempts to reconnect delay no other recovery.
    fn far_stays_off(&mut self) {
        self.step_of("on node1 set monitor of far timeout=120s");
        self.step_of("on node1 move temp to far");
        self.step_of("on node1 move vip to node2");
        self.spend(20_000, 30_000);
        self.require_claim("temp on far");

        self.far.is_doomed = true;
        self.strike(&Fault::FarOff);
        self.spend(12_000, 12_000);
        self.require_claim("temp running");

        self.spend(0, 30_000);
        self.step_of("vip dies");
        self.spend(15_000, 15_000);
        self.require_claim("vip running");
        self.require_claim("1 fence");
    }

    fn far_reboots_in_maintenance(&mut self) {
        self.step_of("on node1 set fence provides=unfencing");
        self.step_of("on node1 move temp to far");
        self.spend(30_000, 40_000);
        self.step_of("on node1 set maintenance-mode=true");
        self.spend(10_000, 15_000);

        self.strike(&Fault::FarOff);
        self.spend(3000, 20_000);
        self.strike(&Fault::FarOn);
        self.step_of("on node1 set maintenance-mode=false");
        self.spend(40_000, 40_000);

        self.checker
            .require(self.far.is_unfenced, || "unfencing: the reboot was not noticed".to_owned());
        self.require_claim("temp on far");
        self.require_claim("0 fences");
    }

    /// The connection host, another member, or the connection fails. The checker sees a second instance.
    fn interrupted_migration(&mut self, source: &str, target: &str) {
        self.step_of(&format!("on node1 move db to {source}"));
        self.step_of("on node1 move far to node2");
        self.spend(20_000, 30_000);
        self.step_of("db migrate_to takes 3s");
        self.step_of(&format!("on node1 move db to {target}"));
        self.spend(200, 3200);

        // The next plan prefers a node on which the resource has not arrived.
        self.step_of(&format!("on node1 move db to {source}"));
        self.spend(50, 100);
        let faults = [
            "power off node2",
            "kill daemon on node2",
            "power off node1",
            "remote connection breaks",
            "remote host shuts down",
        ];
        let fault = faults[self.rng.below(5) as usize];
        self.step_of(fault);
        self.spend(90_000, 90_000);
        self.require_claim("db running");
    }
}
