use super::*;

fn at(ms: u64) -> Instant {
    Instant(ms * 1_000_000)
}

fn written(attributes: &mut Attributes) -> Vec<(String, Option<String>)> {
    let mut out = Vec::new();
    while let Some(effect) = attributes.poll_effect() {
        if let Effect::Write(list) = effect {
            out.extend(list.into_iter().map(|w| (w.name, w.value)));
        }
    }
    out
}

fn update(update: Update) -> Input {
    Input::Delivered("n1".into(), Message::Update(vec![update]))
}

fn view(id: u64, members: &[&str], apart: bool) -> Input {
    let members: Vec<String> = members.iter().map(|m| (*m).to_owned()).collect();
    let nodes = (1..=9).map(|n| format!("n{n}")).collect();
    let speaker = members.first().cloned();
    Input::View { id, speaker, members, nodes, apart, was_quorate: true }
}

fn own(sender: &str, view: u64, values: &[(&str, &str)]) -> Input {
    let values = values.iter().map(|(name, value)| Update {
        dampening: Dampening::Set(0),
        ..Update::set(sender, name, value)
    });
    let own = Message::Own { view, values: values.collect(), was_quorate: true };
    Input::Delivered(sender.into(), own)
}

fn writer() -> Attributes {
    let mut attributes = Attributes::new("n1");
    attributes.handle(at(0), view(1, &["n1", "n2"], true));
    attributes.handle(at(0), own("n1", 1, &[]));
    attributes.handle(at(0), own("n2", 1, &[]));
    attributes.handle(at(0), Input::Writer(true));
    written(&mut attributes);
    attributes
}

/// Replicas, and the messages broadcast in the order of the ring.
struct Members(BTreeMap<String, Attributes>);

impl Members {
    fn new(names: &[&str]) -> Members {
        Members(names.iter().map(|n| ((*n).to_owned(), Attributes::new(n))).collect())
    }

    /// A view of these replicas, each with its transitional members.
    fn view(&mut self, id: u64, groups: &[&[&str]]) -> Vec<String> {
        let members = groups.concat();
        for (group, name) in groups.iter().flat_map(|group| group.iter().map(move |n| (group, n))) {
            let mut view = view(id, &members, groups.len() > 1);
            if let Input::View { speaker, was_quorate, .. } = &mut view {
                *speaker = group.first().map(|first| (*first).to_owned());
                *was_quorate = 2 * group.len() > members.len();
            }
            self.0.get_mut(*name).expect("a node").handle(at(id), view);
        }
        self.settle(&members)
    }

    fn update(&mut self, members: &[&str], node: &str, name: &str, change: &str) -> Vec<String> {
        let update = update(Update::new(node, name, Change::parse(change)));
        for member in members {
            self.0.get_mut(*member).expect("a node").handle(at(0), update.clone());
        }
        self.settle(members)
    }

    /// Delivers all messages to all replicas; returns the errors.
    fn settle(&mut self, members: &[&str]) -> Vec<String> {
        let mut errors = Vec::new();
        loop {
            let mut said = Vec::new();
            for name in members {
                while let Some(effect) = self.0.get_mut(*name).expect("a node").poll_effect() {
                    match effect {
                        Effect::Broadcast(message) => said.push(((*name).to_owned(), message)),
                        Effect::Error(text) => errors.push(text),
                        Effect::Write(_) | Effect::Log(_) => {}
                    }
                }
            }
            if said.is_empty() {
                return errors;
            }
            for (sender, message) in said {
                for name in members {
                    let input = Input::Delivered(sender.clone(), message.clone());
                    self.0.get_mut(*name).expect("a node").handle(at(0), input);
                }
            }
        }
    }

    fn same(&self, members: &[&str]) {
        let all: Vec<_> = members.iter().map(|m| self.0[*m].agreed()).collect();
        assert!(all[0].is_some());
        assert!(all.iter().all(|a| *a == all[0]), "{all:#?}");
    }
}

#[test]
fn the_attributes_of_a_remote_node_outlive_all_members_that_have_set_them() {
    let mut members = Members::new(&["n1", "n2", "n3"]);
    members.view(1, &[&["n1"], &["n2"]]);
    members.update(&["n1", "n2"], "far", "ping", "100");
    members.view(2, &[&["n2"]]);
    members.view(3, &[&["n2"], &["n3"]]);
    members.view(4, &[&["n3"]]);
    assert_eq!(members.0["n3"].get("far", "ping"), Some("100"));
    let errors = members.view(5, &[&["n3"], &["n1"]]);
    assert_eq!(errors, Vec::<String>::new());
    members.same(&["n1", "n3"]);
}

