//! Passes the signals of one connection on to the operations and watches that wait for them.
//!
//! zbus stops reading a connection, and with it all replies, while the queue of any stream is full. So there is only
//! one stream, and its reader never waits for a receiver.

use std::collections::{BTreeMap, HashMap};
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::{Mutex, MutexGuard, OnceLock, PoisonError};

use tokio::sync::{broadcast, watch};
use zbus::export::futures_core::Stream;
use zbus::message::Type;
use zbus::{Message, MessageStream, OwnedObjectPath, OwnedVariant};

use super::protocol::{Activity, DBUS, MANAGER, PROPERTIES, SYSTEMD, UNIT};

/// A receiver that falls further behind finds out by polling that its job has ended.
const JOB_ENDS_MAX: usize = 4096;

#[derive(Clone)]
pub(super) struct JobEnd {
    pub(super) job: OwnedObjectPath,
    pub(super) unit: String,
    /// Such as `done` or `failed`.
    pub(super) result: String,
}

pub(super) struct Signals {
    /// systemd's unique name on the bus. Any user can address a signal to this connection.
    systemd: OnceLock<String>,
    job_ends: broadcast::Sender<JobEnd>,
    /// By the object path of the unit.
    watched: Mutex<BTreeMap<String, watch::Sender<()>>>,
    is_reloading: watch::Sender<bool>,
    is_lost: watch::Sender<bool>,
}

/// What the bus has to deliver for [`Signals`].
pub(super) fn match_rules() -> [String; 4] {
    let rule = |sender: &str, interface: &str, member: &str| {
        format!("type='signal',sender='{sender}',interface='{interface}',member='{member}'")
    };
    [
        format!("{},arg0='{SYSTEMD}'", rule(DBUS, DBUS, "NameOwnerChanged")),
        format!("{},arg0='{UNIT}'", rule(SYSTEMD, PROPERTIES, "PropertiesChanged")),
        rule(SYSTEMD, MANAGER, "JobRemoved"),
        rule(SYSTEMD, MANAGER, "Reloading"),
    ]
}

impl Signals {
    pub(super) fn new() -> Signals {
        Signals {
            systemd: OnceLock::new(),
            job_ends: broadcast::Sender::new(JOB_ENDS_MAX),
            watched: Mutex::default(),
            is_reloading: watch::Sender::new(false),
            is_lost: watch::Sender::new(false),
        }
    }

    pub(super) fn accept_from(&self, systemd: &str) {
        self.systemd.get_or_init(|| systemd.to_owned());
    }

    /// The ends of all jobs from now on.
    pub(super) fn job_ends(&self) -> broadcast::Receiver<JobEnd> {
        self.job_ends.subscribe()
    }

    /// The receiver is notified when systemd begins or ends a reload.
    pub(super) fn reloads(&self) -> watch::Receiver<bool> {
        self.is_reloading.subscribe()
    }

    pub(super) fn is_reloading(&self) -> bool {
        *self.is_reloading.borrow()
    }

    /// The receiver is notified whenever the unit may have ceased to be active.
    pub(super) fn watch_unit(&self, path: &str) -> watch::Receiver<()> {
        let mut watched = self.watched();
        watched.retain(|_, watch| !watch.is_closed());
        watched.entry(path.to_owned()).or_insert_with(|| watch::Sender::new(())).subscribe()
    }

    fn watched(&self) -> MutexGuard<'_, BTreeMap<String, watch::Sender<()>>> {
        self.watched.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn is_lost(&self) -> bool {
        *self.is_lost.borrow()
    }

    pub(super) fn declare_lost(&self) {
        self.is_lost.send_replace(true);
    }

    pub(super) async fn until_lost(&self) {
        // This cannot fail, because `self` has the sender.
        let _ = self.is_lost.subscribe().wait_for(|is_lost| *is_lost).await;
    }

    /// Reads the connection until it is lost.
    pub(super) async fn dispatch(&self, mut messages: MessageStream) {
        let read = async {
            while let Some(Ok(message)) =
                poll_fn(|context| Pin::new(&mut messages).poll_next(context)).await
            {
                self.handle(&message);
            }
        };
        tokio::select! {
            () = read => self.declare_lost(),
            () = self.until_lost() => {}
        }
    }

