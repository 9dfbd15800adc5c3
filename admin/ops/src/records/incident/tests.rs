use cib_xml::Doc;
use crm_history::Reason;
use crm_history::incident::{
    Active, CRASH_LOOP, CRASH_LOOP_END, Failure, Kind, Operation, PARTLY_SERVED, UncleanExit,
};

use super::*;

const CIB: &str = "<cib validate-with='pacemaker-3.9'><configuration><crm_config/><nodes/><resources>\
    <primitive id='vip' class='ocf' provider='x' type='y'/>\
    <primitive id='r' class='ocf' provider='pacemaker' type='remote'/>\
    <primitive id='app' class='ocf' provider='systole' type='container'><instance_attributes id='i'>\
    <nvpair id='n' name='health_retries' value='3'/></instance_attributes></primitive>\
    <primitive id='www' class='systemd' type='nginx'><meta_attributes id='m'>\
    <nvpair id='c' name='check' value='http://localhost/'/></meta_attributes></primitive>\
    <bundle id='web'><podman image='web' replicas='2'/></bundle></resources><constraints/></configuration>\
    <status/></cib>";

/// Parses events of the form `TIME AUTHOR WORDS`, separated by semicolons. Nodes have one-letter names, `vip`
/// and the promoted instance of `db` begin on `a`, a replica of `web` on `d`, and `app` on the remote node `r`.
/// An operation takes 100 ms.
fn incidents(script: &str) -> Vec<Incident> {
    let names = |text: &str| text.chars().map(String::from).collect::<Vec<_>>();
    let active = |node: &str| {
        let one =
            |id: &str| Active { resource: id.into(), instance: id == "db", promoted: id == "db" };
        match node {
            "a" => vec![one("vip"), one("db")],
            "d" => vec![one("web-podman-0")],
            "r" => vec![one("app")],
            _ => Vec::new(),
        }
    };
    let event = |line: &str| {
        let words: Vec<&str> = line.split_whitespace().collect();
        let kind = match words[2..] {
            [state @ ("quorate" | "minority"), members, ref left @ ..] => Kind::Members {
                members: names(members),
                quorate: state == "quorate",
                left: left.iter().map(|node| ((*node).into(), active(node))).collect(),
            },
            [how @ ("missing" | "shutdown" | "off"), node] => Kind::Outage {
                node: node.into(),
                announced: how == "shutdown",
                lost: (how == "off").then_some(Reason::PowerOff),
            },
            ["fence", node] => {
                Kind::FenceBegun { node: node.into(), client: None, active: active(node) }
            }
            ["drill", node] => Kind::FenceBegun {
                node: node.into(),
                client: Some(crm_procedures::kinds::fence_drill::client()),
                active: active(node),
            },
            [how @ ("fenced" | "unfenced"), node] => Kind::FenceEnded {
                node: node.into(),
                device: Some("bmc".into()),
                error: (how == "unfenced").then(|| "no reply".into()),
            },
            ["boot"] => {
                Kind::Restarted { after: UncleanExit::HostReset, lines: vec!["bye".into()] }
            }
            ["plan"] => Kind::TransitionBegun { id: String::new() },
            ["done"] => Kind::TransitionEnded { id: words[0].into(), complete: true },
            [how @ ("looping" | "steady"), resource, failures] => Kind::Operation(Operation {
                node: words[1].into(),
                resource: resource.into(),
                action: if how == "looping" { CRASH_LOOP } else { CRASH_LOOP_END }.into(),
                interval_ms: failures.parse().unwrap(),
                ran_ms: if how == "looping" { 0 } else { 61_000 },
                failure: (how == "looping").then(Failure::default),
                ..Operation::default()
            }),
            [action, resource, node, ref fails @ ..] => Kind::Operation(Operation {
                node: node.into(),
                resource: resource.into(),
                action: action.into(),
                interval_ms: if action == "monitor" { 1000 } else { 0 },
                ran_ms: 100,
                instance: resource == "db",
                promoted: resource == "db" && action == "serve",
                failure: fails.first().map(|word| Failure {
                    code: match *word {
                        "partly" => PARTLY_SERVED,
                        "errs" => 1,
                        _ => 7,
                    },
                    ..Failure::default()
                }),
                ..Operation::default()
            }),
            _ => panic!("{line}"),
        };
        Event { at_ms: words[0].parse().unwrap(), author: words[1].into(), sequence: 0, kind }
    };
    of(&script.split(';').map(event).collect::<Vec<_>>(), &Doc::parse(CIB).unwrap())
}

#[track_caller]
fn one(script: &str) -> Incident {
    let [incident] = incidents(script).try_into().unwrap();
    incident
}