#[test]
fn deleted_remote_attribute_is_not_restored_by_a_rejoining_member() {
    let all = ["n1", "n2", "n3"];
    let mut members = Members::new(&all);
    members.view(1, &[&["n1"], &["n2"], &["n3"]]);
    members.update(&all, "far", "shutdown", "1");
    members.view(2, &[&["n2", "n3"]]);
    let delete = update(Update::new("far", "shutdown", Change::Delete));
    for name in ["n2", "n3"] {
        members.0.get_mut(name).expect("a node").handle(at(0), delete.clone());
    }
    members.view(3, &[&["n1"], &["n2", "n3"]]);
    assert_eq!(members.0["n2"].get("far", "shutdown"), None);
    members.same(&all);
}

#[test]
fn rejoining_node_converges_on_the_same_table() {
    let all = ["n1", "n2", "n3"];
    let mut members = Members::new(&all);
    members.view(1, &[&["n1"], &["n2"], &["n3"]]);
    members.update(&all, "n3", "fail-count-r", "1");
    members.update(&all, "n2", "ping", "100");
    members.update(&all, "n1", "old", "1");
    members.same(&all);
    // The paused node installs no view without the others, so its membership appears unchanged.
    members.view(2, &[&["n1", "n2"]]);
    members.update(&["n1", "n2"], "n2", "ping", "200");
    members.update(&["n1", "n2"], "n1", "new", "1");
    let delete = update(Update::new("n1", "old", Change::Delete));
    for name in ["n1", "n2"] {
        members.0.get_mut(name).expect("a node").handle(at(0), delete.clone());
    }
    let errors = members.view(3, &[&["n1", "n2"], &["n3"]]);
    assert_eq!(errors, Vec::<String>::new());
    members.same(&all);
    for name in all {
        let replica = &members.0[name];
        assert_eq!(replica.get("n3", "fail-count-r"), Some("1"), "its own values it knows best");
        assert_eq!(replica.get("n2", "ping"), Some("200"));
        assert_eq!((replica.get("n1", "old"), replica.get("n1", "new")), (None, Some("1")));
    }
}

#[test]
fn updates_during_a_merge_are_not_lost() {
    let mut attributes = Attributes::new("n1");
    attributes.handle(at(1), view(1, &["n1", "n2"], true));
    attributes.handle(at(1), own("n1", 1, &[]));
    attributes.handle(at(1), update(Update::set("n2", "a", "new")));
    attributes.handle(at(1), update(Update::new("n2", "fails", Change::Add(1))));
    assert_eq!(attributes.get("n2", "a"), Some("new"), "it is there at once");
    assert_eq!(attributes.agreed(), None);
    attributes.handle(at(1), own("n2", 1, &[("a", "old"), ("b", "1"), ("fails", "4")]));
    assert_eq!(attributes.get("n2", "a"), Some("new"));
    assert_eq!(attributes.get("n2", "b"), Some("1"));
    assert_eq!(attributes.get("n2", "fails"), Some("5"));
    assert!(attributes.agreed().is_some());
}

#[test]
fn merge_ignores_values_from_other_views_and_other_senders() {
    let mut attributes = Attributes::new("n1");
    attributes.handle(at(1), view(2, &["n1", "n2"], true));
    attributes.handle(at(1), own("n1", 2, &[]));
    attributes.handle(at(1), own("n2", 1, &[("a", "1")]));
    attributes.handle(at(1), own("n3", 2, &[("a", "1")]));
    assert_eq!(attributes.agreed(), None);
    attributes.handle(at(1), own("n2", 2, &[]));
    assert!(attributes.agreed().is_some());
    assert_eq!(attributes.all().count(), 0);
}

