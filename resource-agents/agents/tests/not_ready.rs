//! Agents tell a host that is not ready from a failure of the resource, and notice when it is ready.

use std::fs;

use cib_model::not_ready::{CHECK, Lack};

use crate::stopped::Sandbox;

#[test]
fn a_process_waits_for_its_program() {
    let sandbox = Sandbox::new("");
    let parameters = [("command", &*sandbox.path("late"))];
    let output = sandbox.output("process", "start", &parameters);
    assert!(!output.status.success());
    assert_eq!(Lack::in_output(&String::from_utf8_lossy(&output.stdout)), Some(Lack::Path));
    assert_eq!(sandbox.act("process", CHECK, &parameters), 5);

    fs::write(sandbox.path("late"), "").unwrap();
    assert_eq!(sandbox.act("process", CHECK, &parameters), 0);
}
