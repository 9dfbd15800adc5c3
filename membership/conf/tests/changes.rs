//! Tests for online configuration changes and the agreement protocol.

use std::collections::BTreeMap;
use std::time::Duration;

use membership_base::{Instant, NodeId};
use membership_conf::agreement::{
    Adoption, Agreement, CHECK_MAX, ConfigSummary, Effect, Message, Proposal, compare, identity,
    identity_of_votes,
};
use membership_conf::{Config, changes, parse};

fn conf(totem: &str, nodes: &[(u32, &str)]) -> Config {
    let node = |(id, name): &(u32, &str)| {
        format!("node {{\nnodeid: {id}\nname: {name}\nring0_addr: 10.0.0.{id}\n}}\n")
    };
    let nodes: String = nodes.iter().map(node).collect();
    let text = format!(
        "totem {{\ncluster_name: a\n{totem}\n}}\nnodelist {{\n{nodes}}}\n\
         quorum {{\nprovider: corosync_votequorum\n}}\n"
    );
    parse(&text).expect("the file is right")
}

const THREE: [(u32, &str); 3] = [(1, "one"), (2, "two"), (3, "three")];

fn said(running: &Config, new: &Config) -> String {
    let lines: Vec<String> = match changes(running, new, NodeId(1)) {
        Ok(changes) => changes.iter().map(ToString::to_string).collect(),
        Err(fixed) => fixed.iter().map(ToString::to_string).collect(),
    };
    lines.join("\n")
}

#[test]
fn lists_changes_regardless_of_file_order() {
    let running = conf("token: 1000", &THREE);
    let moved = conf("token: 1000", &[THREE[2], THREE[0], THREE[1]]);
    assert_eq!(said(&running, &moved), "");
    let new = conf("hold: 50", &[THREE[0], THREE[1], (4, "four")]);
    assert_eq!(
        said(&running, &new),
        "node three (id 3) is removed\nnode four (id 4) is added\n\
         totem.hold changes from the default to 50\n\
         totem.token changes from 1000 to the default"
    );
}

#[test]
fn rejects_restart_only_changes_with_reason() {
    let running = conf("", &THREE);
    for (new, reason) in [
        (conf("cluster_name: b", &THREE), "totem.cluster_name cannot be changed"),
        (conf("transport: udpu", &THREE), "totem.transport cannot be changed"),
        (conf("secauth: off", &THREE), "encryption cannot be changed"),
        (conf("", &THREE[1..]), "nodeid 1 of the local node cannot be changed"),
        (conf("", &[THREE[0], (2, "zwei")]), "the name of node two cannot be changed"),
    ] {
        let text = said(&running, &new);
        assert!(text.contains(reason) && text.contains("while the cluster is running"), "{text}");
    }
}

#[test]
fn lists_host_settings_that_need_a_restart() {
    let with = |sections: &str| {
        let nodes = "nodelist {\nnode {\nnodeid: 1\nring0_addr: one\n}\n}\n";
        parse(&format!("{nodes}{sections}")).expect("the file is right")
    };
    let running = with("");
    let cases: [(&str, &[&str]); 3] = [
        ("logging {\ndebug: on\n}\nsystem {\nsched_rr: yes\n}\n", &[]),
        ("system {\nsched_rr: no\npriority: max\n}\n", &["system.sched_rr", "system.priority"]),
        (
            "resources {\nwatchdog_device: /dev/watchdog\nwatchdog_timeout: 9\n}\n",
            &["resources.watchdog_device", "resources.watchdog_timeout"],
        ),
    ];
    for (sections, names) in cases {
        let new = with(sections);
        assert_eq!(running.changes_for_restart(&new), names, "{sections}");
        assert_eq!(said(&running, &new), "", "nothing is refused");
    }
}

/// Connected members with a totally ordered message queue.
struct Members {
    all: BTreeMap<NodeId, Agreement>,
    order: Vec<(NodeId, Message)>,
    done: Vec<(u32, &'static str)>,
    problems: BTreeMap<u32, String>,
    answer: Option<Result<(), String>>,
    /// The file that proposals carry.
    text: Option<String>,
    adoption: Option<Adoption>,
}

impl Members {
    fn new() -> Members {
        let ids: Vec<NodeId> = (1..=3).map(NodeId).collect();
        let member = |id: &NodeId| {
            let mut agreement = Agreement::new(*id);
            agreement.view(7, &ids);
            (*id, agreement)
        };
        let all = ids.iter().map(member).collect();
        let (order, done, problems) = Default::default();
        Members { all, order, done, problems, answer: None, text: None, adoption: None }
    }

    fn propose(&mut self, id: u32) -> bool {
        let proposal = Proposal {
            settings: BTreeMap::new(),
            text: self.text.clone(),
            key: None,
            aligns: false,
            generation: 0,
        };
        self.all.get_mut(&NodeId(id)).expect("a member").propose(proposal)
    }

    /// Members that have adopted a file from the first one.
    fn storing() -> Members {
        let mut members = Members { text: Some("file".to_owned()), ..Members::new() };
        members.install_view(8);
        assert!(members.propose(1));
        members.run(&[]);
        members
    }

    fn install_view(&mut self, id: u64) {
        for agreement in self.all.values_mut() {
            agreement.view(id, &[1, 2, 3].map(NodeId));
        }
    }

    fn store(&mut self, id: u32, problem: Option<&str>) {
        let member = self.all.get_mut(&NodeId(id)).expect("a member");
        member.stored(self.adoption.expect("an adoption"), problem.map(str::to_owned));
        self.run(&[]);
    }

