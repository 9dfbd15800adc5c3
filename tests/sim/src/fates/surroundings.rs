//! The model's side of the daemon's effect interpreter. Disks and agents answer at once.

use std::sync::Arc;
use std::time::Duration;

use cib_model::Time;
use cib_store::{Loss, Version, disk};
use cib_xml::Doc;
use crm_api::{EventKind, NodeLog, Response, watchdog};
use crm_controller::Level;
use crm_executor::{Operation, StartedWith};
use crm_history::Fact;
use crm_node::{
    AlertCall, AlertCallId, Driver, Exit, Input, LastStanding, Query, ReadinessJob, SecretJob,
};
use crm_scheduler::PlanFlags;
use membership_base::{Guarantee, NodeId};
use membership_qdevice::client;

use super::cluster::{Cluster, Due};

pub(super) struct Surroundings<'a> {
    pub(super) cluster: &'a mut Cluster,
    pub(super) id: u32,
}

impl Surroundings<'_> {
    fn answer(&mut self, input: Input) {
        self.cluster.inputs.push_back((self.id, input));
    }
}

impl Driver for Surroundings<'_> {
    fn send(&mut self, bytes: Vec<u8>, guarantee: Guarantee) -> Result<(), String> {
        self.cluster.broadcast(self.id, &bytes, guarantee);
        Ok(())
    }

    fn persist(&mut self, save: disk::Save, version: Version) {
        let disk = &mut self.cluster.host(self.id).disk;
        disk.begin(save);
        disk.complete().unwrap();
        self.answer(Input::Persisted { version });
    }

    fn save_start_params(
        &mut self,
        resource: &str,
        with: Option<StartedWith>,
    ) -> Result<(), String> {
        let started = &mut self.cluster.host(self.id).started;
        match with {
            Some(with) => started.insert(resource.to_owned(), with),
            None => started.remove(resource),
        };
        Ok(())
    }

    fn save_last_standing(&mut self, record: Option<LastStanding>) {
        self.cluster.host(self.id).last_standing = record;
    }

    fn secrets(&mut self, job: SecretJob) -> Result<(), String> {
        for input in job.execute(&mut self.cluster.host(self.id).disk) {
            self.answer(input);
        }
        Ok(())
    }

    fn schedule(&mut self, plan: u32, cib: Arc<Doc>, now: Time) {
        let model = Arc::new(cib_model::Model::from_doc(&cib, now));
        let computed =
            crm_scheduler::schedule_model(model, now, PlanFlags::for_live_cluster(), plan);
        self.answer(Input::Planned { plan, result: Ok(computed.transition), input: None });
    }

    fn run_agent(&mut self, run: crm_executor::RunId, operation: Operation) {
        let outcome = self.cluster.run_agent(self.id, &operation);
        self.answer(Input::AgentFinished { run, outcome });
    }

    fn run_fence_agent(
        &mut self,
        run: crm_fencer::RunId,
        device: String,
        _agent: String,
        options: Vec<(String, String)>,
        _timeout_ms: u64,
    ) {
        self.cluster.run_fence_agent(self.id, run, &device, &options);
    }

    fn kill_fence_agent(&mut self, run: crm_fencer::RunId) {
        self.cluster.kill_fence_agent(self.id, run);
    }

    fn yield_vote(&mut self, ring: u64, yields: bool) {
        self.cluster.tell_client(NodeId(self.id), client::Input::Yields { ring, yields });
    }

    fn report_powered_off(&mut self, ring: u64, nodes: Vec<NodeId>) {
        self.cluster.tell_client(NodeId(self.id), client::Input::PoweredOff { ring, nodes });
    }

    fn synced(&mut self, _view: u64) {
        self.cluster.daemon(NodeId(self.id)).views.up_to_date();
    }

    fn restart_host(&mut self) {
        self.cluster.power_off(self.id);
        self.cluster.power_on(self.id);
    }

    fn end(&mut self, _exit: Exit) {
        self.cluster.end_daemon(self.id);
        self.cluster.after(0, Due::Merge);
    }

    fn log(&mut self, _level: Level, text: String) {
        self.cluster.log(&format!("  n{}: {text}", self.id));
    }

    // No decision about a fence depends on these.

    fn set_aside(&mut self, _doc: Doc, _reason: String, _loss: Option<Loss>) {}

    fn save_attributes(&mut self, _attributes: Vec<crm_attributes::Update>) {}

    fn kill_agent(&mut self, _run: crm_executor::RunId) {}

    fn check_readiness(&mut self, _job: ReadinessJob) {}

    fn decide_procedures(&mut self, _job: crm_procedures::job::Job) {}

    fn save_input(&mut self) {}

    fn record(&mut self, _at_ms: u64, _fact: Fact) {}

    fn reply(&mut self, _id: u64, _response: Response) {}

    fn publish(&mut self, _event: EventKind) {}

    fn leave_ring(&mut self) {}

    fn cause_fault(&mut self, _fault: crm_api::drill::Fault) {}

    // The model has no remote nodes, alerts or queries.

    fn run_remotely(&mut self, node: &str, _run: crm_executor::RunId, _operation: Operation) {
        unreachable!("{node} is no remote node");
    }

    fn abandon_remote(&mut self, node: &str, _reason: String) {
        unreachable!("{node} is no remote node");
    }

    fn kill_remotely(&mut self, node: &str, _run: crm_executor::RunId) {
        unreachable!("{node} is no remote node");
    }

    fn call_alert_agent(&mut self, _id: AlertCallId, _call: AlertCall) {
        unreachable!("no alert is configured");
    }

    fn ask(&mut self, _id: u64, _query: Query) -> Result<(), String> {
        unreachable!("nobody has asked");
    }

    fn read_log(&mut self, _span: (u64, u64)) -> NodeLog {
        unreachable!("nobody has asked");
    }

    fn test_watchdog(
        &mut self,
        _device: &str,
        _timeout: Duration,
    ) -> Result<watchdog::Device, String> {
        unreachable!("nobody has asked");
    }
}
