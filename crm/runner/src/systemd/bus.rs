//! The connection to systemd, which all operations and watches of this process share.
//!
//! The system bus limits the connections of a user, and the match rules and pending replies of a connection. So
//! nothing of the bus is taken for each unit: there is one connection with four match rules, and a limited number of
//! calls at a time.
//!
//! Invariant: a [`Bus`] has received every signal since it was opened, or it is lost. It is lost when either side's
//! connection ends, as at a restart of D-Bus or a re-execution of systemd. Its users then get a new one, and read the
//! state again.

use std::sync::Arc;
use std::time::Duration;

use serde::Serialize;
use tokio::sync::{Mutex, Semaphore, oneshot};
use tokio::time::{Instant, sleep_until, timeout};
use zbus::wire::DynamicType;
use zbus::{Connection, Message, MessageStream};

use super::protocol::{DBUS, MANAGER, MANAGER_PATH, SYSTEMD};
use super::reconnect::{PAUSE, is_over_limit, lost};
use super::signals::{self, Signals};
use crate::tasks;

/// `dbus-daemon` allows 128 pending replies. systemd has one thread, so more calls would not be answered sooner.
const CALLS_MAX: usize = 32;
/// A call without an answer ends the connection, which frees its slot at the bus. systemd answers nothing during a
/// reload, in which its generators may take 90 s.
const CALL_TIMEOUT: Duration = Duration::from_secs(120);
/// A bus that is activated by its socket accepts connections long before it answers.
const OPEN_TIMEOUT: Duration = Duration::from_secs(25);
/// The longest pause between two reloads.
const RELOAD_PAUSE_MAX: Duration = Duration::from_secs(1);

const DISK_FULL: &str = "org.freedesktop.systemd1.DiskFull";

static SHARED: Mutex<Shared> = Mutex::const_new(Shared::Unused);

enum Shared {
    Unused,
    Open(Arc<Bus>),
    /// Callers get this error for a moment, so that the attempts do not grow with the number of units.
    Failed {
        at: Instant,
        error: zbus::Error,
    },
}

pub(super) struct Bus {
    connection: Connection,
    pub(super) signals: Arc<Signals>,
    calls: Arc<Semaphore>,
    /// Locked during a reload.
    last_reload: Mutex<Option<Reload>>,
}

#[derive(Clone, Copy)]
struct Reload {
    began: Instant,
    ended: Instant,
}

impl Bus {
    /// The current connection, or a new one if that is lost.
    pub(super) async fn shared() -> zbus::Result<Arc<Bus>> {
        let mut shared = SHARED.lock().await;
        match &*shared {
            Shared::Open(bus) if !bus.signals.is_lost() && !bus.connection.is_closed() => {
                return Ok(bus.clone());
            }
            Shared::Failed { at, error } if at.elapsed() < PAUSE => return Err(error.clone()),
            _ => {}
        }

        let opened = timeout(OPEN_TIMEOUT, Bus::open()).await.unwrap_or_else(|_| Err(lost()));
        let opened = opened.map(Arc::new);
        *shared = match &opened {
            Ok(bus) => Shared::Open(bus.clone()),
            Err(error) => Shared::Failed { at: Instant::now(), error: error.clone() },
        };
        opened
    }

    /// Whether systemd is reloading, on anybody's order, or a reload of this process is about to begin.
    pub(super) fn is_reloading() -> bool {
        let Ok(shared) = SHARED.try_lock() else { return false };
        let Shared::Open(bus) = &*shared else { return false };
        bus.signals.is_reloading() || bus.last_reload.try_lock().is_err()
    }

    async fn open() -> zbus::Result<Bus> {
        let bus = Bus {
            connection: Connection::system().await?,
            signals: Arc::new(Signals::new()),
            calls: Arc::new(Semaphore::new(CALLS_MAX)),
            last_reload: Mutex::new(None),
        };

        let messages = MessageStream::from(&bus.connection);
        let connection = bus.connection.clone();
        let signals = bus.signals.clone();
        tasks::spawn(async move {
            signals.dispatch(messages).await;
            // The other side may have closed it already.
            let _ = connection.close().await;
        });

        for rule in signals::match_rules() {
            bus.call_at(DBUS, "/org/freedesktop/DBus", DBUS, "AddMatch", rule).await?;
        }
        let reply = bus.call(MANAGER_PATH, MANAGER, "Subscribe", ()).await?;
        let header = reply.header();
        bus.signals.accept_from(header.sender().ok_or(zbus::Error::MissingField)?.as_str());
        Ok(bus)
    }

    /// Calls a method of one of systemd's objects. Cancel-safe.
    pub(super) async fn call(
        &self,
        path: &str,
        interface: &'static str,
        method: &'static str,
        arguments: impl Serialize + DynamicType + Send + Sync + 'static,
    ) -> zbus::Result<Message> {
        self.call_at(SYSTEMD, path, interface, method, arguments).await
    }

    async fn call_at(
        &self,
        service: &'static str,
        path: &str,
        interface: &'static str,
        method: &'static str,
        arguments: impl Serialize + DynamicType + Send + Sync + 'static,
    ) -> zbus::Result<Message> {
        let slot = self.calls.clone().acquire_owned().await.map_err(|_| lost())?;
        let connection = self.connection.clone();
        let signals = self.signals.clone();
        let path = path.to_owned();
        let (sender, answer) = oneshot::channel();

        // The call outlives an operation that times out. Otherwise half a message could be left on the connection, and
        // the bus would count more pending replies than the semaphore does.
        tasks::spawn(async move {
            let call =
                connection.call_method(Some(service), &*path, Some(interface), method, &arguments);
            let result = tokio::select! {
                biased;
                () = signals.until_lost() => Err(lost()),
                result = timeout(CALL_TIMEOUT, call) => result.unwrap_or_else(|_| {
                    signals.declare_lost();
                    Err(lost())
                }),
            };
            drop(slot);
            let _ = sender.send(result);
        });
        answer.await.map_err(|_| lost())?
    }

    /// Returns once systemd has read the files that were written before this call.
    ///
    /// A reload reads all units, so concurrent callers share one.
    pub(super) async fn reload(&self) -> zbus::Result<()> {
        let asked = Instant::now();
        let mut last = self.last_reload.lock().await;
        if let Some(Reload { began, ended }) = *last {
            if began > asked {
                return Ok(());
            }
            // systemd answers nothing while it reloads. Without a pause, monitors would get one call in for each reload.
            sleep_until(ended + RELOAD_PAUSE_MAX.min(ended - began)).await;
        }

        let began = Instant::now();
        match self.call(MANAGER_PATH, MANAGER, "Reload", ()).await {
            Ok(_) => {
                *last = Some(Reload { began, ended: Instant::now() });
                Ok(())
            }
            // systemd needs 16 MB in `/run` to reload. A service matters more than its drop-in.
            Err(zbus::Error::MethodError(name, ..)) if name.as_str() == DISK_FULL => {
                tracing::warn!(
                    "systemd cannot reload, because /run is nearly full; until it can, it may restart units by itself"
                );
                Ok(())
            }
            // With `ReloadLimitBurst`, this is systemd's answer. A stop must not be repeated until it times out.
            Err(error) if is_over_limit(&error) => Err(zbus::Error::Failure(error.to_string())),
            Err(error) => Err(error),
        }
    }
}

impl Drop for Bus {
    /// Ends the task that reads the connection.
    fn drop(&mut self) {
        self.signals.declare_lost();
    }
}
