//! The kinds of procedures. To add one, implement `Kind` in a module, and list it in [`Work`].

mod adoption;
mod database_restore;
pub mod deployment;
pub mod drill;
mod refusals;
mod restart;
mod restore;
mod settings;
mod switchover;

use cib_store::Operation;
use cib_xml::{Doc, Node};
use crm_api::Request;
use serde::{Deserialize, Serialize};

pub use self::adoption::Adoption;
pub use self::database_restore::DatabaseRestore;
pub use self::deployment::Deployment;
pub use self::drill::Drill;
pub use self::refusals::Refusals;
pub use self::restart::Restart;
pub use self::restore::Restore;
pub use self::settings::{Selection, Settings};
pub use self::switchover::Switchover;
use crate::claims::Claims;
use crate::database::Database;
use crate::edit;
use crate::observation::Observation;
use crate::step::{Cause, Failure, Kind};

macro_rules! kinds {
    ($($kind:ident($state:ty)),*) => {
        /// The parameters and the phase of a procedure.
        #[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
        #[serde(rename_all = "kebab-case")]
        pub enum Work {
            $($kind($state),)*
        }

        impl Work {
            pub(crate) fn kind(&self) -> &dyn Kind {
                match self {
                    $(Work::$kind(kind) => kind,)*
                }
            }

            pub(crate) fn kind_mut(&mut self) -> &mut dyn Kind {
                match self {
                    $(Work::$kind(kind) => kind,)*
                }
            }
        }
    };
}

kinds!(
    Adoption(Adoption),
    DatabaseRestore(DatabaseRestore),
    Deployment(Box<Deployment>),
    Drill(Drill),
    Restart(Restart),
    Restore(Restore),
    Settings(Settings),
    Switchover(Switchover)
);

impl Work {
    pub fn claims(&self) -> Claims {
        self.kind().claims()
    }
}

/// The expiry of a pause that is only tried on a copy of the CIB.
pub const NEVER: &str = "9999-01-01 00:00:00Z";

/// The expiry of a pause for a stop with this time limit. It takes effect only if no DC ends the pause, as when a
/// command that takes the steps itself is interrupted.
fn expiry(seen: &Observation<'_>, limit_s: u64) -> String {
    const YEAR_S: u64 = 365 * 86_400;
    seen.facts.now.plus(limit_s.min(YEAR_S).cast_signed() + 5).text()
}

fn write(operation: Operation) -> Request {
    Request::Cib { operation, force: false }
}

fn find_resource<'a>(cib: &'a Doc, id: &str) -> Result<Node<'a>, Failure> {
    edit::resource(cib, id).ok_or_else(|| Cause::Failed.because(format!("{id} does not exist")))
}

fn find_database<'a>(seen: &'a Observation<'_>, id: &str) -> Result<&'a Database, Failure> {
    let missing = || Cause::Failed.because(format!("the database {id} does not exist"));
    seen.databases.get(id).ok_or_else(missing)
}
