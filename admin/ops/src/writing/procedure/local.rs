//! Takes the DC's place on a remote node of a Pacemaker cluster, whose DC has no procedures.
//!
//! The decisions and checks are the same, but the record is only in memory. So the procedure takes no claim, and
//! ends with this process.

use std::time::{Duration, Instant};

use crm_procedures::engine::{self, Decision, Timer};
use crm_procedures::step::Cause;
use crm_procedures::{Intent, Progress, Record};

use super::Follower;
use crate::state::facts;
use crate::writing::disruption::{DisruptionPolicy, back_off};
use crate::{Cluster, ErrorKind};

const POLL_INTERVAL: Duration = Duration::from_millis(100);

pub(super) fn run(
    cluster: &mut Cluster,
    intent: Intent,
    policy: DisruptionPolicy,
    follower: &mut Follower<'_>,
) -> anyhow::Result<Progress> {
    let began = Instant::now();
    let mut record = Record::new("", "", 0, intent);
    let mut timer = Timer::NEW;
    let mut failed_writes = 0;

    loop {
        let before = record.progress();
        if before.is_applied && (follower.is_enough)(&before) {
            return Ok(before);
        }

        let facts = facts::read(cluster)?;
        let now = membership_base::Instant(0) + began.elapsed();
        let (next, edit, requests) = match engine::advance(
            &record,
            &crm_health::guard::observe(workloads_list::ALL, &facts),
            &mut timer,
            now,
        ) {
            Decision::Continue { record, edit, requests } => (*record, edit, requests),
            Decision::End(result) => return Ok(*result),
            Decision::Wait => {
                std::thread::sleep(POLL_INTERVAL);
                continue;
            }
        };

        // The write may have raced with another one, and giving up could leave a resource stopped.
        if let Err(error) = cluster.write(edit) {
            failed_writes += 1;
            if ErrorKind::of(&error) == Some(ErrorKind::Denied) || back_off(failed_writes).is_err()
            {
                return Err(error);
            }
            continue;
        }
        failed_writes = 0;
        record = next;
        follower.report(&before, &record.progress(), policy);

        timer.note_request(record.steps);
        for request in requests {
            if let Err(error) = cluster.ask(request) {
                record.failure.get_or_insert(Cause::Failed.because(format!("{error:#}")));
                break;
            }
        }
    }
}
