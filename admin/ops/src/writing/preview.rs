//! Previews a configuration change without sending it: the differences, the warnings that it adds, and the actions that
//! the scheduler would plan for the result.

use std::hash::{DefaultHasher, Hash, Hasher};

use admin_base::dates::Date;
use cib_store::Version;
use cib_xml::Doc;
use crm_readiness::Verdict;
use serde::Serialize;
use utoipa::ToSchema;

use crate::Cluster;
pub use crate::shared::edit::after;
use crate::syntax::diff::between;
use crate::writing::effects;

/// The result of a change or dry run.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, ToSchema)]
pub struct Changed {
    /// Whether anything was changed.
    pub applied: bool,
    /// The changes to the configuration and the recorded status, one per line.
    pub changes: Vec<String>,
    /// The resulting cluster actions; `null` if they cannot be predicted from the data visible to the user.
    pub effects: Option<Vec<String>>,
    /// Non-fatal problems that the change introduces.
    pub warnings: Vec<String>,
    /// Changes that were skipped because they affect state owned by resource agents, one per line.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub left_alone: Vec<String>,
    /// The resulting configuration version, for `If-Match`.
    pub version: String,
    /// After a dry run: a value for `If-Match` with which this change is made once, and only with these effects.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub confirmation: Option<String>,
}

/// What a user has seen in a preview, in a fixed size. It is meaningful only within one process.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Previewed {
    pub version: String,
    digest: u64,
    /// Only their number counts, because their words may name a time or a scratch directory.
    warnings: usize,
}

impl Previewed {
    pub fn of(preview: &Changed) -> Previewed {
        let mut hasher = DefaultHasher::new();
        (&preview.changes, &preview.effects, &preview.left_alone).hash(&mut hasher);
        Previewed {
            version: preview.version.clone(),
            digest: hasher.finish(),
            warnings: preview.warnings.len(),
        }
    }

    /// Whether the preview `now` holds no surprise for this user.
    pub(crate) fn covers(&self, now: &Changed) -> bool {
        let now = Previewed::of(now);
        self.digest == now.digest && self.warnings >= now.warnings
    }
}

/// The differences between two CIBs, one per line. Their versions are not compared.
pub fn differences(before: &Doc, after: &Doc) -> Vec<String> {
    let mut after = after.clone();
    Version::of(before).write(&mut after);
    between(before, &after)
}

/// A CIB's schema violations. They name no lines, because the user has never seen the text of this CIB.
pub fn schema_problems(doc: &Doc) -> Vec<String> {
    let problems = cib_schema::validate(doc).into_iter();
    problems.map(|problem| format!("{}: {}", problem.path, problem.message)).collect()
}

/// Whether ACLs hide elements that the visible CIB needs in order to be valid. The scheduler cannot plan with it then.
///
/// # Errors
/// As [`Cluster::ask`].
pub fn lacks_hidden_parts(cluster: &mut Cluster, view: &Doc) -> anyhow::Result<bool> {
    Ok(cluster.hides_parts_of(view)? && !cib_schema::validate(view).is_empty())
}

/// The schema violations of `after`, except those that `before` has because ACLs hide parts of it.
///
/// # Errors
/// As [`Cluster::ask`].
pub fn schema_problems_of_change(
    cluster: &mut Cluster,
    before: &Doc,
    after: &Doc,
) -> anyhow::Result<Vec<String>> {
    let mut problems = schema_problems(after);
    if !problems.is_empty() && cluster.hides_parts_of(before)? {
        let known = schema_problems(before);
        problems.retain(|problem| !known.contains(problem));
    }
    Ok(problems)
}

/// The actions that the cluster would take for the CIB `after`.
pub fn effects(after: &Doc) -> Vec<String> {
    effects::of(after).into_iter().map(|effect| effect.line).collect()
}

/// As [`effects()`], with the stops that precede a deletion.
pub fn effects_of_change(before: &Doc, after: &Doc) -> Vec<String> {
    effects::of_change(before, after).into_iter().map(|effect| effect.line).collect()
}

/// A warning for each service that the CIB `after` would start on a node that has failed a readiness check for it.
///
/// # Errors
/// As [`Cluster::ask`].
pub fn doubtful_starts(cluster: &mut Cluster, after: &Doc) -> anyhow::Result<Vec<String>> {
    let results = cluster.failover_checks()?.unwrap_or_default();
    // Avoid the scheduler's run if no check and no start has failed.
    let mut verdicts = results.values().flat_map(|node| node.verdicts.values());
    let records = results.values().flat_map(|node| &node.records).flat_map(|own| own.values());
    let has_failed_start =
        records.flat_map(|own| own.values()).any(|record| record.failure().is_some());
    if !has_failed_start && !verdicts.any(|verdict| matches!(verdict, Verdict::Failed(_))) {
        return Ok(Vec::new());
    }

    let model = crm_health::preview::model(after, Date::now().time());
    Ok(crm_health::failover::doubtful_starts(model, &results))
}
