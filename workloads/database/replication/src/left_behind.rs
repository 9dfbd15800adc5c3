//! The verdict on a database that waits for its data only because `data_dir` has changed.

use common_text::command;
use crm_service::{Code, Problem, Remedy};

use crate::{Database, MovedData, Report};

impl Database {
    /// The paths, if a node has found its data elsewhere, and all nodes that have.
    pub fn moved_data(&self) -> Option<(&MovedData, Vec<&str>)> {
        let mut found =
            self.reports.values().filter_map(|report| report.details.moved_data.as_ref());
        let paths = found.next()?;

        let has_it =
            |(_, report): &(&String, &Report)| report.details.moved_data.as_ref() == Some(paths);
        Some((paths, self.reports.iter().filter(has_it).map(|(node, _)| node.as_str()).collect()))
    }

    /// Takes the place of the problem that no node has the data, whose remedies would give that data up.
    pub(crate) fn data_left_behind(&self) -> Option<Problem> {
        let id = &self.id;
        let (MovedData { former, configured }, nodes) = self.moved_data()?;

        let cause = format!(
            "The database {id} looks for its data in {configured}, but it is still in {former} on {}",
            nodes.join(" and ")
        );
        let restore = command!("systole resource update {} data_dir={} --force", id, former);
        let remedy = Remedy::run("To use it there again, run", restore.into())
            .followed_by(". To move it afterwards, stop the database first");
        Some(Problem::new(Code::DataMissing, cause, remedy).of(id))
    }
}