#[test]
fn diverged_replicas_log_an_error_and_converge() {
    let all = ["n1", "n2"];
    let mut members = Members::new(&all);
    members.view(1, &[&["n1"], &["n2"]]);
    members.update(&all, "n1", "a", "1");
    // A change that only one replica has received.
    members.update(&["n2"], "n1", "a", "2");
    let errors = members.view(2, &[&all]);
    assert_eq!(errors.len(), 1, "{errors:?}");
    assert!(errors[0].contains("attributes of n1 differs from"), "{errors:?}");
    members.same(&all);
    assert_eq!(members.0["n2"].get("n1", "a"), Some("1"), "as its own node has it");
    assert_eq!(members.view(3, &[&all]), Vec::<String>::new());
}

/// Removing an attribute must leave the same state on every member.
#[test]
fn writer_and_others_have_the_same_table_after_an_attribute_was_removed() {
    let all = ["n1", "n2"];
    let mut members = Members::new(&all);
    members.view(1, &[&["n1"], &["n2"]]);
    members.0.get_mut("n1").expect("a node").handle(at(0), Input::Writer(true));
    let private = Update { private: true, ..Update::set("n1", "a", "1") };
    for change in [private, Update::new("n1", "a", Change::Delete)] {
        for name in all {
            members.0.get_mut(name).expect("a node").handle(at(0), update(change.clone()));
        }
    }
    members.view(2, &[&all]);
    members.update(&all, "n1", "a", "2");
    members.same(&all);
}

#[test]
fn buffered_changes_are_bounded_if_a_member_never_sends_its_values() {
    let mut attributes = Attributes::new("n1");
    attributes.handle(at(1), view(1, &["n1", "n2"], true));
    let large = "x".repeat(9 << 20);
    let mut errors = Vec::new();
    for n in 0..20 {
        attributes.handle(at(1), update(Update::set("n1", &format!("a{}", n % 2), &large)));
        while let Some(effect) = attributes.poll_effect() {
            errors.extend(match effect {
                Effect::Error(text) => Some(text),
                _ => None,
            });
        }
    }
    assert_eq!(errors.len(), 1, "{errors:?}");
    assert!(errors[0].contains("were received from n1, n2,"), "{errors:?}");
    assert!(attributes.merge.is_none());
}

#[test]
fn counters_count_up_to_infinity() {
    let mut attributes = writer();
    for (value, expected) in
        [("value++", "1"), ("value+=5", "6"), ("INFINITY", "INFINITY"), ("value++", "INFINITY")]
    {
        let change = Change::parse(value);
        attributes.handle(at(1), update(Update::new("n2", "fail-count-x", change)));
        assert_eq!(attributes.get("n2", "fail-count-x"), Some(expected));
    }
}

#[test]
fn dampening_writes_the_last_value_once() {
    let mut attributes = writer();
    for (ms, value) in [(0, "1"), (50, "2"), (90, "3")] {
        let mut change = Update::set("n1", "ping", value);
        change.dampening = Dampening::Set(100);
        attributes.handle(at(ms), update(change));
    }
    assert_eq!(written(&mut attributes), []);
    assert_eq!(attributes.poll_timeout(), Some(at(190)));
    attributes.handle_timeout(at(190));
    assert_eq!(written(&mut attributes), [("ping".into(), Some("3".into()))]);
    assert_eq!(attributes.poll_timeout(), None);
}

#[test]
fn lost_node_values_are_removed_and_restored_on_rejoin() {
    let mut attributes = writer();
    attributes.handle(at(0), update(Update::set("n2", "a", "1")));
    written(&mut attributes);
    attributes.handle(at(1), view(2, &["n1"], false));
    assert_eq!(attributes.get("n2", "a"), None);
    attributes.handle(at(2), view(3, &["n1", "n2"], true));
    attributes.handle(at(3), own("n1", 3, &[]));
    attributes.handle(at(3), own("n2", 3, &[("b", "2")]));
    assert_eq!(written(&mut attributes), [("b".into(), Some("2".into()))]);
}

#[test]
fn stale_attributes_are_removed_from_the_cib() {
    let mut attributes = writer();
    attributes.handle(at(0), update(Update::set("n2", "a", "1")));
    written(&mut attributes);
    let stored = |name: &str| Written {
        node: "n2".into(),
        name: name.into(),
        value: None,
        set: Some("status-2".into()),
        utilization: false,
    };
    attributes.handle(at(1), Input::Stored(vec![stored("a"), stored("stale")]));
    assert_eq!(written(&mut attributes), [("stale".into(), None)]);
}

