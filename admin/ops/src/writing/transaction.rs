//! The write path of all native front ends: read the CIB, build the edit, check it, write it.
//!
//! Two changes can each respect the holds and disruption limits, and violate them together. So while the CIB
//! has a hold or limit, a write is conditional on the version that was checked, and a conflict repeats all
//! steps. That version covers the status too, where holds and running instances are recorded. The same goes
//! for a change that stops a server of a replicated service. Other writes are unconditional, so that they succeed
//! however often the status changes.

use admin_base::rules::{Change, Installed, Review, Surroundings, Writer};
use anyhow::bail;
use cib_store::{Operation, StoreError, Version};
use cib_xml::Doc;

use crate::shared::edit::{self, refused};
use crate::writing::deletion::{self, Stops};
use crate::writing::disruption::{self, DisruptionPolicy, Waiter, back_off};
use crate::writing::needs::{self, Authority};
use crate::writing::preview::{self, Changed, Previewed, after};
use crate::writing::trial;
use crate::{Cluster, ErrorKind};

/// Builds an edit from the current CIB. It is called again whenever the CIB has been read again.
pub type Plan<'a> = &'a mut dyn FnMut(&mut Cluster, &Doc) -> anyhow::Result<Operation>;

/// The conditions under which a change is made.
pub struct Transaction {
    pub policy: DisruptionPolicy,
    /// The [`version`] that the configuration must have when it is read.
    pub version: Option<String>,
    /// Whether the daemon must check that version too, even without a hold or limit.
    pub is_strict: bool,
    /// Whether holds and limits are ignored for a change of the status only, such as a revoked ticket.
    pub exempts_status: bool,
    /// Make all checks, but do not write.
    pub dry_run: bool,
    /// Whether ACLs apply to the user whom this process impersonates. A partial CIB yields no plan, so effects
    /// are unknown, and the daemon looks for disruptions.
    pub is_restricted: bool,
    /// What the rules know besides the CIB.
    pub surroundings: fn(&Doc) -> Surroundings,
}

/// The version of a configuration, as users see it.
pub fn version(cib: &Doc) -> String {
    let (admin_epoch, epoch) = Version::of(cib).config();
    format!("{admin_epoch}.{epoch}")
}

/// The CIB as visible to an impersonated user, plus its version, which ACLs may hide.
///
/// # Errors
/// As [`Cluster::ask`].
pub fn read_with_version(cluster: &mut Cluster) -> anyhow::Result<Doc> {
    let cib = cluster.cib()?;
    if cib.root().attr("epoch").is_some() {
        return Ok(cib);
    }
    let root = Cluster::over(crm_ipc::Client::connect()?).cib_root()?;
    // Read again, so that the version is never newer than the content.
    let mut cib = cluster.cib()?;
    Version::of(&root).write(&mut cib);
    Ok(cib)
}

impl Transaction {
    pub fn new(policy: DisruptionPolicy) -> Transaction {
        Transaction {
            policy,
            version: None,
            is_strict: false,
            exempts_status: false,
            dry_run: false,
            is_restricted: false,
            surroundings: |_| Surroundings::default(),
        }
    }

    /// Runs `work` as a dry run, and then as this transaction, if it would still do what the user has `seen`.
    ///
    /// # Errors
    /// [`ErrorKind::Outdated`] if the configuration or the effects have changed, unless the loss of quorum explains
    /// that, and any error from `work`.
    pub fn confirm(
        &self,
        cluster: &mut Cluster,
        seen: &Previewed,
        work: &mut dyn FnMut(&mut Cluster, &Transaction) -> anyhow::Result<Changed>,
    ) -> anyhow::Result<Changed> {
        let version = Some(seen.version.clone());
        let now = work(cluster, &Transaction { version: version.clone(), dry_run: true, ..*self })?;
        if !seen.covers(&now) {
            // A new preview would only lead to this refusal.
            let ring = cluster.membership_if_allowed()?;
            if ring.is_some_and(|ring| !ring.quorate) {
                let reason = "nothing was changed, because this partition has no quorum".to_owned();
                return Err(crm_ipc::Error::Failed { code: crm_api::exit::QUORUM, reason }.into());
            }
            return Err(ErrorKind::Outdated.error("the effects have changed since the preview"));
        }
        work(cluster, &Transaction { version, ..*self })
    }

