//! The kinds of problem. Their names are a public contract; `manual/src/health.md` describes them.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// How serious a problem is. `unknown` ranks above `warning`, because it may hide an outage.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
#[schema(as = ProblemSeverity)]
pub enum Severity {
    Notice,
    Warning,
    Unknown,
    Critical,
}

impl Severity {
    pub fn name(self) -> &'static str {
        match self {
            Severity::Notice => "notice",
            Severity::Warning => "warning",
            Severity::Unknown => "unknown",
            Severity::Critical => "critical",
        }
    }
}

macro_rules! codes {
    ($($severity:ident { $($code:ident = $name:literal,)* })*) => {
        /// The kind of a problem.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
        #[serde(from = "String")]
        pub enum Code {
            $($(#[serde(rename = $name)] $code,)*)*
        }

        impl Code {
            pub const ALL: &[Code] = &[$($(Code::$code,)*)*];

            pub fn name(self) -> &'static str {
                match self {
                    $($(Code::$code => $name,)*)*
                }
            }

            pub fn severity(self) -> Severity {
                match self {
                    $($(Code::$code)|* => Severity::$severity,)*
                }
            }
        }
    };
}

codes! {
    Critical {
        ServiceDown = "service-down",
        CrashLoop = "crash-loop",
        NotPromoted = "not-promoted",
        ResourceBlocked = "resource-blocked",
        RunsTwice = "runs-twice",
        WritesBlocked = "writes-blocked",
        PrimaryRefusesConnections = "primary-refuses-connections",
        ArchiveFailing = "archive-failing",
        DataLoss = "data-loss",
        DataMissing = "data-missing",
        AddressMisplaced = "address-misplaced",
        SplitBrain = "split-brain",
        NoQuorum = "no-quorum",
        FencingFailed = "fencing-failed",
        FencingUnsafe = "fencing-unsafe",
        HostUnfit = "host-unfit",
        Expired = "expired",
    }
    Unknown {
        DaemonUnreachable = "daemon-unreachable",
        NotJoined = "not-joined",
        ClusterForming = "cluster-forming",
        StateUnavailable = "state-unavailable",
        MaintenanceMode = "maintenance-mode",
        TakeoverUnfinished = "takeover-unfinished",
        ResourceInMaintenance = "resource-in-maintenance",
        ResourceUnchecked = "resource-unchecked",
        DatabaseUnchecked = "database-unchecked",
        FencingUnchecked = "fencing-unchecked",
    }
    Warning {
        InstancesMissing = "instances-missing",
        OperationFailed = "operation-failed",
        HostNotReady = "host-not-ready",
        EngineFailing = "engine-failing",
        EngineStoreFull = "engine-store-full",
        AgentProblem = "agent-problem",
        CommitsInOneSite = "commits-in-one-site",
        CommitsSlow = "commits-slow",
        CommitsUnreplicated = "commits-unreplicated",
        SlotUnreplicated = "slot-unreplicated",
        StandbyLagging = "standby-lagging",
        VolumeDegraded = "volume-degraded",
        VolumeDiskFailed = "volume-disk-failed",
        VolumeFull = "volume-full",
        NoFailover = "no-failover",
        NoSuccessor = "no-successor",
        ResourceUnmanaged = "resource-unmanaged",
        ResourceUnmonitored = "resource-unmonitored",
        AddressUnreachable = "address-unreachable",
        StrayAddress = "stray-address",
        NodeOffline = "node-offline",
        NodeLost = "node-lost",
        NodeExcluded = "node-excluded",
        NodesDisconnected = "nodes-disconnected",
        NodeDuplicated = "node-duplicated",
        NodeRejected = "node-rejected",
        StateDiskFailing = "state-disk-failing",
        NodeFailed = "node-failed",
        NodeInStandby = "node-in-standby",
        NodeLeftOff = "node-left-off",
        NodeDumping = "node-dumping",
        NodeCannotLeave = "node-cannot-leave",
        NodeNotUnfenced = "node-not-unfenced",
        CannotFence = "cannot-fence",
        FencingReduced = "fencing-reduced",
        FenceDeviceStopped = "fence-device-stopped",
        WitnessDown = "witness-down",
        LinkDown = "link-down",
        LinkLossy = "link-lossy",
        ClockWrong = "clock-wrong",
        ExpiresSoon = "expires-soon",
        NotStartedAtBoot = "not-started-at-boot",
        PlanBlocked = "plan-blocked",
        ConfigurationError = "configuration-error",
        EditReplaced = "edit-replaced",
        SecretOutdated = "secret-outdated",
        RollbackOverdue = "rollback-overdue",
        ProcedureInterrupted = "procedure-interrupted",
        QuorumAtRisk = "quorum-at-risk",
        FailoverRestricted = "failover-restricted",
        FencingFragile = "fencing-fragile",
        HostProblem = "host-problem",
        ConstraintMissing = "constraint-missing",
        SettingChanged = "setting-changed",
        SettingImpossible = "setting-impossible",
        SettingUnsafe = "setting-unsafe",
        SettingDoubtful = "setting-doubtful",
        Other = "other",
    }
    Notice {
        ProcedureRunning = "procedure-running",
        ChangeUnconfirmed = "change-unconfirmed",
        FailureTolerated = "failure-tolerated",
        MonitorDisabled = "monitor-disabled",
        MtuReduced = "mtu-reduced",
        TableUnlogged = "table-unlogged",
        SettingIgnored = "setting-ignored",
        ViewRestricted = "view-restricted",
        FailoverUnchecked = "failover-unchecked",
        HostUnchecked = "host-unchecked",
    }
}

impl Code {
    /// Whether the status begins with such a problem. Its tables show most of the others.
    pub fn is_headline(self) -> bool {
        !matches!(
            self,
            Code::StateUnavailable
                | Code::ResourceInMaintenance
                | Code::ResourceUnchecked
                | Code::DatabaseUnchecked
                | Code::FencingUnchecked
                | Code::InstancesMissing
                | Code::OperationFailed
                | Code::NoSuccessor
                | Code::ResourceUnmanaged
                | Code::NodeOffline
                | Code::NodeFailed
                | Code::NodeInStandby
                | Code::FenceDeviceStopped
                | Code::ViewRestricted
                | Code::MonitorDisabled
        )
    }
}

impl From<String> for Code {
    fn from(name: String) -> Code {
        Code::ALL.iter().copied().find(|code| code.name() == name).unwrap_or(Code::Other)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn released_codes_keep_their_names_and_severities() {
        for line in include_str!("released_codes.txt").lines() {
            let (name, _) = line.split_once(' ').unwrap();
            let code = Code::from(name.to_owned());
            assert_eq!(format!("{} {}", code.name(), code.severity().name()), line);
        }
    }

    #[test]
    fn the_manual_lists_every_code_with_its_severity() {
        let manual = include_str!("../../../manual/src/health.md");
        for code in Code::ALL {
            let row = format!("| `{}` | {} |", code.name(), code.severity().name());
            assert!(manual.contains(&row), "{row}");
        }
    }
}
