use std::time::Duration;

use super::*;

mod devices;
mod dumps;
mod hypervisors;
mod levels;
mod lockout;
mod members;
mod miswiring;
mod power_on;
mod races;
mod refused_commands;
mod requests;
mod targets;
mod trust;
mod verify;

fn at(ms: u64) -> Instant {
    Instant(ms * 1_000_000)
}

fn config(text: &str) -> Configuration {
    let xml = format!("<cib><configuration>{text}</configuration></cib>");
    let doc = cib_xml::Doc::parse(&xml).unwrap();
    cib_model::fencing(doc.root(), cib_model::Time::from_epoch(1_700_000_000)).into()
}

fn device(id: &str, params: &str) -> String {
    let pairs: String = params
        .split_whitespace()
        .filter_map(|p| p.split_once('='))
        .map(|(n, v)| format!("<nvpair id='{id}-{n}' name='{n}' value='{v}'/>"))
        .collect();
    format!(
        "<primitive id='{id}' class='stonith' type='fence_x'>\
         <instance_attributes id='{id}-p'>{pairs}</instance_attributes></primitive>"
    )
}

/// A device with an agent other than `fence_x`.
fn device_of(agent: &str, id: &str, params: &str) -> String {
    device(id, params).replace("fence_x", agent)
}

/// The metadata of a built-in BMC agent.
const BUILT_IN_BMC: &str = "<resource-agent><actions><action name='on'/><action name='off'/>\
    <action name='reboot'/><action name='status'/><action name='system-uuid'/></actions></resource-agent>";

/// A mock agent, called with the executor and the options.
type Agent<'a> = &'a mut dyn FnMut(&str, &str) -> Result<String, String>;

/// A cluster of fencers whose messages are delivered immediately; agents are answered by a closure.
struct Bench {
    fencers: Vec<Fencer>,
    metadata: String,
    now: u64,
    log: Vec<String>,
    said: Vec<String>,
    ended: Vec<(Vec<u64>, Record)>,
    /// Lockout reports: reporting member and locked-out node.
    locked_out: Vec<(String, String)>,
}

impl Bench {
    fn new(names: &[&str], config: &Configuration) -> Bench {
        Bench::with_agent(names, config, "")
    }

    /// The agent of all devices prints this as its metadata.
    fn with_agent(names: &[&str], config: &Configuration, metadata: &str) -> Bench {
        let members: Vec<String> = names.iter().map(|n| (*n).to_owned()).collect();
        let mut fencers = Vec::new();
        for name in names {
            let mut fencer = Fencer::new(name, Incarnation(7), 0);
            fencer.handle(at(0), Input::View(members.clone()));
            fencer.handle(at(0), Input::Configure(config.clone()));
            while let Some(effect) = fencer.poll_effect() {
                let Effect::Run { run, options, .. } = effect else { panic!("{effect:?}") };
                assert_eq!(options, [("action".to_owned(), "metadata".to_owned())]);
                let result = Ok(metadata.to_owned());
                fencer.handle(at(0), Input::Finished { run, result });
            }
            fencers.push(fencer);
        }
        let metadata = metadata.to_owned();
        Bench {
            fencers,
            metadata,
            now: 0,
            log: Vec::new(),
            said: Vec::new(),
            ended: Vec::new(),
            locked_out: Vec::new(),
        }
    }

    fn request(&mut self, target: &str, action: &str) {
        self.request_after(target, action, 0);
    }

    fn request_after(&mut self, target: &str, action: &str, delay_ms: u64) {
        self.fencers[0].handle(
            at(self.now),
            Input::Request {
                ticket: 1,
                target: target.into(),
                action: action.parse().unwrap(),
                incarnation: Some(Incarnation(1)),
                client: "test".into(),
                timeout_ms: 1000,
                unless_returned: false,
                delay_ms: Some(delay_ms),
            },
        );
    }

    /// Requests the fence of a missing node, as the DC does.
    fn request_for_missing(&mut self, target: &str, delay_ms: u64) {
        let request = Input::Request {
            ticket: 1,
            target: target.into(),
            action: FenceAction::Reboot,
            incarnation: Some(Incarnation(1)),
            client: "test".into(),
            timeout_ms: 60_000,
            unless_returned: true,
            delay_ms: Some(delay_ms),
        };
        self.fencers[0].handle(at(self.now), request);
    }

