//! Deliberate defects ("mutants") that prove that the simulator's checkers detect real ones.
//!
//! Code that upholds a guarantee calls [`mutant`] to decide whether to violate it. In a release build, the
//! call is a constant `false` and is compiled away. In a test build, nothing is violated until [`set`] selects a
//! mutant, which only tests do.

use std::cell::Cell;

/// Whether this build can violate guarantees.
pub const BUILT_IN: bool = cfg!(any(debug_assertions, feature = "mutants"));

macro_rules! mutants {
    ($($(#[doc = $doc:literal])* $variant:ident = $name:literal,)*) => {
        /// A guarantee to violate.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Mutant {
            $($(#[doc = $doc])* $variant,)*
        }

        impl Mutant {
            pub const ALL: &[Mutant] = &[$(Mutant::$variant,)*];

            /// The name on the command line.
            pub fn name(self) -> &'static str {
                match self {
                    $(Mutant::$variant => $name,)*
                }
            }
        }
    };
}

mutants! {
    /// A change is acknowledged before it is written to any disk.
    NoDisk = "acknowledged-without-disk",
    /// One replica applies changes differently.
    Diverging = "replica-diverges",
    /// A failed fence counts as confirmed.
    FailedFence = "failed-fence-succeeds",
    /// A node counts as down because its device reads "off".
    ReadingProves = "reading-is-a-proof",
    /// A fence counts for a later incarnation of its target.
    StaleProof = "proof-outlives-incarnation",
    /// The fence of a missing node never becomes due.
    EndlessGrace = "fence-never-due",
    /// A device that verification has contradicted is used and believed.
    ContradictedDevice = "contradicted-device-used",
    /// Two nodes fence each other without a margin for a slow power-off.
    NoRaceMargin = "no-race-margin",
    /// The margin passes although the devices cannot be reached.
    MarginWithoutContact = "margin-orders-agents",
    /// A node is fenced while it is registering its key again.
    FenceDuringRepair = "fence-during-repair",
    /// A node registers its key again although its peer may have fenced it.
    RepairInSplit = "repair-in-split",
    /// Nobody tracks a migration with a remote node at either end.
    UntrackedMigration = "untracked-migration",
    /// Every operation without a configured timeout gets 20 s.
    NoServiceTimeouts = "no-service-timeouts",
    /// A unit whose stop has timed out is not killed.
    NoForcedStop = "no-forced-stop",
    /// A BMC's "off" reading ends the whole wait for a node that fences first.
    ReadingEndsRace = "reading-ends-race",
    /// A check of a BMC is killed before a fence, although its agent does not log out.
    KilledCheck = "killed-check-keeps-session",
    /// A stock agent's "off" reading ends the grace period, although that agent then sends no command.
    ReadingFences = "reading-replaces-command",
    /// The watchdog's level is reached only after the devices before it have failed.
    LateWatchdog = "watchdog-waits-for-dead-bmc",
    /// An operation starts before the CIB records it as pending.
    NoPending = "no-pending-entry",
    /// Operations do not wait for those started by earlier transitions.
    NoLanes = "lanes-off",
    /// A plan is executed although its input has changed since it was requested.
    OutdatedPlan = "outdated-plan",
    /// A migration starts before all members know about it.
    AgreedMigration = "migration-not-safe",
    /// Half of the votes count as a majority.
    WeakQuorum = "quorum-without-majority",
    /// A node that is rebooting after a fence is fenced again immediately.
    NoGracePeriod = "patience-ignored",
    /// Process groups are merged before all members know each other's processes.
    EarlyMerge = "groups-merged-early",
    /// A stop is given the configured parameters instead of those of its start.
    StopParameters = "stop-without-start-parameters",
    /// A tool receives the members' logs before all members have reported theirs.
    EarlyLogs = "logs-shown-early",
    /// A procedure begins although another one has claimed its resources.
    NoClaims = "claims-ignored",
    /// A procedure that fails or is cancelled ends without being undone.
    NoUndo = "procedure-not-undone",
    /// The guard of a plain command ignores the state of the replication.
    BlindGuard = "guard-ignores-replication",
    /// A secondary of a volume counts as current on its own word.
    TrustedCopy = "stale-copy-trusted",
    /// The health takes a stopped resource for one that is being probed.
    HiddenOutage = "outage-not-reported",
    /// The remedy for a failed operation names its node instead of its resource.
    WrongCleanup = "wrong-cleanup",
    /// The remedy for a node in maintenance ends its standby.
    WrongResumption = "wrong-resumption",
    /// A failover is promised from a node that cannot be fenced.
    ReadyWithoutFence = "ready-without-fence",
    /// A failover is promised from a node that quorum needs.
    ReadyWithoutQuorum = "ready-without-quorum",
    /// The forecast relies on the BMC of a host without power.
    ForecastPoweredBmc = "forecast-powered-bmc",
    /// The forecast lets the second node of a race fence at once.
    ForecastWithoutRace = "forecast-without-race",
    /// The forecast counts the vote of a witness that is down.
    ForecastDeadWitness = "forecast-dead-witness",
    /// The forecast lets a node without quorum keep its resources, although its watchdog resets it.
    ForecastWithoutReset = "forecast-without-reset",
    /// A start counts once its probation has passed, whatever the next monitor finds.
    TimerProvesStart = "timer-proves-start",
    /// A preview plans without the members that a change has removed from the configuration.
    PreviewWithoutMembers = "preview-without-members",
    /// A change may redirect a live migration that has begun.
    MigrationUnguarded = "migration-unguarded",
    /// A node promises its reset within the timeout of its watchdog, although it feeds that for longer.
    ShortPromise = "short-watchdog-promise",
    /// The witness votes for every partition.
    WitnessVotesTwice = "witness-votes-twice",
    /// The worse side of a split does not tell the witness so.
    NoYielding = "no-side-yields",
    /// A node that yields in a race relies on its rival having heard of that.
    UnheardYielding = "yielding-assumed-to-be-heard",
    /// A node that has lost its CIB gives quorum to a stale one.
    ForgetfulVouches = "forgetful-node-vouches",
    /// A CIB with acknowledged changes is superseded without a report.
    SilentLoss = "loss-not-reported",
    /// A change that was never acknowledged is reported as lost.
    FalseLoss = "false-loss-reported",
}

thread_local! {
    static ON: Cell<Option<Mutant>> = const { Cell::new(None) };
}

/// Whether to violate this guarantee.
#[inline]
pub fn mutant(mutant: Mutant) -> bool {
    BUILT_IN && ON.get() == Some(mutant)
}

/// Selects the guarantee to violate on this thread, or none. It has no effect without [`BUILT_IN`].
pub fn set(mutant: Option<Mutant>) {
    ON.set(mutant);
}
