//! Nodes that have to be unfenced again.

use super::*;

/// `n1` and `n2` are members. `n3` is fenced by these devices, of which `scsi` unfences.
fn bench(level: &str) -> Bench {
    let scsi = device("scsi", "pcmk_host_list=n3 kind=storage").replace(
        "</primitive>",
        "<meta_attributes id='m'><nvpair id='u' name='provides' value='unfencing'/>\
         </meta_attributes></primitive>",
    );
    let power = device("power", "pcmk_host_list=n3 kind=power");
    let config = config(&format!(
        "<resources>{scsi}{power}</resources><fencing-topology>\
         <fencing-level id='l' target='n3' index='1' devices='{level}'/></fencing-topology>"
    ));
    Bench::new(&["n1", "n2"], &config)
}

fn power_fails(_: &str, options: &str) -> Result<String, String> {
    if options.contains("kind=power") { Err("no answer".to_owned()) } else { Ok(String::new()) }
}

/// The members that report `n3` as locked out when it returns.
fn reporters(bench: &mut Bench) -> Vec<String> {
    bench.locked_out.clear();
    for fencer in &mut bench.fencers {
        fencer.handle(at(bench.now), Input::Newcomers(vec!["n3".into()]));
    }
    bench.settle(|_, _| Ok(String::new()));
    assert!(bench.locked_out.iter().all(|(_, target)| target == "n3"));
    bench.locked_out.iter().map(|(member, _)| member.clone()).collect()
}

#[test]
fn a_failed_fence_locks_the_node_out_until_it_is_unfenced() {
    let mut bench = bench("scsi,power");
    assert!(reporters(&mut bench).is_empty());
    bench.request("n3", "off");
    bench.settle(power_fails);
    assert!(matches!(bench.ended[0].1.state, State::Failed(_)));
    assert_eq!(bench.locked_out.len(), 2, "at once, as it may be a remote node");
    assert_eq!(reporters(&mut bench), ["n1", "n2"]);
    let mut unfenced = bench.ended[0].1.clone();
    (unfenced.action, unfenced.state, unfenced.id.number) = (FenceAction::On, State::Done, 99);
    bench.carry_out(0, Effect::Broadcast(Message::End(unfenced)), &mut power_fails);
    assert!(reporters(&mut bench).is_empty());
}

#[test]
fn a_node_that_returns_during_its_fence_is_locked_out() {
    let mut bench = bench("scsi,power");
    bench.fencers.truncate(1);
    bench.request("n3", "off");
    // n2 is asked to try the power switch next, and does not answer.
    bench.run_until(1, power_fails);
    assert!(bench.ended.is_empty());
    bench.fencers[0].handle(at(1), Input::Newcomers(vec!["n3".into()]));
    bench.run_until(1, power_fails);
    assert_eq!(bench.locked_out, [("n1".to_owned(), "n3".to_owned())]);
}

#[test]
fn a_fence_without_an_unfencing_device_locks_nothing_out() {
    let mut bench = bench("power");
    bench.request("n3", "off");
    bench.settle(power_fails);
    assert!(reporters(&mut bench).is_empty());
}