    /// Lets the first member know that all devices have read `target` as on, while it was a member.
    fn confirm_devices(&mut self, target: &str) {
        self.confirm_devices_taking(target, Duration::ZERO);
    }

    fn confirm_devices_taking(&mut self, target: &str, took: Duration) {
        let fencer = &mut self.fencers[0];
        for device in fencer.config.devices.keys() {
            let check = Check {
                device: device.clone(),
                target: Some(target.to_owned()),
                lists: Vec::new(),
                problem: None,
                at_s: 0,
            };
            fencer.trust.learn(&check, Some(took));
        }
    }

    /// Delivers messages, and returns the runs that the first member starts or is told to end, without completing
    /// them. Each is `DEVICE ACTION`, or `end`.
    fn started(&mut self) -> Vec<(RunId, String)> {
        let mut runs = Vec::new();
        while let Some(effect) = self.fencers[0].poll_effect() {
            match effect {
                Effect::Run { run, device, options, .. } => {
                    runs.push((run, format!("{device} {}", options[0].1)));
                }
                Effect::EndRun { run } => runs.push((run, "end".to_owned())),
                effect => self.carry_out(0, effect, &mut |_, _| unreachable!("it is no run")),
            }
        }
        runs
    }

    /// Completes a run of the first member with this exit status.
    fn finish(&mut self, run: RunId, code: i32) {
        let failure = AgentFailure { code: Some(code), cause: Cause::Refused, reason: "no".into() };
        let result = if code == 0 { Ok(String::new()) } else { Err(failure) };
        self.fencers[0].handle(at(self.now), Input::Finished { run, result });
    }

    /// Runs until nothing is left to do; `agent` is called with (executor, options) for each run.
    fn settle(&mut self, agent: impl FnMut(&str, &str) -> Result<String, String>) {
        self.run_until(u64::MAX, agent);
    }

    /// Runs until nothing is left to do before this time.
    fn run_until(
        &mut self,
        until: u64,
        mut agent: impl FnMut(&str, &str) -> Result<String, String>,
    ) {
        self.run_with(until, &mut agent);
    }

    /// Not generic, so that it is compiled only once.
    fn run_with(&mut self, until: u64, agent: Agent<'_>) {
        for _ in 0..10_000 {
            let mut effects = Vec::new();
            for (ix, fencer) in self.fencers.iter_mut().enumerate() {
                effects.extend(std::iter::from_fn(|| fencer.poll_effect()).map(|e| (ix, e)));
            }
            // Deliver messages before agent results.
            effects.sort_by_key(|(_, e)| matches!(e, Effect::Run { .. }));
            let busy = !effects.is_empty();
            for (ix, effect) in effects {
                self.carry_out(ix, effect, agent);
            }
            if busy {
                continue;
            }
            let Some(due) = self.fencers.iter().filter_map(Fencer::poll_timeout).min() else {
                return;
            };
            if due > Instant(until.saturating_mul(1_000_000)) {
                self.now = until;
                return;
            }
            self.now = self.now.max(due.0.div_ceil(1_000_000));
            self.fencers.iter_mut().for_each(|f| f.handle_timeout(at(self.now)));
        }
        panic!("it does not come to rest: {:?}", self.log);
    }

