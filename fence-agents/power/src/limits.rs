//! Timeouts, with the semantics of the fence-agents package.
//!
//! A value of 0 means no limit, and `disable_timeout` disables all three. It is on by default when run by a
//! cluster, which has its own timeout for the whole action.

use std::time::Duration;

use fence_agents_options::RawOptions;

/// Timeouts are capped at this value so that their sums cannot overflow.
pub(crate) const TIME_MAX: Duration = Duration::from_secs(86_400);
const OPTIONS: [&str; 3] = ["login_timeout", "shell_timeout", "power_timeout"];

/// One timeout.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Limit {
    After(Duration),
    /// Disabled by the user.
    Unlimited,
    /// The cluster kills the agent if the action takes too long.
    Cluster,
}

impl Limit {
    /// The time, if there is a limit. `under_cluster` is for waits that should end before the cluster's
    /// timeout, for example so that a dead device does not delay the next fencing level.
    pub fn time(self, under_cluster: Option<Duration>) -> Option<Duration> {
        match self {
            Limit::After(time) => Some(time),
            Limit::Unlimited => None,
            Limit::Cluster => under_cluster,
        }
    }
}

/// The timeouts of one run.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Limits {
    /// `login_timeout`.
    pub login: Limit,
    /// `shell_timeout`.
    pub request: Limit,
    /// `power_timeout`.
    pub power: Limit,
}

/// The kind of caller, and the name under which it runs the agent.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Caller {
    /// A person or a script.
    User,
    /// A cluster, using a name such as `fence_systole_ipmi`. Configured timeouts apply.
    Cluster,
    /// A cluster, using the name of a stock fence-agents agent. The stock agent ignores configured timeouts,
    /// so a working configuration may contain ones that are too short.
    ClusterAsStockAgent,
}

impl Caller {
    /// `service` is the environment variable `PCMK_service`.
    pub(crate) fn new(name: &str, service: Option<&str>) -> Caller {
        match service {
            Some("pacemaker-fenced") if name.starts_with("fence_systole_") => Caller::Cluster,
            Some("pacemaker-fenced") => Caller::ClusterAsStockAgent,
            _ => Caller::User,
        }
    }

    /// Whether the cluster's timeout replaces this option.
    fn replaces(self, given: &RawOptions, option: &str) -> bool {
        !given.is_set("disable_timeout")
            && match self {
                Caller::User => false,
                Caller::Cluster => !given.is_set(option),
                Caller::ClusterAsStockAgent => true,
            }
    }

    /// Warnings about timeouts that are set and do not apply.
    pub(crate) fn warnings(self, given: &RawOptions) -> impl Iterator<Item = String> {
        let is_lifted =
            move |option| given.is_on("disable_timeout") || self.replaces(given, option);
        let lifted =
            OPTIONS.into_iter().filter(move |option| given.is_set(option) && is_lifted(*option));
        lifted.map(|option| format!("{option} has no effect without disable_timeout=false"))
    }
}

impl Limits {
    pub(crate) fn read(given: &RawOptions, caller: Caller) -> Result<Limits, String> {
        let [login, request, power] = OPTIONS.map(|option| {
            given.seconds(option).map(|time| {
                if given.is_on("disable_timeout") || given.is_set(option) && time.is_zero() {
                    Limit::Unlimited
                } else if caller.replaces(given, option) {
                    Limit::Cluster
                } else {
                    Limit::After(time.min(TIME_MAX))
                }
            })
        });
        Ok(Limits { login: login?, request: request?, power: power? })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::SPECS;

    #[test]
    fn timeouts_depend_on_the_options_and_the_caller() {
        let after = |seconds| Limit::After(Duration::from_secs(seconds));
        let user = Caller::new("fence_redfish", Some("pacemaker-execd"));
        let own = Caller::new("fence_systole_redfish", Some("pacemaker-fenced"));
        let stock = Caller::new("fence_redfish", Some("pacemaker-fenced"));
        for (caller, text, expected, warnings) in [
            (user, "", after(20), 0),
            (user, "power_timeout=0", Limit::Unlimited, 0),
            (user, "power_timeout=1e12", Limit::After(TIME_MAX), 0),
            (user, "disable_timeout=true", Limit::Unlimited, 0),
            (user, "disable_timeout=1\npower_timeout=2", Limit::Unlimited, 1),
            (own, "", Limit::Cluster, 0),
            (own, "power_timeout=2", after(2), 0),
            (own, "disable_timeout=false", after(20), 0),
            (stock, "", Limit::Cluster, 0),
            (stock, "power_timeout=2", Limit::Cluster, 1),
            (stock, "power_timeout=2\ndisable_timeout=false", after(2), 0),
        ] {
            let given = RawOptions::from_lines(&SPECS, text);
            assert_eq!(Limits::read(&given, caller).unwrap().power, expected, "{caller:?} {text}");
            assert_eq!(caller.warnings(&given).count(), warnings, "{caller:?} {text}");
        }
    }
}
