//! Whether an incident has kept the services' recovery targets.

use common_text::format::duration;
use crm_health::forecast::targets::Target;
use serde::Serialize;
use utoipa::ToSchema;

use super::{Incident, Interruption, Role};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, ToSchema)]
#[schema(as = IncidentTarget)]
pub struct TargetResult {
    pub resource: String,
    pub target_ms: u64,
    /// `null` if the target lies between the shortest and the longest possible downtime, or the service is still down.
    pub is_kept: Option<bool>,
    /// The time from its start to its first answer in its last drill, which is added. `null` without a drill.
    pub lag_ms: Option<u64>,
}

impl TargetResult {
    pub fn sentence(&self) -> String {
        let verdict = match self.is_kept {
            Some(true) if self.lag_ms.is_none() => {
                "was kept if it has answered as soon as it had started; 'systole drill' measures that"
            }
            Some(true) => "was kept",
            Some(false) => "was MISSED",
            None => "may have been missed",
        };
        format!(
            "The recovery target of {}, {}, {verdict}.",
            self.resource,
            duration(self.target_ms)
        )
    }
}

/// Each target comes with its [`TargetResult::lag_ms`].
pub(super) fn of(incident: &Incident, targets: &[(Target<'_>, Option<u64>)]) -> Vec<TargetResult> {
    targets.iter().filter_map(|(target, lag_ms)| judge(incident, target, *lag_ms)).collect()
}

/// A service is down from the loss of its first part until the return of its last one.
fn judge(incident: &Incident, target: &Target<'_>, lag_ms: Option<u64>) -> Option<TargetResult> {
    let is_own = |one: &&Interruption| {
        one.role != Role::Instance && target.services.contains(&*one.resource)
    };
    let own = Vec::from_iter(incident.resources.iter().filter(is_own));
    let earliest_ms = own.iter().map(|one| one.earliest_ms).min()?;
    let latest_ms = own.iter().map(|one| one.latest_ms).min()?;

    let ends: Option<Vec<u64>> = own.iter().map(|one| one.end_ms()).collect();
    let end_ms = ends.and_then(|ends| ends.into_iter().max()).map(|ms| ms + lag_ms.unwrap_or(0));
    let target_ms = u64::try_from(target.limit.as_millis()).unwrap_or(u64::MAX);

    let is_missed = end_ms.unwrap_or(incident.last_ms).saturating_sub(latest_ms) > target_ms;
    let is_kept = end_ms.is_some_and(|end_ms| end_ms.saturating_sub(earliest_ms) <= target_ms);
    Some(TargetResult {
        resource: target.name.to_owned(),
        target_ms,
        lag_ms,
        is_kept: (is_kept || is_missed).then_some(is_kept),
    })
}
