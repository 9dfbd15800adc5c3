//! The names and states of systemd's D-Bus interface: `org.freedesktop.systemd1(5)`.

pub(super) const SYSTEMD: &str = "org.freedesktop.systemd1";
pub(super) const MANAGER: &str = "org.freedesktop.systemd1.Manager";
pub(super) const MANAGER_PATH: &str = "/org/freedesktop/systemd1";
/// The name of the bus itself, and of its interface.
pub(super) const DBUS: &str = "org.freedesktop.DBus";
pub(super) const PROPERTIES: &str = "org.freedesktop.DBus.Properties";
pub(super) const UNIT: &str = "org.freedesktop.systemd1.Unit";
pub(super) const SERVICE: &str = "org.freedesktop.systemd1.Service";

/// What a unit's `ActiveState` means for its resource.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Activity {
    Up,
    /// A failed unit also counts as not running; the cluster decides whether that is a failure.
    Down,
    /// It starts or stops, or has a state that a later systemd has added. It may have processes.
    Unsettled,
}

impl Activity {
    pub(super) fn of(state: &str) -> Activity {
        match state {
            "active" | "reloading" | "refreshing" => Activity::Up,
            "inactive" | "failed" | "maintenance" => Activity::Down,
            _ => Activity::Unsettled,
        }
    }
}
