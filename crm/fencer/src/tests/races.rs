//! Two nodes that both have quorum.

use crm_graph::Turn;

use super::*;

const MARGIN: Duration = Duration::from_secs(25);

const SECOND: Race = Race {
    rival_wins_ties: true,
    own_delay: Duration::ZERO,
    rival_delay: Duration::ZERO,
    grace_left: Duration::ZERO,
    margin: MARGIN,
    turn: Some(Turn::Usual),
};

/// The delays in seconds that `a` and `b` request, if the priority delay protects one of them.
fn delays(text: &str, protected: Option<(&str, u64)>) -> [u64; 2] {
    delays_by_turn(text, protected, |_| None)
}

fn delays_by_turn(
    text: &str,
    protected: Option<(&str, u64)>,
    turn_of: impl Fn(&str) -> Option<Turn>,
) -> [u64; 2] {
    let config = config(text);
    let priority_delay = |target: &str| match protected {
        Some((node, seconds)) if node == target => Duration::from_secs(seconds),
        _ => Duration::ZERO,
    };
    [("a", "b"), ("b", "a")].map(|(local, rival)| {
        let race = Race {
            rival_wins_ties: rival < local,
            own_delay: priority_delay(rival),
            rival_delay: priority_delay(local),
            grace_left: Duration::ZERO,
            margin: MARGIN,
            turn: turn_of(local),
        };
        Bench::new(&[local], &config).fencers[0].enter_race(at(0), rival, race).as_secs()
    })
}

/// A device for each of `a` and `b`, with these parameters.
fn bmcs(of_a: &str, of_b: &str) -> String {
    device("fa", &format!("pcmk_host_list=a {of_a}"))
        + &device("fb", &format!("pcmk_host_list=b {of_b}"))
}

#[test]
fn the_delays_choose_the_survivor_and_the_other_node_waits_for_the_margin() {
    for (of_a, of_b, protected, expected) in [
        ("", "", None, [0, 25]),
        ("pcmk_delay_base=0", "", None, [0, 25]),
        ("delay=5", "delay=5", None, [0, 25]),
        ("", "delay=5", None, [20, 0]),
        ("pcmk_delay_base=10s", "", None, [0, 15]),
        ("pcmk_delay_base=10s", "delay=12", None, [23, 0]),
        ("", "pcmk_delay_base=40s", None, [0, 0]),
        ("pcmk_delay_max=10s", "pcmk_delay_max=10s", None, [0, 35]),
        ("", "", Some(("b", 10)), [25, 0]),
        ("pcmk_delay_base=10s", "", Some(("b", 10)), [10, 25]),
        ("pcmk_delay_base=5s", "", Some(("b", 15)), [30, 0]),
        ("delay=soon", "delay=-3", None, [0, 25]),
    ] {
        let text = format!("<resources>{}</resources>", bmcs(of_a, of_b));
        assert_eq!(delays(&text, protected), expected, "{of_a} / {of_b} / {protected:?}");
    }
}

#[test]
fn the_delays_of_all_levels_count() {
    let level = |target: &str, index: u32, devices: &str| {
        format!(
            "<fencing-level id='{target}{index}' target='{target}' index='{index}' devices='{devices}'/>"
        )
    };
    let resources = bmcs("", "")
        + &device("pdu", "pcmk_host_list=a,b pcmk_delay_base=b:8s")
        + &device_of("fence_kdump", "dump", "timeout=20");

    for (levels, expected) in [
        // If the BMC of `b` fails, `a` sends its command 8 s later.
        (level("b", 1, "fb") + &level("b", 2, "pdu") + &level("a", 1, "fa"), [0, 33]),
        (level("b", 1, "fb,pdu") + &level("a", 1, "fa"), [17, 0]),
        (level("b", 1, "dump") + &level("b", 2, "fb") + &level("a", 1, "fa"), [5, 0]),
    ] {
        let text = format!(
            "<resources>{resources}</resources><fencing-topology>{levels}</fencing-topology>"
        );
        assert_eq!(delays(&text, None), expected, "{levels}");
    }
}

#[test]
fn a_rival_that_cannot_power_this_node_off_is_hardly_waited_for() {
    let only_a = format!("<resources>{}</resources>", device("fa", "pcmk_host_list=a"));
    assert_eq!(delays(&only_a, None), [0, 0]);
    let disk = format!("<resources>{}</resources>", device_of("fence_scsi", "disk", ""));
    assert_eq!(delays(&disk, None), [0, 5]);
}