/// The sum of the phases; `None` if no service was interrupted, or one is not back.
fn downtime_ms(incident: &Incident) -> Option<u64> {
    incident.downtime_max_ms?;
    Some(incident.phases.iter().map(|phase| phase.duration_ms).sum())
}

#[test]
fn the_downtime_includes_the_time_for_which_a_check_may_fail() {
    let longest_ms = |resource: &str, how: &str| {
        let script = format!(
            "60000 a monitor {resource} a {how}; 60100 a plan; 60500 a stop {resource} a; \
             61000 a start {resource} a; 61001 a done"
        );
        one(&script).downtime_max_ms.unwrap()
    };

    let without_check = longest_ms("vip", "errs");
    assert_eq!(longest_ms("www", "errs"), without_check + 20_000);
    assert_eq!(longest_ms("www", "exits"), without_check);
}

#[test]
fn a_power_cut_is_one_incident_without_later_planned_work() {
    let incident = one(
        "1000 b quorate bc a; 1001 b missing a; 1200 b off a; 1200 b plan; 1200 b fence a; 1800 b fenced a; \
         1900 b done; 2000 b plan; 2600 b promote db b; 2800 b start vip b; 2801 b done; \
         5000 b plan; 5100 b stop vip b; 5101 b done; 60000 a boot; 61000 b quorate abc",
    );
    assert_eq!(
        incident.summary,
        "a lost power; fenced in 0.6 s; db promoted on b; vip moved to b; 1.8 s to 2.8 s down; a rejoined after 60.0 s"
    );
    let phases: Vec<_> = incident.phases.iter().map(|p| (&*p.name, p.duration_ms)).collect();
    assert_eq!(phases, [("detection", 200), ("fencing", 600), ("start", 1000)]);
    assert_eq!(incident.transitions, ["1900", "2801"]);
    assert_eq!((&*incident.id, &*incident.logs[0].lines[0]), ("19700101-000001", "bye"));
}

#[test]
fn a_fenced_host_that_no_device_saw_off_may_have_lost_power() {
    let incident = one(
        "1000 b quorate bc a; 1001 b missing a; 8000 b fence a; 15000 b fenced a; 15100 b start vip b; \
         15200 b promote db b; 60000 a boot; 61000 b quorate abc",
    );
    assert_eq!(incident.cause.kind, "unresponsive");
    assert!(incident.cause.evidence.contains("or the host lost power"), "{incident:?}");
}

#[test]
fn the_loser_of_a_fence_race_is_the_failed_node() {
    let incident = one(
        "1000 a quorate a b; 1001 a missing b; 1010 b quorate b a; 1011 b missing a; 4000 a fence b; \
         4001 b fence a; 4500 b fenced a; 4700 b start vip b; 4800 b promote db b; 9000 a boot; 9500 a quorate ab",
    );
    assert_eq!((&*incident.cause.kind, &*incident.nodes.concat()), ("network", "a"));
}

#[test]
fn a_pause_may_have_interrupted_services_and_is_not_a_network_failure() {
    let incident = one(
        "1000 b quorate bc a; 1001 b missing a; 2000 a minority a b c; 2001 a missing b; 2050 a quorate abc",
    );
    assert_eq!(
        incident.summary,
        "a stopped responding; db available again on a; vip available again on a; 0 ms to 2.1 s down; \
         a rejoined after 1.1 s"
    );
}

#[test]
fn a_shutdown_is_not_an_incident() {
    assert!(incidents("1000 a quorate ab c; 1001 a shutdown c; 9000 a quorate abc").is_empty());
}

#[test]
fn a_failed_fence_leaves_the_incident_ongoing() {
    let incident = one("1000 b quorate bc a; 1001 b missing a; 4000 b fence a; 5000 b unfenced a");
    assert_eq!(incident.state, State::Ongoing);
    assert!(incident.summary.starts_with("a stopped responding; fencing of a failed;"));
    assert_eq!(incident.remaining, ["vip is not running: see 'systole explain vip'."]);
}

#[test]
fn a_relapse_continues_the_incident_without_counting_the_time_between() {
    let failure = |s| {
        format!(
            "{s}100 a monitor vip a !; {s}101 a plan; {s}200 a stop vip a; {s}300 a start vip a; {s}301 a done"
        )
    };
    assert_eq!(downtime_ms(&one(&[1, 30].map(failure).join(";"))), Some(600));
    assert_eq!(incidents(&[1, 100].map(failure).join(";")).len(), 2);
}

#[test]
fn a_power_failure_of_all_nodes_is_one_incident() {
    let incident = one(
        "1000 a boot; 2000 b boot; 2100 a quorate ab; 2200 a plan; 2300 a done; 9000 c boot; 9100 a quorate abc",
    );
    assert_eq!((&*incident.cause.kind, &*incident.nodes.concat()), ("host-reset", "abc"));
    assert_eq!(incident.cause.text, "a, b and c were reset or lost power");
}

