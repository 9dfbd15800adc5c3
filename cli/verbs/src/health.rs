//! `systole health`: the problems of the cluster, in the form of a monitoring plugin.

use admin_ops::shared::error::full_text;
use admin_ops::state::status;
use admin_ops::state::status::health::{Group, Health, Problem, State, grouped};
use common_text::single_line;

use crate::options::Options;
use crate::print_json;
use crate::session::Session;

/// Returns the exit status. A failure to ask the cluster is a result too.
pub(crate) fn run(options: &Options) -> i32 {
    let health = match Session::open(options).and_then(|mut session| status::of(&mut session)) {
        Ok(status) => status.health,
        Err(error) => Health::unreachable(&full_text(&error)),
    };

    if options.json {
        print_json(&health);
    } else {
        print(&health);
    }
    health.state.exit_status()
}

fn print(health: &Health) {
    let state = match health.state {
        State::Ok => "OK",
        State::Warning => "WARNING",
        State::Critical => "CRITICAL",
        State::Unknown => "UNKNOWN",
    };
    outln!("{state}: {}", plain(&health.summary));
    out!("{}", lines(&health.problems));
}

/// Two lines for each problem, with its cause and its remedy, and one more for each of its consequences.
pub(crate) fn lines<'a>(problems: impl IntoIterator<Item = &'a Problem>) -> String {
    let title = |problem: &Problem| format!("{} {}", problem.severity.name(), problem.code.name());

    let mut text = String::new();
    for Group { cause, consequences } in grouped(problems) {
        text += &format!("{}: {}\n  {}\n", title(cause), plain(&cause.cause), plain(&cause.remedy));
        for problem in consequences {
            text += &format!(
                "  - as a result, {}: {}\n",
                title(problem),
                plain(&problem.as_consequence())
            );
        }
    }
    text
}

/// Monitoring programs read what follows a '|' as performance data.
fn plain(text: &str) -> String {
    single_line(text).replace('|', "/")
}

#[cfg(test)]
mod tests {
    use admin_ops::state::status::health::Command;

    #[test]
    fn every_remedy_is_a_valid_command_line() {
        let name = || "a".to_owned();
        for remedy in [
            Command::CleanUp { resource: name() },
            Command::CleanUpRepaired { resource: name() },
            Command::CleanUpNode { node: name() },
            Command::Manage { resource: name() },
            Command::Monitor { resource: name(), is_promoted: true, is_disabled: true },
            Command::EndClusterMaintenance,
            Command::EndNodeMaintenance { node: name() },
            Command::EndResourceMaintenance { resource: name() },
            Command::Unstandby { node: name() },
            Command::Recheck,
            Command::ConfirmChange,
            Command::Takeover,
            Command::DismissLoss,
            Command::Unblock,
            Command::ExpectVotes(1),
            Command::ConfirmDown { node: name() },
            Command::Abandon { nodes: vec![name(), name()] },
        ] {
            if let Err(error) = crate::command().try_get_matches_from(remedy.words()) {
                panic!("{remedy}: {error}");
            }
        }
    }
}
