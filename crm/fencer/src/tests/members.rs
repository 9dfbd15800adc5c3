//! Members that join, restart or are lost during fencing.

use super::*;

#[test]
fn operation_of_a_lost_owner_fails_with_a_reason() {
    let config = config(&format!("<resources>{}</resources>", device("d", "pcmk_host_list=n1")));
    // n2 is lost or restarts before it learns that it owns the fencing of n1.
    let lost: [&[Input]; 2] = [
        &[Input::View(vec!["n1".into()])],
        &[Input::View(vec!["n1".into(), "n2".into()]), Input::Newcomers(vec!["n2".into()])],
    ];
    for inputs in lost {
        let mut bench = Bench::new(&["n1", "n2"], &config);
        bench.fencers.truncate(1);
        bench.request("n1", "reboot");
        let late = inputs.len() == 2;
        if late {
            bench.settle(|_, _| unreachable!("n2 directs it, and is gone"));
        }
        inputs.iter().for_each(|input| bench.fencers[0].handle(at(1), input.clone()));
        bench.settle(|_, _| unreachable!("nobody is there"));
        let [(tickets, record)] = &bench.ended[..] else { panic!("{:?}", bench.ended) };
        assert_eq!(*tickets, [1]);
        let State::Failed(why) = &record.state else { panic!("{record:?}") };
        assert_eq!(why, "node n2, which coordinated the operation, was lost");
    }
}

#[test]
fn a_restarted_member_is_not_waited_for_when_a_node_is_unfenced() {
    let config = config(&format!("<resources>{}</resources>", device("d", "pcmk_host_list=n3")));
    let mut bench = Bench::new(&["n1", "n2"], &config);
    bench.fencers.truncate(1);
    bench.request("n3", "on");
    // n2 tries after n1, but its daemon restarts before it replies.
    bench.run_until(1, |_, _| Err("no contact to the device".to_owned()));
    assert!(bench.ended.is_empty());
    let members = ["n1", "n2"].map(str::to_owned).to_vec();
    bench.fencers[0].handle(at(1), Input::Newcomers(vec!["n2".into()]));
    bench.fencers[0].handle(at(1), Input::View(members));
    bench.run_until(2, |_, _| unreachable!("n1 has tried it"));
    let [(_, record)] = &bench.ended[..] else { panic!("{:?}", bench.ended) };
    let State::Failed(why) = &record.state else { panic!("{record:?}") };
    assert!(why.contains("node n2 was restarted"), "{why}");
}

#[test]
fn joining_member_receives_the_history() {
    let config = config(&format!("<resources>{}</resources>", device("d", "pcmk_host_list=n3")));
    let mut bench = Bench::new(&["n1", "n2"], &config);
    for action in ["off", "on"] {
        bench.request("n3", action);
        bench.settle(|_, _| Ok(String::new()));
    }
    let members = ["n1", "n2", "n3"].map(str::to_owned).to_vec();
    // The targeted incarnation is still alive and learns that it was fenced.
    bench.fencers.push(Fencer::new("n3", Incarnation(1), 5_000_000));
    for fencer in &mut bench.fencers {
        fencer.handle(at(9), Input::View(members.clone()));
    }
    let told: Vec<Effect> = std::iter::from_fn(|| bench.fencers[0].poll_effect()).collect();
    let [Effect::Broadcast(message)] = &told[..] else { panic!("{told:?}") };
    for fencer in &mut bench.fencers {
        fencer.handle(at(9), Input::Delivered("n1".into(), message.clone()));
    }
    let histories: Vec<Vec<&Record>> =
        bench.fencers.iter().map(|fencer| fencer.history().collect()).collect();
    assert_eq!(histories[0].len(), 2);
    assert!(histories.iter().all(|h| *h == histories[0]), "{histories:?}");
    let learnt = bench.fencers[2].poll_effect();
    assert!(
        matches!(learnt, Some(Effect::Ended { record, .. }) if record.action == FenceAction::Off)
    );
    bench.fencers[2].handle(at(9), Input::Delivered("n1".into(), Message::Forget { target: None }));
    assert_eq!(bench.fencers[2].history().count(), 0);
}