#[test]
fn after_a_power_failure_of_all_nodes_the_services_were_down_since_the_last_record() {
    let [_, incident] = incidents(
        "1000 a quorate ab; 10000 a boot; 10100 a minority a; 900000 b boot; 900100 a quorate ab; \
         900200 a plan; 901000 a start db a; 901500 a start vip b; 902000 a promote db a; 902001 a done",
    )
    .try_into()
    .unwrap();
    let names: Vec<String> = incident.resources.iter().map(Interruption::name).collect();
    assert_eq!(names, ["db (promoted)", "vip", "db (one instance)"]);
    assert_eq!((incident.downtime_min_ms, incident.downtime_max_ms), (Some(2000), Some(901_000)));
}

#[test]
fn a_split_without_a_winner_blames_no_node_and_counts_every_service() {
    let incident = one(
        "1000 b minority b a c; 1001 b missing a; 1001 b missing c; 1002 a minority a b c; 1003 a missing b; \
         1003 a missing c; 1004 c minority c a b; 1005 c missing a; 1005 c missing b; 8000 a stop vip a; \
         8100 a demote db a; 20000 a quorate abc; 20100 a plan; 21000 a start vip a; 21000 a promote db a",
    );
    assert_eq!(incident.cause.text, "a, b and c lost their network connections to each other");
    assert_eq!(incident.downtime().unwrap(), "13.0 s to 21.0 s");
}

#[test]
fn a_power_failure_of_all_nodes_leaves_an_earlier_split_alone() {
    let [split, reset] = incidents(
        "1000 a quorate acd b; 1001 a missing b; 1002 b minority b a c d; 2000 a plan; 2100 a done; \
         3000 a quorate abcd; 3001 b quorate abcd; 900000 c boot; 900100 a boot; 900200 a minority ac",
    )
    .try_into()
    .unwrap();
    assert_eq!([split.nodes.concat(), reset.nodes.concat()], ["b", "ca"]);
}

#[test]
fn what_a_node_reports_after_it_was_cut_off_does_not_widen_the_downtime() {
    let lost = "5000 b quorate bc a; 5001 b missing a";
    let recovery = "8000 b fence a; 8500 b fenced a; 8900 b promote db b; 9000 b start vip b";
    let with_report = one(&format!("{lost}; 6000 a serve db a !; {recovery}"));
    assert_eq!(with_report.downtime().unwrap(), "0.5 s to 5.0 s");
}

#[test]
fn a_drill_is_marked() {
    let failover = "1400 b quorate bc a; 1401 b missing a; 1500 b fenced a";
    let incident = one(&format!("1000 b drill a; {failover}"));
    assert!(incident.is_drill);
    assert_eq!(incident.cause.text, "a drill requested fencing of a");
    assert!(!one(&format!("1000 b fence a; {failover}")).is_drill);
}

#[test]
fn a_primary_that_turns_slow_after_a_wait_may_have_served_throughout() {
    let incident = one("25100 a serve db a !; 27000 a serve db a partly; 60000 a serve db a");
    assert_eq!(incident.downtime_min_ms, Some(0));
}

#[test]
fn a_clock_that_is_ahead_after_a_boot_causes_no_second_incident() {
    let incident = one(
        "1000 b quorate bc a; 1001 b off a; 9000 b quorate abc; 9500 a boot; 9510 a quorate abc",
    );
    assert_eq!(incident.logs.len(), 1);
}

#[test]
fn the_resources_of_a_fenced_member_are_down_before_its_loss_is_noticed() {
    let incident = one(
        "1000 b fence a; 1400 b quorate bc a; 1500 b fenced a; 1600 b promote db b; 1700 b start vip b",
    );
    assert_eq!(downtime_ms(&incident), Some(700));
}

