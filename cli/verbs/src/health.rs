//! `systole health`: the problems of the cluster, in the form of a monitoring plugin.

use admin_ops::error::full_text;
use admin_ops::status;
use admin_ops::status::health::{Health, Problem, State};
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

/// Two lines for each problem: its cause, and its remedy.
pub(crate) fn lines<'a>(problems: impl IntoIterator<Item = &'a Problem>) -> String {
    let mut text = String::new();
    for Problem { severity, code, cause, remedy, .. } in problems {
        text += &format!(
            "{} {}: {}\n  {}\n",
            severity.name(),
            code.name(),
            plain(cause),
            plain(remedy)
        );
    }
    text
}

/// Monitoring programs read what follows a '|' as performance data.
fn plain(text: &str) -> String {
    single_line(text).replace('|', "/")
}