    /// Reads the CIB.
    ///
    /// # Errors
    /// [`ErrorKind::Outdated`] if the configuration does not have the expected version.
    pub fn read(&self, cluster: &mut Cluster) -> anyhow::Result<Doc> {
        let cib = self.read_any_version(cluster)?;
        let present = version(&cib);
        match self.version.as_ref().filter(|wanted| **wanted != present) {
            None => Ok(cib),
            Some(wanted) => Err(ErrorKind::Outdated.error(format!(
                "the configuration has changed: its version is {present}, but this request expected {wanted}"
            ))),
        }
    }

    pub(crate) fn read_any_version(&self, cluster: &mut Cluster) -> anyhow::Result<Doc> {
        if self.is_restricted { read_with_version(cluster) } else { cluster.cib() }
    }

    /// Makes a change, starting from `cib`, the caller's latest read. Resources that it deletes are stopped
    /// first. Returns the CIB from before the change and those stops.
    ///
    /// # Errors
    /// [`ErrorKind::Refused`] for a hold or limit, [`ErrorKind::Contended`] after too many conflicts, and any
    /// error from `plan`, [`Transaction::read`] or the daemon.
    pub fn commit(&self, cluster: &mut Cluster, cib: Doc, plan: Plan<'_>) -> anyhow::Result<Doc> {
        let mut stops = Stops::default();
        let result = self.write(cluster, cib, plan, &mut stops);
        stops.withdraw(cluster);
        result
    }

    fn write(
        &self,
        cluster: &mut Cluster,
        mut cib: Doc,
        plan: Plan<'_>,
        stops: &mut Stops,
    ) -> anyhow::Result<Doc> {
        let is_checked = self.is_checked(cluster);
        let mut waiter = Waiter::new(self.policy);
        let mut conflicts = 0;
        let mut before_stops = None;

        loop {
            let operation = plan(cluster, &cib)?;
            if operation == edit::NOTHING {
                return Ok(cib);
            }

            // Nothing runs in a file, so the result need not be computed twice.
            if !cluster.is_live() && !self.is_strict && !self.dry_run {
                cluster.write(operation)?;
                break;
            }

            // An invalid change has no result to check. It is sent anyway, and the daemon reports the error.
            let next = after(&cib, &operation);
            let is_exempt = self.is_exempt(&cib, &next);
            let mut only_at = None;
            if !self.policy.is_forced() && cluster.is_live() && !is_exempt {
                let verdict = disruption::check_restricted(cluster, &cib, &operation)?;
                only_at = verdict.only_at;
                if !verdict.objections.is_empty() {
                    waiter.wait_or_refuse(&verdict.objections)?;
                    cib = self.read(cluster)?;
                    continue;
                }
            }

            let mut is_conditional = self.is_strict || (is_checked && disruption::is_guarded(&cib));
            if is_exempt {
                is_conditional = false;
            } else if is_checked && let Ok(next) = &next {
                ensure_update_survives(&cib, next)?;

                let verdict = disruption::check(cluster, &cib, next, &mut waiter.accounts)?;
                is_conditional |= verdict.reduces_copies;
                if !verdict.objections.is_empty() {
                    waiter.wait_or_refuse(&verdict.objections)?;
                    cib = self.read(cluster)?;
                    continue;
                }

                // Stopping the resources to delete takes time, so the change is planned and checked again.
                if !self.dry_run && stops.prepare(cluster, &cib, next)? {
                    before_stops.get_or_insert(cib);
                    cib = self.read(cluster)?;
                    continue;
                }
            }

            if self.dry_run {
                return Ok(cib);
            }
            if is_conditional {
                // If the daemon has checked a later version, this one conflicts.
                only_at = Some(Version::of(&cib));
            }
            let Some(version) = only_at else {
                cluster.write(operation)?;
                break;
            };
            match cluster.write(only_after(version, operation)) {
                Ok(()) => break,
                Err(error) if ErrorKind::of(&error) == Some(ErrorKind::Conflict) => conflicts += 1,
                Err(error) => return Err(error),
            }

            back_off(conflicts)?;
            cib = self.read(cluster)?;
        }

        Ok(before_stops.unwrap_or(cib))
    }