#[test]
fn a_failed_move_names_the_node_where_the_resource_ran() {
    let incident =
        one("1000 a stop vip a; 1200 a start vip b fails; 1400 a stop vip b; 1600 a start vip c");
    let text = serde_json::to_string(&incident).unwrap();
    assert!(text.contains(r#""from":"a","to":"c""#), "{text}");
}

#[test]
fn a_bundle_is_down_only_while_all_replicas_are() {
    let lost = "1000 b quorate bc d; 1001 b off d; 1200 b fence d; 1300 b plan; 1800 b fenced d; 1900 b done";
    let incident = one(lost);
    assert_eq!((incident.state, downtime_ms(&incident)), (State::Degraded, None));
    let back = "90000 b start web-podman-0 c";
    assert_eq!(downtime_ms(&one(&format!("{lost}; {back}"))), None);

    let second = "80100 b monitor web-podman-1 b !";
    assert_eq!(incidents(&format!("{lost}; {second}"))[1].state, State::Ongoing);
    let both = incidents(&format!("{lost}; {second}; {back}; 95000 b start web-podman-1 b"));
    assert_eq!([both[0].downtime_min_ms, both[1].downtime_min_ms], [None, Some(10_000)]);
}

#[test]
fn the_downtime_includes_the_checks_that_were_tolerated() {
    let incident = one("50100 a monitor app a !; 50200 a stop app a; 51000 a start app a");
    assert_eq!(incident.downtime().unwrap(), "1.0 s to 14.0 s");
}

#[test]
fn a_silent_node_may_have_served_until_it_was_fenced() {
    let incident = one(
        "5000 b quorate bc a; 5001 b missing a; 8000 b fence a; 8500 b fenced a; 8900 b promote db b; \
         9000 b start vip b",
    );
    assert_eq!(incident.downtime().unwrap(), "0.5 s to 5.0 s");
}

#[test]
fn the_services_of_a_remote_node_are_down_from_the_failure_of_its_connection() {
    let incident =
        one("5100 a monitor r a !; 9000 a fence r; 9500 a fenced r; 10000 a start app a");
    assert_eq!(downtime_ms(&incident), Some(5000));
    assert_eq!(incident.downtime().unwrap(), "0.5 s to 6.0 s");
}

#[test]
fn a_primary_whose_commits_waited_for_a_fence_was_not_recovered() {
    let incident = one(
        "1000 a quorate a b; 1001 a missing b; 2100 a serve db a !; 4000 a fence b; 4500 a fenced b; \
         4700 a serve db a",
    );
    assert!(incident.summary.contains("; db available again on a;"), "{}", incident.summary);
    assert_eq!(incident.resources[0].movement(), "available again on a");
}

#[test]
fn an_outage_without_a_failed_operation_ends_by_itself() {
    let incident = one("5100 a serve db a !; 7000 a serve db a; 9000 a stop vip a");
    assert_eq!((&*incident.cause.kind, downtime_ms(&incident)), ("unavailable", Some(2000)));
    assert_eq!(incident.resources.len(), 1);
}

#[test]
fn a_failure_during_a_shutdown_says_so() {
    let incident =
        one("1000 b monitor app c !; 2000 b start app b; 3000 b quorate ab c; 3001 b shutdown c");
    assert!(incident.cause.text.ends_with("just before c shut down"), "{incident:?}");
}

#[test]
fn a_node_that_leaves_because_of_its_disk_is_an_incident() {
    let incident =
        one("1000 b host - c !; 1001 b plan; 1002 b done; 1200 b stop app c; 2000 b start app b; \
         3000 b quorate ab c; 3001 b shutdown c");
    assert_eq!((&*incident.cause.kind, downtime_ms(&incident)), ("partial-fault", Some(900)));
}

#[test]
fn a_crash_loop_is_one_incident_with_its_count_and_its_whole_time() {
    let [incident] = incidents(
        "1100 a monitor vip a fails; 1200 a stop vip a; 1300 a start vip a; 1400 a monitor vip a fails; \
         1500 a stop vip a; 1600 a start vip a; 1700 a looping vip 5; 1800 a start vip a; 50000 a looping vip 10; \
         1900000 a looping vip 130; 3662000 a steady vip 245",
    )
    .try_into()
    .unwrap();

    assert_eq!(
        incident.summary,
        "vip failed on a (not running); vip failed 245 times in a row on a; vip recovered on a; 60 min down"
    );
    assert_eq!(incident.resources.len(), 1);
}

#[test]
fn a_split_without_fencing_names_what_ran_on_both_sides() {
    let [early, late] =
        ["1000 a quorate a b; 1001 a missing b", "1010 b quorate b a; 1011 b missing a"];
    let takeover =
        "5000 b plan; 5100 b start vip b; 5200 b promote db b; 5300 b done; 20000 a quorate ab";
    let swapped = [early.replace("100", "102"), late.to_owned()];

    // The report that is kept may be that of either side.
    for split in [format!("{early}; {late}"), format!("{}; {}", swapped[1], swapped[0])] {
        let all = incidents(&format!("{split}; {takeover}"));
        let summary = &all[0].summary;
        assert!(summary.contains("vip and db ran twice, on both sides of the split"), "{summary}");
        assert!(
            all[0].timeline.iter().any(|step| step.text == "vip ran on a and b at the same time")
        );
    }

    let all =
        incidents(&format!("{early}; {late}; 2000 a stop vip a; 2100 a demote db a; {takeover}"));
    assert!(all.iter().all(|incident| !incident.summary.contains("twice")), "{all:?}");
}
