//! Runs the UI on the terminal. One event loop handles keys, signals and cluster updates.

use std::sync::mpsc::{Receiver, RecvTimeoutError, SyncSender, TrySendError, sync_channel};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use admin_base::{cib, client};
use admin_ops::state::status::{self, Status};
use admin_ops::{Cluster, now_ms, time};
use anyhow::{Context, bail};
use crm_api::{EventKind, Request, Response};
use nix::sys::signal::{SigSet, Signal, raise};
use ratatui::crossterm::event::{self, Event as Input, KeyEvent};
use ratatui::layout::Size;

use super::SETTLE;
use super::answer::{UiRequest, UiResponse, answer};
use super::draw::draw;
use super::screen::{Effect, Screen};

/// Status refresh and reconnect interval.
const PERIOD: Duration = Duration::from_secs(1);
/// A daemon that hangs keeps its connection open. Without a status for this long, the screen says so.
const SILENCE_MAX: Duration = Duration::from_secs(4);
/// Capacity of the event queue; senders block when it is full.
const EVENTS_MAX: usize = 64;

enum Event {
    Key(KeyEvent),
    Size(Size),
    Status(Box<Status>),
    /// The cluster is unreachable.
    Lost(String),
    UiResponse(Box<(UiRequest, Result<UiResponse, String>)>),
    Signal(Signal),
    /// The terminal is gone, or a fatal error occurred.
    Broken(String),
}

/// Guard that reports a panic in its thread. The panic has already restored the terminal by then.
struct PanicGuard(SyncSender<Event>);

impl Drop for PanicGuard {
    fn drop(&mut self) {
        if thread::panicking() {
            let _ = self.0.send(Event::Broken("internal error, see above".to_owned()));
        }
    }
}

/// Restores the terminal on drop.
struct TerminalGuard;

impl Drop for TerminalGuard {
    fn drop(&mut self) {
        ratatui::restore();
    }
}

/// Description and thread of the action in flight. Joined on exit, because an interrupted restart would leave
/// the resource stopped.
struct InFlightAction(Option<(String, JoinHandle<()>)>);

impl Drop for InFlightAction {
    fn drop(&mut self) {
        let left = self.0.take().filter(|(_, thread)| !thread.is_finished());
        if let Some((title, thread)) = left {
            errln!("Waiting for the action to finish: {title}");
            let _ = thread.join();
        }
    }
}

/// Spawns a worker thread that can send events.
fn start(events: &SyncSender<Event>, work: fn(&SyncSender<Event>)) {
    let events = events.clone();
    thread::spawn(move || {
        let alive = PanicGuard(events);
        work(&alive.0);
    });
}

/// Shows the status until the user quits.
pub(super) fn run() -> anyhow::Result<()> {
    let signals = termination_signals();
    // Block signals before spawning threads, which inherit the mask.
    signals.thread_block().context("cannot wait for signals")?;
    let mut command = InFlightAction(None);
    let (sender, events) = sync_channel(EVENTS_MAX);
    let ended = {
        let _restored = TerminalGuard;
        let mut terminal = ratatui::try_init().context("cannot use this terminal")?;
        let screen = Screen::new(terminal.size()?, cib::env("NO_COLOR").is_none());
        start(&sender, read_keys);
        start(&sender, read_signals);
        start(&sender, follow);
        show(&mut terminal, screen, &sender, &events, &mut command)
    };
    // From here on, Ctrl-C ends the program as usual.
    signals.thread_unblock().context("cannot unblock signals")?;
    drop(events);
    drop(command);
    match ended? {
        // Re-raise the signal to get its default action.
        Some(signal) => raise(signal).context("cannot re-raise the signal"),
        None => Ok(()),
    }
}

