//! Runs the agent with a shell script in place of the engine.

#![expect(clippy::unwrap_used, reason = "a failing test panics")]

use std::fs;
use std::process::{Command, Output};

use tempfile::TempDir;

/// With this option, only the engine can tell that a container is stopped.
pub(crate) const RESTARTS: (&str, &str) = ("run_opts", "--restart=always");

pub(crate) struct Sandbox(TempDir);

impl Sandbox {
    /// A directory with the shell script `program`.
    pub(crate) fn new(script: &str) -> Self {
        let sandbox = Self(tempfile::tempdir().unwrap());
        let text = format!("#!/bin/sh\ncd {}\n{script}\n", sandbox.path(""));
        fs::write(sandbox.path("text"), text).unwrap();
        // A file that this process has had open for writing may be busy in another test's child.
        let copy = ["-m", "755", &sandbox.path("text"), &sandbox.path("program")];
        assert!(Command::new("install").args(copy).status().unwrap().success());
        sandbox
    }

    pub(crate) fn path(&self, name: &str) -> String {
        self.0.path().join(name).display().to_string()
    }

    pub(crate) fn act(&self, action: &str, parameters: &[(&str, &str)]) -> i32 {
        self.output(action, parameters).status.code().unwrap()
    }

    pub(crate) fn output(&self, action: &str, parameters: &[(&str, &str)]) -> Output {
        self.command(action, parameters).output().unwrap()
    }

    pub(crate) fn command(&self, action: &str, parameters: &[(&str, &str)]) -> Command {
        let mut command = Command::new(env!("CARGO_BIN_EXE_container-agent"));
        command.arg(action).env("HA_RSCTMP", self.0.path());
        command.env("OCF_RESOURCE_INSTANCE", "web");
        for (name, value) in parameters {
            command.env(format!("OCF_RESKEY_{name}"), value);
        }
        command
    }

    /// The results of a probe and a stop, with the script as the runtime.
    pub(crate) fn container(&self, more: &[(&str, &str)]) -> [i32; 2] {
        let program = self.path("program");
        let parameters = [&[("runtime", program.as_str())], more].concat();
        ["monitor", "stop"].map(|action| self.act(action, &parameters))
    }
}
