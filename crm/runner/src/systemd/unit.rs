//! The state of a unit, as systemd reports it.

use std::sync::Arc;

use crm_host::guard::files::PERMITS;
use zbus::{OwnedObjectPath, OwnedVariant};

use super::bus::Bus;
use super::protocol::{Activity, MANAGER, MANAGER_PATH, PROPERTIES, SERVICE, UNIT};

/// An element of `Conditions`: the setting, whether it is one of several alternatives, whether it is negated, its
/// value, and the last result.
pub(super) type Condition = (String, bool, bool, String, i32);

/// A unit on one connection.
pub(super) struct Unit {
    pub(super) bus: Arc<Bus>,
    /// As configured, so it may be an alias.
    pub(super) name: String,
    pub(super) path: OwnedObjectPath,
}

impl Unit {
    /// Also succeeds for a unit that does not exist; see [`Unit::load_state`].
    pub(super) async fn load(name: &str) -> zbus::Result<Unit> {
        let bus = Bus::shared().await?;
        let reply = bus.call(MANAGER_PATH, MANAGER, "LoadUnit", name.to_owned()).await?;
        Ok(Unit { bus, name: name.to_owned(), path: reply.body().deserialize()? })
    }

    pub(super) async fn activity(&self) -> zbus::Result<Activity> {
        Ok(Activity::of(&self.active_state().await?))
    }

    pub(super) async fn active_state(&self) -> zbus::Result<String> {
        self.text(UNIT, "ActiveState").await
    }

    /// Sends SIGKILL to all its processes.
    pub(super) async fn kill(&self) -> zbus::Result<()> {
        let arguments = (self.name.clone(), "all", libc::SIGKILL);
        self.bus.call(MANAGER_PATH, MANAGER, "KillUnit", arguments).await.map(drop)
    }

    pub(super) async fn load_state(&self) -> zbus::Result<String> {
        self.text(UNIT, "LoadState").await
    }

    /// The main name, which differs from an alias.
    pub(super) async fn id(&self) -> zbus::Result<String> {
        self.text(UNIT, "Id").await
    }

    pub(super) async fn drop_in_paths(&self) -> zbus::Result<Vec<String>> {
        property(&self.bus, &self.path, UNIT, "DropInPaths").await?.try_into()
    }

    /// Whether one of its own conditions has failed at its last start. That of a guard does not count.
    pub(super) async fn is_skipped(&self) -> zbus::Result<bool> {
        let conditions: Vec<Condition> =
            property(&self.bus, &self.path, UNIT, "Conditions").await?.try_into()?;
        let is_own = |value: &str| !value.starts_with(PERMITS);
        let has_own = conditions.iter().any(|(.., value, _)| is_own(value));

        // A reload forgets which of the conditions has failed.
        let has_passed: bool =
            property(&self.bus, &self.path, UNIT, "ConditionResult").await?.try_into()?;
        Ok((has_own && !has_passed) || self.result().await.as_deref() == Some("exec-condition"))
    }

    /// How a service has last ended. Other types of units do not have this property.
    pub(super) async fn result(&self) -> Option<String> {
        self.text(SERVICE, "Result").await.ok()
    }

    async fn text(&self, interface: &'static str, name: &'static str) -> zbus::Result<String> {
        property(&self.bus, &self.path, interface, name).await?.try_into()
    }
}

/// A property of one of systemd's objects.
pub(super) async fn property(
    bus: &Bus,
    path: &OwnedObjectPath,
    interface: &'static str,
    name: &'static str,
) -> zbus::Result<OwnedVariant> {
    bus.call(path.as_str(), PROPERTIES, "Get", (interface, name)).await?.body().deserialize()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unknown_state_does_not_count_as_stopped() {
        assert_eq!(Activity::of("failed"), Activity::Down);
        assert_eq!(Activity::of("hibernating"), Activity::Unsettled);
    }
}
