//! Every ground on which the cluster fences a node, and every proof that a node is down.
//!
//! The scheduler plans a fence only with a [`Ground`]. The controller's record of the node (`fate.rs` there) says when
//! that fence is due, and declares the node down only with a [`Proof`]. An operator or a program may also request a
//! fence, and needs no ground.
//!
//! Three things let the cluster continue without a proof:
//! - `fencing-enabled=false`, or `requires` of a resource, waives it;
//! - `startup-fencing=false` assumes that a node which was never seen runs nothing;
//! - a node that rejoins as a later incarnation is a member, and reports what runs there.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use crate::Str;

/// Why the scheduler fences a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Ground {
    /// It has left the membership without a shutdown. Only this ground is subject to `priority-fencing-delay`.
    Lost,
    /// The same while fencing is disabled, so the node is only marked as unclean.
    UnexpectedlyDown,
    /// It has a state in the CIB, but has not been a member.
    NeverSeen,
    /// Nothing is known about it, and `startup-fencing` is on.
    Unclean,
    /// It is in the ring, but its daemon is gone.
    DaemonGone,
    /// The DC has refused its join.
    JoinRefused,
    /// It has not joined within `node-pending-timeout`.
    JoinTimedOut,
    /// Its recorded state is none of the known ones.
    UnknownState,
    /// Its attribute `terminate` is set.
    Requested,
    /// It has no quorum, and `no-quorum-policy` is `fence`.
    NoQuorum,
    /// A ticket with `loss-policy=fence` was revoked.
    TicketLost,

    /// An operation with `on-fail=fence` has failed, as a stop has by default. `fence-limit` counts these.
    ResourceFailed(Str),
    /// It is offline, and the history shows this resource as active there.
    ResourceActive(Str),
    /// It is offline, and a resource has to be stopped there.
    StopImpossible,

    /// Like [`Ground::ResourceActive`], for a remote node to which another member may still connect.
    ActiveUnconnected(Str),
    /// The connection to a remote node has failed.
    ConnectionFailed,
    /// That connection cannot be recovered, and the node has to be probed.
    UnreachableForProbes,
    /// The same, and a resource there has to be stopped.
    UnreachableForStop,
    /// The same, and the state of a resource there is unknown.
    UnreachableForMonitor,
    /// The resource that a guest node runs in has failed.
    GuestResourceFailed,
    /// A guest node is recovered, on one of the other grounds.
    GuestUnclean,
}

/// Scripts match these reasons in the output of Pacemaker's tools.
impl fmt::Display for Ground {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let text = match self {
            Ground::Lost => "peer is no longer part of the cluster",
            Ground::UnexpectedlyDown => "peer is unexpectedly down",
            Ground::NeverSeen => "peer has not been seen by the cluster",
            Ground::Unclean => "node is unclean",
            Ground::DaemonGone => "peer process is no longer available",
            Ground::JoinRefused => "peer failed Pacemaker membership criteria",
            Ground::JoinTimedOut => "peer pending timed out on joining the process group",
            Ground::UnknownState => "peer was in an unknown state",
            Ground::Requested => "fencing was requested",
            Ground::NoQuorum => "cluster does not have quorum",
            Ground::TicketLost => "deadman ticket was lost",
            Ground::ResourceFailed(id) => &format!("{id} failed there"),
            Ground::ResourceActive(id) => &format!("{id} is thought to be active there"),
            Ground::StopImpossible => "stop is unrunnable",
            Ground::ActiveUnconnected(id) => &format!(
                "{id} is active there (fencing will be revoked if remote connection can be \
                 re-established elsewhere)"
            ),
            Ground::ConnectionFailed => "remote connection is unrecoverable",
            Ground::UnreachableForProbes => "the connection is unrecoverable",
            Ground::UnreachableForStop => "resources are active but connection is unrecoverable",
            Ground::UnreachableForMonitor => {
                "resources are in unknown state and connection is unrecoverable"
            }
            Ground::GuestResourceFailed => "container failed",
            Ground::GuestUnclean => "guest is unclean",
        };
        f.write_str(text)
    }
}