    /// Whether changes are checked for disruptions. Changing a CIB file disrupts nothing, and a partial CIB
    /// yields no plan to check.
    fn is_checked(&self, cluster: &Cluster) -> bool {
        !self.policy.is_forced() && cluster.is_live() && !self.is_restricted
    }

    /// Whether a change is written without a check and without a condition.
    fn is_exempt(&self, before: &Doc, next: &Result<Doc, StoreError>) -> bool {
        match next {
            Ok(next) => {
                let old = Version::of(before);
                let new = Version::of(next);
                let changes_only_status = new != old && new.config() == old.config();
                self.exempts_status && changes_only_status
            }
            // The operation names an old version itself, so no retry can help.
            Err(error) => error.kind == cib_store::ErrorKind::OldData,
        }
    }

    /// Validates a change, makes it, and reports its effects.
    ///
    /// # Errors
    /// As [`Transaction::predict`] and [`Transaction::commit`].
    pub fn apply(&self, cluster: &mut Cluster, plan: Plan<'_>) -> anyhow::Result<Changed> {
        let cib = self.read(cluster)?;
        let mut prediction = Changed::default();
        let mut predicted_for = None;

        self.commit(cluster, cib, &mut |cluster, cib| {
            let operation = plan(cluster, cib)?;

            // A prediction is slow, and repeating it for a new status would invite the next conflict.
            let input = Some((version(cib), operation.clone()));
            if predicted_for != input {
                prediction = self.predict(cib, &operation)?;
                if prediction.effects.as_ref().is_some_and(|effects| !effects.is_empty()) {
                    let next = after(cib, &operation).map_err(refused)?;
                    prediction.warnings.extend(preview::doubtful_starts(cluster, &next)?);
                }
                if !prediction.changes.is_empty() {
                    prediction.warnings.extend(self.try_on_nodes(cluster, cib, &operation)?);
                }
                predicted_for = input;
            }

            if prediction.changes.is_empty() {
                return Ok(edit::NOTHING);
            }
            Ok(operation)
        })?;
        prediction.warnings.extend(cluster.take_warnings());
        Ok(prediction)
    }

    /// The result that an operation will have.
    ///
    /// # Errors
    /// If the operation or its result is invalid.
    pub fn predict(&self, before: &Doc, operation: &Operation) -> anyhow::Result<Changed> {
        let after = match after(before, operation) {
            Ok(after) => after,
            Err(error) if self.is_restricted => {
                return Err(ErrorKind::Denied.error(format!(
                    "this change requires parts of the configuration that the user cannot read: {error}"
                )));
            }
            Err(error) => return Err(refused(error)),
        };

        let mut changed =
            Changed { changes: preview::differences(before, &after), ..Changed::default() };
        if !changed.changes.is_empty() {
            changed.warnings = self.validate(before, &after)?;
        }
        if !self.is_restricted {
            let is_idle = changed.changes.is_empty();
            changed.effects =
                Some(if is_idle { Vec::new() } else { preview::effects_of_change(before, &after) });
            changed.warnings.extend(deletion::warning(before, &after));
        }

        changed.applied = !self.dry_run && !changed.changes.is_empty();
        changed.version = version(if changed.applied { &after } else { before });
        Ok(changed)
    }

