//! A database that follows a primary outside the cluster.
//!
//! It has no record, so no member has a score, and each streams from that primary. When the operator ends this,
//! the data of one member is adopted like that of any other server.

use super::{Action, Member, Next, View};
use crate::{Data, Job, Repair, Replay, Role, Server};

/// Stands for that primary where a node is expected. It is no valid node name.
pub const OUTSIDE: &str = "the outside primary";

impl Member {
    pub(super) fn follow_outside(&mut self, view: View<'_>) -> Next {
        let View { now, local, .. } = view;
        self.progress.has_followed_outside = true;

        if self.standby.is_condemned || matches!(local.data, Data::Missing | Data::Unusable) {
            if local.server != Server::Down {
                return Next::Do(Action::Stop);
            }
            if now < self.jobs.next {
                return Next::Wait(format!("it cannot copy {OUTSIDE}: {}", self.jobs.reason));
            }
            return Next::Do(Action::Begin(Job::Repair(Repair::Copy, OUTSIDE.to_owned())));
        }

        let rebuild = self.rebuild_command();
        if local.files().is_none_or(|files| files.is_tainted) {
            return Next::Stuck(format!("its data is no replica of {OUTSIDE}: run '{rebuild}'"));
        }

        match local.server {
            Server::Down if now < self.starts.next => {
                Next::Wait(format!("the server does not start: {}", self.starts.reason))
            }
            Server::Down => Next::Do(Action::Start(Role::Standby)),
            _ if self.wants_restart => Next::Do(Action::Stop),
            _ if local.upstream.as_deref() != Some(OUTSIDE) => {
                Next::Do(Action::Follow(Some(OUTSIDE.to_owned())))
            }
            Server::Standby { is_streaming, .. }
                if is_streaming || local.symptoms.replay == Replay::Delayed =>
            {
                self.reset_backoff();
                Next::Steady
            }
            _ => Next::Wait(format!(
                "it is not streaming from {OUTSIDE}: see its server log. If WAL that it needs is gone, run \
                 '{rebuild}'"
            )),
        }
    }
}