    /// Executes all effects; the `stuck` members never finish their check.
    fn run(&mut self, stuck: &[u32]) {
        loop {
            for (id, agreement) in &mut self.all {
                while let Some(effect) = agreement.poll_effect() {
                    match effect {
                        Effect::Send(message) => self.order.push((*id, message)),
                        Effect::Check(number, _) if !stuck.contains(&id.0) => {
                            agreement.checked(number, self.problems.get(&id.0).cloned());
                        }
                        Effect::Check(..) => {}
                        Effect::Adopt(adoption) => {
                            self.adoption = Some(adoption);
                            self.done.push((id.0, "adopts"));
                        }
                        Effect::NotStored(problems) => {
                            let nodes: Vec<u32> =
                                problems.iter().filter_map(|p| Some(p.node?.0)).collect();
                            self.answer = Some(Err(format!("not stored on {nodes:?}")));
                        }
                        Effect::Discard { .. } => self.done.push((id.0, "discards")),
                        Effect::Answer(result) => {
                            let text = |p: &membership_conf::agreement::Problem| {
                                format!("{:?}: {}", p.node.map(|n| n.0), p.text)
                            };
                            let words = |all: Vec<_>| all.iter().map(text).collect::<String>();
                            self.answer = Some(result.map_err(words));
                        }
                    }
                }
            }
            if self.order.is_empty() {
                return;
            }
            let (sender, message) = self.order.remove(0);
            for agreement in self.all.values_mut() {
                agreement.delivered(Instant(0), sender, message.clone());
            }
        }
    }
}

#[test]
fn all_members_adopt_a_configuration_or_none_does() {
    let mut members = Members::new();
    assert!(members.propose(2) && !members.propose(2), "one at a time");
    members.run(&[]);
    assert_eq!(members.done, [(1, "adopts"), (2, "adopts"), (3, "adopts")]);
    assert_eq!(members.answer, Some(Ok(())));

    let mut members = Members::new();
    members.problems.insert(3, "its file differs".into());
    assert!(members.propose(1));
    members.run(&[]);
    assert_eq!(members.done, [(1, "discards"), (2, "discards"), (3, "discards")]);
    assert_eq!(members.answer, Some(Err("Some(3): its file differs".into())));
}

#[test]
fn new_files_are_acknowledged_only_once_all_members_have_stored_them() {
    let mut members = Members::storing();
    members.store(1, None);
    members.install_view(9);
    members.store(2, None);
    assert_eq!(members.answer, None);

    members.store(3, None);
    assert_eq!(members.answer, Some(Ok(())));
}

#[test]
fn members_that_fail_to_store_files_or_stay_silent_are_named() {
    let mut members = Members::storing();
    members.store(1, None);
    members.store(2, Some("I/O error"));

    let proposer = members.all.get_mut(&NodeId(1)).expect("a member");
    proposer.handle_timeout(proposer.poll_timeout().expect("a deadline"));
    members.run(&[]);
    assert_eq!(members.answer, Some(Err("not stored on [2, 3]".to_owned())));
}

#[test]
fn reports_member_whose_check_times_out() {
    let mut members = Members::new();
    assert!(members.propose(1));
    members.run(&[2]);
    assert_eq!((members.done.len(), &members.answer), (0, &None));
    let late = members.all.get_mut(&NodeId(2)).expect("a member");
    assert_eq!(late.poll_timeout(), Some(Instant(0) + CHECK_MAX));
    late.handle_timeout(Instant(0) + CHECK_MAX + Duration::from_secs(1));
    assert!(!late.checked(1, None), "too late");
    members.run(&[]);
    let answer = members.answer.expect("an answer").expect_err("a refusal");
    assert!(answer.starts_with("Some(2): reading the configuration files timed out"), "{answer}");
}

#[test]
fn membership_change_aborts_agreement() {
    let mut members = Members::new();
    assert!(members.propose(1));
    members.run(&[2]);
    for agreement in members.all.values_mut() {
        agreement.view(8, &[NodeId(1), NodeId(2)]);
        assert!(!agreement.checked(1, None));
    }
    members.run(&[]);
    assert_eq!(members.done, [(1, "discards"), (2, "discards"), (3, "discards")]);
    let answer = members.answer.take().expect("an answer").expect_err("a refusal");
    assert!(answer.contains("the membership changed"), "{answer}");
    let old = Message::Checked { view: 7, problem: None };
    members.order.push((NodeId(2), old));
    assert!(members.propose(1), "the next one is not disturbed by late answers");
}

#[test]
fn quorate_configuration_wins_then_newest() {
    let [old, new] = ["", "token: 500"].map(|t| identity(&conf(t, &THREE).shared_settings()));
    assert_ne!(old, new);
    let votes = identity_of_votes(&conf("token: 500", &THREE).shared_settings());
    assert_eq!(votes, identity_of_votes(&conf("", &THREE).shared_settings()));
    assert_ne!(votes, identity_of_votes(&conf("", &THREE[1..]).shared_settings()));
    let one = ConfigSummary { identity: old, votes, generation: 4 };
    let two = ConfigSummary { identity: new, votes, generation: 1 << 40 };
    assert_eq!([one, two].map(|s| ConfigSummary::decode(s.encode())), [one, two]);
    let all = [one, two, two];
    let all: BTreeMap<NodeId, ConfigSummary> = (1..).map(NodeId).zip(all).collect();
    let compare = |all, was_quorate: fn(NodeId) -> bool| {
        let verdict = compare(9, NodeId(3), two, all, was_quorate)?;
        Some((verdict.reference, verdict.valid, verdict.is_effective))
    };
    assert_eq!(compare(&all, |_| false), Some((NodeId(2), two, true)));
    assert_eq!(compare(&all, |node| node == NodeId(1)), Some((NodeId(1), one, false)));
    assert_eq!(compare(&BTreeMap::new(), |_| true), None);
}
