//! CIB changes through one connection to Systole's daemon. Pacemaker does not speak this protocol,
//! so its baseline is the tools that make changes.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use anyhow::Context;
use cib_store::{Operation, Target};
use crm_api::Request;
use crm_ipc::Client;

use super::times::Times;

/// Time allowed for the daemons to write the whole CIB, so that this is excluded from the measurement.
const SETTLE: Duration = Duration::from_secs(2);

/// Pads the CIB to about `size` bytes and removes what earlier changes added. The padding consists of
/// templates, which cause no cluster activity.
pub(super) fn fill(client: &mut Client, size: usize) -> anyhow::Result<()> {
    let options = "/cib/configuration/crm_config/cluster_property_set[@id='bench']";
    client.ask(&cib(Operation::delete_xpath(options.to_owned())))?;
    let mut xml = String::from("<resources>");
    let mut count = 0;
    while xml.len() < size {
        xml.push_str(&format!(
            "<template id=\"t{count}\" class=\"ocf\" provider=\"pacemaker\" type=\"Dummy\">\
             <instance_attributes id=\"t{count}-i\"><nvpair id=\"t{count}-i-fake\" name=\"fake\" \
             value=\"{count}\"/></instance_attributes><operations><op id=\"t{count}-m\" \
             name=\"monitor\" interval=\"10s\"/></operations></template>"
        ));
        count += 1;
    }
    xml.push_str("</resources>");
    let target = Target::Section("resources".into());
    client.ask(&cib(Operation::Replace { target, xml }))?;
    std::thread::sleep(SETTLE);
    Ok(())
}

fn cib(operation: Operation) -> Request {
    Request::Cib { operation, force: false }
}

/// A kind of change, with the request for each number.
pub(super) type Kind = (&'static str, fn(String) -> Request);

/// A node attribute stands in for an operation result: both are written to the status and trigger the
/// scheduler.
pub(super) const KINDS: [Kind; 5] = [
    ("an option", |number| {
        let xml = format!(
            "<cluster_property_set id=\"bench\"><nvpair id=\"bench-number\" name=\"number\" \
             value=\"{number}\"/></cluster_property_set>"
        );
        let target = Target::Section("crm_config".into());
        cib(Operation::Modify { target, xml, allow_create: true, score: false })
    }),
    ("a new option", |number| {
        let xml = format!(
            "<cluster_property_set id=\"bench\"><nvpair id=\"bench-{number}\" name=\"n{number}\" \
             value=\"1\"/></cluster_property_set>"
        );
        let target = Target::Section("crm_config".into());
        cib(Operation::Modify { target, xml, allow_create: true, score: false })
    }),
    ("a parameter", |number| {
        let xml = format!(
            "<template id=\"t20\"><instance_attributes id=\"t20-i\"><nvpair id=\"t20-i-fake\" \
             value=\"{number}\"/></instance_attributes></template>"
        );
        let target = Target::Section("resources".into());
        cib(Operation::Modify { target, xml, allow_create: false, score: false })
    }),
    ("a new element", |number| {
        let xml = format!(
            "<template id=\"new-{number}\" class=\"ocf\" provider=\"pacemaker\" type=\"Dummy\"/>"
        );
        let target = Target::Section("resources".into());
        cib(Operation::Create { target, xml })
    }),
    ("a node attribute", |number| {
        Request::UpdateAttributes(vec![crm_attributes::Update::set("", "bench", &number)])
    }),
];

/// Makes `count` changes through one connection.
pub(super) fn change(
    client: &mut Client,
    (what, request): Kind,
    size: usize,
    window: usize,
    count: u32,
) -> anyhow::Result<Times> {
    let begin = Instant::now();
    let mut sent = VecDeque::new();
    let mut times = Vec::new();
    let mut next = 0..count;
    while times.len() < count as usize {
        if sent.len() < window
            && let Some(number) = next.next()
        {
            sent.push_back(Instant::now());
            client.send(&request(format!("{size}-{window}-{number}")))?;
            continue;
        }
        client.receive()?;
        let since: Instant = sent.pop_front().context("an answer to nothing")?;
        times.push(since.elapsed());
    }
    let how = match window {
        1 => "waiting for each".to_owned(),
        window => format!("{window} under way"),
    };
    let name = format!("{} KB, {what}, {how}", size / 1000);
    Ok(Times::new(name, times, begin.elapsed()))
}
