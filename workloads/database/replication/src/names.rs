//! Names of the properties and attributes that hold a database's state. `id` is the id of its primitive.

/// The cluster property set with the [`Record`](crate::Record)s.
pub const RECORDS: &str = "systole-databases";

/// The cluster property with the [`Record`](crate::Record), and the id of its element.
pub fn record(id: &str) -> String {
    format!("systole-database-{id}")
}

/// The cluster property with the [`Losses`](crate::losses::Losses), and the id of its element.
pub fn losses(id: &str) -> String {
    format!("systole-losses-{id}")
}

/// The start of the names of all node attributes here, except the scores.
pub const PREFIX: &str = "#database-";

/// The start of the names of all [`report`] attributes.
pub const REPORT: &str = "#database-report-";

/// The private node attribute with a [`Report`](crate::Report).
pub fn report(id: &str) -> String {
    format!("{REPORT}{id}")
}

/// The node attribute with a [`Request`](crate::Request). The member deletes it when it accepts the request.
pub fn request(id: &str) -> String {
    format!("#database-request-{id}")
}

/// The private node attribute with the [`RestoreOrder`](crate::RestoreOrder) of a request to restore.
pub fn restore_order(id: &str) -> String {
    format!("#database-restore-{id}")
}

/// The node attribute with [`Report::unready`](crate::Report::unready).
pub fn unready(id: &str) -> String {
    format!("{}{id}", crm_service::UNREADY)
}

/// The id of the block of meta-attributes that puts a paused database into maintenance.
pub fn hands_off(id: &str) -> String {
    format!("{id}-hands-off")
}

/// The id of the resource with the primary's address.
pub fn address(id: &str) -> String {
    format!("{id}-address")
}

/// The node attribute with the promotion score.
pub fn score(id: &str) -> String {
    format!("master-{id}")
}

/// The node attribute with [`Report::read_score`](crate::Report::read_score), which a location rule adds to the score of
/// the address for readers.
pub fn read_score(id: &str) -> String {
    format!("reads-{id}")
}

/// The parameter of the action `survey` that asks something else than whether the node could run the database.
pub const QUESTION: &str = "CRM_meta_question";
/// That question, for the primary: it is to publish a new account of what is at stake.
pub const ACCOUNT: &str = "account";
/// That question, for any node with data: whether a server would start with these parameters.
pub const TRIAL: &str = "trial";
