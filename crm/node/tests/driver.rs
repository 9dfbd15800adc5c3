//! Handling of effects that fail.

use std::sync::Arc;

use cib_model::Time;
use cib_store::{Version, disk};
use cib_xml::Doc;
use crm_api::secret::{Change, Place};
use crm_api::{EventKind, NodeLog, Response};
use crm_controller::Level;
use crm_executor::{Agent, Operation, StartedWith, Status};
use crm_history::Fact;
use crm_node::{AlertCall, AlertCallId, Driver, Effect, Exit, Input, Query, SecretJob, execute};
use membership_base::{Guarantee, NodeId};

/// A driver whose fallible methods all fail.
#[derive(Default)]
struct Unable {
    called: Vec<&'static str>,
}

fn no<T>() -> Result<T, String> {
    Err("no room".to_owned())
}

impl Driver for Unable {
    fn send(&mut self, _: Vec<u8>, _: Guarantee) -> Result<(), String> {
        no()
    }
    fn persist(&mut self, _: disk::Save, _: Version) {}
    fn set_aside(&mut self, _: Doc, _: String, _: Option<cib_store::Loss>) {}
    fn save_attributes(&mut self, _: Vec<crm_attributes::Update>) {}
    fn save_start_params(&mut self, _: &str, _: Option<StartedWith>) -> Result<(), String> {
        no()
    }
    fn run_agent(&mut self, _: crm_executor::RunId, _: Operation) {
        self.called.push("agent");
    }
    fn kill_agent(&mut self, _: crm_executor::RunId) {}
    fn run_remotely(&mut self, _: &str, _: crm_executor::RunId, _: Operation) {}
    fn abandon_remote(&mut self, _: &str, _: String) {}
    fn kill_remotely(&mut self, _: &str, _: crm_executor::RunId) {}
    fn run_fence_agent(
        &mut self,
        _: crm_fencer::RunId,
        _: String,
        _: String,
        _: Vec<(String, String)>,
        _: u64,
    ) {
    }
    fn kill_fence_agent(&mut self, _: crm_fencer::RunId) {}
    fn call_alert_agent(&mut self, _: AlertCallId, _: AlertCall) {}
    fn secrets(&mut self, _: SecretJob) -> Result<(), String> {
        no()
    }
    fn schedule(&mut self, _: u32, _: Arc<Doc>, _: Time) {}
    fn decide_procedures(&mut self, _: crm_procedures::job::Job) {}
    fn check_readiness(&mut self, _: crm_node::ReadinessJob) {}
    fn save_input(&mut self) {}
    fn record(&mut self, _: u64, _: Fact) {}
    fn ask(&mut self, _: u64, _: Query) -> Result<(), String> {
        no()
    }
    fn reply(&mut self, _: u64, _: Response) {}
    fn publish(&mut self, _: EventKind) {}
    fn log(&mut self, _: Level, _: String) {
        self.called.push("log");
    }
    fn read_log(&mut self, _: (u64, u64)) -> NodeLog {
        NodeLog::default()
    }
    fn leave_ring(&mut self) {}
    fn cause_fault(&mut self, _: crm_api::drill::Fault) {}
    fn synced(&mut self, _: u64) {}
    fn test_watchdog(
        &mut self,
        _: &str,
        _: std::time::Duration,
    ) -> Result<crm_api::watchdog::Device, String> {
        Err("there is none".to_owned())
    }
    fn restart_host(&mut self) {}
    fn end(&mut self, _: Exit) {}
}

#[test]
fn ring_overflow_is_fatal() {
    let effect = Effect::Send { bytes: vec![1], guarantee: Guarantee::Agreed };
    let input = execute(effect, &mut Unable::default());
    assert!(matches!(input, Some(Input::Fail { reason }) if reason == "no room"));
}

#[test]
fn agent_is_not_called_if_start_parameters_cannot_be_stored() {
    let agent = Agent { class: "ocf".into(), provider: None, name: "Ip".into() };
    let operation = Operation {
        resource: "vip".into(),
        action: "start".into(),
        interval_ms: 0,
        timeout_ms: 0,
        start_delay_ms: 0,
        agent: agent.clone(),
        params: Vec::new(),
        tag: String::new(),
    };
    let keep = Some(StartedWith { agent, params: Vec::new(), inbound: false });
    let mut driver = Unable::default();
    let run = crm_executor::RunId(1);
    let input = execute(Effect::RunAgent { run, operation, keep }, &mut driver);
    let Some(Input::AgentFinished { outcome, .. }) = input else { panic!("the run has no end") };
    assert!(outcome.status == Status::Error && outcome.reason.contains("no room"), "{outcome:?}");
    assert!(driver.called.is_empty(), "{:?}", driver.called);
}

#[test]
fn failure_to_store_a_secret_is_reported_to_the_requester() {
    let place = Place::new("vip", "password").expect("plain names");
    let change = Change { place, value: None };
    let job = SecretJob::Keep { asker: NodeId(2), number: 7, at_ms: 1, change };
    let mut driver = Unable::default();
    let input = execute(Effect::Secrets(job), &mut driver);
    let Some(Input::SecretKept { asker, number, error }) = input else { panic!("no answer") };
    assert_eq!((asker, number, error.as_deref()), (NodeId(2), 7, Some("no room")));
    assert_eq!(driver.called, ["log"]);
}