    fn carry_out(&mut self, ix: usize, effect: Effect, agent: Agent<'_>) {
        let name = self.fencers[ix].local.clone();
        match effect {
            Effect::Broadcast(message) => {
                for fencer in &mut self.fencers {
                    fencer.handle(at(self.now), Input::Delivered(name.clone(), message.clone()));
                }
            }
            Effect::Run { run, device, .. } if device.is_empty() => {
                let result = Ok(self.metadata.clone());
                self.fencers[ix].handle(at(self.now), Input::Finished { run, result });
            }
            Effect::Run { run, options, .. } => {
                let words: Vec<String> = options
                    .iter()
                    .filter(|o| o.0 != "nodename")
                    .map(|o| format!("{}={}", o.0, o.1))
                    .collect();
                let line = words.join(" ");
                let failure = |reason: String| AgentFailure {
                    code: Some(match reason.as_str() {
                        "off" => 2,
                        "login rejected" => crate::LOGIN_REJECTED,
                        _ => 1,
                    }),
                    cause: Cause::Refused,
                    reason,
                };
                let result = agent(&name, &line).map_err(failure);
                self.log.push(format!("{name}: {line}"));
                self.fencers[ix].handle(at(self.now), Input::Finished { run, result });
            }
            Effect::PoweredOff { target } => self.log.push(format!("{target} is off")),
            Effect::LockedOut { target } => self.locked_out.push((name, target)),
            Effect::Log(text) => self.said.push(text),
            Effect::RecordRefusals { target, devices } => {
                let mut config = self.fencers[ix].config.clone();
                config.node_attributes.insert((target, REFUSED_ATTRIBUTE.to_owned()), devices);
                for fencer in &mut self.fencers {
                    fencer.handle(at(self.now), Input::Configure(config.clone()));
                }
            }
            Effect::Readiness(changed) if ix == 0 => {
                self.said.extend(Verdict::all(&changed).iter().map(ToString::to_string));
            }
            Effect::Preempted { .. }
            | Effect::RecordKey(_)
            | Effect::Readiness(_)
            | Effect::EndRun { .. } => {}
            Effect::Ended { tickets, record, .. } => {
                if ix == 0 {
                    self.ended.push((tickets, record));
                }
            }
        }
    }
}

/// The descriptions of [`Bench::started`].
fn described(runs: &[(RunId, String)]) -> Vec<&str> {
    runs.iter().map(|(_, what)| what.as_str()).collect()
}

#[test]
fn the_host_map_names_the_port_and_all_members_keep_the_history() {
    let config = config(&format!("<resources>{}</resources>", device("d", "pcmk_host_map=n3:7")));
    let mut bench = Bench::new(&["n1", "n2"], &config);
    bench.request("n3", "reboot");
    bench.settle(|_, _| Ok(String::new()));
    assert_eq!(bench.log, ["n1: action=reboot plug=7 port=7"]);
    assert_eq!(bench.ended.len(), 1);
    assert_eq!(bench.ended[0].0, [1]);
    assert_eq!(bench.ended[0].1.state, State::Done);
    assert_eq!(bench.fencers[1].history().count(), 1);
}

#[test]
fn failure_is_retried_locally_then_by_peers_and_reported() {
    let config =
        config(&format!("<resources>{}</resources>", device("d", "pcmk_host_list=n3 ip=x")));
    let mut bench = Bench::new(&["n1", "n2"], &config);
    bench.request("n3", "off");
    bench.settle(|_, _| Err("no route to the BMC".into()));
    let who: Vec<&str> = bench.log.iter().map(|l| &l[..2]).collect();
    assert_eq!(who, ["n1", "n1", "n2"]);
    let State::Failed(why) = &bench.ended[0].1.state else { panic!("{:?}", bench.ended) };
    assert!(why.contains("no route to the BMC"), "{why}");
}

#[test]
fn missing_node_is_off_if_all_devices_of_a_level_report_off() {
    let devices: String = ["a", "b", "c"]
        .map(|id| {
            device(id, &format!("ip={id} pcmk_host_list={}", if id == "c" { "n1" } else { "n3" }))
        })
        .concat();
    let topology = "<fencing-topology><fencing-level id='l' target='n3' index='1' devices='a,b'/>\
        </fencing-topology>";
    for (levels, off, is_off) in
        [("", "a", true), ("", "-", false), (topology, "a", false), (topology, "ab", true)]
    {
        let config = config(&format!("<resources>{devices}</resources>{levels}"));
        let mut bench = Bench::new(&["n1", "n2"], &config);
        bench.confirm_devices("n3");
        bench.fencers[0].handle(at(0), Input::CheckPower { target: "n3".into(), timeout_ms: 3000 });
        bench.settle(|_, line| {
            let ip = line.split("ip=").nth(1).and_then(|rest| rest.chars().next());
            match ip.is_some_and(|ip| off.contains(ip)) {
                true => Err("off".into()),
                false => Ok("Status: ON".into()),
            }
        });
        assert_eq!(bench.log.iter().filter(|line| line.contains("action=status")).count(), 2);
        assert_eq!(bench.log.contains(&"n3 is off".to_owned()), is_off, "{levels} {off}");
    }
}