    /// A signal that cannot be decoded affects no other.
    fn handle(&self, message: &Message) {
        if message.message_type() != Type::Signal {
            return;
        }
        let header = message.header();
        let (Some(sender), Some(member), Some(path)) =
            (header.sender(), header.member(), header.path())
        else {
            return;
        };
        let is_from_systemd = self.systemd.get().is_some_and(|name| name == sender.as_str());

        match member.as_str() {
            "NameOwnerChanged" if sender.as_str() == DBUS => {
                // systemd sends no signals for what happens while it is away, and may forget its subscribers.
                if let Ok((name, old_owner, _)) = message.body().deserialize::<(&str, &str, &str)>()
                    && name == SYSTEMD
                    && !old_owner.is_empty()
                {
                    self.declare_lost();
                }
            }
            "JobRemoved" if is_from_systemd => {
                let fields = message.body().deserialize::<(u32, OwnedObjectPath, String, String)>();
                if let Ok((_, job, unit, result)) = fields {
                    // Most jobs are not ours, so there may be no receiver.
                    let _ = self.job_ends.send(JobEnd { job, unit, result });
                }
            }
            "Reloading" if is_from_systemd => {
                self.is_reloading.send_replace(message.body().deserialize().unwrap_or(false));
            }
            "PropertiesChanged" if is_from_systemd => {
                // Each reload causes this signal for every unit. If all watches asked for the state then, their calls
                // would delay the operations.
                let watch = self.watched().get(path.as_str()).cloned();
                if let Some(watch) = watch
                    && !shows_active_unit(message)
                {
                    watch.send_replace(());
                }
            }
            _ => {}
        }
    }
}

fn shows_active_unit(change: &Message) -> bool {
    type Change = (String, HashMap<String, OwnedVariant>, Vec<String>);

    let Ok((_, mut values, _)) = change.body().deserialize::<Change>() else { return false };
    let state = values.remove("ActiveState").and_then(|value| String::try_from(value).ok());
    state.is_some_and(|state| Activity::of(&state) == Activity::Up)
}

#[cfg(test)]
mod tests {
    use serde::Serialize;
    use zbus::Variant;
    use zbus::wire::DynamicType;

    use super::*;

    const OWNER: &str = ":1.0";

    fn signals() -> Signals {
        let signals = Signals::new();
        signals.accept_from(OWNER);
        signals
    }

    fn signal(
        sender: &str,
        path: &str,
        member: &str,
        body: &(impl Serialize + DynamicType),
    ) -> Message {
        Message::signal(path, MANAGER, member).sender(sender).build(body).unwrap()
    }

    #[test]
    fn only_a_unit_that_is_not_active_wakes_its_watch() {
        let signals = signals();
        let (web, db) = (signals.watch_unit("/web"), signals.watch_unit("/db"));
        let change = |state: &str| {
            let values = HashMap::from([("ActiveState", Variant::from(state))]);
            signal(OWNER, "/web", "PropertiesChanged", &(UNIT, values, Vec::<String>::new()))
        };

        signals.handle(&change("active"));
        assert!(!web.has_changed().unwrap());

        signals.handle(&change("failed"));
        assert!(web.has_changed().unwrap());
        assert!(!db.has_changed().unwrap());
    }

    #[test]
    fn only_systemd_can_end_a_job() {
        let signals = signals();
        let mut ends = signals.job_ends();
        let job = OwnedObjectPath::try_from("/job/7").unwrap();

        signals.handle(&signal(":1.66", "/", "JobRemoved", &(7_u32, &job, "web", "done")));
        signals.handle(&signal(OWNER, "/", "JobRemoved", &"of another shape"));
        signals.handle(&signal(OWNER, "/", "JobRemoved", &(7_u32, &job, "web", "failed")));
        assert_eq!(ends.try_recv().unwrap().result, "failed");
    }

    #[test]
    fn the_connection_is_lost_when_systemd_leaves_the_bus() {
        let signals = signals();

        signals.handle(&signal(DBUS, "/", "NameOwnerChanged", &(SYSTEMD, "", OWNER)));
        assert!(!signals.is_lost());

        signals.handle(&signal(DBUS, "/", "NameOwnerChanged", &(SYSTEMD, OWNER, "")));
        assert!(signals.is_lost());
    }
}
