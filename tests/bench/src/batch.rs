//! Several measurements at once. Each mostly waits, but starting or removing a cluster keeps the machine busy.

use std::sync::{RwLock, mpsc};

use anyhow::anyhow;

/// Starts a cluster for each case, measures them once all are ready, and removes them once all are measured.
/// `measure` also gets the case's index.
pub(crate) fn measure_together<Case: Sync, Site: Send, Outcome: Send>(
    cases: &[Case],
    start: impl Fn(&Case) -> anyhow::Result<Site> + Sync,
    measure: impl Fn(u32, &Case, &Site) -> anyhow::Result<Outcome> + Sync,
) -> Vec<anyhow::Result<Outcome>> {
    let gate = RwLock::new(());
    std::thread::scope(|scope| {
        let closed = gate.write();
        let (starting, all_started) = mpsc::channel::<()>();
        let mut threads = Vec::new();
        for (index, case) in (0..).zip(cases) {
            let (starting, gate, start, measure) = (starting.clone(), &gate, &start, &measure);
            threads.push(scope.spawn(move || {
                let site = start(case)?;
                drop(starting);
                drop(gate.read());

                anyhow::Ok((measure(index, case, &site), site))
            }));
        }

        // This returns once each thread has dropped its sender, even by a panic.
        drop(starting);
        let _ = all_started.recv();
        drop(closed);

        let ended: Vec<_> = threads.into_iter().map(|thread| thread.join()).collect();
        let mut outcomes = Vec::new();
        for result in ended {
            let result = result.unwrap_or_else(|_| Err(anyhow!("panicked")));
            outcomes.push(result.and_then(|(outcome, _site)| outcome));
        }
        outcomes
    })
}