/// What shows that a node runs no resources.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Proof {
    /// A device has cut its power or its storage.
    Device,
    /// Its crash kernel has announced a dump.
    CrashDump,
    /// The time that it has promised for its watchdog has passed.
    Watchdog,
    /// An operator has confirmed that it is down.
    Operator,
    /// It is a guest node, and the resource that it runs in was stopped.
    GuestStopped,
    /// The CIB says so: it has shut down in order, or a DC has recorded another proof.
    Recorded,
    /// It was added, and has not been a member yet. It would otherwise be fenced before its first start.
    NeverStarted,
    /// The previous daemon of the last node had one of the other proofs.
    Remembered,
}

impl Proof {
    /// Continues "the node is fenced,".
    pub fn phrase(self) -> &'static str {
        match self {
            Proof::Device => "confirmed by its device",
            Proof::CrashDump => "confirmed by its crash kernel",
            Proof::Watchdog => "by its watchdog",
            Proof::Operator => "confirmed by an operator",
            Proof::GuestStopped => "because its guest resource was stopped",
            Proof::Recorded => "according to the CIB",
            Proof::Remembered => "according to the previous daemon",
            Proof::NeverStarted => "because it has never been started",
        }
    }

    /// Continues "the node is down:". `device` has completed its fence.
    pub fn explanation(self, device: Option<&str>) -> String {
        let device = device.unwrap_or("its device");
        match self {
            Proof::Device => format!("{device} confirmed the fence"),
            Proof::CrashDump => format!("its crash kernel announced a dump to {device}"),
            Proof::Watchdog => "the time in which its watchdog resets it has passed".to_owned(),
            Proof::Operator => "an operator confirmed that".to_owned(),
            Proof::GuestStopped => "its guest resource was stopped".to_owned(),
            Proof::Recorded => "the CIB records its shutdown, or an earlier fence".to_owned(),
            Proof::Remembered => "that was known before this daemon restarted".to_owned(),
            Proof::NeverStarted => "it has never been started".to_owned(),
        }
    }
}

/// What a fence operation does to its target.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(into = "&str", try_from = "FenceActionName")]
pub enum FenceAction {
    Reboot,
    Off,
    /// Unfences the node, or powers it on.
    On,
}

impl FenceAction {
    /// The name for agents, in messages and in the history.
    pub fn name(self) -> &'static str {
        match self {
            FenceAction::Reboot => "reboot",
            FenceAction::Off => "off",
            FenceAction::On => "on",
        }
    }

    /// Whether a success is a [`Proof`].
    pub fn cuts_off(self) -> bool {
        self != FenceAction::On
    }
}

impl fmt::Display for FenceAction {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.name())
    }
}

impl FromStr for FenceAction {
    type Err = String;

    fn from_str(name: &str) -> Result<FenceAction, String> {
        let all = [FenceAction::Reboot, FenceAction::Off, FenceAction::On];
        let found = all.into_iter().find(|action| action.name() == name);
        found.ok_or_else(|| format!("'{name}' is not a fencing action: use reboot, off or on"))
    }
}

impl From<FenceAction> for &str {
    fn from(action: FenceAction) -> Self {
        action.name()
    }
}

/// All releases send an action as its name.
#[derive(Deserialize)]
struct FenceActionName(String);

impl TryFrom<FenceActionName> for FenceAction {
    type Error = String;

    fn try_from(name: FenceActionName) -> Result<FenceAction, String> {
        name.0.parse()
    }
}

/// The part of a transition's action that fences or unfences a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlannedFence {
    pub action: FenceAction,
    /// The first one that the scheduler has found; `None` for unfencing.
    pub ground: Option<Ground>,
    /// The node is in maintenance. Its resources count as unmanaged until it is fenced, so this plan leaves them out.
    #[serde(default)]
    pub needs_next_plan: bool,
}

impl PlannedFence {
    pub fn new(action: FenceAction, ground: Option<Ground>) -> PlannedFence {
        PlannedFence { action, ground, needs_next_plan: false }
    }
}
