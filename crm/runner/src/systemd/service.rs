//! The settings of a service unit that determine how long it may take, and what a kill proves.
//!
//! Source: `systemd.service(5)`, and the properties in `org.freedesktop.systemd1(5)`.

use std::collections::HashMap;
use std::path::Path;
use std::time::Duration;

use cib_model::container::Engine;
use zbus::OwnedVariant;

use super::protocol::{PROPERTIES, SERVICE};
use super::unit::Unit;

/// An element of `ExecStart`: the program, the arguments, whether a failure is ignored, and the last run, which ends
/// with the process id, how it has ended, and its status.
pub(super) type ExecCommand = (String, Vec<String>, bool, u64, u64, u64, u64, u32, i32, i32);

/// Programs that have another service run their work, outside the unit's control group.
const CLIENTS: [&str; 11] = [
    "ctr",
    Engine::Docker.name(),
    "docker-compose",
    "incus",
    "lxc",
    "machinectl",
    "nerdctl",
    Engine::Podman.name(),
    "podman-compose",
    "systemd-run",
    "virsh",
];

#[derive(Debug, Default)]
pub(super) struct Service {
    pub(super) is_oneshot: bool,
    pub(super) remains_after_exit: bool,
    /// `None` for `infinity`.
    start_timeout: Option<Duration>,
    stop_timeout: Option<Duration>,
    /// The number of commands in `ExecCondition`, `ExecStartPre` and `ExecStartPost`.
    start_helpers: usize,
    start: Vec<ExecCommand>,
    stop: Vec<ExecCommand>,
    stop_post: Vec<ExecCommand>,
    /// `KillMode=none`: systemd reports a stop as done without signalling any process, or waiting for one.
    pub(super) abandons_processes: bool,
    /// Empty if the unit has none at present.
    pub(super) control_group: String,
}

impl Service {
    /// `None` for another type of unit.
    pub(super) async fn read(unit: &Unit) -> zbus::Result<Option<Service>> {
        if !unit.id().await?.ends_with(".service") {
            return Ok(None);
        }
        let reply = unit.bus.call(unit.path.as_str(), PROPERTIES, "GetAll", SERVICE).await?;
        let all = &mut reply.body().deserialize()?;

        let mut start_helpers = 0;
        for name in ["ExecCondition", "ExecStartPre", "ExecStartPost"] {
            start_helpers += take::<Vec<ExecCommand>>(all, name)?.len();
        }
        Ok(Some(Service {
            is_oneshot: take::<String>(all, "Type")? == "oneshot",
            remains_after_exit: take(all, "RemainAfterExit")?,
            start_timeout: timeout(take(all, "TimeoutStartUSec")?),
            stop_timeout: timeout(take(all, "TimeoutStopUSec")?),
            start_helpers,
            start: take(all, "ExecStart")?,
            stop: take(all, "ExecStop")?,
            stop_post: take(all, "ExecStopPost")?,
            abandons_processes: take::<String>(all, "KillMode")? == "none",
            control_group: take(all, "ControlGroup")?,
        }))
    }

    /// Whether it is inactive again once its commands have ended.
    pub(super) fn is_task(&self) -> bool {
        self.is_oneshot && !self.remains_after_exit
    }

    /// Whether it exists only to start and stop other units.
    pub(super) fn does_nothing(&self) -> bool {
        let mut commands = self.start.iter().chain(&self.stop).chain(&self.stop_post);
        self.remains_after_exit
            && self.start_helpers == 0
            && commands.all(|(program, ..)| Path::new(program).ends_with("true"))
    }

    /// The longest that systemd lets a start take. Its timeout applies to each command.
    pub(super) fn longest_start(&self) -> Option<Duration> {
        times(self.start_timeout?, self.start_helpers + self.start.len().max(1))
    }