/// Returns the signal that ended the loop, if any.
fn show(
    terminal: &mut ratatui::DefaultTerminal,
    mut screen: Screen,
    sender: &SyncSender<Event>,
    events: &Receiver<Event>,
    command: &mut InFlightAction,
) -> anyhow::Result<Option<Signal>> {
    let mut heard = Instant::now();
    loop {
        if screen.lost.is_none() && heard.elapsed() >= SILENCE_MAX {
            let since_ms = now_ms().saturating_sub(SILENCE_MAX.as_secs() * 1000);
            screen.on_loss(time(since_ms), "the daemon does not answer".to_owned());
        }
        terminal.draw(|frame| draw(&screen, frame)).context("cannot write to the terminal")?;

        let event = match events.recv_timeout(PERIOD) {
            Err(RecvTimeoutError::Timeout) => continue,
            event => event?,
        };
        match event {
            Event::Key(key) => match screen.on_key(key) {
                Some(Effect::Quit) => return Ok(None),
                Some(Effect::Ask(question)) => {
                    let title = question.title();
                    let is_command = matches!(question, UiRequest::Execute(..));
                    let thread = ask(question, sender.clone());
                    if is_command {
                        command.0 = Some((title, thread));
                    }
                }
                None => {}
            },
            Event::Size(size) => screen.size = size,
            Event::Status(status) => {
                heard = Instant::now();
                screen.on_status(*status);
            }
            Event::Lost(reason) => {
                screen.on_loss(time(now_ms()), reason);
            }
            Event::UiResponse(answered) => screen.on_response(&answered.0, answered.1),
            Event::Signal(signal) => return Ok(Some(signal)),
            Event::Broken(reason) => bail!(reason),
        }
    }
}

fn termination_signals() -> SigSet {
    [Signal::SIGHUP, Signal::SIGINT, Signal::SIGQUIT, Signal::SIGTERM].into_iter().collect()
}

fn read_signals(events: &SyncSender<Event>) {
    if let Ok(signal) = termination_signals().wait() {
        let _ = events.send(Event::Signal(signal));
    }
}

fn read_keys(events: &SyncSender<Event>) {
    loop {
        let event = match event::read() {
            Ok(Input::Key(key)) => Event::Key(key),
            Ok(Input::Resize(width, height)) => Event::Size(Size { width, height }),
            Ok(_) => continue,
            Err(error) => Event::Broken(format!("cannot read keyboard input: {error}")),
        };
        let is_over = matches!(event, Event::Broken(_));
        if events.send(event).is_err() || is_over {
            return;
        }
    }
}

/// Sends a request on a separate connection, because the response may be slow.
fn ask(question: UiRequest, events: SyncSender<Event>) -> JoinHandle<()> {
    thread::spawn(move || {
        let alive = PanicGuard(events);
        let done = client::connect().map_err(anyhow::Error::from);
        let done = done.and_then(|client| answer(&question, &mut Cluster::over(client)));
        let done = done.map_err(|error| crate::text_of(&error));
        let _ = alive.0.send(Event::UiResponse(Box::new((question, done))));
    })
}

/// Sends the status on every change, and reconnects if the daemon goes away.
fn follow(events: &SyncSender<Event>) {
    while let Err(error) = follow_once(events) {
        if events.send(Event::Lost(crate::text_of(&error))).is_err() {
            return;
        }
        thread::sleep(PERIOD);
    }
}

/// Returns `Ok` once the receiver is dropped.
fn follow_once(events: &SyncSender<Event>) -> anyhow::Result<()> {
    let mut cluster = Cluster::over(client::connect()?);
    let changes = changes()?;
    loop {
        let status = Event::Status(Box::new(status::of(&mut cluster)?));
        if events.send(status).is_err() {
            return Ok(());
        }
        match changes.recv_timeout(PERIOD) {
            // Debounce further changes.
            Ok(()) => thread::sleep(SETTLE),
            Err(RecvTimeoutError::Timeout) => {}
            Err(RecvTimeoutError::Disconnected) => bail!("the daemon exited"),
        }
    }
}

/// Yields a notification after each change, until the connection breaks.
fn changes() -> anyhow::Result<Receiver<()>> {
    let mut cluster = Cluster::over(client::connect()?);
    cluster.ask(Request::Subscribe)?;
    // A capacity of one coalesces pending notifications.
    let (sender, changes) = sync_channel(1);
    thread::spawn(move || {
        while let Ok(Response::Event(event)) = cluster.receive() {
            if !matches!(event.kind, EventKind::Log { .. })
                && let Err(TrySendError::Disconnected(())) = sender.try_send(())
            {
                return;
            }
        }
    });
    Ok(changes)
}
