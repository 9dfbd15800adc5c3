//! The typed view of a CIB, the XML document that holds the cluster's configuration and status.
//!
//! [`Model::from_doc`] turns the tree into plain data: options, nodes, resource definitions, constraints,
//! rules and the recorded status. It never fails: problems in a CIB become [`Note`]s, because a cluster must
//! keep running with the parts it can parse. The daemon's state machines in `crm/` use only this crate's
//! types and never read CIB XML attributes by name. (The tools, the web server and the change log do, as does
//! `crm/remote` to find the DC of a Pacemaker cluster.)
//!
//! Parameters, meta-attributes and node attributes remain strings in [`Attrs`], since agents define them.
//! Everything the cluster itself interprets is an enum or a number.
//!
//! Where to start: [`ResourceDef`] and [`Constraint`] for what should run where, [`Fencing`] for the fence devices,
//! [`Options`] for the cluster options, and [`NodeState`] and [`HistoryOp`] for the recorded status.

#![forbid(unsafe_code)]

mod agent;
pub mod agent_log;
mod alerts;
pub mod at_boot;
mod attrs;
mod bans;
mod cache;
pub mod clock_offset;
mod constraint;
pub mod container;
pub mod crash_loop;
pub mod drill_client;
mod duration;
mod engine;
pub mod exit;
mod fence_agent;
pub mod fence_obstacle;
mod fencing;
pub mod known_agents;
pub mod known_servers;
mod maintained;
mod metadata;
mod model;
pub mod monitor_retries;
pub mod moves;
pub mod new_data;
pub mod not_ready;
mod nvpair;
mod options;
mod parameter;
pub mod reachability;
mod reader;
pub mod redaction;
mod resource;
mod role;
mod rule;
mod score;
mod secret;
mod section;
pub mod server_check;
pub mod server_settings;
mod settings;
mod sites;
mod status;
pub mod text;
mod time;
pub mod timeouts;
mod timeouts_in_effect;
mod transient_changes;
mod unprotected;
mod unsupported;
pub mod update;
pub mod write;

pub use agent::{AgentTraits, ParameterDigest, operation_digest, unit_name};
pub use alerts::{Alert, AlertEvents, PROBLEM_PREFIX, UnresolvedProblem, alerts};
pub use attrs::{Attrs, Str};
pub use cache::ModelCache;
pub use constraint::{
    Colocation, Constraint, Location, LocationTarget, Order, OrderKind, ResourceSet,
    TicketConstraint,
};
pub use duration::misread_duration;
pub use exit::exit_status_text;
pub use fence_agent::FenceAgent;
pub use fencing::{
    FenceDevice, FenceLevel, FenceMonitor, FenceTarget, Fencing, NamePattern, WATCHDOG_AGENT,
    WATCHDOG_DEVICE, fencing, fencing_on, preserves_devices_and_alerts,
};
pub use maintained::{
    AttributeEdit, MaintainedChange, RecordedNode, RemoteNode, TransientAttribute,
    has_maintained_configuration, node_names, remote_nodes, resource_pairs,
};
pub use metadata::{AgentAction, AgentMetadata, AgentParameter, SUPPLIED_FENCE_PARAMETERS};
pub use model::{
    Configuration, Model, NodeDef, NodeType, PROCEDURE_PREFIX, TicketState, cluster_options,
    depends_on_time, has_access_control, has_resource_value, remote_port,
};
pub use nvpair::{Block, Blocks, Nvpair};
pub use options::{NoQuorumPolicy, OPTIONS, OptionDef, Options, Part, preserves_options};
pub use parameter::parameter;
pub use reader::Note;
pub use resource::{
    AgentClass, BundleDef, Mount, OpDef, PortMapping, RESOURCE_ELEMENTS, ResourceDef, ResourceKind,
    capabilities, is_promotable,
};
pub use role::Role;
pub use rule::{
    Combine, Comparison, Condition, DateField, NextChange, Rule, RuleInput, Submatches, ValueKind,
    ValueSource, compare_date_spec, has_rules,
};
pub use score::{
    HealthScores, INFINITY, add_scores, parse_score, parse_score_with, readable_score,
};
pub use secret::{
    HIDDEN, SECRET_NAMES, STORED, STORED_REVISION, has_stored_passwords, is_password_name,
    is_secret_name,
};
pub use section::{identified_in_resources, section};
pub use settings::{
    ALERT_META, CIB, CLONE_META, FENCE_DEVICE, IDLE_ATTRIBUTES, Ignored, META, OPERATION,
    ignored_pairs, ignored_settings, invalid_values, without_effect,
};
pub use sites::{SITE_ATTRIBUTE, Sites};
pub use status::{
    ExecStatus, HistoryOp, NodeHistory, NodeState, ResourceHistory, expected_status, parse_op_key,
};
pub use text::{
    base_name, compare_versions, eq_ci, is_true, numeric_cmp, parse_bool, parse_ms, scan_int,
    scan_min_int, seconds_of_ms, timeout_ms,
};
pub use time::{
    Fields, IsoDuration, IsoError, Syntax, Time, ctime_text, parse_duration_seconds,
    parse_interval_ms,
};
pub use transient_changes::TransientChanges;
pub use unprotected::has_unprotected_resources;
pub use unsupported::unsupported;

/// Maximum length of an agent's exit reason, in bytes. All nodes store and log it.
pub const EXIT_REASON_MAX: usize = 1024;

/// The feature set (`crm_feature_set`) of plans, histories and CIBs. Matches Pacemaker 3.0.
pub const FEATURE_SET: &str = "3.20.5";
