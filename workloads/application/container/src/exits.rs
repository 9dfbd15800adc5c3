//! Records in the CIB how a service's container has ended, so that no other node repeats a task that has completed,
//! or restarts a container more often than its policy allows.
//!
//! Each container has one pair in its service's option block. The value has a word `DEFINITION:OUTCOME` for each of
//! its latest definitions, the present one first, so that a rollback repeats nothing. `workloads/application/workload` reads
//! and prunes these pairs.

use std::fmt;

use cib_model::container::{APPLICATION, BUNDLE, PAYLOAD, RestartLimit, VOLUMES};
use resource_agents_agents::ocf::{Context, ExitCode, Failure};

use super::parameters::{Completion, LOCAL_IMAGE, completion};
use super::tools;

/// The beginning of a block's id; the bundle's id follows.
const PREFIX: &str = "systole-exits-";
const COMPLETED: &str = "completed";
/// As many as an application has revisions.
const DEFINITIONS_MAX: usize = 5;
/// The parameters that make a task another one.
const DEFINITION: [&str; 6] = ["image", LOCAL_IMAGE, "run_opts", "run_cmd", PAYLOAD, VOLUMES];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Outcome {
    Completed,
    /// How often it has exited with an error.
    Failures(u32),
}

impl fmt::Display for Outcome {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Outcome::Completed => formatter.write_str(COMPLETED),
            Outcome::Failures(count) => count.fmt(formatter),
        }
    }
}

pub(super) struct Exits {
    application: String,
    container: String,
    block: String,
    /// A digest of the [`DEFINITION`].
    definition: String,
    restart_limit: Option<u32>,
}

impl Exits {
    /// `None` if the container is restarted however it ends, or if no cluster runs it.
    pub(super) fn of(context: &Context, container: &str) -> Option<Exits> {
        context.node()?;
        let restart_limit = context.parsed_or_default("restart_limit");
        let may_complete = matches!(completion(context), Ok(Completion::Allowed));
        if !may_complete && restart_limit.is_none() {
            return None;
        }

        let values = DEFINITION.map(|name| context.parameter(name).unwrap_or_default());
        let mut definition = cib_xml::digest::md5_hex(values.join("\0").as_bytes());
        definition.truncate(12);
        Some(Exits {
            application: context.parameter(APPLICATION)?.to_owned(),
            container: container.to_owned(),
            block: format!("{PREFIX}{}", context.parameter(BUNDLE)?),
            definition,
            restart_limit,
        })
    }

    /// Call before a start. Fails if the container must not be restarted, or if that cannot be determined.
    pub(super) fn begin(&self) -> Result<Outcome, Failure> {
        let outcome = self.update(|earlier| earlier)?;
        if let (Outcome::Failures(count), Some(limit)) = (outcome, self.restart_limit)
            && count > limit
        {
            let Exits { container, application, .. } = self;
            let reason = RestartLimit { container, application: Some(application) }.exit_reason();
            return Err(Failure::new(ExitCode::Configured, reason));
        }
        Ok(outcome)
    }

    pub(super) fn note_completion(&self) -> Result<(), Failure> {
        self.update(|_| Outcome::Completed).map(drop)
    }

    pub(super) fn note_failure(&self) -> Result<(), Failure> {
        if self.restart_limit.is_none() {
            return Ok(());
        }
        let count = |earlier| match earlier {
            Outcome::Failures(count) => Outcome::Failures(u32::saturating_add(count, 1)),
            Outcome::Completed => Outcome::Completed,
        };
        self.update(count).map(drop)
    }

    /// A container runs on one node at a time, so nothing else writes its pair meanwhile.
    fn update(&self, change: impl FnOnce(Outcome) -> Outcome) -> Result<Outcome, Failure> {
        let before = self.call_tool(&["--query", "--quiet"])?.unwrap_or_default();
        let (after, outcome) = updated(&before, &self.definition, change);
        if after != before {
            self.call_tool(&["--update", &after])?;
        }
        Ok(outcome)
    }

    /// The output of `crm_attribute` for the container's pair; `None` if there is no such pair.
    fn call_tool(&self, arguments: &[&str]) -> Result<Option<String>, Failure> {
        let name = format!("{PREFIX}{}.outcome", self.container);
        let pair = ["--type", "crm_config", "--set-name", &self.block, "--name", &name];
        tools::call("crm_attribute", &[&pair[..], arguments].concat()).map_err(|reason| {
            let container = &self.container;
            Failure::generic(format!(
                "Cannot access the cluster's record of container {container}: {reason}"
            ))
        })
    }
}

/// A pair's value with a definition's new outcome in front, and that outcome.
fn updated(
    value: &str,
    definition: &str,
    change: impl FnOnce(Outcome) -> Outcome,
) -> (String, Outcome) {
    let mut earlier = Outcome::Failures(0);
    let mut words = Vec::new();
    for word in value.split_whitespace() {
        match word.split_once(':').filter(|(own, _)| *own == definition) {
            Some((_, COMPLETED)) => earlier = Outcome::Completed,
            Some((_, count)) => earlier = Outcome::Failures(count.parse().unwrap_or(0)),
            None => words.push(word.to_owned()),
        }
    }

    let outcome = change(earlier);
    words.insert(0, format!("{definition}:{outcome}"));
    words.truncate(DEFINITIONS_MAX);
    (words.join(" "), outcome)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_earlier_definition_keeps_its_outcome_and_moves_to_the_front() {
        let begin = |value, definition| updated(value, definition, |earlier| earlier);

        assert_eq!(begin("a:completed", "b"), ("b:0 a:completed".to_owned(), Outcome::Failures(0)));
        assert_eq!(
            begin("b:2 a:completed", "a"),
            ("a:completed b:2".to_owned(), Outcome::Completed)
        );
        assert_eq!(begin("a:0 b:0 c:0 d:0 e:0", "f").0, "f:0 a:0 b:0 c:0 d:0");
    }
}
