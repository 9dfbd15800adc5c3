//! Problems that a cluster cannot repair automatically.

use crate::support::small;

use cib_model::{Time, UnresolvedProblem};
use crm_scheduler::overview::unresolved_problems;

#[test]
fn finds_problems_that_need_an_operator() {
    let found = |cluster: &str| {
        let found = unresolved_problems(&small::cib(cluster).into(), Time::from_epoch(small::NOW));
        found.into_iter().collect::<Vec<_>>()
    };
    let web = "node a\nprimitive web\nrunning web a\n";
    assert_eq!(found(web), []);
    assert_eq!(
        found(&format!("{web}failed web a stop 1")),
        [UnresolvedProblem::Blocked("web".into())]
    );
    let failed = "node a\nnode b\nprimitive web\nattr a fail-count-web#start_0=INFINITY\n";
    assert_eq!(found(failed), [UnresolvedProblem::GivenUp("web".into())]);
    assert_eq!(found(&format!("{failed}running web b")), []);
    assert_eq!(found(&failed.replace("web\n", "web target-role=Stopped\n")), []);
    let db = "node a\nprimitive db\nclone dbs db promotable=true\n";
    let unpromoted = UnresolvedProblem::NotPromoted("dbs".into());
    assert_eq!(found(&format!("{db}running db a Unpromoted")), [unpromoted]);
    assert_eq!(found(&format!("{db}running db a Promoted")), []);
    assert_eq!(found("fencing\nnode a\nnode b lost"), [UnresolvedProblem::NotFenced("b".into())]);
}