    /// The same for a stop, whose timeout also applies to the wait after the stop signal.
    pub(super) fn longest_stop(&self) -> Option<Duration> {
        times(self.stop_timeout?, self.stop.len() + 1 + self.stop_post.len())
    }

    /// Why the service may be active although its control group is empty, after a stop that has not succeeded.
    pub(super) fn unfinished_work(&self) -> Option<&'static str> {
        let has_succeeded = |(_, _, ignores_failure, .., code, status): &ExecCommand| {
            *code == libc::CLD_EXITED && (*status == 0 || *ignores_failure)
        };
        let is_undone = self.stop.iter().chain(&self.stop_post).all(has_succeeded);

        if self.start.iter().any(is_client) && (self.stop.is_empty() || !is_undone) {
            return Some("its container or machine runs outside the unit");
        }
        if (self.is_oneshot || self.remains_after_exit) && !is_undone {
            return Some("its stop commands have not undone its work");
        }
        None
    }
}

/// A property that this release of systemd lacks has its default.
pub(super) fn take<T>(properties: &mut HashMap<String, OwnedVariant>, name: &str) -> zbus::Result<T>
where
    T: Default + TryFrom<OwnedVariant, Error = zbus::Error>,
{
    properties.remove(name).map_or_else(|| Ok(T::default()), T::try_from)
}

pub(super) fn timeout(microseconds: u64) -> Option<Duration> {
    (microseconds != u64::MAX).then(|| Duration::from_micros(microseconds))
}

fn times(timeout: Duration, count: usize) -> Option<Duration> {
    timeout.checked_mul(u32::try_from(count).ok()?)
}

/// The client may also be a word of a shell's command.
fn is_client((_, arguments, ..): &ExecCommand) -> bool {
    let words = || arguments.iter().flat_map(|argument| argument.split_whitespace());
    let names_client = words()
        .filter_map(|word| Path::new(word).file_name()?.to_str())
        .any(|name| CLIENTS.contains(&name));

    // Quadlet has Podman keep the container inside the unit.
    names_client && !words().any(|word| word == "--cgroups=split")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn command(line: &str, code: i32) -> ExecCommand {
        let words = Vec::from_iter(line.split(' ').map(str::to_owned));
        (words[0].clone(), words, false, 0, 0, 0, 0, 1, code, 0)
    }

    fn service(start: &str, stop_code: Option<i32>) -> Service {
        Service {
            start: vec![command(start, 0)],
            stop: Vec::from_iter(stop_code.map(|code| command("/bin/undo", code))),
            stop_timeout: Some(Duration::from_secs(90)),
            ..Service::default()
        }
    }

    #[test]
    fn each_stop_command_has_the_whole_timeout() {
        assert_eq!(service("/bin/d", None).longest_stop(), Some(Duration::from_secs(90)));
        assert_eq!(service("/bin/d", Some(0)).longest_stop(), Some(Duration::from_secs(180)));
        assert_eq!(service("/bin/d", None).longest_start(), None);
    }

    #[test]
    fn a_kill_ends_only_work_that_consists_of_the_units_processes() {
        let exited = Some(libc::CLD_EXITED);
        let killed = Some(libc::CLD_KILLED);
        for (start, is_oneshot, stop_code, is_gone) in [
            ("/usr/sbin/squid", false, killed, true),
            ("/usr/sbin/nft -f rules", true, killed, false),
            ("/usr/sbin/nft -f rules", true, Some(0), false),
            ("/usr/sbin/nft -f rules", true, exited, true),
            ("/usr/bin/docker run web", false, killed, false),
            ("/bin/sh -c docker run web", false, None, false),
            ("/usr/bin/docker run web", false, exited, true),
            ("/usr/bin/podman run --cgroups=split web", false, killed, true),
        ] {
            let service = Service { is_oneshot, ..service(start, stop_code) };
            assert_eq!(service.unfinished_work().is_none(), is_gone, "{start} {stop_code:?}");
        }
    }
}
