//! Members whose wall clocks differ from those of the others.

use cib_model::clock_offset;
use common_text::command;
use common_text::format::approximate_duration;
use crm_scheduler::overview::Overview;

use super::{Code, Problem, Remedy};

pub(super) fn problems(view: &Overview) -> Vec<Problem> {
    let mut found = Vec::new();
    for node in view.nodes.iter().filter(|node| node.online) {
        let mut attributes = node.attrs.iter();
        let Some(offset_s) =
            attributes.find_map(|(name, value)| clock_offset::in_attribute(name, value))
        else {
            continue;
        };

        let name = &node.name;
        let direction = if offset_s > 0 { "ahead of" } else { "behind" };
        let cause = format!(
            "The clock of {name} is {} {direction} the rest of the cluster, so logs, certificates and time-based \
             rules may disagree",
            in_one_unit(offset_s.unsigned_abs())
        );
        let status = command!("timedatectl status");
        let remedy =
            Remedy::repair(format!("Synchronize all nodes with NTP; see {status} on {name}"))
                .naming(&status);
        found.push(Problem::new(Code::ClockWrong, cause, remedy).on(name));
    }
    found
}

fn in_one_unit(seconds: u64) -> String {
    match seconds {
        ..120 => format!("{seconds} s"),
        _ => approximate_duration(seconds.cast_signed()),
    }
}
