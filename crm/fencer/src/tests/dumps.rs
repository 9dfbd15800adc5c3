//! Crash dump notifications (`fence_kdump`).

use super::*;

/// `dump` listens for crash dumps of n3, and is tried before `power`, which powers it off.
fn bench(members: &[&str]) -> Bench {
    let listener = device("dump", "pcmk_host_list=n3 ip=dump").replace("fence_x", "fence_kdump");
    let power = device("power", "pcmk_host_list=n3 ip=power");
    let text = format!(
        "<resources>{listener}{power}</resources><fencing-topology>\
         <fencing-level id='l1' target='n3' index='1' devices='dump'/>\
         <fencing-level id='l2' target='n3' index='2' devices='power'/></fencing-topology>"
    );
    Bench::new(members, &config(&text))
}

/// Returns the devices that were used and their executors.
fn used(bench: &Bench) -> Vec<String> {
    let word = |line: &str, name: &str| {
        line.split(name)
            .nth(1)
            .and_then(|rest| rest.split(' ').next())
            .unwrap_or_default()
            .to_owned()
    };
    bench.log.iter().map(|l| format!("{} {}", &l[..2], word(l, "ip="))).collect()
}

#[test]
fn a_node_that_writes_a_crash_dump_is_fenced_and_keeps_its_power() {
    let mut bench = bench(&["n1", "n2"]);
    bench.request("n3", "reboot");
    bench.settle(|_, _| Ok(String::new()));
    assert_eq!(used(&bench), ["n1 dump"]);
    assert_eq!(bench.ended[0].1.state, State::Done);
    let told = bench
        .said
        .iter()
        .any(|line| line.starts_with("n3 is writing a crash dump, as reported by dump"));
    assert!(told, "{:?}", bench.said);
}

#[test]
fn node_without_a_dump_is_powered_off_after_one_listener_fails() {
    let mut bench = bench(&["n1", "n2"]);
    bench.request("n3", "reboot");
    bench.settle(|_, line| match line.contains("ip=dump") {
        true => Err("no message".into()),
        false => Ok(String::new()),
    });
    assert_eq!(used(&bench), ["n1 dump", "n1 power"]);
    assert_eq!(bench.ended[0].1.state, State::Done);
}

/// Dump notifications can be spoofed.
#[test]
fn dump_listener_is_skipped_for_a_member() {
    let mut bench = bench(&["n1", "n2", "n3"]);
    bench.request("n3", "reboot");
    bench.settle(|_, _| Err("it is broken".into()));
    assert!(!used(&bench).iter().any(|used| used.contains("dump")), "{:?}", bench.log);
    let State::Failed(why) = &bench.ended[0].1.state else { panic!("{:?}", bench.ended) };
    assert!(why.contains("skipping dump") && why.contains("a cluster member"), "{why}");
}

#[test]
fn dump_listener_is_skipped_for_a_powered_off_node() {
    let mut bench = bench(&["n1", "n2"]);
    bench.confirm_devices("n3");
    bench.fencers[0].handle(at(0), Input::CheckPower { target: "n3".into(), timeout_ms: 3000 });
    bench.settle(|_, _| Err("off".into()));
    bench.log.clear();
    bench.request("n3", "reboot");
    bench.settle(|_, _| Ok(String::new()));
    assert_eq!(used(&bench), ["n1 power"]);

    // The result is outdated once the node has rejoined.
    for members in [&["n1", "n2", "n3"][..], &["n1", "n2"]] {
        let members = members.iter().map(|name| (*name).to_owned()).collect();
        bench.fencers[0].handle(at(0), Input::View(members));
    }
    bench.log.clear();
    bench.request("n3", "reboot");
    bench.settle(|_, _| Ok(String::new()));
    assert_eq!(used(&bench), ["n1 dump"]);
}

#[test]
fn dump_notification_is_ignored_after_the_node_rejoins() {
    let mut bench = bench(&["n1"]);
    bench.request("n3", "off");
    let fencer = &mut bench.fencers[0];
    let mut uses = Vec::new();
    while let Some(effect) = fencer.poll_effect() {
        match effect {
            Effect::Broadcast(message) => {
                fencer.handle(at(0), Input::Delivered("n1".into(), message));
            }
            Effect::Run { run, device, .. } => {
                if device == "dump" {
                    fencer.handle(at(0), Input::View(vec!["n1".into(), "n3".into()]));
                }
                uses.push(device);
                fencer.handle(at(0), Input::Finished { run, result: Ok(String::new()) });
            }
            _ => {}
        }
    }
    assert_eq!(uses, ["dump", "power"]);
}

#[test]
fn dump_listener_alone_does_not_make_a_node_fence_ready() {
    let mut bench = bench(&["n1", "n3"]);
    for fencer in &mut bench.fencers {
        fencer.handle(at(0), Input::VerifyEvery(Some(Duration::from_secs(100))));
    }
    bench.run_until(200_000, |_, line| match line.contains("ip=power") {
        true => Err("no answer".into()),
        false => Ok(String::new()),
    });
    let states: Vec<Ready> = bench.fencers[0].readiness().into_iter().map(|r| r.state).collect();
    assert_eq!(states, [Ready::No, Ready::No], "n1 has no device at all");
}
