//! `client`: uses a service as its clients do, for a failover drill. See [`cib_model::drill_client`].
//!
//! The calls of a round are separate processes, and meet in state files: `begin` and `finish` write the control file, and
//! each client writes its round into the file of its slot once it has been served.

mod command;
mod impression;
mod page;
mod requests;

use std::sync::mpsc::{self, RecvTimeoutError};
use std::sync::{Mutex, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use cib_model::drill_client::{self, FIRST_SUCCESS, LASTING, Measurement, Tally, parameter};

use self::requests::PortClient;
use crate::metadata::Metadata;
use crate::ocf::{Context, ExitCode, Failure};
use crate::statefile::StateFile;

pub use requests::connect;

/// The time between two requests, which is also the precision of a measurement.
const INTERVAL: Duration = Duration::from_millis(100);

pub(crate) const METADATA: Metadata = Metadata {
    name: drill_client::AGENT,
    short: "The clients of 'systole drill'",
    long: "Only Systole itself calls this agent.",
    parameters: &[],
    actions: &[],
};
pub(crate) const ACTIONS: &[&str] =
    &[drill_client::WATCH, drill_client::BEGIN, drill_client::FINISH];

/// How a client makes its requests.
#[derive(Clone, Copy)]
pub struct Pace {
    /// Requests overlap, so that one that hangs does not hide the return of the service.
    pub in_flight_max: usize,
    /// See [`Tally::new`].
    pub counts_stalls: bool,
}

/// One of the parameters in [`parameter`].
pub fn value<'a>(context: &'a Context, name: &str) -> Result<&'a str, Failure> {
    let missing =
        || Failure::new(ExitCode::Configured, format!("Required parameter {name} is not set"));
    context.variable(&format!("OCF_RESKEY_{name}")).ok_or_else(missing)
}

fn seconds(context: &Context, name: &str) -> Result<Duration, Failure> {
    let invalid =
        |_| Failure::new(ExitCode::Configured, format!("{name} is not a number of seconds"));
    value(context, name)?.parse().map(Duration::from_secs).map_err(invalid)
}

const HELD: &str = "held";

/// It has the latest round, and after its finish also the seconds of grace, and perhaps [`HELD`].
fn control_file(context: &Context) -> StateFile {
    StateFile::named(context, "drill-round")
}

fn slot_file(context: &Context, slot: &str) -> StateFile {
    StateFile::named(context, &format!("drill-client-{slot}"))
}

pub(crate) fn act(context: &Context, action: &str) -> Result<(), Failure> {
    let round = value(context, parameter::ROUND)?;
    match action {
        drill_client::BEGIN => begin(context, round),
        drill_client::FINISH => {
            let grace = seconds(context, parameter::GRACE)?;
            let hold = if value(context, parameter::HOLD).is_ok() { HELD } else { "" };
            control_file(context).write(&format!("{round} {} {hold}", grace.as_secs()))
        }
        _ => {
            let measurement = match value(context, parameter::COMMAND) {
                Ok(line) => {
                    let pace = Pace { in_flight_max: 1, counts_stalls: false };
                    watch(context, pace, |_| command::run(line))?
                }
                Err(_) => watch_port(context, round)?,
            };
            print(&measurement);
            Ok(())
        }
    }
}

fn watch_port(context: &Context, round: &str) -> Result<Measurement, Failure> {
    let client = PortClient::of(context)?;
    let (control, finished) = (control_file(context), format!("{round} "));
    let last_order = Mutex::new(None);
    let request = |_| {
        let order = control.read().ok().flatten().filter(|text| text.starts_with(&finished));
        let mut last = last_order.lock().unwrap_or_else(PoisonError::into_inner);
        if order.is_some() && std::mem::replace(&mut *last, order) != *last {
            client.visit_again();
        }
        drop(last);
        client.request()
    };
    let may_pass = || client.trouble().is_none_or(|trouble| trouble.may_pass());
    let measurement = watch_while(context, client.pace(), request, may_pass)?;

    Ok(Measurement {
        is_answered: client.is_answered(),
        trouble: measurement.unserved.as_ref().and(client.trouble()),
        baseline: client.take_baseline(),
        ..measurement
    })
}

fn begin(context: &Context, round: &str) -> Result<(), Failure> {
    control_file(context).write(round)?;

    // A client that has not been served reports the reason itself, and must be the first to end.
    let deadline = Instant::now() + 3 * FIRST_SUCCESS;
    let slots = value(context, parameter::SLOT).unwrap_or_default();
    for slot in slots.split(',').filter(|slot| !slot.is_empty()) {
        while slot_file(context, slot).read()?.as_deref() != Some(round) {
            if Instant::now() > deadline {
                return Err(Failure::generic(format!("Client {slot} has not been served")));
            }
            thread::sleep(INTERVAL / 4);
        }
    }
    Ok(())
}