#[test]
fn initial_attributes_are_broadcast_and_written() {
    let mut alone = Attributes::new("n1").with_own("set", "1");
    alone.handle(at(0), view(1, &["n1"], false));
    alone.poll_effect();
    alone.handle(at(0), own("n1", 1, &[("set", "1")]));
    alone.handle(at(0), Input::Writer(true));
    assert_eq!(written(&mut alone), [("set".into(), Some("1".into()))]);
    alone.handle(at(1), view(2, &["n1", "n2"], true));
    let values = vec![Update { dampening: Dampening::Set(0), ..Update::set("n1", "set", "1") }];
    let told = Effect::Broadcast(Message::Own { view: 2, values, was_quorate: true });
    assert_eq!(alone.poll_effect(), Some(told));
}

#[test]
fn private_attributes_stay_out_of_the_cib() {
    let mut attributes = writer();
    let mut secret = Update::set("n1", "a", "1");
    secret.private = true;
    attributes.handle(at(0), update(secret));
    assert_eq!(written(&mut attributes), []);
    assert_eq!(attributes.get("n1", "a"), Some("1"));
}

/// `attrd_updater(8)`: `--update` with `--delay` does not change the delay of an existing attribute;
/// `--update-both` does.
#[test]
fn only_a_new_attribute_takes_the_dampening_of_an_update() {
    let mut attributes = writer();
    for (ms, value, dampening, due) in [
        (0, "1", Dampening::Initial(100), 100),
        (200, "2", Dampening::Initial(500), 300),
        (400, "3", Dampening::Set(500), 900),
        (1000, "4", Dampening::Keep, 1500),
    ] {
        attributes.handle(at(ms), update(Update { dampening, ..Update::set("n1", "a", value) }));
        assert_eq!(attributes.poll_timeout(), Some(at(due)), "{value}");
        attributes.handle_timeout(at(due));
    }
}

#[test]
fn cannot_change_the_dampening_of_a_missing_attribute() {
    let mut attributes = writer();
    let change = Update { dampening: Dampening::Set(5000), ..Update::new("n1", "a", Change::Keep) };
    attributes.handle(at(0), update(change));
    let said = attributes.poll_effect();
    assert!(
        matches!(&said, Some(Effect::Log(text)) if text.contains("does not exist")),
        "{said:?}"
    );
    attributes.handle(at(0), update(Update::set("n1", "a", "1")));
    assert_eq!(written(&mut attributes), [("a".into(), Some("1".into()))], "it does not wait");
}

#[test]
fn utilization_attribute_keeps_its_kind() {
    let mut attributes = writer();
    let capacity = Update { utilization: true, ..Update::set("n1", "cpu", "4") };
    attributes.handle(at(0), update(capacity));
    attributes.handle(at(0), update(Update::set("n1", "cpu", "8")));
    attributes.handle(at(0), update(Update::new("n1", "cpu", Change::Delete)));
    let effects = std::iter::from_fn(|| attributes.poll_effect());
    let written: Vec<Written> = effects
        .filter_map(|e| if let Effect::Write(w) = e { Some(w) } else { None })
        .flatten()
        .collect();
    assert_eq!(written.len(), 3);
    assert!(written.iter().all(|written| written.utilization), "{written:?}");
}

#[test]
fn a_changed_delay_writes_the_waiting_change() {
    let mut attributes = writer();
    let mut change = |ms, change, dampening| {
        let change = Update { dampening, ..Update::new("n1", "link", change) };
        attributes.handle(at(ms), update(change));
        let values: Vec<_> = written(&mut attributes).into_iter().map(|(_, value)| value).collect();
        (values, attributes.poll_timeout())
    };
    let set = |value: &str| Change::Set(value.to_owned());
    assert_eq!(change(0, set("5"), Dampening::Set(1000)), (vec![], Some(at(1000))));
    assert_eq!(change(1, Change::Keep, Dampening::Set(1000)), (vec![], Some(at(1000))));
    // The new value waits for the new delay.
    let five = vec![Some("5".to_owned())];
    assert_eq!(change(2, set("6"), Dampening::Set(2000)), (five, Some(at(2002))));
    assert_eq!(change(3, Change::Delete, Dampening::Keep), (vec![], Some(at(2003))));
    assert_eq!(change(4, Change::Keep, Dampening::Set(0)), (vec![None], None));
}