#[test]
fn node_never_powers_itself_off() {
    let config = config(&format!("<resources>{}</resources>", device("d", "pcmk_host_list=n1")));
    let mut bench = Bench::new(&["n1"], &config);
    bench.request("n1", "reboot");
    bench.settle(|_, _| unreachable!("nobody else is there"));
    let State::Failed(why) = &bench.ended[0].1.state else { panic!("{:?}", bench.ended) };
    assert!(why.contains("no other node"), "{why}");
    // Actions that only enable a node (unfencing) may be directed by the node itself.
    bench.request("n1", "on");
    bench.settle(|_, _| Ok(String::new()));
    assert_eq!(bench.log, ["n1: action=on plug=n1 port=n1"]);

    let mut bench = Bench::new(&["n1", "n2"], &config);
    bench.request("n1", "reboot");
    bench.settle(|_, _| Ok(String::new()));
    assert_eq!(bench.log, ["n2: action=reboot plug=n1 port=n1"]);
}

#[test]
fn fails_immediately_with_a_hint_without_a_device() {
    let mut bench = Bench::new(&["n1", "n2"], &config(""));
    bench.request("n3", "reboot");
    bench.settle(|_, _| unreachable!("there is no agent to run"));
    let State::Failed(why) = &bench.ended[0].1.state else { panic!("{:?}", bench.ended) };
    assert!(why.contains("pcmk_host_list"), "{why}");
}

#[test]
fn two_devices_of_a_level_are_both_off_before_one_is_on() {
    let devices = device("a", "pcmk_host_list=n3") + &device("b", "pcmk_host_list=n3");
    let config = config(&format!(
        "<resources>{devices}</resources><fencing-topology>\
         <fencing-level id='l' target='n3' index='1' devices='a,b'/></fencing-topology>"
    ));
    let mut bench = Bench::new(&["n1"], &config);
    bench.request("n3", "reboot");
    // A node that does not power on again is still fenced.
    bench.settle(|_, line| if line.contains("=on ") { Err("stuck".into()) } else { Ok("".into()) });
    let actions: Vec<&str> = bench.log.iter().map(|l| l[11..].split(' ').next().unwrap()).collect();
    assert_eq!(actions, ["off", "off", "on", "on", "on", "on"]);
    assert_eq!(bench.ended[0].1.state, State::Done);
}

#[test]
fn dynamic_host_list_is_queried_once() {
    let config = config(&format!("<resources>{}</resources>", device("d", "ip=x")));
    let mut bench = Bench::new(&["n1"], &config);
    for _ in 0..2 {
        bench.request("n3", "off");
        bench.settle(|_, _| Ok("n2,\nn3,\n".into()));
    }
    assert_eq!(bench.log.iter().filter(|l| l.contains("action=list")).count(), 1);
    assert_eq!(bench.log.iter().filter(|l| l.contains("action=off")).count(), 2);
}

#[test]
fn a_device_that_was_removed_while_an_operation_waited_is_not_asked() {
    let config = config(&format!("<resources>{}</resources>", device("d", "ip=x")));
    let mut bench = Bench::new(&["n1"], &config);
    bench.request("n3", "reboot");
    bench.request("n3", "off");
    let fencer = &mut bench.fencers[0];
    let effects: Vec<Effect> = std::iter::from_fn(|| fencer.poll_effect()).collect();
    for effect in effects {
        let Effect::Broadcast(message) = effect else { panic!("nothing runs yet") };
        fencer.handle(at(0), Input::Delivered("n1".into(), message));
    }
    fencer.handle(at(0), Input::Configure(Configuration::default()));
    bench.settle(|_, _| Ok("n3".into()));
    let errors: Vec<&State> = bench.ended.iter().map(|(_, record)| &record.state).collect();
    let [State::Failed(_), State::Failed(error)] = errors[..] else { panic!("{errors:?}") };
    assert!(error.contains("no configured device"), "{error}");
}

