//! The claim of `cluster restore`. The client does the work, because the backup's keys must not enter the CIB.

use cib_xml::Doc;
use crm_api::Request;
use serde::{Deserialize, Serialize};

use super::Stored;
use crate::claims::Claims;
use crate::observation::Observation;
use crate::step::{Age, Cause, Failure, Kind, Step};

/// The claim of a client that has died ends after this time.
const CLAIM_S: u64 = 120;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Restore {
    pub(crate) is_complete: bool,
}

impl Stored for Restore {
    const TAG: &'static str = "restore";
}

impl Kind for Restore {
    fn name(&self) -> &'static str {
        "restore"
    }

    fn title(&self) -> String {
        "restore of a backup".to_owned()
    }

    fn claims(&self) -> Claims {
        Claims::exclusive()
    }

    fn rights(&self, _: &Doc) -> Result<Vec<Request>, Failure> {
        Err(Cause::Refused.because("no ACL permits a restore"))
    }

    fn is_new(&self) -> bool {
        !self.is_complete
    }

    fn step(&mut self, _: &Observation<'_>, _: Age) -> Result<Step, Failure> {
        if self.is_complete {
            return Ok(Step::Done("the backup was restored".to_owned()));
        }
        let reason = format!("the command did not finish within {CLAIM_S} s; run it again");
        Ok(Step::Wait { limit_s: CLAIM_S, failure: Cause::Timeout.because(reason) })
    }

    fn undo(&mut self, _: &Observation<'_>, _: Age, _: &Failure) -> Result<Step, Failure> {
        Ok(Step::Done("the backup had been restored already".to_owned()))
    }
}