    /// Applies the rules that the command line applies, and returns their warnings.
    fn validate(&self, before: &Doc, after: &Doc) -> anyhow::Result<Vec<String>> {
        // A partial CIB may be invalid; the daemon validates the whole one.
        let problems =
            if self.is_restricted { Vec::new() } else { preview::schema_problems(after) };
        if !problems.is_empty() {
            bail!("nothing was changed: {}", problems.join("; "));
        }

        let surroundings = &(self.surroundings)(before);
        let review =
            Change { before, after, writer: Writer::Native, agents: &Installed, surroundings }
                .review();
        if let Some(reasons) = review.refusal("; ") {
            bail!("nothing was changed: {reasons}");
        }
        Ok([review.warning_texts(), self.check_needs(before, after)?].concat())
    }

    /// Refuses a change to which the nodes object, and returns their warnings. A forced one does not wait for them.
    pub(crate) fn try_on_nodes(
        &self,
        cluster: &mut Cluster,
        before: &Doc,
        operation: &Operation,
    ) -> anyhow::Result<Vec<String>> {
        let mut review = Review::default();
        if !self.policy.is_forced()
            && let Ok(next) = after(before, operation)
        {
            trial::add_objections(&mut review, cluster, before, &next)?;
        }
        match review.refusal("; ") {
            Some(reasons) => Err(disruption::refused(&reasons)),
            None => Ok(review.warning_texts()),
        }
    }

    /// Refuses a change that breaks what a workload needs. If it is forced, returns that as warnings.
    fn check_needs(&self, before: &Doc, after: &Doc) -> anyhow::Result<Vec<String>> {
        let authority =
            if self.policy.is_forced() { Authority::Overriding } else { Authority::General };
        let mut review = Review::default();
        needs::add_breaches(&mut review, before, after, &authority);
        match review.refusal("; ") {
            Some(reasons) => Err(disruption::refused(&reasons)),
            None => Ok(review.warning_texts()),
        }
    }
}

/// Rejects a change that would restart or delete the instances of a rolling update.
fn ensure_update_survives(before: &Doc, after: &Doc) -> anyhow::Result<()> {
    if crm_procedures::update::stored::conflict(after).is_none()
        || crm_procedures::update::stored::conflict(before).is_some()
    {
        return Ok(());
    }
    let subject = crm_procedures::update::stored::read(before)
        .map(|record| record.subject())
        .unwrap_or_default();
    Err(disruption::refused(&format!(
        "a rolling update of {subject} is in progress: wait for it, or run 'systole update abort'"
    )))
}

/// Makes the operation conditional: it is rejected if the CIB, including its status, has changed since
/// `before`.
fn only_after(before: Version, operation: Operation) -> Operation {
    let Version { admin_epoch, epoch, num_updates } = before;
    let next = epoch + 1;
    // An empty patchset that applies to exactly one version.
    let xml = format!(
        "<diff format=\"2\"><version><source admin_epoch=\"{admin_epoch}\" epoch=\"{epoch}\" \
         num_updates=\"{num_updates}\"/><target admin_epoch=\"{admin_epoch}\" epoch=\"{next}\" \
         num_updates=\"0\"/></version></diff>"
    );
    edit::all([Operation::Patch { xml }, operation])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn conditional_change_requires_expected_version() {
        let live = Doc::parse(
            "<cib admin_epoch='0' epoch='3' num_updates='7'><configuration><crm_config/><nodes/><resources>\
             <primitive id='a' class='ocf' provider='x' type='y'/></resources><constraints/></configuration>\
             <status/></cib>",
        )
        .unwrap();
        let xpath = "//primitive[@id='a']".to_owned();
        let operation = only_after(Version::of(&live), Operation::DeleteAll { xpath });
        let done = after(&live, &operation).unwrap();
        assert!(done.xpath("//primitive").unwrap().is_empty());
        assert_eq!(Version::of(&done).config(), (0, 4));
        assert_eq!(preview::differences(&live, &done), ["- primitive a ocf:x:y"]);
        for (name, value) in [("epoch", "4"), ("num_updates", "8")] {
            let mut later = live.clone();
            later.set_attr(live.root_id(), name, value);
            let refused = after(&later, &operation).unwrap_err();
            assert_eq!(refused.kind, cib_store::ErrorKind::OldData, "{refused}");
        }
    }
}