#[test]
fn extreme_device_parameters_are_clamped() {
    let params = "pcmk_host_list=n3 priority=-2147483648 pcmk_off_retries=4294967295";
    let resources = device("a", params) + &device("b", "pcmk_host_list=n3");
    let config = config(&format!("<resources>{resources}</resources>"));
    let mut bench = Bench::new(&["n1"], &config);
    bench.request("n3", "off");
    bench.settle(|_, _| Ok(String::new()));
    assert_eq!(bench.ended[0].1.device.as_deref(), Some("b"), "the higher priority is first");
    assert_eq!(config.devices["a"].tries("off"), 100);
}

#[test]
fn a_delay_is_waited_for() {
    let params = "pcmk_host_list=n3 pcmk_delay_base=5s";
    let config = config(&format!("<resources>{}</resources>", device("d", params)));
    let mut bench = Bench::new(&["n1"], &config);
    bench.request("n3", "off");
    bench.settle(|_, _| Ok(String::new()));
    assert_eq!(bench.now, 5000);
}

/// The delay lets the node with more important resources win a fence race.
#[test]
fn a_requested_delay_is_added_once_to_that_of_the_first_device() {
    let devices: String =
        ["d", "e"].iter().map(|id| device(id, "pcmk_host_list=n3 pcmk_delay_base=5s")).collect();
    let config = config(&format!("<resources>{devices}</resources>"));
    let mut bench = Bench::new(&["n1"], &config);
    bench.request_after("n3", "off", 10_000);
    let mut tries = 0;
    bench.settle(|_, _| {
        tries += 1;
        if tries < 3 { Err("it is broken".to_owned()) } else { Ok(String::new()) }
    });
    assert_eq!((tries, bench.now), (3, 20_000), "the second device waits for 5 s");
}

#[test]
fn operator_can_confirm_fencing() {
    let mut bench = Bench::new(&["n1"], &config(""));
    let incarnation = Some(Incarnation(3));
    let confirm = Input::Confirm { target: "n3".into(), incarnation, client: "root".into() };
    bench.fencers[0].handle(at(0), confirm);
    bench.settle(|_, _| unreachable!("there is no agent to run"));
    assert_eq!(bench.ended[0].1.state, State::Done);
    assert_eq!(
        bench.ended[0].1.incarnation, incarnation,
        "should that one be alive, it has to be told"
    );
    assert_eq!(bench.ended[0].1.device.as_deref(), Some("manual_ack"));
}

/// The device's monitor gets the planned parameters: the fence must run with the same ones.
#[test]
fn a_device_has_the_parameters_that_its_monitor_has() {
    let text = "<resources>\
        <primitive id='shared' class='stonith' type='fence_x'>\
          <instance_attributes id='s-p'><nvpair id='s-ip' name='ip' value='10.0.0.1'/>\
          </instance_attributes></primitive>\
        <primitive id='d' class='stonith' type='fence_x'>\
          <instance_attributes id='d-low' score='1'>\
            <nvpair id='d-low-u' name='user' value='low'/></instance_attributes>\
          <instance_attributes id='d-high' score='2'>\
            <nvpair id='d-high-u' name='user' value='high'/></instance_attributes>\
          <instance_attributes id='d-later' score='3'>\
            <rule id='r'><date_expression id='e' operation='gt' start='2030-01-01'/></rule>\
            <nvpair id='d-later-u' name='user' value='later'/></instance_attributes>\
          <instance_attributes id-ref='s-p'/></primitive>\
        <group id='off'><meta_attributes id='off-m'>\
            <nvpair id='off-r' name='target-role' value='Stopped'/></meta_attributes>\
          <primitive id='unused' class='stonith' type='fence_x'/></group>\
        </resources>";
    let config = config(text);
    let ids: Vec<&String> = config.devices.keys().collect();
    assert_eq!(ids, ["d", "shared"], "what its group stops is not used");
    let params: Vec<_> =
        config.devices["d"].params.iter().map(|(n, v)| format!("{n}={v}")).collect();
    assert_eq!(params, ["ip=10.0.0.1", "user=high"]);
}