#[test]
fn the_wait_ends_when_a_confirmed_device_reads_the_rival_as_off() {
    for (is_confirmed, off_from_reading, fenced_at) in
        [(true, 1, 2000), (true, 3, 10_000), (true, 99, 27_000), (false, 1, 27_000)]
    {
        let text = format!("<resources>{}</resources>", bmcs("pcmk_delay_base=2s", ""));
        let mut bench = Bench::new(&["b"], &config(&text));
        if is_confirmed {
            bench.confirm_devices("a");
        }

        bench.request_for_missing("a", 25_000);
        let mut readings = 0;
        bench.settle(|_, line| {
            readings += u32::from(line.contains("=status"));
            let is_off = line.contains("=status") && readings >= off_from_reading;
            if is_off { Err("off".into()) } else { Ok(String::new()) }
        });
        assert_eq!((bench.now, &bench.ended[0].1.state), (fenced_at, &State::Done));
    }
}

/// The time in seconds at which `b` fences `a`, whose device reads "off" from the start.
fn fenced_after_reading(agent: &str, race: Race) -> u64 {
    let devices = device_of(agent, "fa", "pcmk_host_list=a ip=10.0.1.1")
        + &device_of(agent, "fb", "pcmk_host_list=b ip=10.0.1.2");
    let mut bench = Bench::new(&["b"], &config(&format!("<resources>{devices}</resources>")));
    bench.confirm_devices("a");

    let delay = bench.fencers[0].enter_race(at(0), "a", race);
    bench.request_for_missing("a", delay.as_millis() as u64);
    bench.settle(
        |_, line| {
            if line.contains("=status") { Err("off".into()) } else { Ok(String::new()) }
        },
    );

    assert_eq!(bench.ended[0].1.state, State::Done);
    bench.now / 1000
}

#[test]
fn a_bmc_that_reads_the_rival_as_off_leaves_it_time_to_fence_first() {
    let seconds = Duration::from_secs;
    let second = SECOND;

    for (race, expected) in [
        (second, 25),
        (Race { grace_left: seconds(29), ..second }, 54),
        (Race { own_delay: seconds(15), ..second }, 25),
        (Race { own_delay: seconds(15), grace_left: seconds(3), margin: seconds(0), ..second }, 18),
        (Race { margin: seconds(4), ..second }, 4),
        (Race { rival_wins_ties: false, grace_left: seconds(3), ..second }, 0),
    ] {
        assert_eq!(fenced_after_reading("fence_ipmilan", race), expected, "{race:?}");
    }
    assert_eq!(fenced_after_reading("fence_virsh", second), 25);
    assert_eq!(fenced_after_reading("fence_apc", second), 0);
}

#[test]
fn the_margin_replaces_random_delays() {
    let text =
        format!("<resources>{}</resources>", bmcs("pcmk_delay_max=30s", "pcmk_delay_max=30s"));
    assert_eq!(delays_by_turn(&text, None, |_| Some(Turn::Usual)), [0, 25]);
}

#[test]
fn a_node_that_yields_comes_last_even_if_its_rival_has_not_learned_that() {
    let text = format!("<resources>{}</resources>", bmcs("", ""));
    for (turns, expected) in [
        ([Turn::Last, Turn::First], [50, 0]),
        ([Turn::Last, Turn::Usual], [50, 25]),
        ([Turn::First, Turn::Last], [0, 25]),
    ] {
        let turn_of = |node: &str| Some(turns[usize::from(node == "b")]);
        assert_eq!(delays_by_turn(&text, None, turn_of), expected, "{turns:?}");
    }
}

#[test]
fn the_margin_passes_only_while_the_device_answers() {
    let text = format!("<resources>{}</resources>", bmcs("", ""));
    let mut bench = Bench::new(&["b"], &config(&text));
    let delay = bench.fencers[0].enter_race(at(0), "a", SECOND);
    bench.request_for_missing("a", delay.as_millis() as u64);

    bench.run_until(20_000, |_, _| Err("no answer".into()));
    bench.run_until(45_000, |_, _| Ok(String::new()));
    assert!(bench.log.iter().all(|line| line.contains("=monitor")), "{:?}", bench.log);

    bench.settle(|_, _| Ok(String::new()));
    assert_eq!(bench.ended[0].1.state, State::Done);
}
