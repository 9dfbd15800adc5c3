//! The names under which the state of a database is kept in the cluster. `id` is that of its primitive.

/// The block of cluster properties with the [`Record`](crate::Record)s.
pub const RECORDS: &str = "systole-databases";

/// The cluster property with the [`Record`](crate::Record), and the id of its element.
pub fn record(id: &str) -> String {
    format!("systole-database-{id}")
}

/// The private node attribute with a [`Report`](crate::Report).
pub fn report(id: &str) -> String {
    format!("#database-report-{id}")
}

/// The node attribute with a [`Request`](crate::Request). The member deletes it when it takes the request.
pub fn request(id: &str) -> String {
    format!("#database-request-{id}")
}

/// The node attribute with the promotion score.
pub fn score(id: &str) -> String {
    format!("master-{id}")
}

/// The private node attribute that asks a node whether it could run a database: see
/// [`Survey::question`](crate::Survey::question).
pub const SURVEY: &str = "#database-survey";

/// Begins the name of the private node attribute with the answer. The question's number follows.
pub const SURVEYED: &str = "#database-surveyed-";