/// Prints the result of [`watch`].
pub fn print(measurement: &Measurement) {
    crate::print(&serde_json::to_string(measurement).expect("all keys are strings"));
}

/// Makes requests until the round ends. Each gets its number.
///
/// # Errors
/// If the client is never served, or if an earlier process has measured a part of this round.
pub fn watch(
    context: &Context,
    pace: Pace,
    request: impl Fn(u64) -> Result<(), String> + Sync,
) -> Result<Measurement, Failure> {
    watch_while(context, pace, request, || true)
}

/// As [`watch`]. It gives up early unless `may_pass` says that a slow start could explain its errors.
fn watch_while(
    context: &Context,
    pace: Pace,
    request: impl Fn(u64) -> Result<(), String> + Sync,
    may_pass: impl Fn() -> bool,
) -> Result<Measurement, Failure> {
    let mut client = Client::of(context, pace)?;
    let (sender, results) = mpsc::channel();
    let origin = Instant::now();

    thread::scope(|scope| {
        let mut in_flight = 0;
        let mut due = Duration::ZERO;
        for number in 0.. {
            if client.has_ended(origin.elapsed(), may_pass())? {
                break;
            }

            if origin.elapsed() >= due {
                due = origin.elapsed() + INTERVAL;
                if in_flight < client.in_flight_max() {
                    in_flight += 1;
                    let (sender, request, began) = (sender.clone(), &request, origin.elapsed());
                    scope.spawn(move || sender.send((began, request(number))));
                }
            }

            match results.recv_timeout(due.saturating_sub(origin.elapsed())) {
                Ok((began, result)) => {
                    in_flight -= 1;
                    client.note(began, origin.elapsed(), result)?;
                }
                Err(RecvTimeoutError::Timeout | RecvTimeoutError::Disconnected) => {}
            }
        }
        Ok(client.tally.into_measurement(origin.elapsed()))
    })
}

struct Client<'a> {
    round: &'a str,
    pace: Pace,
    limit: Duration,
    patience: Duration,
    control: StateFile,
    slot: StateFile,
    /// The control file has named this round. Until then, it may still have an earlier one.
    has_begun: bool,
    grace: Duration,
    tally: Tally,
}

impl<'a> Client<'a> {
    fn of(context: &'a Context, pace: Pace) -> Result<Client<'a>, Failure> {
        let client = Client {
            round: value(context, parameter::ROUND)?,
            pace,
            limit: seconds(context, parameter::LIMIT)?,
            patience: seconds(context, parameter::PATIENCE).unwrap_or_default().max(FIRST_SUCCESS),
            control: control_file(context),
            slot: slot_file(context, value(context, parameter::SLOT)?),
            has_begun: false,
            grace: Duration::ZERO,
            tally: Tally::new(pace.counts_stalls),
        };

        if !client.limit.is_zero() && client.slot.read()?.as_deref() == Some(client.round) {
            return Err(Failure::generic("the daemon was restarted during the measurement"));
        }
        Ok(client)
    }

    /// A slow host would only get slower by several first logins at once.
    fn in_flight_max(&self) -> usize {
        if self.tally.has_been_served() { self.pace.in_flight_max } else { 1 }
    }

    fn note(
        &mut self,
        began: Duration,
        now: Duration,
        result: Result<(), String>,
    ) -> Result<(), Failure> {
        match result {
            Ok(()) if !self.tally.has_been_served() => {
                self.tally.succeeded(now);
                self.slot.write(self.round)?;
            }
            Ok(()) => self.tally.succeeded(now),
            Err(error) => self.tally.failed(began, error),
        }
        Ok(())
    }

    fn has_ended(&mut self, now: Duration, may_pass: bool) -> Result<bool, Failure> {
        let allowed = |time: Duration| if may_pass { time } else { time.min(LASTING) };
        if !self.tally.has_been_served() {
            if now > allowed(self.patience) {
                return Err(Failure::generic(self.tally.last_error()));
            }
            return Ok(false);
        }

        let control = self.control.read()?.unwrap_or_default();
        let is_held = control.trim_end().ends_with(HELD);
        let mut words = control.split_whitespace();
        if words.next() == Some(self.round) {
            self.has_begun = true;
            if let Some(grace_s) = words.next().and_then(|word| word.parse().ok()) {
                self.grace = Duration::from_secs(grace_s);
                self.tally.finish(now);
            }
        } else if self.has_begun {
            // The drill has gone on without this client.
            return Ok(true);
        }

        let is_overdue = self.tally.finished_at().is_some_and(|at| now > at + allowed(self.grace));
        let is_done = if is_held {
            is_overdue && self.tally.is_failing()
        } else {
            is_overdue || self.tally.is_steady()
        };
        Ok(now >= self.limit || is_done)
    }
}
