//! A cluster in which one chosen call is slow.

use std::sync::Arc;

use crm_controller::{CibChange, Input, Message};

use super::{Cluster, DC, Ending, InFlight, PLANS_MAX};
use crate::replanning::checks::Step;
use crate::replanning::cib;
use crate::support::small;

/// Every method lets all other work end, and returns the calls that have begun meanwhile, without probes and monitors.
pub(crate) struct Script {
    cluster: Cluster,
    /// In the notation of `small.rs`.
    description: String,
    slow: String,
}

impl Script {
    /// `slow` is a call such as "start db on a".
    pub(crate) fn new(description: &str, slow: &str) -> Script {
        let doc = cib::prepared(&small::cib(description));
        let mut cluster = Cluster::joined(&doc, &cib::active(&doc), 0);
        cluster.has_faults = true;

        let mut script =
            Script { cluster, description: description.to_owned(), slow: slow.to_owned() };
        let calls = script.run();
        assert!(calls.contains(&script.slow), "{calls:?}");
        script
    }

    pub(crate) fn replan(&mut self) -> Vec<String> {
        self.cluster.abort();
        self.run()
    }

    pub(crate) fn configure(&mut self, statement: &str) -> Vec<String> {
        self.description = format!("{statement}\n{}", self.description);
        let changed = cib::prepared(&small::cib(&self.description));
        cib::copy_configuration(&changed, Arc::make_mut(&mut self.cluster.cib));

        let change = CibChange { configuration: true, ..CibChange::default() };
        self.cluster.inputs.push_back((DC, Input::CibChanged(change)));
        self.run()
    }

    pub(crate) fn fail(&mut self, resource: &str, node: &str) -> Vec<String> {
        let to = self.cluster.id_of(node).unwrap();
        let resource = resource.to_owned();
        self.send(Message::FailResource { to, remote: None, resource, reason: String::new() })
    }

    pub(crate) fn refresh(&mut self, resource: &str, node: &str) -> Vec<String> {
        let to = self.cluster.id_of(node).unwrap();
        self.send(Message::Forget {
            to,
            remote: None,
            resource: Some(resource.to_owned()),
            tag: None,
        })
    }

    pub(crate) fn lose(&mut self, node: &str) -> Vec<String> {
        self.cluster.cut_off(node);
        self.run()
    }

    pub(crate) fn replace_dc(&mut self) -> Vec<String> {
        self.cluster.start_daemon(DC);
        self.run()
    }

    /// Lets the slow call end without a result, so that it stays pending in the CIB after the DC's timeout.
    pub(crate) fn lose_result(&mut self) -> Vec<String> {
        self.cluster.end(0, Ending::Unreported);
        self.cluster.now = self.cluster.now + std::time::Duration::from_secs(600);
        self.run()
    }

    pub(crate) fn release(&mut self) -> Vec<String> {
        self.slow.clear();
        self.run()
    }

    fn send(&mut self, message: Message) -> Vec<String> {
        self.cluster.tell_all(&Input::Delivered { sender: DC, message });
        self.run()
    }

    fn run(&mut self) -> Vec<String> {
        let known = self.cluster.checker.steps.len();
        loop {
            assert!(self.cluster.plans < PLANS_MAX, "it does not converge");
            self.cluster.deliver();
            let can_end = |at: &usize| !self.is_slow(*at) && self.cluster.head_of_queue(*at) == *at;
            if let Some(at) = (0..self.cluster.in_flight.len()).find(can_end) {
                self.cluster.end(at, Ending::Succeeds);
            } else if !self.cluster.wait() {
                break;
            }
        }

        let violations = &self.cluster.specification.violations;
        assert!(violations.is_empty(), "{violations:?}");
        let calls = self.cluster.checker.steps[known..].iter();
        calls
            .filter(|call| !matches!(&*call.what, "probe" | "monitor"))
            .map(Step::to_string)
            .collect()
    }

    fn is_slow(&self, at: usize) -> bool {
        let InFlight::Operation { member, operation, .. } = &self.cluster.in_flight[at] else {
            return false;
        };
        Step::of(operation, &self.cluster.names[member]).to_string() == self.slow
    }
}