/// Only a reboot is certain to stop those resources: fencing may only have revoked storage access.
#[test]
fn daemon_learns_of_fencing_of_a_predecessor_with_leftover_resources() {
    let config = config(&format!("<resources>{}</resources>", device("d", "pcmk_host_list=n3")));
    for (left_by, learns) in [(None, false), (Some(1), true), (Some(2), false)] {
        let mut bench = Bench::new(&["n1"], &config);
        for action in ["off", "on"] {
            bench.request("n3", action);
            bench.settle(|_, _| Ok(String::new()));
        }
        let members = ["n1", "n3"].map(str::to_owned).to_vec();
        bench.fencers[0].handle(at(9), Input::View(members.clone()));
        let Some(Effect::Broadcast(message)) = bench.fencers[0].poll_effect() else {
            panic!("it tells its history")
        };
        let incarnation = Incarnation(3);
        let mut next = Fencer::new("n3", incarnation, 0).with_left(left_by.map(Incarnation));
        next.handle(at(9), Input::View(members));
        next.handle(at(9), Input::Delivered("n1".into(), message));
        let learnt: Vec<Effect> = std::iter::from_fn(|| next.poll_effect()).collect();
        let is_own = |record: &Record| {
            record.action == FenceAction::Off && record.incarnation == Some(incarnation)
        };
        let of_fence = matches!(&learnt[..], [Effect::Ended { record, .. }] if is_own(record));
        assert_eq!((of_fence, learnt.is_empty()), (learns, !learns), "{left_by:?}: {learnt:?}");
    }
}

#[test]
fn member_joining_during_an_operation_merges_requests_consistently() {
    let config = config(&format!("<resources>{}</resources>", device("d", "pcmk_host_list=n4")));
    let mut bench = Bench::new(&["n1", "n2"], &config);
    let messages = |fencer: &mut Fencer| {
        let effects = std::iter::from_fn(|| fencer.poll_effect());
        let messages = effects.filter_map(|effect| match effect {
            Effect::Broadcast(message) => Some(message),
            _ => None,
        });
        messages.collect::<Vec<_>>()
    };
    let deliver = |bench: &mut Bench, told: Vec<Message>| {
        for message in told {
            for fencer in &mut bench.fencers {
                fencer.handle(at(9), Input::Delivered("n1".into(), message.clone()));
            }
        }
    };
    bench.request("n4", "off");
    let begin = messages(&mut bench.fencers[0]);
    deliver(&mut bench, begin);
    bench.fencers.push(Fencer::new("n3", Incarnation(1), 0));
    for fencer in &mut bench.fencers {
        fencer.handle(at(9), Input::Newcomers(vec!["n3".into()]));
        fencer.handle(at(9), Input::View(["n1", "n2", "n3"].map(str::to_owned).to_vec()));
    }
    let told = messages(&mut bench.fencers[0]);
    deliver(&mut bench, told);
    bench.request("n4", "off");
    let twin = messages(&mut bench.fencers[0]);
    deliver(&mut bench, twin);
    for fencer in &bench.fencers {
        assert_eq!(fencer.pending.len(), 1, "{}", fencer.local);
    }
}

/// A history sent for an earlier view may be delivered after an end that the new member missed.
#[test]
fn later_history_ends_a_pending_operation_on_a_new_member() {
    let config = config(&format!("<resources>{}</resources>", device("d", "pcmk_host_list=n3")));
    let mut bench = Bench::new(&["n1"], &config);
    bench.request("n3", "reboot");
    bench.settle(|_, _| Ok(String::new()));
    let done = bench.ended[0].1.clone();
    let mut newcomer = Fencer::new("n2", Incarnation(1), 0);
    newcomer.handle(at(0), Input::View(vec!["n1".into(), "n2".into()]));
    newcomer.handle(at(0), Input::Newcomers(vec!["n1".into()]));
    for record in [Record { state: State::Pending, ..done.clone() }, done] {
        let history = Message::History(vec![record.clone()]);
        newcomer.handle(at(0), Input::Delivered("n1".into(), history));
        assert!(newcomer.history().eq([&record]));
    }
}
